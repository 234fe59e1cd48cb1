//! Defines the data that the house exchanges with its database: the state that it is restored from, and the changes
//! that wait for a commit.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::model::command::Command;
use crate::model::logbook::LogEntry;
use crate::model::point::Value;
use crate::model::settings::Settings;

/// The estimated memory of one change without its texts, in bytes.
const CHANGE_OVERHEAD_BYTES: usize = 64;

/// The saved state of a point, which survives a restart and the removal of the point's description.
///
/// A reading is a reported value that was stored in the history. Not every report creates one.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Series {
    /// The id of the point's row in the database. A point gets a row with its first report.
    pub id: Option<i64>,
    pub value: Option<Value>,
    /// Time of the last report that the device sent itself. A replayed, retained MQTT message does not count.
    pub at: Option<i64>,
    /// The value of the last reading, or `None` if the point's value has been unknown since.
    pub stored_value: Option<Value>,
    /// Time of the last reading.
    pub stored_at: Option<i64>,
    /// The last unit that a description has given the point, and so the unit of its latest readings.
    pub unit: Option<String>,
}

/// A series with the ids of its point.
#[derive(Debug, Clone, PartialEq)]
pub struct SavedPoint {
    pub device: String,
    pub point: String,
    pub series: Series,
}

/// The initial state of a house.
#[derive(Debug, Clone, Default)]
pub struct SavedHouse {
    pub settings: Settings,
    /// Additional prefixes of the MQTT topics on which devices describe themselves.
    pub prefixes: Vec<String>,
    pub points: Vec<SavedPoint>,
    /// Topics and payloads that describe points, oldest first.
    pub descriptions: Vec<(String, Bytes)>,
    /// The embedded broker's retained messages.
    pub retained: Vec<(String, Bytes)>,
    /// The progress of rules and notification channels, as JSON.
    pub states: BTreeMap<String, String>,
}

/// The changes for one transaction. An empty payload deletes a message.
#[derive(Debug, Default)]
pub struct UnsavedChanges {
    /// The new readings, each as series id, time and value.
    pub readings: Vec<(i64, i64, Value)>,
    /// The changed points, by series id.
    pub points: BTreeMap<i64, SavedPoint>,
    pub descriptions: Vec<(String, Vec<u8>)>,
    pub retained: BTreeMap<String, Bytes>,
    /// The topic and payload of the retained will of each connected MQTT client, by client id. `None` deletes a will.
    pub wills: BTreeMap<String, Option<(String, Bytes)>>,
    /// Each new state of a command, in order.
    pub commands: Vec<Command>,
    /// The new entries of the logbook, in order.
    pub log: Vec<LogEntry>,
    /// The progress of rules and notification channels as JSON, by name. `None` deletes an entry.
    pub states: BTreeMap<String, Option<String>>,
    estimated_bytes: usize,
}

impl UnsavedChanges {
    pub(crate) fn is_empty(&self) -> bool {
        self.estimated_bytes == 0 && self.points.is_empty() && self.states.is_empty()
    }

    /// Returns an estimate of the memory in use, in bytes.
    pub fn estimated_bytes(&self) -> usize {
        self.estimated_bytes
    }

    /// Adds a reading.
    pub(super) fn add_reading(&mut self, series: i64, at: i64, value: Value) {
        self.estimated_bytes += CHANGE_OVERHEAD_BYTES + if let Value::Text(text) = &value { text.len() } else { 0 };
        self.readings.push((series, at, value));
    }

    /// Adds a message that describes points.
    pub(super) fn add_description(&mut self, topic: String, payload: Vec<u8>) {
        self.estimated_bytes += CHANGE_OVERHEAD_BYTES + topic.len() + payload.len();
        self.descriptions.push((topic, payload));
    }

    /// Adds a new state of a command.
    pub(super) fn add_command(&mut self, command: Command) {
        self.estimated_bytes += size_of::<Command>() + CHANGE_OVERHEAD_BYTES;
        self.commands.push(command);
    }

    pub(super) fn add_log_entry(&mut self, entry: LogEntry) {
        self.estimated_bytes += size_of::<LogEntry>() + CHANGE_OVERHEAD_BYTES;
        self.log.push(entry);
    }

    pub(super) fn set_state(&mut self, name: String, state: &impl serde::Serialize) {
        self.states.insert(name, serde_json::to_string(state).ok());
    }

    pub(super) fn remove_state(&mut self, name: String) {
        self.states.insert(name, None);
    }

    /// Adds a retained message of the embedded broker.
    pub fn add_retained(&mut self, topic: String, payload: Bytes) {
        self.estimated_bytes += CHANGE_OVERHEAD_BYTES + topic.len() + payload.len();
        self.retained.insert(topic, payload);
    }

    pub fn set_will(&mut self, client: String, will: Option<(String, Bytes)>) {
        self.estimated_bytes +=
            CHANGE_OVERHEAD_BYTES + client.len() + will.as_ref().map_or(0, |(topic, text)| topic.len() + text.len());
        self.wills.insert(client, will);
    }
}
