//! The thread that drives the engine: it saves what the engine decided, and only then lets anybody know.

mod absences;
pub(crate) mod batches;
mod enrolment;
mod failed_logins;
pub(crate) mod inbox;
mod message;
mod removal;
mod retention;
mod schedules;
pub(crate) mod services;
mod sessions;
mod task_logs;
mod updates;
mod watch;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use control::engine::{self, Answer, Call, Effect, Input, Problem, Refusal, Request};
use control::fleet::{self, Fleet};
use control::model::job::{Job, JobId, State};
use control::model::time::{Now, Time};
use control::session::ToHost;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tonic::Status;
use tracing::{error, warn};

use crate::feed::Feed;
use crate::logs::{self, Log};
use crate::store::{self, Loaded, Store, Write, accounts};
use absences::Absences;
pub(crate) use absences::LOST;
use failed_logins::FailedLogins;
pub(crate) use message::{Message, Opened, Opening, Outgoing, Reply, SessionId, no_job, status};
use sessions::{Candidate, Session};
pub(crate) use task_logs::save_logs;
pub(crate) use updates::no_update;

/// Most messages that wait for the driver, and most that share a transaction.
pub(crate) const BATCH: usize = 64;

/// Pause after a failure of the database.
const PAUSE: Duration = Duration::from_secs(1);

/// Somebody who waits for an answer of the engine.
enum Waiting {
    Reply(Reply<Answer>),
    /// With the hash of the join token.
    Enrol(String, Reply<Answer>),
    Open(Candidate),
}

/// News of the driver for the API.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// Hosts with a session.
    pub(crate) connected: Mutex<BTreeSet<String>>,
    /// Members of the gossip network, with whether they are alive.
    pub(crate) alive: Mutex<BTreeMap<String, bool>>,
    /// Saved changes, for those who follow them.
    pub(crate) feed: Feed,
}

pub(crate) struct Driver {
    fleet: Fleet,
    store: Store,
    data: PathBuf,
    start: Instant,
    inputs: mpsc::Receiver<Message>,
    shared: Arc<Shared>,
    sessions: HashMap<String, Session>,
    waiting: HashMap<u64, Waiting>,
    /// Changes that the engine does not know, with those who wait for them.
    writes: Vec<(Write, Reply<Answer>)>,
    /// Complete logs, on their way to the thread that makes them safe.
    finished: Sender<(SessionId, u64, Log)>,
    absences: Absences,
    failed_logins: FailedLogins,
    /// Time of the last clean-up.
    cleaned: Option<Instant>,
    /// Number of the last request or session.
    last: u64,
    is_ending: bool,
}

