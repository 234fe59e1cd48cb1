//! Stores schedules.
//!
//! Each run of a patch or a sync is an update: a row of the table `rollout` that has the number of its first job.

mod grants;
mod runs;

pub(crate) use runs::RunOrigin;

use anyhow::anyhow;
use hearsay_control::model::event::Event;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Store;
use super::accounts::sees_event;
use super::database::{Database, Result, SqlRow, StoreError, params};
use super::rows::{self, EVENT_COLUMNS, read_json, sql_int, to_json, upsert};
use crate::schedules::{SCHEDULE_RETRIED, SCHEDULE_SKIPPED, SCHEDULE_STARTED, SavedWork, Schedule};

/// The version of the JSON format in which a schedule and its work are written. The earlier ones are read too. They
/// lack optional fields, and up to version 3 their patches have `"restart_stale":false` where nobody has chosen.
const FORMAT_VERSION: u32 = 5;

/// A stored value with the version of its format.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    value: T,
}

/// A change to a schedule.
pub(crate) enum ScheduleChange {
    /// Saves the schedule, and leaves its work unchanged.
    Progress,
    /// Saves the schedule together with this work.
    Work(SavedWork),
    /// Allows the account with this name to run the schedule.
    AddGrantee(String),
    /// Takes that right from the account with this name.
    RemoveGrantee(String),
    Remove,
}

impl ScheduleChange {
    /// Returns whether an account may lose the right to read the schedule's runs.
    pub(crate) fn may_end_a_grant(&self) -> bool {
        matches!(self, Self::RemoveGrantee(_) | Self::Remove)
    }
}

/// Applies a change to a schedule, and links the events with the numbers `events` to the schedule and its clusters.
pub(super) fn write(database: &Database, schedule: &Schedule, change: &ScheduleChange, events: &[u64]) -> Result<()> {
    let name = &schedule.name;
    for &event in events {
        for cluster in &schedule.clusters {
            // The columns are `event_id`, `cluster` and `schedule_id`.
            database.execute(
                "INSERT INTO schedule_event VALUES (?1, ?2, ?3)",
                params![sql_int(event), cluster, schedule.id],
            )?;
        }
    }

    match change {
        ScheduleChange::Progress => write_schedule(database, schedule),
        ScheduleChange::Work(work) => {
            write_schedule(database, schedule).and_then(|()| write_work(database, name, work))
        }
        ScheduleChange::AddGrantee(account) => grants::add(database, schedule, account),
        ScheduleChange::RemoveGrantee(account) => grants::remove(database, schedule, account),
        ScheduleChange::Remove => database.execute("DELETE FROM schedule WHERE name = ?1", params![name]),
    }
}

fn write_schedule(database: &Database, schedule: &Schedule) -> Result<()> {
    let content = to_json(&Versioned { format: FORMAT_VERSION, value: schedule });
    // The number that is passed to `upsert` says how many of the leading columns form the primary key.
    upsert(
        database,
        "schedule",
        1,
        "name, content",
        params![schedule.name, content],
    )
}

fn write_work(database: &Database, name: &str, work: &SavedWork) -> Result<()> {
    let encrypted = database.encrypt_json(&Versioned { format: FORMAT_VERSION, value: work })?;
    upsert(database, "schedule_work", 1, "name, work", params![name, encrypted])?;

    database.execute("DELETE FROM schedule_artifact WHERE name = ?1", params![name])?;
    let sql = "INSERT INTO schedule_artifact VALUES (?1, ?2)";
    work.artifacts()
        .iter()
        .try_for_each(|sha256| database.execute(sql, params![name, sha256.as_str()]))
}

/// Returns an SQL condition that holds if the current row of `event` is about a schedule, and the account sees all
/// clusters that the schedule had at that time. A grantee of the schedule sees the events about its runs.
pub(super) fn sees_schedule_event(account: &str) -> String {
    format!(
        "(EXISTS (SELECT 1 FROM schedule_event WHERE event_id = event.id) AND NOT EXISTS (
           SELECT 1 FROM schedule_event WHERE event_id = event.id
           AND cluster NOT IN (SELECT cluster FROM permission WHERE account = {account}))
         OR event.what IN ('{SCHEDULE_STARTED}', '{SCHEDULE_RETRIED}', '{SCHEDULE_SKIPPED}') AND EXISTS (
           SELECT 1 FROM schedule_event JOIN schedule_grantee USING (schedule_id)
           WHERE event_id = event.id AND account = {account}))"
    )
}

/// Checks the format of a stored value, and deserialises it.
fn decode_versioned<T: DeserializeOwned>(Versioned { format, mut value }: Versioned<serde_json::Value>) -> Result<T> {
    if !(1..=FORMAT_VERSION).contains(&format) {
        return Err(StoreError::Other(anyhow!(
            "a schedule has the format {format}: install the version that wrote it"
        )));
    }
    if let Some(patch) = value
        .get_mut("patch")
        .filter(|patch| format <= 3 && patch["restart_stale"] == false)
    {
        // A user who has turned needrestart off did not want restarts.
        patch["restart_stale"] = (patch["no_needrestart"] != true).into();
    }

    // Discard serde's message, because it may quote a secret.
    serde_json::from_value(value).map_err(|_| StoreError::Other(anyhow!("a schedule has an unexpected value")))
}

fn read_schedule(row: &SqlRow) -> Result<Schedule> {
    decode_versioned(read_json(row, 0)?)
}

impl Store {
    pub(crate) fn schedules(&self) -> Result<Vec<Schedule>> {
        self.query_all("SELECT content FROM schedule ORDER BY name", &[], read_schedule)
    }

