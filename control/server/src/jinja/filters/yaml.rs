//! Writes YAML with the layout, the quotes and the line breaks that Ansible gets from libyaml.

use std::sync::LazyLock;

use regex::Regex;

use crate::jinja::arguments::Arguments;
use crate::jinja::fault::{Fault, Result};
use crate::jinja::value::{Value, check_size};
use crate::jinja::{methods, python};

/// The longest key that stands before its colon without a `?`, in bytes.
const KEY_BYTES_MAX: usize = 128;

/// The texts that YAML 1.1 would read as another type, unless they are quoted.
static AMBIGUOUS: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        "|~|<<|=|null|Null|NULL|yes|Yes|YES|no|No|NO|true|True|TRUE|false|False|FALSE|on|On|ON|off|Off|OFF",
        "[-+]?(0b[01_]+|0x[0-9a-fA-F_]+|0[0-7_]*|[1-9][0-9_]*(:[0-5]?[0-9])*)",
        r"([-+]?[0-9][0-9_]*\.|\.[0-9])[0-9_]*([eE][-+][0-9]+)?|[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+\.[0-9_]*",
        r"[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)|[0-9]{4}-[0-9]{2}-[0-9]{2}",
        r"\d{4}(-\d\d?){2}([Tt]|[ \t]+)\d\d?(:\d\d){2}(\.\d*)?([ \t]*(Z|[-+]\d\d?(:\d\d)?))?",
    ];
    Regex::new(&format!("(?-u)^({})$", forms.join("|"))).expect("the pattern is valid")
});

struct YamlWriter {
    text: String,
    /// The number of characters in the last line.
    column: usize,
    /// Whether the last line has only spaces and the dashes of lists so far.
    is_in_margin: bool,
    indent: usize,
    /// The column after which a line is broken at the next chance.
    width: usize,
    sorts_keys: bool,
    /// Whether lists and mappings are in brackets. By default, only the innermost ones are.
    has_brackets: Option<bool>,
}

/// Where a value stands.
#[derive(Clone, Copy)]
struct Place {
    /// The margin of the list or mapping around it.
    margin: Option<usize>,
    is_in_brackets: bool,
    is_after_key: bool,
}

pub(super) fn to_yaml(input: &Value, arguments: Arguments) -> Result<Value> {
    write_document(input, arguments, 2, None)
}

pub(super) fn to_nice_yaml(input: &Value, arguments: Arguments) -> Result<Value> {
    write_document(input, arguments, 4, Some(false))
}

fn write_document(input: &Value, arguments: Arguments, indent: i64, has_brackets: Option<bool>) -> Result<Value> {
    let [given_indent, width, sort_keys, flow_style, explicit_start] =
        arguments.bind(["indent", "width", "sort_keys", "default_flow_style", "explicit_start"])?;
    let indent = Some(given_indent.integer_or(indent)?)
        .filter(|indent| (2..10).contains(indent))
        .unwrap_or(2) as usize;
    let width = usize::try_from(width.integer_or(80)?).unwrap_or(usize::MAX);
    let mut writer = YamlWriter {
        text: String::new(),
        column: 0,
        is_in_margin: true,
        indent,
        width: if width > 2 * indent { width } else { 80 },
        sorts_keys: sort_keys.flag_or(true)?,
        has_brackets: match &flow_style.value {
            None => has_brackets,
            Some(_) => flow_style.given().map(Value::is_true).transpose()?,
        },
    };

    if explicit_start.flag_or(false)? {
        writer.put("---");
    }
    writer.write(
        input,
        Place {
            margin: None,
            is_in_brackets: false,
            is_after_key: false,
        },
    )?;
    Ok((writer.text + "\n").into())
}

