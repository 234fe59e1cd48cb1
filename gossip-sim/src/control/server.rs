//! The server of the control plane's simulation. It drives the real decision logic (`Fleet`, which wraps the job
//! `Engine`), saves the decisions in a simulated database, and sends them over a simulated network. The server can
//! crash, and its database can fail.
//!
//! An order is the numbered message that tells a host to run one task.

use std::collections::BTreeMap;
use std::time::Duration;

use control::engine::{Answer, Call, Change, Effect, Engine, Enrolment, Input, Problem, Refusal, Request};
use control::fleet::{self, Decisions, Fleet, Save};
use control::model::job::{State, Task};
use control::session::{FromHost, Hello, Log, LogSaved, ToHost, Welcome};

use super::base::Base;
use super::batches;
use super::checkers::{answer_is_saved, has_options, kept_going, message_is_saved};
use super::network::{Down, Network, Refused};
use super::store::Store;

/// Name of the variable that tells a command the name of its task.
pub(super) const TASK: &str = "TASK";

/// The simulated server process and its database.
#[derive(Default)]
pub(super) struct Server {
    pub(super) store: Store,
    /// The decision logic, or `None` while the server is down.
    engine: Option<Fleet>,
    /// The time at which the server starts again after a crash.
    starts_at: Duration,
    /// The number of the network link of each host that has a session.
    sessions: BTreeMap<String, u64>,
    /// The senders of the unanswered requests, by request ID.
    waiting: BTreeMap<u64, Waiting>,
    /// The number of requests so far, which is also the ID of the latest one.
    requests: u64,
    /// The number of jobs that were ever created. It is kept outside the database, so that restoring a backup does not
    /// reset it.
    births: u64,
    backup: Option<Store>,
    /// The tasks whose end was reported. The simulation drains this list in each step.
    pub(super) reported: Vec<String>,
    /// The saved changes of updates and batches. A simulation with updates drains this list in each step.
    pub(super) said: Vec<fleet::Change>,
    /// The newly enrolled hosts. The simulation drains this list in each step.
    pub(super) enrolled: Vec<String>,
}

