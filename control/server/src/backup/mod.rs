//! Writes and restores backups of the control server, for `hearsay server backup` and `hearsay server restore`. The
//! server may be running while a backup is written.
//!
//! A backup is a tar archive, compressed with gzip. Its first entry is [`MANIFEST_FILE`]. The other entries are the
//! files of the data folder. They include the database in SQLite format, even if the server uses PostgreSQL.

mod restore;
mod write;

use std::fs;
use std::path::Path;

use anyhow::{Result, bail};
use hearsay_control::model::time::Time;
use hearsay_service::folder::write_secret;
use tracing::warn;

use crate::files::last_backup::BackupManifest;
use crate::store::DatabaseLocation;
pub use restore::{RestoredAccess, restore};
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

/// Summary of a backup.
#[derive(Debug, Clone)]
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

/// Returns the database that the server last used with the data folder of `place`. Older releases did not record it.
fn last_database(place: &DatabaseLocation) -> Option<String> {
    let text = fs::read_to_string(place.data.join(LAST_DATABASE_FILE)).ok()?;
    let stored_label = text.trim();

    if place.had_label(stored_label) {
        return Some(database_label(place));
    }
    Some(stored_label.to_owned())
}

/// Records which database a starting server uses, so that a backup cannot copy an outdated database by mistake. Warns
/// if the database has changed.
pub(crate) fn record_database(place: &DatabaseLocation) -> Result<()> {
    let label = database_label(place);
    if let Some(last) = last_database(place).filter(|last| *last != label) {
        warn!(
            "this data folder was last used with the database {last}, and now with {place}. Hosts and jobs do not move \
             by themselves: `hearsay server backup` and `restore` move them"
        );
    }

    // An unchanged file is not written, so that a server can start on a full disk.
    let path = place.data.join(LAST_DATABASE_FILE);
    if !fs::read_to_string(&path).is_ok_and(|stored| stored.trim() == label) {
        write_secret(&path, &format!("{label}\n"))?;
    }
    Ok(())
}

/// Fails if a restore into this data folder was interrupted.
pub(crate) fn check_restore_complete(data: &Path) -> Result<()> {
    if data.join(UNFINISHED_MARKER).exists() {
        bail!(
            "a restore into {} did not finish: repeat `hearsay server restore`",
            data.display()
        );
    }
    Ok(())
}

#[cfg(all(test, feature = "postgres"))]
mod tests {
    use super::*;

    #[test]
    fn the_label_that_0_1_3_stored_for_a_password_with_an_at_sign_names_the_same_database() {
        let data = tempfile::tempdir().unwrap();
        let file = data.path().join(LAST_DATABASE_FILE);
        let url = "postgres://db/jobs?password=head@tail".to_owned();
        let place = DatabaseLocation::new(Some(url), data.path()).unwrap();

        fs::write(&file, "other/jobs\n").unwrap();
        assert_eq!(last_database(&place).unwrap(), "other/jobs");

        fs::write(&file, "tail\n").unwrap();
        assert_eq!(last_database(&place).unwrap(), "db:5432/jobs");
        fs::write(&file, "postgres://db/jobs\n").unwrap();
        assert_eq!(last_database(&place).unwrap(), "db:5432/jobs");

        record_database(&place).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "db:5432/jobs\n");
    }
}