impl YamlWriter {
    fn write(&mut self, value: &Value, place: Place) -> Result<()> {
        check_size(self.text.len())?;
        let inner_margin = place.margin.map_or(self.indent, |margin| margin + self.indent);
        let entries: Vec<(Option<Value>, Value)> = match value {
            Value::List(list) => list.items.iter().map(|item| (None, item.clone())).collect(),
            Value::Map(_) => {
                let (entries, keys) = (value.as_entries()?, value.items()?);
                // Keys of different types stay in their order.
                let sorted = self
                    .sorts_keys
                    .then(|| methods::sorted_by_key(&keys, &keys, false).ok())
                    .flatten();
                sorted
                    .as_deref()
                    .unwrap_or(&keys)
                    .iter()
                    .map(|key| (Some(key.clone()), entries[key].clone()))
                    .collect()
            }
            _ => return self.write_scalar(value, place.is_in_brackets, Some(inner_margin)),
        };

        let is_list = matches!(value, Value::List(_));
        let is_innermost = || {
            !entries
                .iter()
                .any(|(_, item)| matches!(item, Value::List(_) | Value::Map(_)))
        };
        if place.is_in_brackets || entries.is_empty() || self.has_brackets.unwrap_or_else(is_innermost) {
            return self.write_in_brackets(&entries, if is_list { ["[", "]"] } else { ["{", "}"] }, inner_margin);
        }

        // The dashes of a list stand directly below its key.
        let margin = place.margin.map_or(0, |margin| {
            if is_list && place.is_after_key {
                margin
            } else {
                inner_margin
            }
        });
        for (key, item) in &entries {
            self.begin_line(margin);
            match key {
                Some(key) => self.write_key(key, false)?,
                None => {
                    self.put("-");
                    self.is_in_margin = true;
                }
            }
            self.write(
                item,
                Place {
                    margin: Some(margin),
                    is_in_brackets: false,
                    is_after_key: !is_list,
                },
            )?;
        }
        Ok(())
    }

    fn write_in_brackets(
        &mut self,
        entries: &[(Option<Value>, Value)],
        brackets: [&str; 2],
        margin: usize,
    ) -> Result<()> {
        self.separate();
        self.put(brackets[0]);
        for (index, (key, item)) in entries.iter().enumerate() {
            if index > 0 {
                self.put(",");
            }
            if self.column > self.width {
                self.begin_line(margin);
            }
            if let Some(key) = key {
                self.write_key(key, true)?;
            }
            self.write(
                item,
                Place {
                    margin: Some(margin),
                    is_in_brackets: true,
                    is_after_key: false,
                },
            )?;
        }
        self.put(brackets[1]);
        Ok(())
    }

    fn write_key(&mut self, key: &Value, is_in_brackets: bool) -> Result<()> {
        if key
            .as_text()
            .is_ok_and(|text| text.len() > KEY_BYTES_MAX || text.contains(['\n', '\r']))
        {
            return Err(Fault::unsupported("a long key, or one with several lines, in YAML"));
        }
        self.write_scalar(key, is_in_brackets, None)?;
        self.put(":");
        Ok(())
    }

    /// Writes a value that is no list or mapping. It may be continued on further lines if it has a `margin` for them.
    fn write_scalar(&mut self, value: &Value, is_in_brackets: bool, margin: Option<usize>) -> Result<()> {
        self.separate();
        match value {
            Value::None => self.put("null"),
            Value::Bool(value) => self.put(&value.to_string()),
            Value::Integer(number) => self.put(&number.to_string()),
            Value::Float(number) => match python::float(*number) {
                text if text.contains('.') => self.put(&text),
                text => self.put(&text.replace('e', ".0e")),
            },
            Value::Text(text) if text.contains(['\u{85}', '\u{2028}', '\u{2029}']) => {
                return Err(Fault::unsupported("a line separator of Unicode in YAML"));
            }
            Value::Text(text) if needs_escapes(text) => self.write_escaped(text, margin),
            Value::Text(text) if needs_quotes(text, is_in_brackets) => self.write_words(text, "'", margin),
            Value::Text(text) => self.write_words(text, "", margin),
            _ => return Err(value.mismatch("a value that YAML has")),
        }
        Ok(())
    }

