//! Decides whether a message from a job source (Kafka, Redis or the drop folder) is carried out, skipped, refused or
//! answered as a repeat. This module does no IO and reads no clock.

use std::time::Duration;

use control::model::duration;
use control::model::job::JobId;
use control::model::spec::JobSpec;
use control::model::time::Time;
use gossip_node::http::Problem;

use super::content::{Content, Wish};
use crate::secret;
use crate::store::inbox::Answer;

/// A message as its source has read it.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    /// An ID that is the same each time this message is read, and differs for any other message. It is also the default
    /// idempotency key.
    pub(crate) id: String,
    pub(crate) sent_at: Time,
    /// True if the message was already there when the server began to read its stream, partition or folder from the
    /// start. Only such a message can predate the source's configuration. A later message with so old a timestamp comes
    /// from a wrong clock, and deserves an answer.
    pub(crate) was_waiting: bool,
    pub(crate) content: Content,
}

/// What the database already knows about a message.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// The job that has the message's key, with the hash of that job's request.
    pub(super) job: Option<(JobId, String)>,
    /// The answer that this same message has already received.
    pub(super) answer: Option<Answer>,
}

/// The times by which a message is judged too old.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    /// Time at which the source was first configured.
    pub(super) since: Time,
    /// The time at which the database was restored from a backup. The database does not know the messages that were
    /// handled after the backup.
    pub(super) restored: Time,
    pub(super) max_age: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision<'a> {
    /// The message was handled before, with this result.
    Done(Result<JobId, Problem>),
    Refuse(Problem),
    /// Another message with this key has started this job.
    Repeat(JobId),
    /// Submit this job. The string is the hash of its request.
    Submit(&'a JobSpec, String),
    Cancel(JobId),
}

impl Message {
    pub(super) fn key(&self) -> &str {
        self.content.key.as_deref().unwrap_or(&self.id)
    }
}

/// Returns a refusal with only the parts that are saved: its status and its text.
pub(super) fn refusal(status: u16, detail: &str) -> Problem {
    Problem::new(status, "refused", detail)
}

impl Rules {
    /// Returns whether a message is from before the source was first configured.
    pub(super) fn skips(self, message: &Message) -> bool {
        message.was_waiting && message.sent_at < self.since
    }

    pub(super) fn decide(self, now: Time, message: &Message, known: Known) -> Decision<'_> {
        if let Some(Answer { job, status, detail, .. }) = known.answer {
            return Decision::Done(job.ok_or_else(|| refusal(status, &detail)));
        }

        let decision = match (&message.content.wish, known.job) {
            // The default key is the message's ID, so this very message has started the job.
            (_, Some((job, _))) if message.content.key.is_none() => return Decision::Done(Ok(job)),
            (Err(problem), _) => return Decision::Refuse(problem.clone()),
            (Ok(Wish::Cancel(job)), _) => Decision::Cancel(*job),
            (Ok(Wish::Submit(spec)), None) => Decision::Submit(spec, secret::hash_request(spec)),
            (Ok(Wish::Submit(spec)), Some((job, hash))) if hash == secret::hash_request(spec) => {
                return Decision::Repeat(job);
            }
            (Ok(Wish::Submit(_)), Some((job, _))) => {
                let detail = format!("the key belongs to job {job}, which is another one: use a new key");
                return Decision::Refuse(refusal(409, &detail));
            }
        };

        let sent_at = message.sent_at;
        let max_age = duration::format(self.max_age);
        let detail = if now.since(sent_at) > self.max_age {
            format!("the message is from {sent_at}, more than {max_age} ago: send it again if it is still wanted")
        } else if sent_at.since(now) > self.max_age {
            // A message that is dated far ahead is refused, because it would not expire in time.
            format!("the message is dated {sent_at}, more than {max_age} from now: correct the sender's clock")
        } else if sent_at < self.restored {
            let restored = self.restored;
            format!("the server was restored at {restored}, so this may have run already: check, and send it again")
        } else {
            return decision;
        };

        Decision::Refuse(refusal(400, &detail))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Format;
    use super::*;

    const RULES: Rules = Rules {
        since: Time(1_000_000),
        restored: Time(0),
        max_age: Duration::from_secs(600),
    };
    const NOW: Time = Time(2_000_000);
    const REBOOT: &str = r#"{"key":"k","command":"reboot","on":"h1"}"#;

    fn message(text: &str, sent_at: u64) -> Message {
        let content = Content::read(text.as_bytes(), Format::Json);
        Message {
            id: "m".to_owned(),
            sent_at: Time(sent_at),
            was_waiting: false,
            content,
        }
    }

    fn refused(message: &Message, known: Known) -> String {
        match RULES.decide(NOW, message, known) {
            Decision::Refuse(problem) => problem.detail,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_a_recent_message_acts() {
        for sent_at in [1_400_000, 2_600_000] {
            assert!(matches!(
                RULES.decide(NOW, &message(REBOOT, sent_at), Known::default()),
                Decision::Submit(..)
            ));
        }
        assert!(refused(&message(REBOOT, 1_399_999), Known::default()).contains("more than 10m ago"));
        assert!(refused(&message(r#"{"cancel":7}"#, 0), Known::default()).contains("more than 10m ago"));
        assert!(refused(&message(REBOOT, 2_600_001), Known::default()).contains("clock"));
    }

    #[test]
    fn only_what_waited_before_the_first_start_is_skipped() {
        let skips = |sent_at, was_waiting| RULES.skips(&Message { was_waiting, ..message(REBOOT, sent_at) });
        assert_eq!(
            [skips(999_999, true), skips(1_000_000, true), skips(999_999, false)],
            [true, false, false]
        );
    }

    #[test]
    fn a_message_from_before_a_restore_is_refused() {
        let rules = Rules { restored: NOW, ..RULES };
        let before = message(REBOOT, NOW.0 - 1);
        assert!(matches!(
            rules.decide(NOW, &before, Known::default()),
            Decision::Refuse(_)
        ));
        assert!(matches!(
            rules.decide(NOW, &message(REBOOT, NOW.0), Known::default()),
            Decision::Submit(..)
        ));
    }

    #[test]
    fn a_key_starts_one_job() {
        let first = message(REBOOT, NOW.0);
        let Decision::Submit(_, hash) = RULES.decide(NOW, &first, Known::default()) else {
            panic!()
        };
        let known = || Known { job: Some((7, hash.clone())), answer: None };

        assert_eq!(RULES.decide(NOW, &message(REBOOT, 0), known()), Decision::Repeat(7));
        assert!(refused(&message(&REBOOT.replace("h1", "h2"), NOW.0), known()).contains("belongs to job 7"));

        // A message with the default key that already has a job is the same message, read again.
        assert_eq!(
            RULES.decide(NOW, &message("changed", 0), known()),
            Decision::Done(Ok(7))
        );
    }

    #[test]
    fn a_refused_message_stays_refused() {
        let answer = Some(Answer {
            source: "redis",
            message: "m".to_owned(),
            key: "k".to_owned(),
            job: None,
            status: 400,
            detail: "no host h1".to_owned(),
        });
        let message = message(REBOOT, NOW.0);

        let decision = RULES.decide(NOW, &message, Known { job: None, answer });
        assert_eq!(decision, Decision::Done(Err(refusal(400, "no host h1"))));
    }
}
