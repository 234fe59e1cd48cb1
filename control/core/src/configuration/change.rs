//! Makes a host match its manifest, and undoes that.
//!
//! The order is packages, files, checks, units. Each change is in the [`Journal`] before it begins, so it can be undone
//! wherever it has stopped.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use super::compare::{FoundFile, UnitState, compare_file};
use crate::model::configuration::{Manifest, Refresh, WantedFile, WantedUnit};

/// An order to systemd.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnitVerb {
    /// Makes a unit start with the machine.
    Enable,
    /// Keeps a unit from starting with the machine.
    Disable,
    /// Stops a unit.
    Stop,
    /// Reloads a unit, or restarts it if it cannot reload.
    Reload,
    /// Starts a unit anew, whether it runs or not, and however often it has failed.
    Restart,
}

/// The packages, files and units of a host, as one update of one configuration sees them. The step may be killed during
/// any call.
#[allow(async_fn_in_trait, reason = "a step runs on one thread")]
pub trait Machine {
    /// Returns the update's journal, if it has written one.
    async fn journal(&mut self) -> Result<Option<Journal>>;

    /// Replaces the journal, atomically and durably.
    async fn write_journal(&mut self, journal: &Journal) -> Result<()>;

    /// Makes the changes of packages that were prepared, if there are any.
    async fn change_packages(&mut self) -> Result<()>;

    /// Undoes those changes, however far they got.
    async fn restore_packages(&mut self) -> Result<()>;

    /// Returns what is at a path.
    async fn find_file(&mut self, path: &str, wanted: &WantedFile) -> Result<FoundFile>;

    /// Saves durably what is at these paths now, which includes that nothing is there.
    async fn save_files(&mut self, paths: &[String]) -> Result<()>;

    /// Writes or removes a file, atomically.
    async fn change_file(&mut self, path: &str, wanted: &WantedFile) -> Result<()>;

    /// Brings back what was saved of a path, durably. It is safe to repeat.
    async fn restore_file(&mut self, path: &str) -> Result<()>;

    /// Makes systemd read its own files again, if one of these paths is among them.
    async fn reread_units(&mut self, paths: &[String]) -> Result<()>;

    /// Runs the check of a file.
    async fn run_check(&mut self, command: &str) -> Result<()>;

    /// Returns the states of these units.
    async fn find_units(&mut self, names: &BTreeSet<String>) -> Result<BTreeMap<String, UnitState>>;

    /// Gives systemd an order for at least one unit, and waits until it is carried out.
    async fn control(&mut self, verb: UnitVerb, names: &BTreeSet<String>) -> Result<()>;
}

/// The changes that an update may have made on a host. Hosts store it, so its JSON is a format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Journal {
    /// The units of the manifest that ran before any change.
    ran: BTreeSet<String>,
    /// The files that may have changed. Their former state is saved.
    files: Vec<String>,
    enabled: BTreeSet<String>,
    disabled: BTreeSet<String>,
    started: BTreeSet<String>,
}

impl Journal {
    /// Returns the units that ran before the update, read a file that it has changed, and are not meant to stop. They
    /// must survive the change, even if the manifest does not manage them.
    #[must_use]
    pub fn running_readers(&self, manifest: &Manifest) -> BTreeSet<String> {
        let stopped = manifest.units_with_running(false);
        let readers = readers(manifest, &self.files).into_keys();
        readers
            .filter(|name| self.ran.contains(name) && !stopped.contains(name))
            .collect()
    }
}

/// Makes the host match the manifest. A unit is reloaded only if one of its files has changed.
///
/// If the update `is_forced`, all files count as changed. An interrupted update may have written a file, and never have
/// reloaded its units.
///
/// # Errors
/// A change or a check has failed. The caller then has to [`undo`] the rest.
pub async fn apply(machine: &mut impl Machine, manifest: &Manifest, is_forced: bool) -> Result<()> {
    let names = manifest.named_units();
    let before = machine.find_units(&names).await?;
    let mut journal = Journal {
        ran: units_where(&before, |_, state| state.is_running),
        ..Journal::default()
    };

    // systemd cannot disable a unit whose file is gone, so this comes before any removal.
    journal.disabled = lacking(manifest, &before, UnitState::lacks_disabling);
    machine.write_journal(&journal).await?;
    control(machine, UnitVerb::Disable, &journal.disabled).await?;

    machine.change_packages().await?;
    change_files(machine, manifest, is_forced, &mut journal).await?;

    // Packages and files may have brought units, and have started or enabled them.
    let found = machine.find_units(&names).await?;
    let readers = readers(manifest, &journal.files);
    let stopped = lacking(manifest, &found, UnitState::lacks_stop);
    let disabled = lacking(manifest, &found, UnitState::lacks_disabling);
    journal.enabled = lacking(manifest, &found, UnitState::lacks_enabling);
    journal.started = lacking(manifest, &found, UnitState::lacks_start);

    // A misspelt name would otherwise pass as a unit that does not run, and need not be reloaded.
    let written = Vec::from_iter(
        journal
            .files
            .iter()
            .filter(|path| manifest.files[*path].content.is_some()),
    );
    let written_for = written.iter().flat_map(|path| manifest.files[*path].readers.keys());
    let mut needed = written_for.chain(&journal.enabled).chain(&journal.started);
    if let Some(name) = needed.find(|name| !found[*name].exists) {
        bail!("there is no unit {name}: correct its name, or declare the package or file that brings it");
    }
    machine.write_journal(&journal).await?;

    control(machine, UnitVerb::Disable, &disabled).await?;
    control(machine, UnitVerb::Enable, &journal.enabled).await?;
    control(machine, UnitVerb::Stop, &stopped).await?;
    let running = units_where(&found, |name, state| state.is_running && !stopped.contains(name));
    refresh(machine, &readers, &running, journal.started).await
}

