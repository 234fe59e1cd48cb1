//! Does the IO for one step of an update on this host, such as preparing, installing or restoring a component.
//!
//! `control::installer` decides what happens, and calls the trait `Surroundings`, which this file implements. The code
//! here handles locks, records, systemd units and syncing, and leaves the installation itself to the update's kind
//! (archive, apt and so on).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use control::installer::{Findings, Record, Side, Surroundings, unfinished};
use control::model::component::COMPONENTS_MAX;
use control::model::release::Release;
use control::model::step::Ticket;
use rustix::fs::syncfs;
use rustix::io::retry_on_intr;
use rustix::process::getpid;

use super::component::{Component, delete, list};
use super::health::{CHECK_TIME, Common};
use super::kind::{self, Bench, details, short};
use super::neighbours::Neighbours;
use super::shell;
use super::{cannot, health, lock, own, packages, report, restarts, services};
use crate::machine::{Folder, Machine};
use crate::processes;

/// The longest time for which a step waits for a recovery, which is a restore that the agent began by itself. The
/// server's order to restore often arrives just after a recovery has begun.
const RECOVERY_PATIENCE: Duration = Duration::from_secs(30);

/// The paths whose file systems are synced after a change. Syncing all file systems would hang on any dead network
/// mount.
const SYNCED: [&str; 7] = ["/", "/boot", "/etc", "/opt", "/usr", "/usr/local", "/var"];

/// This host and one of its components, for the duration of one step.
pub(super) struct Site {
    at: Bench,
    /// The folder of the server's order for this step. It is `None` for the checks and recoveries that the agent starts
    /// by itself.
    order: Option<PathBuf>,
    begin: Instant,
    /// The lock files that this step holds until it ends.
    locks: Vec<File>,
}

impl Site {
    /// Creates the site for a step. `order` has the folder of the step's order and the ticket (the identifier) of its
    /// update, unless the agent started the step by itself.
    pub(super) fn new(component: Component, order: Option<(&Path, &Ticket)>) -> Result<Self, String> {
        let context = Bench::new(component, order.is_some(), order.map(|(_, ticket)| ticket))?;
        Ok(Self {
            at: context,
            order: order.map(|(folder, _)| folder.to_owned()),
            begin: Instant::now(),
            locks: Vec::new(),
        })
    }

    /// Releases the locks before the process ends.
    pub(super) fn unlock(&mut self) {
        self.locks.clear();
    }

    /// Takes the lock that allows one installation or restore at a time on this host. Returns `None` if another process
    /// holds it. If the server ordered this step, it first waits a limited time for a running recovery to end.
    fn take_agent_lock(&self) -> Result<Option<File>, String> {
        let component = &self.at.component;
        let deadline = Instant::now() + RECOVERY_PATIENCE;
        while self.order.is_some() && lock::is_held(&component.recovery_lock()) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(50));
        }

        lock::take(&component.agent_lock())
    }

    /// Stops the release's services, installs the new version, and starts the services again. It also restarts the
    /// neighbours, the units and containers that the change has stopped as a side effect.
    fn change(&mut self, record: &Record) -> Result<(), String> {
        services::stop(&mut self.at.shell, &record.release.services)?;
        let installed = kind::of(&record.release)?.install(&mut self.at, record);
        if installed.is_err() && record.release.no_rollback {
            self.revive_agent(record);
        }
        installed?;

        services::start(&mut self.at.shell, &record.release.services)?;

        let mut neighbours = Neighbours::load(&self.at, record);
        neighbours.revive(&mut self.at);
        neighbours.note_woken(&mut self.at)?;
        neighbours.note_unwatched(&mut self.at, record)?;
        restarts::carry_out(&mut self.at, record, neighbours)
    }

    /// Finds the running units and containers that the change may stop as a side effect.
    fn find_neighbours(&mut self, record: &Record) -> Result<Neighbours, String> {
        let footprint = kind::of(&record.release)?.footprint(&mut self.at, record)?;
        Neighbours::find(&mut self.at, record, &footprint)
    }

    /// Brings back the units that ran before the update, and stops the others.
    fn restore_units(&mut self, record: &Record) -> Result<(), String> {
        let Common { running, .. } = details(record)?;
        let neighbours = Neighbours::load(&self.at, record);

        // The scripts of a package may have started services that were not running before the update.
        let named = &record.release.services;
        let stopped = Vec::from_iter(named.iter().filter(|name| !running.contains(name)).cloned());
        services::stop(&mut self.at.shell, &stopped)?;
        neighbours.stop_idle(&mut self.at)?;

        match services::start(&mut self.at.shell, &running) {
            Err(error) if !record.was_healthy => self.at.warn(&error),
            started => started?,
        }

        neighbours.revive(&mut self.at);
        if stopped.is_empty() && record.findings.previous.is_some() {
            neighbours.revive_newcomers(&mut self.at);
        }
        restarts::carry_out(&mut self.at, record, neighbours)?;

        // If the old version was healthy, the installer waits for its health check, which includes the neighbours.
        // Otherwise the neighbours have to be awaited here.
        if record.was_healthy {
            Ok(())
        } else {
            health::await_neighbours(&mut self.at, record)
        }
    }

    /// Starts the agent's unit after a failure, if the update has stopped it. Without its agent, nobody could repair
    /// this host through the server.
    fn revive_agent(&mut self, record: &Record) {
        self.at.shell.allow(CHECK_TIME);
        if record.release.services.iter().any(|name| own::is_unit(name))
            && let Err(error) = services::start(&mut self.at.shell, &[own::UNIT.to_owned()])
        {
            self.say(&format!("warning: {error}"));
        }
    }

    /// Makes the changes of the step's commands durable, by syncing each relevant file system once.
    fn sync(&self) -> Result<(), String> {
        let mut devices = BTreeSet::new();
        for path in [self.at.component.path()].into_iter().chain(SYNCED.map(Path::new)) {
            if let Ok(folder) = File::open(path)
                && folder.metadata().is_ok_and(|folder| devices.insert(folder.dev()))
            {
                retry_on_intr(|| syncfs(&folder)).map_err(cannot("sync the file system of", path))?;
            }
        }
        Ok(())
    }
}

