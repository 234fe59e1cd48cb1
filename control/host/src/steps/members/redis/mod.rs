//! Keeps the primary of a Redis service from erasing newer data on its replicas. This module reads each member's files
//! and state, and `hearsay_control::services::lineage` compares them.
//!
//! A primary is *rewound* if its files are older than what it has written. Its snapshot is *foreign* if its log does
//! not cover it.
//!
//! This code is in the agent and not in the stack's scripts, because a service keeps the version of the stack that it
//! was added with.

mod files;
mod info;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::model::step::service::ServiceStep;
use hearsay_control::services::OldData;
use hearsay_control::services::lineage::{Extent, Look, Mark, Note, Since, VARIABLE};
use hearsay_control::services::member::{Release, Site as _};

use super::folder::MemberFolder;
use super::host_name;
use super::site::MemberSite;
use crate::steps::component::delete;
use crate::steps::{cannot, reserved};
use files::NOTE_FILE;
pub(super) use files::set_aside;

/// The name of the file in the member's state folder that stores its `Mark`.
const MARK_FILE: &str = "mark";

/// The state of a Redis member at one moment.
pub(super) struct RedisState {
    folder: MemberFolder,
    /// The member's files and, if it is running, its response to `INFO`.
    observed: Look,
    /// The replication history of the data, which is saved inside the storage.
    note: Note,
    /// The furthest that the log has reached since an operation started the member, and whether a replica was promoted
    /// by hand. It is saved outside the storage, so restoring the storage does not change it.
    mark: Mark,
}

/// Returns whether a release uses the built-in Redis stack, or a copy of that stack that keeps its data in the same
/// files.
pub(super) fn is_redis(folder: &MemberFolder, release: &Release) -> bool {
    let config = fs::read_to_string(folder.config(release).join("redis.conf")).unwrap_or_default();
    let has_setting = |prefix: &str| config.lines().any(|line| line.starts_with(prefix));
    matches!(folder.role(), "primary" | "replica")
        && folder.archive(&release.stack).join("redis.sh").exists()
        && has_setting("appendonly yes")
        && !["appendfilename", "appenddirname", "dbfilename"]
            .into_iter()
            .any(has_setting)
}

/// Returns whether a file in the storage holds no Redis keys. Such files are the note with the replication history, and
/// the list of users that the built-in stack saves.
pub(super) fn is_side_file(name: &str) -> bool {
    name.starts_with(NOTE_FILE) || name.starts_with("hearsay-users.")
}

impl RedisState {
    /// Reads the member's files, and queries its server if `is_running` is true.
    pub(super) fn read(folder: &MemberFolder, is_running: bool) -> Result<Self> {
        let storage = folder.storage();
        let is_primary = folder.present_role() == "primary";
        let note = files::read_note(&storage).with_context(cannot("read", &storage))?;
        // `reserved` handles JSON files that can be replaced even on a full disk.
        let mark = reserved::read(&folder.state_file(MARK_FILE))
            .ok()
            .flatten()
            .unwrap_or_default();

        let query = || {
            is_running
                .then(|| info::query_server(&folder.root().join("redis.conf")))
                .flatten()
        };
        // A replica is queried before its files are read, and a primary afterwards. In this order, writes between the
        // two readings never make a replica seem ahead.
        let queried_early = (!is_primary).then(query);
        let files = files::summarise(&storage).with_context(cannot("read", &storage))?;
        let look = Look {
            is_primary,
            is_running,
            files,
            live: queried_early.unwrap_or_else(query),
        };

        Ok(Self { folder: folder.clone(), observed: look, note, mark })
    }

    /// Saves a note in the storage, after syncing the log that it describes. Does nothing if the note is unchanged, or
    /// if there is no log.
    fn save_note(&self, note: &Note) -> Result<()> {
        if *note == self.note || note.log.is_none() {
            return Ok(());
        }

        let storage = self.folder.storage();
        files::sync_log(&storage)
            .and_then(|()| files::write_note(&storage, note))
            .with_context(cannot("write in", &storage))
    }

