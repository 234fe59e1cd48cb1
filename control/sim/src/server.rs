//! The server of the control plane's simulation. It drives the real decision logic (`Fleet`, which wraps the job
//! `Engine`), saves the decisions in a simulated database, and sends them over a simulated network. The server can
//! crash, and its database can fail.

use std::collections::BTreeMap;
use std::time::Duration;

use hearsay_control::engine::{Answer, Effect, Engine, EngineChange, Enrolment, Input, Problem, Refusal, Request};
use hearsay_control::fleet::{self, Decisions, Fleet, Save};
use hearsay_control::model::job::{State, Task};
use hearsay_control::session::{FromHost, Hello, Log, LogSaved, ToHost, Welcome};

use super::base::SimContext;
use super::batches;
use super::checkers::{check_answer_saved, check_keep_going, check_message_saved, check_order_options};
use super::network::{DownMessage, Network, RefusalReason};
use super::store::Store;

/// Name of the variable that tells a command the name of its task.
pub(super) const TASK_VARIABLE: &str = "TASK";

/// The simulated server process and its database.
#[derive(Default)]
pub(super) struct Server {
    pub(super) store: Store,
    /// The decision logic, or `None` while the server is down.
    fleet: Option<Fleet>,
    /// The time at which the server starts again after a crash.
    restart_at: Duration,
    /// The number of the network link of each host that has a session.
    sessions: BTreeMap<String, u64>,
    /// The senders of the unanswered requests, by request ID.
    requesters: BTreeMap<u64, Requester>,
    /// The number of requests so far, which is also the ID of the latest one.
    last_request_id: u64,
    /// The number of jobs that were ever created. It is kept outside the database, so that restoring a backup does not
    /// reset it.
    jobs_created: u64,
    backup: Option<Store>,
    /// The tasks whose end was reported. The simulation drains this list in each step.
    pub(super) reported_tasks: Vec<String>,
    /// The saved changes of updates and batches. A simulation with updates drains this list in each step.
    pub(super) fleet_changes: Vec<fleet::FleetChange>,
    /// The newly enrolled hosts. The simulation drains this list in each step.
    pub(super) enrolled_hosts: Vec<String>,
}

/// The sender of a request that the engine has not answered yet.
enum Requester {
    User,
    /// A user who made a request about a batch. The answer is the number of a batch, not of a job.
    BatchUser,
    /// A machine that wants to be enrolled under this name.
    Enrolment(String),
    /// An agent that wants a session. `logs` says how much of each open order's log the server has.
    Session {
        host: String,
        link: u64,
        logs: Vec<LogSaved>,
    },
}

impl Server {
    pub(super) fn is_up(&self) -> bool {
        self.fleet.is_some()
    }

    /// Advances the server by one simulation step: restarts it if that is due, handles the messages that have arrived,
    /// and saves and carries out the engine's decisions.
    pub(super) fn step(&mut self, context: &mut SimContext, network: &mut Network) {
        if self.fleet.is_none() {
            if context.now.steady < self.restart_at {
                return;
            }

            let engine = Engine::load(context.now, self.store.load());
            let mut saved = fleet::Saved::default();
            (saved.updates, saved.components) = self.store.updates.load();
            saved.services.extend(self.store.updates.service.clone());
            (saved.batches, saved.last_batch) = self.store.batches.load();
            self.fleet = Some(Fleet::resume(context.now, engine, saved));
        }

        for (link, host, key) in network.server_links() {
            let mut got_hello = false;
            while context.draw.chance(80)
                && let Some(message) = network.receive_up(link)
            {
                if let FromHost::Hello(hello) = message {
                    got_hello = true;
                    self.on_hello(context, network, link, &key, hello);
                } else if self.sessions.get(&host) == Some(&link) {
                    self.on_message(context, network, link, &host, message);
                }
            }

            // Do not close a link whose Hello has only just arrived: the server must see a session begin before it sees
            // it end.
            if !got_hello && network.server_notices_break(link, context.now.steady) {
                network.close_server_end(link, RefusalReason::Temporary, context.now.steady);
                if self.sessions.get(&host) == Some(&link) {
                    self.sessions.remove(&host);
                    self.handle_input(context, Input::Closed { host });
                }
            }
        }

        self.handle_input(context, Input::Timeout);
        self.flush(context, network);
    }

