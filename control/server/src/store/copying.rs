//! Copies all tables between SQLite and PostgreSQL databases, for backups and restores, and prepares a restored
//! database for use.

use std::path::Path;

use anyhow::{Context, anyhow};
use hearsay_control::fleet::batches::Request;
use hearsay_control::fleet::{self, Input};
use hearsay_control::model::batch::BatchId;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::event::Event;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::{Now, Time};

use super::database::{Database, Result, SqlRow, StoreError, params};
use super::inbox::{InboxChange, RESTORED_POSITION, SourcePosition};
use super::rows::{read_name, read_optional_u64, read_u64};
use super::{DatabaseLocation, MIGRATIONS, Store, StoreWrite, VERSION_QUERY, artifacts, parse_version};
use crate::files::last_backup::BackupManifest;

/// The kind of the event that records a restore.
const SERVER_RESTORED: &str = "server.restored";

/// The source and the name of the position that holds the time of the latest backup that the history has.
const BACKUP_SOURCE: &str = "backup";
const LAST_BACKUP_POSITION: &str = "last";

/// The maximum number of rows that are held in memory at once. A row may be as large as a megabyte.
const PAGE_ROWS_MAX: usize = 200;

/// A summary of a copied database.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DatabaseSummary {
    /// The number of hosts.
    pub(crate) hosts: u64,
    pub(crate) last_job: JobId,
}

/// Returns the schema version without creating any table. Fails if the database is foreign or newer than this program.
fn read_schema_version(database: &Database) -> Result<usize> {
    let foreign = |cause: String| StoreError::Other(anyhow!("it is not that of a Hearsay server ({cause})"));
    let version = database
        .query_one(VERSION_QUERY, &[], parse_version)
        .map_err(|error| foreign(error.to_string()))?
        .ok_or_else(|| foreign("it has no schema version".to_owned()))?;

    if version > MIGRATIONS.len() {
        return Err(StoreError::Other(anyhow!(
            "a newer version of this program has written it"
        )));
    }
    Ok(version)
}

/// Creates the tables of `from` in the empty database `to`, and fills them, in one transaction.
///
/// `sqlite` is whichever of the two is an SQLite database. It lists the tables in the order of their creation, which
/// satisfies all foreign keys.
fn copy_tables(from: &Database, to: &Database, sqlite: &Database) -> Result<()> {
    to.transaction(|| {
        to.execute_script("CREATE TABLE IF NOT EXISTS meta (name TEXT PRIMARY KEY, value TEXT NOT NULL)")?;
        MIGRATIONS[..read_schema_version(from)?]
            .iter()
            .try_for_each(|statements| to.execute_script(statements))?;

        let sql = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY rowid";
        let tables = sqlite.query_all(sql, &[], |row| row.get::<String>(0))?;
        for table in tables.into_iter().filter(|table| is_server_table(table)) {
            let column_names = |sql: &str| sqlite.query_all(sql, params![table], |row| row.get::<String>(0));
            let key = column_names("SELECT name FROM pragma_table_info(?1) WHERE pk > 0 ORDER BY pk")?;
            let columns = column_names("SELECT name FROM pragma_table_info(?1) ORDER BY pk = 0, pk, cid")?;
            copy_table(from, to, &table, &columns, key.len()).with_context(|| table.clone())?;
        }
        Ok(())
    })
}

/// Returns whether the server's migrations create this table. Other programs may have added tables, such as the
/// statistics of SQLite's `ANALYZE`.
fn is_server_table(table: &str) -> bool {
    table == "meta"
        || MIGRATIONS
            .iter()
            .any(|statements| statements.contains(&format!("CREATE TABLE {table} (")))
}