    /// Saves the replication position of a member that is running, or has just stopped. Saves nothing for a primary
    /// whose files have gone back to an older state.
    pub(super) fn save_position(&self, has_stopped: bool) -> Result<()> {
        if self.mark.is_rewound(&self.observed) {
            return Ok(());
        }

        let mut note = self.note.after(&self.observed);
        // `since` says which writes may follow the note: none after a stop. `Unlogged` stays, because it says that the
        // log was switched off and may lack writes.
        if has_stopped && note.since != Since::Unlogged {
            note.since = Since::Stopped;
        }
        self.save_note(&note)?;

        let mark = self.mark.after(&self.observed);
        let path = self.folder.state_file(MARK_FILE);
        if mark == self.mark {
            Ok(())
        } else {
            reserved::write(&path, &mark).with_context(cannot("write", &path))
        }
    }

    /// Sets aside a snapshot that somebody has restored while the server was running, because the server overwrites it
    /// as it exits.
    pub(super) fn before_stop(&self, site: &mut MemberSite) -> Result<()> {
        let is_replaced = self.mark.is_rewound(&self.observed) && self.observed.files.snapshot.is_some();
        if is_replaced || self.note.has_foreign_snapshot(&self.observed) {
            self.set_aside(site, &[files::SNAPSHOT_FILE])?;
        }
        Ok(())
    }

    /// Prepares the storage for a start: records the files as they are now, and arranges for Redis to load a restored
    /// snapshot.
    pub(super) fn before_start(&self, site: &mut MemberSite) -> Result<()> {
        let storage = self.folder.storage();
        let mut note = Note {
            since: Since::Unknown,
            ..self.note.after(&self.observed)
        };

        if self.note.has_foreign_snapshot(&self.observed) {
            self.set_aside(site, &[files::SNAPSHOT_FILE])?;
        }

        if self.observed.files.log.is_none() {
            delete(&storage.join(NOTE_FILE))?;
        }
        if self.observed.files.log.is_none() && self.observed.files.snapshot.is_some() {
            site.say(&format!("loading the snapshot {}", files::SNAPSHOT_FILE));
            files::adopt_snapshot(&storage).with_context(cannot("load", &storage.join(files::SNAPSHOT_FILE)))?;
            note.log = files::summarise(&storage).with_context(cannot("read", &storage))?.log;
        }

        // A failure to save the note is only a warning, so that Redis also starts on a full disk.
        self.save_note(&note)
            .unwrap_or_else(|error| site.say(&format!("warning: {error:#}")));
        delete(&self.folder.state_file(MARK_FILE))
    }

    /// Fails if it is unsafe to start this member without first comparing its data with that of the other members.
    pub(super) fn check_safe_to_start(&self) -> Result<()> {
        let remedy = format!("`hearsay service start {}` compares the members", self.folder.service());
        if self.mark.is_rewound(&self.observed) {
            bail!("this primary has lost data, and would erase it on its replicas: {remedy}");
        }
        if self.mark.after(&self.observed).is_promoted {
            bail!("this replica was promoted, and the primary would erase its data: {remedy}");
        }

        self.check_snapshot()
    }

    /// Fails if the primary has a snapshot that Redis would ignore and overwrite.
    fn check_snapshot(&self) -> Result<()> {
        let storage = self.folder.storage();
        let files = &self.observed.files;
        let runs_without_log = self.observed.is_primary && self.observed.live.is_some() && files.log.is_none();
        let is_ignored =
            self.note.has_foreign_snapshot(&self.observed) || (runs_without_log && files.snapshot.is_some());
        if !is_ignored {
            return Ok(());
        }

        Err(anyhow!(
            "Redis would ignore and overwrite dump.rdb in {}, which is the newest data if appendonly was switched \
             off. To load it, stop the service, and move all other files there to a safe place. To go on without it, \
             move it away",
            storage.display()
        ))
    }

