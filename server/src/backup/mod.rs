//! Backups of a server that may be running.
//!
//! A backup is a tar archive, compressed with gzip. Its first entry is [`MANIFEST`]. The others are the files of the
//! data folder, with an SQLite database whatever kind the server uses.

mod restore;
mod write;

use std::fs;
use std::path::Path;

use control::model::time::Time;
use serde::{Deserialize, Serialize};
use server_base::folder::write_secret;
use tracing::warn;

use crate::Error;
use crate::store::Place;
pub use restore::restore;
pub use write::back_up;

const MANIFEST: &str = "hearsay-backup.json";

/// Version of the archive. The database in it has its own.
const FORMAT: u32 = 1;

/// File in the data folder that names its database, without a password.
const DATABASE_NOTE: &str = "last-database";

/// Its content for the SQLite database in the folder, wherever that is moved.
const OWN_DATABASE: &str = "hearsay.db";

/// File in the data folder that is there until a restore is complete.
const UNFINISHED: &str = "restore-unfinished";

#[derive(Serialize, Deserialize)]
struct Manifest {
    format: u32,
    created_at: Time,
    #[serde(default)]
    last_job: u64,
}

/// Summary of a backup.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Backup {
    /// Time at which its database was read.
    pub created_at: Time,
    /// The database that was read or filled, without a password.
    pub database: String,
    /// Number of its hosts.
    pub hosts: u64,
    /// Number of its newest job.
    pub last_job: u64,
    /// Number of its files beside the database.
    pub files: u64,
    /// Warnings for the user.
    pub warnings: Vec<String>,
}

fn note(place: &Place) -> String {
    if place.is_sqlite() { OWN_DATABASE.to_owned() } else { place.to_string() }
}

/// Returns the database that the server of a folder has used last. Older releases did not note it.
fn last_database(data: &Path) -> Option<String> {
    fs::read_to_string(data.join(DATABASE_NOTE)).ok().map(|text| text.trim().to_owned())
}

/// Notes the database of a server that starts, so that no backup takes a stale one for it.
pub(crate) fn note_database(place: &Place) -> Result<(), Error> {
    match last_database(&place.data) {
        Some(last) if last == note(place) => return Ok(()),
        Some(last) => warn!(
            "this data folder was last used with the database {last}, and now with {place}. Hosts and jobs do not move \
             by themselves: `hearsay server backup` and `restore` move them"
        ),
        None => {}
    }
    Ok(write_secret(&place.data.join(DATABASE_NOTE), &format!("{}\n", note(place)))?)
}

/// Refuses a folder that a restore has filled only in part.
pub(crate) fn check_complete(data: &Path) -> Result<(), Error> {
    if data.join(UNFINISHED).exists() {
        return Err(Error(format!(
            "a restore into {} did not finish: repeat `hearsay server restore`",
            data.display()
        )));
    }
    Ok(())
}
