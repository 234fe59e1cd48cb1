//! Saves the retained messages of the embedded MQTT broker, together with their MQTT 5 properties, in the SQLite
//! database of the module.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use rusqlite::types::Type;
use rusqlite::{Connection, Result, Row};

use super::{MODULE_FILE, Store, unusable_database};
use crate::mqtt::{RetainedMessage, RetainedProperties};

/// The properties of the retained messages that the next transaction saves, by topic.
pub(super) type PropertiesByTopic = BTreeMap<String, Arc<RetainedProperties>>;

impl Store {
    /// Notes the properties of a new retained message for the transaction that saves it.
    pub(crate) fn set_properties(&mut self, topic: &str, properties: Option<Arc<RetainedProperties>>) {
        match properties {
            Some(properties) => self.pending_properties.insert(topic.to_owned(), properties),
            None => self.pending_properties.remove(topic),
        };
    }

    /// Pairs each of the given messages (topic and payload) with its stored properties, if it has any.
    pub(crate) fn attach_stored_properties(
        &self,
        messages: &[(String, Bytes)],
    ) -> anyhow::Result<Vec<(String, RetainedMessage)>> {
        let read = |row: &Row<'_>| {
            let properties = serde_json::from_str(row.get_ref(1)?.as_str()?)
                .map_err(|error| rusqlite::Error::FromSqlConversionFailure(1, Type::Text, error.into()))?;
            Ok((row.get(0)?, Arc::new(properties)))
        };
        let rows = self.query_all(
            "SELECT topic, properties FROM retained WHERE properties IS NOT NULL",
            read,
        );
        let mut stored = PropertiesByTopic::from_iter(
            rows.map_err(|error| unusable_database(&self.folder.join(MODULE_FILE), &error))?,
        );

        let attach_properties = |(topic, payload): &(String, Bytes)| {
            (
                topic.clone(),
                RetainedMessage {
                    payload: payload.clone(),
                    properties: stored.remove(topic),
                },
            )
        };
        Ok(messages.iter().map(attach_properties).collect())
    }
}

/// Saves retained messages by topic. An empty payload deletes the topic's message.
pub(super) fn save(
    connection: &Connection,
    messages: &BTreeMap<String, Bytes>,
    properties: &PropertiesByTopic,
) -> Result<()> {
    for (topic, payload) in messages {
        if payload.is_empty() {
            connection
                .prepare_cached("DELETE FROM retained WHERE topic = ?1")?
                .execute([topic])?;
        } else {
            // The columns are `topic`, `payload` and `properties`, which holds JSON.
            let sql =
                "INSERT INTO retained VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET payload = ?2, properties = ?3";
            let json = properties
                .get(topic)
                .and_then(|properties| serde_json::to_string(&**properties).ok());
            connection.prepare_cached(sql)?.execute((topic, &payload[..], json))?;
        }
    }
    Ok(())
}

/// Deletes the messages whose expiry time has passed.
pub(super) fn expire(connection: &Connection, now: i64) -> Result<()> {
    connection
        .execute("DELETE FROM retained WHERE properties ->> 'expires_at' <= ?1", [now])
        .map(drop)
}
