//! Moves a job through its stages: starts them in order, gives their tasks their turns, and ends or cancels the job.
//!
//! A task becomes due at its turn, and gets the deadline `start_by`. A task without that deadline has not had its turn.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, Engine, JobEntry, Problem, Refusal, StageEntry, TaskPlace, refuse};
use crate::model::event;
use crate::model::job::{self, JobId, State, Task};
use crate::model::reason;
use crate::model::step::Step;
use crate::model::time::Now;

/// The reason of a task, and of its job, whose host has asked for the step to be repeated later.
pub(super) const PUT_OFF: &str = "put off: the server repeats it in a later job";

impl JobEntry {
    /// Creates the in-memory state of a job, positioned at its first open stage.
    pub(super) fn new(row: job::Job, keep_going: bool, stages: Vec<StageEntry>) -> Self {
        let mut job = Self {
            row,
            stages,
            current_stage: 0,
            is_stopped: false,
            halt_reason: None,
            keep_going,
            dropped_hosts: BTreeMap::new(),
            deliveries: BTreeMap::new(),
            followers: BTreeSet::new(),
        };

        // This never skips a stage that has stopped its job, because such a stage stays RUNNING until the job ends.
        while job
            .stages
            .get(job.current_stage)
            .is_some_and(|stage| !stage.row.state.is_open())
        {
            job.leave_stage();
        }

        job
    }

    /// Moves on from a stage that has ended. With `keep_going`, the hosts that did not succeed in it are dropped from
    /// the later stages.
    fn leave_stage(&mut self) {
        let stage = &self.stages[self.current_stage];
        for task in stage
            .tasks
            .iter()
            .filter(|task| self.keep_going && task.state != State::Successful)
        {
            self.dropped_hosts.entry(task.host.clone()).or_insert(stage.row.number);
        }
        self.current_stage += 1;
    }

    /// Returns whether the job was cancelled or halted, so that its running tasks must be cancelled.
    pub(super) fn is_cancelled(&self) -> bool {
        self.row.cancelled_at.is_some() || self.halt_reason.is_some()
    }

    /// Returns whether the job has stopped only because a host has put its work off.
    fn is_put_off(&self) -> bool {
        self.stages.get(self.current_stage).is_some_and(|stage| {
            let has_failed = stage.tasks.iter().any(|task| task.state == State::Failed);
            !has_failed && stage.tasks.iter().any(|task| stage.is_put_off(task))
        })
    }

    /// Returns the reason for the job's failure.
    fn failure_reason(&self) -> String {
        if let Some(reason) = &self.halt_reason {
            return reason.clone();
        }

        let count_failed = |stage: &StageEntry| stage.tasks.iter().filter(|task| task.state == State::Failed).count();
        match self.stages.get(self.current_stage) {
            Some(stage) => format!(
                "stage {} failed on {} of {} hosts",
                self.current_stage + 1,
                count_failed(stage),
                stage.tasks.len()
            ),
            None => {
                let hosts: BTreeSet<&str> = self.hosts().collect();
                format!("{} of {} hosts failed", self.dropped_hosts.len(), hosts.len())
            }
        }
    }

    /// Returns the host of each of the job's tasks. A host that is in several stages appears several times.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.stages
            .iter()
            .flat_map(|stage| &stage.tasks)
            .map(|task| task.host.as_str())
    }

    fn tasks_with_places(&self) -> impl Iterator<Item = (TaskPlace, &Task)> {
        let job = self.row.id;
        self.stages.iter().enumerate().flat_map(move |(stage, entry)| {
            entry
                .tasks
                .iter()
                .enumerate()
                .map(move |(task, row)| (TaskPlace { job, stage, task }, row))
        })
    }

    /// Returns the places of the open tasks for which `predicate` holds.
    pub(super) fn open_tasks(&self, predicate: impl Fn(&Task) -> bool) -> Vec<TaskPlace> {
        self.tasks_with_places()
            .filter(|(_, task)| task.state.is_open() && predicate(task))
            .map(|(place, _)| place)
            .collect()
    }
}

impl StageEntry {
    /// Creates the in-memory state of a stage. The count `failed` includes the `skipped` tasks, which were cancelled
    /// before their turn.
    pub(super) fn new(row: job::Stage, tasks: Vec<Task>) -> Self {
        let count = |predicate: fn(&Task) -> bool| tasks.iter().filter(|task| predicate(task)).count();
        let open = count(|task| task.state.is_open());
        let active = count(|task| task.state.is_open() && task.start_by.is_some());
        let failed = count(|task| !task.state.is_open() && task.state != State::Successful);
        let skipped = count(|task| task.state == State::Canceled && task.start_by.is_none());
        Self {
            row,
            tasks,
            next_task: 0,
            open,
            active,
            failed,
            skipped,
        }
    }

