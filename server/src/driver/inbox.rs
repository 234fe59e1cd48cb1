//! Messages from outside services. The position after a message is saved in the transaction of its job or its answer.

use control::engine::{self, Call, Submission};
use control::model::options::JobOptions;
use tokio::sync::oneshot;

use super::{Driver, Reply};
use crate::store::inbox::{Answer, Change, Position};
use crate::store::{self, Write};

/// Kinds of the events of an [`Answer`].
pub(crate) const REFUSED: &str = "inbox.refused";
pub(crate) const REPEATED: &str = "inbox.repeated";

pub(crate) enum Message {
    /// Submits a job that has a key. If the engine refuses it, the position stays.
    Submit(Box<(Submission, JobOptions)>, Option<Position>, Reply<engine::Answer>),
    /// Answers a message of an account.
    Answer(String, Answer, Option<Position>, Reply<engine::Answer>),
    Save(Vec<Position>, Reply<engine::Answer>),
}

impl Driver {
    pub(super) fn take_inbox(&mut self, message: Message) -> store::Result<()> {
        let (change, reply) = match message {
            Message::Submit(job, position, reply) => {
                let (mut submission, options) = *job;
                let (author, (key, hash)) = (submission.author.clone(), submission.key.clone().unwrap_or_default());
                submission.former = self.store.request(&author, &key)?;
                self.call(Call::Submit(submission, options), reply);
                let Some(position) = position else { return Ok(()) };
                // The engine replies, after the same transaction.
                (Change::PositionAfterJob { position, author, key, hash }, oneshot::channel().0)
            }
            Message::Answer(who, answer, position, reply) => {
                let Answer { source, key, job, detail, .. } = &answer;
                let what = if job.is_some() { REPEATED } else { REFUSED };
                let event = self.fleet.note(self.now(), &who, what, *job, format!("{source}, key {key}: {detail}"));
                (Change::Answer(event, answer, position), reply)
            }
            Message::Save(positions, reply) => (Change::Positions(positions), reply),
        };
        self.writes.push((Write::Inbox(change), reply));
        Ok(())
    }
}
