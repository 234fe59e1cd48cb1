//! Moves a task through its life cycle.
//!
//! A task becomes due when its turn comes. It starts when its host has a session, over which the engine sends it as an
//! order. It ends with a result, a cancellation or a missed deadline.

use std::borrow::Cow;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::jobs::PUT_OFF;
use super::{Engine, JobEntry, TaskPlace, Timer};
use crate::model::action::{Action, Reboot};
use crate::model::event;
use crate::model::host::Host;
use crate::model::job::{NewStage, Stage, State, Task};
use crate::model::options::Work;
use crate::model::step::{MEMBER_RULES_VARIABLE, Step, Target};
use crate::model::time::{Now, Time};
use crate::services::lineage;
use crate::services::repair::Findings;
use crate::session::{Order, ToHost};

/// The time that the server waits for an action after its timeout or its cancellation, before it gives up on the
/// action.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(60);

impl Engine {
    /// Gives a task its turn. The task starts at once if its host has a session, and otherwise waits for one.
    pub(super) fn make_due(&mut self, now: Now, place: TaskPlace) {
        let Some(job) = self.jobs.get_mut(&place.job) else {
            return;
        };
        let stage = &mut job.stages[place.stage];
        stage.active += 1;
        let task = &mut stage.tasks[place.task];
        let Some(host) = self.hosts.get_mut(&task.host) else {
            return;
        };

        // By default, a task does not wait for a host that gossip membership considers dead.
        let default_wait = if host.is_dead { Duration::ZERO } else { NewStage::WAIT };
        let wait = stage.row.wait.unwrap_or(default_wait);
        task.start_by = Some(now.wall.after(wait));
        host.due_tasks.insert(place);

        if host.session.is_some() {
            self.start_task(now, place);
        } else {
            let task = task.clone();
            self.save_task(task);
            self.timers.set(Timer::Task(place), now.steady + wait);
        }
    }

    /// Starts a due task by sending its order to the host, which must have a session. The task fails instead if the
    /// host cannot get its secrets.
    pub(super) fn start_task(&mut self, now: Now, place: TaskPlace) {
        let Some(action) = self.order_action_or_fail(now, place) else {
            return;
        };
        let Some(job) = self.jobs.get_mut(&place.job) else {
            return;
        };
        let stage = &mut job.stages[place.stage];
        let task = &mut stage.tasks[place.task];
        let Some(host) = self.hosts.get_mut(&task.host) else {
            return;
        };

        let number = host.row.next_order;
        host.row.next_order += 1;
        host.due_tasks.remove(&place);
        host.running.insert(number, place);

        let time_limit = stage.row.timeout + GRACE_PERIOD;
        task.state = State::Running;
        task.order_number = Some(number);
        task.started_at = Some(now.wall);
        task.deadline = Some(now.wall.after(time_limit));
        let task = task.clone();
        self.timers.set(Timer::Task(place), now.steady + time_limit);

        self.save_host(&task.host);
        let detail = format!("order {number}");
        self.record_event(
            now,
            "server",
            event::TASK_STARTED,
            Some(task.job),
            Some(&task.host),
            detail,
        );
        self.save_task(task);
        self.send_order(place, number, action);
    }

    /// Returns the JSON action of a task's order, with the present values of its secrets. If one of them is unusable,
    /// it fails the task and returns `None`, because a command must never run without a secret.
    pub(super) fn order_action_or_fail(&mut self, now: Now, place: TaskPlace) -> Option<String> {
        let job = self.jobs.get(&place.job)?;
        let stage = &job.stages[place.stage];
        let host = self.hosts.get(&stage.tasks[place.task].host)?;

        match self.order_action(job, &stage.row, &host.row) {
            Ok(action) => Some(action),
            Err(reason) => {
                self.end_task(now, place, State::Failed, Some(format!("{reason:#}")));
                None
            }
        }
    }

