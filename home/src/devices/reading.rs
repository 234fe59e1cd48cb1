//! Reads values from messages: first a part of the payload as a text, then that text as a value.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::Arc;

use serde_json::{Map, Value as Json};

use super::limits::{self, Limit, Meter};
use super::spec::text;
use super::template::{self, Template};
use crate::model::point::Value;

pub(super) type Object = Map<String, Json>;

/// Longest text that is tried as a number.
const NUMBER_BYTES: usize = 64;
/// Stands for an empty text in [`Extract::finds_empty`].
const FILLER: &str = "filler";

fn trim(payload: &[u8]) -> &[u8] {
    base::text::strip_utf_8_mark(payload).trim_ascii()
}

/// Parses a description.
pub(super) fn object(payload: &[u8]) -> Result<Object, String> {
    match serde_json::from_str(&String::from_utf8_lossy(trim(payload))) {
        Ok(Json::Object(object)) => Ok(object),
        Ok(_) => Err("The description is not a JSON object.".to_owned()),
        Err(error) => Err(format!("The description is not valid JSON: {error}.")),
    }
}

/// Returns a text, number or truth value as Python prints it.
pub(super) fn scalar(json: &Json) -> Option<Cow<'_, str>> {
    match json {
        Json::String(text) => Some(Cow::Borrowed(text)),
        Json::Number(number) => Some(Cow::Owned(number.to_string())),
        Json::Bool(value) => Some(Cow::Borrowed(if *value { "True" } else { "False" })),
        Json::Null | Json::Array(_) | Json::Object(_) => None,
    }
}

/// Parses a number, which may be `nan` or infinite.
pub(super) fn number(text: &str) -> Option<f64> {
    if text.len() > NUMBER_BYTES { None } else { text.trim().parse().ok() }
}

/// Parses a number that may have been printed from a 32-bit float, as ESPHome does: `100.099998` becomes 100.1.
pub(super) fn setting(text: &str) -> Option<f64> {
    let (text, raw) = (text.trim(), number(text)?);
    let decimals = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let single = raw as f32;
    if decimals >= 6 && format!("{single:.decimals$}") == text { single.to_string().parse().ok() } else { Some(raw) }
}

/// Compares two payloads, as numbers if both are numbers.
pub(super) fn same(left: &str, right: &str) -> bool {
    // Long numbers are codes, which would lose digits as floats.
    let short = |text: &str| number(text).filter(|number| number.abs() < 9e15);
    left == right || short(left).is_some_and(|left| Some(left) == short(right))
}

/// A payload, which is parsed at most once however many points read it.
pub(super) struct Message<'a> {
    /// Without surrounding white space.
    payload: &'a [u8],
    text: OnceCell<Option<Cow<'a, str>>>,
    json: OnceCell<Option<Json>>,
    variables: OnceCell<minijinja::Value>,
}

impl<'a> Message<'a> {
    pub(super) fn new(payload: &'a [u8]) -> Self {
        Self { payload: trim(payload), text: OnceCell::new(), json: OnceCell::new(), variables: OnceCell::new() }
    }

    /// Returns what is worth remembering: nothing, if the payload is too large to be read.
    pub(super) fn readable(&self) -> &'a [u8] {
        if self.payload.len() > limits::STATE_BYTES { &[] } else { self.payload }
    }

    /// Returns the payload, unless it is too large. Invalid UTF-8 is replaced.
    pub(super) fn text(&self, meter: &mut Meter) -> Option<&str> {
        let read = || {
            let bytes = self.payload;
            if bytes.len() > limits::STATE_BYTES {
                meter.exceed(Limit::StateSize);
                return None;
            }
            meter.spend(bytes.len() / 64);
            Some(str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed))
        };
        self.text.get_or_init(read).as_deref()
    }

    pub(super) fn json(&self, meter: &mut Meter) -> Option<&Json> {
        let parse = || {
            let text = self.text(meter)?;
            meter.spend(text.len());
            serde_json::from_str(text).ok()
        };
        self.json.get_or_init(parse).as_ref()
    }

    /// Returns `value` and `value_json` for templates.
    fn variables(&self, meter: &mut Meter) -> Option<&minijinja::Value> {
        let text = self.text(meter)?;
        Some(self.variables.get_or_init(|| template::variables(text, self.json(meter))))
    }
}

/// A step into a JSON value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Step {
    Key(Box<str>),
    Index(usize),
}

