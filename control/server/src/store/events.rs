//! Reads the control server's history, which is the table of events.

use hearsay_control::model::batch::BatchId;
use hearsay_control::model::duration;
use hearsay_control::model::event::Event;
use hearsay_control::model::job::{JobId, State};
use hearsay_control::model::time::Time;
use serde::{Deserialize as _, Deserializer, de};

use super::database::{Result, params};
use super::rows::{self, EVENT_COLUMNS, read_optional_u64, sql_int};
use super::{Store, accounts};
use crate::clock::wall_time;

/// The kind of the event that records a lost host.
pub(crate) const HOST_LOST: &str = "host.lost";

/// The kinds of the events that the summary of a job replaces.
pub(crate) const TASK_EVENTS: [&str; 2] = ["task.started", "task.ended"];

/// The query parameters that select events.
#[derive(Debug, Clone, Default, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct EventFilter {
    /// Only lines of this job.
    pub(crate) job: Option<JobId>,
    /// Only lines of this host.
    pub(crate) host: Option<String>,
    /// Only what this account or host did.
    pub(crate) who: Option<String>,
    /// Number of the line after which to begin. Default: a list has the newest lines.
    pub(crate) after: Option<u64>,
    /// Only lines with a lower number.
    pub(crate) before: Option<u64>,
    /// Only lines from this time on: milliseconds since 1970, or a duration such as `2h`.
    #[serde(default, deserialize_with = "time_or_duration")]
    #[cfg_attr(test, schemars(with = "String", example = &"2h"))]
    pub(crate) since: Option<Time>,
    /// With `host`: only the last `task.started` or `task.ended` of each job, with the job's `summary` on that host.
    /// `who` then means the account that ran the job.
    #[serde(default)]
    pub(crate) summaries: bool,
    /// With `summaries`: words that all occur in the line, such as a path, in any letter case. At most 256 bytes.
    pub(crate) search: Option<String>,
    /// Longest list: 1000 at most. Default: 100.
    pub(crate) limit: Option<u64>,
    /// The answer goes on with what happens, one JSON object a line.
    #[serde(default)]
    pub(crate) follow: bool,
    /// With `follow`: an empty line after 10 s of silence.
    #[serde(default)]
    pub(crate) heartbeat: bool,
    /// It has no effect: the list always has all kinds. Accept kinds that you do not know.
    #[serde(rename = "kinds")]
    #[cfg_attr(test, schemars(with = "EventKinds", default))]
    pub(crate) _kinds: Option<EventKinds>,
}

/// The value of the parameter `kinds`.
#[derive(Debug, Clone, Copy, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(crate) enum EventKinds {
    All,
}

/// The content of an event `job.ended` or `task.ended`.
///
/// The table of events has no column for the state. Every release stores it in `detail`, as `STATE` or `STATE: REASON`,
/// and the removal of a job erases only the reason.
pub(crate) struct JobEnding<'a> {
    pub(crate) state: Option<State>,
    /// The reason, which may be empty.
    pub(crate) reason: &'a str,
}

impl<'a> JobEnding<'a> {
    pub(crate) fn decode(detail: &'a str) -> Self {
        let (state, reason) = detail.split_once(": ").unwrap_or((detail, ""));
        Self { state: final_state(state), reason }
    }
}

/// The content of an event `batch.ended`, which is stored as `batch NUMBER: STATE` or `batch NUMBER: STATE, REASON`.
pub(crate) struct BatchEnding {
    pub(crate) batch: BatchId,
    pub(crate) state: State,
}

impl BatchEnding {
    pub(crate) fn decode(detail: &str) -> Option<Self> {
        let (batch, rest) = detail.strip_prefix("batch ")?.split_once(": ")?;
        let state = rest.split_once(", ").map_or(rest, |(state, _)| state);
        Some(Self {
            batch: batch.parse().ok()?,
            state: final_state(state)?,
        })
    }
}

/// Returns the state with this name, if a job, task or batch can end in it.
fn final_state(name: &str) -> Option<State> {
    [State::Successful, State::Failed, State::Canceled]
        .into_iter()
        .find(|state| state.name() == name)
}

