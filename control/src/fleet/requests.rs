//! Starting, cancelling and rolling back updates.

use std::time::Duration;

use super::components::facts;
use super::{Change, Fleet, Start};
use crate::engine::{Problem, Refusal, StageHosts, list_hosts, refuse};
use crate::model::component::Health;
use crate::model::job::{self, JobId};
use crate::model::release::Release;
use crate::model::spec::Parallel;
use crate::model::step::{self, Step, Target};
use crate::model::time::Now;
use crate::model::update::{HostState, NewUpdate, Preview, SavedUpdate, State, Update, UpdateHost};

/// Most hosts that prepare at once. They all download from the server.
const PREPARING_MAX: u32 = 32;

/// Time that a step needs beside the times of its release: for single health checks, and for the disk.
const MARGIN: Duration = Duration::from_secs(60);

impl Fleet {
    /// Checks an update, and tells what it would do.
    ///
    /// # Errors
    /// It would be refused.
    pub fn preview(&self, update: &NewUpdate) -> Result<Preview, Refusal> {
        let invalid = |detail| refuse(Problem::Invalid, detail);
        update.release.check().map_err(invalid)?;
        let chosen = update.on.choose(self.engine.host_rows()).map_err(|detail| invalid(format!("`on`: {detail}")))?;
        let is_absent = |host: &String| self.engine.absent_since(host).is_some();
        let present: Vec<String> = chosen.iter().filter(|host| !is_absent(host)).cloned().collect();
        if !update.skip_absent || present.is_empty() {
            let remedy = if present.is_empty() { "" } else { ", or leave them out with --skip-absent (`skip_absent`)" };
            let absent = chosen.iter().filter(|host| is_absent(host));
            conflict(absent, |hosts| format!("not connected: {hosts}. Start the agent there{remedy}"))?;
        }
        self.check_hosts(&present, &update.release)?;
        self.engine.check_room(3 * present.len())?;
        let count = u32::try_from(present.len()).unwrap_or(u32::MAX);
        let parallel = match update.parallel {
            None => count.div_ceil(10),
            Some(Parallel::Hosts(0)) => count,
            Some(Parallel::Hosts(hosts)) => hosts.min(count),
            Some(Parallel::Percent(percent)) => (count * percent.min(100) / 100).max(1),
        };
        let canaries = &present[..update.canary.min(count) as usize];
        let row = |host: &String| UpdateHost {
            host: host.clone(),
            state: if is_absent(host) { HostState::Skipped } else { HostState::Untouched },
            previous: self.component(host, &update.release.name).map(|component| component.version.clone()),
            reason: is_absent(host).then(|| "not connected".to_owned()),
            canary: canaries.contains(host),
            unchanged: false,
            failed: false,
            deferred: false,
            failed_restores: 0,
            jobs: Vec::new(),
        };
        let (hosts, waits_for) = (chosen.iter().map(row).collect(), self.engine.queue(present.iter()));
        Ok(Preview { release: update.release.clone(), parallel, hosts, waits_for })
    }

    /// Refuses connected hosts that cannot take part.
    fn check_hosts(&self, hosts: &[String], release: &Release) -> Result<(), Refusal> {
        let level = |host: &String| self.engine.host_row(host).and_then(facts).map(|facts| facts.steps);
        conflict(hosts.iter().filter(|host| level(host).is_none()), |hosts| {
            format!("just enrolled, and not ready yet: {hosts}. Try again in a moment")
        })?;
        self.engine.check_own_agents(hosts, "an update")?;
        conflict(hosts.iter().filter(|host| level(host) < Some(step::LEVEL)), |hosts| {
            format!(
                "the agent is too old for updates on {hosts}: upgrade it there, or exclude those hosts with `!NAME`"
            )
        })?;
        for (id, rollout) in &self.rollouts {
            let doing = if rollout.row.state == State::Running { "running" } else { "still rolling back" };
            conflict(hosts.iter().filter(|host| rollout.occupies(host)), |hosts| {
                format!("update {id} is {doing} on {hosts}: wait for it (`hearsay update show {id}`)")
            })?;
        }
        let name = &release.name;
        let is_inconsistent = |host: &&String| {
            !release.force && self.component(host, name).is_some_and(|it| it.state == Health::Inconsistent)
        };
        conflict(hosts.iter().filter(is_inconsistent), |hosts| {
            format!(
                "{name} is inconsistent on {hosts}: repeat `hearsay update rollback`, or install over it with --force \
                 (`force`)"
            )
        })
    }

