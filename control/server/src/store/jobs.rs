//! Reads jobs from the control server's database.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hearsay_control::engine::{Former, Problem, Refusal, SavedJob};
use hearsay_control::model::action::Action;
use hearsay_control::model::batch::BatchId;
use hearsay_control::model::job::{Job, JobId, State, Task};
use serde::{Deserialize as _, Deserializer, de};

use super::database::{Result, params};
use super::rows::{self, JOB_COLUMNS, STAGE_COLUMNS, TASK_COLUMNS, read_optional_u64, read_u64, sql_int};
use super::{Store, accounts, job_options};

/// An SQL condition that holds if a job is not removed, and has the state `?2`, the author `?3` and the host `?4`. Each
/// of these may be NULL.
const FITS_FILTER: &str = "is_removed = 0 AND (?2 IS NULL OR state = ?2) AND (?3 IS NULL OR author = ?3)
    AND (?4 IS NULL OR EXISTS (SELECT 1 FROM task WHERE task.host = ?4 AND task.job_id = job.id))";

/// The query parameters that select jobs. The queries of this module leave `search` and `schedule` to their caller.
#[derive(Debug, Default, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct JobFilter {
    #[serde(default, deserialize_with = "state_in_any_case")]
    #[cfg_attr(test, schemars(with = "State"))]
    pub(crate) state: Option<State>,
    /// Host that has a task of the job.
    pub(crate) host: Option<String>,
    pub(crate) author: Option<String>,
    /// Only the jobs of this batch's items. Without it the jobs of all batches are left out.
    pub(crate) batch: Option<BatchId>,
    /// Words that all occur in the job's name, or in the paths and packages that it writes, in any letter case. At most
    /// 256 bytes.
    pub(crate) search: Option<String>,
    /// Only the runs of the schedule with this name, and their retries.
    pub(crate) schedule: Option<String>,
    /// Number of the last job of the page before.
    pub(crate) after: Option<u64>,
    /// Longest list: 1000 at most. Default: 100.
    pub(crate) limit: Option<u64>,
}

/// Parses the name of a state in any letter case, accepting both `CANCELED` and `CANCELLED`.
pub(super) fn state_in_any_case<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> std::result::Result<Option<State>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let name = text.to_ascii_uppercase().replace("CANCELLED", "CANCELED");
    let states = [
        State::Pending,
        State::Running,
        State::Successful,
        State::Failed,
        State::Canceled,
    ];
    let unknown = || de::Error::custom(format!("{text:?} is none of {}", states.map(State::name).join(", ")));
    states
        .into_iter()
        .find(|state| state.name() == name)
        .map(Some)
        .ok_or_else(unknown)
}

/// Returns the refusal of a request that names an unknown job.
pub(crate) fn unknown_job(id: JobId) -> Refusal {
    Refusal::new(
        Problem::Missing,
        format!("there is no job {id}: `hearsay job ls` lists the jobs"),
    )
}

impl Store {
    /// Returns a job with its stages and tasks.
    pub(crate) fn job(&self, id: JobId) -> Result<Option<SavedJob>> {
        let Some(mut saved) = self.job_without_options(id)? else {
            return Ok(None);
        };
        job_options::read_into(&self.0, &mut saved)?;
        Ok(Some(saved))
    }

    /// Returns a job without what the table `job_options` has. So its output can be read even if the encryption key of
    /// its options is missing.
    pub(crate) fn job_without_options(&self, id: JobId) -> Result<Option<SavedJob>> {
        let Some(job) = self.job_row(id)? else { return Ok(None) };
        let sql = format!("SELECT {STAGE_COLUMNS} FROM stage WHERE job_id = ?1 ORDER BY number");
        let stages = self.query_all(&sql, params![sql_int(id)], |row| rows::read_stage(&self.0, row))?;
        let sql = format!("SELECT {TASK_COLUMNS} FROM task WHERE job_id = ?1 ORDER BY stage, host");
        let tasks = self.query_all(&sql, params![sql_int(id)], rows::read_task)?;
        Ok(Some(SavedJob { job, keep_going: false, stages, tasks }))
    }

    /// Returns a job without its stages. An erased job keeps a row with `is_removed` set, and counts as missing.
    pub(crate) fn job_row(&self, id: JobId) -> Result<Option<Job>> {
        let Some(job) = self.encrypted_job_row(id)? else {
            return Ok(None);
        };
        Ok(Some(Job {
            request_hash: job.request_hash.map(|hash| self.0.decrypt_hash(hash)).transpose()?,
            ..job
        }))
    }

    /// Like [`Self::job_row`], but leaves the hash of the request encrypted, and so needs no key.
    pub(crate) fn encrypted_job_row(&self, id: JobId) -> Result<Option<Job>> {
        let sql = format!("SELECT {JOB_COLUMNS} FROM job WHERE id = ?1 AND is_removed = 0");
        self.query_one(&sql, params![sql_int(id)], rows::read_job)
    }