/// Parses a time, given either as milliseconds since the Unix epoch or as a duration before now.
fn time_or_duration<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Option<Time>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let ago = |duration| {
        let millis = Time(0).after(duration).0;
        Time(wall_time().0.saturating_sub(millis))
    };
    text.parse()
        .map(Time)
        .or_else(|_| duration::parse(&text).map(ago))
        .map(Some)
        .map_err(de::Error::custom)
}

impl Store {
    /// Returns the events that match `filter` and that the account sees, the oldest first. These are the first `limit`
    /// events after `filter.after` or, if that is not set, the newest `limit` events.
    pub(crate) fn events(&self, filter: &EventFilter, limit: u64, account: &str) -> Result<Vec<Event>> {
        let EventFilter { job, host, who, after, before, since, .. } = filter;
        let order = if after.is_some() { "ASC" } else { "DESC" };

        // Use a plain comparison where a filter is set, because `IS NULL OR` keeps the database from using its index.
        let of_job = if job.is_some() {
            "job_id = ?2"
        } else {
            "(?2 IS NULL OR job_id = ?2)"
        };
        let of_host = if host.is_some() {
            "host = ?3"
        } else {
            "(?3 IS NULL OR host = ?3)"
        };
        let is_last_of_job = if filter.summaries {
            // The concatenation makes the database search the job's events, and not all later ones of the host.
            let kinds = TASK_EVENTS.join("', '");
            format!(
                "(what NOT IN ('{kinds}') OR NOT EXISTS (SELECT 1 FROM event AS later WHERE later.job_id = event.job_id
                   AND later.id > event.id AND later.host || '' = event.host AND later.what IN ('{kinds}')))"
            )
        } else {
            "TRUE".to_owned()
        };
        let sql = format!(
            "SELECT {EVENT_COLUMNS} FROM event WHERE id > ?1 AND id < ?7 AND {of_job} AND {of_host} AND {is_last_of_job}
             AND (?4 IS NULL OR who = ?4) AND at >= ?8 AND {} ORDER BY id {order} LIMIT ?5",
            accounts::sees_event("?6")
        );

        let after_id = sql_int(after.unwrap_or(0));
        let before_id = before.map_or(i64::MAX, sql_int);
        let since = since.map_or(0, |time| sql_int(time.0));
        let params = params![
            after_id,
            job.map(sql_int),
            host,
            who,
            sql_int(limit),
            account,
            before_id,
            since
        ];
        let mut events = self.query_all(&sql, params, rows::read_event)?;
        if after.is_none() {
            events.reverse();
        }
        Ok(events)
    }

    /// Returns who has begun the last rollback of an update before the event with this number.
    pub(crate) fn cause_of_rollback(&self, update: JobId, before: u64) -> Result<Option<String>> {
        let sql = "SELECT who FROM event WHERE job_id = ?1 AND id < ?2
                   AND what IN ('update.rolling_back', 'patch.rolling_back') ORDER BY id DESC LIMIT 1";
        self.query_one(sql, params![sql_int(update), sql_int(before)], |row| row.get(0))
    }

    /// Returns the number of the last event.
    pub(crate) fn last_event(&self) -> Result<u64> {
        let last = self.query_one("SELECT max(id) FROM event", &[], |row| read_optional_u64(row, 0))?;
        Ok(last.flatten().unwrap_or(0))
    }

    /// Returns whether a host counted as lost just before the event with this number.
    pub(crate) fn was_lost_before(&self, host: &str, event: u64) -> Result<bool> {
        let sql = "SELECT what FROM event WHERE host = ?1 AND id < ?2
                   AND what IN (?3, 'host.connected', 'host.removed') ORDER BY id DESC LIMIT 1";
        let latest: Option<String> = self.query_one(sql, params![host, sql_int(event), HOST_LOST], |row| row.get(0))?;
        Ok(latest.is_some_and(|what| what == HOST_LOST))
    }

    /// Returns the hosts that have not been reported as lost since they last connected, enrolled or started a task.
    pub(super) fn expected_hosts(&self) -> Result<Vec<String>> {
        let sql = "SELECT name FROM host WHERE (SELECT what FROM event WHERE event.host = host.name
                     AND what IN (?1, 'host.connected', 'host.enrolled', 'task.started')
                     ORDER BY id DESC LIMIT 1) IS DISTINCT FROM ?1";
        self.query_all(sql, params![HOST_LOST], |row| row.get(0))
    }
}