impl Surroundings for Site {
    fn now(&self) -> Duration {
        self.begin.elapsed()
    }

    async fn sleep(&mut self, time: Duration) {
        std::thread::sleep(time);
    }

    fn say(&mut self, line: &str) {
        self.at.shell.say(line);
    }

    fn warn(&mut self, warning: &str) {
        self.at.warn(warning);
    }

    fn mark(&self) -> String {
        self.at.shell.mark().to_owned()
    }

    fn is_cancelled(&self) -> bool {
        self.order
            .as_ref()
            .is_some_and(|order| Folder::new(&Machine, order.clone()).is_cancelled())
    }

    async fn lock(&mut self) -> Result<bool, String> {
        let component = &self.at.component;
        // Without a record no lock is needed, because the step fails before it changes anything.
        if component.records()?.is_empty() {
            return Ok(true);
        }

        let Some(agent) = self.take_agent_lock()? else {
            return Ok(false);
        };
        self.locks.push(agent);

        // While this second lock is held, an unfinished record is not reported as inconsistent. So the lock is only
        // taken if no earlier step was interrupted.
        if unfinished(&component.records()?).is_none() {
            self.locks.extend(lock::take(&component.change_lock())?);
        }
        Ok(true)
    }

    async fn records(&mut self) -> Result<Vec<Record>, String> {
        self.at.component.records()
    }

    async fn write(&mut self, record: &Record) -> Result<(), String> {
        self.at.component.write(record)
    }

    async fn remove(&mut self, record: &Record) -> Result<(), String> {
        self.at.component.remove(record)
    }

    async fn kill(&mut self, mark: &str) -> Result<(), String> {
        shell::kill(Vec::new(), || processes::of_step(mark))
    }

    async fn prepare(&mut self, ticket: &Ticket, new: &Release, current: Option<&Record>) -> Result<Findings, String> {
        let kind = kind::of(new)?;
        let others = report::read(self.at.component.data()).components.unwrap_or_default();
        if !new.is_patch() && others.iter().filter(|other| other.name != new.name).count() >= COMPONENTS_MAX {
            return Err(format!(
                "this host has {COMPONENTS_MAX} components, which is the limit: combine some"
            ));
        }

        self.at.component.create()?;
        self.at.shell.allow(new.timeout);

        let old_services = current.iter().flat_map(|record| &record.release.services);
        let names: Vec<String> = new
            .services
            .iter()
            .chain(old_services.filter(|name| !new.services.contains(name)))
            .cloned()
            .collect();
        let [running, stopped] = services::running(&mut self.at.shell, &names)?;

        let findings = kind.prepare(&mut self.at, ticket, new, current);
        let _ = delete(&self.at.component.state("downloads"));
        if findings.is_err() {
            let _ = delete(&self.at.component.releases().join(ticket.as_str()));
        }

        let mut findings = findings?;
        findings.details["running"] = running.into();
        if findings.previous.is_some() && !findings.is_identical {
            for unit in stopped.iter().filter(|unit| new.services.contains(unit)) {
                self.at
                    .warn(&format!("{unit} does not run, and --service will start it"));
            }
        }

        if new.is_patch() {
            findings.details["healthy"] = health::healthy_components(&mut self.at)?.into();
        }

        self.sync()?;
        Ok(findings)
    }

