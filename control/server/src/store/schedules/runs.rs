//! Finds the runs of a schedule and their retries. Each has an event that links its job to the schedule, and that names
//! the account that asked for it.

use std::collections::BTreeSet;

use hearsay_control::model::event::Event;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Time;
use serde::Serialize;

use crate::schedules::{SCHEDULE_RETRIED, SCHEDULE_STARTED, Schedule, ScheduleNote};
use crate::store::Store;
use crate::store::accounts::sees_event;
use crate::store::database::{Result, SqlRow, params};
use crate::store::rows::{self, EVENT_COLUMNS, read_optional_u64, sql_int};

/// The state of a run. For an update or a patch, this is the state of the whole rollout, and otherwise that of the job.
pub(crate) struct RunState {
    /// The name of the state.
    pub(crate) name: String,
    pub(crate) ended_at: Option<Time>,
}

/// The schedule that has started a job, and on whose request.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RunOrigin {
    /// The name of the schedule, which may have been removed since.
    pub(crate) schedule: String,
    /// The account that asked for the run, or `server` for a due time.
    pub(crate) started_by: String,
    #[serde(skip)]
    pub(super) schedule_id: String,
}

/// A job that was submitted with an idempotency key.
struct KeyedJob {
    id: JobId,
    author: String,
    key: String,
}

/// Returns an SQL condition that holds if the current row of `event` reports the start of a run or of its retry.
fn is_start_of_run() -> String {
    format!("event.what IN ('{SCHEDULE_STARTED}', '{SCHEDULE_RETRIED}')")
}

impl Store {
    /// Returns the schedule that has started a job, if there is one.
    pub(crate) fn origin_of_job(&self, job: JobId) -> Result<Option<RunOrigin>> {
        let sql = format!(
            "SELECT detail, who, schedule_id FROM event JOIN schedule_event ON event_id = event.id
             WHERE job_id = ?1 AND {} LIMIT 1",
            is_start_of_run()
        );
        self.query_one(&sql, params![sql_int(job)], |row| {
            Ok(RunOrigin {
                schedule: ScheduleNote::schedule_name(&row.get::<String>(0)?).to_owned(),
                started_by: row.get(1)?,
                schedule_id: row.get(2)?,
            })
        })
    }

    /// Returns the jobs of a schedule's runs and retries that have a number below `below`, the newest first.
    pub(crate) fn jobs_of_schedule(&self, id: &str, below: JobId, limit: u64) -> Result<Vec<JobId>> {
        let sql = format!(
            "SELECT job_id FROM schedule_event JOIN event ON event.id = event_id
             WHERE schedule_id = ?1 AND job_id < ?2 AND {} ORDER BY event_id DESC LIMIT ?3",
            is_start_of_run()
        );
        let mut jobs = self.query_all(&sql, params![id, sql_int(below), sql_int(limit)], |row| {
            rows::read_u64(row, 0)
        })?;

        // An event has a row for each cluster of its schedule.
        jobs.sort_unstable_by(|earlier, later| later.cmp(earlier));
        jobs.dedup();
        Ok(jobs)
    }

    /// Returns the job of the run with this idempotency key, whoever has owned the schedule at that time.
    pub(crate) fn run_with_key(&self, schedule: &Schedule, key: &str) -> Result<Option<JobId>> {
        // The condition with `LIKE` is that of the index.
        let sql = "SELECT id FROM job WHERE request_key = ?1 AND request_key LIKE 'schedule-%'";
        let jobs = self.query_all(sql, params![key], |row| rows::read_u64(row, 0))?;
        self.first_of_schedule(schedule, jobs)
    }

    /// Returns the time at which the database was last restored from a backup, if the history still has it.
    pub(crate) fn restored_at(&self) -> Result<Option<Time>> {
        let sql = "SELECT max(at) FROM event WHERE what = 'server.restored'";
        Ok(self
            .query_one(sql, &[], |row| read_optional_u64(row, 0))?
            .flatten()
            .map(Time))
    }

    pub(crate) fn job_created_at(&self, job: JobId) -> Result<Option<Time>> {
        self.query_one(
            "SELECT created_at FROM job WHERE id = ?1",
            params![sql_int(job)],
            |row| rows::read_u64(row, 0).map(Time),
        )
    }

    /// Returns the event about the start of a run or retry, if the account sees it.
    pub(crate) fn start_of_run(&self, job: JobId, account: &str) -> Result<Option<Event>> {
        let sql = format!(
            "SELECT {EVENT_COLUMNS} FROM event WHERE job_id = ?1 AND {} AND {} LIMIT 1",
            is_start_of_run(),
            sees_event("?2")
        );
        self.query_one(&sql, params![sql_int(job), account], rows::read_event)
    }

