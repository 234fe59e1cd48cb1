//! The functions of the engine that only the [fleet](crate::fleet) uses.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Answer, Effect, Engine, Refusal, TaskPlace};
use crate::model::action::Action;
use crate::model::host::Host;
use crate::model::job::{JobId, Stage, State, Task};
use crate::model::step::Step;
use crate::model::time::Now;

impl Engine {
    /// Queues the answer to a request that the fleet has handled.
    pub(crate) fn queue_answer(&mut self, id: u64, answer: Result<Answer, Refusal>) {
        self.effects.push_back(Effect::Answer { id, answer });
    }

    /// Allocates the number for an event that the fleet saves itself.
    pub(crate) fn allocate_event_id(&mut self) -> u64 {
        self.last_event += 1;
        self.last_event
    }

    pub(crate) fn host_rows(&self) -> impl Iterator<Item = &Host> + Clone {
        self.hosts.values().map(|host| &host.row)
    }

    pub(crate) fn host_row(&self, name: &str) -> Option<&Host> {
        self.hosts.get(name).map(|host| &host.row)
    }

    /// Returns the steady time since which a host has had no session, or `None` while it has one. For an unknown host
    /// the time is zero.
    pub(crate) fn absent_since(&self, name: &str) -> Option<Duration> {
        self.hosts.get(name).map_or(Some(Duration::ZERO), |host| {
            host.session.is_none().then_some(host.disconnected_at)
        })
    }

    pub(crate) fn is_job_open(&self, id: JobId) -> bool {
        self.jobs.get(&id).is_some_and(|job| job.row.state.is_open())
    }

    /// Returns whether a job has started and not ended. An exclusive job that waits for another has not started.
    pub(crate) fn is_job_running(&self, id: JobId) -> bool {
        self.jobs.get(&id).is_some_and(|job| job.row.state == State::Running)
    }

    /// Returns whether the present stage of a job installs an update.
    pub(crate) fn is_installing(&self, id: JobId) -> bool {
        let stage = self.jobs.get(&id).and_then(|job| job.stages.get(job.current_stage));
        stage.is_some_and(|stage| matches!(stage.row.action.step(), Some(Step::Install(_))))
    }

    /// Returns a job's running stage, and the hosts that wait for their turn in it. Returns `None` unless the stage
    /// leaves the turns to the fleet.
    pub(crate) fn waiting_for_turns(&self, id: JobId) -> Option<(&Stage, BTreeSet<&str>)> {
        let job = self.jobs.get(&id).filter(|job| !job.is_cancelled())?;
        let stage = job.stages.get(job.current_stage)?;

        let waiting = stage.tasks.iter().filter(|task| is_waiting(task));
        (stage.row.state == State::Running && stage.row.action.takes_turns())
            .then(|| (&stage.row, waiting.map(|task| &*task.host).collect()))
    }

    /// Returns the open jobs that have a stage with the action `reboot`.
    pub(crate) fn jobs_with_reboots(&self) -> impl Iterator<Item = JobId> {
        let open = self.jobs.values().filter(|job| job.row.state.is_open());
        open.filter(|job| job.has_reboots()).map(|job| job.row.id)
    }

    /// Returns the hosts that the action `reboot` of a job is restarting now.
    pub(crate) fn rebooting_hosts(&self, id: JobId) -> impl Iterator<Item = &str> {
        let stage = self.jobs.get(&id).and_then(|job| job.stages.get(job.current_stage));
        let stage = stage.filter(|stage| matches!(stage.row.action, Action::Reboot(_)));
        let tasks = stage.into_iter().flat_map(|stage| &stage.tasks);
        tasks
            .filter(|task| task.state.is_open() && !is_waiting(task))
            .map(|task| &*task.host)
    }

    /// Notes that canaries have tried the changes that these hosts of an update are about to install.
    pub(crate) fn add_followers(&mut self, id: JobId, hosts: impl Iterator<Item = String>) {
        if let Some(job) = self.jobs.get_mut(&id) {
            job.followers.extend(hosts);
        }
    }

    /// Gives their turn to these hosts, which must come from [`waiting_for_turns`](Self::waiting_for_turns).
    pub(crate) fn give_turns(&mut self, now: Now, id: JobId, hosts: &BTreeSet<String>) {
        let Some(job) = self.jobs.get(&id).filter(|_| !hosts.is_empty()) else {
            return;
        };

        let stage = job.current_stage;
        let tasks = job.stages[stage].tasks.iter().enumerate();
        let chosen = tasks.filter(|(_, task)| is_waiting(task) && hosts.contains(&task.host));
        let places = Vec::from_iter(chosen.map(|(task, _)| TaskPlace { job: id, stage, task }));
        for place in places {
            self.make_due(now, place);
        }
    }

    /// Returns whether a host has a due or running task of a job.
    pub(crate) fn has_active_task(&self, name: &str, job: JobId) -> bool {
        self.hosts.get(name).is_some_and(|host| {
            host.due_tasks
                .iter()
                .chain(host.running.values())
                .any(|place| place.job == job)
        })
    }

    /// Returns the step that a task runs, or `None` if its action is not a step or its job is not in memory.
    pub(crate) fn step_of(&self, task: &Task) -> Option<&Step> {
        self.jobs
            .get(&task.job)?
            .stages
            .iter()
            .find(|stage| stage.row.number == task.stage)?
            .row
            .action
            .step()
    }

    /// Makes a job fail: no further task starts, and its active tasks are cancelled. Tasks that are
    /// [uninterruptible](Step::is_uninterruptible) run to their end if they have started.
    ///
    /// A restart forgets the reason and any undelivered cancellations, so the caller must halt the job again after a
    /// restart.
    pub(crate) fn halt_job(&mut self, now: Now, id: JobId, reason: &str) {
        let Some(job) = self
            .jobs
            .get_mut(&id)
            .filter(|job| job.row.state.is_open() && !job.is_cancelled())
        else {
            return;
        };

        job.halt_reason = Some(reason.to_owned());
        // A task gets its `start_by` when it becomes due, so this selects the due and the running tasks.
        for place in job.open_tasks(|task| task.start_by.is_some()) {
            self.cancel_task(now, place, "cancelled after a failure");
        }

        self.jobs_to_advance.insert(id);
        self.advance_jobs(now);
    }
}

/// Returns whether a task has yet to get its turn. A task gets the deadline `start_by` with its turn.
fn is_waiting(task: &Task) -> bool {
    task.state == State::Pending && task.start_by.is_none()
}