/// Copies the rows of one table, page by page. The first `key_columns` of `columns` are the primary key.
fn copy_table(from: &Database, to: &Database, table: &str, columns: &[String], key_columns: usize) -> Result<()> {
    let placeholders = |count| {
        (1..=count)
            .map(|number| format!("?{number}"))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let key = columns[..key_columns].join(", ");
    let names = columns.join(", ");
    let insert = format!("INSERT INTO {table} ({names}) VALUES ({})", placeholders(columns.len()));
    let select =
        |condition: &str| format!("SELECT {names} FROM {table} {condition} ORDER BY {key} LIMIT {PAGE_ROWS_MAX}");
    let select_next = select(&format!("WHERE ({key}) > ({})", placeholders(key_columns)));
    let read = |SqlRow(values): &SqlRow| Ok(values.clone());

    let mut rows = from.query_all(&select(""), &[], read)?;
    while let Some(last) = rows.last() {
        rows.iter().try_for_each(|values| to.execute(&insert, values))?;
        rows = from.query_all(&select_next, &last[..key_columns], read)?;
    }
    Ok(())
}

impl Store {
    /// Opens a database of the current or an earlier schema version for reading. Fails if the data folder has none of
    /// its encryption keys, because the database then belongs to another folder.
    pub(crate) fn open_source(place: &DatabaseLocation) -> Result<Self> {
        let source = Database::open_reader(place)?;
        read_schema_version(&source)?;

        let ids = source.key_ids()?;
        let has_any_key = ids.iter().any(|id| source.keys.has(id));
        if !has_any_key && let Some(newest_id) = ids.last() {
            let key = source.keys.path(newest_id);
            return Err(StoreError::Other(anyhow!(
                "its key {} is missing, so it belongs to another data folder",
                key.display()
            )));
        }

        Ok(Self(source))
    }

    /// Writes a consistent snapshot of this database to a new SQLite file in `folder`, and opens that file. It does not
    /// block a running server.
    pub(crate) fn snapshot(self, place: &DatabaseLocation, folder: &Path) -> Result<Self> {
        let from = self.0;
        let target = DatabaseLocation::sqlite(folder);
        if place.is_sqlite() {
            from.execute("VACUUM INTO ?1", params![target.to_string()])?;
            return Database::open(&target).map(Self);
        }

        let to = Database::open(&target)?;
        from.transaction(|| {
            from.execute_script("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")?;
            copy_tables(&from, &to, &to)
        })?;
        Ok(Self(to))
    }

    pub(crate) fn summary(&self) -> Result<DatabaseSummary> {
        let sql = "SELECT (SELECT count(*) FROM host), (SELECT max(id) FROM job)";
        let read = |row: &SqlRow| {
            Ok(DatabaseSummary {
                hosts: read_u64(row, 0)?,
                last_job: read_optional_u64(row, 1)?.unwrap_or(0),
            })
        };
        self.query_one(sql, &[], read)?
            .ok_or_else(|| StoreError::Other(anyhow!("it cannot count its rows")))
    }

    /// Deletes the rows of the artifacts that have no file, and returns their digests.
    pub(crate) fn drop_missing_artifacts(&mut self, has_file: impl Fn(&Digest) -> bool) -> Result<Vec<Digest>> {
        // The table `artifact` exists from schema version 3 on.
        if read_schema_version(&self.0)? < 3 {
            return Ok(Vec::new());
        }

        let mut names: Vec<Digest> = self.query_all("SELECT sha256 FROM artifact", &[], |row| read_name(row, 0))?;
        names.retain(|name| !has_file(name));

        let remove = |name: &Digest| StoreWrite::Artifact(artifacts::ArtifactChange::Remove(name.clone()));
        let writes: Vec<StoreWrite> = names.iter().map(remove).collect();
        self.write(&writes)?;
        Ok(names)
    }

    /// Opens a database that is to receive a copy of another. Fails if it already has a server's tables.
    pub(crate) fn open_empty(place: &DatabaseLocation) -> Result<Self> {
        let store = Self(Database::open(place)?);
        if store.schema_version()? > 0 {
            return Err(StoreError::Other(anyhow!(
                "it has the tables of a server: name a new database, or drop and create it"
            )));
        }
        Ok(store)
    }

    /// Copies all tables of this SQLite database into an empty one, completely or not at all.
    pub(crate) fn copy_into(&self, empty: &Self) -> Result<()> {
        copy_tables(&self.0, &empty.0, &self.0)
    }

    /// Returns the numbers of the open jobs of all accounts, in order.
    pub(crate) fn all_open_jobs(&self) -> Result<Vec<JobId>> {
        let sql = "SELECT id FROM job WHERE ended_at IS NULL ORDER BY id";
        self.query_all(sql, &[], |row| read_u64(row, 0))
    }

    /// Prevents a restored database from starting work that the server may already have run since the backup. It
    /// cancels the open batches, and records the time of the restore for each source of jobs, such as Kafka. Returns
    /// the cancelled batches.
    ///
    /// A host itself avoids repeating its own tasks, but an item of a batch or the job of an old message could go to
    /// any host.
    pub(crate) fn prevent_repetition(&mut self, now: Time) -> Result<Vec<BatchId>> {
        let (batches, _last_batch) = self.open_batches()?;
        let open: Vec<BatchId> = batches.iter().map(|saved| saved.batch.id).collect();
        if !open.is_empty() {
            let now = Now { wall: now, ..Now::default() };
            // The fleet is the state machine that runs all jobs and batches. It yields the writes that cancel them.
            let mut fleet = self.load()?.into_fleet(now);
            for &batch in &open {
                let cancel = Request::Cancel { who: "restore".to_owned(), batch };
                fleet.handle_input(now, Input::Batch(batch, cancel));
            }
            let (writes, _effects) = self.drain_fleet(&mut fleet, now)?;
            self.write(&writes)?;
        }

        // `inbox_position` has the columns `source, name, value`. Each source has a row named `since`, with the time of
        // its first use, so this writes one row for each source.
        let sql = "INSERT INTO inbox_position SELECT source, ?1, ?2 FROM inbox_position WHERE name = 'since'
                   ON CONFLICT (source, name) DO UPDATE SET value = excluded.value";
        self.0
            .transaction(|| self.0.execute(sql, params![RESTORED_POSITION, now.0.to_string()]))?;
        Ok(open)
    }

    /// Adds the event for a restore to a database that no server uses yet.
    pub(crate) fn record_restore(&mut self, backup: &BackupManifest, now: Time) -> Result<()> {
        let event = Event {
            id: self.last_event()? + 1,
            at: now,
            who: "server".into(),
            what: SERVER_RESTORED.into(),
            detail: format!("from {}. Later changes are undone", backup.describe()),
            ..Event::default()
        };

        // The backup was made before its database could learn of it.
        self.write(&[
            StoreWrite::Fleet(fleet::FleetChange::Event(event)),
            StoreWrite::last_backup(backup.created_at),
        ])
    }

    /// Returns the time of the latest complete backup. It is kept longer than the backup's event.
    pub(crate) fn last_backup(&self) -> Result<Option<Time>> {
        let positions = self.source_positions(BACKUP_SOURCE)?;
        let millis = positions.get(LAST_BACKUP_POSITION).and_then(|text| text.parse().ok());
        Ok(millis.map(Time))
    }
}

impl StoreWrite {
    /// Returns the write that sets the time of the latest backup.
    pub(crate) fn last_backup(created_at: Time) -> Self {
        Self::Inbox(InboxChange::Positions(vec![SourcePosition {
            source: BACKUP_SOURCE,
            name: LAST_BACKUP_POSITION.to_owned(),
            value: Some(created_at.0.to_string()),
        }]))
    }
}