    /// Returns whether a started task of this stage keeps its full time limit even if it is cancelled.
    pub(super) fn is_uninterruptible(&self) -> bool {
        self.row.action.step().is_some_and(Step::is_uninterruptible)
    }

    /// Returns whether so many tasks have failed that the job stops. With `keep_going`, a `tolerate` of 0 means no
    /// limit, and skipped tasks do not count.
    fn stops_job(&self, keep_going: bool) -> bool {
        let tolerate = self.row.tolerate as usize;
        if keep_going {
            tolerate > 0 && self.failed - self.skipped > tolerate
        } else {
            self.failed > tolerate
        }
    }

    /// Returns whether a task of this stage has ended because its host has put the work off.
    pub(super) fn is_put_off(&self, task: &Task) -> bool {
        let ending = self.row.action.step().zip(task.exit_code);
        ending.is_some_and(|(step, code)| step.is_put_off_by(code))
    }

    /// Returns the final state of a stage that has not stopped its job.
    fn outcome(&self, keep_going: bool) -> State {
        if self.skipped == self.tasks.len() {
            State::Canceled
        } else if keep_going && self.failed > self.skipped {
            State::Failed
        } else {
            State::Successful
        }
    }

    /// Takes the index of the next task to get its turn. Returns `None` if no task is left, if the limit `parallel` is
    /// reached, or if the fleet gives the turns of this stage.
    fn take_next_task(&mut self) -> Option<usize> {
        let is_full = self.row.parallel != 0 && self.active >= self.row.parallel as usize;
        if is_full || self.row.action.takes_turns() {
            return None;
        }

        let is_new = |task: &Task| task.state == State::Pending && task.start_by.is_none();
        let next = self.next_task + self.tasks[self.next_task..].iter().position(is_new)?;
        self.next_task = next + 1;
        Some(next)
    }
}

impl Engine {
    /// Advances a job as far as it can go now: starts or ends the job, its stages and its tasks.
    pub(super) fn advance_job(&mut self, now: Now, id: JobId) {
        let Some(job) = self.jobs.get(&id) else { return };
        if !job.row.state.is_open() {
            return;
        }

        if job.row.state == State::Pending && !job.is_cancelled() {
            let waiting_reason = self.waiting_reason(job);
            let is_blocked = waiting_reason.is_some();
            let has_new_reason = waiting_reason != job.row.reason;
            self.change_job(id, |row| {
                row.reason = waiting_reason;
                if !is_blocked {
                    row.state = State::Running;
                    row.started_at = Some(now.wall);
                }
                has_new_reason || !is_blocked
            });

            if is_blocked {
                return;
            }
            // The event concerns no single host, and has no detail.
            self.record_event(now, "server", event::JOB_STARTED, Some(id), None, String::new());
        }

        while let Some(job) = self.jobs.get_mut(&id) {
            let is_cancelled = job.is_cancelled();
            let Some(stage) = job.stages.get_mut(job.current_stage) else {
                let state = if job.dropped_hosts.is_empty() {
                    State::Successful
                } else {
                    State::Failed
                };
                return self.end_job(now, id, state);
            };
            if is_cancelled {
                return self.stop_job(now, id);
            }

            if stage.row.state == State::Pending {
                stage.row.state = State::Running;
                let row = stage.row.clone();
                self.save_stage(row);
                self.skip_dropped_hosts(now, id);
            } else if stage.stops_job(job.keep_going) {
                return self.stop_job(now, id);
            } else if let Some(task) = stage.take_next_task() {
                let place = TaskPlace { job: id, stage: job.current_stage, task };
                self.make_due(now, place);
            } else if stage.open > 0 {
                return;
            } else {
                stage.row.state = stage.outcome(job.keep_going);
                let row = stage.row.clone();
                job.leave_stage();
                self.save_stage(row);
            }
        }
    }

    /// Cancels the tasks of the starting stage on the hosts that failed in an earlier stage.
    fn skip_dropped_hosts(&mut self, now: Now, id: JobId) {
        let job = &self.jobs[&id];
        let skip = |(task, row): (usize, &Task)| {
            let reason = reason::skipped_reason(&row.host, *job.dropped_hosts.get(&row.host)?);
            Some((TaskPlace { job: id, stage: job.current_stage, task }, reason))
        };
        let skipped: Vec<_> = job.stages[job.current_stage]
            .tasks
            .iter()
            .enumerate()
            .filter_map(skip)
            .collect();

        for (place, reason) in skipped {
            self.end_task(now, place, State::Canceled, Some(reason));
        }
    }

