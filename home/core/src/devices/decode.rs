//! Converts a text from an MQTT message into the value of a point.

use serde_json::Value as Json;

use super::color::ColorSpace;
use super::limits::FuelMeter;
use super::reading::{parse_number, parse_setting, payloads_match, scalar_text};
use super::spec::{bounded_text, truncate};
use crate::model::point::Value;

/// The words that a device sends in place of a number that it could not measure.
const FAILURE_WORDS: [&str; 3] = ["error", "unavailable", "unknown"];

/// The relation between the numbers that a device uses and the numbers of its point.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum NumberScale {
    Identity,
    /// The numbers are the same, but reports outside these bounds are ignored.
    Within(f64, f64),
    /// The point has whole percent from 1 to 100, and the device counts up to this maximum.
    Brightness(f64),
    /// The point has whole percent of the way from the device's number for closed to its number for open.
    Position {
        closed: f64,
        open: f64,
    },
    /// The point has whole percent, and the device has `steps` speeds above its number for `off`.
    Speed {
        off: f64,
        steps: f64,
    },
    /// The device uses whole mireds.
    Mireds,
    /// The device uses kelvins, and the point mireds.
    Kelvin,
}

impl NumberScale {
    /// Converts a device's number to the point's number. Returns `None` if the report is to be ignored.
    pub(super) fn to_point_value(self, raw: f64) -> Option<f64> {
        let value = match self {
            Self::Identity => Some(raw),
            Self::Within(min, max) => (min..=max).contains(&raw).then_some(raw),
            // A lamp that is off may report 0. That is ignored, because the lamp returns to its former brightness.
            Self::Brightness(max) => (raw > 0.0).then(|| (raw * 100.0 / max).round().clamp(1.0, 100.0)),
            Self::Position { closed, open } => {
                Some(((raw - closed) * 100.0 / (open - closed)).round().clamp(0.0, 100.0))
            }
            Self::Speed { off, steps } => (off..=off + steps)
                .contains(&raw)
                .then(|| ((raw - off) * 100.0 / steps).floor()),
            Self::Mireds => (raw > 0.0).then(|| raw.round()),
            Self::Kelvin => (raw > 0.0).then(|| (1e6 / raw).floor()),
        };

        // Adding zero turns -0 into 0.
        value.filter(|value| value.is_finite()).map(|value| value + 0.0)
    }

    /// Converts a point's number to the device's number.
    pub(super) fn to_device_value(self, value: f64) -> f64 {
        match self {
            Self::Identity | Self::Within(..) => value,
            Self::Brightness(max) => (value * max / 100.0).round_ties_even().max(1.0),
            Self::Position { closed, open } => (closed + value * (open - closed) / 100.0).round_ties_even(),
            Self::Speed { off, steps } => (off + value * steps / 100.0).ceil(),
            Self::Mireds => value.round(),
            Self::Kelvin => (1e6 / value.round()).floor(),
        }
    }
}

/// The conversion of a reported text to a value.
#[derive(PartialEq)]
pub(super) enum ValueDecoder {
    Text,
    Number(NumberScale),
    /// A number that the user can set. The text is the payload that makes the value unknown.
    Setting(NumberScale, String),
    /// A table of payloads and their values, where `None` is unknown. Other payloads are ignored.
    Table(Vec<(String, Option<Value>)>),
    /// An event, which occurs on the given payload, or on any payload if none is given.
    Trigger(Option<String>),
    Color(ColorSpace),
    /// A bool that is true if an update is available. The point's first input gives the installed version, and its
    /// other inputs give the latest version.
    Versions,
}

impl ValueDecoder {
    pub(super) fn on_off(on: &str, off: &str) -> Self {
        Self::Table(vec![
            (on.to_owned(), Some(Value::Bool(true))),
            (off.to_owned(), Some(Value::Bool(false))),
        ])
    }