    /// Returns the action of a job's first stage, or `None` if there is no such stage or its encryption key is missing.
    pub(crate) fn first_action(&self, id: JobId) -> Result<Option<Action>> {
        let sql = "SELECT action FROM stage WHERE job_id = ?1 AND number = 1";
        let action = self.query_one(sql, params![sql_int(id)], |row| self.0.decrypt_json_if_readable(row, 0))?;
        Ok(action.flatten())
    }

    /// Returns the job of `task`, reduced to that task and its stage, and without options.
    pub(crate) fn job_with_only_task(&self, task: Task) -> Result<Option<SavedJob>> {
        let job = self.job_row(task.job)?;
        let sql = format!("SELECT {STAGE_COLUMNS} FROM stage WHERE job_id = ?1 AND number = ?2");
        let stages = self.query_all(&sql, params![sql_int(task.job), task.stage], |row| {
            rows::read_stage(&self.0, row)
        })?;
        Ok(job.map(|job| SavedJob { job, keep_going: false, stages, tasks: vec![task] }))
    }

    /// Returns the states of a host's tasks in a job.
    pub(crate) fn task_states(&self, job: JobId, host: &str) -> Result<Vec<State>> {
        let sql = "SELECT state FROM task WHERE host = ?1 AND job_id = ?2";
        self.query_all(sql, params![host, sql_int(job)], |row| rows::read_name(row, 0))
    }

    /// Returns a host's tasks in a job with their actions, in order. An action whose key is missing is `None`.
    pub(crate) fn tasks_on_host(&self, job: JobId, host: &str) -> Result<Vec<(Task, Option<Action>)>> {
        let sql = format!(
            "SELECT {TASK_COLUMNS}, (SELECT action FROM stage WHERE stage.job_id = task.job_id AND number = task.stage)
             FROM task WHERE host = ?1 AND job_id = ?2 ORDER BY task.stage"
        );
        let action_column = TASK_COLUMNS.split(',').count();
        self.query_all(&sql, params![host, sql_int(job)], |row| {
            Ok((
                rows::read_task(row)?,
                self.0.decrypt_json_if_readable(row, action_column)?,
            ))
        })
    }

    /// Returns the paths of the files and folders that each of these jobs writes, if it writes any and belongs to no
    /// batch.
    pub(crate) fn written_paths(&self, jobs: RangeInclusive<JobId>) -> Result<BTreeMap<JobId, Vec<String>>> {
        // The step `put` is stored as a command.
        let sql = "SELECT id, action FROM job JOIN stage ON job_id = id WHERE id BETWEEN ?1 AND ?2 AND batch_id IS NULL
                   AND (kind = 'file' OR action LIKE '%\"step\",\"put\"%')";
        let stages = self.query_all(sql, params![sql_int(*jobs.start()), sql_int(*jobs.end())], |row| {
            let action: Option<Action> = self.0.decrypt_json_if_readable(row, 1)?;
            Ok((
                read_u64(row, 0)?,
                action.and_then(|action| Some(action.file()?.to.clone())),
            ))
        })?;

        let mut paths = BTreeMap::<_, Vec<_>>::new();
        for (job, path) in stages {
            paths.entry(job).or_default().extend(path);
        }
        Ok(paths)
    }

    /// Returns the hosts on which a task of the job has this state, sorted by name.
    pub(crate) fn hosts_in_state(&self, job: JobId, state: State) -> Result<Vec<String>> {
        let sql = "SELECT DISTINCT host FROM task WHERE job_id = ?1 AND state = ?2 ORDER BY host";
        self.query_all(sql, params![sql_int(job), state.name()], |row| row.get(0))
    }

    /// Returns the job that is a retry of this one, if there is any.
    pub(crate) fn retry_of(&self, id: JobId) -> Result<Option<JobId>> {
        self.query_one("SELECT id FROM job WHERE retry_of = ?1", params![sql_int(id)], |row| {
            read_u64(row, 0)
        })
    }

    /// Returns jobs that an account sees, the newest first.
    pub(crate) fn jobs(&self, filter: &JobFilter, limit: u64, account: &str) -> Result<Vec<Job>> {
        // Each of these two conditions has its own index.
        let of_batch = if filter.batch.is_some() {
            "batch_id = ?7"
        } else {
            "batch_id IS NULL AND ?7 IS NULL"
        };
        let sql = format!(
            "SELECT {JOB_COLUMNS} FROM job WHERE id < ?1 AND {FITS_FILTER} AND {of_batch} AND {}
             ORDER BY id DESC LIMIT ?5",
            accounts::sees_job("?6", "job.id")
        );

        let JobFilter { state, host, author, batch, after, .. } = filter;
        let after = after.map_or(i64::MAX, sql_int);
        let batch = batch.map(sql_int);
        self.query_all(
            &sql,
            params![
                after,
                state.map(State::name),
                author,
                host,
                sql_int(limit),
                account,
                batch
            ],
            rows::read_job,
        )
    }

