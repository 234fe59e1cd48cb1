//! Handles the requests that preview, start and cancel updates.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::anyhow;

use super::services::Placement;
use super::turns::{member_rules, time_for_members};
use super::{Fleet, FleetChange, Start};
use crate::engine::{Problem, Refusal, StageHosts, list_hosts, refuse};
use crate::model::action::Action;
use crate::model::component::Health;
use crate::model::job::{self, JobId};
use crate::model::patch;
use crate::model::release::{Kind, Release};
use crate::model::report::Notes;
use crate::model::spec::Parallel;
use crate::model::step::{Step, Target};
use crate::model::time::Now;
use crate::model::update::{HostState, NewUpdate, Preview, SavedUpdate, State, Update, UpdateHost};

/// The maximum number of hosts that prepare at once, because they all download from the server.
pub(super) const PARALLEL_PREPARES_MAX: u32 = 32;

/// The time that a step gets in addition to the time limits of its release, for individual health checks and for the
/// disk.
pub(super) const TIMEOUT_MARGIN: Duration = Duration::from_secs(60);

impl Fleet {
    /// Checks an update, and returns what it would do, without starting it.
    ///
    /// # Errors
    /// Returns the refusal that starting the update would get.
    pub fn preview(&self, update: &NewUpdate) -> Result<Preview, Refusal> {
        let invalid = |detail| refuse(Problem::Invalid, detail);
        update.release.check().map_err(invalid)?;

        let chosen = update
            .on
            .choose(self.engine.host_rows())
            .map_err(|detail| invalid(anyhow!("`on`: {detail:#}")))?;
        let is_absent = |host: &String| self.engine.absent_since(host).is_some();
        let present = self.present_hosts(&chosen, update.skip_absent)?;
        self.check_update_hosts(&present, &update.release)?;
        // Each host gets three tasks: prepare, install and verify.
        self.engine.check_task_limit(3 * present.len())?;

        let count = u32::try_from(present.len()).unwrap_or(u32::MAX);
        let parallel = match update.parallel {
            None => count.div_ceil(10),
            Some(Parallel::Hosts(0)) => count,
            Some(Parallel::Hosts(hosts)) => hosts.min(count),
            Some(Parallel::Percent(percent)) => (count * percent.min(100) / 100).max(1),
        };

        let canaries = &present[..update.canary.min(count) as usize];
        // `unchanged` will mark a host that has this release already, and `deferred` one whose restore cannot be
        // expected soon.
        let host_row = |host: &String| UpdateHost {
            host: host.clone(),
            state: if is_absent(host) {
                HostState::Skipped
            } else {
                HostState::Untouched
            },
            previous: self
                .component(host, &update.release.name)
                .map(|component| component.version.clone()),
            reason: is_absent(host).then(|| "not connected".to_owned()),
            canary: canaries.contains(host),
            unchanged: false,
            failed: false,
            deferred: false,
            failed_restores: 0,
            jobs: Vec::new(),
            packages: None,
            services: Vec::new(),
            reboot_job: None,
            rebooted: false,
            old_agent: update.release.is_patch() && self.engine.has_old_agent(host),
            notes: Notes::default(),
        };

        let mut hosts = Vec::from_iter(chosen.iter().map(host_row));
        if update.release.may_stop_members() {
            let placement = self.placement();
            for row in hosts.iter_mut().filter(|row| row.state != HostState::Skipped) {
                self.note_services(row, &placement, update.ignore_services);
            }
        }
        let waits_for = self.engine.blocking_jobs(present.iter());
        Ok(Preview {
            release: update.release.clone(),
            parallel,
            hosts,
            waits_for,
        })
    }

    /// Returns those of the `chosen` hosts that are connected. Refuses any other, unless it may be skipped and one is
    /// left.
    pub(super) fn present_hosts(&self, chosen: &[String], skip_absent: bool) -> Result<Vec<String>, Refusal> {
        let is_absent = |host: &&String| self.engine.absent_since(host).is_some();
        let present: Vec<String> = chosen.iter().filter(|host| !is_absent(host)).cloned().collect();
        if !skip_absent || present.is_empty() {
            let remedy = if present.is_empty() {
                ""
            } else {
                ", or leave them out with --skip-absent (`skip_absent`)"
            };
            refuse_if_any(chosen.iter().filter(is_absent), |hosts| {
                format!("not connected: {hosts}. Start the agent there{remedy}")
            })?;
        }
        Ok(present)
    }

    /// Lists in a host's row the services that have a member there, and warns if the update cannot protect them.
    fn note_services(&self, row: &mut UpdateHost, placement: &Placement, ignore_services: bool) {
        let mut names = Vec::from_iter(placement.services_on(&row.host).map(|(_, name)| name.clone()));
        names.dedup();
        if names.is_empty() {
            return;
        }

        let listed = names.join(", ");
        if ignore_services {
            let warning = format!("--ignore-services may stop the member of {listed} although the service needs it");
            return row.notes.warnings.push(warning);
        }

        row.services = names;
    }

