//! Counts over many rows.

use control::model::time::Time;
use serde::{Deserialize, Serialize};

use super::accounts::sees_job;
use super::database::{Row, params};
use super::rows::{number, some_number, word};
use super::{Result, Store};

/// What the tasks of a row have in common.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum By {
    Host,
    Author,
    Action,
}

/// Tasks that succeeded or failed.
#[derive(Debug, Serialize)]
pub(crate) struct Statistic {
    name: String,
    count: u64,
    failures: u64,
    /// Of those that started.
    median_ms: Option<u64>,
}

impl Store {
    /// Counts the tasks that ended after a time, in the jobs that an account sees.
    pub(crate) fn statistics(&self, by: By, since: Time, account: &str) -> Result<Vec<Statistic>> {
        let name = match by {
            By::Host => "task.host",
            By::Author => "job.author",
            By::Action => "stage.kind",
        };
        // Not every database has a function for the median. Tasks that never started come last, and do not count for it.
        let sql = format!(
            "SELECT name, count(*), count(CASE WHEN state = 'FAILED' THEN 1 END), max(CASE WHEN place = (started + 1) / 2 THEN took END)
             FROM (SELECT name, state, took, count(took) OVER (PARTITION BY name) AS started,
                     row_number() OVER (PARTITION BY name ORDER BY CASE WHEN took IS NULL THEN 1 ELSE 0 END, took) AS place
                   FROM (SELECT {name} AS name, task.state AS state, task.ended_at - task.started_at AS took
                         FROM task JOIN job ON job.id = task.job_id JOIN stage ON stage.job_id = task.job_id AND stage.number = task.stage
                         WHERE task.ended_at >= ?1 AND task.state IN ('SUCCESSFUL', 'FAILED') AND task.job_id IN (
                           SELECT id FROM job AS seen WHERE (ended_at IS NULL OR ended_at >= ?1)
                             AND {})) AS ended) AS placed
             GROUP BY name ORDER BY name",
            sees_job("?2", "seen.id")
        );
        self.all(&sql, params![word(since.0), account], |row| {
            let (count, failures) = (number(row, 1)?, number(row, 2)?);
            Ok(Statistic { name: row.get(0)?, count, failures, median_ms: some_number(row, 3)? })
        })
    }

    /// Returns the number of jobs by state, without those of batches.
    pub(crate) fn jobs_by_state(&self) -> Result<Vec<(String, u64)>> {
        self.all(
            "SELECT state, count(*) FROM job WHERE batch_id IS NULL AND is_removed = 0 GROUP BY state",
            &[],
            by_state,
        )
    }

    /// Returns the number of tasks of open jobs by state.
    pub(crate) fn open_tasks_by_state(&self) -> Result<Vec<(String, u64)>> {
        let sql = "SELECT task.state, count(*) FROM job JOIN task ON task.job_id = job.id
                   WHERE job.ended_at IS NULL AND task.state IN ('PENDING', 'RUNNING') GROUP BY task.state";
        self.all(sql, &[], by_state)
    }
}

fn by_state(row: &Row) -> Result<(String, u64)> {
    Ok((row.get(0)?, number(row, 1)?))
}
