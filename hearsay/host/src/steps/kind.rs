//! The interface of the ways to install a component.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use control::installer::{Findings, Record, Side};
use control::model::digest::Digest;
use control::model::release::{self, Release};
use control::model::step::Ticket;
use rustix::process::geteuid;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::component::{Component, create_folder, delete};
use super::notes::Notes;
use super::output::Output;
use super::shell::{Shell, has};
use super::usage::merged;
use super::{archive, container, driver, packages};
use crate::transfer;

/// A way to install. Stopping and starting the services, the release's `check` and syncing are not its concern.
///
/// It stores versions in the component's `releases`, under an update's ticket or an artifact's [`short`] name. They are
/// deleted when no record needs them.
pub(super) trait Kind {
    /// Checks that the release can be installed and undone, and stores both versions. Returns [`findings`].
    fn prepare(
        &self,
        at: &mut Bench,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String>;

    /// Waits until it may install or restore, before any service stops.
    fn acquire(&self, _at: &mut Bench) -> Result<(), String> {
        Ok(())
    }

    /// Fails if the component has changed since the record was prepared.
    fn confirm(&self, at: &mut Bench, record: &Record) -> Result<(), String>;

    /// Returns the installed files that the update or its restore replaces.
    fn footprint(&self, _at: &mut Bench, _record: &Record) -> Result<Footprint, String> {
        Ok(Footprint::default())
    }

    fn install(&self, at: &mut Bench, record: &Record) -> Result<(), String>;

    /// Takes over a version that was installed already.
    fn keep(&self, _at: &mut Bench, _record: &Record) -> Result<(), String> {
        Ok(())
    }

    /// Completes an installation whose health check has passed.
    fn commit(&self, _at: &mut Bench, _record: &Record) -> Result<(), String> {
        Ok(())
    }

    /// Fails if something that a restore needs is gone. The new version then keeps running.
    fn confirm_way_back(&self, _at: &mut Bench, _record: &Record) -> Result<(), String> {
        Ok(())
    }

    /// Fails if a restore would break other software.
    fn confirm_harmless(&self, _at: &mut Bench, _record: &Record) -> Result<(), String> {
        Ok(())
    }

    /// Returns true if a finished restore has left something that another one would now undo.
    fn has_leftovers(&self, _at: &mut Bench, _record: &Record) -> Result<bool, String> {
        Ok(false)
    }

    /// Brings back the old version or its absence, from any part of an installation or of an earlier restore.
    fn restore(&self, at: &mut Bench, record: &Record) -> Result<(), String>;

    /// Checks the health of one version, once.
    fn check(&self, at: &mut Bench, record: &Record, side: Side) -> Result<(), String>;

    /// Deletes what it stores outside of `releases`, unless one of these records needs it.
    fn prune(&self, _at: &mut Bench, _kept: &[&Record]) -> Result<(), String> {
        Ok(())
    }
}

/// Returns the implementation of a release's kind.
pub(super) fn of(release: &Release) -> Result<&'static dyn Kind, String> {
    match release.kind {
        release::Kind::Archive if release.into.is_some() => Ok(&archive::Plain),
        release::Kind::Archive => Ok(&archive::Archive),
        release::Kind::Patch => Ok(packages::of(release.patch.as_ref().and_then(|choice| choice.manager))?),
        release::Kind::Apt => Ok(&packages::APT),
        release::Kind::Dnf => Ok(&packages::DNF),
        release::Kind::Container => Ok(&container::Containers),
        release::Kind::Driver => Ok(&driver::Driver),
        other => Err(format!("this agent cannot install the kind {}: upgrade it", other.name())),
    }
}

/// Some installed files.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    /// [`merged`] paths.
    pub(super) files: BTreeSet<String>,
    /// All below these folders.
    pub(super) folders: Vec<PathBuf>,
}

impl Footprint {
    pub(super) fn contains(&self, path: &str) -> bool {
        self.files.contains(merged(path)) || self.folders.iter().any(|folder| Path::new(path).starts_with(folder))
    }
}

/// The means of a kind.
pub(super) struct Bench {
    pub(super) component: Component,
    pub(super) shell: Shell,
    /// A lock of the package manager, which is held while packages change.
    pub(super) guard: Option<File>,
    pub(super) notes: Notes,
}

impl Bench {
    /// `has_task` says that standard output is the log of a task. The notes are for the update with this `ticket`.
    pub(super) fn new(component: Component, has_task: bool, ticket: Option<&Ticket>) -> Result<Self, String> {
        let shell = Shell::new(component.path(), Output::new(component.state("output.log"), has_task))?;
        Ok(Self { notes: Notes::new(component.data(), ticket), component, shell, guard: None })
    }

    /// Tells the update's author about an effect that they may not expect.
    pub(super) fn warn(&mut self, warning: &str) {
        self.shell.say(&format!("warning: {warning}"));
        // The log has it too, so a full disk must not fail the step.
        let _ = self.notes.change(|report| {
            if report.notes.warnings.iter().all(|known| known != warning) {
                report.notes.warnings.push(warning.to_owned());
            }
        });
    }

    /// Fetches and verifies an artifact. Unless it is moved away, the next download or the end of preparing deletes it.
    pub(super) fn download(&mut self, artifact: &Digest) -> Result<PathBuf, String> {
        let folder = self.component.state("downloads");
        delete(&folder)?;
        create_folder(&folder, 0o700)?;
        let file = folder.join(artifact.as_str());
        self.shell.say(&format!("downloading {}", &artifact.as_str()[..12]));
        transfer::fetch(self.component.data(), artifact, &file, &mut |line| self.shell.say(line))?;
        Ok(file)
    }
}

/// Fails unless the agent is root and has these programs.
pub(super) fn require(release: &Release, programs: &[&str]) -> Result<(), String> {
    let kind = release.kind.name();
    match programs.iter().find(|program| !has(program)) {
        Some(program) => Err(format!("this host has no {program}, which the kind {kind} needs: install it")),
        None if !geteuid().is_root() => Err(format!("the kind {kind} needs an agent that runs as root")),
        None => Ok(()),
    }
}

/// Returns the name under which an artifact is stored. A link to it fits into an inode, and so needs no free block.
pub(super) fn short(artifact: &Digest) -> &str {
    &artifact.as_str()[..32]
}

/// Returns the result of preparing. The details must be a struct without the fields of `health::Common`.
pub(super) fn findings(previous: Option<String>, is_identical: bool, details: &impl Serialize) -> Findings {
    let mut findings = Findings::default();
    (findings.previous, findings.is_identical) = (previous, is_identical);
    findings.details = serde_json::to_value(details).unwrap_or_default();
    findings
}

/// Returns the details that were given to [`findings`].
pub(super) fn details<T: DeserializeOwned>(record: &Record) -> Result<T, String> {
    T::deserialize(&record.findings.details).map_err(|error| format!("the record of the update is damaged: {error}"))
}

/// Returns the error of `confirm`.
pub(super) fn changed(record: &Record) -> String {
    let what = if record.release.is_patch() { "a package" } else { &record.release.name };
    format!("{what} has changed here since the update was prepared: start a new one")
}
