//! Parses env files: files on a host with lines `NAME=value`, which give a command its secrets without sending them
//! through the server. Nothing in them is expanded or executed.
//!
//! An unquoted value is the literal rest of its line. A value that begins with a quote is read as sh reads one word.
//! A file with the line `# hearsay: literal`, such as one that is shared with Docker, has no quoting rules.

#[cfg(test)]
mod tests;

use std::str::Chars;

const NO_ASSIGNMENT: &str = "this is no line NAME=value";
const UNCLOSED_QUOTE: &str =
    "a quote of this value is not closed: close it, or put the whole value in the other kind of quotes";
const TEXT_AFTER_QUOTE: &str = "only a comment may follow a quoted value: put the whole value in quotes";
const HASH_IN_VALUE: &str = "` #` may begin a comment or belong to this value: put the value in quotes";
const SPANS_LINES: &str =
    "this value would continue on the next line, although its line ends with a quote: check its quotes";
const QUOTES_IN_QUOTES: &str =
    "the quotes inside this value would be lost: put the whole value in the other kind of quotes, or remove them";

/// The content of an env file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct EnvFile {
    /// The names and values, in the order of the file.
    pub(super) variables: Vec<(String, String)>,
    /// The first line that can be understood in two ways.
    ambiguity: Option<Diagnostic>,
}

/// An error in one line. It never quotes the file, whose content is secret.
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
    ambiguity: Option<&'static str>,
}

/// The treatment of a value such as `'it's'`, which sh cannot read although its line ends with its opening quote.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InnerQuotes {
    Refuse,
    /// The value is everything between the outer quotes.
    Keep,
}

/// Parses a file in the way that its first line `# hearsay: sh` or `# hearsay: literal` asks for, and by default as sh
/// would. An ambiguous line is an error, because a wrong guess would give a command the wrong secret.
pub(super) fn parse(bytes: &[u8]) -> Result<EnvFile, Diagnostic> {
    let file = parse_as_marked(bytes, InnerQuotes::Refuse)?;
    file.ambiguity.map_or(Ok(file), Err)
}

/// Parses the copy that an agent has saved for a member of a service.
///
/// Releases up to 0.1.4 also saved files that sh cannot read. The member runs with the values that they gave it: with
/// inner quotes kept, or else with the whole file read literally.
pub(super) fn parse_saved_copy(bytes: &[u8]) -> Result<EnvFile, Diagnostic> {
    parse_as_marked(bytes, InnerQuotes::Keep)
        .or_else(|error| parse_literally(&decode_literally(bytes)?).map_err(|_| error))
}

fn parse_as_marked(bytes: &[u8], inner_quotes: InnerQuotes) -> Result<EnvFile, Diagnostic> {
    let text = decode_literally(bytes)?;
    for line in text.split(['\n', '\r']) {
        match line.replace(char::is_whitespace, "").to_ascii_lowercase().as_str() {
            "#hearsay:sh" => break,
            "#hearsay:literal" if text.contains('\n') => return parse_literally(&text),
            // In a file without any line feed, the carriage returns are the line endings.
            "#hearsay:literal" => return parse_literally(&text.replace('\r', "\n")),
            _ => {}
        }
    }
    parse_as_sh(bytes, inner_quotes)
}

