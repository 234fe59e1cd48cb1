//! The protocol between a module and its provider: MessagePack maps over MQTT. `api/asyncapi.json` describes it.

pub(crate) mod dial;
pub(crate) mod question;
pub(crate) mod sender;
#[cfg(test)]
mod tests;
pub(crate) mod token;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::model::command::{Command, State};
use crate::model::point::{Description, TEXT_MAX, Value};
use crate::model::settings::Settings;
use question::{Answer, Question};

/// Largest message, in bytes.
pub(crate) const MESSAGE_MAX: usize = 512 << 10;

/// Most readings in a batch.
pub(crate) const BATCH_MAX: usize = 5000;

/// Start of the year 2251. InfluxDB cannot store much later times.
pub(crate) const TIME_MAX: i64 = 8_867_491_200_000;

/// Deepest nesting of a message.
const DEPTH_MAX: usize = 16;

/// Device, point, time and value.
pub(crate) type Reading = (String, String, i64, Value);

/// Device, point, value, time of the last fresh report, and availability.
pub(crate) type Sample = (String, String, Option<Value>, Option<i64>, bool);

/// A topic on which a module publishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Topic {
    Live,
    Readings,
}

impl Topic {
    pub(crate) fn of(self, home: &str) -> String {
        format!("hearsay/{home}/{}", if self == Self::Live { "live" } else { "readings" })
    }

    /// Returns the home and the kind of a topic.
    pub(crate) fn parse(topic: &str) -> Option<(&str, Self)> {
        match topic.strip_prefix("hearsay/")?.split_once('/')? {
            (home, "live") => Some((home, Self::Live)),
            (home, "readings") => Some((home, Self::Readings)),
            _ => None,
        }
    }
}

pub(crate) fn down_topic(home: &str) -> String {
    format!("hearsay/{home}/down")
}

/// The readings of a journal with numbers in `after + 1..=last`, as far as the module still has them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Readings {
    pub(crate) journal: String,
    pub(crate) after: i64,
    pub(crate) last: i64,
    pub(crate) readings: Vec<Reading>,
}

/// The changes of a home since the message before.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Live {
    /// Differs at each start of the module.
    pub(crate) boot: String,
    /// Counts the messages of a boot. A repeat has the same number.
    pub(crate) n: i64,
    /// The module's time since the boot of its machine.
    pub(crate) ticks: i64,
    #[serde(default = "first_level")]
    pub(crate) level: u32,
    /// Version of the module's program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) program: Option<String>,
    /// Readings that the module has and the provider lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backlog: Option<i64>,
    /// Version of the module's settings.
    pub(crate) version: i64,
    /// True if the module is connected to its broker.
    pub(crate) connected: bool,
    /// True if the module's database can write.
    pub(crate) writable: bool,
    /// True if the message replaces all points and values.
    pub(crate) full: bool,
    /// Number of the last earlier message that changed the points.
    pub(crate) catalog: i64,
    /// Removals apply before `points`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) removed: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) points: Vec<Description>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) values: Vec<Sample>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) commands: Vec<Command>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) answers: Vec<Answer>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<Settings>,
}

/// A message for a module. Each part is optional.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Down {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stored: Option<Stored>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seen: Option<Seen>,
    /// Asks for a full message.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) resend: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<Settings>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<Remote>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) question: Option<Question>,
    /// A problem at the provider, for the module's log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// The response to the batch that follows `after`: the readings up to `last` are durable at the provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(crate) journal: String,
    pub(crate) after: i64,
    pub(crate) last: i64,
}

/// The response to a live message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub(crate) boot: String,
    pub(crate) n: i64,
    /// Version of the provider's settings.
    pub(crate) version: i64,
    /// The provider's time.
    pub(crate) now: Option<i64>,
    #[serde(default = "first_level")]
    pub(crate) level: u32,
}

