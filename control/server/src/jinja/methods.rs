//! The methods of Python's texts, lists and mappings that change nothing.

use super::arguments::{Arguments, Parameter};
use super::fault::{Fault, Result, fail};
use super::value::{Entries, Value, check_size};
use super::{formats, operators, python};

/// Calls a method of a text or a list.
pub(super) fn call(receiver: &Value, name: &str, arguments: Arguments) -> Result<Value> {
    match (receiver, name, arguments.positional.as_slice()) {
        (Value::Text(text), ..) => of_text(text, name, arguments),
        (Value::List(list), "copy", []) => Ok(Value::list(list.items.clone())),
        (Value::List(_), "count", [item]) => Ok(receiver
            .check_defined()?
            .items()?
            .iter()
            .filter(|own| *own == item)
            .count()
            .into()),
        (Value::List(list), "index", [item]) => match list.items.iter().position(|own| own == item) {
            Some(index) => Ok(index.into()),
            None => fail!("the list does not have this item"),
        },
        _ => Err(unknown(receiver.type_name(), name)),
    }
}

pub(super) fn of_mapping(mapping: &Value, name: &str, arguments: Arguments) -> Result<Value> {
    if name == "get" {
        let [key, default] = arguments.bind(["key", "default"])?;
        let key = key.required()?;
        let is_present = operators::contains(mapping, key)?;
        return Ok(if is_present {
            operators::item(mapping, key)
        } else {
            default.value.unwrap_or(Value::None)
        });
    }

    let entries = mapping.as_entries()?;
    let value = match name {
        "keys" => entries.keys().cloned().collect(),
        "values" => entries.values().cloned().collect(),
        "items" => pairs(entries),
        "copy" => Value::map(entries.clone()),
        _ => return Err(unknown("dict", name)),
    };
    arguments.bind([]).map(|[]| value)
}

pub(super) fn pairs(entries: &Entries) -> Value {
    entries
        .iter()
        .map(|(key, value)| Value::tuple(vec![key.clone(), value.clone()]))
        .collect()
}

/// Returns the entries of Python's `dict(…)`.
pub(super) fn entries_of(arguments: Arguments) -> Result<Entries> {
    let mut entries = match arguments.positional.as_slice() {
        [] => Entries::new(),
        [mapping @ Value::Map(_)] => mapping.as_entries()?.clone(),
        [pairs] => {
            let entry = |pair: &Value| match &*pair.items()? {
                [key, value] => Ok((key.check_defined()?.clone(), value.clone())),
                _ => fail!("each item must be a pair of a key and a value"),
            };
            pairs.items()?.iter().map(entry).collect::<Result<_>>()?
        }
        _ => fail!("this takes one mapping or one list of pairs"),
    };
    entries.extend(arguments.named.into_iter().map(|(name, value)| (name.into(), value)));
    Ok(entries)
}

/// Sorts `items` by the `keys` at the same positions. Items with equal keys keep their order.
pub(super) fn sorted_by_key(items: &[Value], keys: &[Value], is_descending: bool) -> Result<Vec<Value>> {
    fn sort(order: &[usize], comes_first: &impl Fn(usize, usize) -> Result<bool>) -> Result<Vec<usize>> {
        if order.len() < 2 {
            return Ok(order.to_vec());
        }
        let (left, right) = order.split_at(order.len() / 2);
        let mut right = sort(right, comes_first)?.into_iter().peekable();
        let mut merged = Vec::with_capacity(order.len());
        for next in sort(left, comes_first)? {
            while let Some(&other) = right.peek()
                && comes_first(other, next)?
            {
                merged.extend(right.next());
            }
            merged.push(next);
        }
        merged.extend(right);
        Ok(merged)
    }

    // The standard library's sort cannot stop at a comparison that fails, and may panic after one.
    let comes_first = |a: usize, b: usize| {
        let order = keys[a].compare(&keys[b])?;
        Ok(if is_descending { order.is_gt() } else { order.is_lt() })
    };
    let order = sort(&Vec::from_iter(0..items.len()), &comes_first)?;
    Ok(order.into_iter().map(|index| items[index].clone()).collect())
}

pub(super) fn of_text(text: &str, name: &str, arguments: Arguments) -> Result<Value> {
    match name {
        "format" => formats::braces(text, &arguments),
        "split" | "rsplit" => split(text, name == "rsplit", arguments),
        "splitlines" => {
            let keeps_ends = arguments.bind(["keepends"])?[0].flag_or(false)?;
            check_size(python::lines(text).count() * size_of::<Value>())?;
            Ok(python::lines(text)
                .map(|(line, end)| [line, if keeps_ends { end } else { "" }].concat())
                .collect())
        }
        "strip" | "lstrip" | "rstrip" => {
            let [characters] = arguments.bind(["chars"])?;
            let characters = characters.given().map(Value::as_text).transpose()?;
            let is_stripped = |own: char| characters.map_or(own.is_whitespace(), |characters| characters.contains(own));
            let text = if name == "rstrip" {
                text
            } else {
                text.trim_start_matches(is_stripped)
            };
            Ok(if name == "lstrip" {
                text
            } else {
                text.trim_end_matches(is_stripped)
            }
            .into())
        }
        "replace" => {
            let [old, new, count] = arguments.bind(["old", "new", "count"])?;
            python::replace(text, old.text()?, new.text()?, count.limit()?).map(Value::from)
        }
        "ljust" | "rjust" | "center" | "zfill" => pad(text, name, &arguments.bind(["width", "fillchar"])?),
        _ if arguments.values().next().is_none() => without_argument(text, name),
        _ => with_argument(text, name, arguments.bind(["value"])?[0].required()?),
    }
}