    /// Passes an input to the engine. The input is lost if the server is down.
    pub(super) fn handle_input(&mut self, context: &SimContext, input: Input) {
        if let Some(engine) = &mut self.fleet {
            engine.handle_input(context.now, input);
        }
    }

    fn submit(&mut self, context: &SimContext, request: Request, requester: Requester) {
        self.last_request_id += 1;
        self.requesters.insert(self.last_request_id, requester);
        self.handle_input(context, Input::Request { id: self.last_request_id, request });
    }

    /// Submits a user's request to the engine.
    pub(super) fn request(&mut self, context: &SimContext, request: Request) {
        self.submit(context, request, Requester::User);
    }

    /// Submits a user's request about an update.
    pub(super) fn request_update(&mut self, context: &SimContext, request: fleet::Request) {
        self.submit_to_fleet(context, Requester::User, |id| fleet::Input::Update(id, request));
    }

    /// Submits a user's request about a batch.
    pub(super) fn request_batch(&mut self, context: &SimContext, request: fleet::batches::Request) {
        self.submit_to_fleet(context, Requester::BatchUser, |id| fleet::Input::Batch(id, request));
    }

    fn submit_to_fleet(
        &mut self,
        context: &SimContext,
        requester: Requester,
        make_input: impl FnOnce(u64) -> fleet::Input,
    ) {
        if let Some(engine) = &mut self.fleet {
            self.last_request_id += 1;
            self.requesters.insert(self.last_request_id, requester);
            engine.handle_input(context.now, make_input(self.last_request_id));
        }
    }

    /// Handles a machine's request to be enrolled as `host`.
    pub(super) fn enrol(&mut self, context: &SimContext, host: &str, machine: String, key: String, last_order: u64) {
        if self.store.host_of_key(&key) == Ok(host) {
            // The machine is already enrolled, but the answer to its earlier request was lost.
            return self.enrolled_hosts.push(host.to_owned());
        }

        // `last_order` is the highest order number that the agent has accepted, and `used_order` the highest in the
        // database. `replaces` says that the join token may replace a host of this name.
        let enrolment = Enrolment {
            host: host.to_owned(),
            cluster: "web".to_owned(),
            machine,
            key_hash: key,
            last_order,
            used_order: self.store.highest_order(host),
            replaces: true,
        };
        self.submit(
            context,
            Request::Enrol(enrolment),
            Requester::Enrolment(host.to_owned()),
        );
    }

    /// Handles an agent's Hello: identifies the host by its key, and asks the engine to open a session.
    fn on_hello(&mut self, context: &SimContext, network: &mut Network, link: u64, key: &str, hello: Hello) {
        let host = match self.store.host_of_key(key) {
            Ok(host) => host.to_owned(),
            Err(is_removed) => {
                let reason = if is_removed {
                    RefusalReason::Removed
                } else {
                    RefusalReason::UnknownKey
                };
                return network.close_server_end(link, reason, context.now.steady);
            }
        };

        let mut saved_tasks = Vec::new();
        let mut logs = Vec::new();
        for &order in &hello.open_orders {
            let Some(row) = self.store.task_of_order(&host, order) else {
                continue;
            };
            let saved_bytes = self.store.log_mut(&host, order).map_or(0, |log| log.bytes.len());
            logs.push(LogSaved { order, offset: saved_bytes as u64 });
            saved_tasks.push(row);
        }

        let requester = Requester::Session { host: host.clone(), link, logs };
        self.submit(
            context,
            Request::Open {
                host,
                key_hash: key.to_owned(),
                hello,
                former: saved_tasks,
            },
            requester,
        );
    }

    /// Handles a message that a host has sent in its session.
    fn on_message(&mut self, context: &SimContext, network: &mut Network, link: u64, host: &str, message: FromHost) {
        let host = host.to_owned();
        let input = match message {
            FromHost::Hello(_) => return,
            FromHost::Facts(json) => Input::Facts { host, json },
            FromHost::Log(Log { order, offset, data }) => {
                let saved = self.append_log(&host, order, offset, &data);
                network.send_down(
                    link,
                    DownMessage::Message(ToHost::LogSaved(LogSaved { order, offset: saved })),
                );
                Input::Log { host, order, saved }
            }
            FromHost::Result(result) => {
                let saved = self.append_log(&host, result.order, 0, &[]);
                let former = self.store.task_of_order(&host, result.order);
                Input::Result { host, result, saved, former }
            }
        };
        self.handle_input(context, input);
    }

