//! The SQLite implementation of the database connection that the control server's store uses.

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _};
use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use rusqlite::types::{ToSql, Value as Stored};
use rusqlite::{Connection, OpenFlags, params_from_iter};

use super::database::{self, Result, SqlRow, SqlValue, StoreError, params};

/// How long a statement waits for the locks of other connections (SQLite's busy timeout).
pub(super) const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// The shorter busy timeout for work that is not essential.
const SHORT_BUSY_TIMEOUT: Duration = Duration::from_millis(200);

/// The statement that moves the write-ahead log into the database file, and empties the log. The first column of its
/// result is 1 if a reader has prevented that.
const CHECKPOINT_SQL: &str = "PRAGMA wal_checkpoint(TRUNCATE)";

/// Opens a database file for reading and writing, and creates it if it is missing.
pub(super) fn open(path: &Path) -> Result<Connection> {
    let connection = Connection::open(path)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    connection.execute_batch("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON;")?;
    connection.pragma_update(None, "secure_delete", true)?;
    Ok(connection)
}

/// Opens a database file for reading only.
pub(super) fn open_reader(path: &Path) -> Result<Connection> {
    let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    Ok(connection)
}

impl database::Connection for Connection {
    fn begin(&self) -> Result<()> {
        self.execute_script("BEGIN IMMEDIATE")
    }

    fn execute_script(&self, sql: &str) -> Result<()> {
        Ok(self.execute_batch(sql)?)
    }

    fn query(&self, sql: &str, params: &[SqlValue]) -> Result<Vec<SqlRow>> {
        let params = params.iter().map(|value| -> &dyn ToSql {
            match value {
                SqlValue::Text(text) => text,
                SqlValue::Number(number) => number,
            }
        });

        let mut statement = self.prepare_cached(sql)?;
        let columns = statement.column_count();
        let mut rows = statement.query(params_from_iter(params))?;

        let mut found = Vec::new();
        while let Some(row) = rows.next()? {
            let value = |column| match row.get(column)? {
                Stored::Integer(number) => Ok(SqlValue::Number(Some(number))),
                Stored::Text(text) => Ok(SqlValue::Text(Some(text))),
                Stored::Null => Ok(SqlValue::Number(None)),
                Stored::Real(_) | Stored::Blob(_) => {
                    Err(StoreError::Other(anyhow!("column {column} has an unexpected type")))
                }
            };
            found.push(SqlRow((0..columns).map(value).collect::<Result<_>>()?));
        }

        Ok(found)
    }

    fn compact(&self, _tables: &[&str]) -> Result<()> {
        self.execute_script("VACUUM")?;

        let rows = self.query(CHECKPOINT_SQL, &[])?;
        let is_blocked = rows.first().map_or(Ok(0), |row| row.get::<i64>(0))? != 0;
        if is_blocked {
            return Err(StoreError::Other(anyhow!(
                "another program keeps reading it, so its clear text cannot be erased: end that"
            )));
        }
        Ok(())
    }

    fn purge_deleted(&self) {
        // The checkpoint may fail during a long read, such as a backup. Later checkpoints then overwrite the log.
        let _ = self.busy_timeout(SHORT_BUSY_TIMEOUT);
        let _ = self.query(CHECKPOINT_SQL, &[]);
        let _ = self.busy_timeout(BUSY_TIMEOUT);
    }

    fn save_migration_copy(&self, version: usize) -> Result<()> {
        let copy = format!("{}.{version}", self.path().unwrap_or_default());
        let temporary = format!("{copy}.new");

        // VACUUM INTO refuses an existing file, and a failed start may have left one.
        let _ = fs::remove_file(&temporary);
        self.query("VACUUM INTO ?1", params![temporary])?;

        let save = || {
            // An older copy is kept under another name only if it differs, because a migration that fails at every
            // start would otherwise pile up identical copies.
            if fs::exists(&copy)? && !have_equal_content(&temporary, &copy)? {
                gossip_node::keep_replaced(Path::new(&copy))?;
            }
            hearsay_base::atomic::rename(Path::new(&temporary), Path::new(&copy))
        };
        save().map_err(|error| StoreError::Other(anyhow!("cannot save its copy {copy}: {error}")))
    }
}

/// Compares two files byte by byte.
fn have_equal_content(one: &str, other: &str) -> io::Result<bool> {
    let bytes = |path| File::open(path).map(|file| BufReader::new(file).bytes().map_while(io::Result::ok));
    Ok(bytes(one)?.eq(bytes(other)?))
}

impl From<rusqlite::Error> for StoreError {
    fn from(error: rusqlite::Error) -> Self {
        // The source of this error only repeats its message.
        Self::Other(anyhow!("{error}"))
    }
}
