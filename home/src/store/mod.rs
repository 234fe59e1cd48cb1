//! The SQLite database of the module.
//!
//! It holds the settings, readings, commands and MQTT messages that must survive a restart. The house starts from a
//! `SavedHouse` and hands its changes over as an `UnsavedChanges`. A change is durable once its transaction commits.

pub(crate) mod backup;
mod column;
mod commands;
pub(crate) mod history;
mod journal;
mod local_edits;
mod logbook;
pub(crate) mod outdated;
mod prune;
mod readings;
mod replaced;
mod retained;
mod summaries;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use hearsay_home_core::house::{SavedHouse, SavedPoint, Series, UnsavedChanges};
use rusqlite::types::Type;
use rusqlite::{Connection, OpenFlags, OptionalExtension as _, Result, Row, TransactionBehavior, params};

use column::Column;
pub(crate) use prune::Retention;
use summaries::SummaryBacklog;

/// Name of the database in the data folder.
pub(crate) const MODULE_FILE: &str = "home.db";

/// Name of a provider's SQLite database in its data folder.
pub(crate) const PROVIDER_FILE: &str = "provider.db";

/// The current schema version, which the database stores in `PRAGMA user_version`.
const SCHEMA_VERSION: i64 = MIGRATIONS.len() as i64;

/// The statements that upgrade the schema to each version from the previous one.
const MIGRATIONS: [&str; 5] = [
    include_str!("0001.sql"),
    include_str!("0002.sql"),
    include_str!("0003.sql"),
    include_str!("0004.sql"),
    include_str!("0005.sql"),
];

/// How long a statement waits for a lock that another process holds. The whole home is blocked meanwhile.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// The module's database, with the only connection that writes to it.
pub(crate) struct Store {
    connection: Connection,
    folder: PathBuf,
    /// The number of the last reading that the provider has stored, if it has changed. The next transaction saves it.
    pending_position: Option<i64>,
    /// The readings that are not in the hourly summaries yet.
    backlog: SummaryBacklog,
    /// The MQTT properties of the retained messages that the next transaction saves.
    pending_properties: retained::PropertiesByTopic,
}

impl Store {
    /// Opens the database in a data folder, and upgrades its schema. A missing or empty database is an error unless the
    /// folder `is_new`.
    pub(crate) fn open(folder: &Path, is_new: bool) -> anyhow::Result<Self> {
        let path = folder.join(MODULE_FILE);
        let failed = |error| unusable_database(&path, &error);
        let missing = || {
            let path = path.display();
            anyhow!("{path} is missing or empty: restore a backup, or name a new folder with --data")
        };

        if !is_new && !path.exists() {
            return Err(missing());
        }

        let connection = Connection::open(&path).map_err(failed)?;
        connection.busy_timeout(BUSY_TIMEOUT).map_err(failed)?;
        let version = schema_version(&connection, &path)?;
        if version == 0 && !is_new {
            return Err(missing());
        }

        let pragmas = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA journal_size_limit = 8388608;
            PRAGMA temp_store = MEMORY; PRAGMA cache_size = -8192;";
        connection.execute_batch(pragmas).map_err(failed)?;
        if version < SCHEMA_VERSION {
            let statements = MIGRATIONS[version as usize..].concat();
            let schema = format!("BEGIN; {statements} PRAGMA user_version = {SCHEMA_VERSION}; COMMIT;");
            connection.execute_batch(&schema).map_err(failed)?;
        }

        connection.set_prepared_statement_cache_capacity(32);
        Ok(Self {
            connection,
            folder: folder.to_owned(),
            pending_position: None,
            backlog: SummaryBacklog::UNKNOWN,
            pending_properties: retained::PropertiesByTopic::new(),
        })
    }

