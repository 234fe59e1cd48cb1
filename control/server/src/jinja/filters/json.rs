//! Writes JSON with the spaces, the order and the escapes of Python's `json.dumps`, and reads it.

use hearsay_control::model::inventory::Variable;

use crate::jinja::arguments::{Arguments, Parameter};
use crate::jinja::fault::{Fault, Result, fail};
use crate::jinja::value::{Value, check_size};
use crate::jinja::{hosts, methods, python};

struct JsonWriter {
    text: String,
    /// The margin of one level. Without one, everything is on one line.
    margin: Option<String>,
    item_separator: String,
    key_separator: String,
    sorts_keys: bool,
    is_ascii: bool,
}

pub(super) fn to_json(input: &Value, mut arguments: Arguments) -> Result<Value> {
    let separators = arguments.take("separators");
    let [indent, sort_keys, ensure_ascii] = arguments.bind(["indent", "sort_keys", "ensure_ascii"])?;
    let mut writer = JsonWriter::new(&indent, sort_keys.flag_or(false)?, ensure_ascii.flag_or(true)?)?;
    if let Some(separators) = separators.given() {
        let [item, key] = &*separators.items()? else {
            fail!("`separators` must be a pair of texts")
        };
        (writer.item_separator, writer.key_separator) = (item.as_text()?.to_owned(), key.as_text()?.to_owned());
    }
    writer.finish(input).map(Value::from)
}

pub(super) fn to_nice_json(input: &Value, arguments: Arguments) -> Result<Value> {
    let [mut indent, sort_keys, ensure_ascii] = arguments.bind(["indent", "sort_keys", "ensure_ascii"])?;
    indent.value.get_or_insert(Value::Integer(4));
    let mut writer = JsonWriter::new(&indent, sort_keys.flag_or(true)?, ensure_ascii.flag_or(true)?)?;
    ",".clone_into(&mut writer.item_separator);
    writer.finish(input).map(Value::from)
}

/// Jinja's own filter `tojson`.
pub(super) fn to_json_for_html(input: &Value, arguments: Arguments) -> Result<Value> {
    let (sorts_keys, is_ascii) = (true, true);
    let text = JsonWriter::new(&arguments.bind(["indent"])?[0], sorts_keys, is_ascii)?.finish(input)?;
    let escape = |text: String, character: char| text.replace(character, &format!("\\u{:04x}", u32::from(character)));
    Ok("<>&'".chars().fold(text, escape).into())
}

pub(super) fn from_json(input: &Value, arguments: Arguments) -> Result<Value> {
    arguments.bind([])?;
    let invalid = |error: serde_json::Error| {
        Fault::invalid(format!(
            "the JSON is invalid in line {}, column {}",
            error.line(),
            error.column()
        ))
    };
    let parsed: Variable = serde_json::from_str(input.as_text()?).map_err(invalid)?;
    Ok(hosts::convert(&parsed, &mut |text| text.into()))
}

impl JsonWriter {
    fn new(indent: &Parameter, sorts_keys: bool, is_ascii: bool) -> Result<Self> {
        let margin = match indent.given() {
            None => None,
            Some(Value::Text(margin)) => Some(margin.to_string()),
            Some(width) => Some(python::repeat(" ", width.as_integer()?)?),
        };
        Ok(Self {
            text: String::new(),
            item_separator: if margin.is_some() { "," } else { ", " }.to_owned(),
            key_separator: ": ".to_owned(),
            margin,
            sorts_keys,
            is_ascii,
        })
    }

    fn finish(mut self, value: &Value) -> Result<String> {
        self.write(value, 0).map(|()| self.text)
    }

    fn write(&mut self, value: &Value, level: i64) -> Result<()> {
        match value {
            Value::Text(text) => self.write_text(text),
            Value::List(list) => {
                self.write_all(['[', ']'], &list.items, level, |own, item| own.write(item, level + 1))?;
            }
            Value::Map(_) => {
                let (entries, keys) = (value.as_entries()?, value.items()?);
                let keys = if self.sorts_keys {
                    methods::sorted_by_key(&keys, &keys, false)?.into()
                } else {
                    keys
                };
                self.write_all(['{', '}'], &keys, level, |own, key| {
                    own.write_text(&key.as_text().map_or_else(|_| scalar(key), |text| Ok(text.to_owned()))?);
                    own.text += &own.key_separator;
                    own.write(&entries[key], level + 1)
                })?;
            }
            _ => self.text += &scalar(value)?,
        }
        check_size(self.text.len())
    }

    fn write_all(
        &mut self,
        [opening, closing]: [char; 2],
        items: &[Value],
        level: i64,
        write_item: impl Fn(&mut Self, &Value) -> Result<()>,
    ) -> Result<()> {
        self.text.push(opening);
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                self.text += &self.item_separator;
            }
            self.begin_line(level + 1)?;
            write_item(self, item)?;
        }
        if !items.is_empty() {
            self.begin_line(level)?;
        }
        self.text.push(closing);
        Ok(())
    }

    fn begin_line(&mut self, level: i64) -> Result<()> {
        if let Some(margin) = &self.margin {
            self.text.extend(["\n", &python::repeat(margin, level)?]);
        }
        Ok(())
    }

    fn write_text(&mut self, text: &str) {
        for character in serde_json::Value::from(text).to_string().chars() {
            if self.is_ascii && character > '~' {
                let mut units = [0; 2];
                self.text.extend(
                    character
                        .encode_utf16(&mut units)
                        .iter()
                        .map(|unit| format!("\\u{unit:04x}")),
                );
            } else {
                self.text.push(character);
            }
        }
    }
}

fn scalar(value: &Value) -> Result<String> {
    match value {
        Value::None => Ok("null".to_owned()),
        Value::Bool(value) => Ok(value.to_string()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Float(number) => Ok(python::float(*number)),
        _ => Err(value.mismatch("a value that JSON has")),
    }
}
