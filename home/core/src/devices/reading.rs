//! Extracts from an MQTT payload the text that concerns one point, by a path into JSON or by a template. The module
//! `decode` then turns that text, called the *part*, into a value.
//!
//! Texts are spelt as Python prints them, as in Home Assistant's templates, so a JSON null is `None`. Each step spends
//! fuel roughly in proportion to the bytes that it handles.

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::sync::Arc;

use anyhow::{Result, anyhow};
use serde_json::{Map, Value as Json};

use super::color;
use super::limits::{self, FuelMeter, Limit};
use super::template::{self, Template};

pub(super) type JsonObject = Map<String, Json>;

/// The longest text that is tried as a number.
const NUMBER_BYTES_MAX: usize = 64;
/// The text that replaces empty values and nulls in [`Extractor::finds_empty`] and [`Extractor::finds_null`].
const FILLER: &str = "filler";

/// Removes a byte order mark and surrounding white space.
fn trim_payload(payload: &[u8]) -> &[u8] {
    hearsay_base::text::strip_utf_8_mark(payload).trim_ascii()
}

/// Parses the payload of a device's description, which must be a JSON object.
pub(super) fn parse_object(payload: &[u8]) -> Result<JsonObject> {
    match serde_json::from_str(&String::from_utf8_lossy(trim_payload(payload))) {
        Ok(Json::Object(object)) => Ok(object),
        Ok(_) => Err(anyhow!("The description is not a JSON object.")),
        Err(error) => Err(anyhow!("The description is not valid JSON: {error}.")),
    }
}

/// Returns a JSON string, number or bool as Python prints it.
pub(super) fn scalar_text(json: &Json) -> Option<Cow<'_, str>> {
    match json {
        Json::String(text) => Some(Cow::Borrowed(text)),
        Json::Number(number) => Some(Cow::Owned(number.to_string())),
        Json::Bool(value) => Some(Cow::Borrowed(if *value { "True" } else { "False" })),
        Json::Null | Json::Array(_) | Json::Object(_) => None,
    }
}

/// Parses a number, which may be `nan` or infinite.
pub(super) fn parse_number(text: &str) -> Option<f64> {
    if text.len() > NUMBER_BYTES_MAX {
        None
    } else {
        text.trim().parse().ok()
    }
}

/// Parses a number that may have been printed from a 32-bit float, as ESPHome does: `100.099998` becomes 100.1.
pub(super) fn parse_setting(text: &str) -> Option<f64> {
    let raw = parse_number(text)?;
    let text = text.trim();
    let decimals = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let single = raw as f32;
    if decimals >= 6 && format!("{single:.decimals$}") == text {
        single.to_string().parse().ok()
    } else {
        Some(raw)
    }
}

/// Compares two payloads, as numbers if both are numbers.
pub(super) fn payloads_match(left: &str, right: &str) -> bool {
    // Long numbers are compared as texts, because they are codes that would lose digits as floats.
    let short_number = |text: &str| parse_number(text).filter(|number| number.abs() < 9e15);
    left == right || short_number(left).is_some_and(|left| Some(left) == short_number(right))
}

/// A payload, which is parsed at most once however many points read it.
pub(super) struct DeviceMessage<'a> {
    /// The payload without surrounding white space.
    payload: &'a [u8],
    text: OnceCell<Option<Cow<'a, str>>>,
    json: OnceCell<Option<Json>>,
    variables: OnceCell<minijinja::Value>,
    /// The last template that an [`Extractor::Field`] has run, with its output. It is cached because the entity's other
    /// points read further fields of the same output.
    last_rendered: RefCell<Option<(Arc<Template>, ExtractResult<'static>)>>,
}

impl<'a> DeviceMessage<'a> {
    pub(super) fn new(payload: &'a [u8]) -> Self {
        Self {
            payload: trim_payload(payload),
            text: OnceCell::new(),
            json: OnceCell::new(),
            variables: OnceCell::new(),
            last_rendered: RefCell::new(None),
        }
    }

