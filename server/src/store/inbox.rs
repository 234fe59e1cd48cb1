//! Stores the state of the control server's integrations, such as Kafka, Redis and webhooks: how far each has read or
//! written, and the answers to incoming messages that started no job.
//!
//! An integration is called a *source* here.

use std::collections::BTreeMap;

use control::fleet::Event;
use control::model::job::{JobId, State};

use super::Store;
use super::accounts::{sees_event, sees_job};
use super::database::{Database, Result, params};
use super::rows::{self, EVENT, from_name, number, put, some_number, word};

/// The name of the position that holds the time at which the database was restored from a backup.
pub(crate) const RESTORED: &str = "restored";

/// A named value with which a source remembers its progress, such as an offset in a Kafka partition.
#[derive(Debug, Clone)]
pub(crate) struct Position {
    pub(crate) source: &'static str,
    pub(crate) name: String,
    /// The new value. `None` deletes the position.
    pub(crate) value: Option<String>,
}

/// The answer to an incoming message that started no job, because it was refused or a repetition.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) source: &'static str,
    /// The ID of the message within its source.
    pub(crate) message: String,
    /// The idempotency key of the message.
    pub(crate) key: String,
    /// The job that already has this key, or `None` if the message was refused.
    pub(crate) job: Option<JobId>,
    /// An HTTP status code.
    pub(crate) status: u16,
    pub(crate) detail: String,
}

/// A change to positions or answers.
pub(crate) enum Change {
    Positions(Vec<Position>),
    /// Writes a position only if the job of this request exists. The same transaction may just have written the job.
    PositionAfterJob {
        position: Position,
        author: String,
        key: String,
        hash: String,
    },
    /// Saves an answer under the number of its event, together with the position after the message.
    Answer(u64, Answer, Option<Position>),
}

/// An event to be published to an external service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outgoing {
    pub(crate) event: Event,
    /// The idempotency key of the incoming message or of the job, if the source's account submitted it.
    pub(crate) key: Option<String>,
    /// The current state of the event's job.
    pub(crate) state: Option<State>,
    /// The message's ID and the detail of an [`Answer`], if the event is one.
    pub(crate) answer: Option<(String, String)>,
}

pub(super) fn write(database: &Database, change: &Change) -> Result<()> {
    match change {
        Change::Positions(positions) => positions
            .iter()
            .try_for_each(|position| write_position(database, position)),
        Change::PositionAfterJob {
            position: Position { source, name, value },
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
        Change::Answer(event, Answer { source, message, key, status, detail, job: _ }, position) => {
            let values = params![word(*event), source, message, key, u32::from(*status), detail];
            put(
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

fn write_position(database: &Database, Position { source, name, value }: &Position) -> Result<()> {
    match value {
        Some(value) => put(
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
    pub(crate) fn positions(&self, source: &str) -> Result<BTreeMap<String, String>> {
        let sql = "SELECT name, value FROM inbox_position WHERE source = ?1";
        let positions = self.all(sql, params![source], |row| Ok((row.get(0)?, row.get(1)?)))?;
        Ok(positions.into_iter().collect())
    }

    /// Returns the answer that a message has already received, if any.
    pub(crate) fn answer(&self, source: &'static str, message: &str) -> Result<Option<Answer>> {
        let sql = "SELECT request_key, job_id, status, inbox_answer.detail
                   FROM inbox_answer JOIN event ON event.id = event_id WHERE source = ?1 AND message = ?2";
        self.one(sql, params![source, message], |row| {
            Ok(Answer {
                source,
                message: message.to_owned(),
                key: row.get(0)?,
                job: some_number(row, 1)?,
                detail: row.get(3)?,
                status: u16::try_from(number(row, 2)?).unwrap_or(400),
            })
        })
    }

    /// Examines up to `limit` event numbers after `after`. Returns the events that `source` should publish, and the
    /// last number examined.
    ///
    /// A source publishes its own answers, and the other events that `account` sees. Without an account, it publishes
    /// all of those other events.
    pub(crate) fn outgoing(
        &self,
        source: &str,
        account: Option<&str>,
        after: u64,
        limit: u64,
    ) -> Result<(Vec<Outgoing>, u64)> {
        let last = self.last_event()?.clamp(after, after.saturating_add(limit));

        let answer_column = |column| format!("(SELECT {column} FROM inbox_answer WHERE event_id = event.id)");
        let sql = format!(
            "SELECT {EVENT},
             coalesce({}, (SELECT request_key FROM job WHERE id = event.job_id AND author = ?2)),
               (SELECT state FROM job WHERE id = event.job_id), {}, {}
             FROM event WHERE id > ?3 AND id <= ?4 AND coalesce({} = ?1, {}) ORDER BY id",
            answer_column("request_key"),
            answer_column("message"),
            answer_column("inbox_answer.detail"),
            answer_column("source"),
            account.map_or_else(|| "1 = 1".to_owned(), |_| sees_event("?2")),
        );

        let events = self.all(&sql, params![source, account, word(after), word(last)], |row| {
            let state = row.get::<Option<String>>(8)?.map(|_| from_name(row, 8)).transpose()?;
            let answer = row.get::<Option<String>>(9)?.zip(row.get(10)?);
            Ok(Outgoing {
                event: rows::event(row)?,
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
        self.all(&sql, params![account], |row| number(row, 0))
    }
}
