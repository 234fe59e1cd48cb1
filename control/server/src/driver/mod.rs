//! The driver: the one thread of the control server that owns the fleet, the database and the task logs.
//!
//! The driver passes messages from other threads to the fleet, and saves the fleet's decisions in one transaction
//! before it sends anything to agents or clients.

mod absences;
pub(crate) mod batches;
mod enrolment;
mod failed_logins;
pub(crate) mod inbox;
mod message;
mod removal;
mod retention;
mod schedules;
pub(crate) mod secrets;
pub(crate) mod services;
mod sessions;
mod task_logs;
mod token_uses;
mod updates;
pub(crate) mod variables;
mod watch;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use hearsay_control::engine::{self, Answer, Effect, Input, Problem, Refusal, Request};
use hearsay_control::fleet::{self, Fleet};
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Now;
use hearsay_control::session::ToHost;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tonic::Status;
use tracing::{error, warn};

use crate::clock::wall_time;
use crate::feed::ChangeFeed;
use crate::logs::{self, TaskLog};
use crate::schedules::Schedule;
use crate::store::{self, LoadedState, Store, StoreWrite, accounts, unknown_job};
use absences::Absences;
use failed_logins::FailedLogins;
pub(crate) use message::{
    DriverMessage, OpenSessionRequest, OpenedSession, OutgoingItem, Reply, SessionId, refusal_to_status,
};
use sessions::{PendingSession, Session};
pub(crate) use task_logs::sync_finished_logs;
use token_uses::UnsavedTokenUses;
pub(crate) use updates::no_such_update;

/// The maximum number of messages in the driver's queue, and in one transaction.
pub(crate) const MESSAGE_BATCH_MAX: usize = 64;

/// The delay before each attempt to reload the state after a failure of the database.
const RELOAD_DELAY: Duration = Duration::from_secs(1);

/// The kind of the event that records a login with the right password.
const LOGIN_SUCCEEDED_EVENT: &str = "login.succeeded";

/// A caller that waits for the fleet's answer to a request.
enum WaitingCaller {
    /// An ordinary request.
    Reply(Reply<Answer>),
    /// A machine that enrols as a host, with the hash of its join token.
    Enrol(String, Reply<Answer>),
    /// An agent that opens a session.
    Open(PendingSession),
}

/// The in-memory state that the API's handlers read without asking the driver.
#[derive(Debug, Default)]
pub(crate) struct SharedState {
    /// Hosts with a session.
    pub(crate) connected: Mutex<BTreeSet<String>>,
    /// The members of the gossip network by name. The value is true if the member is alive.
    pub(crate) alive: Mutex<BTreeMap<String, bool>>,
    /// The feed of saved changes, for tasks that follow jobs or events.
    pub(crate) feed: ChangeFeed,
    pub(crate) token_uses: UnsavedTokenUses,
}

pub(crate) struct Driver {
    fleet: Fleet,
    store: Store,
    /// The server's data folder.
    data_folder: PathBuf,
    /// The origin of the fleet's monotonic time.
    started_at: Instant,
    inputs: mpsc::Receiver<DriverMessage>,
    shared: Arc<SharedState>,
    /// The open sessions of agents, by host name.
    sessions: HashMap<String, Session>,
    /// The callers that wait for an answer, by request number.
    waiting: HashMap<u64, WaitingCaller>,
    /// Unsaved changes that bypass the fleet, each with the reply to send once it is saved.
    pending_writes: Vec<(StoreWrite, Reply<Answer>)>,
    /// Sends complete task logs, each with its session and order number, to the thread that syncs them to disk. An
    /// order is a task as it is sent to a host.
    finished_logs: Sender<(SessionId, u64, TaskLog)>,
    /// The hosts that have no session but do not count as lost yet.
    absences: Absences,
    failed_logins: FailedLogins,
    /// The time of the last clean-up of old jobs. `None` means that a clean-up is due.
    cleaned_at: Option<Instant>,
    token_uses_saved_at: Instant,
    /// The last number that was given to a request or a session.
    last_issued_number: u64,
    is_ending: bool,
}

