//! The driver: the one thread of the control server that owns the fleet, the database and the task logs.
//!
//! The fleet is the state machine that decides about hosts, jobs, updates, services and batches. It wraps the engine,
//! which knows only hosts and jobs. The driver passes messages from other threads to the fleet, and saves its decisions
//! in one transaction before it sends anything to agents or clients.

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
use std::time::{Duration, Instant};

use control::engine::{self, Answer, Call, Effect, Input, Problem, Refusal, Request};
use control::fleet::{self, Fleet};
use control::model::job::{Job, JobId, State};
use control::model::time::Now;
use control::session::ToHost;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tonic::Status;
use tracing::{error, warn};

use crate::clock::wall;
use crate::feed::Feed;
use crate::logs::{self, Log};
use crate::store::{self, Loaded, Store, Write, accounts, no_job};
use absences::Absences;
use failed_logins::FailedLogins;
pub(crate) use message::{Message, Opened, Opening, Outgoing, Reply, SessionId, status};
use sessions::{Candidate, Session};
pub(crate) use task_logs::save_logs;
pub(crate) use updates::no_update;

/// The maximum number of messages in the driver's queue, and in one transaction.
pub(crate) const BATCH: usize = 64;

/// The delay before each attempt to reload the state after a failure of the database.
const PAUSE: Duration = Duration::from_secs(1);

/// A caller that waits for the fleet's answer to a request.
enum Waiting {
    /// An ordinary request.
    Reply(Reply<Answer>),
    /// A machine that enrols as a host, with the hash of its join token.
    Enrol(String, Reply<Answer>),
    /// An agent that opens a session.
    Open(Candidate),
}

/// The in-memory state that the API's handlers read without asking the driver.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// Hosts with a session.
    pub(crate) connected: Mutex<BTreeSet<String>>,
    /// The members of the gossip network by name. The value is true if the member is alive.
    pub(crate) alive: Mutex<BTreeMap<String, bool>>,
    /// The feed of saved changes, for tasks that follow jobs or events.
    pub(crate) feed: Feed,
}

pub(crate) struct Driver {
    fleet: Fleet,
    store: Store,
    /// The server's data folder.
    data: PathBuf,
    /// The origin of the fleet's monotonic time.
    start: Instant,
    inputs: mpsc::Receiver<Message>,
    shared: Arc<Shared>,
    /// The open sessions of agents, by host name.
    sessions: HashMap<String, Session>,
    /// The callers that wait for an answer, by request number.
    waiting: HashMap<u64, Waiting>,
    /// Unsaved changes that bypass the fleet, each with the reply to send once it is saved.
    writes: Vec<(Write, Reply<Answer>)>,
    /// Sends complete task logs, each with its session and order number, to the thread that syncs them to disk.
    finished: Sender<(SessionId, u64, Log)>,
    absences: Absences,
    failed_logins: FailedLogins,
    /// The time of the last clean-up of old jobs. `None` means that a clean-up is due.
    cleaned: Option<Instant>,
    /// The last number that was given to a request or a session.
    last: u64,
    is_ending: bool,
}

impl Driver {
    pub(crate) fn new(
        store: Store,
        mut saved: Loaded,
        data_folder: PathBuf,
        inputs: mpsc::Receiver<Message>,
        finished_logs: Sender<(SessionId, u64, Log)>,
        shared: Arc<Shared>,
    ) -> Self {
        let absences = Absences::new(Duration::ZERO, std::mem::take(&mut saved.expected));
        let fleet = saved.into_fleet(Now { wall: wall(), steady: Duration::ZERO });
        Self {
            fleet,
            store,
            data: data_folder,
            start: Instant::now(),
            inputs,
            shared,
            sessions: HashMap::new(),
            waiting: HashMap::new(),
            writes: Vec::new(),
            last: 0,
            finished: finished_logs,
            absences,
            failed_logins: FailedLogins::default(),
            cleaned: None,
            is_ending: false,
        }
    }

    fn now(&self) -> Now {
        Now { wall: wall(), steady: self.start.elapsed() }
    }