    /// Writes the primary's extent (how far its data goes) to the file `result`, from which the replicas get it. Fails
    /// if the primary's data may be incomplete and a replica cannot be compared with it.
    pub(super) fn survey(&self, site: &mut MemberSite, step: &ServiceStep, result: &Path) -> Result<()> {
        self.check_snapshot()?;
        let extent = self.note.extent(&self.observed, &self.mark);
        self.check_former_role(site, step, &extent)?;

        let is_new = self.observed.files.log.is_none() || self.folder.record()?.current.is_none();
        // `unasked` has the hosts whose replicas can neither compare their data nor set it aside.
        if let Some(host) = step.unasked.first()
            && (is_new || self.mark.is_rewound(&self.observed))
        {
            bail!(
                "this primary's storage is new, empty or restored, and the replica on {host} may have newer data: \
                 connect an up-to-date agent there, or stop its Redis and run `hearsay host rm {host}`"
            );
        }

        if self.observed.is_running {
            let has_stopped = false;
            self.save_position(has_stopped)
                .unwrap_or_else(|error| site.say(&format!("warning: {error:#}")));
        }
        fs::write(result, serde_json::json!(extent).to_string()).with_context(cannot("write", result))
    }

    /// Fails if the primary would erase data of this replica. With `--accept-loss`, it sets the replica's files aside
    /// instead.
    pub(super) fn compare(&self, site: &mut MemberSite, step: &ServiceStep) -> Result<()> {
        // The result of the primary's survey arrives in an environment variable.
        let primary: Option<Extent> = std::env::var(VARIABLE)
            .ok()
            .and_then(|json| serde_json::from_str(&json).ok());
        if let Some(primary) = &primary {
            self.check_former_role(site, step, primary)?;
        }

        let local_extent = self.note.extent(&self.observed, &self.mark);
        let mut record = self.folder.record()?;
        let is_follower = record.current.is_some() && !self.mark.after(&self.observed).is_promoted;
        let problem = match primary {
            Some(primary) if primary.covers(&local_extent) => return Ok(()),
            Some(Extent { has_data: true, .. }) => {
                "has newer data than the primary, or data of unknown age, which the primary would erase"
            }
            Some(_) => "has data, which the empty primary would erase",
            None if is_follower || !local_extent.has_data => return Ok(()),
            None => "has data of its own, and the primary's agent is absent, and cannot compare it",
        };

        if !step.manner.accept_loss {
            let (host, service) = (host_name(), self.folder.service());
            let remedy = if record.current.is_some() {
                format!("run `hearsay service promote {service} {host}`")
            } else {
                format!(
                    "give {host} the role primary, and copy in the files of {}",
                    self.folder.storage().display()
                )
            };
            bail!(
                "the replica on {host} {problem}. To keep the replica's data, {remedy}. --accept-loss sets it aside, \
                 and uses the primary's"
            );
        }

        site.stop()?;
        record.has_data = false;
        site.write(&record)?;
        self.set_aside(site, &files::DATA_FILES)?;
        if self.observed.is_running
            && let Some(release) = &record.current
        {
            site.start(release)?;
        }
        Ok(())
    }

    /// Refuses a new member if a removed service has left data on this host under the other role, and the primary lacks
    /// that data. If the user has given that up, it only logs where the data is.
    fn check_former_role(&self, site: &mut MemberSite, step: &ServiceStep, primary: &Extent) -> Result<()> {
        let role = if self.observed.is_primary { "replica" } else { "primary" };
        let other = MemberFolder::new(self.folder.data(), self.folder.service(), role);
        let storage = other.storage();
        if self.folder.record()?.current.is_some() || other.record()?.prepared.is_some() {
            return Ok(());
        }

        let is_running = false;
        let former = Self::read(&other, is_running)?;
        if primary.covers(&former.note.extent(&former.observed, &former.mark)) {
            return Ok(());
        }

        let problem = format!(
            "the former {role} on {} has data that the primary lacks, in {}",
            host_name(),
            storage.display()
        );
        if step.manner.accept_loss || step.manner.old_data == Some(OldData::SetAside) {
            site.say(&format!("{problem}. It stays there"));
            return Ok(());
        }
        Err(anyhow!(
            "{problem}: move the primary's files to a safe place and copy these in, or go on without them with \
             --accept-loss"
        ))
    }

    /// Moves the named files of the storage into a new folder `set-aside-N`, and logs its path.
    fn set_aside(&self, site: &mut MemberSite, names: &[&str]) -> Result<()> {
        let storage = self.folder.storage();
        let folder = files::set_aside(&storage, names).with_context(cannot("set aside the files in", &storage))?;
        site.say(&format!(
            "data that would be erased is set aside in {}",
            folder.display()
        ));
        Ok(())
    }
}
