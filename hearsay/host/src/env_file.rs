//! Parses env files: files on a host with lines `NAME=value`, which give a command its secrets without sending them
//! through the server. Nothing in them is expanded or executed.
//!
//! An unquoted value is the literal rest of its line. A value that begins with a quote is read as sh reads one word.
//! Release 0.1.1 read all values literally; `compat` implements that reading, and chooses between the two.

mod compat;
#[cfg(test)]
mod tests;

use std::str::Chars;

pub(super) use compat::parse;

// The texts of the three errors, and then of the three warnings.
const NO_ASSIGNMENT: &str = "this is no line NAME=value";
const UNCLOSED_QUOTE: &str =
    "a quote of this value is not closed: close it, or put the whole value in the other kind of quotes";
const TEXT_AFTER_QUOTE: &str = "only a comment may follow a quoted value: put the whole value in quotes";
const HASH_IN_VALUE: &str =
    "` #` and what follows are part of this value: if that is a comment, put the value in quotes";
const INNER_QUOTES: &str =
    "sh would not read this as one value, so all between its outer quotes is taken literally: escape the inner ones";
const SPANS_LINES: &str =
    "this value continues on the next line, although its line ends with a quote: check its quotes";

/// The content of an env file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct EnvFile {
    /// The names and values, in the order of the file.
    pub(super) variables: Vec<(String, String)>,
    pub(super) warnings: Vec<Diagnostic>,
}

/// An error or a warning about one line. It never quotes the file, whose content is secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Diagnostic {
    pub(super) line: usize,
    pub(super) text: &'static str,
}

/// The value of an assignment.
struct ParsedValue {
    text: String,
    /// The number of bytes that the value occupies in the file, up to the end of its last line.
    length: usize,
    warning: Option<&'static str>,
}

/// Parses a file with the quoting rules of sh.
fn parse_as_sh(bytes: &[u8]) -> Result<EnvFile, Diagnostic> {
    let text = decode(bytes)?;
    let mut rest = text.as_str();
    let mut line = 1;
    let mut file = EnvFile::default();

    loop {
        let entry = rest.trim_start_matches(|character: char| {
            character.is_whitespace() || character == base::text::BYTE_ORDER_MARK
        });
        line += rest[..rest.len() - entry.len()].matches('\n').count();
        if entry.is_empty() {
            return Ok(file);
        }

        rest = file.read_entry(entry, line).map_err(|text| Diagnostic { line, text })?;
        line += entry[..entry.len() - rest.len()].matches('\n').count();
    }
}

impl EnvFile {
    /// Reads one comment or assignment from the start of `text`, and returns the remaining text.
    fn read_entry<'a>(&mut self, text: &'a str, line: usize) -> Result<&'a str, &'static str> {
        let exported = text.strip_prefix("export").filter(|rest| rest.starts_with(is_blank));
        let entry = exported.map_or(text, |rest| rest.trim_start_matches(is_blank));
        let entry_line = first_line(entry);

        // A line such as `export A B` is skipped like a comment, if all its variables are set already.
        let is_set = |name: &str| self.variables.iter().any(|(known, _)| known == name);
        let only_exports = || {
            let mut names = entry_line
                .split_whitespace()
                .take_while(|word| !word.starts_with('#'))
                .peekable();
            exported.is_some() && names.peek().is_some() && names.all(|name| is_variable_name(name) && is_set(name))
        };
        if text.starts_with('#') || only_exports() {
            return Ok(&entry[entry_line.len()..]);
        }

        let (name, _) = entry_line
            .split_once('=')
            .filter(|(name, _)| is_variable_name(name))
            .ok_or(NO_ASSIGNMENT)?;
        let rest = &entry[name.len() + 1..];
        let value = read_value(rest)?;
        self.variables.push((name.to_owned(), value.text));
        self.warnings
            .extend(value.warning.map(|text| Diagnostic { line, text }));
        Ok(&rest[value.length..])
    }
}

/// Decodes the bytes of a file, and converts each kind of line ending to `\n`.
fn decode(bytes: &[u8]) -> Result<String, Diagnostic> {
    let text = base::text::decode(bytes).map_err(|error| Diagnostic { line: error.line, text: error.reason })?;
    Ok(text.replace('\r', "\n"))
}

/// Reads the value at the start of a text.
fn read_value(text: &str) -> Result<ParsedValue, &'static str> {
    let line = first_line(text);
    let literal = |value: &str, warning| ParsedValue {
        text: value.to_owned(),
        length: line.len(),
        warning,
    };
    let trimmed = line.trim_end();
    let Some(quote) = trimmed.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let seems_commented = trimmed.contains(" #") || trimmed.contains("\t#");
        return Ok(literal(trimmed, seems_commented.then_some(HASH_IN_VALUE)));
    };

    // Release 0.1.1 took everything between the outer quotes of a line. That is the fallback if sh cannot read the
    // value, so that lines such as `A='it's'` still work.
    let enclosed = trimmed[1..].strip_suffix(quote);
    match read_word(text) {
        Ok((text, length)) => Ok(ParsedValue {
            text,
            length,
            warning: (enclosed.is_some() && length > line.len()).then_some(SPANS_LINES),
        }),
        Err(problem) => enclosed.map(|value| literal(value, Some(INNER_QUOTES))).ok_or(problem),
    }
}

/// Reads one word as sh would, and an optional comment after it. Returns the word's value, and the number of bytes that
/// word and comment occupy.
fn read_word(text: &str) -> Result<(String, usize), &'static str> {
    let mut value = String::new();
    let mut characters = text.chars();
    loop {
        let rest = characters.as_str();
        match characters.next() {
            Some(quote @ ('"' | '\'')) => read_quoted(quote, &mut characters, &mut value)?,
            Some('\\') => match characters.next() {
                Some('\n') => {}
                escaped => value.push(escaped.unwrap_or('\\')),
            },
            Some(';' | '&' | '|' | '<' | '>' | '(' | ')' | '`') => return Err(TEXT_AFTER_QUOTE),
            Some(character) if !character.is_whitespace() => value.push(character),
            _ => {
                let tail = first_line(rest);
                let is_comment = tail.trim_start().chars().next().is_none_or(|first| first == '#');
                return if is_comment {
                    Ok((value, text.len() - rest.len() + tail.len()))
                } else {
                    Err(TEXT_AFTER_QUOTE)
                };
            }
        }
    }
}

/// Appends the text up to the closing quote to `value`, and consumes that quote (POSIX, Shell Command Language, 2.2).
fn read_quoted(quote: char, characters: &mut Chars<'_>, value: &mut String) -> Result<(), &'static str> {
    loop {
        match characters.next().ok_or(UNCLOSED_QUOTE)? {
            character if character == quote => return Ok(()),
            '\\' if quote == '"' => match characters.next().ok_or(UNCLOSED_QUOTE)? {
                '\n' => {}
                escaped @ ('$' | '`' | '"' | '\\') => value.push(escaped),
                other => value.extend(['\\', other]),
            },
            character => value.push(character),
        }
    }
}

fn first_line(text: &str) -> &str {
    text.split('\n').next().unwrap_or_default()
}

fn is_variable_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t')
}
