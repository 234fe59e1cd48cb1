//! Checks a template before it is compiled, and recognizes those that only print a field.
//!
//! Fuel bounds the instructions of a template and the data that it creates. It does not bound the depth of the syntax
//! tree, or the work on values that contain one list many times. So only known constructs pass, in limited number.

use super::filters::{FILTERS, FUNCTIONS};
use crate::devices::reading::Step;
use crate::devices::spec::cut;

/// Most operators, brackets and branches in a template, which bounds the depth of its syntax tree.
const OPERATORS: usize = 400;
/// Deepest nesting of brackets, and of blocks.
const DEPTH: usize = 12;
const STATEMENTS: [&str; 7] = ["if", "elif", "else", "endif", "set", "for", "endfor"];
/// Words that may precede a parenthesis without naming a function.
const KEYWORDS: [&str; 7] = ["if", "elif", "else", "and", "or", "not", "in"];

/// A template that may be compiled.
pub(super) struct Scanned {
    pub(super) source: String,
    pub(super) path: Option<Box<[Step]>>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Token<'a> {
    /// A name, a keyword or the digits of a number.
    Word(&'a str),
    /// A string literal, without its quotes.
    Quoted(&'a str),
    Sign(char),
}

/// The tokens between `{{` and `}}`, or `{%` and `%}`, each with its offset in the template.
struct Tag<'a> {
    statement: bool,
    tokens: Vec<(usize, Token<'a>)>,
    /// Offset of the first character after the tag.
    end: usize,
}

pub(super) fn scan(source: &str) -> Result<Scanned, String> {
    let tags = tags(source)?;
    let (mut operators, mut blocks) = (0, 0_usize);
    let mut insertions = Vec::new();
    for tag in &tags {
        let tokens: Vec<_> = tag.tokens.iter().map(|&(_, token)| token).collect();
        match tokens.first().filter(|_| tag.statement) {
            Some(Token::Word("if" | "for")) => blocks += 1,
            Some(Token::Word("endif" | "endfor")) => blocks = blocks.saturating_sub(1),
            Some(Token::Word("set")) if !tokens.contains(&Token::Sign('=')) => {
                return Err("set blocks are not supported".to_owned());
            }
            Some(Token::Word(word)) if !STATEMENTS.contains(word) => {
                return Err(format!("the statement {} is not supported", cut(word, 40)));
            }
            _ => {}
        }
        check_names(&tokens)?;
        operators += tokens.iter().filter(|token| is_operator(token)).count();
        if operators > OPERATORS || blocks > DEPTH {
            return Err("the template is too complex".to_owned());
        }
        guard(tag, &mut insertions);
    }
    let mut guarded = source.to_owned();
    for (offset, filter) in insertions.into_iter().rev() {
        guarded.insert_str(offset, filter);
    }
    let whole = |tag: &&Tag<'_>| source.trim_start().starts_with("{{") && source[tag.end..].trim().is_empty();
    Ok(Scanned { source: guarded, path: tags.first().filter(whole).and_then(path) })
}

fn is_operator(token: &Token<'_>) -> bool {
    match token {
        Token::Sign(sign) => !",:)]}".contains(*sign),
        Token::Word(word) => KEYWORDS.contains(word) || *word == "is",
        Token::Quoted(_) => false,
    }
}

/// Notes where filters must be inserted that make operators behave.
fn guard(tag: &Tag<'_>, insertions: &mut Vec<(usize, &'static str)>) {
    for (index, &(offset, token)) in tag.tokens.iter().enumerate() {
        match token {
            // Python refuses to order a missing value, where the engine would take it as the smallest.
            Token::Sign('<' | '>') if index > 0 => insertions.push((offset, "|_present ")),
            _ => {}
        }
    }
}

fn check_names(tokens: &[Token<'_>]) -> Result<(), String> {
    for (index, token) in tokens.iter().enumerate() {
        let Token::Word(word) = *token else { continue };
        let called = tokens.get(index + 1) == Some(&Token::Sign('('));
        let kind = match tokens[..index] {
            [.., Token::Sign('|')] if !FILTERS.contains(&word) => "filter",
            [.., Token::Sign('|' | '.') | Token::Word("is")] | [.., Token::Word("is"), Token::Word("not")] => continue,
            _ if called && !FUNCTIONS.contains(&word) && !KEYWORDS.contains(&word) => "function",
            _ if word == "recursive" => "keyword",
            _ => continue,
        };
        return Err(format!("the {kind} {} is not supported", cut(word, 40)));
    }
    Ok(())
}

fn tags(source: &str) -> Result<Vec<Tag<'_>>, String> {
    let mut tags = Vec::new();
    let mut at = 0;
    while let Some(found) = source[at..].find('{') {
        at += found + 1;
        match source.as_bytes().get(at) {
            Some(b'#') => at += 3 + source[at + 1..].find("#}").ok_or("a comment is not closed")?,
            Some(kind @ (b'{' | b'%')) => {
                let tag = tag(source, at + 1, *kind == b'%')?;
                at = tag.end;
                tags.push(tag);
            }
            _ => {}
        }
    }
    Ok(tags)
}

/// Reads the tag whose content starts at an offset.
fn tag(source: &str, mut at: usize, statement: bool) -> Result<Tag<'_>, String> {
    let closing = if statement { "%}" } else { "}}" };
    let (mut tokens, mut depth) = (Vec::new(), 0);
    at += usize::from(source[at..].starts_with(['-', '+']));
    loop {
        let rest = &source[at..];
        let first = rest.chars().next().ok_or("a tag is not closed")?;
        if depth == 0
            && let Some(after) = rest.strip_prefix(['-', '+']).unwrap_or(rest).strip_prefix(closing)
        {
            return Ok(Tag { statement, tokens, end: source.len() - after.len() });
        }
        let word = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        let (token, length) = match first {
            '\'' | '"' => {
                let length = quoted_length(rest).ok_or("a string is not closed")?;
                (Token::Quoted(&rest[1..length - 1]), length)
            }
            _ if word > 0 => (Token::Word(&rest[..word]), word),
            _ => (Token::Sign(first), first.len_utf8()),
        };
        match token {
            Token::Sign('(' | '[' | '{') if depth == DEPTH => return Err("brackets are nested too deeply".to_owned()),
            Token::Sign('(' | '[' | '{') => depth += 1,
            Token::Sign(')' | ']' | '}') => depth = depth.checked_sub(1).ok_or("a bracket is not opened")?,
            _ => {}
        }
        if !first.is_whitespace() {
            tokens.push((at, token));
        }
        at += length;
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

/// Returns the path of a tag such as `{{ value_json.a["b"] }}`.
fn path(tag: &Tag<'_>) -> Option<Box<[Step]>> {
    let tokens: Vec<_> = tag.tokens.iter().map(|&(_, token)| token).collect();
    let mut rest = tokens.strip_prefix(&[Token::Word("value_json")])?;
    let mut steps = Vec::new();
    loop {
        let (step, length) = match *rest {
            [] | [Token::Sign('|'), Token::Word("is_defined")] => return Some(steps.into()),
            [Token::Sign('.'), Token::Word(key), ..] if !key.starts_with(|c: char| c.is_ascii_digit()) => {
                (Step::Key(key.into()), 2)
            }
            [Token::Sign('['), Token::Quoted(key), Token::Sign(']'), ..] if !key.contains('\\') => {
                (Step::Key(key.into()), 3)
            }
            _ => return None,
        };
        steps.push(step);
        rest = &rest[length..];
    }
}
