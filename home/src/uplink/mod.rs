//! The messages of the *uplink*, the connection from a module to its provider. They are MessagePack maps over MQTT, and
//! `api/asyncapi.json` describes them.
//!
//! A module publishes its history as `ReadingsBatch`es, and the current state of its points as `LiveMessage`s. The
//! provider sends `DownMessage`s.

pub(crate) mod dial;
pub(crate) mod question;
pub(crate) mod sender;
#[cfg(test)]
mod tests;
pub(crate) mod token;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use hearsay_home_core::model::command::{Command, CommandState, RemoteCommand};
use hearsay_home_core::model::point::{Description, PointSample, TEXT_BYTES_MAX, Value};
use hearsay_home_core::model::settings::OLDEST_PEER_LEVEL;
use hearsay_home_core::model::settings::Settings;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use question::{Answer, Question};

/// The maximum size of a message, in bytes.
pub(crate) const MESSAGE_BYTES_MAX: usize = 512 << 10;

/// The maximum number of readings in a batch.
pub(crate) const BATCH_READINGS_MAX: usize = 5000;

/// The upper limit for the time of a reading: the start of the year 2251, in Unix milliseconds. InfluxDB cannot store
/// much later times.
pub(crate) const READING_TIME_MAX: i64 = 8_867_491_200_000;

/// The maximum nesting depth of a message.
const DEPTH_MAX: usize = 16;

/// A stored value: its device, its point, its time in Unix milliseconds, and the value.
pub(crate) type Reading = (String, String, i64, Value);

/// A topic on which a module publishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum UplinkTopic {
    Live,
    Readings,
}

impl UplinkTopic {
    /// Returns the name of this topic for a home.
    pub(crate) fn name_for(self, home: &str) -> String {
        format!(
            "hearsay/{home}/{}",
            if self == Self::Live { "live" } else { "readings" }
        )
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

/// Returns the topic on which the provider publishes to a home's module.
pub(crate) fn down_topic(home: &str) -> String {
    format!("hearsay/{home}/down")
}

/// A batch of history: the readings with the numbers `after + 1..=last`, except for any that the module has already
/// deleted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReadingsBatch {
    /// The id of the module's numbering of its readings. It changes when the module is restored from a backup.
    pub(crate) journal: String,
    pub(crate) after: i64,
    pub(crate) last: i64,
    pub(crate) readings: Vec<Reading>,
}

/// A live message: the changes in a home since the previous live message.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LiveMessage {
    /// An id that differs at each start of the module.
    pub(crate) boot: String,
    /// The sequence number of the message within its boot. A repeated message keeps its number.
    pub(crate) n: i64,
    /// The milliseconds since the module's machine booted.
    pub(crate) ticks: i64,
    /// The level of the module's settings format, or 0 if it states none.
    #[serde(default)]
    pub(crate) level: u32,
    /// Version of the module's program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) program: Option<String>,
    /// The number of readings that the module has and the provider lacks.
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
    /// The sequence number of the last earlier message that changed the descriptions of points.
    pub(crate) catalog: i64,
    /// The points that were removed, each as device and point. Removals apply before `points`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) removed: Vec<(String, String)>,
    /// The descriptions of new or changed points.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) points: Vec<Description>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) values: Vec<PointSample>,
    /// The commands that are new or whose state has changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) commands: Vec<Command>,
    /// The answers to the provider's questions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) answers: Vec<Answer>,
    /// The module's settings, which it offers when their version is newer than the provider's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<Settings>,
    /// The hashes of the module's latest revoked keys, while the home is suspended and its settings are not taken.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) revoked: Vec<String>,
}

/// A message from the provider to a module. Each part is optional.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DownMessage {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stored: Option<BatchAck>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seen: Option<LiveAck>,
    /// If true, the module is asked for a full live message, with all points and values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) resend: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<Settings>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<RemoteCommand>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) question: Option<Question>,
    /// A problem at the provider, for the module's log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    /// True if the operator has suspended the home. That lasts until the provider next responds with `seen`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) suspended: bool,
}

/// The provider's response to a batch of readings. `journal` and `after` identify the batch, and the readings up to
/// `last` are durable at the provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BatchAck {
    pub(crate) journal: String,
    pub(crate) after: i64,
    pub(crate) last: i64,
}

/// The provider's response to a live message, which `boot` and `n` identify.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LiveAck {
    pub(crate) boot: String,
    pub(crate) n: i64,
    /// Version of the provider's settings.
    pub(crate) version: i64,
    /// The provider's clock, in Unix milliseconds.
    pub(crate) now: Option<i64>,
    /// The level of the provider's settings format, or 0 if it states none.
    #[serde(default)]
    pub(crate) level: u32,
}

impl DownMessage {
    pub(crate) fn resend() -> Self {
        Self { resend: true, ..Self::default() }
    }

    pub(crate) fn error(error: String) -> Self {
        Self { error: Some(error), ..Self::default() }
    }