    fn order_action(&self, job: &JobEntry, stage: &Stage, host: &Host) -> Result<String> {
        let mut options = self.resolve_secrets(&stage.options, &host.cluster)?;
        let mut action = Cow::Borrowed(&stage.action);

        match &stage.action {
            // The keys of a reboot travel in `MEMBER_RULES_VARIABLE`.
            Action::Reboot(_) => action = Cow::Owned(Action::Reboot(Reboot::default())),
            Action::Step(step) if step.takes_delivery() => {
                let delivery = job.deliveries.get(&host.name);
                let delivery = delivery.context("the server has restarted, and lost the files: repeat the command")?;
                options.to_mut().stdin = Some(serde_json::to_vec(&**delivery)?);
            }
            Action::Step(Step::Install(target)) if job.followers.contains(&host.name) => {
                let target = Target { follows_canaries: true, ..target.clone() };
                action = Cow::Owned(Action::Step(Step::Install(target)));
            }
            _ => {}
        }
        Ok(Work::order_json(&action, &options))
    }

    /// Sends the order of a running task, for the first time or again.
    pub(super) fn send_order(&mut self, place: TaskPlace, number: u64, action: String) {
        let job = &self.jobs[&place.job];
        let stage = &job.stages[place.stage];
        let host = stage.tasks[place.task].host.clone();

        let variables = [("HEARSAY_INDEX", place.task), ("HEARSAY_COUNT", stage.tasks.len())];
        // If the previous stage was a survey, such as a Redis primary reporting how far its data goes, its result is
        // passed on in an environment variable.
        let survey_stage = job.stages[..place.stage]
            .last()
            .filter(|previous| previous.row.action.step().is_some_and(Step::is_survey));
        let survey = survey_stage
            .and_then(|previous| Some((lineage::VARIABLE.to_owned(), previous.tasks.first()?.reason.clone()?)));
        let findings = job.stages[..place.stage]
            .iter()
            .filter(|earlier| matches!(earlier.row.action.step(), Some(Step::Service(step)) if step.verb.has_finding()))
            .flat_map(|earlier| &earlier.tasks)
            .filter_map(|task| task.reason.as_deref());

        let member_rules = match &stage.row.action {
            Action::Reboot(reboot) => serde_json::to_string(&reboot.members).ok(),
            _ => None,
        };

        let order = Order {
            number,
            action,
            variables: variables
                .map(|(name, value)| (name.to_owned(), value.to_string()))
                .into_iter()
                .chain(survey)
                .chain(Findings::variable(findings))
                .chain(member_rules.map(|json| (MEMBER_RULES_VARIABLE.to_owned(), json)))
                .collect(),
            timeout_seconds: u32::try_from(stage.row.timeout.as_secs()).unwrap_or(u32::MAX),
            // An exclusive order waits at the host for other exclusive orders.
            exclusive: job.row.exclusive,
        };
        self.send(&host, ToHost::Order(order));
    }

    /// Fails a task whose deadline has passed: its host did not connect, or did not report the result.
    pub(super) fn on_deadline(&mut self, now: Now, place: TaskPlace) {
        // The result of a batch's item is held back until the rest of its log arrives. At the deadline, such a result
        // is processed without that rest.
        if self.release_overdue_result(now, place) {
            return;
        }

        let task = self.task(place);
        let Some(host) = self.hosts.get(&task.host) else { return };
        let name = &host.row.name;
        let last_seen = format_time(now, host.row.seen_at);
        let Some(number) = task.order_number else {
            let reason = format!("{name} is not connected, last seen {last_seen}");
            return self.end_task(now, place, State::Failed, Some(reason));
        };

        if host.session.is_some() {
            let reason = format!("{name} is connected, but did not report the end of order {number} in time");
            let name = name.clone();
            self.abandon_task(now, place, reason);
            self.send(&name, ToHost::Cancel(number));
        } else {
            let reason = format!("no answer from {name} since {last_seen}");
            self.abandon_task(now, place, reason);
        }
    }