/// Writes and removes the files that differ, and runs their checks.
async fn change_files(
    machine: &mut impl Machine,
    manifest: &Manifest,
    is_forced: bool,
    journal: &mut Journal,
) -> Result<()> {
    let mut paths = Vec::new();
    for (path, wanted) in &manifest.files {
        if is_forced || compare_file(wanted, &machine.find_file(path, wanted).await?).is_some() {
            paths.push(path.clone());
        }
    }
    if paths.is_empty() {
        return Ok(());
    }

    machine.save_files(&paths).await?;
    journal.files = paths;
    machine.write_journal(journal).await?;

    let Err(error) = write_and_check(machine, manifest, &journal.files).await else {
        return Ok(());
    };

    // No unit has been told of the new files. If the old ones return now, the undoing need not restart any unit.
    if restore_files(machine, &journal.files).await.is_ok() {
        journal.files.clear();
        let _ = machine.write_journal(journal).await;
    }
    Err(error)
}

async fn write_and_check(machine: &mut impl Machine, manifest: &Manifest, paths: &[String]) -> Result<()> {
    for path in paths {
        machine.change_file(path, &manifest.files[path]).await?;
    }
    machine.reread_units(paths).await?;

    let checks = BTreeSet::from_iter(paths.iter().filter_map(|path| manifest.files[path].check.as_ref()));
    for command in checks {
        machine.run_check(command).await?;
    }
    Ok(())
}

/// Undoes what [`apply`] has done, however far it got, and runs the units that ran before. It is safe to repeat.
///
/// # Errors
/// Something is not as it was.
pub async fn undo(machine: &mut impl Machine, manifest: &Manifest) -> Result<()> {
    let Some(journal) = machine.journal().await? else {
        return Ok(());
    };

    // This comes first, while the units still have their files.
    let names = manifest.named_units();
    let found = machine.find_units(&names).await?;
    let started = units_where(&found, |name, state| {
        state.is_started && journal.started.contains(name) && !journal.ran.contains(name)
    });
    let enabled = units_where(&found, |name, state| state.exists && journal.enabled.contains(name));
    control(machine, UnitVerb::Stop, &started).await?;
    control(machine, UnitVerb::Disable, &enabled).await?;

    restore_files(machine, &journal.files).await?;
    machine.restore_packages().await?;

    let found = machine.find_units(&names).await?;
    let running = units_where(&found, |_, state| state.is_running);
    let down = &journal.ran - &running;
    refresh(machine, &readers(manifest, &journal.files), &running, down).await?;
    control(machine, UnitVerb::Enable, &journal.disabled).await
}

async fn restore_files(machine: &mut impl Machine, paths: &[String]) -> Result<()> {
    // In reverse, so that the first file in a new folder is the last to go, and takes the folder with it.
    for path in paths.iter().rev() {
        machine.restore_file(path).await?;
    }
    machine.reread_units(paths).await
}

/// Makes those of the `readers` that are `running` take up their files, and starts the units that are `down`.
async fn refresh(
    machine: &mut impl Machine,
    readers: &BTreeMap<String, Refresh>,
    running: &BTreeSet<String>,
    down: BTreeSet<String>,
) -> Result<()> {
    let with = |wanted: Refresh| {
        let names = running.iter().filter(move |name| readers.get(*name) == Some(&wanted));
        names.cloned()
    };

    let restarted = with(Refresh::Restart).chain(down).collect();
    control(machine, UnitVerb::Restart, &restarted).await?;
    control(machine, UnitVerb::Reload, &with(Refresh::Reload).collect()).await
}

async fn control(machine: &mut impl Machine, verb: UnitVerb, names: &BTreeSet<String>) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    machine.control(verb, names).await
}

/// Returns the units that read these files.
fn readers(manifest: &Manifest, paths: &[String]) -> BTreeMap<String, Refresh> {
    let mut readers = BTreeMap::new();
    for (name, &refresh) in paths.iter().flat_map(|path| &manifest.files[path].readers) {
        let known = readers.entry(name.clone()).or_insert(refresh);
        *known = refresh.max(*known);
    }
    readers
}

fn units_where(found: &BTreeMap<String, UnitState>, test: impl Fn(&String, UnitState) -> bool) -> BTreeSet<String> {
    let chosen = found.iter().filter(|(name, state)| test(name, **state));
    chosen.map(|(name, _)| name.clone()).collect()
}

/// Returns the managed units whose state `lacks` a part of the wanted one.
fn lacking(
    manifest: &Manifest,
    found: &BTreeMap<String, UnitState>,
    lacks: fn(UnitState, WantedUnit) -> bool,
) -> BTreeSet<String> {
    units_where(found, |name, state| {
        manifest.units.get(name).is_some_and(|wanted| lacks(state, *wanted))
    })
}
