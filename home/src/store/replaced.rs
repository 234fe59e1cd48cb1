//! Keeps the entries that the settings of a module lose when the provider's copy of the settings replaces them. Each
//! loss is a file `settings.replaced-N` in the module's data folder, and nothing deletes these files.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::{fs, io};

use anyhow::Result;
use hearsay_home_core::model::settings::{REPLACED_MAX, ReplacedSettings};

use super::Store;
use crate::folder;

impl Store {
    /// Saves lost entries in a file, and returns its path.
    pub(crate) fn save_replaced(&self, replaced: &ReplacedSettings) -> Result<PathBuf> {
        folder::save_replaced(
            &self.folder,
            "settings",
            &format!("{:#}\n", serde_json::json!(replaced)),
        )
    }

    /// Returns the latest losses, newest first.
    pub(crate) fn load_replaced(&self) -> io::Result<Vec<ReplacedSettings>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
            let number = name
                .to_str()
                .and_then(|name| name.strip_prefix("settings.replaced-")?.parse::<u32>().ok());
            files.extend(number.map(|number| (Reverse(number), path)));
        }
        files.sort();

        let read = |(_, path): &(_, PathBuf)| {
            let parsed = fs::read(path).and_then(|json| Ok(serde_json::from_slice(&json)?));
            parsed.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
        };
        files.iter().take(REPLACED_MAX).map(read).collect()
    }
}
