//! Makes the simulated component a configuration, whose two files a unit reads. The real `apply` and `undo` of
//! `hearsay_control::configuration` change them, and do their IO through [`ConfiguredMachine`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Result, ensure};
use hearsay_control::configuration::{self, FileState, FoundFile, Journal, Machine, UnitState, UnitVerb};
use hearsay_control::installer::Record;
use hearsay_control::model::configuration::{Delivery, Manifest, Refresh, WantedFile, WantedUnit};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::Ticket;

use super::COMPONENT_NAME;
use super::software::{FileVersions, MachineEvent, Software};
use super::step::StepProcess;

const PATHS: [&str; 2] = ["/etc/first", "/etc/second"];

/// The state that only a machine with a configuration has.
#[derive(Default)]
pub(super) struct Configured {
    is_enabled: bool,
    /// The files as the unit has last read them.
    loaded: FileVersions,
    /// The versions that fail the check of the files. A broken version passes it, and kills the unit.
    pub(super) rejected_versions: BTreeSet<String>,
    journals: BTreeMap<Ticket, Journal>,
    saved_files: BTreeMap<Ticket, FileVersions>,
    /// The updates before which the unit ran with the files that the machine had. The checker needs this.
    found_sound: BTreeSet<Ticket>,
}

impl Software {
    /// Makes the unit read its files, and run if they allow that.
    fn load_files(&mut self) {
        let is_usable = self
            .version()
            .is_some_and(|version| !self.broken_versions.contains(version));
        self.service = is_usable.then(|| "systemd".to_owned());
        self.configured.loaded = self.files.clone();
    }

    /// Starts the unit with the machine, if it is enabled.
    pub(super) fn boot_unit(&mut self) {
        self.service = None;
        if self.configured.is_enabled {
            self.load_files();
        }
    }

    /// Forgets what updates have stored. Nothing then tells that the unit has yet to read its files, so it has.
    pub(super) fn lose_journals(&mut self) {
        self.configured.journals.clear();
        self.configured.loaded = self.files.clone();
    }

    fn is_sound(&self) -> bool {
        self.service.is_some() && self.configured.loaded == self.files
    }

    /// Returns whether the machine matches the manifest of this version.
    pub(super) fn matches(&self, version: &String) -> bool {
        self.version() == Some(version) && self.service.is_some() && self.configured.is_enabled
    }
}

/// A version is a number, so it can be told from its digest.
fn digest_of(version: &str) -> Digest {
    format!("{version:f>64}").parse().expect("a version is a short number")
}

/// Returns what each host gets of a version.
pub(super) fn delivery(version: &str, refresh: Refresh) -> Arc<Delivery> {
    let file = WantedFile {
        content: Some(digest_of(version)),
        check: Some("check".to_owned()),
        readers: [(COMPONENT_NAME.to_owned(), refresh)].into(),
        ..WantedFile::default()
    };
    let unit = WantedUnit { running: Some(true), enabled: Some(true) };

    let manifest = Manifest {
        files: PATHS.map(|path| (path.to_owned(), file.clone())).into(),
        units: [(COMPONENT_NAME.to_owned(), unit)].into(),
        ..Manifest::default()
    };
    Arc::new(Delivery { manifest, ..Delivery::default() })
}

fn manifest_of(record: &Record) -> Manifest {
    serde_json::from_value(record.findings.details["manifest"].clone()).expect("prepare wrote it")
}

pub(super) async fn install(process: &StepProcess, record: &Record) -> Result<()> {
    let ticket = &record.ticket;
    if process.software.borrow().is_sound() {
        let found_sound = &mut process.software.borrow_mut().configured.found_sound;
        found_sound.insert(ticket.clone());
    }

    let mut machine = ConfiguredMachine { process, ticket };
    configuration::apply(&mut machine, &manifest_of(record), record.release.force).await?;

    let mut software = process.software.borrow_mut();
    if software.service.is_some() && !software.is_sound() {
        software.events.push((ticket.clone(), MachineEvent::UnitLeftBehind));
    }
    Ok(())
}

pub(super) async fn restore(process: &StepProcess, record: &Record) -> Result<()> {
    let ticket = &record.ticket;
    configuration::undo(&mut ConfiguredMachine { process, ticket }, &manifest_of(record)).await?;

    let mut software = process.software.borrow_mut();
    if software.configured.found_sound.contains(ticket) && !software.is_sound() {
        software.events.push((ticket.clone(), MachineEvent::UnitLeftBehind));
    }
    Ok(())
}

