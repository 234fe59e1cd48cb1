//! Decides whether a message from a job source is carried out, skipped, refused or answered as a repeat. This module
//! does no IO and reads no clock.

use std::time::Duration;

use hearsay_control::model::duration;
use hearsay_control::model::job::JobId;
use hearsay_control::model::job::NewJob;
use hearsay_control::model::time::Time;
use hearsay_web::Problem;

use super::content::{InboxRequest, MessageContent};
use crate::secret;
use crate::store::inbox::InboxAnswer;

/// A message as its source has read it.
#[derive(Debug, Clone)]
pub(crate) struct InboxMessage {
    /// An ID that is the same each time this message is read, and differs for any other message. It is also the default
    /// idempotency key.
    pub(crate) id: String,
    pub(crate) sent_at: Time,
    /// True if the message was already there when the server began to read its stream, partition or folder from the
    /// start. Only such a message can predate the source's configuration. A later message with so old a timestamp comes
    /// from a wrong clock, and deserves an answer.
    pub(crate) was_waiting: bool,
    pub(crate) content: MessageContent,
}

/// What the database already knows about a message.
#[derive(Debug, Default)]
pub(super) struct MessageHistory {
    /// The job that has the message's key, with the hash of that job's request.
    pub(super) job: Option<(JobId, String)>,
    /// The answer that this same message has already received.
    pub(super) answer: Option<InboxAnswer>,
}

/// The times by which a message is judged too old.
#[derive(Debug, Clone, Copy)]
pub(super) struct AgeRules {
    /// Time at which the source was first configured.
    pub(super) first_used_at: Time,
    /// The time at which the database was restored from a backup. The database does not know the messages that were
    /// handled after the backup.
    pub(super) restored_at: Time,
    pub(super) max_age: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum MessageDecision<'a> {
    /// The message was handled before, with this result.
    AlreadyHandled(Result<JobId, Problem>),
    Refuse(Problem),
    /// Another message with this key has started this job.
    Repeat(JobId),
    /// Submit this job. The string is the hash of its request.
    Submit(&'a NewJob, String),
    Cancel(JobId),
}

impl InboxMessage {
    pub(super) fn key(&self) -> &str {
        self.content.key.as_deref().unwrap_or(&self.id)
    }
}

/// Returns a refusal with only the parts that are saved: its status and its text.
pub(super) fn refusal(status: u16, detail: &str) -> Problem {
    Problem::new(status, "refused", detail)
}

impl AgeRules {
    /// Returns whether a message is from before the source was first configured.
    pub(super) fn should_skip(self, message: &InboxMessage) -> bool {
        message.was_waiting && message.sent_at < self.first_used_at
    }

    pub(super) fn decide(self, now: Time, message: &InboxMessage, known: MessageHistory) -> MessageDecision<'_> {
        if let Some(InboxAnswer { job, status, detail, .. }) = known.answer {
            return MessageDecision::AlreadyHandled(job.ok_or_else(|| refusal(status, &detail)));
        }

        let decision = match (&message.content.request, known.job) {
            // The default key is the message's ID, so this very message has started the job.
            (_, Some((job, _))) if message.content.key.is_none() => return MessageDecision::AlreadyHandled(Ok(job)),
            (Err(problem), _) => return MessageDecision::Refuse(problem.clone()),
            (Ok(InboxRequest::Cancel(job)), _) => MessageDecision::Cancel(*job),
            (Ok(InboxRequest::Submit(spec)), None) => MessageDecision::Submit(spec, secret::hash_request(spec)),
            (Ok(InboxRequest::Submit(spec)), Some((job, hash))) if hash == secret::hash_request(spec) => {
                return MessageDecision::Repeat(job);
            }
            (Ok(InboxRequest::Submit(_)), Some((job, _))) => {
                let detail = format!("the key belongs to job {job}, which is another one: use a new key");
                return MessageDecision::Refuse(refusal(409, &detail));
            }
        };

