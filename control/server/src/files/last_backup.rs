//! The manifest of a backup, and its copy in the data folder, from which the server learns of the backup.
//!
//! `hearsay server backup` is a process of its own, and only the server may write the database. So the command leaves
//! this file, and the server records the backup in its history.
//! Of several backups that were made while the server was stopped, it learns only of the last.

use std::fs;
use std::path::Path;

use hearsay_control::model::time::Time;
use serde::{Deserialize, Serialize};

/// The file in the data folder that has the manifest of the latest complete backup.
pub(crate) const LAST_BACKUP_FILE: &str = "last-backup";

/// The kind of the event that records a complete backup.
pub(crate) const SERVER_BACKED_UP: &str = "server.backed_up";

/// The description of a backup. Its JSON is a stored format.
#[derive(Serialize, Deserialize)]
pub(crate) struct BackupManifest {
    pub(crate) format: u32,
    pub(crate) created_at: Time,
    /// The number of the newest job in the backup.
    #[serde(default)]
    pub(crate) last_job: u64,
}

impl BackupManifest {
    /// Returns the manifest of the latest backup of a data folder, or `None` if there is no readable one.
    pub(crate) fn read_latest(data: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(data.join(LAST_BACKUP_FILE)).ok()?).ok()
    }

    /// Describes the backup for the server's history.
    pub(crate) fn describe(&self) -> String {
        match self.last_job {
            0 => format!("the backup of {}, without jobs", self.created_at),
            last_job => format!("the backup of {}, with the jobs up to {last_job}", self.created_at),
        }
    }
}
