//! The driver's handling of messages from job sources.
//!
//! The position after a message is saved in the same transaction as the message's job or answer.

use hearsay_control::engine::{self, Request, Submission};
use tokio::sync::oneshot;

use super::{Driver, Reply, WaitingCaller};
use crate::store::inbox::{InboxAnswer, InboxChange, SourcePosition};
use crate::store::{self, StoreWrite};

/// The kind of the event for an [`InboxAnswer`] that refuses a message.
pub(crate) const REFUSED_EVENT: &str = "inbox.refused";
/// The kind of the event for an answer to a message whose key already has a job.
pub(crate) const REPEATED_EVENT: &str = "inbox.repeated";

pub(crate) enum InboxDriverMessage {
    /// Submits a job that has an idempotency key. If the engine refuses the job, the position is not saved.
    Submit(Box<Submission>, Option<SourcePosition>, Reply<engine::Answer>),
    /// Records the answer to a message that started no job. The string is the name of the source's account.
    Answer(String, InboxAnswer, Option<SourcePosition>, Reply<engine::Answer>),
    /// Saves positions without a job or an answer.
    SavePositions(Vec<SourcePosition>, Reply<engine::Answer>),
}

impl Driver {
    pub(super) fn handle_inbox_message(&mut self, message: InboxDriverMessage) -> store::Result<()> {
        let (change, reply) = match message {
            InboxDriverMessage::Submit(job, position, reply) => {
                let mut submission = *job;
                let author = submission.author.clone();
                let (key, hash) = submission.key.clone().unwrap_or_default();
                // Look up whether an earlier request with this idempotency key has started a job.
                submission.former = self.store.job_by_request_key(&author, &key)?;
                self.ask_engine(Request::Submit(submission), WaitingCaller::Reply(reply));

                let Some(position) = position else { return Ok(()) };
                // `PositionAfterJob` saves the position only if the job exists. The engine's answer is sent to `reply`
                // after the same transaction, so this write gets a dummy channel.
                let (dummy_reply, _) = oneshot::channel();
                (
                    InboxChange::PositionAfterJob { position, author, key, hash },
                    dummy_reply,
                )
            }
            InboxDriverMessage::Answer(who, answer, position, reply) => {
                let InboxAnswer { source, key, job, detail, .. } = &answer;
                let what = if job.is_some() { REPEATED_EVENT } else { REFUSED_EVENT };
                // The fleet is the driver's state machine, and `note` makes it record an event.
                let event = self
                    .fleet
                    .note(self.now(), &who, what, *job, format!("{source}, key {key}: {detail}"));
                (InboxChange::Answer(event, answer, position), reply)
            }
            InboxDriverMessage::SavePositions(positions, reply) => (InboxChange::Positions(positions), reply),
        };

        self.pending_writes.push((StoreWrite::Inbox(change), reply));
        Ok(())
    }
}