    /// Settles the commands and MQTT wills that the previous process left open, and reads the initial state of the
    /// house. Retained messages are read only if the module uses its `embedded` broker.
    pub(crate) fn load(&self, embedded: bool) -> anyhow::Result<SavedHouse> {
        let load = || {
            // Every MQTT client lost its connection when the previous process ended, so its will is due. The columns of
            // `retained` are the topic, the payload and the MQTT properties.
            self.connection.execute_batch(
                "BEGIN IMMEDIATE;
                UPDATE commands SET state = 'unconfirmed',
                    reason = 'the module restarted before the device reported the value, but it may have acted'
                    WHERE state = 'sent';
                INSERT OR REPLACE INTO retained SELECT topic, payload, NULL FROM wills;
                DELETE FROM retained WHERE length(payload) = 0;
                DELETE FROM wills WHERE true;
                COMMIT;",
            )?;
            retained::expire(&self.connection, crate::clock::now().wall)?;

            let read_message = |row: &Row<'_>| Ok((row.get(0)?, Bytes::from(row.get::<_, Vec<u8>>(1)?)));
            let settings = self.connection.query_row("SELECT json FROM settings", [], |row| {
                serde_json::from_str(row.get_ref(0)?.as_str()?)
                    .map_err(|error| rusqlite::Error::FromSqlConversionFailure(0, Type::Text, error.into()))
            });
            Ok(SavedHouse {
                settings: settings.optional()?.unwrap_or_default(),
                points: self.query_all(
                    "SELECT id, device, point, value, at, stored_value, stored_at, unit FROM points",
                    read_point,
                )?,
                descriptions: self.query_all("SELECT topic, payload FROM descriptions ORDER BY n", read_message)?,
                // The caller fills in the additional discovery prefixes from the command line.
                prefixes: Vec::new(),
                states: self
                    .query_all("SELECT name, json FROM states", |row| row.try_into())?
                    .into_iter()
                    .collect(),
                retained: if embedded {
                    self.query_all("SELECT topic, payload FROM retained", read_message)?
                } else {
                    Vec::new()
                },
            })
        };

        load().map_err(|error| unusable_database(&self.folder.join(MODULE_FILE), &error))
    }