/// The part of a payload that concerns a point.
#[derive(Clone, PartialEq)]
pub(super) enum Extract {
    Whole,
    /// A text, number, truth value or null within JSON.
    Path(Box<[Step]>),
    Template(Arc<Template>),
    /// A template that gets further variables.
    TemplateWith(Arc<Template>, minijinja::Value),
    /// The name of an event, if a Shelly's notification lists it for the component.
    Event {
        component: Box<str>,
        event: &'static str,
    },
}

impl Extract {
    pub(super) fn keys(keys: &[&str]) -> Self {
        Self::Path(keys.iter().map(|&key| Step::Key(key.into())).collect())
    }

    /// Returns the part, or nothing if it is missing or the template fails.
    pub(super) fn apply<'m>(&self, message: &'m Message<'_>, meter: &mut Meter) -> Option<Cow<'m, str>> {
        let part = match self {
            Self::Whole => Cow::Borrowed(message.text(meter)?),
            Self::Path(path) => leaf(follow(message.json(meter)?, path)?)?,
            Self::Event { component, event } => {
                let events = events(message.json(meter)?);
                meter.spend(events.len());
                events.iter().find(|item| item["component"] == **component && item["event"] == *event)?;
                Cow::Borrowed(*event)
            }
            Self::Template(template) | Self::TemplateWith(template, _) => match template.path() {
                Some(path) => {
                    let json = follow(message.json(meter)?, path)?;
                    leaf(json).unwrap_or_else(|| {
                        let printed = template::print(json);
                        meter.spend(4 * printed.len());
                        Cow::Owned(printed)
                    })
                }
                None => {
                    let mut variables = message.variables(meter)?.clone();
                    if let Self::TemplateWith(_, further) = self {
                        variables = minijinja::value::merge_maps([further.clone(), variables]);
                    }
                    Cow::Owned(template.render(variables, meter).ok()?)
                }
            },
        };
        meter.spend(part.len() / 16);
        Some(part)
    }

    /// Tells why the part is empty: true if the payload or a field is, and false if a template found nothing.
    ///
    /// A template prints both alike, so it runs again on a message in which no text is empty.
    pub(super) fn finds_empty(&self, message: &Message<'_>, meter: &mut Meter) -> bool {
        if self.template().is_none_or(|template| template.path().is_some()) {
            return true;
        }
        meter.spend(message.payload.len());
        let filled = match message.json(meter).cloned() {
            Some(mut json) => fill(&mut json).then(|| json.to_string()),
            None => message.payload.is_empty().then(|| FILLER.to_owned()),
        };
        filled.is_some_and(|it| self.apply(&Message::new(it.as_bytes()), meter).is_some_and(|part| !part.is_empty()))
    }

    pub(super) fn template(&self) -> Option<&Template> {
        match self {
            Self::Template(template) | Self::TemplateWith(template, _) => Some(template),
            Self::Whole | Self::Path(_) | Self::Event { .. } => None,
        }
    }

    /// Estimates the memory that is not shared, in bytes.
    pub(super) fn weight(&self) -> usize {
        let Self::Path(path) = self else { return 0 };
        path.iter().map(|step| if let Step::Key(key) = step { 32 + key.len() } else { 16 }).sum()
    }
}

/// Returns the events in a Shelly's notification.
pub(super) fn events(notification: &Json) -> &[Json] {
    notification["params"]["events"].as_array().map_or(&[], Vec::as_slice)
}

/// Replaces all empty texts. Returns whether there was one.
fn fill(json: &mut Json) -> bool {
    match json {
        Json::String(text) if text.trim().is_empty() => {
            FILLER.clone_into(text);
            true
        }
        Json::Array(items) => items.iter_mut().fold(false, |found, item| found | fill(item)),
        Json::Object(fields) => fields.values_mut().fold(false, |found, field| found | fill(field)),
        _ => false,
    }
}

fn follow<'j>(json: &'j Json, path: &[Step]) -> Option<&'j Json> {
    path.iter().try_fold(json, |json, step| match step {
        Step::Key(key) => json.get(&**key),
        Step::Index(index) => json.get(index),
    })
}

fn leaf(json: &Json) -> Option<Cow<'_, str>> {
    if json.is_null() { Some(Cow::Borrowed("None")) } else { scalar(json) }
}