/// A command from the provider.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Remote {
    pub(crate) id: String,
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) value: Value,
    pub(crate) by: String,
    pub(crate) boot: String,
    /// In the ticks of that boot. With 0 it only asks for the command's state.
    pub(crate) deadline: i64,
    /// The ticks of that boot at which the provider took it. Delays make them earlier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) issued: Option<i64>,
    /// The provider's time at that moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) at: Option<i64>,
}

impl Down {
    pub(crate) fn resend() -> Self {
        Self { resend: true, ..Self::default() }
    }

    pub(crate) fn error(error: String) -> Self {
        Self { error: Some(error), ..Self::default() }
    }

    /// `issued` and `deadline` are in the ticks of the module's boot.
    pub(crate) fn command(command: Command, boot: String, issued: i64, deadline: i64) -> Self {
        let Command { id, device, point, value, by, at, .. } = command;
        let remote = Remote { id, device, point, value, by, boot, deadline, issued: Some(issued), at: Some(at) };
        Self { command: Some(remote), ..Self::default() }
    }
}

impl Readings {
    /// Returns the response of a provider whose cursor is at `last` in `journal`. It must save the batch first if the
    /// response covers it.
    pub(crate) fn response(&self, cursor: Option<&(String, i64)>) -> Stored {
        let have = cursor.filter(|(journal, _)| *journal == self.journal).map_or(0, |(_, last)| *last);
        let last = if self.after <= have { self.last } else { have };
        Stored { journal: self.journal.clone(), after: self.after, last }
    }

    /// Checks the batch of a module that is not trusted.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let is_valid = |(device, point, _, value): &Reading| are_short(&[device, point]) && is_valid(value);
        let is_journal =
            (1..=64).contains(&self.journal.len()) && self.journal.bytes().all(|it| it.is_ascii_hexdigit());
        if !is_journal || !(0..=self.last).contains(&self.after) {
            return Err("`journal`, `after` or `last` is not valid");
        }
        if self.readings.len() > BATCH_MAX || !self.readings.iter().all(is_valid) {
            return Err(
                "it has over 5,000 readings, an empty id, a text of over 255 bytes, or a number that is not finite",
            );
        }
        Ok(())
    }
}

impl Live {
    pub(crate) fn changes_points(&self) -> bool {
        self.full || !self.points.is_empty() || !self.removed.is_empty()
    }

    /// Checks the message of a module that is not trusted.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        // Valkey's scripts compute with floats.
        if !(1..=64).contains(&self.boot.len())
            || [self.n, self.ticks, self.catalog].iter().any(|it| !(0..1 << 50).contains(it))
        {
            return Err("`boot`, `n`, `ticks` or `catalog` is not valid");
        }
        let is_point = |it: &Description| {
            are_short(&[&it.device, &it.point]) && [it.min, it.max, it.step].iter().flatten().all(|it| it.is_finite())
        };
        let is_sample = |(device, point, value, ..): &Sample| are_short(&[device, point]) && value.iter().all(is_valid);
        let is_command = |it: &Command| {
            are_short(&[&it.id, &it.device, &it.point, &it.by])
                && is_valid(&it.value)
                && !matches!(it.state, State::Accepted | State::Unknown)
        };
        if self.points.iter().all(is_point) && self.values.iter().all(is_sample) && self.commands.iter().all(is_command)
        {
            return Ok(());
        }
        Err("it has an empty id, a text of over 255 bytes, a number that is not finite, or a provider's state")
    }
}

/// The level of a side that announces none.
pub(crate) fn first_level() -> u32 {
    1
}

fn are_short(texts: &[&String]) -> bool {
    texts.iter().all(|text| (1..=TEXT_MAX).contains(&text.len()))
}

fn is_valid(value: &Value) -> bool {
    match value {
        Value::Bool(_) => true,
        Value::Number(number) => number.is_finite(),
        Value::Text(text) => text.len() <= TEXT_MAX,
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    // Writing these types to memory cannot fail.
    rmp_serde::to_vec_named(message).unwrap_or_default().into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    deserializer.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut deserializer).map_err(|error| format!("{:.200}", error.to_string()))
}