    pub(super) fn start(&mut self, now: Now, start: Start) -> Result<JobId, Refusal> {
        let Start { author, update, ticket, key, former } = start;
        if let Some(id) = self.engine.replay(&author, key.as_ref(), former)? {
            return Ok(id);
        }
        let Preview { release, parallel, hosts, .. } = self.preview(&update)?;
        let target = Target::new(&release, &ticket);
        let names = |fits: fn(&UpdateHost) -> bool| -> Vec<String> {
            let hosts = hosts.iter().filter(|row| row.state != HostState::Skipped && fits(row));
            hosts.map(|row| row.host.clone()).collect()
        };
        // A new version of Hearsay has that time again to connect.
        let ready = release.ready * (1 + u32::from(release.is_hearsay()));
        // An install may wait for the host's lock, install, and restore.
        let install_time = release.timeout * 2 + ready + release.soak + restore_time(&release);
        let prepare = Step::Prepare(ticket.clone(), Box::new(super::compat::for_hosts(&release)));
        let stages = [
            stage(&prepare, PREPARING_MAX, release.timeout + MARGIN, names(|_| true)),
            stage(&Step::Install(target.clone()), parallel, install_time, names(|row| row.canary)),
            stage(&Step::Install(target.clone()), parallel, install_time, names(|row| !row.canary)),
            stage(&Step::Verify(target.clone()), 0, MARGIN, names(|_| true)),
        ];
        let stages = stages.into_iter().filter(|(_, hosts)| !hosts.is_empty()).collect();
        let id = self.engine.submit_steps(now, &author, format!("update {target}"), key, true, stages);
        self.record(now, &author, "update.started", Some(id), None, target.to_string());
        let row = Update {
            id,
            release,
            state: State::Running,
            reason: None,
            ticket,
            author,
            parallel,
            unchanged: false,
            created_at: now.wall,
            succeeded_at: None,
            ended_at: None,
        };
        self.save_and_add(SavedUpdate::new(row, hosts));
        Ok(id)
    }

    pub(super) fn cancel(&mut self, now: Now, who: &str, id: JobId) -> Result<JobId, Refusal> {
        let detail = match self.rollouts.get(&id).map(|rollout| rollout.row.state) {
            Some(State::Running) => return self.engine.cancel(now, who, id).map(|_| id),
            Some(_) => format!("update {id} is rolling back, which cannot be cancelled"),
            None => format!("update {id} has ended: see `hearsay update show {id}`"),
        };
        Err(refuse(Problem::Conflict, detail))
    }

    pub(super) fn roll_back(
        &mut self,
        now: Now,
        who: &str,
        mut saved: SavedUpdate,
        later: &[Update],
    ) -> Result<JobId, Refusal> {
        let id = saved.update.id;
        let state = self.rollouts.get(&id).map_or(saved.update.state, |rollout| rollout.row.state);
        // A later update that left something on a host may have deleted the old version there.
        let has_replaced = |update: &&Update| match update.state {
            State::Failed => update.release.no_rollback,
            State::RolledBack => update.succeeded_at.is_some(),
            _ => !update.unchanged,
        };
        let obstacle = match (state, later.iter().find(has_replaced)) {
            // The response to the first request may have been lost.
            (State::RollingBack, _) => return Ok(id),
            (State::Running, _) => Some(format!("is running: `hearsay update cancel {id}` stops it and rolls it back")),
            (State::RolledBack, _) => Some("is rolled back already".to_owned()),
            _ if saved.update.release.no_rollback => {
                Some("was started with `no_rollback`: install the old version with a new update".to_owned())
            }
            _ if saved.update.unchanged => {
                Some("found its version on all hosts: roll back the update that installed it".to_owned())
            }
            (State::Failed, _) => Some("changed no host, so there is nothing to roll back".to_owned()),
            (_, Some(Update { id: newer, release, .. })) => Some(format!(
                "was followed by update {newer} of {}, and a rollback goes back one step only: install the old \
                 version with a new update",
                release.name
            )),
            (_, None) => None,
        };
        if let Some(obstacle) = obstacle {
            return Err(refuse(Problem::Conflict, format!("update {id} {obstacle}")));
        }
        for row in
            saved.hosts.iter_mut().filter(|row| matches!(row.state, HostState::Updated | HostState::Inconsistent))
        {
            row.state = if self.engine.host_row(&row.host).is_some() { HostState::Owed } else { HostState::Removed };
            (row.failed_restores, row.reason) = (0, None);
        }
        let reason = format!("requested by {who}");
        self.record(now, who, "update.rolling_back", Some(id), None, reason.clone());
        saved.update.reason.get_or_insert(reason);
        (saved.update.state, saved.update.ended_at) = (State::RollingBack, None);
        self.save_and_add(saved);
        Ok(id)
    }

    fn save_and_add(&mut self, saved: SavedUpdate) {
        self.changes.push_back(Change::Update(Box::new(saved.update.clone())));
        self.changes.extend(saved.hosts.iter().map(|row| Change::UpdateHost(saved.update.id, row.clone())));
        self.add(saved);
    }
}

/// Returns the time limit of a restore. The old version may need longer to be ready than the new one.
pub(super) fn restore_time(release: &Release) -> Duration {
    release.timeout * 2 + release.ready + MARGIN
}

pub(super) fn stage(step: &Step, parallel: u32, timeout: Duration, hosts: Vec<String>) -> StageHosts {
    let (action, state) = (step.to_action(), job::State::Pending);
    (job::Stage { job: 0, number: 0, state, action, parallel, tolerate: 0, wait: None, timeout }, hosts)
}

/// Refuses an update if there are any such hosts.
fn conflict<'a>(hosts: impl Iterator<Item = &'a String>, detail: impl FnOnce(String) -> String) -> Result<(), Refusal> {
    let refusal = |hosts| refuse(Problem::Conflict, format!("{}. Nothing was started", detail(hosts)));
    list_hosts(hosts).map_or(Ok(()), |hosts| Err(refusal(hosts)))
}