/// Relation between the numbers of a device and those of its point.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Scale {
    Same,
    /// The device's numbers outside these bounds are ignored.
    Within(f64, f64),
    /// Whole percent from 1, of this maximum.
    Brightness(f64),
    /// Whole percent of the way from closed to open.
    Position {
        closed: f64,
        open: f64,
    },
    /// The device uses whole mireds.
    Mireds,
    /// The device uses kelvins, and the point mireds.
    Kelvin,
}

impl Scale {
    /// Converts a device's number, unless it is to be ignored.
    pub(super) fn read(self, raw: f64) -> Option<f64> {
        let value = match self {
            Self::Same => Some(raw),
            Self::Within(min, max) => (min..=max).contains(&raw).then_some(raw),
            // A lamp that is off may report 0, but returns to its former brightness.
            Self::Brightness(max) => (raw > 0.0).then(|| (raw * 100.0 / max).round().clamp(1.0, 100.0)),
            Self::Position { closed, open } => {
                Some(((raw - closed) * 100.0 / (open - closed)).round().clamp(0.0, 100.0))
            }
            Self::Mireds => (raw > 0.0).then(|| raw.round()),
            Self::Kelvin => (raw > 0.0).then(|| (1e6 / raw).floor()),
        };
        // Adding zero turns -0 into 0.
        value.filter(|value| value.is_finite()).map(|value| value + 0.0)
    }

    /// Converts a point's number.
    pub(super) fn write(self, value: f64) -> f64 {
        match self {
            Self::Same | Self::Within(..) => value,
            Self::Brightness(max) => (value * max / 100.0).round_ties_even().max(1.0),
            Self::Position { closed, open } => (closed + value * (open - closed) / 100.0).round_ties_even(),
            Self::Mireds => value.round(),
            Self::Kelvin => (1e6 / value.round()).floor(),
        }
    }
}

/// Conversion of a text to a value.
#[derive(PartialEq)]
pub(super) enum Decode {
    Text,
    Number(Scale),
    /// A number that the user sets, or this word for unknown.
    Setting(Scale, String),
    /// Payloads with their values. Others are ignored.
    Words(Vec<(String, Option<Value>)>),
    /// An event, on this payload or on any.
    Trigger(Option<String>),
}

impl Decode {
    pub(super) fn on_off(on: &str, off: &str) -> Self {
        Self::Words(vec![(on.to_owned(), Some(Value::Bool(true))), (off.to_owned(), Some(Value::Bool(false)))])
    }

    /// Returns nothing if the point stays as it is, and `Some(None)` if its value becomes unknown.
    pub(super) fn apply(&self, part: &str, meter: &mut Meter) -> Option<Option<Value>> {
        let part = part.trim();
        let unknown = || (part == "None" || part.eq_ignore_ascii_case("nan")).then_some(None);
        let scaled = |scale: Scale, raw: f64| {
            if raw.is_finite() { scale.read(raw).map(|number| Some(Value::Number(number))) } else { Some(None) }
        };
        match self {
            Self::Text => unknown().or_else(|| Some(Some(Value::Text(text(part))))),
            Self::Setting(_, reset) if part == reset => Some(None),
            Self::Setting(scale, _) => setting(part).map_or_else(unknown, |raw| scaled(*scale, raw)),
            Self::Number(scale) => {
                number(part).or_else(|| position(*scale, part)).map_or_else(unknown, |raw| scaled(*scale, raw))
            }
            Self::Words(words) => {
                meter.spend(words.len());
                let exact = words.iter().find(|(word, _)| word.trim() == part);
                let found = exact.or_else(|| words.iter().find(|(word, _)| same(part, word)));
                found.map(|(_, value)| value.clone()).or_else(unknown)
            }
            Self::Trigger(word) => word.as_ref().is_none_or(|word| same(part, word)).then_some(Some(Value::Bool(true))),
        }
    }

    /// Estimates the memory in bytes.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Words(words) => words.iter().map(|(word, _)| 64 + 2 * word.len()).sum(),
            Self::Setting(_, word) | Self::Trigger(Some(word)) => word.len(),
            Self::Text | Self::Number(_) | Self::Trigger(None) => 0,
        }
    }
}

/// Reads the position of a cover that reports it in an object, together with its tilt.
fn position(scale: Scale, part: &str) -> Option<f64> {
    if !matches!(scale, Scale::Position { .. }) || part.len() > 256 {
        return None;
    }
    number(&scalar(serde_json::from_str::<Json>(part).ok()?.get("position")?)?)
}