    /// Returns those of `candidates` that fit the filter's state, author and host, in the same order.
    pub(crate) fn jobs_among(&self, candidates: &[JobId], filter: &JobFilter) -> Result<Vec<Job>> {
        let sql = format!("SELECT {JOB_COLUMNS} FROM job WHERE id = ?1 AND {FITS_FILTER}");
        let state = filter.state.map(State::name);
        let read = |&id: &JobId| {
            self.query_one(
                &sql,
                params![sql_int(id), state, filter.author, filter.host],
                rows::read_job,
            )
            .transpose()
        };
        candidates.iter().filter_map(read).collect()
    }

    /// Returns whether the account may view all hosts of a job.
    pub(crate) fn sees_job(&self, account: &str, job: JobId) -> Result<bool> {
        let sql = format!(
            "SELECT id FROM job WHERE id = ?2 AND {}",
            accounts::sees_job("?1", "job.id")
        );
        Ok(self
            .query_one(&sql, params![account, sql_int(job)], |_| Ok(()))?
            .is_some())
    }

    /// Returns the numbers and names of the jobs after the job `after` that belong to no batch, the oldest first.
    pub(crate) fn job_names_after(&self, after: JobId, limit: u64) -> Result<Vec<(JobId, String)>> {
        let sql = "SELECT id, name FROM job WHERE id > ?1 AND batch_id IS NULL ORDER BY id LIMIT ?2";
        self.query_all(sql, params![sql_int(after), sql_int(limit)], |row| {
            Ok((read_u64(row, 0)?, row.get(1)?))
        })
    }

    /// Returns the jobs of a batch that have a number below `below`, the newest first.
    pub(crate) fn jobs_of_batch_below(&self, batch: BatchId, below: JobId, limit: u64) -> Result<Vec<JobId>> {
        let sql = "SELECT id FROM job WHERE batch_id = ?1 AND id < ?2 ORDER BY id DESC LIMIT ?3";
        self.query_all(sql, params![sql_int(batch), sql_int(below), sql_int(limit)], |row| {
            read_u64(row, 0)
        })
    }

    /// Returns the job that `author` submitted with the idempotency key `key`, and the hash of that request.
    pub(crate) fn job_by_request_key(&self, author: &str, key: &str) -> Result<Option<(JobId, String)>> {
        let sql = "SELECT id, request_hash FROM job WHERE author = ?1 AND request_key = ?2";
        self.query_one(sql, params![author, key], |row| {
            Ok((read_u64(row, 0)?, self.0.decrypt_hash(row.get(1)?)?))
        })
    }

    /// Returns the task that was sent to `host` under the order number `order`, and whether its job was cancelled.
    pub(crate) fn task_of_order(&self, host: &str, order: u64) -> Result<Option<Former>> {
        let sql = format!("SELECT {TASK_COLUMNS} FROM task WHERE host = ?1 AND order_number = ?2");
        let Some(task) = self.query_one(&sql, params![host, sql_int(order)], rows::read_task)? else {
            return Ok(None);
        };
        let sql = "SELECT cancelled_at FROM job WHERE id = ?1";
        let cancelled_at = self.query_one(sql, params![sql_int(task.job)], |row| read_optional_u64(row, 0))?;
        Ok(Some(Former {
            task,
            is_cancelled: cancelled_at.flatten().is_some(),
        }))
    }

    /// Returns a host's task in a job. Without `stage`, that is the task that started last, or the first task if none
    /// has started.
    ///
    /// Without `host`, the job must have a single host, or else the result is `None`.
    pub(crate) fn task(&self, job: JobId, host: Option<&str>, stage: Option<u32>) -> Result<Option<Task>> {
        let sql = format!(
            "SELECT {TASK_COLUMNS} FROM task WHERE job_id = ?1 AND (?3 IS NULL OR stage = ?3) AND (host = ?2
               OR ?2 IS NULL AND NOT EXISTS (SELECT 1 FROM task AS other WHERE other.job_id = ?1 AND other.host <> task.host))
             ORDER BY CASE WHEN order_number IS NULL THEN -stage ELSE stage END DESC LIMIT 1"
        );
        self.query_one(&sql, params![sql_int(job), host, stage], rows::read_task)
    }

    /// Returns the highest order number that a host of this name ever had.
    pub(crate) fn highest_order(&self, host: &str) -> Result<u64> {
        let sql = "SELECT max(order_number) FROM task WHERE host = ?1";
        let highest = self.query_one(sql, params![host], |row| read_optional_u64(row, 0))?;
        Ok(highest.flatten().unwrap_or(0))
    }
}