    async fn prune(&mut self, kept: &[&Record]) -> Result<(), String> {
        let versions = kept
            .iter()
            .flat_map(|record| record.old_release.iter().chain([&record.release]));
        let artifacts = versions.filter_map(|release| release.artifact.as_ref().map(short));
        let needed: BTreeSet<&str> = kept
            .iter()
            .map(|record| record.ticket.as_str())
            .chain(artifacts)
            .collect();

        let releases = self.at.component.releases();
        for name in list(&releases).map_err(cannot("read", &releases))? {
            if !needed.contains(&*name) {
                // Rename first, so that an interrupted deletion leaves no incomplete release under a valid name.
                let path = releases.join(name);
                let trash = releases.join(".deleting");
                fs::rename(&path, &trash).map_err(cannot("delete", &path))?;
                delete(&trash)?;
            }
        }

        kept.first()
            .map_or(Ok(()), |record| kind::of(&record.release)?.prune(&mut self.at, kept))
    }

    async fn confirm(&mut self, record: &Record) -> Result<(), String> {
        self.at.shell.allow(record.release.timeout);
        let kind = kind::of(&record.release)?;
        if !record.findings.is_identical {
            kind.acquire(&mut self.at)?;
        }
        kind.confirm(&mut self.at, record)?;

        // The server has received the plan of a patch by now, so the report no longer needs to carry it.
        let _ = self.at.notes.change(|report| report.plan = None);

        let neighbours = self.find_neighbours(record)?;
        neighbours.warn_of_broken(&mut self.at);
        neighbours.save(&self.at, record)
    }

    async fn keep(&mut self, record: &Record) -> Result<(), String> {
        kind::of(&record.release)?.keep(&mut self.at, record)?;
        let neighbours = Neighbours::load(&self.at, record);
        restarts::carry_out(&mut self.at, record, neighbours)
    }

    async fn install(&mut self, record: &Record) -> Result<(), String> {
        // The deadline that `confirm` has set still applies, so that waiting for a lock and installing together stay
        // within the order's time limit.
        let changed = self.change(record);
        if changed.is_ok() {
            self.at.guard = None;
            self.say("checking health");
        } else if let Err(error) = shell::kill(Vec::new(), || processes::below(getpid())) {
            self.say(&format!("warning: {error}"));
        }
        changed
    }

    async fn commit(&mut self, record: &Record) -> Result<(), String> {
        if packages::changes_hearsay(record) {
            own::await_connection(self.at.component.data(), record.release.ready)?;
        }

        self.at.shell.allow(record.release.timeout);
        kind::of(&record.release)?.commit(&mut self.at, record)?;
        self.sync()
    }

    async fn confirm_harmless(&mut self, record: &Record) -> Result<(), String> {
        self.at.shell.allow(record.release.timeout);
        kind::of(&record.release)?.confirm_harmless(&mut self.at, record)?;

        let present = self.find_neighbours(record)?;
        let neighbours = Neighbours::load(&self.at, record).for_rollback(&mut self.at, record, present)?;
        // If the disk is full, the neighbours that were saved before the update are used instead.
        neighbours
            .save(&self.at, record)
            .unwrap_or_else(|error| self.say(&format!("warning: {error}")));
        Ok(())
    }

    async fn has_leftovers(&mut self, record: &Record) -> Result<bool, String> {
        self.at.shell.allow(record.release.timeout);
        kind::of(&record.release)?.has_leftovers(&mut self.at, record)
    }

    async fn restore(&mut self, record: &Record) -> Result<(), String> {
        self.at.shell.output.repeat_daemons();
        self.at.shell.allow(record.release.timeout);

        let kind = kind::of(&record.release)?;
        kind.confirm_way_back(&mut self.at, record)?;
        kind.acquire(&mut self.at)?;

        if let Err(error) = services::stop(&mut self.at.shell, &record.release.services) {
            self.say(&format!("warning: {error}"));
        }
        kind.restore(&mut self.at, record)
            .inspect_err(|_| self.revive_agent(record))?;
        self.at.guard = None;

        self.restore_units(record)?;
        self.sync()
    }

    async fn check(&mut self, record: &Record, side: Side) -> Result<(), String> {
        let is_routine = self.order.is_none() && !record.is_unfinished();
        health::check(&mut self.at, record, side, is_routine)
    }
}
