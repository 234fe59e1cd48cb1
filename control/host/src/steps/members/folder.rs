//! The files of a member, inside the agent's data folder.
//!
//! ```text
//! services/zk/
//!   .archives/HASH/   the unpacked stacks and packages, which all roles share
//!   server/           one member, named after the role in which it joined
//!     storage/        HEARSAY_STORAGE, which is never deleted
//!     root/           HEARSAY_ROOT, for other files of the scripts
//!     rescue/         HEARSAY_RESCUE, during a step that runs rescue.sh
//!     config/HASH/    HEARSAY_CONFIG of each release
//!     state/          only the agent's user may enter
//!       record.json
//!       health        the last verdict
//!       mark          what a Redis member has reached since its start
//!       secrets/HASH  the env file of each release, beside `HASH-named` with its named secrets
//!       lock          held by a step
//!       environment   the variables of the unit
//!       running       without systemd: held by the supervisor of run.sh, beside `exit` and `output.log`
//!       command       without systemd: identifies the process of run.sh
//! ```

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::text;
use hearsay_control::services::member::{FORMAT, Record, Release, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::processes::boot_identity;
use crate::steps::component::{create_folder, delete, list_names};
use crate::steps::kind::short_digest;
// `reserved` reads and writes JSON files that can be replaced even on a full disk.
use crate::steps::{cannot, reserved};

const RECORD_FILE: &str = "record.json";

/// The content of the file `health`.
#[derive(Serialize, Deserialize)]
struct SavedVerdict {
    /// Identifies the boot in which the checks ran. A member that was healthy before a crash may not have come back.
    boot: Option<String>,
    #[serde(flatten)]
    verdict: Verdict,
}

/// The folder of one member, `services/SERVICE/ROLE`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MemberFolder {
    path: PathBuf,
}

/// Returns whether an entry of a storage belongs to the member. `lost+found` does not, and may be there because the
/// storage can be a file system of its own. Folders of data that was set aside do not either.
pub(super) fn is_data(name: &str) -> bool {
    name != "lost+found" && !name.starts_with("set-aside-")
}