    /// Returns the reason why a job has to wait, or `None` if it may start.
    fn waiting_reason(&self, job: &JobEntry) -> Option<String> {
        if let Some(earlier) = job.row.follows.iter().rfind(|&&earlier| self.is_job_open(earlier)) {
            return Some(format!("waits for job {earlier}"));
        }
        if !job.row.exclusive {
            return None;
        }

        let previous_job = |host| self.exclusive_queues.get(host)?.range(..job.row.id).next_back();
        job.hosts()
            .find_map(|host| Some(format!("waits for job {} on {host}", previous_job(host)?)))
    }

    /// Cancels the tasks and stages of a job that have not had their turn, and ends the job once none of its tasks is
    /// open.
    fn stop_job(&mut self, now: Now, id: JobId) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        let stage_index = job.current_stage;
        let is_cancelled = job.row.cancelled_at.is_some();

        if !job.is_stopped {
            job.is_stopped = true;
            let cause = match &job.row.reason {
                Some(reason) if is_cancelled => reason.clone(),
                _ => format!("stage {} failed", stage_index + 1),
            };
            for place in job.open_tasks(|task| task.start_by.is_none()) {
                self.end_task(now, place, State::Canceled, Some(cause.clone()));
            }
            self.end_stages(id, State::Canceled, |row| row.state == State::Pending);
        }

        let Some(job) = self.jobs.get(&id) else { return };
        if job.stages.iter().all(|stage| stage.open == 0) {
            let is_put_off = job.is_put_off();
            let state = if is_cancelled || is_put_off {
                State::Canceled
            } else {
                State::Failed
            };
            if is_put_off && !is_cancelled {
                self.change_job(id, |row| {
                    row.reason = Some(PUT_OFF.to_owned());
                    // The row is saved with the job's end.
                    false
                });
            }
            self.end_stages(id, state, |row| row.state == State::Running);
            self.end_job(now, id, state);
        }
    }

    /// Sets the state of those stages of a job that `predicate` accepts, and saves them.
    fn end_stages(&mut self, id: JobId, state: State, predicate: impl Fn(&job::Stage) -> bool) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        let mut ended = Vec::new();
        for stage in job.stages.iter_mut().filter(|stage| predicate(&stage.row)) {
            stage.row.state = state;
            ended.push(stage.row.clone());
        }

        for stage in ended {
            self.save_stage(stage);
        }
    }

    fn end_job(&mut self, now: Now, id: JobId, state: State) {
        let Some(job) = self.jobs.get(&id) else { return };
        let failure = (state == State::Failed).then(|| job.failure_reason());

        if job.row.exclusive {
            for host in job.hosts() {
                let Some(queue) = self.exclusive_queues.get_mut(host) else {
                    continue;
                };
                queue.remove(&id);
                // The next exclusive job on this host may be able to start now.
                self.jobs_to_advance.extend(queue.range(id..).next());
                if queue.is_empty() {
                    self.exclusive_queues.remove(host);
                }
            }
        }

        self.following_jobs.remove(&id);
        self.jobs_to_advance.extend(self.following_jobs.range(id..));

        self.ended_jobs.push(id);
        let mut detail = state.name().to_owned();
        self.change_job(id, |row| {
            row.state = state;
            row.ended_at = Some(now.wall);
            row.reason = failure.or(row.reason.take());
            if let Some(reason) = &row.reason {
                detail = format!("{detail}: {reason}");
            }
            true
        });

        self.record_event(now, "server", event::JOB_ENDED, Some(id), None, detail);
    }

    /// Cancels an open job and its active tasks. Cancelling it a second time changes nothing.
    pub(crate) fn cancel_job(&mut self, now: Now, who: &str, id: JobId) -> Result<Answer, Refusal> {
        let Some(job) = self.jobs.get(&id).filter(|job| job.row.state.is_open()) else {
            return Err(if id <= self.last_job {
                refuse(Problem::Conflict, format!("job {id} has ended"))
            } else {
                refuse(
                    Problem::Missing,
                    format!("there is no job {id}: `hearsay job ls` lists the jobs"),
                )
            });
        };
        if job.row.cancelled_at.is_some() {
            return Ok(Answer::Done);
        }

        let active = job.open_tasks(|task| task.start_by.is_some());
        let reason = format!("cancelled by {who}");
        self.change_job(id, |row| {
            row.cancelled_at = Some(now.wall);
            row.reason = Some(reason.clone());
            true
        });
        self.record_event(now, who, event::JOB_CANCELLED, Some(id), None, String::new());

        for place in active {
            self.cancel_task(now, place, &reason);
        }
        self.jobs_to_advance.insert(id);
        Ok(Answer::Done)
    }

    /// Changes the row of a job, and saves it if `change` returns true.
    fn change_job(&mut self, id: JobId, change: impl FnOnce(&mut job::Job) -> bool) {
        if let Some(job) = self.jobs.get_mut(&id)
            && change(&mut job.row)
        {
            let row = job.row.clone();
            self.save_job(row);
        }
    }
}