    /// Cancels an open task. One that has not started ends at once. A running one is sent a cancellation, and has at
    /// most `GRACE_PERIOD` left unless it is uninterruptible.
    pub(super) fn cancel_task(&mut self, now: Now, place: TaskPlace, reason: &str) {
        let Some(number) = self.task(place).order_number else {
            return self.end_task(now, place, State::Canceled, Some(reason.to_owned()));
        };

        if !self.jobs[&place.job].stages[place.stage].is_uninterruptible() {
            self.change_task(place, |task| {
                task.deadline = task.deadline.min(Some(now.wall.after(GRACE_PERIOD)));
            });
            self.timers
                .bring_forward(&Timer::Task(place), now.steady + GRACE_PERIOD);
        }

        let task = self.task(place).clone();
        let has_session = self.hosts.get(&task.host).is_some_and(|host| host.session.is_some());
        if has_session {
            self.send(&task.host, ToHost::Cancel(number));
        }
        self.save_task(task);
    }

    /// Ends an open task whose command must not continue. Its deadline is moved to now, so the command is cancelled if
    /// the host reconnects with it still running.
    pub(super) fn abandon_task(&mut self, now: Now, place: TaskPlace, reason: String) {
        self.change_task(place, |task| task.deadline = task.deadline.min(Some(now.wall)));
        self.end_lost_task(now, place, reason);
    }

    /// Ends an open task without a report from its host. The task fails, unless its job was cancelled.
    pub(super) fn end_lost_task(&mut self, now: Now, place: TaskPlace, reason: String) {
        let is_cancelled = self.jobs[&place.job].row.cancelled_at.is_some();
        let state = if is_cancelled { State::Canceled } else { State::Failed };
        self.end_task(now, place, state, Some(reason));
    }

    /// Ends a task in the given state, updates the counts of its stage, and saves it. Does nothing if the task has
    /// already ended.
    pub(super) fn end_task(&mut self, now: Now, place: TaskPlace, state: State, reason: Option<String>) {
        let Some(job) = self.jobs.get_mut(&place.job) else {
            return;
        };
        let stage = &mut job.stages[place.stage];
        let (state, reason) = if stage.is_put_off(&stage.tasks[place.task]) {
            (State::Canceled, Some(PUT_OFF.to_owned()))
        } else {
            (state, reason)
        };
        let task = &mut stage.tasks[place.task];
        if !task.state.is_open() {
            return;
        }

        let was_due = task.start_by.is_some();
        task.state = state;
        task.reason = reason;
        task.ended_at = Some(now.wall);

        stage.open -= 1;
        stage.active -= usize::from(was_due);
        stage.failed += usize::from(state != State::Successful);
        stage.skipped += usize::from(state == State::Canceled && !was_due);
        self.open_tasks -= 1;
        self.jobs_to_advance.insert(place.job);

        let task = task.clone();
        if was_due {
            self.timers.stop(&Timer::Task(place));
            if let Some(host) = self.hosts.get_mut(&task.host) {
                host.due_tasks.remove(&place);
                if let Some(number) = task.order_number {
                    host.running.remove(&number);
                }
            }
            let detail = task.reason.as_ref().map_or_else(
                || state.name().to_owned(),
                |reason| format!("{}: {reason}", state.name()),
            );
            self.record_event(
                now,
                "server",
                event::TASK_ENDED,
                Some(task.job),
                Some(&task.host),
                detail,
            );
        }

        self.save_task(task);
    }

    /// Changes the row of a task in memory, and returns a copy.
    pub(super) fn change_task(&mut self, place: TaskPlace, change: impl FnOnce(&mut Task)) -> Task {
        let job = self
            .jobs
            .get_mut(&place.job)
            .expect("a place is in a job that the engine has");
        let task = &mut job.stages[place.stage].tasks[place.task];
        change(task);
        task.clone()
    }
}

/// Formats a time for a message, without the date if that is today.
pub(super) fn format_time(now: Now, time: Time) -> String {
    let now = now.wall.to_string();
    let time = time.to_string();
    match (now.split_once(' '), time.split_once(' ')) {
        (Some((today, _)), Some((day, clock))) if today == day => clock.to_owned(),
        _ => time,
    }
}