        let sent_at = message.sent_at;
        let max_age = duration::format(self.max_age);
        let detail = if now.since(sent_at) > self.max_age {
            format!("the message is from {sent_at}, more than {max_age} ago: send it again if it is still wanted")
        } else if sent_at.since(now) > self.max_age {
            // A message that is dated far ahead is refused, because it would not expire in time.
            format!("the message is dated {sent_at}, more than {max_age} from now: correct the sender's clock")
        } else if sent_at < self.restored_at {
            let restored = self.restored_at;
            format!("the server was restored at {restored}, so this may have run already: check, and send it again")
        } else {
            return decision;
        };

        MessageDecision::Refuse(refusal(400, &detail))
    }
}

#[cfg(test)]
mod tests {
    use super::super::MessageFormat;
    use super::*;

    const RULES: AgeRules = AgeRules {
        first_used_at: Time(1_000_000),
        restored_at: Time(0),
        max_age: Duration::from_secs(600),
    };
    const NOW: Time = Time(2_000_000);
    const REBOOT: &str = r#"{"key":"k","command":"reboot","on":"h1"}"#;

    fn message(text: &str, sent_at: u64) -> InboxMessage {
        let content = MessageContent::parse(text.as_bytes(), MessageFormat::Json);
        InboxMessage {
            id: "m".to_owned(),
            sent_at: Time(sent_at),
            was_waiting: false,
            content,
        }
    }

    fn refusal_detail(message: &InboxMessage, known: MessageHistory) -> String {
        match RULES.decide(NOW, message, known) {
            MessageDecision::Refuse(problem) => problem.detail,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_a_recent_message_acts() {
        for sent_at in [1_400_000, 2_600_000] {
            assert!(matches!(
                RULES.decide(NOW, &message(REBOOT, sent_at), MessageHistory::default()),
                MessageDecision::Submit(..)
            ));
        }
        assert!(refusal_detail(&message(REBOOT, 1_399_999), MessageHistory::default()).contains("more than 10m ago"));
        assert!(
            refusal_detail(&message(r#"{"cancel":7}"#, 0), MessageHistory::default()).contains("more than 10m ago")
        );
        assert!(refusal_detail(&message(REBOOT, 2_600_001), MessageHistory::default()).contains("clock"));
    }

    #[test]
    fn only_what_waited_before_the_first_start_is_skipped() {
        let skips = |sent_at, was_waiting| RULES.should_skip(&InboxMessage { was_waiting, ..message(REBOOT, sent_at) });
        assert_eq!(
            [skips(999_999, true), skips(1_000_000, true), skips(999_999, false)],
            [true, false, false]
        );
    }

    #[test]
    fn a_message_from_before_a_restore_is_refused() {
        let rules = AgeRules { restored_at: NOW, ..RULES };
        let before = message(REBOOT, NOW.0 - 1);
        assert!(matches!(
            rules.decide(NOW, &before, MessageHistory::default()),
            MessageDecision::Refuse(_)
        ));
        assert!(matches!(
            rules.decide(NOW, &message(REBOOT, NOW.0), MessageHistory::default()),
            MessageDecision::Submit(..)
        ));
    }

    #[test]
    fn a_key_starts_one_job() {
        let first = message(REBOOT, NOW.0);
        let MessageDecision::Submit(_, hash) = RULES.decide(NOW, &first, MessageHistory::default()) else {
            panic!()
        };
        let known = || MessageHistory { job: Some((7, hash.clone())), answer: None };

        assert_eq!(
            RULES.decide(NOW, &message(REBOOT, 0), known()),
            MessageDecision::Repeat(7)
        );
        assert!(refusal_detail(&message(&REBOOT.replace("h1", "h2"), NOW.0), known()).contains("belongs to job 7"));

        // A message with the default key that already has a job is the same message, read again.
        assert_eq!(
            RULES.decide(NOW, &message("changed", 0), known()),
            MessageDecision::AlreadyHandled(Ok(7))
        );
    }

    #[test]
    fn a_refused_message_stays_refused() {
        let answer = Some(InboxAnswer {
            source: "redis",
            message_id: "m".to_owned(),
            key: "k".to_owned(),
            job: None,
            status: 400,
            detail: "no host h1".to_owned(),
        });
        let message = message(REBOOT, NOW.0);

        let decision = RULES.decide(NOW, &message, MessageHistory { job: None, answer });
        assert_eq!(
            decision,
            MessageDecision::AlreadyHandled(Err(refusal(400, "no host h1")))
        );
    }
}
