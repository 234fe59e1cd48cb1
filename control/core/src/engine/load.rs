//! Rebuilds the engine from the rows in the database when the server starts, including the timers of open tasks.
//!
//! A task with an order number has been sent to its host, and is running. A task with only `start_by` is due, and waits
//! until that time for a session.

use super::tasks::GRACE_PERIOD;
use super::{Engine, HostEntry, JobEntry, Saved, SavedJob, StageEntry, TaskPlace, Timer};
use crate::model::job::{NewStage, Task};
use crate::model::time::Now;

impl Engine {
    /// Returns an engine that continues from the saved rows. No host has a session yet. An empty [`Saved`] gives an
    /// engine without hosts and jobs.
    #[must_use]
    pub fn load(now: Now, saved: Saved) -> Self {
        let Saved { hosts, jobs, last_job, last_event } = saved;
        let hosts = hosts
            .into_iter()
            .map(|row| (row.name.clone(), HostEntry::new(now, row)))
            .collect();
        let mut engine = Self { hosts, last_job, last_event, ..Self::default() };

        for job in jobs {
            engine.load_job(now, job);
        }

        engine.advance_jobs(now);
        engine
    }

    /// Declares that all jobs submitted from now on are new. If the database turns out to be an old backup, an earlier
    /// server can have run only the jobs before them.
    pub(crate) fn begin_new_jobs(&mut self) {
        self.last_loaded_job = Some(self.last_job);
    }

    fn load_job(&mut self, now: Now, saved: SavedJob) {
        let SavedJob { job: row, keep_going, mut stages, mut tasks } = saved;

        stages.sort_by_key(|stage| stage.number);
        tasks.sort_by(|a, b| a.host.cmp(&b.host));
        let stages: Vec<StageEntry> = stages
            .into_iter()
            .map(|stage| {
                let tasks = tasks.extract_if(.., |task| task.stage == stage.number).collect();
                StageEntry::new(stage, tasks)
            })
            .collect();

        let job = JobEntry::new(row, keep_going, stages);
        let open = job.open_tasks(|_| true);
        self.open_tasks += open.len();
        self.add_job(job);

        for place in open {
            self.load_task(now, place);
        }
    }

    /// Registers an open task with its host as running or due, and sets its timer.
    fn load_task(&mut self, now: Now, place: TaskPlace) {
        let job = &self.jobs[&place.job];
        let stage = &job.stages[place.stage].row;
        let task = &job.stages[place.stage].tasks[place.task];
        let Some(host) = self.hosts.get_mut(&task.host) else {
            let reason = format!("{} was removed", task.host);
            return self.abandon_task(now, place, reason);
        };

        // The wall clock may have jumped, so the remaining time is capped at the full length of the time limit.
        let (deadline, time_limit) = match (task.order_number, task.start_by) {
            (Some(number), _) => {
                host.running.insert(number, place);
                // After a cancellation, the server waits only `GRACE_PERIOD` for the task to end.
                let ends_soon = job.row.cancelled_at.is_some() && !job.stages[place.stage].is_uninterruptible();
                (
                    task.deadline,
                    if ends_soon {
                        GRACE_PERIOD
                    } else {
                        stage.timeout + GRACE_PERIOD
                    },
                )
            }
            (None, Some(start_by)) => {
                host.due_tasks.insert(place);
                let session_wait = stage.wait.unwrap_or(NewStage::WAIT);
                (Some(start_by), session_wait)
            }
            (None, None) => return,
        };

        let remaining = deadline.unwrap_or_default().since(now.wall).min(time_limit);
        self.timers.set(Timer::Task(place), now.steady + remaining);
    }

    /// Returns the position of a task, or `None` if its job is not in memory.
    pub(super) fn place_of(&self, task: &Task) -> Option<TaskPlace> {
        let stages = &self.jobs.get(&task.job)?.stages;
        let stage = stages.iter().position(|stage| stage.row.number == task.stage)?;
        let index = stages[stage]
            .tasks
            .binary_search_by(|row| row.host.cmp(&task.host))
            .ok()?;
        Some(TaskPlace { job: task.job, stage, task: index })
    }
}
