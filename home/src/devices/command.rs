//! Turns values into the messages that set them.

use std::sync::Arc;

use minijinja::context;

use super::limits::Meter;
use super::reading::Scale;
use super::template::{self, Template};
use super::{Encoded, Publish};
use crate::model::point::{Value, whole};

/// Conversion of a value to a payload.
#[derive(PartialEq)]
pub(super) enum Encode {
    /// Values with their payloads.
    Words(Vec<(Value, String)>),
    /// Actions with topics of their own, which get an empty payload.
    Topics(Vec<(&'static str, String)>),
    Number(Scale),
    /// A number between two texts.
    Between(String, Scale, &'static str),
}

impl Encode {
    pub(super) fn on_off(on: &str, off: &str) -> Self {
        Self::Words(vec![(Value::Bool(true), on.to_owned()), (Value::Bool(false), off.to_owned())])
    }
}

/// The messages that set a point.
#[derive(PartialEq)]
pub(super) struct Command {
    pub(super) topic: String,
    pub(super) encode: Encode,
    /// Gets the payload as `value`, and gives the one to send.
    pub(super) template: Option<Arc<Template>>,
    pub(super) before: Option<Publish>,
    pub(super) after: Option<Publish>,
    /// Id of a point for brightness, which is set instead in order to turn this one on.
    pub(super) on_through: Option<String>,
    /// Id of the lamp that the command also turns on.
    pub(super) turns_on: Option<String>,
}

impl Command {
    pub(super) fn new(topic: String, encode: Encode) -> Self {
        Self { topic, encode, template: None, before: None, after: None, on_through: None, turns_on: None }
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        let actions = if let Encode::Topics(topics) = &self.encode { &topics[..] } else { &[] };
        let others = self.before.iter().chain(&self.after).map(|message| &*message.topic);
        others.chain(actions.iter().map(|(_, topic)| &**topic)).chain([&*self.topic])
    }

    pub(super) fn encode(&self, value: &Value) -> Result<Encoded, String> {
        let mut topic = &self.topic;
        let (payload, expected) = match (&self.encode, value) {
            (Encode::Words(words), _) => {
                let (_, word) = words.iter().find(|(known, _)| known == value).ok_or(UNFIT)?;
                (self.render(word, context! { value => word.as_str() })?, value.clone())
            }
            (Encode::Topics(topics), Value::Text(action)) => {
                topic = &topics.iter().find(|(known, _)| known == action).ok_or(UNFIT)?.1;
                (String::new(), value.clone())
            }
            (Encode::Number(scale), Value::Number(number)) => {
                let (raw, expected) = convert(*scale, *number)?;
                let mut variables = context! { value => template::number(raw) };
                if let Scale::Position { closed, open } = *scale {
                    let position = context! { position => template::number(number.round()) };
                    variables = minijinja::value::merge_maps([variables, position, template::travel(closed, open)]);
                }
                (self.render(&print(raw), variables)?, expected)
            }
            (Encode::Between(start, scale, end), Value::Number(number)) => {
                let (raw, expected) = convert(*scale, *number)?;
                (format!("{start}{}{end}", print(raw)), expected)
            }
            _ => return Err(UNFIT.to_owned()),
        };
        let command = Publish { topic: topic.clone(), payload };
        let messages = self.before.iter().cloned().chain([command]).chain(self.after.clone()).collect();
        Ok(Encoded { messages, expected, turns_on: self.turns_on.clone() })
    }

    /// Estimates the memory in bytes.
    pub(super) fn weight(&self) -> usize {
        let others = self.before.iter().chain(&self.after).map(|message| message.payload.len());
        let payloads = match &self.encode {
            Encode::Words(words) => words.iter().map(|(_, word)| 64 + 2 * word.len()).sum(),
            Encode::Between(start, ..) => start.len(),
            Encode::Topics(_) | Encode::Number(_) => 0,
        };
        256 + payloads + self.topics().map(str::len).chain(others).sum::<usize>()
    }

    fn render(&self, plain: &str, variables: minijinja::Value) -> Result<String, String> {
        let Some(template) = &self.template else { return Ok(plain.to_owned()) };
        template
            .render(variables, &mut Meter::default())
            .map_err(|reason| format!("The device's template for commands failed: {reason}."))
    }
}

const UNFIT: &str = "The point does not take this value.";

/// Returns the device's number, and the value that the point has when the device reports that number.
fn convert(scale: Scale, number: f64) -> Result<(f64, Value), &'static str> {
    let raw = Some(scale.write(number)).filter(|raw| raw.is_finite()).ok_or(UNFIT)?;
    Ok((raw, Value::Number(scale.read(raw).ok_or(UNFIT)?)))
}

fn print(number: f64) -> String {
    whole(number).map_or_else(|| number.to_string(), |whole| whole.to_string())
}
