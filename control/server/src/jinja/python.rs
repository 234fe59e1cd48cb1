//! Converts between values and texts as Python does.

use std::borrow::Cow;

use super::fault::{Fault, FaultKind, Result};
use super::value::{Value, check_size};

/// How a tuple is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tuples {
    InParentheses,
    AsLists,
}

/// Python's `str(value)`.
pub(super) fn str(value: &Value) -> Result<Cow<'_, str>> {
    to_text(value, Tuples::InParentheses)
}

/// Returns what `{{ value }}` prints. Ansible first makes lists of tuples.
pub(super) fn printed(value: &Value) -> Result<Cow<'_, str>> {
    to_text(value, Tuples::AsLists)
}

fn to_text(value: &Value, tuples: Tuples) -> Result<Cow<'_, str>> {
    match value {
        Value::Text(text) => Ok(Cow::Borrowed(text)),
        Value::Fault(fault) if fault.kind() == FaultKind::Blank => Ok("".into()),
        _ => repr(value, tuples).map(Cow::Owned),
    }
}

fn repr(value: &Value, tuples: Tuples) -> Result<String> {
    Ok(match value {
        Value::None => "None".to_owned(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Float(number) => float(*number),
        Value::Text(text) => quote(text),
        Value::List(list) => {
            let items: Vec<_> = list
                .items
                .iter()
                .map(|item| repr(item, tuples))
                .collect::<Result<_>>()?;
            match items.as_slice() {
                _ if !list.is_tuple || tuples == Tuples::AsLists => format!("[{}]", items.join(", ")),
                [only] => format!("({only},)"),
                _ => format!("({})", items.join(", ")),
            }
        }
        Value::Map(_) => {
            let entry = |(key, value)| Ok(format!("{}: {}", repr(key, tuples)?, repr(value, tuples)?));
            let entries: Vec<_> = value.as_entries()?.iter().map(entry).collect::<Result<_>>()?;
            format!("{{{}}}", entries.join(", "))
        }
        Value::Fault(_) | Value::Deferred(..) | Value::Object(_) => return Err(value.mismatch("something to print")),
    })
}

/// Python's `repr(number)`. Rust chooses the same digits and the same form, but does not pad or sign the exponent.
pub(super) fn float(number: f64) -> String {
    let text = format!("{number:?}").to_lowercase();
    match text
        .split_once('e')
        .map(|(digits, exponent)| (digits, exponent.parse::<i32>()))
    {
        Some((digits, Ok(exponent))) => format!("{digits}e{exponent:+03}"),
        _ => text,
    }
}

fn quote(text: &str) -> String {
    let quote = if text.contains('\'') && !text.contains('"') {
        '"'
    } else {
        '\''
    };
    let mut quoted = String::from(quote);
    for character in text.chars() {
        match character {
            '\\' | '\n' | '\r' | '\t' => quoted.extend(character.escape_default()),
            _ if character == quote => quoted.extend(['\\', quote]),
            _ if is_printable(character) => quoted.push(character),
            ..='\u{ff}' => quoted += &format!("\\x{:02x}", u32::from(character)),
            '\u{100}'..='\u{ffff}' => quoted += &format!("\\u{:04x}", u32::from(character)),
            _ => quoted += &format!("\\U{:08x}", u32::from(character)),
        }
    }
    quoted.push(quote);
    quoted
}

fn is_printable(character: char) -> bool {
    // Rust escapes the same categories as Python, and also a combining mark at the start of a text.
    matches!(character, ' '..='~') || format!("a{character}").escape_debug().count() == 2
}

/// Returns the text that the inside of a string literal stands for.
pub(super) fn unescape(literal: &str) -> Result<String> {
    let mut text = String::new();
    let mut rest = literal;
    while let Some((before, after)) = rest.split_once('\\') {
        text += before;
        let octal_digits = after
            .bytes()
            .take(3)
            .take_while(|byte| matches!(byte, b'0'..=b'7'))
            .count();
        let code = |digits: Option<&str>, radix| {
            let character = digits.and_then(|digits| char::from_u32(u32::from_str_radix(digits, radix).ok()?));
            character
                .map(Some)
                .ok_or_else(|| Fault::invalid("a text has an invalid escape: double its backslash"))
        };

        let (character, length) = match after.chars().next() {
            Some(same @ ('\\' | '\'' | '"')) => (Some(same), 1),
            Some('\n') => (None, 1),
            Some('a') => (Some('\x07'), 1),
            Some('b') => (Some('\x08'), 1),
            Some('f') => (Some('\x0c'), 1),
            Some('n') => (Some('\n'), 1),
            Some('r') => (Some('\r'), 1),
            Some('t') => (Some('\t'), 1),
            Some('v') => (Some('\x0b'), 1),
            Some('0'..='7') => (code(after.get(..octal_digits), 8)?, octal_digits),
            Some('x') => (code(after.get(1..3), 16)?, 3),
            Some('u') => (code(after.get(1..5), 16)?, 5),
            Some('U') => (code(after.get(1..9), 16)?, 9),
            Some('N') => return Err(Fault::unsupported(r"the escape \N")),
            _ => (Some('\\'), 0),
        };
        text.extend(character);
        rest = &after[length..];
    }
    Ok(text + rest)
}

/// Python's `text.splitlines()`. Each line comes with its end, which the last one may lack.
pub(super) fn lines(mut text: &str) -> impl Iterator<Item = (&str, &str)> {
    let is_end = |character| matches!(character, '\n'..='\r' | '\x1c'..='\x1e' | '\u{85}' | '\u{2028}' | '\u{2029}');
    std::iter::from_fn(move || {
        if text.is_empty() {
            return None;
        }
        let (line, rest) = text.split_at(text.find(is_end).unwrap_or(text.len()));
        let end_bytes = if rest.starts_with("\r\n") {
            2
        } else {
            rest.chars().next().map_or(0, char::len_utf8)
        };
        text = &rest[end_bytes..];
        Some((line, &rest[..end_bytes]))
    })
}

/// Python's `text * count`.
pub(super) fn repeat(text: &str, count: i64) -> Result<String> {
    let count = usize::try_from(count).unwrap_or(0);
    check_size(text.len().saturating_mul(count))?;
    Ok(text.repeat(count))
}

/// Python's `text.replace(old, new, count)`.
pub(super) fn replace(text: &str, old: &str, new: &str, count: usize) -> Result<String> {
    check_size(text.matches(old).take(count).count().saturating_mul(new.len()))?;
    Ok(text.replacen(old, new, count))
}

/// Python's `separator.join(map(str, items))`.
pub(super) fn join(separator: &str, items: &[Value]) -> Result<Value> {
    check_size(separator.len().saturating_mul(items.len()))?;
    let texts: Vec<_> = items.iter().map(str).collect::<Result<_>>()?;
    Ok(texts.join(separator).into())
}