impl Driver {
    pub(crate) fn new(
        store: Store,
        mut saved: LoadedState,
        data_folder: PathBuf,
        inputs: mpsc::Receiver<DriverMessage>,
        finished_logs: Sender<(SessionId, u64, TaskLog)>,
        shared: Arc<SharedState>,
    ) -> Self {
        // The expected hosts are those that have not been reported as lost since their last session.
        let absences = Absences::new(Duration::ZERO, std::mem::take(&mut saved.expected_hosts));
        let fleet = saved.into_fleet(Now { wall: wall_time(), steady: Duration::ZERO });
        Self {
            fleet,
            store,
            data_folder,
            started_at: Instant::now(),
            inputs,
            shared,
            sessions: HashMap::new(),
            waiting: HashMap::new(),
            pending_writes: Vec::new(),
            last_issued_number: 0,
            finished_logs,
            absences,
            failed_logins: FailedLogins::default(),
            cleaned_at: None,
            token_uses_saved_at: Instant::now(),
            is_ending: false,
        }
    }

    fn now(&self) -> Now {
        Now {
            wall: wall_time(),
            steady: self.started_at.elapsed(),
        }
    }

    /// Handles messages and timeouts until the server stops. `runtime` must be a runtime for this thread alone.
    pub(crate) fn run(mut self, runtime: &Runtime) {
        self.flush();

        while !self.is_ending {
            let mut batch = Vec::new();
            let deadline = self
                .fleet
                .poll_timeout()
                .map(|at| tokio::time::Instant::from_std(self.started_at + at));
            runtime.block_on(async {
                let received = self.inputs.recv_many(&mut batch, MESSAGE_BATCH_MAX);
                match deadline {
                    Some(deadline) => drop(tokio::time::timeout_at(deadline, received).await),
                    None => drop(received.await),
                }
            });

            for message in batch {
                match self.handle_message(message) {
                    // A missing encryption key is not a failure of the database. Dropping the reply has refused the
                    // request.
                    Err(error) if error.is_missing_key() => warn!("a request was refused: {error}"),
                    Err(error) => self.recover(&error),
                    Ok(()) => {}
                }
            }

            // Failed logins beyond the rate limit get one summary event, once their period is over.
            self.record_further_failed_logins();
            self.fleet.handle_input(self.now(), Input::Timeout);
            self.flush();
        }
    }

    /// Handles one message. The resulting changes are saved by the next `flush`.
    fn handle_message(&mut self, message: DriverMessage) -> store::Result<()> {
        match message {
            DriverMessage::Request(mut request, reply) => {
                if let Request::Submit(submission) = &mut request
                    && let Some((key, _)) = &submission.key
                {
                    // Look up whether an earlier request with this idempotency key has started a job.
                    submission.former = self.store.job_by_request_key(&submission.author, key)?;
                }
                self.ask_engine(request, WaitingCaller::Reply(reply));
            }

            DriverMessage::Retry(who, id, schedule, reply) => self.retry_job(&who, id, schedule, reply)?,
            DriverMessage::RemoveJob(who, id, reply) => self.remove_job(&who, id, reply)?,
            DriverMessage::Update(request, reply) => self.request_update(request, reply)?,
            DriverMessage::Service(request, reply) => self.request_service(request, reply)?,
            DriverMessage::RollBack { who, update, ignore_services, reply } => {
                self.request_rollback(who, update, ignore_services, reply)?;
            }
            // A preview says what an update would do.
            DriverMessage::Preview(update, reply) => drop(reply.send(self.fleet.preview(&update))),
            DriverMessage::Batch(message, reply) => self.handle_batch_message(message, reply)?,
            DriverMessage::Access(who, change, reply) => self.change_access(&who, change, reply)?,
            DriverMessage::Artifact(change, reply) => self.change_artifact(change, reply)?,
            DriverMessage::Schedule(change, notes, reply) => self.change_schedule(change, notes, reply),
            DriverMessage::Inbox(message) => self.handle_inbox_message(message)?,
            DriverMessage::Webhook(who, request, reply) => self.change_webhook(&who, request, reply)?,
            DriverMessage::Secret(request, reply) => self.change_secret(request, reply)?,
            DriverMessage::Variables(request, reply) => self.set_variables(request, reply)?,
            DriverMessage::FailedLogin(account, from) => self.record_failed_login(account.as_deref(), from),

            DriverMessage::Enrol(request, reply) => {
                // Save pending changes first, because another machine may just have used the same join token.
                self.flush();
                self.enrol(request, reply)?;
            }

            DriverMessage::OpenSession(opening) => self.request_session(opening)?,
            DriverMessage::FromHost(id, message) => {
                if self.is_current_session(&id) {
                    self.on_host_message(&id.host, message)?;
                }
            }
            DriverMessage::LogSynced(id, order) => {
                if self.is_current_session(&id) {
                    self.send_to_host(&id.host, ToHost::Forget(order));
                }
            }

            DriverMessage::Members(members) => {
                // This message arrives regularly, so it also triggers the driver's periodic work.
                self.store.check_connection()?;
                self.record_lost_hosts(&members);
                self.record_backup()?;
                for (host, is_alive) in members {
                    self.fleet
                        .handle_input(self.now(), Input::Membership { host, is_alive });
                }
                self.clean_up_if_due();
                self.save_token_uses_if_due();
            }

            DriverMessage::Stop => {
                self.save_token_uses();
                self.is_ending = true;
            }
            DriverMessage::SessionClosed(id) => {
                if self.is_current_session(&id) {
                    self.forget_session(&id.host);
                    self.fleet
                        .handle_input(self.now(), Input::Closed { host: id.host.to_string() });
                }
            }
        }
        Ok(())
    }