    /// Refuses the update if one of these connected hosts cannot take part in it.
    fn check_update_hosts(&self, hosts: &[String], release: &Release) -> Result<(), Refusal> {
        let lacks_facts = |host: &&String| self.engine.host_row(host).is_none_or(|row| row.facts.is_empty());
        refuse_if_any(hosts.iter().filter(lacks_facts), |hosts| {
            format!("just enrolled, and not ready yet: {hosts}. Try again in a moment")
        })?;
        self.engine.check_agents(hosts, Some("an update"))?;
        self.check_old_agents(hosts, release)?;

        for (id, rollout) in &self.rollouts {
            let noun = rollout.row.release.noun();
            let activity = if rollout.row.state == State::Running {
                "running"
            } else {
                "still rolling back"
            };
            refuse_if_any(hosts.iter().filter(|host| rollout.may_change(host)), |hosts| {
                format!("{noun} {id} is {activity} on {hosts}: wait for it (`hearsay {noun} show {id}`)")
            })?;
        }

        // A component is inconsistent if an installation or a restore did not finish. It blocks the update if its later
        // restore would undo a change to the same packages. A patch upgrades the packages that a host already has, and
        // is stored as the component `patch::NAME`.
        let blocks_update = |name: &str| match release.kind {
            Kind::Patch => true,
            Kind::Apt | Kind::Dnf | Kind::Configuration => name == release.name || name == patch::NAME,
            _ => name == release.name,
        };
        let rows = hosts
            .iter()
            .filter_map(|host| self.components.get(host))
            .flat_map(BTreeMap::values);
        let mut names = rows
            .filter(|row| row.component.state == Health::Inconsistent)
            .map(|row| &row.component.name);
        let Some(name) = names.find(|name| blocks_update(name) && !release.force) else {
            return Ok(());
        };

        let noun = if name == patch::NAME { "patch" } else { "update" };
        let is_inconsistent = |host: &&String| {
            self.component(host, name)
                .is_some_and(|entry| entry.state == Health::Inconsistent)
        };
        refuse_if_any(hosts.iter().filter(is_inconsistent), |hosts| {
            format!(
                "{name} is inconsistent on {hosts}: repeat `hearsay {noun} rollback`, or install over it with --force \
                 (`force`)"
            )
        })
    }

    /// Refuses an update that an old agent may get wrong without a sign, unless it is forced.
    fn check_old_agents(&self, hosts: &[String], release: &Release) -> Result<(), Refusal> {
        let work = match release.kind {
            Kind::Configuration => return self.check_configuration_agents(hosts),
            _ if release.force => return Ok(()),
            Kind::Archive => "keeping the data in older releases",
            Kind::Container if release.artifact.is_none() && !release.no_pull => "stopping after a failed pull",
            _ => return Ok(()),
        };

        // A host that gets its first archive has no older release.
        let is_exposed =
            |host: &&String| release.kind != Kind::Archive || self.component(host, &release.name).is_some();
        self.engine.check_current_agents(
            hosts.iter().filter(is_exposed),
            work,
            "take the risk with --force (`force`)",
        )
    }

    /// Starts an update as one exclusive job, and returns the job's number.
    pub(super) fn start_update(&mut self, now: Now, start: Start) -> Result<JobId, Refusal> {
        // `key` is the request's idempotency key. If `update sync` brings the release of an earlier update to further
        // hosts, `sync_of` is that update. `inherited` has the options that the release keeps from an earlier update.
        let Start {
            author,
            update,
            ticket,
            key,
            former: stored_duplicate,
            sync_of,
            inherited,
            deliveries,
        } = start;
        if let Some(id) = self.engine.find_duplicate(&author, key.as_ref(), stored_duplicate)? {
            return Ok(id);
        }

        let Preview { release, parallel, hosts, .. } = self.preview(&update)?;
        let is_configuration = release.is_configuration();
        let mut row = Update {
            // The update gets the number of its job.
            id: 0,
            canary: is_configuration.then_some(update.canary),
            release,
            state: State::Running,
            reason: None,
            ticket,
            author,
            on: (sync_of.is_none() && !is_configuration).then(|| update.on.into()),
            parallel,
            ignore_services: update.ignore_services,
            rollback_check: None,
            rollback_refusal: None,
            unchanged: false,
            sync_of,
            inherited,
            packages: Vec::new(),
            created_at: now.wall,
            succeeded_at: None,
            ended_at: None,
        };
        let stages = update_stages(&row, &hosts, &self.placement_for(&row));

        let title = row.release.title();
        let is_applied = row.release.is_patch() || is_configuration;
        let name = format!("{} {title}", if is_applied { "apply" } else { "update" });
        let id = self
            .engine
            .submit_update(now, (&row.author, key), name, stages, deliveries);
        let event = format!("{}.started", row.release.noun());
        self.record_event(now, &row.author, &event, Some(id), None, title);

        row.id = id;
        self.save_and_add_update(SavedUpdate::new(row, hosts));
        Ok(id)
    }

