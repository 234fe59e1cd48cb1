//! Does the IO for one step of an update on this host, such as preparing, installing or restoring a component.
//!
//! `hearsay_control::installer` decides what happens, and calls the trait `Surroundings`, which this file implements.
//! The code here handles locks, records, systemd units and syncing, and leaves the installation itself to the update's
//! kind (archive, apt and so on).

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::installer::{Findings, HostMember, MemberCheck, Record, Side, Sparing, Surroundings, unfinished};
use hearsay_control::model::component::COMPONENTS_MAX;
use hearsay_control::model::patch;
use hearsay_control::model::release::Release;
use hearsay_control::model::report::Notes;
use hearsay_control::model::step::{MemberRules, Target, Ticket};
use rustix::fs::syncfs;
use rustix::io::retry_on_intr;
use rustix::process::getpid;

use super::component::{ComponentFolder, delete, list_names};
use super::health::{CHECK_TIMEOUT, CommonDetails};
use super::kind::{self, StepContext, read_details, short_digest};
use super::members::maintenance::{self, StartedMember};
use super::neighbours::Neighbours;
use super::shell;
use super::{boot, cannot, health, lock, members, own, packages, report, restarts, services};
use crate::machine::{Machine, OrderFolder};
use crate::processes;

/// The longest time for which a step waits for a recovery. The server's order to restore often arrives just after a
/// recovery has begun.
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
    /// The server's rules for the members of services on this host.
    member_rules: MemberRules,
    follows_canaries: bool,
    /// The members whose restart the release asks for, and that the installer has yet to restart.
    stale_members: Vec<HostMember>,
}

impl ComponentSite {
    /// Creates the site for a step. `order` has the folder of the step's order and the ticket (the identifier) of its
    /// update, unless the agent started the step by itself.
    pub(super) fn new(component: ComponentFolder, order: Option<(&Path, &Ticket)>) -> Result<Self> {
        let context = StepContext::new(component, order.is_some(), order.map(|(_, ticket)| ticket))?;
        Ok(Self::from_context(context, order.map(|(folder, _)| folder)))
    }

    /// Creates the site for a step around a job's reboot. It concerns no component, and leaves no report.
    pub(super) fn for_reboot(data: &Path, order: &Path) -> Result<Self> {
        let has_task = true;
        let context = StepContext::new(ComponentFolder::new(data, patch::NAME), has_task, None)?;
        Ok(Self::from_context(context, Some(order)))
    }

    fn from_context(context: StepContext, order: Option<&Path>) -> Self {
        Self {
            context,
            order_folder: order.map(Path::to_owned),
            started_at: Instant::now(),
            locks: Vec::new(),
            member_rules: MemberRules::default(),
            follows_canaries: false,
            stale_members: Vec::new(),
        }
    }

    pub(super) fn with_member_rules(self, member_rules: MemberRules) -> Self {
        Self { member_rules, ..self }
    }

    pub(super) fn with_target(self, target: &Target) -> Self {
        Self {
            follows_canaries: target.follows_canaries,
            ..self.with_member_rules(target.members.clone())
        }
    }

    /// Returns the members of services that this step has to respect.
    fn started_members(&self) -> Result<Vec<HostMember>> {
        if self.member_rules.ignore {
            return Ok(Vec::new());
        }

        let indispensable = self.member_rules.indispensable.get(&members::host_name());
        maintenance::started_members(
            self.context.component.data_folder(),
            indispensable.map_or(&[], Vec::as_slice),
        )
        .map_err(|error| anyhow!("{error:#}. Repair that, or use --ignore-services"))
    }

    /// Gives an installation its whole time limit again after it has waited for members, for which the server has
    /// allowed. Otherwise the deadline that `confirm` has set still applies, so that waiting for a lock and installing
    /// together stay within the order's time limit.
    fn renew_time_limit(&mut self, record: &Record) {
        if !record.members.is_empty() {
            self.context.shell.set_time_limit(record.release.timeout);
        }
    }

    fn open_member(&self, member: &HostMember) -> Result<StartedMember> {
        StartedMember::open(self.context.component.data_folder(), member)
    }

