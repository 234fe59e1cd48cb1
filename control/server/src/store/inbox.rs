//! Stores the state of the control server's integrations, such as Kafka, Redis and webhooks: how far each has read or
//! written, and the answers to incoming messages that started no job.
//!
//! An integration is called a *source* here.

use std::collections::BTreeMap;

use hearsay_control::model::event::Event;
use hearsay_control::model::job::{JobId, State};

use super::Store;
use super::accounts::{sees_event, sees_job};
use super::database::{Database, Result, params};
use super::rows::{self, EVENT_COLUMNS, read_name, read_optional_u64, read_u64, sql_int, upsert};

/// The name of the position that holds the time at which the database was restored from a backup.
pub(crate) const RESTORED_POSITION: &str = "restored";

/// A named value with which a source remembers its progress, such as an offset in a Kafka partition.
#[derive(Debug, Clone)]
pub(crate) struct SourcePosition {
    pub(crate) source: &'static str,
    pub(crate) name: String,
    /// The new value. `None` deletes the position.
    pub(crate) value: Option<String>,
}

/// The answer to an incoming message that started no job, because it was refused or a repetition.
#[derive(Debug, Clone)]
pub(crate) struct InboxAnswer {
    pub(crate) source: &'static str,
    /// The ID of the message within its source.
    pub(crate) message_id: String,
    /// The idempotency key of the message.
    pub(crate) key: String,
    /// The job that already has this key, or `None` if the message was refused.
    pub(crate) job: Option<JobId>,
    /// An HTTP status code.
    pub(crate) status: u16,
    pub(crate) detail: String,
}

/// A change to positions or answers.
pub(crate) enum InboxChange {
    Positions(Vec<SourcePosition>),
    /// Writes a position only if the job of this request exists. The same transaction may just have written the job.
    PositionAfterJob {
        position: SourcePosition,
        author: String,
        key: String,
        hash: String,
    },
    /// Saves an answer under the number of its event, together with the position after the message.
    Answer(u64, InboxAnswer, Option<SourcePosition>),
}

/// An event to be published to an external service.
#[derive(Debug, Clone, Default)]
pub(crate) struct OutgoingEvent {
    pub(crate) event: Event,
    /// The idempotency key of the incoming message or of the job, if the source's account submitted it.
    pub(crate) key: Option<String>,
    /// The current state of the event's job.
    pub(crate) state: Option<State>,
    /// The message's ID and the detail of an [`InboxAnswer`], if the event is one.
    pub(crate) answer: Option<(String, String)>,
}

pub(super) fn write(database: &Database, change: &InboxChange) -> Result<()> {
    match change {
        InboxChange::Positions(positions) => positions
            .iter()
            .try_for_each(|position| write_position(database, position)),
        InboxChange::PositionAfterJob {
            position: SourcePosition { source, name, value },
            author,
            key,
            hash,
        } => {
            let sql = "INSERT INTO inbox_position (source, name, value)
                       SELECT ?1, ?2, ?3 FROM job WHERE author = ?4 AND request_key = ?5 AND request_hash = ?6
                       ON CONFLICT (source, name) DO UPDATE SET value = excluded.value";
            let hash = database.encrypt_hash(hash)?;
            database.execute(sql, params![source, name, value, author, key, hash])
        }
        InboxChange::Answer(
            event,
            InboxAnswer {
                source,
                message_id: message,
                key,
                status,
                detail,
                job: _,
            },
            position,
        ) => {
            let values = params![sql_int(*event), source, message, key, u32::from(*status), detail];
            upsert(
                database,
                "inbox_answer",
                1,
                "event_id, source, message, request_key, status, detail",
                values,
            )?;
            position
                .iter()
                .try_for_each(|position| write_position(database, position))
        }
    }
}

fn write_position(database: &Database, SourcePosition { source, name, value }: &SourcePosition) -> Result<()> {
    match value {
        Some(value) => upsert(
            database,
            "inbox_position",
            2,
            "source, name, value",
            params![source, name, value],
        ),
        None => database.execute(
            "DELETE FROM inbox_position WHERE source = ?1 AND name = ?2",
            params![source, name],
        ),
    }
}

impl Store {
    /// Returns the positions of a source by name.
    pub(crate) fn source_positions(&self, source: &str) -> Result<BTreeMap<String, String>> {
        let sql = "SELECT name, value FROM inbox_position WHERE source = ?1";
        let positions = self.query_all(sql, params![source], |row| Ok((row.get(0)?, row.get(1)?)))?;
        Ok(positions.into_iter().collect())
    }

    /// Returns the answer that a message has already received, if any.
    pub(crate) fn inbox_answer(&self, source: &'static str, message: &str) -> Result<Option<InboxAnswer>> {
        let sql = "SELECT request_key, job_id, status, inbox_answer.detail
                   FROM inbox_answer JOIN event ON event.id = event_id WHERE source = ?1 AND message = ?2";
        self.query_one(sql, params![source, message], |row| {
            Ok(InboxAnswer {
                source,
                message_id: message.to_owned(),
                key: row.get(0)?,
                job: read_optional_u64(row, 1)?,
                detail: row.get(3)?,
                status: u16::try_from(read_u64(row, 2)?).unwrap_or(400),
            })
        })
    }

    /// Examines up to `limit` event numbers after `after`. Returns the events that `source` should publish, and the
    /// last number examined.
    ///
    /// A source publishes its own answers, and the other events that `account` sees. Without an account, it publishes
    /// all of those other events.
    pub(crate) fn outgoing_events(
        &self,
        source: &str,
        account: Option<&str>,
        after: u64,
        limit: u64,
    ) -> Result<(Vec<OutgoingEvent>, u64)> {
        let last = self.last_event()?.clamp(after, after.saturating_add(limit));

        let answer_column = |column| format!("(SELECT {column} FROM inbox_answer WHERE event_id = event.id)");
        let sql = format!(
            "SELECT {EVENT_COLUMNS},
             coalesce({}, (SELECT request_key FROM job WHERE id = event.job_id AND author = ?2)),
               (SELECT state FROM job WHERE id = event.job_id), {}, {}
             FROM event WHERE id > ?3 AND id <= ?4 AND coalesce({} = ?1, {}) ORDER BY id",
            answer_column("request_key"),
            answer_column("message"),
            answer_column("inbox_answer.detail"),
            answer_column("source"),
            account.map_or_else(|| "1 = 1".to_owned(), |_| sees_event("?2")),
        );

        let events = self.query_all(&sql, params![source, account, sql_int(after), sql_int(last)], |row| {
            // Columns 0 to 6 are the event. The key, the job's state, and the answer's message and detail follow.
            let state = row.get::<Option<String>>(8)?.map(|_| read_name(row, 8)).transpose()?;
            let answer = row.get::<Option<String>>(9)?.zip(row.get(10)?);
            Ok(OutgoingEvent {
                event: rows::read_event(row)?,
                key: row.get(7)?,
                state,
                answer,
            })
        })?;
        Ok((events, last))
    }

    /// Returns the open jobs that an account sees, the oldest first.
    pub(crate) fn open_jobs(&self, account: &str) -> Result<Vec<JobId>> {
        let sql = format!(
            "SELECT id FROM job WHERE ended_at IS NULL AND {} ORDER BY id",
            sees_job("?1", "job.id")
        );
        self.query_all(&sql, params![account], |row| read_u64(row, 0))
    }
}
