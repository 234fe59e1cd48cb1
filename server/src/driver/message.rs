//! Messages of other threads for the driver, and its responses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use control::engine::{Answer, Call, Problem, Refusal, Request};
use control::fleet;
use control::model::job::JobId;
use control::model::update::{NewUpdate, Preview};
use control::session::grpc::proto;
use control::session::{FromHost, Hello};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use crate::schedules::{Note, Schedule};
use crate::store::accounts::Change;
use crate::store::{artifacts, schedules, webhooks};

/// Answer to a request. It is dropped if the request could not be saved.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, Refusal>>;

/// Messages for an agent, and at the end the reason for it.
pub(crate) type Outgoing = Result<proto::ToHost, Status>;

/// Something that the driver has to do.
pub(crate) enum Message {
    /// A request that the engine answers.
    Request(Request, Reply<Answer>),
    /// The same for a request with options.
    Call(Call, Reply<Answer>),
    /// Retries a job for an account.
    Retry(String, JobId, Reply<Answer>),
    /// Removes a job for an account.
    RemoveJob(String, JobId, Reply<Answer>),
    /// A request about an update.
    Update(fleet::Request, Reply<Answer>),
    /// A request about a stack or a service.
    Service(super::services::Request, Reply<Answer>),
    /// Rolls back an update for an account.
    RollBack(String, JobId, Reply<Answer>),
    /// Asks what an update would do.
    Preview(Box<NewUpdate>, Reply<Preview>),
    /// Something about a batch.
    Batch(super::batches::Message, Reply<Answer>),
    /// Changes accounts or tokens, for an account.
    Access(String, Change, Reply<Answer>),
    /// Changes the rows of artifacts.
    Artifact(artifacts::Change, Reply<Answer>),
    /// Changes a schedule, with events about it.
    Schedule(Box<(Schedule, schedules::Change)>, Vec<Note>, Reply<Answer>),
    /// A message from an outside service, or a position in one.
    Inbox(super::inbox::Message),
    /// Changes a webhook, for an account.
    Webhook(String, webhooks::Request, Reply<Answer>),
    /// A wrong password from an address, for an account unless there is none with that name.
    FailedLogin(Option<String>, IpAddr),
    /// Makes a machine a host.
    Enrol(proto::EnrolRequest, Reply<Answer>),
    /// Opens a session.
    Open(Opening),
    /// A message in a session.
    FromHost(SessionId, FromHost),
    /// A session is over.
    Closed(SessionId),
    /// The log of an order is safe on disk, so the agent may forget the order.
    LogSafe(SessionId, u64),
    /// Members of the gossip network, with whether they are alive.
    Members(BTreeMap<String, bool>),
    /// The server ends.
    End,
}

/// The wish of an agent for a session.
pub(crate) struct Opening {
    pub(crate) key: String,
    pub(crate) hello: Hello,
    pub(crate) answer: oneshot::Sender<Result<Opened, Status>>,
}

/// An open session.
pub(crate) struct Opened {
    pub(crate) id: SessionId,
    pub(crate) outgoing: mpsc::Receiver<Outgoing>,
    /// Ends with the session.
    pub(crate) end: oneshot::Receiver<()>,
}

/// Name of a host, and a number that no other session has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SessionId {
    pub(super) host: Arc<str>,
    pub(super) number: u64,
}

pub(crate) fn no_job(id: JobId) -> Refusal {
    Refusal { problem: Problem::Missing, detail: format!("there is no job {id}: `hearsay job ls` lists the jobs") }
}

/// Returns a refusal as agents get it.
pub(crate) fn status(refusal: Refusal) -> Status {
    let Refusal { problem, detail } = refusal;
    match problem {
        Problem::Invalid => Status::invalid_argument(detail),
        Problem::Missing => Status::not_found(detail),
        Problem::Conflict => Status::already_exists(detail),
        Problem::OldAgent => Status::permission_denied(detail),
        Problem::Full => Status::resource_exhausted(detail),
    }
}