    /// Decodes a text. Returns `None` if the point stays as it is, and `Some(None)` if its value becomes unknown.
    /// The work is charged to `meter`, which limits the cost of one message.
    pub(super) fn apply(&self, text: &str, meter: &mut FuelMeter) -> Option<Option<Value>> {
        let text = text.trim();
        let unknown = || (text == "None" || text.eq_ignore_ascii_case("nan")).then_some(None);
        let scaled = |scale: NumberScale, raw: f64| {
            if raw.is_finite() {
                scale.to_point_value(raw).map(|number| Some(Value::Number(number)))
            } else {
                Some(None)
            }
        };

        match self {
            Self::Color(space) => space
                .parse(text)
                .map(|color| color.map(|color| Value::Text(color.to_string())))
                .or_else(unknown),
            Self::Text | Self::Versions => unknown().or_else(|| Some(Some(Value::Text(bounded_text(text))))),
            Self::Setting(_, reset) if text == reset => Some(None),
            Self::Setting(scale, _) => parse_setting(text).map_or_else(unknown, |raw| scaled(*scale, raw)),
            // A thermostat must not go on with the last number of a probe that says that it has failed.
            Self::Number(_) if FAILURE_WORDS.iter().any(|word| text.eq_ignore_ascii_case(word)) => Some(None),
            Self::Number(scale) => parse_number(text)
                .or_else(|| position_in_json(*scale, text))
                .map_or_else(unknown, |raw| scaled(*scale, raw)),
            Self::Table(table) => {
                meter.spend(table.len());
                let exact = table.iter().find(|(payload, _)| payload.trim() == text);
                let found = exact.or_else(|| table.iter().find(|(payload, _)| payloads_match(text, payload)));
                found.map(|(_, value)| value.clone()).or_else(unknown)
            }
            Self::Trigger(payload) => payload
                .as_ref()
                .is_none_or(|payload| payloads_match(text, payload))
                .then_some(Some(Value::Bool(true))),
        }
    }

    /// Describes what was expected in place of a text that gave no value, for a message to the user. Returns `None` if
    /// it is normal to ignore that text.
    pub(super) fn describe_expected(&self, text: &str) -> Option<String> {
        Some(match self {
            Self::Number(scale) | Self::Setting(scale, _) => match (*scale, parse_number(text)) {
                (_, None) => "a number such as 21.5".to_owned(),
                (NumberScale::Within(min, max), _) => format!("between {min} and {max}"),
                (NumberScale::Speed { off, steps }, _) => format!("between {off} and {}", off + steps),
                _ => return None,
            },
            Self::Table(table) => {
                let known = table.iter().filter(|(_, value)| value.is_some());
                let shown: Vec<_> = known
                    .clone()
                    .take(6)
                    .map(|(payload, _)| format!("{:?}", truncate(payload, 40)))
                    .collect();
                let more = if known.count() > 6 {
                    " and the other options"
                } else {
                    ""
                };
                format!("one of {}{more}", shown.join(", "))
            }
            Self::Trigger(_) => "one of its event types".to_owned(),
            Self::Color(_) => "a colour".to_owned(),
            Self::Text | Self::Versions => return None,
        })
    }

    /// Estimates the heap memory, in bytes. A table's entry takes about 64 bytes, plus its word, which counts twice
    /// because the value may repeat it.
    pub(super) fn estimated_bytes(&self) -> usize {
        match self {
            Self::Table(words) => words.iter().map(|(word, _)| 64 + 2 * word.len()).sum(),
            Self::Setting(_, word) | Self::Trigger(Some(word)) => word.len(),
            Self::Text | Self::Number(_) | Self::Trigger(None) | Self::Color(_) | Self::Versions => 0,
        }
    }
}

/// Reads the position of a cover that reports it in a JSON object, together with its tilt.
fn position_in_json(scale: NumberScale, text: &str) -> Option<f64> {
    if !matches!(scale, NumberScale::Position { .. }) || text.len() > 256 {
        return None;
    }
    let json = serde_json::from_str::<Json>(text).ok()?;
    let reported = scalar_text(json.get("position")?)?;
    parse_number(&reported)
}

/// Returns whether `latest` is an update of `installed`. If the versions cannot be ordered, any different version
/// counts as an update.
pub(super) fn is_newer(latest: &str, installed: &str) -> bool {
    // Versions are ordered by their numbers. A release ranks above its previews, which are ordered by length and then
    // by text.
    let rank = |version: &str| {
        let (release, preview) = version.split_once('-').unwrap_or((version, ""));
        let numbers = release
            .trim_start_matches('v')
            .split('.')
            .map(|number| number.parse().ok());
        Some((
            numbers.collect::<Option<Vec<u64>>>()?,
            preview.is_empty(),
            preview.len(),
            preview.to_owned(),
        ))
    };
    latest != installed
        && rank(latest)
            .zip(rank(installed))
            .is_none_or(|(latest, installed)| latest > installed)
}
