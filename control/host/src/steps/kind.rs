//! Defines `UpdateKind`, the interface of the ways to install a component: archive, apt, dnf, container, driver (a
//! kernel module) and configuration.
//!
//! This file also has the helpers that all kinds share.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use hearsay_control::installer::{Findings, Record, Side};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::release::{self, Release};
use hearsay_control::model::step::Ticket;
use rustix::process::geteuid;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::component::{ComponentFolder, create_folder, delete};
use super::notes::ReportWriter;
use super::output::StepOutput;
use super::shell::{Shell, is_on_path};
use super::transaction::TransactionGuard;
use super::usage::without_usr_prefix;
use super::{archive, cannot, configuration, container, driver, packages};
use crate::transfer;

/// A way to install a component. The caller stops and starts the services, runs the release's `check` command
/// and syncs the file systems, so an implementation does none of that.
///
/// An implementation stores versions in the component's folder `releases`, named after the update's ticket (its random
/// identifier) or an artifact's [`short_digest`]. They are deleted when no record needs them.
pub(super) trait UpdateKind {
    /// Checks that the release can be installed and undone, and stores both versions. `current` is the record of the
    /// update that installed the present version, if there is one. The result is built with [`build_findings`].
    fn prepare(
        &self,
        context: &mut StepContext,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings>;

    /// Waits until installing or restoring may begin, for example for the package manager's lock. It is called before
    /// any service stops.
    fn acquire_lock(&self, _context: &mut StepContext, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Fails if the component has changed since the record was prepared.
    fn confirm_unchanged(&self, context: &mut StepContext, record: &Record) -> Result<()>;

    /// Returns the installed files that the update or its restore replaces.
    fn footprint(&self, _context: &mut StepContext, _record: &Record) -> Result<Footprint> {
        Ok(Footprint::default())
    }

    /// Returns what the update does to units apart from the release's `services`.
    fn effect_on_units(&self, _context: &mut StepContext, _record: &Record) -> Result<UnitEffect> {
        Ok(UnitEffect::default())
    }

    /// Installs the new version from the files that `prepare` has stored.
    fn install(&self, context: &mut StepContext, record: &Record) -> Result<()>;

    /// Takes over a version that was already installed. It is called instead of `install`.
    fn adopt_installed(&self, _context: &mut StepContext, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Completes an installation whose health check has passed.
    fn commit(&self, _context: &mut StepContext, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Fails if something that a restore needs is missing. The new version then keeps running.
    fn confirm_restorable(&self, _context: &mut StepContext, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Fails if a restore would break other software.
    fn confirm_restore_harmless(&self, _context: &mut StepContext, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Returns the installed files that a restore would delete, without putting an older version in their place.
    fn removed_files(&self, context: &mut StepContext, record: &Record) -> Result<Footprint> {
        if record.findings.previous.is_none() {
            self.footprint(context, record)
        } else {
            Ok(Footprint::default())
        }
    }

    /// Returns true if a finished restore has left changes in place that a second restore could now undo.
    fn has_leftovers(&self, _context: &mut StepContext, _record: &Record) -> Result<bool> {
        Ok(false)
    }

    /// Brings back the old version, or removes the component if there was none. It must cope with a partial
    /// installation and with a partial earlier restore.
    fn restore(&self, context: &mut StepContext, record: &Record) -> Result<()>;

    /// Checks the health of the old or the new version, as `side` says, once.
    fn check_health(&self, context: &mut StepContext, record: &Record, side: Side) -> Result<()>;

    /// Deletes an entry of the folder `releases`.
    fn delete_stored(&self, _context: &mut StepContext, path: &Path) -> Result<()> {
        // Rename first, so that an interrupted deletion leaves no incomplete release under a valid name.
        let trash = path.with_file_name(".deleting");
        fs::rename(path, &trash).with_context(cannot("delete", path))?;
        delete(&trash)
    }

    /// Deletes what this kind stores outside the folder `releases`, unless one of the kept records needs it.
    fn prune(&self, _context: &mut StepContext, _kept: &[&Record]) -> Result<()> {
        Ok(())
    }
}

/// Returns the implementation of a release's kind.
pub(super) fn for_release(release: &Release) -> Result<&'static dyn UpdateKind> {
    match release.kind {
        // An archive with `into` is only unpacked into that folder. Any other is installed by its own hook scripts.
        release::Kind::Archive if release.into.is_some() => Ok(&archive::PlainArchive),
        release::Kind::Archive => Ok(&archive::HookedArchive),
        // A patch upgrades installed packages.
        release::Kind::Patch => Ok(packages::for_manager(
            release.patch.as_ref().and_then(|choice| choice.manager),
        )?),
        release::Kind::Apt => Ok(&packages::APT),
        release::Kind::Dnf => Ok(&packages::DNF),
        release::Kind::Container => Ok(&container::ContainerKind),
        release::Kind::Configuration => Ok(&configuration::Configuration),
        release::Kind::Driver => Ok(&driver::Driver),
    }
}

/// The installed files that an update or its restore replaces.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    /// The paths of single files, without a leading `/usr`, as [`without_usr_prefix`] returns them.
    pub(super) files: BTreeSet<String>,
    /// Folders whose whole content belongs to the footprint.
    pub(super) folders: Vec<PathBuf>,
}

impl Footprint {
    pub(super) fn contains(&self, path: &str) -> bool {
        self.files.contains(without_usr_prefix(path))
            || self.folders.iter().any(|folder| Path::new(path).starts_with(folder))
    }
}

/// The units that an update controls itself, without stopping them for its installation.
#[derive(Debug, Default)]
pub(super) struct UnitEffect {
    /// The units that it starts or reloads. Their parts and daemons must survive that.
    pub(super) watched: Vec<String>,
    /// The units that it stops on purpose.
    pub(super) stopped: Vec<String>,
    /// The files of the packages that it removes. Their units stop on purpose too.
    pub(super) removed: Footprint,
}

/// The context in which a step works: the component's folder, a shell for commands, and the notes for the user.
pub(super) struct StepContext {
    pub(super) component: ComponentFolder,
    pub(super) shell: Shell,
    /// The package manager's lock, which is held while packages change.
    pub(super) package_lock: Option<File>,
    /// Keeps jobs waiting, from before a package transaction until its changes to `/etc` are known.
    pub(super) transaction: Option<TransactionGuard>,
    pub(super) notes: ReportWriter,
    /// False for the checks and recoveries that the agent starts by itself.
    pub(super) has_task: bool,
}

impl StepContext {
    /// Creates the context of a step. `has_task` is true if standard output is the log of a task. `ticket` identifies
    /// the update that the notes are for, and without it no notes are saved.
    pub(super) fn new(component: ComponentFolder, has_task: bool, ticket: Option<&Ticket>) -> Result<Self> {
        let shell = Shell::new(
            component.path(),
            StepOutput::new(component.state_file("output.log"), has_task),
        )?;
        Ok(Self {
            notes: ReportWriter::new(component.data_folder(), ticket),
            component,
            shell,
            package_lock: None,
            transaction: None,
            has_task,
        })
    }

    /// Warns the person who started the update of an effect that they may not expect, in the log and in the notes.
    pub(super) fn warn(&mut self, warning: &str) {
        self.shell.log(&format!("warning: {warning}"));

        // The warning is in the log too, so a failure to save the notes on a full disk must not fail the step.
        let _ = self.notes.update(|report| {
            if report.notes.warnings.iter().all(|known| known != warning) {
                report.notes.warnings.push(warning.to_owned());
            }
        });
    }

    /// Reports something that a restore has failed to undo, which makes the rollback incomplete.
    pub(super) fn report_unrestored(&mut self, what: &str) {
        self.shell.log(&format!("not restored: {what}"));
        // This is in the log too, so a full disk must not fail the restore.
        let _ = self
            .notes
            .update(|report| report.notes.unrestored.push(what.to_owned()));
    }

    /// Downloads and verifies an artifact, and returns the path of its file. Unless the caller moves the file away, the
    /// next download or the end of the prepare step deletes it.
    pub(super) fn download(&mut self, artifact: &Digest) -> Result<PathBuf> {
        let folder = self.component.state_file("downloads");
        delete(&folder)?;
        create_folder(&folder, 0o700)?;

        let file = folder.join(artifact.as_str());
        self.shell.log(&format!("downloading {}", &artifact.as_str()[..12]));
        transfer::fetch(self.component.data_folder(), artifact, &file, &mut |line| {
            self.shell.log(line);
        })?;
        Ok(file)
    }
}

/// Fails unless these programs are installed and the agent runs as root.
pub(super) fn require_programs_and_root(release: &Release, programs: &[&str]) -> Result<()> {
    let kind = release.kind.name();
    match programs.iter().find(|program| !is_on_path(program)) {
        Some(program) => Err(anyhow!(
            "this host has no {program}, which the kind {kind} needs: install it"
        )),
        None if !geteuid().is_root() => Err(anyhow!("the kind {kind} needs an agent that runs as root")),
        None => Ok(()),
    }
}

/// Returns the name under which an artifact is stored: the first 32 characters of its digest. A symbolic link to such a
/// name fits into an inode, so creating the link needs no free disk block.
pub(super) fn short_digest(artifact: &Digest) -> &str {
    &artifact.as_str()[..32]
}

/// Builds the result of the prepare step. `previous` is the installed version, and `is_identical` is true if exactly
/// this release is installed already.
///
/// `details` must serialise as a struct without the fields of `health::CommonDetails`, because the caller adds those
/// fields.
pub(super) fn build_findings(previous: Option<String>, is_identical: bool, details: &impl Serialize) -> Findings {
    Findings {
        previous,
        is_identical,
        is_inert: false,
        details: serde_json::to_value(details).unwrap_or_default(),
    }
}

/// Reads back from a record the details that were given to [`build_findings`].
pub(super) fn read_details<T: DeserializeOwned>(record: &Record) -> Result<T> {
    T::deserialize(&record.findings.details).context("the record of the update is damaged")
}

/// Returns the error with which `confirm_unchanged` reports that the component has changed since the update was
/// prepared.
pub(super) fn changed_error(record: &Record) -> anyhow::Error {
    let what = if record.release.is_patch() {
        "a package"
    } else {
        &record.release.name
    };
    anyhow!("{what} has changed here since the update was prepared: start a new one")
}
