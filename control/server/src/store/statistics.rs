//! Queries about the tasks, jobs and runs of schedules in the control server's database, for its statistics and
//! metrics.

use hearsay_control::model::time::Time;
use serde::{Deserialize, Serialize};

use super::accounts::sees_job;
use super::database::{SqlRow, params};
use super::rows::{read_optional_u64, read_u64, sql_int};
use super::{Result, Store};
use crate::schedules::{SCHEDULE_RETRIED, SCHEDULE_STARTED};

/// The property by which the statistics group tasks.
#[derive(Debug, Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(crate) enum GroupBy {
    Host,
    Author,
    Action,
}

/// The figures for one group of tasks. Only tasks that succeeded or failed are counted.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Statistic"))]
pub(crate) struct TaskStatistics {
    /// The host, author or kind of action that the tasks have in common.
    name: String,
    count: u64,
    failures: u64,
    /// The median duration of the tasks that started, if any did.
    median_ms: Option<u64>,
}

/// A finished run of a schedule, or a finished retry of a run.
#[derive(Clone, Copy)]
pub(crate) struct EndedRun {
    pub(crate) started_at: Time,
    pub(crate) ended_at: Time,
    pub(crate) is_successful: bool,
}

/// The finished runs that a query considers.
#[derive(Clone, Copy)]
pub(crate) enum RunFilter {
    Any,
    Successful,
}

impl Store {
    /// Returns the newest finished run of the schedule with this ID that the history has.
    pub(crate) fn last_ended_run(&self, schedule_id: &str, filter: RunFilter) -> Result<Option<EndedRun>> {
        // A patch or a sync ends with its row of `rollout`, which may be later than its first job.
        let state = "coalesce(rollout.state, job.state)";
        let ended_at = "CASE WHEN rollout.id IS NULL THEN job.ended_at ELSE rollout.ended_at END";
        let condition = match filter {
            RunFilter::Any => String::new(),
            RunFilter::Successful => format!("AND {state} = 'SUCCESSFUL'"),
        };

        let sql = format!(
            "SELECT coalesce(job.created_at, event.at), {ended_at}, {state}
             FROM schedule_event JOIN event ON event.id = event_id
               LEFT JOIN job ON job.id = event.job_id LEFT JOIN rollout ON rollout.id = event.job_id
             WHERE schedule_id = ?1 AND event.what IN ('{SCHEDULE_STARTED}', '{SCHEDULE_RETRIED}')
               AND {ended_at} IS NOT NULL {condition}
             ORDER BY event_id DESC LIMIT 1"
        );
        self.query_one(&sql, params![schedule_id], |row| {
            Ok(EndedRun {
                started_at: Time(read_u64(row, 0)?),
                ended_at: Time(read_u64(row, 1)?),
                is_successful: row.get::<String>(2)? == "SUCCESSFUL",
            })
        })
    }

    /// Returns the figures for each group of tasks that have ended since a time. Only the jobs that the account may see
    /// are counted.
    pub(crate) fn statistics(&self, by: GroupBy, since: Time, account: &str) -> Result<Vec<TaskStatistics>> {
        let group_column = match by {
            GroupBy::Host => "task.host",
            GroupBy::Author => "job.author",
            GroupBy::Action => "stage.kind",
        };

        // The median is computed from row numbers, because not every database has a function for it. Tasks that never
        // started are sorted last, and do not count for the median.
        let sql = format!(
            "SELECT name, count(*), count(CASE WHEN state = 'FAILED' THEN 1 END), \
             max(CASE WHEN place = (started + 1) / 2 THEN took END)
             FROM (SELECT name, state, took, count(took) OVER (PARTITION BY name) AS started,
                     row_number() OVER (PARTITION BY name ORDER BY CASE WHEN took IS NULL THEN 1 ELSE 0 END, took) AS place
                   FROM (SELECT {group_column} AS name, task.state AS state, task.ended_at - task.started_at AS took
                         FROM task JOIN job ON job.id = task.job_id \
                     JOIN stage ON stage.job_id = task.job_id AND stage.number = task.stage
                         WHERE task.ended_at >= ?1 AND task.state IN ('SUCCESSFUL', 'FAILED') AND task.job_id IN (
                           SELECT id FROM job AS seen WHERE (ended_at IS NULL OR ended_at >= ?1)
                             AND {})) AS ended) AS placed
             GROUP BY name ORDER BY name",
            sees_job("?2", "seen.id")
        );

        self.query_all(&sql, params![sql_int(since.0), account], |row| {
            Ok(TaskStatistics {
                count: read_u64(row, 1)?,
                failures: read_u64(row, 2)?,
                name: row.get(0)?,
                median_ms: read_optional_u64(row, 3)?,
            })
        })
    }

    /// Returns the number of jobs in each state. Removed jobs and the jobs of batches are not counted.
    pub(crate) fn jobs_by_state(&self) -> Result<Vec<(String, u64)>> {
        self.query_all(
            "SELECT state, count(*) FROM job WHERE batch_id IS NULL AND is_removed = 0 GROUP BY state",
            &[],
            read_state_count,
        )
    }

    /// Returns the numbers of pending and of running tasks in the jobs that have not ended.
    pub(crate) fn open_tasks_by_state(&self) -> Result<Vec<(String, u64)>> {
        let sql = "SELECT task.state, count(*) FROM job JOIN task ON task.job_id = job.id
                   WHERE job.ended_at IS NULL AND task.state IN ('PENDING', 'RUNNING') GROUP BY task.state";
        self.query_all(sql, &[], read_state_count)
    }
}

/// Reads a row that consists of a state and a count.
fn read_state_count(row: &SqlRow) -> Result<(String, u64)> {
    Ok((row.get(0)?, read_u64(row, 1)?))
}