    /// Returns the payload for remembering it, or an empty slice if it is too large ever to be read.
    pub(super) fn readable_payload(&self) -> &'a [u8] {
        if self.payload.len() > limits::STATE_BYTES_MAX {
            &[]
        } else {
            self.payload
        }
    }

    /// Returns the payload, unless it is too large. Invalid UTF-8 is replaced.
    pub(super) fn text(&self, meter: &mut FuelMeter) -> Option<&str> {
        let read = || {
            let bytes = self.payload;
            if bytes.len() > limits::STATE_BYTES_MAX {
                meter.count_exceeded_limit(Limit::StateSize);
                return None;
            }
            meter.spend(bytes.len() / 64);
            Some(str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed))
        };

        self.text.get_or_init(read).as_deref()
    }

    pub(super) fn json(&self, meter: &mut FuelMeter) -> Option<&Json> {
        let parse = || {
            let text = self.text(meter)?;
            meter.spend(text.len());
            serde_json::from_str(text).ok()
        };
        self.json.get_or_init(parse).as_ref()
    }

    /// Returns the variables `value` and `value_json` for templates, unless the payload is too large.
    fn variables(&self, meter: &mut FuelMeter) -> Option<&minijinja::Value> {
        let text = self.text(meter)?;
        Some(
            self.variables
                .get_or_init(|| template::message_variables(text, self.json(meter))),
        )
    }
}

/// A step into a JSON value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum PathStep {
    Key(Box<str>),
    Index(usize),
}

/// The reason why a message has nothing for a point.
#[derive(Clone)]
pub(super) enum ExtractError {
    /// The message is about something else.
    Absent,
    /// The message lacks something that a template needs.
    Undefined,
    /// The message cannot be read, or a template has failed, for this reason.
    Failed(Cow<'static, str>),
}

impl ExtractError {
    pub(super) fn reason(&self) -> &str {
        match self {
            Self::Absent | Self::Undefined => "a field or variable that the template needs is missing",
            Self::Failed(reason) => reason,
        }
    }
}

const TOO_LARGE: ExtractError = ExtractError::Failed(Cow::Borrowed("the message is larger than 256 KiB"));
const NOT_JSON: ExtractError = ExtractError::Failed(Cow::Borrowed("the message is not JSON of at most 256 KiB"));

/// The text that concerns a point, or the reason why a message has none.
type ExtractResult<'m> = Result<Cow<'m, str>, ExtractError>;

/// The meaning of a plain text that arrives where a JSON object with a field is expected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BareText {
    /// The text is the field's value.
    Value,
    /// The text says nothing about the field.
    Unrelated,
    /// The text is an error, unless it is `None`.
    Invalid,
}

/// The way to extract the part of a payload that concerns a point.
#[derive(Clone, PartialEq)]
pub(super) enum Extractor {
    Whole,
    /// The string, number, bool or null at a path within JSON.
    Path(Box<[PathStep]>),
    Template(Arc<Template>),
    /// A template that gets additional variables.
    TemplateWith(Arc<Template>, minijinja::Value),
    /// A field of the JSON object that `source` yields.
    Field {
        source: Box<Self>,
        key: &'static str,
        bare: BareText,
    },
    /// The results of several extractors, joined by commas.
    List(Box<[Self]>),
    /// The text `None` if the first extractor yields one of these modes, and otherwise the result of the second one.
    UnlessMode(Box<[Self; 2]>, &'static [&'static str]),
    /// The colour in the state of a light with the JSON schema.
    Color,
    /// A field of a component's status, in a Shelly's list of components.
    ListedStatus {
        component: Box<str>,
        key: &'static str,
    },
    /// The name of an event, if a Shelly's notification lists it for the component and the button.
    Event {
        component: Box<str>,
        button: u8,
        event: &'static str,
    },
}

impl Extractor {
    /// Returns the extractor for a path of object keys.
    pub(super) fn from_keys(keys: &[&str]) -> Self {
        Self::Path(keys.iter().map(|&key| PathStep::Key(key.into())).collect())
    }