    /// Passes a request to the engine. `waiting` gets the answer.
    fn ask_engine(&mut self, request: Request, waiting: WaitingCaller) {
        self.pass_request(waiting, |id| Input::Request { id, request }.into());
    }

    /// Passes a request to the fleet under a new number, which later matches the answer to the waiting caller.
    fn pass_request(&mut self, waiting: WaitingCaller, request: impl FnOnce(u64) -> fleet::Input) {
        self.last_issued_number += 1;
        self.waiting.insert(self.last_issued_number, waiting);
        self.fleet.handle_input(self.now(), request(self.last_issued_number));
    }

    /// Checks a change of accounts or tokens by the account `who`, and queues it for saving.
    fn change_access(&mut self, who: &str, change: accounts::AccessChange, reply: Reply<Answer>) -> store::Result<()> {
        // Save pending changes first, because one of them may forbid this change.
        self.flush();
        if let Some(refusal) = self.store.refuse_access_change(&change)? {
            let _ = reply.send(Err(refusal));
            return Ok(());
        }

        // A note records an event in the server's history.
        if let accounts::AccessChange::LogIn { from, .. } = &change {
            let detail = format!("from {}", from.to_canonical());
            self.fleet.note(self.now(), who, LOGIN_SUCCEEDED_EVENT, None, detail);
        } else if let Some((what, detail)) = change.event() {
            self.fleet.note(self.now(), who, what, None, detail);
        }
        self.pending_writes.push((StoreWrite::Access(change), reply));
        Ok(())
    }

    fn change_artifact(&mut self, change: store::artifacts::ArtifactChange, reply: Reply<Answer>) -> store::Result<()> {
        // Save pending changes first, because an unsaved job may use the artifact.
        self.flush();
        match self.store.refuse_artifact_change(&change)? {
            Some(refusal) => drop(reply.send(Err(refusal))),
            None => self.pending_writes.push((StoreWrite::Artifact(change), reply)),
        }
        Ok(())
    }

    /// Retries a job. A job can be retried only once, because a client may repeat a request whose answer was lost.
    fn retry_job(
        &mut self,
        who: &str,
        id: JobId,
        schedule: Option<Box<Schedule>>,
        reply: Reply<Answer>,
    ) -> store::Result<()> {
        // Save pending changes first, so that the rows read below are current.
        self.flush();
        if let Some(refusal) = self.refuse_item_retry(id)? {
            let _ = reply.send(Err(refusal));
            return Ok(());
        }

        let refusal = match (self.store.retry_of(id)?, self.store.job(id)?) {
            (None, Some(job)) => {
                self.ask_engine(
                    Request::Retry { who: who.to_owned(), job: Box::new(job) },
                    WaitingCaller::Reply(reply),
                );
                if let Some(schedule) = schedule {
                    self.record_retry_as_run(*schedule, who, id);
                }
                return Ok(());
            }
            (Some(newer), _) => {
                let detail = format!("job {id} was retried as job {newer} already: look at that one, or retry it");
                Refusal::new(Problem::Conflict, detail)
            }
            (None, None) => unknown_job(id),
        };

        let _ = reply.send(Err(refusal));
        Ok(())
    }