fn without_argument(text: &str, name: &str) -> Result<Value> {
    let all = |holds: fn(char) -> bool| Value::Bool(!text.is_empty() && text.chars().all(holds));
    Ok(match name {
        "lower" => text.to_lowercase().into(),
        "upper" => text.to_uppercase().into(),
        "capitalize" => capitalize(text).into(),
        "title" => {
            let is_uncased = |character: char| !character.is_lowercase() && !character.is_uppercase();
            text.split_inclusive(is_uncased)
                .map(capitalize)
                .collect::<String>()
                .into()
        }
        "isdigit" | "isdecimal" | "isnumeric" if text.is_ascii() => all(char::is_numeric),
        "isalpha" => all(char::is_alphabetic),
        "isalnum" => all(char::is_alphanumeric),
        "isspace" => all(char::is_whitespace),
        "islower" => (text.contains(char::is_lowercase) && !text.contains(char::is_uppercase)).into(),
        "isupper" => (text.contains(char::is_uppercase) && !text.contains(char::is_lowercase)).into(),
        _ => return Err(unknown("str", name)),
    })
}

fn with_argument(text: &str, name: &str, argument: &Value) -> Result<Value> {
    let position = |found: Option<usize>| found.map(|offset| Value::from(text[..offset].chars().count()));
    let parts =
        |before: &str, middle: &str, after: &str| Value::tuple(vec![before.into(), middle.into(), after.into()]);
    Ok(match (name, argument) {
        ("join", items) => python::join(text, &items.items()?)?,
        ("startswith" | "endswith", Value::List(choices)) => {
            let results = choices.items.iter().map(|choice| with_argument(text, name, choice));
            results.collect::<Result<Vec<_>>>()?.contains(&true.into()).into()
        }
        (_, Value::Text(part)) => match (name, &**part) {
            ("startswith", part) => text.starts_with(part).into(),
            ("endswith", part) => text.ends_with(part).into(),
            ("removeprefix", part) => text.strip_prefix(part).unwrap_or(text).into(),
            ("removesuffix", part) => text.strip_suffix(part).unwrap_or(text).into(),
            ("count", part) => text.matches(part).count().into(),
            ("find", part) => position(text.find(part)).unwrap_or(Value::Integer(-1)),
            ("rfind", part) => position(text.rfind(part)).unwrap_or(Value::Integer(-1)),
            ("index", part) => position(text.find(part)).ok_or_else(|| Fault::invalid("the text lacks this part"))?,
            ("partition", part) => text
                .split_once(part)
                .map_or_else(|| parts(text, "", ""), |(a, b)| parts(a, part, b)),
            ("rpartition", part) => text
                .rsplit_once(part)
                .map_or_else(|| parts("", "", text), |(a, b)| parts(a, part, b)),
            _ => return Err(unknown("str", name)),
        },
        _ => return Err(argument.mismatch("a text")),
    })
}

pub(super) fn capitalize(text: &str) -> String {
    let (first, rest) = text.split_at(text.ceil_char_boundary(1));
    first.to_uppercase() + &rest.to_lowercase()
}

fn split(text: &str, is_from_end: bool, arguments: Arguments) -> Result<Value> {
    let [separator, splits] = arguments.bind(["sep", "maxsplit"])?;
    let count = splits.limit()?.saturating_add(1);
    let mut parts: Vec<&str> = match (separator.given().map(Value::as_text).transpose()?, is_from_end) {
        (Some(""), _) => fail!("the separator must not be empty"),
        (Some(separator), false) => text.splitn(count, separator).collect(),
        (Some(separator), true) => text.rsplitn(count, separator).collect(),
        (None, _) => split_at_spaces(text, count, is_from_end),
    };
    if is_from_end {
        parts.reverse();
    }
    check_size(parts.len() * size_of::<Value>())?;
    Ok(parts.into_iter().collect())
}

/// Splits a text at runs of whitespace into at most `count` parts, of which the last has the rest as it is.
fn split_at_spaces(mut text: &str, count: usize, is_from_end: bool) -> Vec<&str> {
    let mut parts = Vec::new();
    loop {
        text = if is_from_end {
            text.trim_end()
        } else {
            text.trim_start()
        };
        let cut = if is_from_end {
            text.rsplit_once(char::is_whitespace).map(|(rest, word)| (word, rest))
        } else {
            text.split_once(char::is_whitespace)
        };
        let Some((word, rest)) = cut.filter(|_| parts.len() + 1 < count) else {
            parts.extend(Some(text).filter(|last| !last.is_empty()));
            return parts;
        };
        parts.push(word);
        text = rest;
    }
}

fn pad(text: &str, name: &str, [width, fill]: &[Parameter; 2]) -> Result<Value> {
    let width = width.required()?.as_integer()?;
    let missing = width.saturating_sub(text.chars().count() as i64).max(0);
    let before = match name {
        "ljust" => 0,
        // Python puts the odd character in front if the width is odd too.
        "center" => missing / 2 + (missing & width & 1),
        _ => missing,
    };

    let is_number = name == "zfill";
    let fill = fill.text_or(if is_number { "0" } else { " " })?;
    let (sign, text) = text.split_at(usize::from(is_number && text.starts_with(['+', '-'])));
    Ok([
        sign,
        &python::repeat(fill, before)?,
        text,
        &python::repeat(fill, missing - before)?,
    ]
    .concat()
    .into())
}

fn unknown(type_name: &str, method: &str) -> Fault {
    Fault::unsupported(format_args!(
        "this call of the method `{method}` on a value of type {type_name}"
    ))
}