    /// Returns at most `limit` schedules whose names come after `after`, and contain `part` in any letter case.
    pub(crate) fn schedules_after(&self, after: &str, part: &str, limit: u64) -> Result<Vec<Schedule>> {
        // The wildcards of `LIKE` stand for themselves in a search.
        let escaped = part
            .to_lowercase()
            .replace('!', "!!")
            .replace('%', "!%")
            .replace('_', "!_");
        let pattern = format!("%{escaped}%");

        let sql =
            "SELECT content FROM schedule WHERE name > ?1 AND lower(name) LIKE ?2 ESCAPE '!' ORDER BY name LIMIT ?3";
        self.query_all(sql, params![after, pattern, sql_int(limit)], read_schedule)
    }

    /// Returns the fingerprint by which an export refers to a value of the schedule with the ID `id`.
    pub(crate) fn fingerprint_in_schedule(&self, id: &str, value: &serde_json::Value) -> String {
        self.0.keys.fingerprint(&format!("{id} {value}"))
    }

    pub(crate) fn schedule_count(&self) -> Result<u64> {
        let count = self.query_one("SELECT count(*) FROM schedule", &[], |row| rows::read_u64(row, 0))?;
        Ok(count.unwrap_or(0))
    }

    pub(crate) fn schedule(&self, name: &str) -> Result<Option<Schedule>> {
        self.query_one(
            "SELECT content FROM schedule WHERE name = ?1",
            params![name],
            read_schedule,
        )
    }

    pub(crate) fn schedule_work(&self, name: &str) -> Result<Option<SavedWork>> {
        self.query_one("SELECT work FROM schedule_work WHERE name = ?1", params![name], |row| {
            decode_versioned(self.0.decrypt_json(row, 0)?)
        })
    }

    /// Returns those of a schedule's latest `limit` events that the account sees, the newest first.
    pub(crate) fn schedule_events(&self, id: &str, limit: u64, account: &str) -> Result<Vec<Event>> {
        let sql = format!(
            "SELECT {EVENT_COLUMNS} FROM event WHERE id IN (
               SELECT DISTINCT event_id FROM schedule_event WHERE schedule_id = ?1 ORDER BY event_id DESC LIMIT ?2)
             AND {} ORDER BY id DESC",
            sees_event("?3")
        );
        self.query_all(&sql, params![id, sql_int(limit), account], rows::read_event)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn reopen<T: Serialize + DeserializeOwned>(stored: &Value) -> Result<Value> {
        let value: T = decode_versioned(serde_json::from_value(stored.clone()).unwrap())?;
        Ok(json!({ "format": stored["format"], "value": value }))
    }

    #[test]
    fn format_1_opens_whole_and_a_later_one_is_refused() {
        // The file holds a stored schedule, followed by examples of stored work.
        let mut rows: Vec<Value> = serde_json::from_str(include_str!("schedule-1.json")).unwrap();
        assert_eq!(reopen::<Schedule>(&rows[0]).unwrap(), rows[0]);
        rows[1..]
            .iter()
            .for_each(|work| assert_eq!(reopen::<SavedWork>(work).unwrap(), *work));

        rows[1]["format"] = 6.into();
        assert!(
            reopen::<SavedWork>(&rows[1])
                .unwrap_err()
                .to_string()
                .contains("has the format 6")
        );
    }

    #[test]
    fn format_3_opens_whole() {
        let [stored_schedule, stored_work]: [Value; 2] = serde_json::from_str(include_str!("schedule-3.json")).unwrap();
        let schedule: Schedule = decode_versioned(serde_json::from_value(stored_schedule.clone()).unwrap()).unwrap();
        let work: SavedWork = decode_versioned(serde_json::from_value(stored_work.clone()).unwrap()).unwrap();

        let format = 3;
        assert_eq!(json!(Versioned { format, value: &schedule }), stored_schedule);
        assert_eq!(json!(Versioned { format, value: &work }), stored_work);
        assert_eq!(
            json!(work.sample().unwrap())["job"]["stage"][0]["exec"]["command"],
            json!(["systemctl", "restart", "redis"])
        );
    }

    #[test]
    fn only_a_patch_of_format_4_has_chosen_not_to_restart_stale_units() {
        let stored: Value = serde_json::from_str(include_str!("schedule-4.json")).unwrap();
        assert_eq!(reopen::<SavedWork>(&stored).unwrap(), stored);

        let mut older = stored;
        older["format"] = 3.into();
        let restarts = |stored: &Value| reopen::<SavedWork>(stored).unwrap()["value"]["patch"]["restart_stale"] == true;
        assert!(restarts(&older));
        older["value"]["patch"]["no_needrestart"] = true.into();
        assert!(!restarts(&older));
    }

    #[test]
    fn format_5_keeps_the_description_and_the_order_of_parameters() {
        let rows: Vec<Value> = serde_json::from_str(include_str!("schedule-5.json")).unwrap();
        for stored in &rows {
            assert_eq!(reopen::<SavedWork>(stored).unwrap(), *stored);
            let work: SavedWork = serde_json::from_value(stored["value"].clone()).unwrap();
            assert_eq!(work.description(), "Sets a password.");
        }

        let work: SavedWork = serde_json::from_value(rows[0]["value"].clone()).unwrap();
        let parameters = work.template().unwrap().0.ordered_parameters();
        assert!(
            parameters
                .iter()
                .map(|(name, _)| name.as_str())
                .eq(["user", "password"])
        );
    }

    #[test]
    fn format_2_opens_whole() {
        for stored in serde_json::from_str::<Vec<Value>>(include_str!("schedule-2.json")).unwrap() {
            assert_eq!(reopen::<SavedWork>(&stored).unwrap(), stored);
        }
    }
}
