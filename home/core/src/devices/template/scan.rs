//! Splits a device's Jinja template into tags and tokens, and recognises templates that only print a field of the
//! message.

use anyhow::{Context as _, Result, bail};

use crate::devices::reading::PathStep;

/// The maximum nesting depth of brackets, and also of `if` and `for` blocks.
pub(super) const NESTING_DEPTH_MAX: usize = 12;
/// The operators that consist of two characters.
const TWO_CHAR_OPERATORS: [&str; 6] = ["**", "//", "==", "!=", "<=", ">="];

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Token<'a> {
    /// A name or a keyword.
    Word(&'a str),
    Number(&'a str),
    /// A string literal, with its quotes.
    Quoted(&'a str),
    /// An operator, a bracket or another punctuation mark.
    Punct(&'a str),
}

impl<'a> Token<'a> {
    pub(super) fn text(self) -> &'a str {
        let (Self::Word(text) | Self::Number(text) | Self::Quoted(text) | Self::Punct(text)) = self;
        text
    }
}

/// The content between `{{` and `}}`, or `{%` and `%}`.
pub(super) struct TemplateTag<'a> {
    /// True for `{% %}`, and false for `{{ }}`.
    pub(super) is_statement: bool,
    pub(super) tokens: Vec<Token<'a>>,
    /// The byte range of the tokens in the template, without the delimiters and their `-` or `+` for white space
    /// control.
    pub(super) content: std::ops::Range<usize>,
    /// Offset of the first character after the tag.
    end: usize,
}

/// Returns the tags of a template. Comments and plain text are skipped.
pub(super) fn scan_tags(source: &str) -> Result<Vec<TemplateTag<'_>>> {
    let mut tags = Vec::new();
    let mut offset = 0;
    while let Some(found) = source[offset..].find('{') {
        offset += found + 1;
        match source.as_bytes().get(offset) {
            // This skips a comment: its `#`, its text and the closing `#}`.
            Some(b'#') => offset += 3 + source[offset + 1..].find("#}").context("a comment is not closed")?,
            Some(kind @ (b'{' | b'%')) => {
                let tag = scan_tag(source, offset + 1, *kind == b'%')?;
                offset = tag.end;
                tags.push(tag);
            }
            _ => {}
        }
    }
    Ok(tags)
}

/// Reads the tag whose opening delimiter ends at the offset `opened`.
fn scan_tag(source: &str, opened: usize, is_statement: bool) -> Result<TemplateTag<'_>> {
    let closing = if is_statement { "%}" } else { "}}" };
    let start = opened + usize::from(source[opened..].starts_with(['-', '+']));

    let mut tokens = Vec::new();
    let mut depth = 0;
    let mut rest = &source[start..];
    loop {
        rest = rest.trim_start();
        if depth == 0
            && let Some(after) = rest.strip_prefix(['-', '+']).unwrap_or(rest).strip_prefix(closing)
        {
            let content = start..source.len() - rest.len();
            return Ok(TemplateTag {
                is_statement,
                tokens,
                content,
                end: source.len() - after.len(),
            });
        }

        let token = scan_token(rest, tokens.last() == Some(&Token::Punct(".")))?;
        match token {
            Token::Punct("(" | "[" | "{") if depth == NESTING_DEPTH_MAX => {
                bail!("brackets are nested too deeply");
            }
            Token::Punct("(" | "[" | "{") => depth += 1,
            Token::Punct(")" | "]" | "}") => depth = depth.checked_sub(1).context("a bracket is not opened")?,
            _ => {}
        }

        tokens.push(token);
        rest = &rest[token.text().len()..];
    }
}

/// Reads the token at the start of a text. After a dot, digits are an index and have no fraction.
fn scan_token(text: &str, after_dot: bool) -> Result<Token<'_>> {
    let first = text.chars().next().context("a tag is not closed")?;
    let word_length = text
        .find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .unwrap_or(text.len());
    Ok(match first {
        '\'' | '"' => Token::Quoted(&text[..quoted_length(text).context("a string is not closed")?]),
        '0'..='9' => Token::Number(&text[..number_length(text.as_bytes(), after_dot)]),
        _ if word_length > 0 => Token::Word(&text[..word_length]),
        _ => Token::Punct(
            TWO_CHAR_OPERATORS
                .into_iter()
                .find(|pair| text.starts_with(pair))
                .unwrap_or(&text[..first.len_utf8()]),
        ),
    })
}

/// Returns the length of the number at the start of a text. If `is_index` is true, only its leading digits count.
fn number_length(text: &[u8], is_index: bool) -> usize {
    let run_end = |from: usize, test: fn(&u8) -> bool| from + text[from..].iter().take_while(|byte| test(byte)).count();
    let mut end = run_end(0, u8::is_ascii_digit);
    match text {
        _ if is_index => return end,
        [b'0', b'x' | b'o' | b'b', ..] => return run_end(2, u8::is_ascii_hexdigit),
        _ => {}
    }

    if let [b'.', b'0'..=b'9', ..] = text[end..] {
        end = run_end(end + 1, u8::is_ascii_digit);
    }
    match text[end..] {
        [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => {
            run_end(end + 2, u8::is_ascii_digit)
        }
        _ => end,
    }
}

/// Returns the length of the string literal at the start of a text, with its quotes.
fn quoted_length(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut at = 1;
    while *bytes.get(at)? != bytes[0] {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    Some(at + 1)
}

/// Returns the path within `value_json`, the variable that holds the message as JSON, if the template does nothing but
/// print what is there.
pub(super) fn printed_path(source: &str, tags: &[TemplateTag<'_>]) -> Option<Box<[PathStep]>> {
    let [tag] = tags else { return None };
    if source.trim_start().starts_with("{{") && source[tag.end..].trim().is_empty() {
        field_path(&tag.tokens)
    } else {
        None
    }
}

/// Returns the path of a tag such as `{{ value_json.a["b"] }}`.
fn field_path(tokens: &[Token<'_>]) -> Option<Box<[PathStep]>> {
    let mut rest = tokens.strip_prefix(&[Token::Word("value_json")])?;
    let mut steps = Vec::new();

    loop {
        let (step, length) = match *rest {
            [] | [Token::Punct("|"), Token::Word("is_defined")] => return Some(steps.into()),
            [Token::Punct("."), Token::Word(key), ..] => (PathStep::Key(key.into()), 2),
            [Token::Punct("["), Token::Quoted(key), Token::Punct("]"), ..] if !key.contains('\\') => {
                (PathStep::Key(key[1..key.len() - 1].into()), 3)
            }
            _ => return None,
        };
        steps.push(step);
        rest = &rest[length..];
    }
}
