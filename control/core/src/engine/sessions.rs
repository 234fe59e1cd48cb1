//! Handles the agents' sessions, and the logs and results that arrive over them.
//!
//! At the start of a session, the engine reconciles its running tasks with the agent's orders. A `Former` is needed
//! because the engine keeps only open jobs in memory.

use std::collections::BTreeSet;

use super::hosts::ORDER_NUMBER_MAX;
use super::{Answer, Engine, EngineEvent, Former, HostSession, OPEN_TASKS_MAX, Problem, Refusal, refuse};
use crate::model::event;
use crate::model::job::State;
use crate::model::step::Step;
use crate::model::text;
use crate::model::time::Now;
use crate::session::{Hello, Outcome, TaskResult, ToHost, VERSION};

/// The maximum number of incomplete logs that a session tracks until they are complete. Any others are confirmed in the
/// next session.
const INCOMPLETE_LOGS_MAX: usize = 1000;

/// The maximum length of a text from an agent, in bytes.
const TEXT_BYTES_MAX: usize = 1024;

impl Engine {
    /// Decides whether an agent may open a session.
    pub(super) fn check_hello(
        &mut self,
        now: Now,
        name: &str,
        key_hash: &str,
        hello: &Hello,
    ) -> Result<Answer, Refusal> {
        let Hello {
            version,
            last_order,
            ref open_orders,
            ref gossip_address,
        } = *hello;

        let host = self.find_host(name)?;
        if host.row.key_hash != key_hash {
            return Err(refuse(
                Problem::Conflict,
                format!("{name} was enrolled again and has a new key"),
            ));
        }

        if version != VERSION {
            return Err(refuse(
                Problem::Invalid,
                format!(
                    "{name} speaks version {version} of the protocol, and the server version {VERSION}: upgrade the \
                     older one"
                ),
            ));
        }
        text::check("the gossip address", gossip_address, TEXT_BYTES_MAX)
            .map_err(|detail| refuse(Problem::Invalid, detail))?;
        if open_orders.len() > OPEN_TASKS_MAX {
            return Err(refuse(
                Problem::Invalid,
                format!(
                    "{name} names {} orders, and may name {OPEN_TASKS_MAX}",
                    open_orders.len()
                ),
            ));
        }
        if last_order > ORDER_NUMBER_MAX || open_orders.iter().any(|&order| order > last_order) {
            return Err(refuse(
                Problem::Invalid,
                format!("{name} names orders above its last one, {last_order}: enrol it again"),
            ));
        }

        self.check_clone(now, name, gossip_address)?;
        let host = self.find_host(name)?;
        if host.session.is_some() {
            return Err(refuse(
                Problem::Conflict,
                format!(
                    "{name} has a session already: end the other agent that uses the same key, or wait 10 s if there \
                     is none"
                ),
            ));
        }

        // This is the highest order that is known to have reached the host.
        let seen = host.row.seen_order;
        if last_order < seen {
            return Err(refuse(
                Problem::OldAgent,
                format!(
                    "{name} knows orders up to {last_order}, but has had order {seen}: its state is a copy or an old \
                     backup. Enrol it again with a token of `hearsay host add {name}`"
                ),
            ));
        }

        Ok(Answer::Done)
    }