    /// Extracts the part from a message, and charges the work to `meter`.
    pub(super) fn apply<'m>(&self, message: &'m DeviceMessage<'_>, meter: &mut FuelMeter) -> ExtractResult<'m> {
        let part = match self {
            Self::Whole => Cow::Borrowed(message.text(meter).ok_or(TOO_LARGE)?),
            Self::Path(path) => follow_path(message.json(meter).ok_or(NOT_JSON)?, path)
                .and_then(leaf_text)
                .ok_or(ExtractError::Absent)?,
            Self::Template(template) => run_template(template, None, message, meter)?,
            Self::TemplateWith(template, variables) => run_template(template, Some(variables), message, meter)?,
            Self::Field { source, key, bare } => source.extract_field(key, *bare, message, meter)?,
            Self::List(items) => {
                let parts = items.iter().map(|item| item.apply(message, meter).and_then(non_blank));
                let parts = parts.collect::<Result<Vec<_>, _>>()?;
                if parts.iter().all(|part| part == "None") {
                    "None".into()
                } else {
                    parts.join(",").into()
                }
            }
            Self::UnlessMode(pair, modes) => match pair[0].apply(message, meter) {
                Ok(mode) if modes.contains(&&*mode) => "None".into(),
                _ => pair[1].apply(message, meter)?,
            },
            Self::Color => color::from_light_state(message.json(meter).ok_or(NOT_JSON)?)
                .ok_or(ExtractError::Absent)?
                .into(),
            Self::ListedStatus { component, key } => {
                let list = message.json(meter).ok_or(NOT_JSON)?["result"]["components"]
                    .as_array()
                    .ok_or(ExtractError::Absent)?;
                meter.spend(list.len());
                let item = list.iter().find(|item| item["key"] == **component);
                item.and_then(|item| leaf_text(item["status"].get(key)?))
                    .ok_or(ExtractError::Absent)?
            }
            Self::Event { component, button, event } => {
                let events = notification_events(message.json(meter).ok_or(NOT_JSON)?);
                meter.spend(events.len());
                let mut matching = events
                    .iter()
                    .filter(|item| item["component"] == **component && item["event"] == *event);
                matching
                    .find(|item| item["idx"].as_u64().unwrap_or(0) == u64::from(*button))
                    .ok_or(ExtractError::Absent)?;
                Cow::Borrowed(*event)
            }
        };

        meter.spend(part.len() / 16);
        Ok(part)
    }

    /// Applies this extractor, parses its result as a JSON object, and returns the field `key`.
    fn extract_field<'m>(
        &self,
        key: &str,
        bare: BareText,
        message: &'m DeviceMessage<'_>,
        meter: &mut FuelMeter,
    ) -> ExtractResult<'m> {
        let output = if let Self::Template(template) = self {
            let mut cached = message.last_rendered.borrow_mut();
            cached.take_if(|(last, _)| !Arc::ptr_eq(last, template));
            let render = || {
                (
                    template.clone(),
                    self.apply(message, meter).map(|part| part.into_owned().into()),
                )
            };
            cached.get_or_insert_with(render).1.clone()?
        } else {
            self.apply(message, meter)?
        };
        let whole = non_blank(output)?;

        meter.spend(whole.len());
        match serde_json::from_str::<JsonObject>(&whole) {
            Ok(object) => non_blank(
                object
                    .get(key)
                    .and_then(leaf_text)
                    .ok_or(ExtractError::Absent)?
                    .into_owned()
                    .into(),
            ),
            Err(_) if bare == BareText::Value => Ok(whole),
            Err(_) if bare == BareText::Invalid && whole != "None" => Err(ExtractError::Failed(
                format!("it is not a JSON object with {key}").into(),
            )),
            Err(_) => Err(ExtractError::Absent),
        }
    }

    /// Explains an empty part. Returns true if the payload or a field is really empty, or the template asks for an
    /// empty text. Returns false if a template found nothing.
    ///
    /// A template prints both cases alike, so it runs again on a copy of the message in which nothing is empty or null.
    pub(super) fn finds_empty(&self, message: &DeviceMessage<'_>, meter: &mut FuelMeter) -> bool {
        if !self.has_template(|template| template.path().is_none()) || self.has_template(Template::names_empty_text) {
            return true;
        }
        self.apply_filled(message, meter).is_some_and(|part| !part.is_empty())
    }

    /// Explains the part `None`. Returns true if a field is null, and false if the field has that very text.
    pub(super) fn finds_null(&self, message: &DeviceMessage<'_>, meter: &mut FuelMeter) -> bool {
        self.apply_filled(message, meter).is_some_and(|part| part != "None")
    }

    /// Applies the extractor to a copy of the message in which all empty values and nulls are replaced by a filler.
    /// Returns `None` if the message has no such value, or the extractor fails.
    fn apply_filled(&self, message: &DeviceMessage<'_>, meter: &mut FuelMeter) -> Option<String> {
        meter.spend(message.payload.len());
        let filled = match message.json(meter).cloned() {
            Some(mut json) => fill_blanks(&mut json).then(|| json.to_string()),
            None => message.payload.is_empty().then(|| FILLER.to_owned()),
        }?;
        self.apply(&DeviceMessage::new(filled.as_bytes()), meter)
            .ok()
            .map(Cow::into_owned)
    }

    /// Returns the extractors of which this one is composed.
    fn children(&self) -> &[Self] {
        match self {
            Self::Field { source, .. } => std::slice::from_ref(source),
            Self::List(items) => items,
            Self::UnlessMode(pair, _) => &pair[..],
            _ => &[],
        }
    }

    /// Returns whether any template within this extractor passes the test.
    pub(super) fn has_template(&self, test: fn(&Template) -> bool) -> bool {
        match self {
            Self::Template(template) | Self::TemplateWith(template, _) => test(template),
            _ => self.children().iter().any(|inner| inner.has_template(test)),
        }
    }

    /// Estimates the memory that is not shared, in bytes.
    pub(super) fn estimated_bytes(&self) -> usize {
        let Self::Path(path) = self else {
            return self.children().iter().map(|inner| 64 + inner.estimated_bytes()).sum();
        };
        path.iter()
            .map(|step| {
                if let PathStep::Key(key) = step {
                    32 + key.len()
                } else {
                    16
                }
            })
            .sum()
    }
}

