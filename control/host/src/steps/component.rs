//! Gives access to the folder of a component.
//!
//! The layout within the agent's data folder is:
//!
//! ```text
//! components/
//!   .lock              held by the step that installs or restores
//!   .recovery          held as well if the agent began that step by itself
//!   .report            what the last step has to tell the author of its update
//!   .pending           the result of the last search for patches
//!   .transaction       says whether jobs have to wait for a package transaction
//!   .packages/         the files of the installed packages that updates have brought
//!   _patches/          the patches, like a component
//!   web/
//!     root/            HEARSAY_ROOT, which belongs to the hooks
//!     releases/        the stored versions
//!     left/            the files that hooks have written into deleted releases
//!     overwritten/     the files that a configuration has replaced
//!     state/           only the agent's user may enter
//!       TICKET.json    a record
//!       TICKET.units   the neighbours before that update
//!       health         the tracker's verdict
//!       drift          the things of a configuration that have changed
//!       restarts       the restart counters of the services at the last check
//!       changing       held by a step that found the component consistent
//!       downloads/
//!       output.log     output of daemons and recoveries
//! ```

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_base::atomic::sync_folder;
use hearsay_control::installer::{FORMAT, Record, Verdict};
use hearsay_control::model::release::check_folder_name;
use serde_json::Value;

use super::{cannot, lock, reserved};

/// The folder of one component. It need not exist yet.
#[derive(Debug, Clone)]
pub(super) struct ComponentFolder {
    path: PathBuf,
}

impl ComponentFolder {
    pub(super) fn new(data: &Path, name: &str) -> Self {
        Self::from_path(data.join("components").join(name))
    }

    pub(super) fn from_path(path: PathBuf) -> Self {
        Self { path }
    }

    /// Returns the components in the agent's folder, sorted by name.
    pub(super) fn all(data: &Path) -> io::Result<Vec<Self>> {
        let names = list_names(&data.join("components"))?;
        Ok(names
            .iter()
            .filter(|name| check_folder_name(name).is_ok())
            .map(|name| Self::new(data, name))
            .collect())
    }

    pub(super) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the agent's data folder.
    pub(super) fn data_folder(&self) -> &Path {
        self.path.ancestors().nth(2).unwrap_or(&self.path)
    }

    pub(super) fn root(&self) -> PathBuf {
        self.path.join("root")
    }

    pub(super) fn releases(&self) -> PathBuf {
        self.path.join("releases")
    }

    /// Returns the path of a file in the private folder `state`.
    pub(super) fn state_file(&self, name: &str) -> PathBuf {
        self.path.join("state").join(name)
    }

    /// Returns the path of the lock that a step holds while it installs or restores. All components share it.
    pub(super) fn agent_lock(&self) -> PathBuf {
        self.path.with_file_name(".lock")
    }

    /// Returns the path of the lock that a step also holds if the agent has started it without the server.
    pub(super) fn recovery_lock(&self) -> PathBuf {
        self.path.with_file_name(".recovery")
    }

    /// Returns the path of the lock that a step holds if it found this component consistent, which means that no
    /// earlier step was interrupted.
    pub(super) fn change_lock(&self) -> PathBuf {
        self.state_file("changing")
    }

    /// Creates the component's folders, lock files and health file in advance, so that later steps need no disk space
    /// for them.
    pub(super) fn create(&self) -> Result<()> {
        for folder in [
            self.data_folder().join("components"),
            self.path.clone(),
            self.root(),
            self.releases(),
        ] {
            create_folder(&folder, 0o755)?;
        }
        create_folder(&self.path.join("state"), 0o700)?;

        for file in [self.agent_lock(), self.recovery_lock(), self.change_lock()] {
            lock::open(&file)?;
        }
        if self.state_file("health").exists() {
            Ok(())
        } else {
            self.write_verdict(&Verdict::default())
        }
    }

    pub(super) fn records(&self) -> Result<Vec<Record>> {
        let folder = self.path.join("state");
        let names = list_names(&folder).with_context(cannot("read", &folder))?;
        let files = names.iter().filter(|name| name.ends_with(".json"));
        files
            .filter_map(|name| read_record(&folder.join(name)).transpose())
            .collect()
    }

    pub(super) fn write_record(&self, record: &Record) -> Result<()> {
        let path = self.record_file(record);
        reserved::write(&path, record).with_context(cannot("write", &path))
    }

    /// Deletes the record of an update, and its list of neighbours.
    pub(super) fn remove_record(&self, record: &Record) -> Result<()> {
        let path = self.record_file(record);
        let _ = reserved::remove(&self.neighbours_file(record));
        reserved::remove(&path).with_context(cannot("delete", &path))
    }

    /// Returns the path of the file that lists the neighbours before an update.
    pub(super) fn neighbours_file(&self, record: &Record) -> PathBuf {
        self.state_file(&format!("{}.units", record.ticket))
    }

    fn record_file(&self, record: &Record) -> PathBuf {
        self.state_file(&format!("{}.json", record.ticket))
    }

    /// Returns the result of the last health checks, or the default if its file is unreadable. The next check replaces
    /// such a file.
    pub(super) fn verdict(&self) -> Verdict {
        reserved::read(&self.state_file("health"))
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    pub(super) fn write_verdict(&self, verdict: &Verdict) -> Result<()> {
        let path = self.state_file("health");
        reserved::write(&path, verdict).with_context(cannot("write", &path))
    }
}

/// Reads the record of an update, or returns `None` if the file is missing. Fails if its format is too new.
fn read_record(path: &Path) -> Result<Option<Record>> {
    let unreadable = |error: String| anyhow!("cannot read {}: {error}. Repair it, or move it away", path.display());
    let Some(json) = reserved::read::<Value>(path).map_err(|error| unreadable(error.to_string()))? else {
        return Ok(None);
    };

    let format = json["format"].as_u64();
    if format.is_some_and(|format| format > FORMAT.into()) {
        bail!(
            "a newer version of Hearsay wrote {}: upgrade this agent",
            path.display()
        );
    }
    serde_json::from_value(json).map_err(|error| unreadable(error.to_string()))
}

/// Returns the sorted names in a folder. The list is empty if the folder is missing.
pub(super) fn list_names(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(Vec::new()),
        entries => entries?,
    };

    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

/// Creates a folder durably, with this mode regardless of the umask. An existing folder stays as it is.
pub(super) fn create_folder(path: &Path, mode: u32) -> Result<()> {
    let created = match DirBuilder::new().mode(mode).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
        created => created.and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode))),
    };
    created
        .and_then(|()| sync_folder(path.parent().unwrap_or(path)))
        .with_context(cannot("create", path))
}

/// Deletes a file, or a folder with all its content. A missing path is no error.
pub(super) fn delete(path: &Path) -> Result<()> {
    let deleted = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    };
    deleted.with_context(cannot("delete", path))
}