    pub(super) fn cancel_update(&mut self, now: Now, who: &str, id: JobId) -> Result<JobId, Refusal> {
        let detail = match self.rollouts.get(&id).map(|rollout| rollout.row.state) {
            Some(State::Running) => return self.engine.cancel_job(now, who, id).map(|_| id),
            Some(_) => {
                format!(
                    "{} {id} is rolling back, which cannot be cancelled",
                    self.rollouts[&id].row.release.noun()
                )
            }
            None => format!("update {id} has ended: see `hearsay update show {id}`"),
        };
        Err(refuse(Problem::Conflict, detail))
    }

    pub(super) fn save_and_add_update(&mut self, saved: SavedUpdate) {
        self.changes
            .push_back(FleetChange::Update(Box::new(saved.update.clone())));
        self.changes.extend(
            saved
                .hosts
                .iter()
                .map(|row| FleetChange::UpdateHost(saved.update.id, Box::new(row.clone()))),
        );
        self.add_update(saved);
    }
}

/// Returns the stages of an update's job. `placement` has the members of services that the update has to respect.
fn update_stages(update: &Update, hosts: &[UpdateHost], placement: &Placement) -> Vec<StageHosts> {
    let Update { release, ticket, parallel, .. } = update;
    let hosts_where = |predicate: fn(&UpdateHost) -> bool| -> Vec<String> {
        let hosts = hosts
            .iter()
            .filter(|row| row.state != HostState::Skipped && predicate(row));
        hosts.map(|row| row.host.clone()).collect()
    };
    let all_hosts = hosts_where(|_| true);

    let member_counts = all_hosts.iter().map(|host| placement.members_on(host).len());
    let members_time = time_for_members(release, member_counts.max().unwrap_or(0));
    let mut target = Target::new(release, ticket);
    target.members = member_rules(update, placement, all_hosts.iter().map(String::as_str));
    let is_ordered_later = release.skip_newer || release.is_configuration();
    target.members.takes_turns = !members_time.is_zero() || release.reboot().is_some() || is_ordered_later;

    // The health check must pass within the time `ready`, and then keep passing for the time `soak`.
    // A new version of Hearsay's own agent gets the time `ready` a second time, to connect. A patch may install such a
    // version too.
    let ready = release.ready * (1 + u32::from(release.is_hearsay() || release.is_patch()));
    // An install step may wait for the host's lock, then install, and then restore.
    let install_timeout = release.timeout * 2 + ready + release.soak + restore_timeout(release) + members_time * 2;

    // An old agent would also restart the units that carry its host's network or guests.
    let mut cautious = release.clone();
    if let Some(choice) = &mut cautious.patch {
        choice.restart_stale = false;
    }
    let [prepare, prepare_old] =
        [release.clone(), cautious].map(|release| Step::Prepare(ticket.clone(), Box::new(release)));
    let prepare_timeout = release.timeout + members_time + TIMEOUT_MARGIN;
    let install = Step::Install(target.clone());
    // Hosts that take turns share one stage, because their canaries are chosen only after they have prepared.
    let (canaries, others) = if target.members.takes_turns {
        (Vec::new(), all_hosts.clone())
    } else {
        (hosts_where(|row| row.canary), hosts_where(|row| !row.canary))
    };

    let stages = [
        step_stage(
            &prepare,
            PARALLEL_PREPARES_MAX,
            prepare_timeout,
            hosts_where(|row| !row.old_agent),
        ),
        step_stage(
            &prepare_old,
            PARALLEL_PREPARES_MAX,
            prepare_timeout,
            hosts_where(|row| row.old_agent),
        ),
        step_stage(&install, *parallel, install_timeout, canaries),
        step_stage(&install, *parallel, install_timeout, others),
        // The last step also deletes older releases, which takes about as long as preparing one.
        step_stage(&Step::Verify(target), 0, prepare_timeout, all_hosts),
    ];
    stages.into_iter().filter(|(_, hosts)| !hosts.is_empty()).collect()
}

/// Returns the time limit of a restore. The old version may need longer to become ready than the new one.
pub(super) fn restore_timeout(release: &Release) -> Duration {
    release.timeout * 2 + release.ready + TIMEOUT_MARGIN
}

/// Returns a stage that runs a step on these hosts, and tolerates no failure. A `parallel` of 0 means no limit.
pub(super) fn step_stage(step: &Step, parallel: u32, timeout: Duration, hosts: Vec<String>) -> StageHosts {
    let row = job::Stage {
        parallel,
        ..job::Stage::new(Action::Step(step.clone()), timeout)
    };
    (row, hosts)
}

/// Refuses an update if `hosts` is not empty. `detail` builds the message from the list of their names.
fn refuse_if_any<'a>(
    hosts: impl Iterator<Item = &'a String>,
    detail: impl FnOnce(String) -> String,
) -> Result<(), Refusal> {
    let refusal = |hosts| refuse(Problem::Conflict, format!("{}. Nothing was started", detail(hosts)));
    list_hosts(hosts).map_or(Ok(()), |hosts| Err(refusal(hosts)))
}