    /// Restarts the units that a patch asks for, except those of members, which are left to the installer.
    fn restart_units(&mut self, record: &Record, neighbours: Neighbours) -> Result<()> {
        let data = self.context.component.data_folder().to_owned();
        let mut members = if record.release.is_patch() {
            self.started_members()?
        } else {
            Vec::new()
        };
        let member_units = Vec::from_iter(members.iter().map(|member| maintenance::unit_of(&data, member)));

        let postponed = restarts::restart_and_report(&mut self.context, record, neighbours, &member_units)?;
        members.retain(|member| postponed.contains(&maintenance::unit_of(&data, member)));
        self.stale_members = members;
        Ok(())
    }

    /// Releases the locks before the process ends.
    pub(super) fn unlock(&mut self) {
        self.locks.clear();
    }

    /// Takes the lock that allows one installation or restore at a time on this host. Returns `None` if another process
    /// holds it. If the server ordered this step, it first waits a limited time for a running recovery to end.
    fn take_agent_lock(&self) -> Result<Option<File>> {
        let component = &self.context.component;
        let deadline = Instant::now() + RECOVERY_WAIT_MAX;
        while self.order_folder.is_some() && lock::is_held(&component.recovery_lock()) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(50));
        }

        lock::try_take(&component.agent_lock())
    }

    /// Stops the release's services, installs the new version, and starts the services again. It also restarts the
    /// neighbours, the units and containers that the change has stopped as a side effect.
    fn install_and_restart(&mut self, record: &Record) -> Result<()> {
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
        self.restart_units(record, neighbours)
    }

    /// Finds the running units and containers that the change may stop as a side effect.
    fn find_neighbours(&mut self, record: &Record) -> Result<Neighbours> {
        // The footprint lists the installed files that the update or its restore replaces.
        let kind = kind::for_release(&record.release)?;
        let footprint = kind.footprint(&mut self.context, record)?;
        let effect = kind.effect_on_units(&mut self.context, record)?;
        Neighbours::find(&mut self.context, record, &footprint, effect)
    }

    /// Brings back the units that ran before the update, and stops the others.
    fn restore_units(&mut self, record: &Record) -> Result<()> {
        let CommonDetails { running, .. } = read_details(record)?;
        let neighbours = Neighbours::load(&self.context, record);

        // The scripts of a package may have started services that were not running before the update.
        let named = &record.release.services;
        let stopped = Vec::from_iter(named.iter().filter(|name| !running.contains(name)).cloned());
        services::stop(&mut self.context.shell, &stopped)?;
        // Idle units belong to the changed packages, and were not running before the update.
        neighbours.stop_idle(&mut self.context)?;

        match services::start(&mut self.context.shell, &running) {
            Err(error) if !record.was_healthy => self.context.warn(&format!("{error:#}")),
            started => started?,
        }

        neighbours.start_stopped(&mut self.context);
        neighbours.start_displaced(&mut self.context)?;
        if stopped.is_empty() && record.findings.previous.is_some() {
            // Newcomers are the units that began to run after the update, and that this restore has stopped.
            neighbours.start_newcomers(&mut self.context);
        }
        self.restart_units(record, neighbours)?;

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
            self.say(&format!("warning: {error:#}"));
        }
    }

    /// Makes the changes of the step's commands durable, by syncing each relevant file system once.
    fn sync_file_systems(&self) -> Result<()> {
        let mut devices = BTreeSet::new();
        for path in [self.context.component.path()]
            .into_iter()
            .chain(SYNCED_PATHS.map(Path::new))
        {
            if let Ok(folder) = File::open(path)
                && folder.metadata().is_ok_and(|folder| devices.insert(folder.dev()))
            {
                retry_on_intr(|| syncfs(&folder)).with_context(cannot("sync the file system of", path))?;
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

    fn follows_canaries(&self) -> bool {
        self.follows_canaries
    }

    async fn lock(&mut self) -> Result<bool> {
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

    async fn records(&mut self) -> Result<Vec<Record>> {
        self.context.component.records()
    }

    async fn write(&mut self, record: &Record) -> Result<()> {
        self.context.component.write_record(record)
    }

    async fn remove(&mut self, record: &Record) -> Result<()> {
        self.context.component.remove_record(record)
    }

    async fn kill(&mut self, mark: &str) -> Result<()> {
        // The empty list means that no processes are known in advance, so all come from the search.
        shell::kill(Vec::new(), || processes::with_step_mark(mark))
    }

    async fn prepare(&mut self, ticket: &Ticket, new: &Release, current: Option<&Record>) -> Result<Findings> {
        let kind = kind::for_release(new)?;
        let others = report::read_facts(self.context.component.data_folder())
            .components
            .unwrap_or_default();
        if !new.is_patch() && others.iter().filter(|other| other.name != new.name).count() >= COMPONENTS_MAX {
            bail!("this host has {COMPONENTS_MAX} components, which is the limit: combine some");
        }

        self.context.component.create()?;
        self.context.shell.set_time_limit(new.timeout);
        boot::ensure_possible(&mut self.context, new)?;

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

    async fn prune(&mut self, kept: &[&Record]) -> Result<()> {
        let versions = kept
            .iter()
            .flat_map(|record| record.old_release.iter().chain([&record.release]));
        let artifacts = versions.filter_map(|release| release.artifact.as_ref().map(short_digest));
        let needed: BTreeSet<&str> = kept
            .iter()
            .map(|record| record.ticket.as_str())
            .chain(artifacts)
            .collect();

        let Some(newest) = kept.first() else { return Ok(()) };
        let kind = kind::for_release(&newest.release)?;
        self.context.shell.set_time_limit(newest.release.timeout);

        let releases = self.context.component.releases();
        for name in list_names(&releases).with_context(cannot("read", &releases))? {
            if !needed.contains(&*name) {
                kind.delete_stored(&mut self.context, &releases.join(name))?;
            }
        }
        kind.prune(&mut self.context, kept)
    }

    /// Checks that the host has not changed since the prepare step, and saves the neighbours that run now.
    async fn confirm(&mut self, record: &Record) -> Result<()> {
        self.context.shell.set_time_limit(record.release.timeout);
        let kind = kind::for_release(&record.release)?;
        if !record.findings.is_identical {
            kind.acquire_lock(&mut self.context, record)?;
        }
        kind.confirm_unchanged(&mut self.context, record)?;

        // The server has received the plan of a patch by now, so the report no longer needs to carry it.
        let _ = self.context.notes.update(|report| report.plan = None);

        let neighbours = self.find_neighbours(record)?;
        neighbours.warn_of_broken(&mut self.context);
        neighbours.save(&self.context, record)
    }

    /// Takes the place of an installation if the version is installed already.
    async fn keep(&mut self, record: &Record) -> Result<()> {
        self.renew_time_limit(record);
        kind::for_release(&record.release)?.adopt_installed(&mut self.context, record)?;
        let neighbours = Neighbours::load(&self.context, record);
        neighbours.warn_of_empty_services(&mut self.context, record)?;
        self.restart_units(record, neighbours)
    }

    async fn install(&mut self, record: &Record) -> Result<()> {
        self.renew_time_limit(record);
        let changed = self.install_and_restart(record);
        if changed.is_ok() {
            self.context.package_lock = None;
            self.say("checking health");
        } else if let Err(error) = shell::kill(Vec::new(), || processes::descendants(getpid())) {
            self.say(&format!("warning: {error:#}"));
        }
        changed
    }

    async fn commit(&mut self, record: &Record) -> Result<()> {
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
    async fn confirm_harmless(&mut self, record: &Record) -> Result<()> {
        self.context.shell.set_time_limit(record.release.timeout);
        kind::for_release(&record.release)?.confirm_restore_harmless(&mut self.context, record)?;
        self.confirm_members_keep_programs(record).await?;

        let present = self.find_neighbours(record)?;
        let neighbours = Neighbours::load(&self.context, record).for_rollback(&mut self.context, record, present)?;
        // If the disk is full, the neighbours that were saved before the update are used instead.
        neighbours
            .save(&self.context, record)
            .unwrap_or_else(|error| self.say(&format!("warning: {error:#}")));
        Ok(())
    }

    async fn has_leftovers(&mut self, record: &Record) -> Result<bool> {
        self.context.shell.set_time_limit(record.release.timeout);
        kind::for_release(&record.release)?.has_leftovers(&mut self.context, record)
    }

    async fn restore(&mut self, record: &Record) -> Result<()> {
        self.context.shell.output.log_daemon_tail();
        self.note(|notes| notes.unrestored.clear());
        self.context.shell.set_time_limit(record.release.timeout);

        let kind = kind::for_release(&record.release)?;
        kind.confirm_restorable(&mut self.context, record)?;
        kind.acquire_lock(&mut self.context, record)?;

        if let Err(error) = services::stop(&mut self.context.shell, &record.release.services) {
            self.say(&format!("warning: {error:#}"));
        }
        kind.restore(&mut self.context, record)
            .inspect_err(|_| self.restart_agent(record))?;
        self.context.package_lock = None;

        self.restore_units(record)?;
        self.sync_file_systems()
    }

    /// Checks the health of the update's old or new version, as `side` selects.
    async fn check(&mut self, record: &Record, side: Side) -> Result<()> {
        let is_routine = self.order_folder.is_none() && !record.is_unfinished();
        health::check(&mut self.context, record, side, is_routine)
    }

    fn note(&mut self, change: impl FnOnce(&mut Notes)) {
        // Notes only guide the server's order and explain a wait, so a full disk must not fail the step.
        let _ = self.context.notes.update(|report| change(&mut report.notes));
    }

    async fn members(&mut self) -> Result<Vec<HostMember>> {
        self.started_members()
    }

    async fn check_member(&mut self, member: &HostMember) -> MemberCheck {
        self.open_member(member)
            .map_or_else(|error| MemberCheck::Failed(format!("{error:#}")), StartedMember::check)
    }

    async fn is_leader(&mut self, member: &HostMember) -> bool {
        self.open_member(member).is_ok_and(StartedMember::leads)
    }

    fn member_rules(&self) -> MemberRules {
        self.member_rules.clone()
    }

    async fn ask_to_spare(&mut self, member: &HostMember) -> Sparing {
        self.open_member(member).map_or_else(
            |error| Sparing::NotNow(format!("{error:#}")),
            StartedMember::ask_to_spare,
        )
    }

    async fn has_restarts(&mut self, record: &Record) -> Result<bool> {
        restarts::has_restarts(&mut self.context, record)
    }

    fn take_stale_members(&mut self) -> Vec<HostMember> {
        std::mem::take(&mut self.stale_members)
    }

    async fn restart_member(&mut self, member: &HostMember) -> Result<()> {
        self.open_member(member)?.restart(&mut self.context.shell)?;

        if services::has_systemd() && !packages::uses_dpkg_root() {
            let unit = maintenance::unit_of(self.context.component.data_folder(), member);
            restarts::report_member_restart(&mut self.context, unit);
        }
        Ok(())
    }

    /// A member that ran before an upgrade can do without the dependencies that the upgrade has added, because it will
    /// get the old version again.
    async fn confirm_members_keep_programs(&mut self, record: &Record) -> Result<()> {
        let is_upgrade = record.findings.previous.is_some();
        let mut members = self.started_members()?;
        members.retain(|member| !is_upgrade || member.find_in(&record.members).is_none());
        if members.is_empty() {
            return Ok(());
        }

        self.context.shell.set_time_limit(record.release.timeout);
        let removed = kind::for_release(&record.release)?.removed_files(&mut self.context, record)?;
        for member in members {
            let used = maintenance::files_in_use(self.context.component.data_folder(), &member);
            if let Some(file) = used.iter().find(|file| removed.contains(file)) {
                bail!(
                    "{member} runs {file}, which the rollback would remove: remove the service from this host, or \
                     repeat the rollback with --ignore-services"
                );
            }
        }
        Ok(())
    }

    async fn save_boot_state(&mut self, record: &Record) -> Result<()> {
        boot::save_daemons(&mut self.context, record)
    }

    async fn check_boot(&mut self, record: &Record) -> Result<()> {
        boot::check_daemons(&mut self.context, record)
    }
}