/// The sender of a request that the engine has not answered yet.
enum Waiting {
    Person,
    /// A user who made a request about a batch. The answer is the number of a batch, not of a job.
    Batch,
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
        self.engine.is_some()
    }

    /// Advances the server by one simulation step: restarts it if that is due, handles the messages that have arrived,
    /// and saves and carries out the engine's decisions.
    pub(super) fn work(&mut self, base: &mut Base, network: &mut Network) {
        if self.engine.is_none() {
            if base.now.steady < self.starts_at {
                return;
            }

            let engine = Engine::load_with(base.now, self.store.saved(), self.store.open_options());
            let mut saved = fleet::Saved::default();
            (saved.updates, saved.components) = self.store.updates.saved();
            (saved.batches, saved.last_batch) = self.store.batches.saved();
            self.engine = Some(Fleet::resume(base.now, engine, saved));
        }

        for (link, host, key) in network.at_server() {
            let mut got_hello = false;
            while base.draw.chance(80)
                && let Some(message) = network.receive_up(link)
            {
                if let FromHost::Hello(hello) = message {
                    got_hello = true;
                    self.open(base, network, link, &key, hello);
                } else if self.sessions.get(&host) == Some(&link) {
                    self.hear(base, network, link, &host, message);
                }
            }

            // Do not close a link whose Hello has only just arrived: the server must see a session begin before it sees
            // it end.
            if !got_hello && network.is_over_for_server(link, base.now.steady) {
                network.leave_server(link, Refused::Now, base.now.steady);
                if self.sessions.get(&host) == Some(&link) {
                    self.sessions.remove(&host);
                    self.input(base, Input::Closed { host });
                }
            }
        }

        self.input(base, Input::Timeout);
        self.flush(base, network);
    }

    /// Passes an input to the engine. The input is lost if the server is down.
    pub(super) fn input(&mut self, base: &Base, input: Input) {
        if let Some(engine) = &mut self.engine {
            engine.handle_input(base.now, input);
        }
    }

    fn ask(&mut self, base: &Base, request: Request, requester: Waiting) {
        self.requests += 1;
        self.waiting.insert(self.requests, requester);
        self.input(base, Input::Request { id: self.requests, request });
    }

    /// Submits a user's request to the engine.
    pub(super) fn request(&mut self, base: &Base, request: Request) {
        self.ask(base, request, Waiting::Person);
    }

    /// Submits a user's request that carries job options.
    pub(super) fn call(&mut self, base: &Base, call: Call) {
        self.ask_fleet(base, Waiting::Person, |id| fleet::Input::Call(id, call));
    }

    /// Submits a user's request about an update.
    pub(super) fn request_update(&mut self, base: &Base, request: fleet::Request) {
        self.ask_fleet(base, Waiting::Person, |id| fleet::Input::Update(id, request));
    }

    /// Submits a user's request about a batch.
    pub(super) fn request_batch(&mut self, base: &Base, request: fleet::batches::Request) {
        self.ask_fleet(base, Waiting::Batch, |id| fleet::Input::Batch(id, request));
    }

    fn ask_fleet(&mut self, base: &Base, requester: Waiting, make_input: impl FnOnce(u64) -> fleet::Input) {
        if let Some(engine) = &mut self.engine {
            self.requests += 1;
            self.waiting.insert(self.requests, requester);
            engine.handle_input(base.now, make_input(self.requests));
        }
    }

    /// Handles a machine's request to be enrolled as `host`.
    pub(super) fn enrol(&mut self, base: &Base, host: &str, machine: String, key: String, last_order: u64) {
        if self.store.host_of_key(&key) == Ok(host) {
            // The machine is already enrolled, but the answer to its earlier request was lost.
            return self.enrolled.push(host.to_owned());
        }

        let enrolment = Enrolment {
            host: host.to_owned(),
            cluster: "web".to_owned(),
            machine,
            key_hash: key,
            last_order,
            used_order: self.store.used_order(host),
            replaces: true,
        };
        self.ask(base, Request::Enrol(enrolment), Waiting::Enrolment(host.to_owned()));
    }

    /// Handles an agent's Hello: identifies the host by its key, and asks the engine to open a session.
    fn open(&mut self, base: &Base, network: &mut Network, link: u64, key: &str, hello: Hello) {
        let host = match self.store.host_of_key(key) {
            Ok(host) => host.to_owned(),
            Err(is_removed) => {
                let reason = if is_removed { Refused::Removed } else { Refused::Unknown };
                return network.leave_server(link, reason, base.now.steady);
            }
        };

        let mut former = Vec::new();
        let mut logs = Vec::new();
        for &order in &hello.open_orders {
            let Some(row) = self.store.former(&host, order) else {
                continue;
            };
            let saved_bytes = self.store.log(&host, order).map_or(0, |log| log.bytes.len());
            logs.push(LogSaved { order, offset: saved_bytes as u64 });
            former.push(row);
        }

        let requester = Waiting::Session { host: host.clone(), link, logs };
        self.ask(
            base,
            Request::Open { host, key_hash: key.to_owned(), hello, former },
            requester,
        );
    }

    /// Handles a message that a host has sent in its session.
    fn hear(&mut self, base: &Base, network: &mut Network, link: u64, host: &str, message: FromHost) {
        let host = host.to_owned();
        let input = match message {
            FromHost::Hello(_) => return,
            FromHost::Facts(json) => Input::Facts { host, json },
            FromHost::Log(Log { order, offset, data }) => {
                let saved = self.append(&host, order, offset, &data);
                network.send_down(link, Down::Message(ToHost::LogSaved(LogSaved { order, offset: saved })));
                Input::Log { host, order, saved }
            }
            FromHost::Result(result) => {
                let saved = self.append(&host, result.order, 0, &[]);
                let former = self.store.former(&host, result.order);
                Input::Result { host, result, saved, former }
            }
        };
        self.input(base, input);
    }

    /// Appends to the log of an order, and returns the log's new length. The data of an unknown order is discarded, but
    /// counts as saved.
    fn append(&mut self, host: &str, order: u64, offset: u64, data: &[u8]) -> u64 {
        match self.store.log(host, order) {
            Some(log) => {
                log.append(offset, data);
                log.bytes.len() as u64
            }
            None => offset + data.len() as u64,
        }
    }

    /// Saves the engine's decisions, and then carries out their effects. The save may fail, and the server may die
    /// before or after any effect.
    pub(super) fn flush(&mut self, base: &mut Base, network: &mut Network) {
        let Some(engine) = &mut self.engine else { return };
        let Decisions { saves, effects, .. } = loop {
            match engine.drain() {
                Ok(decisions) => break decisions,
                // The engine needs more items of a batch from the database before it can finish.
                Err(wanted) => {
                    let items = self.store.batches.wanted(&wanted, base.draw.between(1, 5) as usize);
                    engine.handle_input(base.now, fleet::Input::Items(wanted, items));
                }
            }
        };

        if base.fault(3) {
            base.count("the server's database cannot write", "");
            return self.crash(base, network, Duration::from_secs(1));
        }

        let mut changes = Vec::new();
        let mut fleet_changes = Vec::new();
        for save in saves {
            match save {
                Save::Engine(change) => changes.push(change),
                Save::Options(job, options) => drop(self.store.options.insert(job, options)),
                Save::Fleet(change) => fleet_changes.push(change),
                other => unreachable!("nobody in this world causes {other:?}"),
            }
        }
        self.save(base, changes, fleet_changes);

        let will_die = base.fault(4);
        let effect_count = if will_die {
            base.draw.below(effects.len() as u64 + 1) as usize
        } else {
            effects.len()
        };
        for effect in effects.into_iter().take(effect_count) {
            self.carry_out(base, network, effect);
        }
        if will_die {
            base.count("the server dies between saving and sending", "");
            self.crash(base, network, Duration::from_secs(30));
        }
    }

    /// Writes one transaction, and runs the checkers on it. `changes` concern hosts and jobs, and `fleet_changes`
    /// concern updates and batches.
    fn save(&mut self, base: &mut Base, changes: Vec<Change>, fleet_changes: Vec<fleet::Change>) {
        let mut changed_jobs = Vec::new();
        let mut new_jobs = Vec::new();
        let mut verdicts = Vec::new();
        for change in changes {
            if let Change::Task(task @ Task { state: State::Successful, .. }) = &change {
                verdicts.push(batches::check_success(&mut self.store, task, base.now.steady));
            }
            match &change {
                Change::Job(job) => {
                    if !self.store.jobs.contains_key(&job.id) {
                        new_jobs.push(job.id);
                    }
                    changed_jobs.push(job.id);
                }
                Change::Task(task) if task.reported_at.is_some() => self.reported.push(self.store.name(task)),
                _ => {}
            }
            self.store.apply(change, &mut self.births, &mut base.checkers);
        }

        for change in fleet_changes {
            base.say(|| format!("server: {change:?}"));
            match &change {
                fleet::Change::Event(event) => self.store.last_event = self.store.last_event.max(event.id),
                fleet::Change::Batch(change) => self.store.batches.apply(change.clone()),
                _ => {}
            }
            self.store.updates.apply(change.clone());
            self.said.push(change);
        }

        for job in new_jobs {
            verdicts.push(batches::check_start(&mut self.store, job, base.now.steady));
        }
        if !changed_jobs.is_empty() {
            verdicts.push(batches::check_counts(&self.store));
        }
        for (property, violation) in verdicts.into_iter().filter_map(Result::err) {
            base.checkers.note(property, Err(violation));
        }

        // Check the running jobs last, because an exclusive job may have ended and let another one start in the same
        // transaction.
        changed_jobs.sort_by_key(|job| self.store.jobs[job].state == State::Running);
        for job in changed_jobs {
            let verdict = base.checkers.exclusive.saved(&self.store, job);
            base.checkers.note("exclusive", verdict);
            base.checkers.note("keep_going", kept_going(&self.store.job(job)));
        }
    }

    fn carry_out(&mut self, base: &mut Base, network: &mut Network, effect: Effect) {
        match effect {
            Effect::Save(_) => {}
            Effect::Send { host, message } => self.send(base, network, &host, message),
            Effect::Close { host, reason } => {
                base.say(|| format!("server: {reason}"));
                if let Some(link) = self.sessions.remove(&host) {
                    network.leave_server(link, Refused::Removed, base.now.steady);
                }
            }
            Effect::Answer { id, answer } => match (self.waiting.remove(&id), answer) {
                (Some(Waiting::Session { host, link, logs }), Ok(_)) => {
                    base.say(|| format!("server: {host} has a session"));
                    self.sessions.insert(host, link);
                    let log_window = [1, 50, 1000][base.draw.below(3) as usize];
                    network.send_down(link, Down::Message(ToHost::Welcome(Welcome { log_window, logs })));
                }
                (Some(Waiting::Session { link, .. }), Err(Refusal { problem, detail })) => {
                    base.say(|| format!("server: {detail}"));
                    let reason = if problem == Problem::OldAgent {
                        Refused::Old
                    } else {
                        Refused::Now
                    };
                    network.leave_server(link, reason, base.now.steady);
                }
                (Some(Waiting::Enrolment(host)), Ok(Answer::Done)) => self.enrolled.push(host),
                (Some(Waiting::Batch), Ok(_)) => {}
                (_, Ok(answer)) => base.checkers.note("saved", answer_is_saved(&self.store, &answer)),
                (_, Err(refusal)) => base.say(|| format!("server: {refusal}")),
            },
        }
    }

    /// Checks a message, and sends it to the host if the host has a session.
    fn send(&mut self, base: &mut Base, network: &mut Network, host: &str, mut message: ToHost) {
        base.checkers
            .note("saved", message_is_saved(&self.store, host, &message));
        let Some(&link) = self.sessions.get(host) else { return };
        base.say(|| format!("server to {host}: {message:?}"));

        match &mut message {
            ToHost::Order(order) => {
                base.checkers.note("options", has_options(host, order));
                let name = self
                    .store
                    .former(host, order.number)
                    .map(|former| self.store.name(&former.task));
                order.variables.insert(TASK.to_owned(), name.unwrap_or_default());
            }
            ToHost::Forget(order) => {
                // The host is about to delete its copy of the log, so the server's copy must be durable.
                self.store.sync(host, *order);
                if let Some(task) = self.store.former(host, *order).map(|former| former.task) {
                    let name = self.store.name(&task);
                    if let Some(log) = self.store.log(host, *order) {
                        let verdict = base.checkers.logs.complete(&name, log, task.log_bytes);
                        base.checkers.note("logs", verdict);
                    }
                }
            }
            _ => {}
        }

        network.send_down(link, Down::Message(message));
    }

    /// Kills the server, which restarts after a random time of at most `downtime_max`.
    pub(super) fn crash(&mut self, base: &mut Base, network: &mut Network, downtime_max: Duration) {
        self.engine = None;
        self.starts_at = base.now.steady + base.draw.time(Duration::ZERO, downtime_max);
        self.sessions.clear();
        self.waiting.clear();
        network.end_server(base.now.steady, &mut base.draw);
    }

    pub(super) fn lose_power(&mut self, base: &mut Base, network: &mut Network) {
        self.crash(base, network, Duration::from_secs(60));
        self.store.lose_power();
    }

    /// Takes a backup of the database if there is none, and otherwise crashes the server and restores the backup.
    /// Returns whether the backup was restored.
    pub(super) fn age(&mut self, base: &mut Base, network: &mut Network) -> bool {
        let Some(backup) = self.backup.take() else {
            self.backup = Some(self.store.clone());
            return false;
        };

        self.crash(base, network, Duration::from_secs(60));
        self.store = backup;
        base.checkers.exclusive.forget();
        base.checkers.ended.forget();
        true
    }
}
