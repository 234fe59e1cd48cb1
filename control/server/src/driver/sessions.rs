//! The driver's side of sessions. It opens and ends them, and passes their messages to and from the engine.
//!
//! The *former* task of an order is the task that the database has for that number.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, PoisonError};

use hearsay_control::engine::{Answer, Input, OPEN_TASKS_MAX, Refusal, Request};
use hearsay_control::session::{FromHost, Log as LogPart, LogSaved, ToHost, Welcome};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;
use tracing::info;

use super::{Driver, OpenSessionRequest, OpenedSession, OutgoingItem, SessionId, WaitingCaller, refusal_to_status};
use crate::logs::TaskLog;
use crate::secret;
use crate::store::{self, Token, TokenPurpose};

/// The maximum number of messages queued for one agent. An agent whose queue is full loses its session.
const OUTGOING_MESSAGES_MAX: usize = 200_000;

/// The maximum number of log bytes that an agent may send before the server confirms them.
const LOG_WINDOW_BYTES: u32 = 256 * 1024;

pub(super) struct Session {
    pub(super) number: u64,
    pub(super) outgoing: mpsc::Sender<OutgoingItem>,
    /// The task logs that have been opened in this session, by order number.
    pub(super) logs: HashMap<u64, TaskLog>,
    /// The highest order number that is known to have reached the agent. Later orders have no log yet.
    pub(super) newest_order: u64,
    /// Dropping this sender ends the session. Once it is `None`, no further message may be sent.
    end_signal: Option<oneshot::Sender<()>>,
}

/// A requested session that the engine has not yet accepted or refused.
pub(super) struct PendingSession {
    host: Arc<str>,
    last_order: u64,
    /// The saved length of the log of each order that the agent still has open.
    logs: Vec<LogSaved>,
    answer: oneshot::Sender<Result<OpenedSession, Status>>,
}

impl Driver {
    /// Returns whether this session is still open, and has not been replaced by a newer session of its host.
    pub(super) fn is_current_session(&self, id: &SessionId) -> bool {
        self.sessions
            .get(&*id.host)
            .is_some_and(|session| session.number == id.number)
    }

    /// Authenticates an agent by its key, and asks the engine whether the session may open.
    pub(super) fn request_session(&mut self, opening: OpenSessionRequest) -> store::Result<()> {
        let OpenSessionRequest { key, hello, answer } = opening;
        let key_hash = secret::hash(&key);
        let Some(host) = self.store.host_of_key(&key_hash)? else {
            let refusal = match self.store.token(&key_hash)? {
                Some(Token { purpose: TokenPurpose::Removed, .. }) => Status::permission_denied(
                    "this host was removed: enrol it again with a token of `hearsay host add`",
                ),
                _ => Status::unauthenticated(
                    "the server does not know this host's key: enrol the host again with a token of `hearsay host add`",
                ),
            };
            let _ = answer.send(Err(refusal));
            return Ok(());
        };

        let mut former = Vec::new();
        let mut logs = Vec::new();
        // The engine refuses a host with more open orders than this, so further ones need not be read.
        for &order in hello.open_orders.iter().take(OPEN_TASKS_MAX).collect::<BTreeSet<_>>() {
            let Some(row) = self.store.task_of_order(&host, order)? else {
                continue;
            };
            let log = TaskLog::open(&self.data_folder, &row.task);
            logs.push(LogSaved { order, offset: log.map_or(0, |log| log.end()) });
            former.push(row);
        }

        let waiting = WaitingCaller::Open(PendingSession {
            host: host.as_str().into(),
            last_order: hello.last_order,
            logs,
            answer,
        });
        self.ask_engine(Request::Open { host, key_hash, hello, former }, waiting);
        Ok(())
    }

    /// Handles a message that a host has sent in its session.
    pub(super) fn on_host_message(&mut self, host: &str, message: FromHost) -> store::Result<()> {
        let input = match message {
            FromHost::Hello(_) => {
                self.close_session(
                    host,
                    Status::invalid_argument("a session has one Hello only: upgrade the agent"),
                );
                return Ok(());
            }
            FromHost::Facts(json) => Input::Facts { host: host.to_owned(), json },
            FromHost::Log(LogPart { order, offset, data }) => {
                let Some(saved_length) = self.append_log(host, order, offset, &data)? else {
                    return Ok(());
                };
                self.send_to_host(host, ToHost::LogSaved(LogSaved { order, offset: saved_length }));
                Input::Log { host: host.to_owned(), order, saved: saved_length }
            }
            FromHost::Result(result) => {
                // Appending nothing only returns the saved length of the log.
                let Some(saved_length) = self.append_log(host, result.order, 0, &[])? else {
                    return Ok(());
                };
                let former = self.store.task_of_order(host, result.order)?;
                Input::Result {
                    host: host.to_owned(),
                    result,
                    saved: saved_length,
                    former,
                }
            }
        };

        self.fleet.handle_input(self.now(), input);
        Ok(())
    }

    /// Opens a session that the engine has accepted, or sends the refusal to the agent.
    pub(super) fn begin_session(&mut self, pending: PendingSession, decision: Result<Answer, Refusal>) {
        let PendingSession { host, last_order, logs, answer } = pending;
        if let Err(refusal) = decision {
            let _ = answer.send(Err(refusal_to_status(refusal)));
            return;
        }

        self.last_issued_number += 1;
        let number = self.last_issued_number;
        let name = host.to_string();
        let (outgoing, receiver) = mpsc::channel(OUTGOING_MESSAGES_MAX);
        let (end, ended) = oneshot::channel();
        let session = Session {
            number,
            outgoing,
            logs: HashMap::new(),
            newest_order: last_order,
            end_signal: Some(end),
        };
        self.sessions.insert(name.clone(), session);
        self.lock_connected_hosts().insert(name.clone());
        info!(host = name, "connected");

        self.send_to_host(&name, ToHost::Welcome(Welcome { log_window: LOG_WINDOW_BYTES, logs }));
        // The task that receives this answer always reports the end of the session with
        // `DriverMessage::SessionClosed`.
        let _ = answer.send(Ok(OpenedSession {
            id: SessionId { host, number },
            outgoing: receiver,
            end: ended,
        }));
    }

    /// Queues a message for a host, if it has a session. Ends the session if the message cannot be queued.
    pub(super) fn send_to_host(&mut self, host: &str, message: ToHost) {
        let Some(session) = self
            .sessions
            .get_mut(host)
            .filter(|session| session.end_signal.is_some())
        else {
            return;
        };
        if session.outgoing.try_send(Ok(message.into())).is_err() {
            // End the session, so that no later order overtakes the lost message. `DriverMessage::SessionClosed`
            // follows.
            session.end_signal = None;
        }
    }

    /// Ends a session on the driver's own initiative, sends the reason to the agent, and notifies the engine.
    pub(super) fn close_session(&mut self, host: &str, reason: Status) {
        if let Some(session) = self.forget_session(host) {
            let _ = session.outgoing.try_send(Err(reason));
            self.fleet
                .handle_input(self.now(), Input::Closed { host: host.to_owned() });
        }
    }

    /// Removes and returns the session of a host, without notifying the engine.
    pub(super) fn forget_session(&mut self, host: &str) -> Option<Session> {
        self.lock_connected_hosts().remove(host);
        info!(host, "disconnected");
        self.sessions.remove(host)
    }

    pub(super) fn lock_connected_hosts(&self) -> std::sync::MutexGuard<'_, BTreeSet<String>> {
        self.shared.connected.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