    /// Handles messages and timeouts until the server stops. `runtime` must be a runtime for this thread alone.
    pub(crate) fn run(mut self, runtime: &Runtime) {
        self.flush();

        while !self.is_ending {
            let mut batch = Vec::new();
            let deadline = self
                .fleet
                .poll_timeout()
                .map(|at| tokio::time::Instant::from_std(self.start + at));
            runtime.block_on(async {
                let received = self.inputs.recv_many(&mut batch, BATCH);
                match deadline {
                    Some(deadline) => drop(tokio::time::timeout_at(deadline, received).await),
                    None => drop(received.await),
                }
            });

            for message in batch {
                match self.take(message) {
                    // A missing encryption key is not a failure of the database. Dropping the reply has refused the
                    // request.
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

    /// Handles one message. The resulting changes are saved by the next `flush`.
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
                // Save pending changes first, because another machine may just have used the same join token.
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
                // This message arrives regularly, so it also triggers the driver's periodic work.
                self.store.check()?;
                self.record_lost_hosts(&members);
                for (host, is_alive) in members {
                    self.fleet
                        .handle_input(self.now(), Input::Membership { host, is_alive });
                }
                self.clean();
            }

            Message::End => self.is_ending = true,
            Message::Closed(id) => {
                if self.is_current(&id) {
                    self.forget_session(&id.host);
                    self.fleet
                        .handle_input(self.now(), Input::Closed { host: id.host.to_string() });
                }
            }
        }
        Ok(())
    }

    /// Passes a request to the engine. `waiting` gets the answer.
    fn ask(&mut self, request: Request, waiting: Waiting) {
        self.pass_request(waiting, |id| Input::Request { id, request }.into());
    }

    /// Passes a `Call`, such as a submission with job options or a host's move, to the fleet. `reply` gets the answer.
    fn call(&mut self, call: Call, reply: Reply<Answer>) {
        self.pass_request(Waiting::Reply(reply), |id| fleet::Input::Call(id, call));
    }

    /// Passes a request to the fleet under a new number, which later matches the answer to the waiting caller.
    fn pass_request(&mut self, waiting: Waiting, request: impl FnOnce(u64) -> fleet::Input) {
        self.last += 1;
        self.waiting.insert(self.last, waiting);
        self.fleet.handle_input(self.now(), request(self.last));
    }

    /// Checks a change of accounts or tokens by the account `who`, and queues it for saving.
    fn change_access(&mut self, who: String, change: accounts::Change, reply: Reply<Answer>) -> store::Result<()> {
        // Save pending changes first, because one of them may forbid this change.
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
        // Save pending changes first, because an unsaved job may use the artifact.
        self.flush();
        match self.store.refuse_artifact(&change)? {
            Some(refusal) => drop(reply.send(Err(refusal))),
            None => self.writes.push((Write::Artifact(change), reply)),
        }
        Ok(())
    }

    /// Retries a job. A job can be retried only once, because a client may repeat a request whose answer was lost.
    fn retry(&mut self, who: String, id: JobId, reply: Reply<Answer>) -> store::Result<()> {
        // Save pending changes first, so that the rows read below are current.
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

    /// Saves the fleet's decisions and the queued writes in one transaction, and then sends the resulting messages and
    /// replies. If saving fails, it calls `recover` instead.
    fn flush(&mut self) {
        let now = self.now();
        let (mut changes, effects) = match self.store.drain(&mut self.fleet, now) {
            Ok(drained) => drained,
            Err(error) => return self.recover(&error),
        };

        // A successful enrolment uses up its join token in the same transaction.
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
            // The data folder may have logs of a job with the same number, from a database that was used earlier.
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

    /// Performs one effect of the fleet, after the changes that belong to it have been saved.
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

    /// Recovers from a failure of the database by reloading the fleet from the last saved state. This is safe because
    /// no unsaved change has been announced. It blocks until loading works or the server stops.
    fn recover(&mut self, error: &store::Failure) {
        if self.store.check().is_err() {
            // The database lock is lost with the connection, so another server may be using the database by now.
            if !self.is_ending {
                self.is_ending = true;
                error!(%error, "the connection to the database is lost: this server ends");
            }
            return;
        }

        error!(%error, "cannot use the database: all sessions end, and changes are refused until it works");
        self.writes.clear();
        self.waiting.clear();
        self.connected().clear();
        for (_, session) in self.sessions.drain() {
            let _ = session
                .outgoing
                .try_send(Err(Status::unavailable("the server cannot save: see its log")));
        }

        loop {
            thread::sleep(PAUSE);

            // Discard queued messages. Their senders see the failure when the reply channels are dropped.
            while let Ok(message) = self.inputs.try_recv() {
                self.is_ending |= matches!(message, Message::End);
            }

            match self.store.load() {
                Ok(mut saved) => {
                    self.absences = Absences::new(self.now().steady, std::mem::take(&mut saved.expected));
                    self.fleet = saved.into_fleet(self.now());
                    return;
                }
                Err(_) if self.is_ending => return,
                Err(error) if self.store.check().is_err() => return self.recover(&error),
                Err(error) => error!(%error, "cannot read the database"),
            }
        }
    }
}
