//! Does the IO for one step of an update on this host, such as preparing, installing or restoring a component.
//!
//! `control::installer` decides what happens, and calls the trait `Surroundings`, which this file implements. The code
//! here handles locks, records, systemd units and syncing, and leaves the installation itself to the update's kind
//! (archive, apt and so on).
//!
//! A *component* is a piece of software that updates manage, a *release* describes the version to install, and a
//! *restore* undoes an update. A *patch* installs pending package upgrades. An update *is identical* if its version is
//! installed already. A *record* is the saved state of one update on this host, and an *order* is a task that the
//! server has sent.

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

use super::component::{ComponentFolder, delete, list_names};
use super::health::{CHECK_TIMEOUT, CommonDetails};
use super::kind::{self, StepContext, read_details, short_digest};
use super::neighbours::Neighbours;
use super::shell;
use super::{cannot, health, lock, own, packages, report, restarts, services};
use crate::machine::{Machine, OrderFolder};
use crate::processes;

/// The longest time for which a step waits for a recovery, which is a restore that the agent began by itself. The
/// server's order to restore often arrives just after a recovery has begun.
const RECOVERY_WAIT_MAX: Duration = Duration::from_secs(30);

/// The paths whose file systems are synced after a change. Syncing all file systems would hang on any dead network
/// mount.
const SYNCED_PATHS: [&str; 7] = ["/", "/boot", "/etc", "/opt", "/usr", "/usr/local", "/var"];

/// This host and one of its components, for the duration of one step.
pub(super) struct ComponentSite {
    context: StepContext,
    /// The folder of the server's order for this step. It is `None` for the checks and recoveries that the agent starts
    /// by itself.
    order_folder: Option<PathBuf>,
    started_at: Instant,
    /// The lock files that this step holds until it ends.
    locks: Vec<File>,
}

impl ComponentSite {
    /// Creates the site for a step. `order` has the folder of the step's order and the ticket (the identifier) of its
    /// update, unless the agent started the step by itself.
    pub(super) fn new(component: ComponentFolder, order: Option<(&Path, &Ticket)>) -> Result<Self, String> {
        let context = StepContext::new(component, order.is_some(), order.map(|(_, ticket)| ticket))?;
        Ok(Self {
            context,
            order_folder: order.map(|(folder, _)| folder.to_owned()),
            started_at: Instant::now(),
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
        let component = &self.context.component;
        let deadline = Instant::now() + RECOVERY_WAIT_MAX;
        while self.order_folder.is_some() && lock::is_held(&component.recovery_lock()) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(50));
        }

        lock::try_take(&component.agent_lock())
    }

    /// Stops the release's services, installs the new version, and starts the services again. It also restarts the
    /// neighbours, the units and containers that the change has stopped as a side effect.
    fn install_and_restart(&mut self, record: &Record) -> Result<(), String> {
        services::stop(&mut self.context.shell, &record.release.services)?;
        let installed = kind::for_release(&record.release)?.install(&mut self.context, record);
        if installed.is_err() && record.release.no_rollback {
            self.restart_agent(record);
        }
        installed?;

        services::start(&mut self.context.shell, &record.release.services)?;

        let mut neighbours = Neighbours::load(&self.context, record);
        neighbours.start_stopped(&mut self.context);
        // Woken units were not running until the scripts of packages started them.
        neighbours.record_woken(&mut self.context)?;
        // A daemon is unwatched if its unit stays active when it exits, as with an init script.
        neighbours.record_unwatched(&mut self.context, record)?;
        restarts::restart_and_report(&mut self.context, record, neighbours)
    }

    /// Finds the running units and containers that the change may stop as a side effect.
    fn find_neighbours(&mut self, record: &Record) -> Result<Neighbours, String> {
        // The footprint lists the installed files that the update or its restore replaces.
        let footprint = kind::for_release(&record.release)?.footprint(&mut self.context, record)?;
        Neighbours::find(&mut self.context, record, &footprint)
    }

    /// Brings back the units that ran before the update, and stops the others.
    fn restore_units(&mut self, record: &Record) -> Result<(), String> {
        let CommonDetails { running, .. } = read_details(record)?;
        let neighbours = Neighbours::load(&self.context, record);

        // The scripts of a package may have started services that were not running before the update.
        let named = &record.release.services;
        let stopped = Vec::from_iter(named.iter().filter(|name| !running.contains(name)).cloned());
        services::stop(&mut self.context.shell, &stopped)?;
        // Idle units belong to the changed packages, and were not running before the update.
        neighbours.stop_idle(&mut self.context)?;

        match services::start(&mut self.context.shell, &running) {
            Err(error) if !record.was_healthy => self.context.warn(&error),
            started => started?,
        }

        neighbours.start_stopped(&mut self.context);
        if stopped.is_empty() && record.findings.previous.is_some() {
            // Newcomers are the units that began to run after the update, and that this restore has stopped.
            neighbours.start_newcomers(&mut self.context);
        }
        restarts::restart_and_report(&mut self.context, record, neighbours)?;

        // If the old version was healthy, the installer waits for its health check, which includes the neighbours.
        // Otherwise the neighbours have to be awaited here.
        if record.was_healthy {
            Ok(())
        } else {
            health::await_neighbours(&mut self.context, record)
        }
    }

