//! Keeps the files of one update of a configuration, in the component's folder:
//!
//! ```text
//! releases/TICKET/configuration/   only the agent's user may enter
//!   secrets                        the values that are masked in logs
//!   contents                       the new contents, unless the host had them all
//!   journal                        what the update may have changed
//!   folders                        the folders that it may have created
//!   old/PATH                       what was at a path that it changes; nothing if the path was free
//! overwritten/TICKET/PATH          content that no update had written, and that one has replaced; it is never deleted
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use hearsay_control::configuration::Journal;
use hearsay_control::model::configuration::{Content, Delivery};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::Ticket;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::file::managed;
use crate::mask::mask_text;
use crate::steps::component::{ComponentFolder, create_folder, list_names};
use crate::steps::{cannot, reserved};

const FOLDER_NAME: &str = "configuration";
const SECRETS_FILE: &str = "secrets";

pub(super) struct Store {
    folder: PathBuf,
    /// The folder `overwritten/TICKET`.
    overwritten: PathBuf,
}

impl Store {
    pub(super) fn new(component: &ComponentFolder, ticket: &Ticket) -> Self {
        Self {
            folder: component.releases().join(ticket.as_str()).join(FOLDER_NAME),
            overwritten: component.path().join("overwritten").join(ticket.as_str()),
        }
    }

    /// Creates the store. The contents are not needed if the host `is_identical` to the manifest.
    pub(super) fn create(&self, delivery: &Delivery, is_identical: bool) -> Result<()> {
        create_folder(hearsay_base::atomic::folder_of(&self.folder), 0o755)?;
        create_folder(&self.folder, 0o700)?;

        if !delivery.secrets.is_empty() {
            self.write_once(SECRETS_FILE, &delivery.secrets)?;
        }
        if !is_identical {
            self.write_once("contents", &delivery.contents)?;
        }
        Ok(())
    }

    pub(super) fn exists(&self) -> bool {
        self.folder.exists()
    }

    pub(super) fn contents(&self) -> Result<BTreeMap<Digest, Content>> {
        self.read("contents")?.context("the new files are not stored")
    }

    pub(super) fn journal(&self) -> Result<Option<Journal>> {
        self.read("journal")
    }

    pub(super) fn write_journal(&self, journal: &Journal) -> Result<()> {
        let path = self.folder.join("journal");
        reserved::write(&path, journal).with_context(cannot("write", &path))
    }

    /// Saves what is at these paths, and which of the folders above them are missing.
    pub(super) fn save(&self, paths: &[String]) -> Result<()> {
        let missing = paths.iter().flat_map(|path| managed::missing_folders(Path::new(path)));
        self.write_once("folders", &BTreeSet::from_iter(missing))?;

        for path in paths.iter().map(Path::new) {
            if managed::metadata(path).with_context(cannot("read", path))?.is_some() {
                managed::copy(path, &self.old_copy(path)).with_context(cannot("keep a copy of", path))?;
            }
        }
        Ok(())
    }

    /// Returns the digest of what was saved of a path.
    pub(super) fn old_digest(&self, path: &Path) -> Result<Option<Digest>> {
        let copy = self.old_copy(path);
        managed::digest(&copy).with_context(cannot("read", &copy))
    }

    /// Brings back what was saved of a path. If it was free, the new folders above it go too, once they are empty.
    pub(super) fn restore(&self, path: &Path) -> Result<()> {
        if self.old_digest(path)?.is_some() {
            return managed::copy(&self.old_copy(path), path).with_context(cannot("bring back", path));
        }

        managed::remove(path).with_context(cannot("remove", path))?;
        let created: BTreeSet<PathBuf> = self.read("folders")?.unwrap_or_default();
        for folder in path.ancestors().skip(1).take_while(|folder| created.contains(*folder)) {
            let _ = fs::remove_dir(folder);
        }
        Ok(())
    }

    /// Copies what is at a path into the folder `overwritten`, and returns the copy. An earlier copy stays.
    pub(super) fn keep_overwritten(&self, path: &Path) -> Result<PathBuf> {
        create_folder(hearsay_base::atomic::folder_of(&self.overwritten), 0o700)?;

        let mut copy = below(&self.overwritten, path);
        while copy.symlink_metadata().is_ok() {
            copy.add_extension("later");
        }
        managed::copy(path, &copy).with_context(cannot("keep a copy of", path))?;
        Ok(copy)
    }

    fn old_copy(&self, path: &Path) -> PathBuf {
        below(&self.folder.join("old"), path)
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let path = self.folder.join(name);
        reserved::read(&path).with_context(cannot("read", &path))
    }

    fn write_once(&self, name: &str, value: &impl Serialize) -> Result<()> {
        let path = self.folder.join(name);
        hearsay_base::atomic::write(&path, &serde_json::to_vec(value)?).with_context(cannot("write", &path))
    }
}

/// Returns the place of an absolute path in a folder that mirrors the root.
fn below(folder: &Path, path: &Path) -> PathBuf {
    folder.join(path.strip_prefix("/").unwrap_or(path))
}

/// Returns the values of the secrets in the stored updates of the component `name`. A check may print a line of the new
/// files, or of the old ones.
pub(crate) fn secret_values(data: &Path, name: &str) -> Vec<String> {
    let releases = ComponentFolder::new(data, name).releases();
    let read = |ticket: &String| -> Option<Vec<String>> {
        reserved::read(&releases.join(ticket).join(FOLDER_NAME).join(SECRETS_FILE)).ok()?
    };

    let tickets = list_names(&releases).unwrap_or_default();
    tickets.iter().filter_map(read).flatten().collect()
}

/// Returns an error whose text has none of these secrets.
pub(super) fn without_secrets(component: &ComponentFolder, error: &anyhow::Error) -> anyhow::Error {
    let secrets = secret_values(component.data_folder(), &component.name());
    anyhow!(mask_text(format!("{error:#}"), &secrets))
}