    /// Writes a text in single quotes or in none.
    fn write_words(&mut self, text: &str, quote: &str, margin: Option<usize>) {
        self.put(quote);
        for (offset, character) in text.char_indices() {
            let (before, after) = (&text[..offset], &text[offset + character.len_utf8()..]);
            match (character, margin) {
                (' ', Some(margin)) if self.breaks_between(before, after) && !after.starts_with(' ') => {
                    self.begin_line(margin);
                }
                ('\n', Some(margin)) => {
                    // A single line break would be read as a space.
                    self.text += if before.ends_with('\n') { "\n" } else { "\n\n" };
                    (self.column, self.is_in_margin) = (0, true);
                    if !after.starts_with('\n') {
                        self.begin_line(margin);
                    }
                }
                ('\'', _) if !quote.is_empty() => self.put("''"),
                _ => self.put(character.encode_utf8(&mut [0; 4])),
            }
        }
        self.put(quote);
    }

    /// Writes a text in double quotes.
    fn write_escaped(&mut self, text: &str, margin: Option<usize>) {
        const NAMED: [(char, char); 11] = [
            ('\0', '0'),
            ('\x07', 'a'),
            ('\x08', 'b'),
            ('\t', 't'),
            ('\n', 'n'),
            ('\x0b', 'v'),
            ('\x0c', 'f'),
            ('\r', 'r'),
            ('\x1b', 'e'),
            ('"', '"'),
            ('\\', '\\'),
        ];

        self.put("\"");
        for (offset, character) in text.char_indices() {
            let (before, after) = (&text[..offset], &text[offset + character.len_utf8()..]);
            let code = u32::from(character);
            match (character, margin) {
                (' ', Some(margin)) if self.breaks_between(before, after) => {
                    self.begin_line(margin);
                    self.put(if after.starts_with(' ') { "\\" } else { "" });
                }
                _ if let Some((_, name)) = NAMED.iter().find(|(own, _)| *own == character) => {
                    self.put(&format!("\\{name}"));
                }
                _ if is_printable(character) => self.put(character.encode_utf8(&mut [0; 4])),
                (..='\u{ff}', _) => self.put(&format!("\\x{code:02X}")),
                ('\u{100}'..='\u{ffff}', _) => self.put(&format!("\\u{code:04X}")),
                _ => self.put(&format!("\\U{code:08X}")),
            }
        }
        self.put("\"");
    }

    /// Returns whether the line is full, so that the space between these parts of a text can become a line break.
    fn breaks_between(&self, before: &str, after: &str) -> bool {
        self.column > self.width && !before.is_empty() && !before.ends_with(' ') && !after.is_empty()
    }

    fn put(&mut self, text: &str) {
        self.text += text;
        self.column += text.chars().count();
        self.is_in_margin &= text.is_empty();
    }

    /// Writes the space before a value, unless the value begins a line or follows a bracket.
    fn separate(&mut self) {
        if !self.text.is_empty() && !self.text.ends_with([' ', '\n', '[', '{']) {
            self.put(" ");
        }
    }

    /// Goes to a margin, on the same line if only dashes are before it.
    fn begin_line(&mut self, margin: usize) {
        if !self.is_in_margin || self.column > margin {
            self.text.push('\n');
            self.column = 0;
        }
        self.put(&" ".repeat(margin - self.column));
        self.is_in_margin = true;
    }
}

fn is_printable(character: char) -> bool {
    matches!(character, '\n' | ' '..='~' | '\u{a0}'..='\u{fffd}') && character != '\u{feff}'
}

fn needs_escapes(text: &str) -> bool {
    !text.chars().all(is_printable) || text.contains(" \n") || text.contains("\n ")
}

fn needs_quotes(text: &str, is_in_brackets: bool) -> bool {
    let begins_with_sign = text.starts_with(|first| " #,[]{}&*!|>'\"%@`".contains(first))
        || ["- ", "? ", "---", "..."].iter().any(|start| text.starts_with(start))
        || ["-", "?"].contains(&text);
    begins_with_sign
        || text.ends_with([' ', ':'])
        || ["\n", ": ", " #"].iter().any(|part| text.contains(part))
        || (is_in_brackets && text.contains([',', '?', '[', ']', '{', '}', ':']))
        || AMBIGUOUS.is_match(text)
}
