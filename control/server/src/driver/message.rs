//! The messages that other threads send to the driver, and its replies.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use hearsay_control::engine::{Answer, Problem, Refusal, Request};
use hearsay_control::fleet;
use hearsay_control::model::job::JobId;
use hearsay_control::model::update::{NewUpdate, Preview};
use hearsay_control::session::grpc::proto;
use hearsay_control::session::{FromHost, Hello};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use crate::schedules::{Schedule, ScheduleNote};
use crate::store::accounts::AccessChange;
use crate::store::{artifacts, schedules, webhooks};

/// The channel for the answer to a request. The driver drops it if the request could not be saved.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, Refusal>>;

/// An item in the stream to an agent: a message, or finally the reason why the session ends.
pub(crate) type OutgoingItem = Result<proto::ToHost, Status>;

/// A request or notification for the driver. A `String` in first place is the name of the account that asks.
pub(crate) enum DriverMessage {
    /// A request that the engine answers.
    Request(Request, Reply<Answer>),
    /// Retries a job. If a schedule has started the job, the retry is recorded as a run of that schedule.
    Retry(String, JobId, Option<Box<Schedule>>, Reply<Answer>),
    /// Removes a job.
    RemoveJob(String, JobId, Reply<Answer>),
    /// A request about an update.
    Update(fleet::Request, Reply<Answer>),
    /// A request about a service, or about a stack, which is the template that services are made from.
    Service(super::services::ServiceCommand, Reply<Answer>),
    /// Rolls back an update.
    RollBack {
        who: String,
        update: JobId,
        /// True if hosts are restored without regard to the services that have members there.
        ignore_services: bool,
        reply: Reply<Answer>,
    },
    /// Asks what an update would do.
    Preview(Box<NewUpdate>, Reply<Preview>),
    /// A request about a batch, which runs one command for each of many items.
    Batch(super::batches::BatchMessage, Reply<Answer>),
    /// Changes accounts or tokens.
    Access(String, AccessChange, Reply<Answer>),
    /// Changes the rows of artifacts.
    Artifact(artifacts::ArtifactChange, Reply<Answer>),
    /// Changes a schedule, and records events about it.
    Schedule(
        Box<(Schedule, schedules::ScheduleChange)>,
        Vec<ScheduleNote>,
        Reply<Answer>,
    ),
    /// A message from a job source such as Kafka, or a position up to which a source has been read.
    Inbox(super::inbox::InboxDriverMessage),
    /// Changes a webhook.
    Webhook(String, webhooks::WebhookChangeRequest, Reply<Answer>),
    /// Sets or removes a named secret.
    Secret(super::secrets::SecretRequest, Reply<Answer>),
    /// Replaces the variables of a host.
    Variables(super::variables::VariablesRequest, Reply<Answer>),
    /// Reports a failed login from an address. The account's name is `None` if no such account exists.
    FailedLogin(Option<String>, IpAddr),
    /// Enrols a machine as a host.
    Enrol(proto::EnrolRequest, Reply<Answer>),
    /// Opens a session.
    OpenSession(OpenSessionRequest),
    /// A message that an agent has sent in its session.
    FromHost(SessionId, FromHost),
    /// A session is over.
    SessionClosed(SessionId),
    /// The log of the order with this number is synced to disk, so the agent may forget the order.
    LogSynced(SessionId, u64),
    /// The members of the gossip network by name. The value is true if the member is alive.
    Members(BTreeMap<String, bool>),
    /// Stops the driver.
    Stop,
}

/// An agent's request to open a session.
pub(crate) struct OpenSessionRequest {
    /// The secret key that identifies the host.
    pub(crate) key: String,
    pub(crate) hello: Hello,
    pub(crate) answer: oneshot::Sender<Result<OpenedSession, Status>>,
}

/// An open session.
pub(crate) struct OpenedSession {
    pub(crate) id: SessionId,
    pub(crate) outgoing: mpsc::Receiver<OutgoingItem>,
    /// Resolves when the driver ends the session.
    pub(crate) end: oneshot::Receiver<()>,
}

/// Identifies a session by its host's name and a number that no other session has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SessionId {
    pub(super) host: Arc<str>,
    pub(super) number: u64,
}

/// Converts a refusal into the gRPC status that an agent receives.
pub(crate) fn refusal_to_status(refusal: Refusal) -> Status {
    let Refusal { problem, detail, .. } = refusal;
    match problem {
        Problem::Invalid => Status::invalid_argument(detail),
        Problem::Missing => Status::not_found(detail),
        Problem::Conflict => Status::already_exists(detail),
        // The agent's saved state is a copy or an old backup, so the agent has to cancel its orders.
        Problem::OldAgent => Status::permission_denied(detail),
        Problem::Full => Status::resource_exhausted(detail),
    }
}
