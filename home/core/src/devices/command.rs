//! Turns a wanted value of a point into the MQTT messages that set it. Each family of devices builds a `CommandSpec`
//! for every writable point that it finds in a device's description.

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};
use minijinja::context;
use minijinja::value::merge_maps;

use super::color::{Color, ColorSpace};
use super::decode::NumberScale;
use super::limits::FuelMeter;
use super::template::{self, Template};
use super::{DeviceTimer, EncodedCommand, Publish};
use crate::model::point::{Value, exact_integer};

/// The conversion of a value to a payload.
#[derive(PartialEq)]
pub(super) enum ValueEncoder {
    /// A table of the allowed values and their payloads.
    Table(Vec<(Value, String)>),
    /// Actions that each have a topic of their own, which gets an empty payload.
    Topics(Vec<(&'static str, String)>),
    Number(NumberScale),
    /// A number between a fixed prefix and suffix.
    WrappedNumber(String, NumberScale, &'static str),
    /// A number that the template also gets as a variable with this name.
    NamedNumber(&'static str, NumberScale),
    /// The whole seconds for which a siren sounds. They are sent together with this payload for on.
    SirenDuration(String),
    /// The numbers of a colour. Each number follows one of these texts, and the last text ends the payload.
    Color(ColorSpace, Vec<String>),
    /// A text of `min` to `max` characters. If there is a `pattern`, it must match at the start of the text.
    Text {
        min: usize,
        max: usize,
        pattern: Option<String>,
    },
    /// A text that the template gets as the variable `effect`.
    Effect,
    /// A text as a JSON string, between a fixed prefix and suffix.
    QuotedText(String, &'static str),
}

impl ValueEncoder {
    /// Returns an encoding of a colour as comma-separated numbers between `start` and `end`.
    pub(super) fn color_channels(space: ColorSpace, start: &str, end: &str) -> Self {
        let commas = std::iter::repeat_n(",", space.component_names().len() - 1);
        let texts = [start].into_iter().chain(commas).chain([end]);
        Self::Color(space, texts.map(str::to_owned).collect())
    }

    pub(super) fn on_off(on: &str, off: &str) -> Self {
        Self::Table(vec![
            (Value::Bool(true), on.to_owned()),
            (Value::Bool(false), off.to_owned()),
        ])
    }
}

/// The recipe for the messages that set a point.
#[derive(PartialEq)]
pub(super) struct CommandSpec {
    pub(super) topic: String,
    pub(super) encode: ValueEncoder,
    /// A template that gets the encoded payload as `value`, and produces the payload to send.
    pub(super) template: Option<Arc<Template>>,
    /// The template that is used instead of `template` for the value false.
    pub(super) off_template: Option<Arc<Template>>,
    /// True if the command is an RPC call to a Shelly, which answers it.
    pub(super) is_rpc_call: bool,
    /// A message to publish before the command.
    pub(super) before: Option<Publish>,
    /// A message to publish after the command.
    pub(super) after: Option<Publish>,
    /// The id of a brightness point. If it is given, this point is turned on by setting that brightness instead.
    pub(super) on_via_brightness: Option<String>,
    /// The id of the lamp's point that the command also turns on.
    pub(super) turns_on: Option<String>,
    /// The timer with which the device can turn the point off by itself.
    pub(super) timer: Option<DeviceTimer>,
}

impl CommandSpec {
    pub(super) fn new(topic: String, encode: ValueEncoder) -> Self {
        Self {
            topic,
            encode,
            template: None,
            off_template: None,
            is_rpc_call: false,
            before: None,
            after: None,
            on_via_brightness: None,
            turns_on: None,
            timer: None,
        }
    }

    /// Returns all topics on which the command may publish.
    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        let actions = if let ValueEncoder::Topics(topics) = &self.encode {
            &topics[..]
        } else {
            &[]
        };
        let accompanying = self.before.iter().chain(&self.after).map(|message| &*message.topic);
        accompanying
            .chain(actions.iter().map(|(_, topic)| &**topic))
            .chain([&*self.topic])
    }

    /// Returns the messages that set a value, with the report that would confirm it. The error is a sentence for the
    /// user. `meter` limits the work that a template may do.
    pub(super) fn encode(&self, value: &Value, meter: &mut FuelMeter) -> Result<EncodedCommand> {
        let mut topic = &self.topic;
        // For a colour, this is how far each RGB channel of the report may differ from the expected one.
        let mut tolerance = 0;
        let is_off = *value == Value::Bool(false);
        let template = self.off_template.as_ref().filter(|_| is_off).or(self.template.as_ref());
        let mut render = |plain: &str, variables: minijinja::Value| {
            let Some(template) = template else {
                return Ok(plain.to_owned());
            };
            template
                .render(merge_maps([context! { state => !is_off }, variables]), meter)
                .map_err(|error| anyhow!("The device's template for commands failed: {}.", error.reason()))
        };

        let (payload, expected) = match (&self.encode, value) {
            (ValueEncoder::Table(table), _) => {
                let (_, plain) = table
                    .iter()
                    .find(|(candidate, _)| candidate == value)
                    .context(VALUE_NOT_ACCEPTED)?;
                (render(plain, context! { value => plain.as_str() })?, value.clone())
            }

            (ValueEncoder::Topics(topics), Value::Text(action)) => {
                topic = &topics
                    .iter()
                    .find(|(candidate, _)| candidate == action)
                    .context(VALUE_NOT_ACCEPTED)?
                    .1;
                (String::new(), value.clone())
            }

            (ValueEncoder::Number(scale) | ValueEncoder::NamedNumber(_, scale), Value::Number(number)) => {
                let (raw, expected) = to_device_scale(*scale, *number)?;
                let mut variables = vec![context! { value => template::number_value(raw) }];
                // The template of a cover, such as a blind, also gets the percent and the two ends of its travel.
                if let NumberScale::Position { closed, open } = *scale {
                    let percent = || template::number_value(number.round());
                    variables.push(context! { position => percent(), tilt_position => percent() });
                    variables.push(template::travel_variables(closed, open));
                }
                if let ValueEncoder::NamedNumber(name, _) = self.encode {
                    variables.push(template::number_variables([(name, raw)]));
                }
                (render(&format_number(raw), merge_maps(variables))?, expected)
            }

            (ValueEncoder::WrappedNumber(start, scale, end), Value::Number(number)) => {
                let (raw, expected) = to_device_scale(*scale, *number)?;
                (format!("{start}{}{end}", format_number(raw)), expected)
            }

            (ValueEncoder::SirenDuration(on), Value::Number(seconds)) => {
                let seconds = seconds.round() as i64;
                let plain = serde_json::json!({ "state": on, "duration": seconds }).to_string();
                let variables = context! { value => on.as_str(), duration => seconds };
                (render(&plain, variables)?, value.clone())
            }

            (ValueEncoder::Color(space, texts), Value::Text(text)) => {
                let color = Color::parse(text).context("A colour has the form #rrggbb, such as #ff8000.")?;
                let numbers = space
                    .encode(color)
                    .context("This lamp cannot show black: turn it off instead.")?;
                let shown = space.decode(&numbers).context(VALUE_NOT_ACCEPTED)?;
                let (plain, variables) = format_color(*space, texts, &numbers, shown);
                tolerance = space.tolerance();
                (render(&plain, variables)?, Value::Text(shown.to_string()))
            }

            (ValueEncoder::Text { min, max, pattern }, Value::Text(text)) => {
                check_text(text, *min, *max, pattern.as_deref())?;
                (render(text, context! { value => text.as_str() })?, value.clone())
            }

            (ValueEncoder::QuotedText(start, end), Value::Text(text)) => (
                format!("{start}{}{end}", serde_json::Value::from(text.as_str())),
                value.clone(),
            ),

            (ValueEncoder::Effect, Value::Text(text)) => {
                (render(text, context! { effect => text.as_str() })?, value.clone())
            }
            _ => bail!(VALUE_NOT_ACCEPTED),
        };

        let command = Publish { topic: topic.clone(), payload };
        let messages = self
            .before
            .iter()
            .cloned()
            .chain([command])
            .chain(self.after.clone())
            .collect();
        Ok(EncodedCommand {
            messages,
            expected,
            tolerance,
            call_id: None,
            turns_on: self.turns_on.clone(),
        })
    }

    /// Estimates the command's memory, in bytes. The constants are rough sizes of the structures that hold the texts.
    pub(super) fn estimated_bytes(&self) -> usize {
        let accompanying = self
            .before
            .iter()
            .chain(&self.after)
            .map(|message| message.payload.len());
        let payloads = match &self.encode {
            ValueEncoder::Table(words) => words.iter().map(|(_, word)| 64 + 2 * word.len()).sum(),
            ValueEncoder::WrappedNumber(start, ..) | ValueEncoder::QuotedText(start, _) => start.len(),
            ValueEncoder::SirenDuration(on) => on.len(),
            ValueEncoder::Color(_, texts) => texts.iter().map(|text| 24 + text.len()).sum(),
            ValueEncoder::Text { pattern, .. } => pattern.as_ref().map_or(0, String::len),
            ValueEncoder::Topics(_)
            | ValueEncoder::Number(_)
            | ValueEncoder::NamedNumber(..)
            | ValueEncoder::Effect => 0,
        };

        256 + payloads + self.topics().map(str::len).chain(accompanying).sum::<usize>()
    }
}

/// Checks a text's length and pattern. If the pattern cannot be compiled here, checking it is left to the device.
fn check_text(text: &str, min: usize, max: usize, pattern: Option<&str>) -> Result<()> {
    if !(min..=max).contains(&text.chars().count()) {
        bail!("The device takes {min} to {max} characters.");
    }

    let ignore_case = false;
    match pattern.and_then(|pattern| template::compile_pattern(pattern, ignore_case)) {
        // A text that is not ASCII is not checked, because the character classes of patterns only know ASCII.
        Some(regex) if text.is_ascii() && regex.find(text.as_bytes()).is_none_or(|found| found.start() > 0) => {
            Err(anyhow!("The device takes only texts that match {regex}."))
        }
        _ => Ok(()),
    }
}

const VALUE_NOT_ACCEPTED: &str = "The point does not take this value.";

/// Converts a point's number to the device's scale. Returns that number, and the value that the point will have when
/// the device reports it.
fn to_device_scale(scale: NumberScale, number: f64) -> Result<(f64, Value)> {
    let raw = scale.to_device_value(number);
    if !raw.is_finite() {
        bail!(VALUE_NOT_ACCEPTED);
    }

    let expected = scale.to_point_value(raw).context(VALUE_NOT_ACCEPTED)?;
    Ok((raw, Value::Number(expected)))
}

/// Returns the payload for the numbers of a colour, and the variables for a template.
fn format_color(space: ColorSpace, texts: &[String], numbers: &[f64], shown: Color) -> (String, minijinja::Value) {
    let printed = numbers
        .iter()
        .map(|&number| format_number(number))
        .chain([String::new()]);
    let plain: String = texts
        .iter()
        .zip(printed)
        .flat_map(|(text, number)| [text.clone(), number])
        .collect();

    // A light's template gets red, green and blue as well, even if the colour is sent in another space.
    let rgb = ColorSpace::Rgb.encode(shown).unwrap_or_default();
    let named = ColorSpace::Rgb
        .component_names()
        .iter()
        .zip(&rgb)
        .chain(space.component_names().iter().zip(numbers));
    let named = template::number_variables(named.map(|(&(_, name), &number)| (name, number)));
    let variables = merge_maps([context! { value => plain.as_str() }, named]);
    (plain, variables)
}

/// Formats a number, as an integer if it is whole.
fn format_number(number: f64) -> String {
    exact_integer(number).map_or_else(|| number.to_string(), |whole| whole.to_string())
}