    /// Appends to the log of an order, and returns the log's new length. The data of an unknown order is discarded, but
    /// counts as saved.
    fn append_log(&mut self, host: &str, order: u64, offset: u64, data: &[u8]) -> u64 {
        match self.store.log_mut(host, order) {
            Some(log) => {
                log.append(offset, data);
                log.bytes.len() as u64
            }
            None => offset + data.len() as u64,
        }
    }

    /// Saves the engine's decisions, and then carries out their effects. The save may fail, and the server may die
    /// before or after any effect.
    pub(super) fn flush(&mut self, context: &mut SimContext, network: &mut Network) {
        let Some(engine) = &mut self.fleet else { return };
        let Decisions { saves, effects, .. } = loop {
            match engine.drain() {
                Ok(decisions) => break decisions,
                // The engine needs more items of a batch from the database before it can finish.
                Err(wanted) => {
                    let items_max = context.draw.between(1, 5) as usize;
                    let items = self.store.batches.wanted_items(&wanted, items_max);
                    engine.handle_input(context.now, fleet::Input::Items(wanted, items));
                }
            }
        };

        if context.fault_per_mille(3) {
            context.count_event("the server's database cannot write", "");
            return self.crash(context, network, Duration::from_secs(1));
        }

        let mut changes = Vec::new();
        let mut fleet_changes = Vec::new();
        for save in saves {
            match save {
                Save::Engine(change) => changes.push(change),
                Save::Fleet(change) => fleet_changes.push(change),
                Save::Service(change) => unreachable!("nobody in this world causes {change:?}"),
            }
        }
        self.commit(context, changes, fleet_changes);

        let will_die = context.fault_per_mille(4);
        let effect_count = if will_die {
            context.draw.below(effects.len() as u64 + 1) as usize
        } else {
            effects.len()
        };
        for effect in effects.into_iter().take(effect_count) {
            self.apply_effect(context, network, effect);
        }
        if will_die {
            context.count_event("the server dies between saving and sending", "");
            self.crash(context, network, Duration::from_secs(30));
        }
    }

    /// Writes one transaction, and checks that it violates none of the simulation's properties. `changes` concern hosts
    /// and jobs, and `fleet_changes` concern updates and batches.
    fn commit(&mut self, context: &mut SimContext, changes: Vec<EngineChange>, fleet_changes: Vec<fleet::FleetChange>) {
        let mut changed_jobs = Vec::new();
        let mut new_jobs = Vec::new();
        let mut verdicts = Vec::new();
        for change in changes {
            if let EngineChange::Task(task @ Task { state: State::Successful, .. }) = &change {
                verdicts.push(batches::check_success(&mut self.store, task, context.now.steady));
            }
            match &change {
                EngineChange::NewJob(saved) => new_jobs.push(saved.job.id),
                EngineChange::Job(job) => changed_jobs.push(job.id),
                EngineChange::Task(task) if task.reported_at.is_some() => {
                    self.reported_tasks.push(self.store.task_name(task));
                }
                _ => {}
            }
            self.store.apply(change, &mut self.jobs_created, &mut context.checkers);
        }

        for change in fleet_changes {
            context.log(|| format!("server: {change:?}"));
            match &change {
                fleet::FleetChange::Event(event) => self.store.last_event = self.store.last_event.max(event.id),
                fleet::FleetChange::Batch(change) => self.store.batches.apply(change.clone()),
                _ => {}
            }
            self.store.updates.apply(change.clone());
            self.fleet_changes.push(change);
        }

        for job in new_jobs {
            verdicts.push(batches::check_start(&mut self.store, job, context.now.steady));
        }
        if !changed_jobs.is_empty() {
            verdicts.push(batches::check_counts(&self.store));
        }
        for (property, violation) in verdicts.into_iter().filter_map(Result::err) {
            context.checkers.record(property, Err(violation));
        }

        // Check the running jobs last, because an exclusive job may have ended and let another one start in the same
        // transaction.
        changed_jobs.sort_by_key(|job| self.store.jobs[job].state == State::Running);
        for job in changed_jobs {
            let verdict = context.checkers.exclusive.on_job_saved(&self.store, job);
            context.checkers.record("exclusive", verdict);
            context
                .checkers
                .record("keep_going", check_keep_going(&self.store.job(job)));
        }
    }