    /// Starts the agent's unit after a failure, if the update has stopped it. Without its agent, nobody could repair
    /// this host through the server.
    fn restart_agent(&mut self, record: &Record) {
        self.context.shell.set_time_limit(CHECK_TIMEOUT);
        if record.release.services.iter().any(|name| own::is_agent_unit(name))
            && let Err(error) = services::start(&mut self.context.shell, &[own::AGENT_UNIT.to_owned()])
        {
            self.say(&format!("warning: {error}"));
        }
    }

    /// Makes the changes of the step's commands durable, by syncing each relevant file system once.
    fn sync_file_systems(&self) -> Result<(), String> {
        let mut devices = BTreeSet::new();
        for path in [self.context.component.path()]
            .into_iter()
            .chain(SYNCED_PATHS.map(Path::new))
        {
            if let Ok(folder) = File::open(path)
                && folder.metadata().is_ok_and(|folder| devices.insert(folder.dev()))
            {
                retry_on_intr(|| syncfs(&folder)).map_err(cannot("sync the file system of", path))?;
            }
        }
        Ok(())
    }
}

impl Surroundings for ComponentSite {
    fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    async fn sleep(&mut self, time: Duration) {
        std::thread::sleep(time);
    }

    fn say(&mut self, line: &str) {
        self.context.shell.log(line);
    }

    fn warn(&mut self, warning: &str) {
        self.context.warn(warning);
    }

    /// Returns the value by which the processes of this step's commands can be found and killed.
    fn mark(&self) -> String {
        self.context.shell.mark().to_owned()
    }

    fn is_cancelled(&self) -> bool {
        self.order_folder
            .as_ref()
            .is_some_and(|order| OrderFolder::new(&Machine, order.clone()).is_cancelled())
    }