    /// Returns the schedule that started a job. For a retry, it follows the chain of retries back to the original job.
    pub(crate) fn schedule_of_job(&self, job: JobId) -> Result<Option<Schedule>> {
        let Some(original) = self.original_job(job)?.filter(|job| job.key.starts_with("schedule-")) else {
            return Ok(None);
        };
        for schedule in self.schedules()? {
            if self.is_run_of(&schedule, &original)? {
                return Ok(Some(schedule));
            }
        }
        Ok(None)
    }

    /// Returns whether the schedule has started this job. The key alone does not prove that, since any operator can
    /// submit a job with such a key. The event of the start does, but it is saved a moment after the job.
    fn is_run_of(&self, schedule: &Schedule, job: &KeyedJob) -> Result<bool> {
        if !schedule.has_run_with_key(&job.key) {
            return Ok(false);
        }
        Ok(job.author == schedule.owner
            || self
                .origin_of_job(job.id)?
                .is_some_and(|origin| origin.schedule_id == schedule.id))
    }

    /// Returns the jobs of a schedule's unfinished runs and retries, the oldest first.
    pub(crate) fn open_runs(&self, schedule: &Schedule) -> Result<Vec<JobId>> {
        let sql = "SELECT id FROM job WHERE ended_at IS NULL AND (retry_of IS NOT NULL OR request_key LIKE ?1)";
        let keys = format!("schedule-{}-%", schedule.id);
        let mut open = BTreeSet::new();
        for job in self.query_all(sql, params![keys], |row| rows::read_u64(row, 0))? {
            open.extend(self.first_of_schedule(schedule, vec![job])?);
        }

        // A patch or an update is open until the end of its rollback, which comes after that of its job.
        if let Some(job) = schedule.progress.last_run().and_then(|run| run.job)
            && self.state_of_run(job)?.is_some_and(|state| state.ended_at.is_none())
        {
            open.insert(job);
        }
        Ok(open.into_iter().collect())
    }

    /// Returns the newest retry of any of a schedule's runs, provided that the retry is newer than `job`.
    pub(crate) fn retry_after(&self, schedule: &Schedule, job: JobId) -> Result<Option<JobId>> {
        let sql = "SELECT id FROM job WHERE retry_of IS NOT NULL AND id > ?1 ORDER BY id DESC";
        let later_retries = self.query_all(sql, params![sql_int(job)], |row| rows::read_u64(row, 0))?;
        self.first_of_schedule(schedule, later_retries)
    }

    /// Returns the first of `jobs` that is a run of the schedule, or a retry of such a run.
    fn first_of_schedule(&self, schedule: &Schedule, jobs: Vec<JobId>) -> Result<Option<JobId>> {
        for job in jobs {
            if let Some(original) = self.original_job(job)?
                && self.is_run_of(schedule, &original)?
            {
                return Ok(Some(job));
            }
        }
        Ok(None)
    }

    /// Returns the newest job in the series of a job's retries, which is the job itself if it has none.
    pub(crate) fn latest_attempt(&self, mut job: JobId) -> Result<JobId> {
        while let Some(retry) = self.retry_of(job)? {
            job = retry;
        }
        Ok(job)
    }

    /// Returns the original job in a chain of retries, if it has an idempotency key. A retry has no key of its own.
    fn original_job(&self, mut id: JobId) -> Result<Option<KeyedJob>> {
        loop {
            let sql = "SELECT retry_of, request_key, author FROM job WHERE id = ?1";
            let read = |row: &SqlRow| Ok((read_optional_u64(row, 0)?, row.get(1)?, row.get(2)?));

            match self.query_one(sql, params![sql_int(id)], read)? {
                Some((Some(earlier), ..)) => id = earlier,
                Some((None, Some(key), author)) => return Ok(Some(KeyedJob { id, author, key })),
                Some((None, None, _)) | None => return Ok(None),
            }
        }
    }

    /// Returns the state of the run that began with `job`, or `None` if the job has been deleted.
    pub(crate) fn state_of_run(&self, job: JobId) -> Result<Option<RunState>> {
        let read = |row: &SqlRow| {
            Ok(RunState {
                name: row.get(0)?,
                ended_at: read_optional_u64(row, 1)?.map(Time),
            })
        };

        let sql = "SELECT state, ended_at FROM rollout WHERE id = ?1";
        if let Some(state) = self.query_one(sql, params![sql_int(job)], read)? {
            return Ok(Some(state));
        }

        let sql = "SELECT state, ended_at FROM job WHERE id = ?1 AND is_removed = 0";
        self.query_one(sql, params![sql_int(job)], read)
    }
}