    /// Runs a query without parameters, and converts each row with `read`.
    fn query_all<T>(&self, sql: &str, read: impl Fn(&Row<'_>) -> Result<T>) -> Result<Vec<T>> {
        self.connection.prepare(sql)?.query_map([], read)?.collect()
    }

    /// Replaces the only row of the table `settings`, whose id is 1.
    pub(crate) fn save_settings(&self, json: &str) -> Result<()> {
        self.connection
            .execute("INSERT OR REPLACE INTO settings VALUES (1, ?1)", [json])
            .map(drop)
    }

    /// Writes to the database without changing it, to find out whether that works.
    pub(crate) fn probe_write(&self) -> Result<()> {
        self.connection.pragma_update(None, "user_version", SCHEMA_VERSION)
    }

    /// Commits changes in one transaction. Returns whether old readings were deleted to make room on the disk.
    pub(crate) fn save(&mut self, unsaved: &UnsavedChanges) -> Result<bool> {
        let transaction = self
            .connection
            .transaction_with_behavior(TransactionBehavior::Immediate)?;
        let made_room = prune::make_room(&transaction, &self.folder, unsaved.readings.len())?;

        save_readings(&transaction, unsaved)?;
        save_messages(&transaction, unsaved)?;
        save_states(&transaction, unsaved)?;
        logbook::save(&transaction, &unsaved.log)?;
        retained::save(&transaction, &unsaved.retained, &self.pending_properties)?;
        unsaved
            .commands
            .iter()
            .try_for_each(|command| commands::save(&transaction, command))?;
        if let Some(position) = self.pending_position.take() {
            transaction
                .prepare_cached("UPDATE journal SET position = ?1")?
                .execute([position])?;
        }

        let mut backlog = unsaved
            .readings
            .iter()
            .fold(self.backlog, |backlog, &(_, at, _)| backlog.with_reading(at));
        if backlog.count >= summaries::BATCH_SIZE {
            backlog = backlog.summarise_batch(&transaction)?;
        }

        transaction.commit()?;
        self.backlog = backlog;
        self.pending_properties.clear();
        Ok(made_room)
    }
}

fn save_readings(connection: &Connection, unsaved: &UnsavedChanges) -> Result<()> {
    let mut save = connection.prepare_cached(
        "INSERT INTO points VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)
        ON CONFLICT (id) DO UPDATE SET value = ?4, at = ?5, stored_value = ?6, stored_at = ?7, unit = ?8",
    )?;
    for (id, SavedPoint { device, point, series }) in &unsaved.points {
        save.execute(params![
            id,
            device,
            point,
            series.value.as_ref().map(Column),
            series.at,
            series.stored_value.as_ref().map(Column),
            series.stored_at,
            series.unit
        ])?;
    }
    readings::insert(connection, &unsaved.readings)
}

/// Saves the devices' descriptions and the clients' wills. An empty description or an absent will deletes its row.
fn save_messages(connection: &Connection, unsaved: &UnsavedChanges) -> Result<()> {
    for (topic, payload) in &unsaved.descriptions {
        if payload.is_empty() {
            connection
                .prepare_cached("DELETE FROM descriptions WHERE topic = ?1")?
                .execute([topic])?;
        } else {
            // With `NULL`, SQLite assigns the next number `n`, by which `load` orders the descriptions.
            let sql = "INSERT INTO descriptions VALUES (NULL, ?1, ?2) ON CONFLICT (topic) DO UPDATE SET payload = ?2";
            connection.prepare_cached(sql)?.execute(params![topic, payload])?;
        }
    }

    for (client, will) in &unsaved.wills {
        match will {
            None => connection
                .prepare_cached("DELETE FROM wills WHERE client = ?1")?
                .execute([client])?,
            Some((topic, payload)) => connection
                .prepare_cached("INSERT OR REPLACE INTO wills VALUES (?1, ?2, ?3)")?
                .execute(params![client, topic, &payload[..]])?,
        };
    }
    Ok(())
}

/// Saves the progress of rules and notification channels. `None` deletes a row.
fn save_states(connection: &Connection, unsaved: &UnsavedChanges) -> Result<()> {
    for (name, json) in &unsaved.states {
        let sql = "INSERT INTO states VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET json = ?2";
        match json {
            Some(json) => connection.prepare_cached(sql)?.execute([name, json])?,
            None => connection.execute("DELETE FROM states WHERE name = ?1", [name])?,
        };
    }
    Ok(())
}

fn read_point(row: &Row<'_>) -> Result<SavedPoint> {
    let series = Series {
        id: row.get(0)?,
        value: column::get_optional(row, 3)?,
        at: row.get(4)?,
        stored_value: column::get_optional(row, 5)?,
        stored_at: row.get(6)?,
        unit: row.get(7)?,
    };
    Ok(SavedPoint { device: row.get(1)?, point: row.get(2)?, series })
}

/// Opens a database for reading only.
fn open_reader(path: &Path) -> Result<Connection> {
    let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    Ok(connection)
}

/// Returns the schema version of a database, which is 0 if the database is empty. Fails if this release cannot use the
/// database.
fn schema_version(connection: &Connection, path: &Path) -> anyhow::Result<i64> {
    let sql = "SELECT user_version, (SELECT count(*) FROM sqlite_schema),
        EXISTS (SELECT 1 FROM sqlite_schema WHERE name = 'readings') FROM pragma_user_version";
    let found = connection.query_row(sql, [], |row| Ok((row.get(0)?, row.get::<_, i64>(1)?, row.get(2)?)));
    let found = found.map_err(|error| unusable_database(path, &error))?;
    let path = path.display();

    match found {
        (0, 0, _) => Ok(0),
        (version @ 1..=SCHEMA_VERSION, _, true) => Ok(version),
        (version, _, true) if version > SCHEMA_VERSION => Err(anyhow!(
            "{path} has version {version}, and this release reads up to version {SCHEMA_VERSION}: \
             use a newer hearsay-home"
        )),
        _ => Err(anyhow!(
            "{path} is not a database of hearsay-home: name another file or folder"
        )),
    }
}

fn unusable_database(path: &Path, error: &rusqlite::Error) -> anyhow::Error {
    anyhow!(
        "cannot use {}: {error}. Check its permissions and the disk, or use a backup",
        path.display()
    )
}