    async fn lock(&mut self) -> Result<bool, String> {
        let component = &self.context.component;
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
            self.locks.extend(lock::try_take(&component.change_lock())?);
        }
        Ok(true)
    }

    async fn records(&mut self) -> Result<Vec<Record>, String> {
        self.context.component.records()
    }

    async fn write(&mut self, record: &Record) -> Result<(), String> {
        self.context.component.write_record(record)
    }

    async fn remove(&mut self, record: &Record) -> Result<(), String> {
        self.context.component.remove_record(record)
    }

    async fn kill(&mut self, mark: &str) -> Result<(), String> {
        // The empty list means that no processes are known in advance, so all come from the search.
        shell::kill(Vec::new(), || processes::with_step_mark(mark))
    }

    async fn prepare(&mut self, ticket: &Ticket, new: &Release, current: Option<&Record>) -> Result<Findings, String> {
        let kind = kind::for_release(new)?;
        let others = report::read_facts(self.context.component.data_folder())
            .components
            .unwrap_or_default();
        if !new.is_patch() && others.iter().filter(|other| other.name != new.name).count() >= COMPONENTS_MAX {
            return Err(format!(
                "this host has {COMPONENTS_MAX} components, which is the limit: combine some"
            ));
        }

        self.context.component.create()?;
        self.context.shell.set_time_limit(new.timeout);

        let old_services = current.iter().flat_map(|record| &record.release.services);
        let names: Vec<String> = new
            .services
            .iter()
            .chain(old_services.filter(|name| !new.services.contains(name)))
            .cloned()
            .collect();
        let [running, stopped] = services::partition_running(&mut self.context.shell, &names)?;

        let findings = kind.prepare(&mut self.context, ticket, new, current);
        let _ = delete(&self.context.component.state_file("downloads"));
        if findings.is_err() {
            let _ = delete(&self.context.component.releases().join(ticket.as_str()));
        }

        let mut findings = findings?;
        findings.details["running"] = running.into();
        // `previous` is the version that is installed now.
        if findings.previous.is_some() && !findings.is_identical {
            for unit in stopped.iter().filter(|unit| new.services.contains(unit)) {
                self.context
                    .warn(&format!("{unit} does not run, and --service will start it"));
            }
        }

        if new.is_patch() {
            findings.details["healthy"] = health::healthy_components(&mut self.context)?.into();
        }

        self.sync_file_systems()?;
        Ok(findings)
    }

    async fn prune(&mut self, kept: &[&Record]) -> Result<(), String> {
        let versions = kept
            .iter()
            .flat_map(|record| record.old_release.iter().chain([&record.release]));
        let artifacts = versions.filter_map(|release| release.artifact.as_ref().map(short_digest));
        let needed: BTreeSet<&str> = kept
            .iter()
            .map(|record| record.ticket.as_str())
            .chain(artifacts)
            .collect();

        let releases = self.context.component.releases();
        for name in list_names(&releases).map_err(cannot("read", &releases))? {
            if !needed.contains(&*name) {
                // Rename first, so that an interrupted deletion leaves no incomplete release under a valid name.
                let path = releases.join(name);
                let trash = releases.join(".deleting");
                fs::rename(&path, &trash).map_err(cannot("delete", &path))?;
                delete(&trash)?;
            }
        }

        kept.first().map_or(Ok(()), |record| {
            kind::for_release(&record.release)?.prune(&mut self.context, kept)
        })
    }

    /// Checks that the host has not changed since the prepare step, and saves the neighbours that run now.
    async fn confirm(&mut self, record: &Record) -> Result<(), String> {
        self.context.shell.set_time_limit(record.release.timeout);
        let kind = kind::for_release(&record.release)?;
        if !record.findings.is_identical {
            kind.acquire_lock(&mut self.context)?;
        }
        kind.confirm_unchanged(&mut self.context, record)?;

        // The server has received the plan of a patch by now, so the report no longer needs to carry it.
        let _ = self.context.notes.update(|report| report.plan = None);

        let neighbours = self.find_neighbours(record)?;
        neighbours.warn_of_broken(&mut self.context);
        neighbours.save(&self.context, record)
    }

    /// Takes the place of an installation if the version is installed already.
    async fn keep(&mut self, record: &Record) -> Result<(), String> {
        kind::for_release(&record.release)?.adopt_installed(&mut self.context, record)?;
        let neighbours = Neighbours::load(&self.context, record);
        neighbours.warn_of_empty_services(&mut self.context, record)?;
        restarts::restart_and_report(&mut self.context, record, neighbours)
    }

    async fn install(&mut self, record: &Record) -> Result<(), String> {
        // The deadline that `confirm` has set still applies, so that waiting for a lock and installing together stay
        // within the order's time limit.
        let changed = self.install_and_restart(record);
        if changed.is_ok() {
            self.context.package_lock = None;
            self.say("checking health");
        } else if let Err(error) = shell::kill(Vec::new(), || processes::descendants(getpid())) {
            self.say(&format!("warning: {error}"));
        }
        changed
    }

    async fn commit(&mut self, record: &Record) -> Result<(), String> {
        // An update that replaces the agent's own program succeeds only if the agent can reach the server afterwards.
        if packages::changes_hearsay(record) {
            own::await_connection(self.context.component.data_folder(), record.release.ready)?;
        }

        self.context.shell.set_time_limit(record.release.timeout);
        Neighbours::load(&self.context, record).warn_of_empty_services(&mut self.context, record)?;
        kind::for_release(&record.release)?.commit(&mut self.context, record)?;
        self.sync_file_systems()
    }

    /// Checks that a restore would break nothing, and saves the neighbours that it has to keep running.
    async fn confirm_harmless(&mut self, record: &Record) -> Result<(), String> {
        self.context.shell.set_time_limit(record.release.timeout);
        kind::for_release(&record.release)?.confirm_restore_harmless(&mut self.context, record)?;

        let present = self.find_neighbours(record)?;
        let neighbours = Neighbours::load(&self.context, record).for_rollback(&mut self.context, record, present)?;
        // If the disk is full, the neighbours that were saved before the update are used instead.
        neighbours
            .save(&self.context, record)
            .unwrap_or_else(|error| self.say(&format!("warning: {error}")));
        Ok(())
    }

    async fn has_leftovers(&mut self, record: &Record) -> Result<bool, String> {
        self.context.shell.set_time_limit(record.release.timeout);
        kind::for_release(&record.release)?.has_leftovers(&mut self.context, record)
    }

    async fn restore(&mut self, record: &Record) -> Result<(), String> {
        self.context.shell.output.log_daemon_tail();
        self.context.shell.set_time_limit(record.release.timeout);

        let kind = kind::for_release(&record.release)?;
        kind.confirm_restorable(&mut self.context, record)?;
        kind.acquire_lock(&mut self.context)?;

        if let Err(error) = services::stop(&mut self.context.shell, &record.release.services) {
            self.say(&format!("warning: {error}"));
        }
        kind.restore(&mut self.context, record)
            .inspect_err(|_| self.restart_agent(record))?;
        self.context.package_lock = None;

        self.restore_units(record)?;
        self.sync_file_systems()
    }

    /// Checks the health of the update's old or new version, as `side` selects.
    async fn check(&mut self, record: &Record, side: Side) -> Result<(), String> {
        let is_routine = self.order_folder.is_none() && !record.is_unfinished();
        health::check(&mut self.context, record, side, is_routine)
    }
}