/// Treats a blank part as absent.
fn non_blank(part: Cow<'_, str>) -> ExtractResult<'_> {
    if part.trim().is_empty() {
        Err(ExtractError::Absent)
    } else {
        Ok(part)
    }
}

/// Runs a template on a message, with any extra variables. A template that only prints a path into the JSON is
/// answered without the template engine.
fn run_template<'m>(
    template: &Template,
    extra_variables: Option<&minijinja::Value>,
    message: &'m DeviceMessage<'_>,
    meter: &mut FuelMeter,
) -> ExtractResult<'m> {
    let Some(path) = template.path() else {
        let mut variables = message.variables(meter).ok_or(TOO_LARGE)?.clone();
        if let Some(extra_variables) = extra_variables {
            variables = minijinja::value::merge_maps([extra_variables.clone(), variables]);
        }
        return template.render(variables, meter).map(Cow::Owned);
    };

    let Some(root) = message.json(meter) else {
        return Err(NOT_JSON);
    };
    let Some(json) = follow_path(root, path) else {
        // As in Jinja, a missing last step is tolerated, but a missing earlier step is an error.
        return Err(if follow_path(root, &path[..path.len() - 1]).is_some() {
            ExtractError::Absent
        } else {
            ExtractError::Undefined
        });
    };
    Ok(leaf_text(json).unwrap_or_else(|| {
        let printed = template::format_json(json);
        meter.spend(4 * printed.len());
        Cow::Owned(printed)
    }))
}

/// Returns the events in a Shelly's notification.
pub(super) fn notification_events(notification: &Json) -> &[Json] {
    notification["params"]["events"].as_array().map_or(&[], Vec::as_slice)
}

/// Replaces all empty texts, empty lists and nulls with the filler. Returns whether there were any.
fn fill_blanks(json: &mut Json) -> bool {
    match json {
        Json::String(text) if text.trim().is_empty() => {
            FILLER.clone_into(text);
            true
        }
        Json::Null => {
            *json = FILLER.into();
            true
        }
        Json::Array(items) if items.is_empty() => {
            items.push(FILLER.into());
            true
        }
        Json::Array(items) => items.iter_mut().fold(false, |found, item| found | fill_blanks(item)),
        Json::Object(fields) => fields
            .values_mut()
            .fold(false, |found, field| found | fill_blanks(field)),
        _ => false,
    }
}

fn follow_path<'j>(json: &'j Json, path: &[PathStep]) -> Option<&'j Json> {
    path.iter().try_fold(json, |json, step| match step {
        PathStep::Key(key) => json.get(&**key),
        PathStep::Index(index) => json.get(index),
    })
}

/// Returns a scalar as a text, and a null as the text `"None"`. Returns `None` for an array or an object.
fn leaf_text(json: &Json) -> Option<Cow<'_, str>> {
    if json.is_null() {
        Some(Cow::Borrowed("None"))
    } else {
        scalar_text(json)
    }
}