    /// Opens a session, reconciles the host's view of each order with the server's, and starts the host's due tasks.
    pub(super) fn open_session(&mut self, now: Now, name: &str, hello: Hello, former: Vec<Former>) {
        let Hello { last_order, open_orders, gossip_address, .. } = hello;
        let Some(host) = self.hosts.get_mut(name) else { return };

        host.session = Some(HostSession::default());
        host.row.seen_at = now.wall;
        host.row.seen_order = last_order;
        host.row.gossip_address = gossip_address;

        // The host knows an order that the database has not issued, so the database must be an old backup.
        let is_old_database = last_order >= host.row.next_order;
        if is_old_database {
            host.row.next_order = last_order + 1;
        }

        self.save_host(name);
        self.record_event(now, name, event::HOST_CONNECTED, None, Some(name), String::new());
        self.emit(EngineEvent::HostConnected(name.to_owned()));
        // A host with a session is not given up as dead, whatever gossip says, so this stops the host's timer.
        self.update_dead_timer(now, name);

        let open_orders = open_orders.into_iter().collect();
        if is_old_database {
            // The host still has to report the result of an open order, so that outcome is not unknown.
            let reason = format!("outcome unknown: the server's database is older than the last order of {name}");
            // An earlier server can have run only the jobs that were in the database when it was loaded.
            let last_old_job = self.last_loaded_job.unwrap_or(self.last_job);
            self.fail_host_tasks(now, name, last_old_job, &open_orders, &reason);
        }

        self.reconcile_running_tasks(now, name, last_order, &open_orders);
        self.reconcile_other_orders(now, name, open_orders, former);

        let due = self.hosts.get(name).map_or_default(|host| host.due_tasks.clone());
        for place in due {
            self.start_task(now, place);
        }
    }

    /// Reconciles the running tasks of a host with the orders that its agent has. An order that never arrived is sent
    /// again, unless its job was cancelled.
    fn reconcile_running_tasks(&mut self, now: Now, name: &str, last_order: u64, open_orders: &BTreeSet<u64>) {
        let running = self.hosts.get(name).map_or_default(|host| host.running.clone());
        for (order, place) in running {
            let is_cancelled = self.jobs[&place.job].is_cancelled();
            if open_orders.contains(&order) {
                if is_cancelled {
                    self.send(name, ToHost::Cancel(order));
                }
            } else if order <= last_order {
                let reason = format!("outcome unknown: {name} has lost order {order}");
                self.end_task(now, place, State::Failed, Some(reason));
            } else if is_cancelled {
                let reason = format!("cancelled before it reached {name}");
                self.end_task(now, place, State::Canceled, Some(reason));
            } else if let Some(action) = self.order_action_or_fail(now, place) {
                self.send_order(place, order, action);
            }
        }
    }

    /// Handles the host's open orders that have no running task. It cancels those that the database does not know, and
    /// those whose job was cancelled or whose deadline has passed.
    fn reconcile_other_orders(&mut self, now: Now, name: &str, mut orders: BTreeSet<u64>, former: Vec<Former>) {
        if let Some(host) = self.hosts.get(name) {
            orders.retain(|order| !host.running.contains_key(order));
        }

        for former in former {
            let Former { task, is_cancelled } = self.refresh_former(former);
            let Some(order) = task.order_number.filter(|order| orders.remove(order)) else {
                continue;
            };
            // In any other case the host has already reported the result, or it only seemed dead and its command may
            // continue.
            if is_cancelled || task.deadline.is_some_and(|deadline| deadline <= now.wall) {
                self.send(name, ToHost::Cancel(order));
            }
        }

        if let Some(first) = orders.first() {
            let detail = format!(
                "{name} has orders that the database does not have: {}, from number {first} on",
                orders.len()
            );
            self.record_event(now, name, event::ORDER_UNKNOWN, None, Some(name), detail);
        }
        for order in orders {
            self.send(name, ToHost::Cancel(order));
        }
    }

    pub(super) fn on_closed(&mut self, now: Now, name: &str) {
        let Some(host) = self.hosts.get_mut(name).filter(|host| host.session.is_some()) else {
            return;
        };
        host.session = None;
        host.disconnected_at = now.steady;

        self.save_host(name);
        self.record_event(now, name, event::HOST_DISCONNECTED, None, Some(name), String::new());
        self.emit(EngineEvent::HostDisconnected(name.to_owned()));
        self.update_dead_timer(now, name);
    }

    /// Notes that `saved` bytes of an order's log are on disk. Once the order has ended and its log is complete, the
    /// agent is told to forget it.
    pub(super) fn on_log(&mut self, now: Now, name: &str, order: u64, saved: u64) {
        if !self.note_contact(now, name, Some(order)) {
            return;
        }

        // A result that was held back until its output is complete may be processed now.
        self.release_result(now, name, order, saved);
        let Some(session) = self.hosts.get_mut(name).and_then(|host| host.session.as_mut()) else {
            return;
        };
        if session
            .incomplete_logs
            .get(&order)
            .is_some_and(|&length| length <= saved)
        {
            session.incomplete_logs.remove(&order);
            self.send(name, ToHost::Forget(order));
        }
    }

