//! The server: the real engine, with a driver and a database that fail.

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

/// The server.
#[derive(Default)]
pub(super) struct Server {
    pub(super) store: Store,
    /// Nothing while the server is down.
    engine: Option<Fleet>,
    /// Time at which it starts again.
    starts_at: Duration,
    /// The links of sessions, by host.
    sessions: BTreeMap<String, u64>,
    waiting: BTreeMap<u64, Waiting>,
    requests: u64,
    births: u64,
    backup: Option<Store>,
    /// Tasks whose end was reported since the last look.
    pub(super) reported: Vec<String>,
    /// Changes of updates that were saved since the last look.
    pub(super) said: Vec<fleet::Change>,
    /// Hosts that were enrolled since the last look.
    pub(super) enrolled: Vec<String>,
}

/// Somebody who waits for an answer of the engine.
enum Waiting {
    Person,
    /// The answer is the number of a batch.
    Batch,
    Enrolment(String),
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

    /// Takes what has arrived, saves what the engine decides, and carries it out.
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
            let mut is_new = false;
            while base.draw.chance(80)
                && let Some(message) = network.receive_up(link)
            {
                if let FromHost::Hello(hello) = message {
                    is_new = true;
                    self.open(base, network, link, &key, hello);
                } else if self.sessions.get(&host) == Some(&link) {
                    self.hear(base, network, link, &host, message);
                }
            }
            // The end of a session is only seen after its beginning.
            if !is_new && network.is_over_for_server(link, base.now.steady) {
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

    pub(super) fn input(&mut self, base: &Base, input: Input) {
        if let Some(engine) = &mut self.engine {
            engine.handle_input(base.now, input);
        }
    }

    fn ask(&mut self, base: &Base, request: Request, waiting: Waiting) {
        self.requests += 1;
        self.waiting.insert(self.requests, waiting);
        self.input(base, Input::Request { id: self.requests, request });
    }

    /// A person asks for something.
    pub(super) fn request(&mut self, base: &Base, request: Request) {
        self.ask(base, request, Waiting::Person);
    }

    /// A person asks for something that has options.
    pub(super) fn call(&mut self, base: &Base, call: Call) {
        self.ask_fleet(base, Waiting::Person, |id| fleet::Input::Call(id, call));
    }

    /// A person asks for something about an update.
    pub(super) fn request_update(&mut self, base: &Base, request: fleet::Request) {
        self.ask_fleet(base, Waiting::Person, |id| fleet::Input::Update(id, request));
    }

    /// A person asks for something about a batch.
    pub(super) fn request_batch(&mut self, base: &Base, request: fleet::batches::Request) {
        self.ask_fleet(base, Waiting::Batch, |id| fleet::Input::Batch(id, request));
    }

    fn ask_fleet(&mut self, base: &Base, waiting: Waiting, request: impl FnOnce(u64) -> fleet::Input) {
        if let Some(engine) = &mut self.engine {
            self.requests += 1;
            self.waiting.insert(self.requests, waiting);
            engine.handle_input(base.now, request(self.requests));
        }
    }

    /// A machine asks to become a host.
    pub(super) fn enrol(&mut self, base: &Base, host: &str, machine: String, key: String, last_order: u64) {
        if self.store.host_of_key(&key) == Ok(host) {
            // The answer to the first request was lost.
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

    fn open(&mut self, base: &Base, network: &mut Network, link: u64, key: &str, hello: Hello) {
        let host = match self.store.host_of_key(key) {
            Ok(host) => host.to_owned(),
            Err(is_removed) => {
                let reason = if is_removed { Refused::Removed } else { Refused::Unknown };
                return network.leave_server(link, reason, base.now.steady);
            }
        };
        let (mut former, mut logs) = (Vec::new(), Vec::new());
        for &order in &hello.open_orders {
            let Some(row) = self.store.former(&host, order) else { continue };
            let end = self.store.log(&host, order).map_or(0, |log| log.bytes.len());
            logs.push(LogSaved { order, offset: end as u64 });
            former.push(row);
        }
        let waiting = Waiting::Session { host: host.clone(), link, logs };
        self.ask(base, Request::Open { host, key_hash: key.to_owned(), hello, former }, waiting);
    }

    /// Handles a message of a session.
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

    /// Appends to a log, and returns its length. That of an unknown order is thrown away.
    fn append(&mut self, host: &str, order: u64, offset: u64, data: &[u8]) -> u64 {
        match self.store.log(host, order) {
            Some(log) => {
                log.append(offset, data);
                log.bytes.len() as u64
            }
            None => offset + data.len() as u64,
        }
    }

    /// Saves all that the engine decided, and carries out the rest. The server may die at any moment of it.
    pub(super) fn flush(&mut self, base: &mut Base, network: &mut Network) {
        let Some(engine) = &mut self.engine else { return };
        let Decisions { saves, effects, .. } = loop {
            match engine.drain() {
                Ok(decisions) => break decisions,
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
        let (mut changes, mut said) = (Vec::new(), Vec::new());
        for save in saves {
            match save {
                Save::Engine(change) => changes.push(change),
                Save::Options(job, options) => drop(self.store.options.insert(job, options)),
                Save::Fleet(change) => said.push(change),
                other => unreachable!("nobody in this world causes {other:?}"),
            }
        }
        self.save(base, changes, said);
        let end = if base.fault(4) { base.draw.below(effects.len() as u64 + 1) as usize } else { usize::MAX };
        for effect in effects.into_iter().take(end) {
            self.carry_out(base, network, effect);
        }
        if end != usize::MAX {
            base.count("the server dies between saving and sending", "");
            self.crash(base, network, Duration::from_secs(30));
        }
    }

    /// Writes one transaction, and checks it.
    fn save(&mut self, base: &mut Base, changes: Vec<Change>, said: Vec<fleet::Change>) {
        let (mut jobs, mut new_jobs, mut verdicts) = (Vec::new(), Vec::new(), Vec::new());
        for change in changes {
            if let Change::Task(task @ Task { state: State::Successful, .. }) = &change {
                verdicts.push(batches::check_success(&mut self.store, task, base.now.steady));
            }
            match &change {
                Change::Job(job) => {
                    new_jobs.extend((!self.store.jobs.contains_key(&job.id)).then_some(job.id));
                    jobs.push(job.id);
                }
                Change::Task(task) if task.reported_at.is_some() => self.reported.push(self.store.name(task)),
                _ => {}
            }
            self.store.apply(change, &mut self.births, &mut base.checkers);
        }
        for change in said {
            base.say(|| format!("server: {change:?}"));
            match &change {
                fleet::Change::Event(event) => self.store.last_event = self.store.last_event.max(event.id),
                fleet::Change::Batch(change) => self.store.batches.apply(change.clone()),
                _ => {}
            }
            self.store.updates.apply(change.clone());
            self.said.push(change);
        }
        verdicts.extend(new_jobs.into_iter().map(|job| batches::check_start(&mut self.store, job, base.now.steady)));
        verdicts.extend((!jobs.is_empty()).then(|| batches::check_counts(&self.store)));
        for (property, violation) in verdicts.into_iter().filter_map(Result::err) {
            base.checkers.note(property, Err(violation));
        }
        // One may have ended and let another one start.
        jobs.sort_by_key(|job| self.store.jobs[job].state == State::Running);
        for job in jobs {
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
                    let reason = if problem == Problem::OldAgent { Refused::Old } else { Refused::Now };
                    network.leave_server(link, reason, base.now.steady);
                }
                (Some(Waiting::Enrolment(host)), Ok(Answer::Done)) => self.enrolled.push(host),
                (Some(Waiting::Batch), Ok(_)) => {}
                (_, Ok(answer)) => base.checkers.note("saved", answer_is_saved(&self.store, &answer)),
                (_, Err(refusal)) => base.say(|| format!("server: {refusal}")),
            },
        }
    }

    fn send(&mut self, base: &mut Base, network: &mut Network, host: &str, mut message: ToHost) {
        base.checkers.note("saved", message_is_saved(&self.store, host, &message));
        let Some(&link) = self.sessions.get(host) else { return };
        base.say(|| format!("server to {host}: {message:?}"));
        match &mut message {
            ToHost::Order(order) => {
                base.checkers.note("options", has_options(host, order));
                let name = self.store.former(host, order.number).map(|former| self.store.name(&former.task));
                order.variables.insert(TASK.to_owned(), name.unwrap_or_default());
            }
            ToHost::Forget(order) => {
                self.store.sync(host, *order);
                if let Some(task) = self.store.former(host, *order).map(|former| former.task)
                    && let name = self.store.name(&task)
                    && let Some(log) = self.store.log(host, *order)
                {
                    let verdict = base.checkers.logs.complete(&name, log, task.log_bytes);
                    base.checkers.note("logs", verdict);
                }
            }
            _ => {}
        }
        network.send_down(link, Down::Message(message));
    }

    /// The server dies, and starts again within some time.
    pub(super) fn crash(&mut self, base: &mut Base, network: &mut Network, pause: Duration) {
        self.engine = None;
        self.starts_at = base.now.steady + base.draw.time(Duration::ZERO, pause);
        self.sessions.clear();
        self.waiting.clear();
        network.end_server(base.now.steady, &mut base.draw);
    }

    pub(super) fn lose_power(&mut self, base: &mut Base, network: &mut Network) {
        self.crash(base, network, Duration::from_secs(60));
        self.store.lose_power();
    }

    /// Makes a backup of the database, or brings it back. Returns whether it came back.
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