/// Returns the last part of a path.
fn last_component(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

impl MemberFolder {
    pub(super) fn new(data: &Path, service: &str, role: &str) -> Self {
        Self::from_path(data.join("services").join(service).join(role))
    }

    pub(super) fn from_path(path: PathBuf) -> Self {
        Self { path }
    }

    /// Returns all members in the agent's data folder. A folder without a record, such as the storage that a removed
    /// service has left, is not a member.
    pub(super) fn all(data: &Path) -> Vec<Self> {
        // The check skips folders such as `.archives`. Its empty argument would only name the thing in an error.
        let names = |folder: &Path| {
            list_names(folder)
                .unwrap_or_default()
                .into_iter()
                .filter(|name| text::check_name("", name).is_ok())
        };

        let services = data.join("services");
        let members_of =
            |service: String| names(&services.join(&service)).map(move |role| Self::new(data, &service, &role));
        names(&services).flat_map(members_of).filter(Self::has_record).collect()
    }

    /// Returns the folders of all roles of this member's service on this host, including its own and those that a
    /// removed service has left.
    pub(super) fn siblings(&self) -> Vec<Self> {
        let roles = list_names(self.ancestor(1)).unwrap_or_default().into_iter();
        let roles = roles.filter(|name| text::check_name("", name).is_ok());
        roles
            .map(|role| Self::from_path(self.path.with_file_name(role)))
            .collect()
    }

    pub(super) fn has_record(&self) -> bool {
        self.state_file(RECORD_FILE).exists()
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the role in which the member joined, which is the name of its folder.
    pub(super) fn role(&self) -> &str {
        last_component(&self.path)
    }

    /// Returns the member's role in a release, which a promotion may have changed.
    pub(super) fn role_in<'a>(&'a self, release: &'a Release) -> &'a str {
        release.role.as_deref().unwrap_or(self.role())
    }

    /// Returns the role that the member has, or is about to get.
    pub(super) fn present_role(&self) -> String {
        let record = self.record().unwrap_or_default();
        let release = record
            .current
            .as_ref()
            .or(record.prepared.as_ref().map(|(_, release)| release));
        release.map_or(self.role(), |release| self.role_in(release)).to_owned()
    }

    pub(super) fn service(&self) -> &str {
        last_component(self.ancestor(1))
    }

    /// Returns the agent's data folder.
    pub(super) fn data(&self) -> &Path {
        self.ancestor(3)
    }

    /// Returns the folder that is `levels` levels above the member's folder.
    fn ancestor(&self, levels: usize) -> &Path {
        self.path.ancestors().nth(levels).unwrap_or(&self.path)
    }

    /// Returns whether the agent is a host of `hearsay demo`, which must not change the machine that it runs on.
    pub(super) fn is_in_demo(&self) -> bool {
        last_component(self.ancestor(4)) == "demo" && self.ancestor(4).join("ports").exists()
    }

    pub(super) fn storage(&self) -> PathBuf {
        self.path.join("storage")
    }

    /// Returns whether the storage has data. Side files do not count, since a start or a check writes them anew.
    pub(super) fn has_data(&self) -> Result<bool> {
        let storage = self.storage();
        let mut entries = match fs::read_dir(&storage) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            entries => entries.with_context(cannot("read", &storage))?,
        };

        // `myid` is ZooKeeper's.
        let counts = |name: &str| is_data(name) && !super::redis::is_side_file(name) && name != "myid";
        // An entry that cannot be read may be data.
        Ok(entries.any(|entry| entry.map_or(true, |entry| counts(&entry.file_name().to_string_lossy()))))
    }

    /// Returns the folder in which `rescue.sh` provides its files.
    pub(super) fn rescue(&self) -> PathBuf {
        self.path.join("rescue")
    }

    pub(super) fn root(&self) -> PathBuf {
        self.path.join("root")
    }

    /// Returns the folder with the rendered configuration files of a release.
    pub(super) fn config(&self, release: &Release) -> PathBuf {
        self.path.join("config").join(short_digest(&release.fingerprint))
    }

    /// Returns the folder into which a stack or a package is unpacked.
    pub(super) fn archive(&self, artifact: &Digest) -> PathBuf {
        self.archives().join(short_digest(artifact))
    }

    pub(super) fn archives(&self) -> PathBuf {
        self.path.with_file_name(".archives")
    }

    /// Returns the folder with the role's scripts.
    pub(super) fn scripts(&self, release: &Release) -> PathBuf {
        self.archive(&release.stack).join(self.role_in(release))
    }

    /// Returns the path of a file in `state`, the folder that only the agent uses.
    pub(super) fn state_file(&self, name: &str) -> PathBuf {
        self.path.join("state").join(name)
    }

    pub(super) fn lock_file(&self) -> PathBuf {
        self.state_file("lock")
    }

    /// Creates the folders that all roles of the service share.
    pub(super) fn create_shared(&self) -> Result<()> {
        [self.ancestor(2), self.ancestor(1), &self.archives()]
            .into_iter()
            .try_for_each(|folder| create_folder(folder, 0o755))
    }

    pub(super) fn create(&self) -> Result<()> {
        self.create_shared()?;
        create_folder(&self.path, 0o755)?;
        create_folder(&self.path.join("config"), 0o755)?;
        create_folder(&self.storage(), 0o750)?;
        create_folder(&self.root(), 0o750)?;
        create_folder(&self.path.join("state"), 0o700)
    }

    /// Reads the member's record. Returns an empty record if the member has none yet.
    pub(super) fn record(&self) -> Result<Record> {
        let path = self.state_file(RECORD_FILE);
        let unreadable = |error| anyhow!("cannot read {}: {error}. Repair it, or move it away", path.display());

        let Some(json) = reserved::read::<Value>(&path).map_err(unreadable)? else {
            let mut record = Record::default();
            record.format = FORMAT;
            return Ok(record);
        };

        let format = json["format"].as_u64();
        if format.is_some_and(|format| format > FORMAT.into()) {
            bail!(
                "a newer version of Hearsay wrote {}: upgrade this agent",
                path.display()
            );
        }
        serde_json::from_value(json).map_err(|error| unreadable(error.into()))
    }

    /// Saves the member's record, with the format version that its content requires.
    pub(super) fn write_record(&self, record: &Record) -> Result<()> {
        let path = self.state_file(RECORD_FILE);
        let mut record = record.clone();
        record.format = FORMAT;
        reserved::write(&path, &record).with_context(cannot("write", &path))
    }

    /// Returns the verdict of the last health check since this machine has booted. Without one, or if the file is
    /// unreadable, that is the default verdict, and the next check replaces the file.
    pub(super) fn verdict(&self) -> Verdict {
        let saved: Option<SavedVerdict> = reserved::read(&self.state_file("health")).ok().flatten();
        saved
            .filter(|saved| saved.boot == boot_identity().ok())
            .map_or_default(|saved| saved.verdict)
    }

    pub(super) fn write_verdict(&self, verdict: &Verdict) -> Result<()> {
        let path = self.state_file("health");
        let saved = SavedVerdict {
            boot: boot_identity().ok(),
            verdict: verdict.clone(),
        };
        reserved::write(&path, &saved).with_context(cannot("write", &path))
    }

    /// Deletes all of the member's files but its storage (the folder with its data), and returns the path at which the
    /// storage then is.
    ///
    /// If the record says that `init.sh` did not finish, it stays too, because the storage may be only half
    /// initialised.
    pub(super) fn remove(&self) -> Result<PathBuf> {
        let renamed = Self::from_path(self.path.with_file_name(self.present_role()));

        if !self.record()?.is_initialising {
            delete(&self.path.join("state"))?;
        }
        delete(&self.root())?;
        delete(&self.rescue())?;
        delete(&self.path.join("config"))?;
        self.prune()?;

        // `remove_dir` fails for a folder that is not empty, and such a folder is meant to stay.
        for folder in [&self.storage(), &self.path, &self.archives(), self.ancestor(1)] {
            let _ = fs::remove_dir(folder);
        }

        // If the service is added again, it looks for the storage under the member's last role, so the folder of a
        // promoted member is renamed. A mount point has to stay where it is.
        let may_move = *self != renamed && !self.has_mounted_storage();
        if may_move
            && self.storage().exists()
            && !renamed.has_record()
            && renamed.path.exists()
            && !renamed.has_mounted_storage()
        {
            // An earlier service has left older data under the new name, which an `add` would mistake for this
            // member's. That data moves into a new folder `set-aside-N` inside this member's storage.
            let aside = super::redis::set_aside(&self.storage(), &[]);
            let moved = aside.and_then(|aside| fs::rename(&renamed.path, aside.join(renamed.role())));
            moved.with_context(cannot("set aside", &renamed.path))?;
        }

        let has_moved = may_move && !renamed.path.exists() && fs::rename(&self.path, &renamed.path).is_ok();
        Ok(if has_moved { renamed.storage() } else { self.storage() })
    }

    /// Returns whether the storage is a mount point, that is, on another device than the member's folder.
    fn has_mounted_storage(&self) -> bool {
        let [storage, parent] = [&self.storage(), &self.path].map(|path| fs::symlink_metadata(path).ok());
        storage
            .zip(parent)
            .is_some_and(|(storage, parent)| storage.dev() != parent.dev())
    }

    /// Deletes the copies of secrets, the rendered configuration files and the archives that no record of the service
    /// needs.
    pub(super) fn prune(&self) -> Result<()> {
        super::secrets::prune(self, &self.record()?)?;

        let mut needed = Vec::new();
        for member in Self::all(self.data())
            .iter()
            .filter(|member| member.service() == self.service())
        {
            for release in member.record()?.releases() {
                let archives = release
                    .package
                    .iter()
                    .chain([&release.stack])
                    .map(|artifact| member.archive(artifact));
                needed.extend(archives.chain([member.config(release)]));
            }
        }

        for folder in [self.archives(), self.path.join("config")] {
            let paths = list_names(&folder)
                .with_context(cannot("read", &folder))?
                .into_iter()
                .map(|name| folder.join(name));
            for path in paths.filter(|path| !needed.contains(path)) {
                // Rename first, so that an interrupted deletion leaves no incomplete folder under a valid name.
                let trash = path.with_extension("old");
                fs::rename(&path, &trash).with_context(cannot("delete", &path))?;
                delete(&trash)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_does_not_outlast_a_reboot() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("state")).unwrap();
        let folder = MemberFolder::from_path(data.path().to_owned());

        let verdict = Verdict::certain(&Record::default(), Ok("the primary"));
        folder.write_verdict(&verdict).unwrap();
        assert_eq!(folder.verdict(), verdict);

        let earlier = SavedVerdict { boot: Some("an earlier boot".to_owned()), verdict };
        reserved::write(&folder.state_file("health"), &earlier).unwrap();
        assert_eq!(folder.verdict(), Verdict::default());
    }
}
