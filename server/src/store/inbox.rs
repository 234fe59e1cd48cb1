//! Positions at which the server reads and writes outside services, and its answers to their messages.

use std::collections::BTreeMap;

use control::fleet::Event;
use control::model::job::{JobId, State};

use super::Store;
use super::accounts::{sees_event, sees_job};
use super::database::{Database, Result, params};
use super::rows::{self, EVENT, from_name, number, put, some_number, word};

/// Name of the position with the time at which the database was restored from a backup.
pub(crate) const RESTORED: &str = "restored";

/// The position of a source in something that it reads or writes.
#[derive(Debug, Clone)]
pub(crate) struct Position {
    pub(crate) source: &'static str,
    pub(crate) name: String,
    /// Without one the position is deleted.
    pub(crate) value: Option<String>,
}

/// The answer to a message that started no job.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) source: &'static str,
    /// Identifies the message within its source.
    pub(crate) message: String,
    pub(crate) key: String,
    /// The job that has the key. Without one the message was refused.
    pub(crate) job: Option<JobId>,
    /// As in HTTP.
    pub(crate) status: u16,
    pub(crate) detail: String,
}

pub(crate) enum Change {
    Positions(Vec<Position>),
    /// Writes a position if the job of this request exists, which the same transaction may just have written.
    PositionAfterJob {
        position: Position,
        author: String,
        key: String,
        hash: String,
    },
    /// With the number of its event.
    Answer(u64, Answer, Option<Position>),
}

/// An event for an outside service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outgoing {
    pub(crate) event: Event,
    /// Key of the message or job, if that is of the source's account.
    pub(crate) key: Option<String>,
    /// The present state of its job.
    pub(crate) state: Option<State>,
    /// The message and the text of an [`Answer`].
    pub(crate) answer: Option<(String, String)>,
}

pub(super) fn write(database: &Database, change: &Change) -> Result<()> {
    match change {
        Change::Positions(positions) => positions.iter().try_for_each(|position| write_position(database, position)),
        Change::PositionAfterJob { position: Position { source, name, value }, author, key, hash } => {
            let sql = "INSERT INTO inbox_position (source, name, value)
                       SELECT ?1, ?2, ?3 FROM job WHERE author = ?4 AND request_key = ?5 AND request_hash = ?6
                       ON CONFLICT (source, name) DO UPDATE SET value = excluded.value";
            database.execute(sql, params![source, name, value, author, key, database.encrypt_hash(hash)?])
        }
        Change::Answer(event, Answer { source, message, key, status, detail, job: _ }, position) => {
            let values = params![word(*event), source, message, key, u32::from(*status), detail];
            put(database, "inbox_answer", 1, "event_id, source, message, request_key, status, detail", values)?;
            position.iter().try_for_each(|position| write_position(database, position))
        }
    }
}

fn write_position(database: &Database, Position { source, name, value }: &Position) -> Result<()> {
    match value {
        Some(value) => put(database, "inbox_position", 2, "source, name, value", params![source, name, value]),
        None => database.execute("DELETE FROM inbox_position WHERE source = ?1 AND name = ?2", params![source, name]),
    }
}

impl Store {
    /// Returns the positions of a source by name.
    pub(crate) fn positions(&self, source: &str) -> Result<BTreeMap<String, String>> {
        let sql = "SELECT name, value FROM inbox_position WHERE source = ?1";
        Ok(self.all(sql, params![source], |row| Ok((row.get(0)?, row.get(1)?)))?.into_iter().collect())
    }

    /// Returns the answer that a message has had.
    pub(crate) fn answer(&self, source: &'static str, message: &str) -> Result<Option<Answer>> {
        let sql = "SELECT request_key, job_id, status, inbox_answer.detail
                   FROM inbox_answer JOIN event ON event.id = event_id WHERE source = ?1 AND message = ?2";
        self.one(sql, params![source, message], |row| {
            let (key, job, detail) = (row.get(0)?, some_number(row, 1)?, row.get(3)?);
            let status = u16::try_from(number(row, 2)?).unwrap_or(400);
            Ok(Answer { source, message: message.to_owned(), key, job, status, detail })
        })
    }

    /// Returns the events after a number that a source publishes: its own answers, and what its account sees, or
    /// without an account all. The number beside them is the last one that was examined.
    pub(crate) fn outgoing(
        &self,
        source: &str,
        account: Option<&str>,
        after: u64,
        limit: u64,
    ) -> Result<(Vec<Outgoing>, u64)> {
        let last = self.last_event()?.clamp(after, after.saturating_add(limit));
        let answer = |column| format!("(SELECT {column} FROM inbox_answer WHERE event_id = event.id)");
        let sql = format!(
            "SELECT {EVENT}, coalesce({}, (SELECT request_key FROM job WHERE id = event.job_id AND author = ?2)),
               (SELECT state FROM job WHERE id = event.job_id), {}, {}
             FROM event WHERE id > ?3 AND id <= ?4 AND coalesce({} = ?1, {}) ORDER BY id",
            answer("request_key"),
            answer("message"),
            answer("inbox_answer.detail"),
            answer("source"),
            account.map_or_else(|| "1 = 1".to_owned(), |_| sees_event("?2")),
        );
        let events = self.all(&sql, params![source, account, word(after), word(last)], |row| {
            let state = row.get::<Option<String>>(8)?.map(|_| from_name(row, 8)).transpose()?;
            let answer = row.get::<Option<String>>(9)?.zip(row.get(10)?);
            Ok(Outgoing { event: rows::event(row)?, key: row.get(7)?, state, answer })
        })?;
        Ok((events, last))
    }

    /// Returns the open jobs that an account sees, the oldest first.
    pub(crate) fn open_jobs(&self, account: &str) -> Result<Vec<JobId>> {
        let sql = format!("SELECT id FROM job WHERE ended_at IS NULL AND {} ORDER BY id", sees_job("?1", "job.id"));
        self.all(&sql, params![account], |row| number(row, 0))
    }
}