/// Returns the time of the wall clock.
pub(crate) fn wall() -> Time {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Time(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

impl Driver {
    pub(crate) fn new(
        store: Store,
        mut saved: Loaded,
        data: PathBuf,
        inputs: mpsc::Receiver<Message>,
        finished: Sender<(SessionId, u64, Log)>,
        shared: Arc<Shared>,
    ) -> Self {
        let absences = Absences::new(Duration::ZERO, std::mem::take(&mut saved.expected));
        let fleet = saved.into_fleet(Now { wall: wall(), steady: Duration::ZERO });
        let (sessions, waiting) = (HashMap::new(), HashMap::new());
        let start = Instant::now();
        let writes = Vec::new();
        Self {
            fleet,
            store,
            data,
            start,
            inputs,
            shared,
            sessions,
            waiting,
            writes,
            last: 0,
            finished,
            absences,
            failed_logins: FailedLogins::default(),
            cleaned: None,
            is_ending: false,
        }
    }

    fn now(&self) -> Now {
        Now { wall: wall(), steady: self.start.elapsed() }
    }

    /// Works until the server ends. `runtime` is this thread's own.
    pub(crate) fn run(mut self, runtime: &Runtime) {
        self.flush();
        while !self.is_ending {
            let mut batch = Vec::new();
            let next = self.fleet.poll_timeout().map(|at| tokio::time::Instant::from_std(self.start + at));
            runtime.block_on(async {
                let received = self.inputs.recv_many(&mut batch, BATCH);
                match next {
                    Some(next) => drop(tokio::time::timeout_at(next, received).await),
                    None => drop(received.await),
                }
            });
            for message in batch {
                match self.take(message) {
                    // It is no fault of the database. The dropped reply refuses the request.
                    Err(error) if error.is_missing_key() => warn!("a request was refused: {error}"),
                    Err(error) => self.recover(&error),
                    Ok(()) => {}
                }
            }
            self.record_further_failed_logins();
            self.fleet.handle_input(self.now(), Input::Timeout);
            self.flush();
        }
    }

    fn take(&mut self, message: Message) -> store::Result<()> {
        match message {
            Message::Request(request, reply) => self.ask(request, Waiting::Reply(reply)),
            Message::Call(mut call, reply) => {
                if let Call::Submit(submission, _) = &mut call
                    && let Some((key, _)) = &submission.key
                {
                    submission.former = self.store.request(&submission.author, key)?;
                }
                self.call(call, reply);
            }
            Message::Retry(who, id, reply) => self.retry(who, id, reply)?,
            Message::RemoveJob(who, id, reply) => self.remove_job(&who, id, reply)?,
            Message::Update(request, reply) => self.request_update(request, reply)?,
            Message::Service(request, reply) => self.request_service(request, reply)?,
            Message::RollBack(who, id, reply) => self.roll_back(who, id, reply)?,
            Message::Preview(update, reply) => drop(reply.send(self.fleet.preview(&update))),
            Message::Batch(message, reply) => self.take_batch(message, reply)?,
            Message::Access(who, change, reply) => self.change_access(who, change, reply)?,
            Message::Artifact(change, reply) => self.change_artifact(change, reply)?,
            Message::Schedule(change, notes, reply) => self.change_schedule(change, notes, reply),
            Message::Inbox(message) => self.take_inbox(message)?,
            Message::Webhook(who, request, reply) => self.change_webhook(&who, request, reply)?,
            Message::FailedLogin(account, from) => self.record_failed_login(account.as_deref(), from),
            Message::Enrol(request, reply) => {
                // Another machine may just have used the same token.
                self.flush();
                self.enrol(request, reply)?;
            }
            Message::Open(opening) => self.open(opening)?,
            Message::FromHost(id, message) => {
                if self.is_current(&id) {
                    self.hear(&id.host, message)?;
                }
            }
            Message::LogSafe(id, order) => {
                if self.is_current(&id) {
                    self.send(&id.host, ToHost::Forget(order));
                }
            }
            Message::Members(members) => {
                self.store.check()?;
                self.record_lost_hosts(&members);
                for (host, is_alive) in members {
                    self.fleet.handle_input(self.now(), Input::Membership { host, is_alive });
                }
                self.clean();
            }
            Message::End => self.is_ending = true,
            Message::Closed(id) => {
                if self.is_current(&id) {
                    self.forget_session(&id.host);
                    self.fleet.handle_input(self.now(), Input::Closed { host: id.host.to_string() });
                }
            }
        }
        Ok(())
    }

    fn ask(&mut self, request: Request, waiting: Waiting) {
        self.pass_request(waiting, |id| Input::Request { id, request }.into());
    }

    fn call(&mut self, call: Call, reply: Reply<Answer>) {
        self.pass_request(Waiting::Reply(reply), |id| fleet::Input::Call(id, call));
    }

    /// Gives the fleet a request with a new number, by which the answer finds who waits for it.
    fn pass_request(&mut self, waiting: Waiting, request: impl FnOnce(u64) -> fleet::Input) {
        self.last += 1;
        self.waiting.insert(self.last, waiting);
        self.fleet.handle_input(self.now(), request(self.last));
    }

    fn change_access(&mut self, who: String, change: accounts::Change, reply: Reply<Answer>) -> store::Result<()> {
        // An earlier change may forbid this one.
        self.flush();
        if let Some(refusal) = self.store.refuse(&change)? {
            let _ = reply.send(Err(refusal));
            return Ok(());
        }
        if let Some((what, detail)) = change.event() {
            self.fleet.handle_input(self.now(), Input::Note { who, what, detail });
        }
        self.writes.push((Write::Access(change), reply));
        Ok(())
    }

    fn change_artifact(&mut self, change: store::artifacts::Change, reply: Reply<Answer>) -> store::Result<()> {
        // A job that is not saved yet may use it.
        self.flush();
        match self.store.refuse_artifact(&change)? {
            Some(refusal) => drop(reply.send(Err(refusal))),
            None => self.writes.push((Write::Artifact(change), reply)),
        }
        Ok(())
    }

    /// Retries a job, but only once: the answer to the first request may have been lost.
    fn retry(&mut self, who: String, id: JobId, reply: Reply<Answer>) -> store::Result<()> {
        // The rows must be there in their last state.
        self.flush();
        if let Some(refusal) = self.refuse_item_retry(id)? {
            let _ = reply.send(Err(refusal));
            return Ok(());
        }
        let refusal = match (self.store.retry_of(id)?, self.store.job(id)?) {
            (None, Some(job)) => {
                let options = self.store.options(id)?;
                self.call(Call::Retry { who, job, options }, reply);
                return Ok(());
            }
            (Some(newer), _) => {
                let detail = format!("job {id} was retried as job {newer} already: look at that one, or retry it");
                Refusal { problem: Problem::Conflict, detail }
            }
            (None, None) => no_job(id),
        };
        let _ = reply.send(Err(refusal));
        Ok(())
    }

    /// Saves all that the engine decided, and then carries it out.
    fn flush(&mut self) {
        let now = self.now();
        let (mut changes, effects) = match self.store.drain(&mut self.fleet, now) {
            Ok(drained) => drained,
            Err(error) => return self.recover(&error),
        };
        for effect in &effects {
            if let Effect::Answer { id, answer: Ok(_) } = effect
                && let Some(Waiting::Enrol(token, _)) = self.waiting.get(id)
            {
                changes.push(Write::UseToken(token.clone()));
            }
        }
        let (writes, replies): (Vec<Write>, Vec<Reply<Answer>>) = self.writes.drain(..).unzip();
        changes.extend(writes);
        if let Err(error) = self.store.write(&changes) {
            return self.recover(&error);
        }
        for change in &changes {
            // Another database may have had a job with this number.
            if let Write::Change(engine::Change::Job(Job { id, state: State::Pending, .. })) = change {
                match logs::set_aside(&self.data, *id) {
                    Ok(None) => {}
                    Ok(Some(kept)) => warn!(job = id, "set the logs of another database aside as {}", kept.display()),
                    Err(error) => warn!(job = id, %error, "cannot set the logs of another database aside"),
                }
            }
        }
        self.watch_sessions(&changes);
        self.shared.feed.publish(&changes);
        for reply in replies {
            let _ = reply.send(Ok(Answer::Done));
        }
        for effect in effects {
            self.carry_out(effect);
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Save(_) => {}
            Effect::Send { host, message: ToHost::Forget(order) } => self.finish_log(&host, order),
            Effect::Send { host, message: ToHost::Order(mut order) } => {
                order.variables.insert("HEARSAY_HOST".to_owned(), host.clone());
                self.send(&host, ToHost::Order(order));
            }
            Effect::Send { host, message } => self.send(&host, message),
            Effect::Close { host, reason } => {
                if let Some(session) = self.forget_session(&host) {
                    let _ = session.outgoing.try_send(Err(Status::permission_denied(reason)));
                }
            }
            Effect::Answer { id, answer } => match self.waiting.remove(&id) {
                Some(Waiting::Reply(reply) | Waiting::Enrol(_, reply)) => drop(reply.send(answer)),
                Some(Waiting::Open(candidate)) => self.begin_session(candidate, answer),
                None => {}
            },
        }
    }

    /// Goes on from what was saved last. Nobody was told anything else.
    fn recover(&mut self, error: &store::Failure) {
        if self.store.check().is_err() {
            // The lock is lost with the connection, so another server may use the database by now.
            if !std::mem::replace(&mut self.is_ending, true) {
                error!(%error, "the connection to the database is lost: this server ends");
            }
            return;
        }
        error!(%error, "cannot use the database: all sessions end, and changes are refused until it works");
        self.writes.clear();
        self.waiting.clear();
        self.connected().clear();
        for (_, session) in self.sessions.drain() {
            let _ = session.outgoing.try_send(Err(Status::unavailable("the server cannot save: see its log")));
        }
        loop {
            thread::sleep(PAUSE);
            // Their senders learn it from the dropped answers.
            while let Ok(message) = self.inputs.try_recv() {
                self.is_ending |= matches!(message, Message::End);
            }
            match self.store.load() {
                Ok(mut saved) => {
                    self.absences = Absences::new(self.now().steady, std::mem::take(&mut saved.expected));
                    return self.fleet = saved.into_fleet(self.now());
                }
                Err(_) if self.is_ending => return,
                Err(error) if self.store.check().is_err() => return self.recover(&error),
                Err(error) => error!(%error, "cannot read the database"),
            }
        }
    }
}
