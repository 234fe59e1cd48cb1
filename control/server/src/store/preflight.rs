//! Checks an SQLite database before the server writes to it.
//!
//! On its own, SQLite initialises a truncated file, discards a write-ahead log that it cannot use, and notices a
//! damaged page only when a statement reads it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

use anyhow::{Context, anyhow};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use super::database::{Connection as _, TableLocation};
use super::{DatabaseLocation, Result, StoreError, VERSION_QUERY, parse_version, pending_migrations, sqlite};

/// The length of the database header, in bytes.
const HEADER_BYTES: u64 = 100;

/// The length of the header of a write-ahead log, in bytes.
const WAL_HEADER_BYTES: u64 = 32;

/// The two magic numbers of a write-ahead log.
const WAL_MAGIC: [u32; 2] = [0x377f_0682, 0x377f_0683];

/// Fails if the database file is damaged, foreign or newer than this program.
///
/// `was_used` says whether the data folder has had a complete database. If it has not, an empty file is accepted as the
/// leftover of an interrupted first start.
pub(crate) fn check_database(place: &DatabaseLocation, was_used: bool) -> anyhow::Result<()> {
    let version = match &place.tables {
        TableLocation::File(path) => inspect_files(path, was_used),
        #[cfg(feature = "postgres")]
        TableLocation::Url { .. } => return Ok(()),
    };
    let version = version.map_err(|error| {
        anyhow!(
            "cannot read the database {place}: {error}. Restore the data folder from a backup, \
             or move the folder away to start without hosts, jobs and accounts"
        )
    })?;

    pending_migrations(place, version).map(drop)
}

/// Returns the schema version of a sound database, or 0 if its tables have yet to be created.
fn inspect_files(path: &Path, was_used: bool) -> Result<usize> {
    // SQLite keeps the log beside the target of a symbolic link.
    let mut wal = fs::canonicalize(path)
        .unwrap_or_else(|_| path.to_owned())
        .into_os_string();
    wal.push("-wal");
    let has_frames = wal_has_frames(wal.as_ref()).with_context(|| format!("{}", wal.display()))?;

    match file_length(path).map_err(|error| StoreError::Other(error.into()))? {
        None if has_frames => Err(StoreError::Other(anyhow!(
            "it is missing, but {} holds changes to it",
            wal.display()
        ))),
        None => Ok(0),
        Some(0) if !was_used && !has_frames => Ok(0),
        Some(..HEADER_BYTES) => Err(StoreError::Other(anyhow!("it is empty or truncated"))),
        Some(_) => match inspect_tables(path)? {
            0 if was_used => Err(StoreError::Other(anyhow!(
                "its tables are gone; {} may have been lost",
                wal.display()
            ))),
            version => Ok(version),
        },
    }
}

/// Runs SQLite's integrity check, and returns the schema version, or 0 if the tables have yet to be created.
fn inspect_tables(path: &Path) -> Result<usize> {
    // The connection is not read-only, because SQLite may have to roll back a transaction that a crash interrupted.
    let connection = Connection::open(path)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    connection.busy_timeout(sqlite::BUSY_TIMEOUT)?;

    let verdict: String = connection.query_row("PRAGMA quick_check(1)", [], |row| row.get(0))?;
    if verdict != "ok" {
        return Err(StoreError::Other(anyhow!(
            "it is damaged ({})",
            verdict.replace('\n', " ")
        )));
    }

    let has_rows = |sql| connection.query(sql, &[]).map(|rows| !rows.is_empty());
    let has_meta = has_rows("SELECT 1 FROM sqlite_schema WHERE name = 'meta'")?;
    if has_meta && let Some(row) = connection.query(VERSION_QUERY, &[])?.first() {
        return parse_version(row);
    }

    let has_other_tables = has_rows("SELECT 1 FROM sqlite_schema WHERE tbl_name <> 'meta'")?;
    if has_other_tables || (has_meta && has_rows("SELECT 1 FROM meta LIMIT 1")?) {
        return Err(StoreError::Other(anyhow!(
            "it has tables but no schema version, so it may belong to another program"
        )));
    }

    Ok(0)
}

/// Returns whether a write-ahead log has frames.
///
/// Fails if it has frames but an invalid header. No crash can cause that, because the header is synced before the
/// frames are written.
fn wal_has_frames(wal: &Path) -> io::Result<bool> {
    if file_length(wal)?.is_none_or(|length| length <= WAL_HEADER_BYTES) {
        return Ok(false);
    }

    let mut magic = [0; 4];
    File::open(wal)?.read_exact(&mut magic)?;
    if WAL_MAGIC.contains(&u32::from_be_bytes(magic)) {
        Ok(true)
    } else {
        Err(io::Error::new(ErrorKind::InvalidData, "not a write-ahead log"))
    }
}

/// Returns the length of a file, or `None` if it is missing.
fn file_length(path: &Path) -> io::Result<Option<u64>> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
