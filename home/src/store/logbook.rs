//! Saves and reads the logbook of a home. A page merges the table `log` with the table `commands`.

use hearsay_home_core::model::logbook::{LogEntry, LogPage, LogScope};
use hearsay_home_core::model::settings::Settings;
use rusqlite::types::Type;
use rusqlite::{Connection, Error, Result, Row};
use serde_json::json;

use super::Store;
use super::commands::{SELECT_COMMANDS, read_command};

/// The number of entries beyond which the oldest are deleted, whatever their age.
const ENTRIES_MAX: i64 = 500_000;

/// One table of the logbook.
struct LogTable {
    /// The start of a query for its rows.
    select: &'static str,
    /// The column by which filters select rows, and the index of that column and the time.
    filtered_by: (&'static str, &'static str),
    read: fn(&Row<'_>) -> Result<LogEntry>,
}

const EVENTS: LogTable = LogTable {
    select: "SELECT json FROM log",
    filtered_by: ("subject", "log_by_subject"),
    read: |row| {
        serde_json::from_str(row.get_ref(0)?.as_str()?)
            .map_err(|error| Error::FromSqlConversionFailure(0, Type::Text, error.into()))
    },
};

const COMMANDS: LogTable = LogTable {
    select: SELECT_COMMANDS,
    filtered_by: ("device", "commands_by_device"),
    read: |row| read_command(row).map(Box::new).map(LogEntry::Command),
};

impl Store {
    /// Returns the page of the logbook that ends before a time.
    pub(crate) fn log_page(&self, scope: Option<&LogScope>, before: i64, settings: &Settings) -> Result<LogPage> {
        LogPage::read(settings, |count| {
            let mut entries = EVENTS.latest(&self.connection, scope.map(|it| &*it.subjects), before, count)?;
            entries.extend(COMMANDS.latest(&self.connection, scope.map(|it| &*it.devices), before, count)?);
            Ok(entries)
        })
    }
}

impl LogTable {
    /// Returns up to `count` entries before a time, newest first.
    ///
    /// The home waits for this, so the work must not grow with the table. SQLite reads each wanted value's part of the
    /// index backwards, and leaves it at the first row that is too old for the result.
    fn latest(
        &self,
        connection: &Connection,
        wanted: Option<&[String]>,
        before: i64,
        count: usize,
    ) -> Result<Vec<LogEntry>> {
        let (column, index) = self.filtered_by;
        let filter = if wanted.is_some() {
            format!("INDEXED BY {index} WHERE {column} IN (SELECT value FROM json_each(?1))")
        } else {
            "WHERE true".to_owned()
        };

        let mut select = connection.prepare(&format!(
            "{} {filter} AND at < ?2 ORDER BY at DESC LIMIT ?3",
            self.select
        ))?;
        let parameters = (json!(wanted).to_string(), before, count as i64);
        select.query_map(parameters, self.read)?.collect()
    }
}

pub(super) fn save(connection: &Connection, entries: &[LogEntry]) -> Result<()> {
    let sql = "INSERT INTO log VALUES (NULL, ?1, ?2, ?3, ?4) ON CONFLICT (subject, at, serial) DO UPDATE SET json = ?4";
    for entry in entries {
        let row = (entry.at(), entry.subject(), entry.serial(), json!(entry).to_string());
        connection.prepare_cached(sql)?.execute(row)?;
    }
    Ok(())
}

/// Deletes up to `count` entries that are from before a time, or are too many. Returns their number.
pub(super) fn expire(connection: &Connection, before: i64, count: usize) -> Result<usize> {
    connection.execute(
        "DELETE FROM log WHERE n IN (SELECT n FROM log WHERE at < ?1
            UNION ALL SELECT n FROM log WHERE n <= (SELECT max(n) FROM log) - ?2 LIMIT ?3)",
        (before, ENTRIES_MAX, count as i64),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Returns a store with `count` changes and as many commands of the devices `d0` to `d49`, with `burst` of each in
    /// one millisecond.
    fn filled_store(folder: &tempfile::TempDir, count: i64, burst: i64) -> Store {
        let store = Store::open(folder.path(), true).unwrap();
        let numbers = "WITH RECURSIVE numbers (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM numbers WHERE i + 1 < ?1)";
        let changes = "INSERT INTO log SELECT NULL, i / ?2, 'd' || (i % 50), NULL,
            json_object('kind', 'change', 'at', i / ?2, 'device', 'd', 'point', 'p', 'value', i) FROM numbers";
        let commands = "INSERT INTO commands
            SELECT NULL, i, 'd' || (i % 50), 'p', 1, i / ?2, 0, 'confirmed', 'k', NULL FROM numbers";
        for insert in [changes, commands] {
            store
                .connection
                .execute(&format!("{numbers} {insert}"), [count, burst])
                .unwrap();
        }
        store
    }

    fn scope_of(devices: impl Iterator<Item = u32>) -> LogScope {
        let devices = Vec::from_iter(devices.map(|number| format!("d{number}")));
        LogScope { subjects: devices.clone(), devices }
    }

    #[test]
    fn pages_have_each_entry_once_however_many_share_a_millisecond() {
        for burst in [1, 7, 50, 120] {
            let folder = tempfile::tempdir().unwrap();
            let store = filled_store(&folder, 400, burst);

            let mut entries = Vec::new();
            let mut next = Some(i64::MAX);
            while let Some(before) = next {
                let page = store.log_page(None, before, &Settings::default()).unwrap();
                entries.extend(page.entries);
                next = page.next;
            }

            let distinct: std::collections::BTreeSet<_> = entries.iter().map(|it| json!(it).to_string()).collect();
            assert_eq!((entries.len(), distinct.len()), (800, 800), "bursts of {burst}");
            assert!(entries.is_sorted_by(|one, other| one.at() >= other.at()));
        }
    }

    #[test]
    fn the_work_for_a_page_does_not_grow_with_the_logbook() {
        let steps_with = |count| {
            let folder = tempfile::tempdir().unwrap();
            let mut store = filled_store(&folder, count, 1);
            let steps = Arc::new(AtomicU32::new(0));
            let counter = Arc::clone(&steps);
            let count_step = move || counter.fetch_add(1, Ordering::Relaxed) == u32::MAX;
            store.connection.progress_handler(10, Some(count_step)).unwrap();

            [
                None,
                Some(scope_of(7..8)),
                Some(scope_of(0..30)),
                Some(scope_of(60..70)),
            ]
            .map(|scope| {
                store
                    .log_page(scope.as_ref(), count - 100, &Settings::default())
                    .unwrap();
                steps.swap(0, Ordering::Relaxed)
            })
        };

        let [small, large] = [6000, 30_000].map(steps_with);
        assert!(
            small.iter().zip(large).all(|(small, large)| large < 2 * small),
            "{small:?} {large:?}"
        );
    }

    #[test]
    fn entries_expire_by_age_and_by_number() {
        let folder = tempfile::tempdir().unwrap();
        let store = filled_store(&folder, 100, 1);
        assert_eq!(
            [8, 100, 100].map(|count| expire(&store.connection, 10, count).unwrap()),
            [8, 2, 0]
        );

        let latest = "INSERT INTO log VALUES (?1, 99, 'd', NULL, '')";
        store.connection.execute(latest, [ENTRIES_MAX + 30]).unwrap();
        assert_eq!(expire(&store.connection, 10, 100).unwrap(), 20);
    }

    #[test]
    fn stored_entries_open_whole() {
        let sample = include_str!("../../tests/samples/logbook-5.json");
        let entries: Vec<LogEntry> = serde_json::from_str(sample).unwrap();
        assert_eq!(json!(entries), sample.parse::<serde_json::Value>().unwrap());
    }
}