    /// Saves the fleet's decisions and the queued writes in one transaction, and then sends the resulting messages and
    /// replies. If saving fails, it calls `recover` instead.
    fn flush(&mut self) {
        let now = self.now();
        let (mut changes, effects) = match self.store.drain_fleet(&mut self.fleet, now) {
            Ok(drained) => drained,
            Err(error) => return self.recover(&error),
        };

        // A successful enrolment uses up its join token in the same transaction.
        for effect in &effects {
            if let Effect::Answer { id, answer: Ok(_) } = effect
                && let Some(WaitingCaller::Enrol(token, _)) = self.waiting.get(id)
            {
                changes.push(StoreWrite::UseToken(token.clone()));
                changes.push(StoreWrite::TokenLastUse(token.clone(), now.wall));
            }
        }

        let (writes, replies): (Vec<StoreWrite>, Vec<Reply<Answer>>) = self.pending_writes.drain(..).unzip();
        changes.extend(writes);
        if let Err(error) = self.store.write(&changes) {
            return self.recover(&error);
        }

        for change in &changes {
            // The data folder may have logs of a job with the same number, from a database that was used earlier.
            if let StoreWrite::Engine(engine::EngineChange::NewJob(saved)) = change {
                let id = saved.job.id;
                match logs::set_aside(&self.data_folder, id) {
                    Ok(None) => {}
                    Ok(Some(kept)) => warn!(job = id, "set the logs of another database aside as {}", kept.display()),
                    Err(error) => warn!(job = id, %error, "cannot set the logs of another database aside"),
                }
            }
        }

        self.update_absences(&changes);
        self.shared.feed.publish(&changes);

        for reply in replies {
            let _ = reply.send(Ok(Answer::Done));
        }
        for effect in effects {
            self.perform_effect(effect);
        }
    }

    /// Performs one effect of the fleet, after the changes that belong to it have been saved.
    fn perform_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Save(_) => {}
            // `Forget` lets the host delete an order, so it is only sent once the task's log is on disk.
            Effect::Send { host, message: ToHost::Forget(order) } => self.finish_log(&host, order),
            Effect::Send { host, message: ToHost::Order(mut order) } => {
                order.variables.insert("HEARSAY_HOST".to_owned(), host.clone());
                self.send_to_host(&host, ToHost::Order(order));
            }
            Effect::Send { host, message } => self.send_to_host(&host, message),
            Effect::Close { host, reason } => {
                if let Some(session) = self.forget_session(&host) {
                    let _ = session.outgoing.try_send(Err(Status::permission_denied(reason)));
                }
            }
            Effect::Answer { id, answer } => match self.waiting.remove(&id) {
                Some(WaitingCaller::Reply(reply) | WaitingCaller::Enrol(_, reply)) => drop(reply.send(answer)),
                Some(WaitingCaller::Open(candidate)) => self.begin_session(candidate, answer),
                None => {}
            },
        }
    }

    /// Recovers from a failure of the database by reloading the fleet from the last saved state. This is safe because
    /// no unsaved change has been announced. It blocks until loading works or the server stops.
    fn recover(&mut self, error: &store::StoreError) {
        if self.store.check_connection().is_err() {
            // The database lock is lost with the connection, so another server may be using the database by now.
            if !self.is_ending {
                self.is_ending = true;
                error!(%error, "the connection to the database is lost: this server ends");
            }
            return;
        }

        error!(%error, "cannot use the database: all sessions end, and changes are refused until it works");
        self.pending_writes.clear();
        self.waiting.clear();
        self.lock_connected_hosts().clear();
        for (_, session) in self.sessions.drain() {
            let _ = session
                .outgoing
                .try_send(Err(Status::unavailable("the server cannot save: see its log")));
        }

        loop {
            thread::sleep(RELOAD_DELAY);

            // Discard queued messages. Their senders see the failure when the reply channels are dropped.
            while let Ok(message) = self.inputs.try_recv() {
                self.is_ending |= matches!(message, DriverMessage::Stop);
            }

            match self.store.load() {
                Ok(mut saved) => {
                    self.absences = Absences::new(self.now().steady, std::mem::take(&mut saved.expected_hosts));
                    self.fleet = saved.into_fleet(self.now());
                    return;
                }
                Err(_) if self.is_ending => return,
                Err(error) if self.store.check_connection().is_err() => return self.recover(&error),
                Err(error) => error!(%error, "cannot read the database"),
            }
        }
    }
}