/// A simulated machine, as one step of one update sees it.
struct ConfiguredMachine<'a> {
    process: &'a StepProcess,
    ticket: &'a Ticket,
}

impl ConfiguredMachine<'_> {
    /// Replaces a file durably with the version that `choose` returns.
    async fn set_file(&self, path: &str, choose: impl FnOnce(&Software, usize) -> Option<String>) -> Result<()> {
        let index = index_of(path);
        self.process
            .try_with_software("write a file", |software| {
                software.files[index] = choose(software, index);
                software.synced = software.files.clone();
            })
            .await
    }
}

fn index_of(path: &str) -> usize {
    PATHS
        .iter()
        .position(|known| *known == path)
        .expect("a path of the manifest")
}

impl Machine for ConfiguredMachine<'_> {
    async fn journal(&mut self) -> Result<Option<Journal>> {
        let read = |software: &mut Software| software.configured.journals.get(self.ticket).cloned();
        self.process.try_with_software("read the journal", read).await
    }

    async fn write_journal(&mut self, journal: &Journal) -> Result<()> {
        let write = |software: &mut Software| {
            software
                .configured
                .journals
                .insert(self.ticket.clone(), journal.clone())
        };
        self.process
            .try_with_software("write the journal", write)
            .await
            .map(drop)
    }

    /// The other seeds have packages.
    async fn change_packages(&mut self) -> Result<()> {
        Ok(())
    }

    async fn restore_packages(&mut self) -> Result<()> {
        Ok(())
    }

    async fn find_file(&mut self, path: &str, _: &WantedFile) -> Result<FoundFile> {
        let version = self
            .process
            .with_software(|software| software.files[index_of(path)].clone())
            .await;
        let state = |version: String| FileState {
            content: digest_of(&version),
            mode: 0o644,
            other_owner: None,
        };
        Ok(version.map(state).map_or(FoundFile::Missing, FoundFile::Regular))
    }

    async fn save_files(&mut self, _: &[String]) -> Result<()> {
        let save = |software: &mut Software| {
            software
                .configured
                .saved_files
                .insert(self.ticket.clone(), software.files.clone());
        };
        self.process.try_with_software("save the files", save).await
    }

    async fn change_file(&mut self, path: &str, wanted: &WantedFile) -> Result<()> {
        let digest = wanted.content.as_ref().expect("no file is absent");
        let version = digest.as_str().trim_start_matches('f').to_owned();
        self.set_file(path, |_, _| Some(version.clone())).await?;

        let event = (self.ticket.clone(), MachineEvent::FileWritten(version));
        self.process.software.borrow_mut().events.push(event);
        Ok(())
    }

    async fn restore_file(&mut self, path: &str) -> Result<()> {
        self.set_file(path, |software, index| {
            software.configured.saved_files[self.ticket][index].clone()
        })
        .await
    }

    async fn reread_units(&mut self, _: &[String]) -> Result<()> {
        Ok(())
    }

    async fn run_check(&mut self, _: &str) -> Result<()> {
        let passes = |software: &mut Software| {
            let rejected = &software.configured.rejected_versions;
            software.version().is_some_and(|version| !rejected.contains(version))
        };
        ensure!(self.process.with_software(passes).await, "the check has failed");
        Ok(())
    }

    async fn find_units(&mut self, _: &BTreeSet<String>) -> Result<BTreeMap<String, UnitState>> {
        let find = |software: &mut Software| UnitState {
            exists: true,
            is_running: software.service.is_some(),
            is_started: software.service.is_some(),
            is_enabled: Some(software.configured.is_enabled),
        };
        let state = self.process.try_with_software("ask systemd", find).await?;
        Ok([(COMPONENT_NAME.to_owned(), state)].into())
    }

    async fn control(&mut self, verb: UnitVerb, _: &BTreeSet<String>) -> Result<()> {
        if verb == UnitVerb::Restart {
            // A restart can be interrupted between its stop and its start.
            self.process.with_software(|software| software.service = None).await;
        }

        let carry_out = |software: &mut Software| match verb {
            UnitVerb::Enable | UnitVerb::Disable => software.configured.is_enabled = verb == UnitVerb::Enable,
            UnitVerb::Stop => software.service = None,
            UnitVerb::Reload | UnitVerb::Restart => software.load_files(),
        };
        self.process.try_with_software("reach systemd", carry_out).await
    }
}
