//! Writes and restores backups of the control server, for `hearsay server backup` and `hearsay server restore`. The
//! server may be running while a backup is written.
//!
//! A backup is a tar archive, compressed with gzip. Its first entry is [`MANIFEST_FILE`]. The other entries are the
//! files of the data folder. They include the database in SQLite format, even if the server uses PostgreSQL.

mod restore;
mod write;

use std::fs;
use std::path::Path;

use control::model::time::Time;
use serde::{Deserialize, Serialize};
use server_base::folder::write_secret;
use tracing::warn;

use crate::error::Error;
use crate::store::DatabaseLocation;
pub use restore::restore;
pub use write::back_up;

const MANIFEST_FILE: &str = "hearsay-backup.json";

/// The version of the archive format. The database in the archive has a version of its own.
const FORMAT_VERSION: u32 = 1;

/// The file in the data folder that records which database the server last used. It contains no password.
const LAST_DATABASE_FILE: &str = "last-database";

/// The file name of the SQLite database in the data folder. `LAST_DATABASE_FILE` holds this name instead of a path, so
/// that it stays valid when the folder is moved.
const SQLITE_FILE: &str = "hearsay.db";

/// The marker file that exists in the data folder until a restore is complete.
const UNFINISHED_MARKER: &str = "restore-unfinished";

#[derive(Serialize, Deserialize)]
struct BackupManifest {
    format: u32,
    created_at: Time,
    /// The number of the newest job in the backup.
    #[serde(default)]
    last_job: u64,
}

/// Summary of a backup.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Backup {
    /// The time at which the database was read for the backup.
    pub created_at: Time,
    /// The database that was backed up or restored into, without a password.
    pub database: String,
    /// The number of hosts in the backup.
    pub hosts: u64,
    /// The number of the newest job in the backup.
    pub last_job: u64,
    /// The number of files in the backup, not counting the database.
    pub files: u64,
    /// Warnings for the user.
    pub warnings: Vec<String>,
}

/// Returns the text that identifies a database in the file `LAST_DATABASE_FILE`.
fn database_label(place: &DatabaseLocation) -> String {
    if place.is_sqlite() {
        SQLITE_FILE.to_owned()
    } else {
        place.to_string()
    }
}

/// Returns the database that the server last used with this data folder. Older releases did not record it.
fn last_database(data: &Path) -> Option<String> {
    fs::read_to_string(data.join(LAST_DATABASE_FILE))
        .ok()
        .map(|text| text.trim().to_owned())
}

/// Records which database a starting server uses, so that a backup cannot copy an outdated database by mistake. Warns
/// if the database has changed.
pub(crate) fn record_database(place: &DatabaseLocation) -> Result<(), Error> {
    match last_database(&place.data) {
        Some(last) if last == database_label(place) => return Ok(()),
        Some(last) => warn!(
            "this data folder was last used with the database {last}, and now with {place}. Hosts and jobs do not move \
             by themselves: `hearsay server backup` and `restore` move them"
        ),
        None => {}
    }

    let line = format!("{}\n", database_label(place));
    write_secret(&place.data.join(LAST_DATABASE_FILE), &line)?;
    Ok(())
}

/// Fails if a restore into this data folder was interrupted.
pub(crate) fn check_restore_complete(data: &Path) -> Result<(), Error> {
    if data.join(UNFINISHED_MARKER).exists() {
        return Err(Error(format!(
            "a restore into {} did not finish: repeat `hearsay server restore`",
            data.display()
        )));
    }
    Ok(())
}