/// Reads one assignment per line. The only change to a value is that a pair of matching quotes around it is removed.
fn parse_literally(text: &str) -> Result<EnvFile, Diagnostic> {
    let read = |(line, text): (usize, &str)| {
        let assignment = text
            .split_once('=')
            .filter(|(name, value)| is_variable_name(name) && !value.contains('\0'));
        let (name, value) = assignment.ok_or(Diagnostic { line, text: NO_ASSIGNMENT })?;
        let unquoted = ['"', '\'']
            .iter()
            .find_map(|&quote| value.strip_prefix(quote)?.strip_suffix(quote));
        Ok((name.to_owned(), unquoted.unwrap_or(value).to_owned()))
    };

    let variables = (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        .map(read)
        .collect::<Result<_, _>>()?;
    Ok(EnvFile { variables, ambiguity: None })
}

/// Parses a file with the quoting rules of sh.
fn parse_as_sh(bytes: &[u8], inner_quotes: InnerQuotes) -> Result<EnvFile, Diagnostic> {
    let text = decode(bytes)?;
    let mut rest = text.as_str();
    let mut line = 1;
    let mut file = EnvFile::default();

    loop {
        let entry = rest.trim_start_matches(|character: char| {
            character.is_whitespace() || character == hearsay_base::text::BYTE_ORDER_MARK
        });
        line += rest[..rest.len() - entry.len()].matches('\n').count();
        if entry.is_empty() {
            return Ok(file);
        }

        rest = file
            .read_entry(entry, line, inner_quotes)
            .map_err(|text| Diagnostic { line, text })?;
        line += entry[..entry.len() - rest.len()].matches('\n').count();
    }
}

impl EnvFile {
    /// Reads one comment or assignment from the start of `text`, and returns the remaining text.
    fn read_entry<'a>(
        &mut self,
        text: &'a str,
        line: usize,
        inner_quotes: InnerQuotes,
    ) -> Result<&'a str, &'static str> {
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
        let value = read_value(rest, inner_quotes)?;
        self.variables.push((name.to_owned(), value.text));
        self.ambiguity = self.ambiguity.or(value.ambiguity.map(|text| Diagnostic { line, text }));
        Ok(&rest[value.length..])
    }
}

/// Decodes the bytes of a file, and converts each kind of line ending to `\n`.
fn decode(bytes: &[u8]) -> Result<String, Diagnostic> {
    let text =
        hearsay_base::text::decode(bytes).map_err(|error| Diagnostic { line: error.line, text: error.reason })?;
    Ok(text.replace('\r', "\n"))
}

/// Decodes the bytes of a file. In valid UTF-8 it keeps carriage returns, which may be part of a literal value.
fn decode_literally(bytes: &[u8]) -> Result<String, Diagnostic> {
    let text = str::from_utf8(bytes).map_or_else(|_| decode(bytes), |text| Ok(text.to_owned()))?;
    Ok(hearsay_base::text::strip_bom(&text).to_owned())
}

/// Reads the value at the start of a text.
fn read_value(text: &str, inner_quotes: InnerQuotes) -> Result<ParsedValue, &'static str> {
    let line = first_line(text);
    let literal = |value: &str, ambiguity| ParsedValue {
        text: value.to_owned(),
        length: line.len(),
        ambiguity,
    };
    let trimmed = line.trim_end();
    let Some(quote) = trimmed.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let seems_commented = trimmed.contains(" #") || trimmed.contains("\t#");
        return Ok(literal(trimmed, seems_commented.then_some(HASH_IN_VALUE)));
    };

    let enclosed = trimmed[1..].strip_suffix(quote);
    match (read_word(text), enclosed) {
        (Ok(word), Some(_)) if word.length > line.len() => Ok(ParsedValue { ambiguity: Some(SPANS_LINES), ..word }),
        (Ok(word), _) => Ok(word),
        (Err(_), Some(value)) if inner_quotes == InnerQuotes::Keep => Ok(literal(value, None)),
        (Err(problem), _) => Err(problem),
    }
}

/// Reads one word as sh would, and an optional comment after it. The value's length covers both.
fn read_word(text: &str) -> Result<ParsedValue, &'static str> {
    let mut value = String::new();
    let mut ambiguity = None;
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
            // Text outside the quotes, as in `"{"id":7}"`, shows that some of them were meant as a part of the value.
            Some(character) if !character.is_whitespace() => {
                value.push(character);
                ambiguity = Some(QUOTES_IN_QUOTES);
            }
            _ => {
                let tail = first_line(rest);
                let is_comment = tail.trim_start().chars().next().is_none_or(|first| first == '#');
                return if is_comment {
                    Ok(ParsedValue {
                        text: value,
                        length: text.len() - rest.len() + tail.len(),
                        ambiguity,
                    })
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