    /// Returns the message that carries a command. `issued` and `deadline` are in the ticks of the module's boot.
    pub(crate) fn command(command: Command, boot: String, issued: i64, deadline: i64) -> Self {
        let Command { id, device, point, value, by, at, .. } = command;
        let remote = RemoteCommand {
            id,
            device,
            point,
            value,
            by,
            boot,
            deadline,
            issued: Some(issued),
            at: Some(at),
        };
        Self { command: Some(remote), ..Self::default() }
    }
}

impl ReadingsBatch {
    /// Returns the provider's response to this batch. `cursor` is the journal and the number of the last reading that
    /// the provider has stored.
    ///
    /// If there is a gap before the batch, the response points back to the cursor. Otherwise it covers the batch, which
    /// the provider must then save before it responds.
    pub(crate) fn response(&self, cursor: Option<&(String, i64)>) -> BatchAck {
        let last_stored = cursor
            .filter(|(journal, _)| *journal == self.journal)
            .map_or(0, |(_, last)| *last);
        let last = if self.after <= last_stored {
            self.last
        } else {
            last_stored
        };
        BatchAck {
            journal: self.journal.clone(),
            after: self.after,
            last,
        }
    }

    /// Validates a batch at the provider, which does not trust modules.
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        let is_valid_reading =
            |(device, point, _, value): &Reading| are_valid_ids(&[device, point]) && is_valid_value(value);
        let is_valid_journal =
            (1..=64).contains(&self.journal.len()) && self.journal.bytes().all(|byte| byte.is_ascii_hexdigit());

        if !is_valid_journal || !(0..=self.last).contains(&self.after) {
            return Err("`journal`, `after` or `last` is not valid");
        }
        if self.readings.len() > BATCH_READINGS_MAX || !self.readings.iter().all(is_valid_reading) {
            return Err(
                "it has over 5,000 readings, an empty id, a text of over 255 bytes, or a number that is not finite",
            );
        }
        Ok(())
    }
}

impl LiveMessage {
    /// Returns whether the message changes the descriptions of points.
    pub(crate) fn changes_points(&self) -> bool {
        self.full || !self.points.is_empty() || !self.removed.is_empty()
    }

    /// Validates a live message at the provider, which does not trust modules.
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        // The numbers are limited because the scripts in the provider's cache, Valkey, compute with floats.
        let are_numbers_in_range = [self.n, self.ticks, self.catalog]
            .iter()
            .all(|number| (0..1 << 50).contains(number));
        if !(1..=64).contains(&self.boot.len()) || !are_numbers_in_range {
            return Err("`boot`, `n`, `ticks` or `catalog` is not valid");
        }

        let is_valid_point = |description: &Description| {
            let numbers = [description.min, description.max, description.step];
            are_valid_ids(&[&description.device, &description.point])
                && numbers.iter().flatten().all(|number| number.is_finite())
        };
        let is_valid_sample = |PointSample { device, point, value, .. }: &PointSample| {
            are_valid_ids(&[device, point]) && value.iter().all(is_valid_value)
        };
        let is_valid_command = |command: &Command| {
            are_valid_ids(&[&command.id, &command.device, &command.point, &command.by])
                && is_valid_value(&command.value)
                && !matches!(command.state, CommandState::Accepted | CommandState::Unknown)
        };

        if self.points.iter().all(is_valid_point)
            && self.values.iter().all(is_valid_sample)
            && self.commands.iter().all(is_valid_command)
        {
            return Ok(());
        }
        Err("it has an empty id, a text of over 255 bytes, a number that is not finite, or a provider's state")
    }
}

/// The refusal of a module or provider that is too old for this one.
#[derive(Debug, thiserror::Error)]
#[error("the {side} runs an older release: upgrade it to 0.1.4 or later")]
pub(crate) struct OlderRelease {
    side: &'static str,
}

/// Checks the level that the other `side` of the uplink, `module` or `provider`, has announced.
pub(crate) const fn check_level(side: &'static str, level: u32) -> Result<(), OlderRelease> {
    if level < OLDEST_PEER_LEVEL {
        Err(OlderRelease { side })
    } else {
        Ok(())
    }
}

/// Returns whether each text has between 1 and `TEXT_BYTES_MAX` bytes.
fn are_valid_ids(texts: &[&String]) -> bool {
    texts.iter().all(|text| (1..=TEXT_BYTES_MAX).contains(&text.len()))
}

fn is_valid_value(value: &Value) -> bool {
    match value {
        Value::Bool(_) => true,
        Value::Number(number) => number.is_finite(),
        Value::Text(text) => text.len() <= TEXT_BYTES_MAX,
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    // Writing these types to memory cannot fail.
    rmp_serde::to_vec_named(message).unwrap_or_default().into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    deserializer.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut deserializer).map_err(|error| anyhow!("{:.200}", error.to_string()))
}
