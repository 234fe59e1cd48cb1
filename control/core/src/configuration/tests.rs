//! Tests the order of the work, on a machine that only records it. `hearsay-control-sim` interrupts it.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use anyhow::{Result, ensure};
use serde_json::json;

use super::*;
use crate::model::configuration::{Manifest, WantedFile};

#[derive(Default)]
struct Recorder {
    journal: Option<Journal>,
    /// The paths that are as the manifest wants them.
    written: BTreeSet<String>,
    units: BTreeMap<String, UnitState>,
    work: Vec<String>,
}

impl Machine for Recorder {
    async fn journal(&mut self) -> Result<Option<Journal>> {
        Ok(self.journal.clone())
    }

    async fn write_journal(&mut self, journal: &Journal) -> Result<()> {
        self.journal = Some(journal.clone());
        Ok(())
    }

    async fn change_packages(&mut self) -> Result<()> {
        self.work.push("packages".to_owned());
        Ok(())
    }

    async fn restore_packages(&mut self) -> Result<()> {
        self.change_packages().await
    }

    async fn find_file(&mut self, path: &str, wanted: &WantedFile) -> Result<FoundFile> {
        let content = wanted.content.clone().filter(|_| self.written.contains(path));
        let state = content.map(|content| FileState { content, mode: 0o644, other_owner: None });
        Ok(state.map_or(FoundFile::Missing, FoundFile::Regular))
    }

    async fn save_files(&mut self, _: &[String]) -> Result<()> {
        Ok(())
    }

    async fn change_file(&mut self, path: &str, _: &WantedFile) -> Result<()> {
        self.work.push(format!("write {path}"));
        self.written.insert(path.to_owned());
        Ok(())
    }

    async fn restore_file(&mut self, path: &str) -> Result<()> {
        self.work.push(format!("restore {path}"));
        self.written.remove(path);
        Ok(())
    }

    async fn reread_units(&mut self, _: &[String]) -> Result<()> {
        Ok(())
    }

    async fn run_check(&mut self, command: &str) -> Result<()> {
        self.work.push(command.to_owned());
        ensure!(command != "false");
        Ok(())
    }

    async fn find_units(&mut self, names: &BTreeSet<String>) -> Result<BTreeMap<String, UnitState>> {
        let state = |name: &String| (name.clone(), self.units.get(name).copied().unwrap_or_default());
        Ok(names.iter().map(state).collect())
    }

    async fn control(&mut self, verb: UnitVerb, names: &BTreeSet<String>) -> Result<()> {
        for name in names {
            self.work.push(format!("{verb:?} {name}"));
            let unit = self.units.get_mut(name).unwrap();
            match verb {
                UnitVerb::Enable | UnitVerb::Disable => unit.is_enabled = Some(verb == UnitVerb::Enable),
                _ => (unit.is_running, unit.is_started) = (verb != UnitVerb::Stop, verb != UnitVerb::Stop),
            }
        }
        Ok(())
    }
}

impl Recorder {
    /// Returns a machine whose `on` units run and are enabled, and whose `off` units are neither.
    fn new(on: &[&str], off: &[&str]) -> Self {
        let unit = |name: &&str| {
            let is_on = on.contains(name);
            let state = UnitState {
                exists: true,
                is_running: is_on,
                is_started: is_on,
                is_enabled: Some(is_on),
            };
            ((*name).to_owned(), state)
        };
        Self {
            units: on.iter().chain(off).map(unit).collect(),
            ..Self::default()
        }
    }

    /// Returns the work that `run` causes, followed by its error.
    fn record(&mut self, run: impl AsyncFnOnce(&mut Self) -> Result<()>) -> String {
        let Poll::Ready(result) = pin!(run(self)).poll(&mut Context::from_waker(Waker::noop())) else {
            unreachable!()
        };
        self.work.extend(result.err().map(|error| error.to_string()));
        std::mem::take(&mut self.work).join(", ")
    }

    fn apply(&mut self, manifest: &Manifest) -> String {
        self.record(async |machine| apply(machine, manifest, false).await)
    }

    fn undo(&mut self, manifest: &Manifest) -> String {
        self.record(async |machine| undo(machine, manifest).await)
    }
}

fn manifest(check: &str) -> Manifest {
    let content = "0".repeat(64);
    let manifest = json!({
        "files": {
            "/a": { "content": content, "check": check, "readers": { "web": "reload", "db": "reload", "idle": "reload" } },
            "/b": { "content": content, "check": check, "readers": { "db": "restart", "new": "reload", "old": "reload" } },
        },
        "units": { "new": { "running": true, "enabled": true }, "old": { "running": false, "enabled": false } },
    });
    serde_json::from_value(manifest).unwrap()
}

fn machine() -> Recorder {
    Recorder::new(&["web", "db", "old"], &["new", "idle"])
}

#[test]
fn each_unit_is_told_once_and_only_after_a_change() {
    let (mut machine, manifest) = (machine(), manifest("true"));
    assert_eq!(
        machine.apply(&manifest),
        "Disable old, packages, write /a, write /b, true, Enable new, Stop old, Restart db, Restart new, Reload web"
    );
    assert_eq!(machine.apply(&manifest), "packages");

    machine.written.remove("/a");
    assert_eq!(
        machine.apply(&manifest),
        "packages, write /a, true, Reload db, Reload web"
    );
    assert!(
        machine
            .record(async |machine| apply(machine, &manifest, true).await)
            .contains("Restart db, Reload new")
    );
}

#[test]
fn undoing_brings_back_every_unit_also_from_the_stored_journal() {
    let (mut machine, manifest) = (machine(), manifest("true"));
    let before = machine.units.clone();
    machine.apply(&manifest);

    let stored: Journal = serde_json::from_str(include_str!("journal-1.json")).unwrap();
    assert_eq!(machine.journal.as_ref(), Some(&stored));
    assert!(stored.running_readers(&manifest).iter().eq(["db", "web"]));

    // The new file has killed this unit.
    machine.units.get_mut("web").unwrap().is_running = false;
    assert_eq!(
        machine.undo(&manifest),
        "Stop new, Disable new, restore /b, restore /a, packages, Restart db, Restart old, Restart web, Enable old"
    );
    machine.undo(&manifest);
    assert_eq!(machine.units, before);
}

#[test]
fn a_failed_check_disturbs_no_running_unit() {
    let (mut machine, manifest) = (machine(), manifest("false"));
    assert!(
        machine
            .apply(&manifest)
            .contains("write /b, false, restore /b, restore /a")
    );
    assert_eq!(machine.undo(&manifest), "packages, Enable old");
}

#[test]
fn a_misspelt_reader_is_an_error() {
    let mut machine = machine();
    machine.units.remove("web");
    assert!(machine.apply(&manifest("true")).contains("true, there is no unit web"));
}