    /// Records the result of an order, and tells the agent to forget the order if its log is complete.
    pub(super) fn on_result(&mut self, now: Now, name: &str, result: &TaskResult, saved: u64, former: Option<Former>) {
        let order = result.order;
        let has_arrived = result.outcome != Outcome::Refused;
        if !self.note_contact(now, name, has_arrived.then_some(order)) {
            return;
        }

        let log_bytes = result.log_bytes.min(i64::MAX as u64);
        let description = describe_result(result);
        if let Some(&place) = self.hosts.get(name).and_then(|host| host.running.get(&order)) {
            self.change_task(place, |task| {
                task.log_bytes = log_bytes;
                task.reported_at = Some(now.wall);
                task.exit_code = result.reason.is_empty().then_some(result.exit_code);
            });

            // A survey is a step that reports a text even when it succeeds, such as how far a Redis primary's data
            // goes. The text is kept as the task's reason, from where the next stage gets it.
            let is_survey = self.jobs[&place.job].stages[place.stage]
                .row
                .action
                .step()
                .is_some_and(Step::is_survey);
            let (state, reason) = match result.outcome {
                Outcome::Successful => (State::Successful, is_survey.then_some(description)),
                Outcome::Failed => (State::Failed, Some(description)),
                Outcome::Canceled => (State::Canceled, Some(description)),
                Outcome::Refused => (State::Failed, Some(format!("{name} refused the order: {description}"))),
            };
            self.end_task(now, place, state, reason);
        } else if let Some(former) = former {
            // The task has ended without this result. It keeps its state, and the late report is recorded once.
            let mut task = self.refresh_former(former).task;
            if task.reported_at.is_none() {
                task.log_bytes = log_bytes;
                task.reported_at = Some(now.wall);
                if let Some(place) = self.place_of(&task) {
                    self.change_task(place, |row| row.clone_from(&task));
                }
                let detail = format!("{name} came back: {description}");
                self.record_event(now, name, event::TASK_LATE, Some(task.job), Some(name), detail);
                self.save_task(task);
            }
        } else {
            // The database does not have this order, so there is no log to complete.
            return self.send(name, ToHost::Forget(order));
        }

        if log_bytes <= saved {
            self.send(name, ToHost::Forget(order));
        } else if let Some(session) = self.hosts.get_mut(name).and_then(|host| host.session.as_mut()) {
            session.incomplete_logs.insert(order, log_bytes);
            if session.incomplete_logs.len() > INCOMPLETE_LOGS_MAX {
                session.incomplete_logs.pop_first();
            }
        }
    }

    /// Notes that an agent was heard from, and that `order` has reached it. Returns false, and does nothing, if the
    /// host has no session.
    fn note_contact(&mut self, now: Now, name: &str, order: Option<u64>) -> bool {
        let Some(host) = self.hosts.get_mut(name).filter(|host| host.session.is_some()) else {
            return false;
        };

        host.row.seen_at = now.wall;
        if let Some(order) = order
            && order > host.row.seen_order
            && order < host.row.next_order
        {
            host.row.seen_order = order;
            self.save_host(name);
        }

        true
    }

    /// Replaces a task that was read from the database by its version in memory, if there is one. Other inputs may have
    /// changed the task since the last transaction.
    fn refresh_former(&self, former: Former) -> Former {
        match self.place_of(&former.task) {
            Some(place) => Former {
                task: self.task(place).clone(),
                is_cancelled: self.jobs[&place.job].row.cancelled_at.is_some(),
            },
            None => former,
        }
    }
}

/// Returns a readable description of how an order ended.
fn describe_result(result: &TaskResult) -> String {
    if result.reason.is_empty() {
        format!("exit code {}", result.exit_code)
    } else {
        text::clean(&result.reason, TEXT_BYTES_MAX)
    }
}