    fn apply_effect(&mut self, context: &mut SimContext, network: &mut Network, effect: Effect) {
        match effect {
            Effect::Save(_) => {}
            Effect::Send { host, message } => self.send(context, network, &host, message),
            Effect::Close { host, reason } => {
                context.log(|| format!("server: {reason}"));
                if let Some(link) = self.sessions.remove(&host) {
                    network.close_server_end(link, RefusalReason::Removed, context.now.steady);
                }
            }
            Effect::Answer { id, answer } => match (self.requesters.remove(&id), answer) {
                (Some(Requester::Session { host, link, logs }), Ok(_)) => {
                    context.log(|| format!("server: {host} has a session"));
                    self.sessions.insert(host, link);
                    // The window is the number of log bytes that the agent may send without a confirmation.
                    let log_window = [1, 50, 1000][context.draw.below(3) as usize];
                    network.send_down(
                        link,
                        DownMessage::Message(ToHost::Welcome(Welcome { log_window, logs })),
                    );
                }
                (Some(Requester::Session { link, .. }), Err(Refusal { problem, detail, .. })) => {
                    context.log(|| format!("server: {detail}"));
                    // `OldAgent` means that the agent's saved state is a copy or an old backup.
                    let reason = if problem == Problem::OldAgent {
                        RefusalReason::OldState
                    } else {
                        RefusalReason::Temporary
                    };
                    network.close_server_end(link, reason, context.now.steady);
                }
                (Some(Requester::Enrolment(host)), Ok(Answer::Done)) => self.enrolled_hosts.push(host),
                (Some(Requester::BatchUser), Ok(_)) => {}
                (_, Ok(answer)) => context
                    .checkers
                    .record("saved", check_answer_saved(&self.store, &answer)),
                (_, Err(refusal)) => context.log(|| format!("server: {refusal}")),
            },
        }
    }

    /// Checks a message, and sends it to the host if the host has a session.
    fn send(&mut self, context: &mut SimContext, network: &mut Network, host: &str, mut message: ToHost) {
        context
            .checkers
            .record("saved", check_message_saved(&self.store, host, &message));
        let Some(&link) = self.sessions.get(host) else { return };
        context.log(|| format!("server to {host}: {message:?}"));

        match &mut message {
            ToHost::Order(order) => {
                context.checkers.record("options", check_order_options(host, order));
                let name = self
                    .store
                    .task_of_order(host, order.number)
                    .map(|saved| self.store.task_name(&saved.task));
                order
                    .variables
                    .insert(TASK_VARIABLE.to_owned(), name.unwrap_or_default());
            }
            ToHost::Forget(order) => {
                // The host is about to delete its copy of the log, so the server's copy must be durable.
                self.store.sync_log(host, *order);
                if let Some(task) = self.store.task_of_order(host, *order).map(|saved| saved.task) {
                    let name = self.store.task_name(&task);
                    if let Some(log) = self.store.log_mut(host, *order) {
                        let verdict = context.checkers.logs.check_complete(&name, log, task.log_bytes);
                        context.checkers.record("logs", verdict);
                    }
                }
            }
            _ => {}
        }

        network.send_down(link, DownMessage::Message(message));
    }

    /// Kills the server, which restarts after a random time of at most `downtime_max`.
    pub(super) fn crash(&mut self, context: &mut SimContext, network: &mut Network, downtime_max: Duration) {
        self.fleet = None;
        self.restart_at = context.now.steady + context.draw.duration_between(Duration::ZERO, downtime_max);
        self.sessions.clear();
        self.requesters.clear();
        network.on_server_death(context.now.steady, &mut context.draw);
    }

    pub(super) fn lose_power(&mut self, context: &mut SimContext, network: &mut Network) {
        self.crash(context, network, Duration::from_secs(60));
        self.store.lose_power();
    }

    /// Takes a backup of the database if there is none, and otherwise crashes the server and restores the backup.
    /// Returns whether the backup was restored.
    pub(super) fn back_up_or_restore(&mut self, context: &mut SimContext, network: &mut Network) -> bool {
        let Some(backup) = self.backup.take() else {
            self.backup = Some(self.store.clone());
            return false;
        };

        self.crash(context, network, Duration::from_secs(60));
        self.store = backup;
        context.checkers.exclusive.reset();
        context.checkers.ended.reset();
        true
    }
}
