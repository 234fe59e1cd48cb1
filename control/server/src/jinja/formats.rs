//! Python's two ways to fill a format: `pattern % values` and `pattern.format(…)`. MiniJinja writes each field.

use std::sync::LazyLock;

use minijinja::formatting::{self, FormatStyle};
use regex::{Captures, Regex};

use super::arguments::Arguments;
use super::fault::{Fault, Result, fail};
use super::value::{Value, check_size};
use super::{operators, python};

/// A field such as `%(name)-8.2f`, or a `%` that begins none. Widths have at most three digits.
static PERCENT_FIELD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"%(?:\((?<name>[^)]*)\))?(?<layout>[-+ #0]*[0-9]{0,3}(?:\.[0-9]{1,3})?)(?<kind>[%a-zA-Z])|%")
        .expect("the pattern is valid")
});

/// A field such as `{name:>8.2f}`, a doubled brace, or a brace that begins none.
static BRACE_FIELD: LazyLock<Regex> = LazyLock::new(|| {
    let layout = r"(?:[^{}]?[<>^=])?[-+ #0]*[0-9]{0,3}[,_]?(?:\.[0-9]{1,3})?[a-zA-Z%]?";
    Regex::new(&[r"\{\{|\}\}|\{(?<name>\w*)(?::(?<layout>", layout, r"))?\}|[{}]"].concat())
        .expect("the pattern is valid")
});

pub(super) fn percent(pattern: &str, values: &Value) -> Result<Value> {
    let mut positional = match values {
        Value::List(list) if list.is_tuple => list.items.iter(),
        single => std::slice::from_ref(single).iter(),
    };

    let text = fill(pattern, &PERCENT_FIELD, |field| {
        let value = match (field.name("name"), field.name("kind").ok_or_else(unfit)?.as_str()) {
            (None, "%") => return Ok("%".to_owned()),
            (None, _) => positional.next().ok_or_else(unfit)?.clone(),
            (Some(name), _) => operators::item(values, &name.as_str().into()),
        };
        let argument = match (&field["kind"], &value) {
            ("s", _) => python::str(&value)?.into_owned().into(),
            ("d" | "i", Value::Float(number)) => (*number as i128).into(),
            ("d" | "i" | "o" | "x" | "X", _) => value.as_integer()?.into(),
            ("e" | "E" | "f" | "F" | "g" | "G", _) => value.as_float()?.into(),
            _ => return Err(unfit()),
        };
        write_field(
            FormatStyle::Printf,
            &format!("%{}{}", &field["layout"], &field["kind"]),
            argument,
        )
    })?;

    if positional.next().is_some() && !matches!(values, Value::Map(_)) {
        fail!("the format has fewer fields than values");
    }
    Ok(text)
}

pub(super) fn braces(pattern: &str, arguments: &Arguments) -> Result<Value> {
    let mut positional = arguments.positional.iter();
    fill(pattern, &BRACE_FIELD, |field| {
        let value = match field.name("name").map(|name| name.as_str()) {
            None => {
                return field[0]
                    .strip_prefix(['{', '}'])
                    .filter(|rest| !rest.is_empty())
                    .map(str::to_owned)
                    .ok_or_else(unfit);
            }
            Some("") => positional.next(),
            Some(name) if let Ok(index) = name.parse::<usize>() => arguments.positional.get(index),
            Some(name) => arguments
                .named
                .iter()
                .find(|(own, _)| own == name)
                .map(|(_, value)| value),
        };
        let value = value.ok_or_else(unfit)?;

        let Some(layout) = field.name("layout").filter(|layout| !layout.is_empty()) else {
            return Ok(python::str(value)?.into_owned());
        };
        let argument = match value {
            Value::Text(text) => (&**text).into(),
            // Without a kind, MiniJinja would choose other digits than Python.
            Value::Float(number) if layout.as_str().ends_with(['e', 'E', 'f', 'F', 'g', 'G']) => (*number).into(),
            _ => value.integer().ok_or_else(unfit)?.into(),
        };
        write_field(FormatStyle::StrFormat, &format!("{{:{}}}", layout.as_str()), argument)
    })
}

/// Replaces each field of a pattern with what `write` returns for it.
fn fill(pattern: &str, fields: &Regex, mut write: impl FnMut(&Captures<'_>) -> Result<String>) -> Result<Value> {
    let (mut text, mut copied) = (String::new(), 0);
    for field in fields.captures_iter(pattern) {
        text += &pattern[copied..field.get_match().start()];
        text += &write(&field)?;
        copied = field.get_match().end();
        check_size(text.len())?;
    }
    Ok((text + &pattern[copied..]).into())
}

fn write_field(style: FormatStyle, field: &str, value: minijinja::Value) -> Result<String> {
    // The library's error may quote the value.
    let write = |value| formatting::format(style, field, &[value]).map_err(|_| unfit());
    let Some(text) = value.as_str() else {
        return write(value);
    };

    // The library measures a text in bytes, so it gets one byte in the place of each character.
    let mut characters = text.chars();
    let laid_out = write("\0".repeat(text.chars().count()).into())?;
    Ok(laid_out
        .chars()
        .filter_map(|own| if own == '\0' { characters.next() } else { Some(own) })
        .collect())
}

fn unfit() -> Fault {
    Fault::invalid("a field of the format does not fit its value, or is not supported")
}
