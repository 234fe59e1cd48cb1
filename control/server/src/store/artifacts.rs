//! Stores the records of artifacts. It tracks which accounts uploaded each artifact, and which stages of jobs use it.

use hearsay_control::engine::{Problem, Refusal};
use hearsay_control::model::action::Action;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::{JobId, Stage, State, Task};
use hearsay_control::model::step::Step;
use hearsay_control::model::step::service::Verb;
use hearsay_control::model::time::Time;
#[cfg(test)]
use hearsay_control::schema::omit_none;
use hearsay_control::services::repair::Findings;
use serde::Serialize;

use super::database::{Database, SqlRow, params};
use super::rows::{self, TASK_COLUMNS, read_name, read_optional_u64, read_u64, sql_int};
use super::{Result, Store};

/// The columns that [`read_artifact`] reads.
const ARTIFACT_COLUMNS: &str = "sha256, size, uploaded_at, (SELECT max(coalesce(job.ended_at, job.created_at))
    FROM artifact_use JOIN job ON job.id = artifact_use.job_id WHERE artifact_use.sha256 = artifact.sha256)";

/// A change to artifacts.
#[derive(Debug, Clone)]
pub(crate) enum ArtifactChange {
    /// Records that an account has uploaded the complete content.
    Add {
        sha256: Digest,
        size: u64,
        account: String,
        at: Time,
    },
    /// Restarts an artifact's retention period.
    Renew(Digest, Time),
    /// Removes an account from an artifact's uploaders. The artifact stays as long as it has other uploaders.
    RemoveUploader(Digest, String),
    Remove(Digest),
}

/// An artifact whose upload is complete.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = omit_none))]
pub(crate) struct Artifact {
    pub(crate) sha256: Digest,
    pub(crate) size: u64,
    pub(crate) uploaded_at: Time,
    /// The time of its latest use: the end of a job that used it, or the creation of such a job that is still open.
    pub(crate) used_at: Option<Time>,
    /// The name and the version of the newest update that includes the artifact. It is only set in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) release: Option<String>,
}

fn read_artifact(row: &SqlRow) -> Result<Artifact> {
    let uploaded_at = Time(read_u64(row, 2)?);
    let used_at = read_optional_u64(row, 3)?.map(Time);
    Ok(Artifact {
        sha256: read_name(row, 0)?,
        size: read_u64(row, 1)?,
        uploaded_at,
        used_at,
        release: None,
    })
}

/// Returns an SQL condition that holds if the parameter `account` is NULL or names an uploader of the artifact.
fn uploaded_by(account: &str) -> String {
    format!("({account} IS NULL OR sha256 IN (SELECT sha256 FROM artifact_uploader WHERE account = {account}))")
}

pub(super) fn write(database: &Database, change: &ArtifactChange) -> Result<()> {
    match change {
        ArtifactChange::Add { sha256, size, account, at } => {
            // The columns are `sha256`, `size` and `uploaded_at`.
            let sql = "INSERT INTO artifact VALUES (?1, ?2, ?3) ON CONFLICT (sha256) DO UPDATE SET uploaded_at = ?3";
            database.execute(sql, params![sha256.as_str(), sql_int(*size), sql_int(at.0)])?;

            // The account may have been removed during the upload.
            let sql = "INSERT INTO artifact_uploader SELECT ?1, name FROM account WHERE name = ?2
                       ON CONFLICT (sha256, account) DO NOTHING";
            database.execute(sql, params![sha256.as_str(), account])
        }
        ArtifactChange::Renew(sha256, at) => {
            let sql = "UPDATE artifact SET uploaded_at = ?2 WHERE sha256 = ?1";
            database.execute(sql, params![sha256.as_str(), sql_int(at.0)])
        }
        ArtifactChange::RemoveUploader(sha256, account) => {
            let sql = "DELETE FROM artifact_uploader WHERE sha256 = ?1 AND account = ?2";
            database.execute(sql, params![sha256.as_str(), account])?;

            let sql = "DELETE FROM artifact WHERE sha256 = ?1
                       AND NOT EXISTS (SELECT 1 FROM artifact_uploader WHERE sha256 = ?1)";
            database.execute(sql, params![sha256.as_str()])
        }
        ArtifactChange::Remove(sha256) => {
            database.execute("DELETE FROM artifact WHERE sha256 = ?1", params![sha256.as_str()])
        }
    }
}

/// Records which artifacts a stage uses. The stage's row must already be written.
pub(super) fn write_uses(database: &Database, stage: &Stage) -> Result<()> {
    // The columns are `job_id`, `stage` and `sha256`. Only a step, which the agent's own program runs, uses artifacts.
    let sql = "INSERT INTO artifact_use VALUES (?1, ?2, ?3) ON CONFLICT (job_id, stage, sha256) DO NOTHING";
    let step = stage.action.step();
    let mut artifacts = step.into_iter().flat_map(Step::artifacts);
    artifacts.try_for_each(|sha256| database.execute(sql, params![sql_int(stage.job), stage.number, sha256.as_str()]))
}

impl Store {
    /// Returns an artifact. If `account` is given, returns it only if that account has uploaded it.
    pub(crate) fn artifact(&self, sha256: &Digest, account: Option<&str>) -> Result<Option<Artifact>> {
        let sql = format!(
            "SELECT {ARTIFACT_COLUMNS} FROM artifact WHERE sha256 = ?1 AND {}",
            uploaded_by("?2")
        );
        self.query_one(&sql, params![sha256.as_str(), account], read_artifact)
    }

    /// Returns a page of artifacts in the order of their digests, starting after `after`. If `account` is given, lists
    /// only its uploads.
    pub(crate) fn artifacts(&self, account: Option<&str>, after: Option<&Digest>, limit: u64) -> Result<Vec<Artifact>> {
        let sql = format!(
            "SELECT {ARTIFACT_COLUMNS} FROM artifact WHERE sha256 > ?2 AND {} ORDER BY sha256 LIMIT ?3",
            uploaded_by("?1")
        );
        self.query_all(
            &sql,
            params![account, after.map_or("", Digest::as_str), sql_int(limit)],
            read_artifact,
        )
    }

    /// Returns the stored artifacts that a job uses.
    pub(crate) fn artifacts_of_job(&self, job: JobId) -> Result<Vec<Artifact>> {
        let sql = format!(
            "SELECT {ARTIFACT_COLUMNS} FROM artifact WHERE sha256 IN (SELECT sha256 FROM artifact_use WHERE job_id = ?1)
             ORDER BY sha256"
        );
        self.query_all(&sql, params![sql_int(job)], read_artifact)
    }

    /// Refuses to remove an artifact that an open job, a service, a stack (a service's scripts) or a schedule uses.
    pub(crate) fn refuse_artifact_change(&self, change: &ArtifactChange) -> Result<Option<Refusal>> {
        let (ArtifactChange::RemoveUploader(sha256, _) | ArtifactChange::Remove(sha256)) = change else {
            return Ok(None);
        };
        if let Some(holder) = self.artifact_holder(sha256)? {
            let detail = format!("{holder} uses the artifact {sha256}, which stays for as long as that exists");
            return Ok(Some(Refusal::new(Problem::Conflict, detail)));
        }

        let sql = "SELECT id FROM job JOIN artifact_use ON job_id = id WHERE sha256 = ?1 AND ended_at IS NULL LIMIT 1";
        let job: Option<JobId> = self.query_one(sql, params![sha256.as_str()], |row| read_u64(row, 0))?;
        let detail = |job| format!("job {job} uses the artifact {sha256}: wait for its end, or cancel it");
        Ok(job.map(|job| Refusal::new(Problem::Conflict, detail(job))))
    }

    /// Returns whether a running task of a host uses an artifact.
    pub(crate) fn is_artifact_used_on(&self, sha256: &Digest, host: &str) -> Result<bool> {
        let sql = "SELECT job_id FROM artifact_use JOIN task USING (job_id, stage)
                   WHERE sha256 = ?1 AND host = ?2 AND state = ?3 LIMIT 1";
        let row = self.query_one(sql, params![sha256.as_str(), host, State::Running.name()], |_| Ok(()))?;
        Ok(row.is_some())
    }

    fn action_of(&self, task: &Task) -> Result<Option<Action>> {
        let sql = "SELECT action FROM stage WHERE job_id = ?1 AND number = ?2";
        self.query_one(sql, params![sql_int(task.job), task.stage], |row| {
            self.0.decrypt_json(row, 0)
        })
    }

    /// Returns whether a task's action is `get`, which fetches files from the host.
    pub(crate) fn is_get_task(&self, task: &Task) -> Result<bool> {
        Ok(matches!(self.action_of(task)?, Some(Action::Step(Step::Get(_)))))
    }

    /// Returns whether a task runs the step of a service that has this verb.
    fn has_verb(&self, task: &Task, verb: Verb) -> Result<bool> {
        Ok(matches!(self.action_of(task)?, Some(Action::Step(Step::Service(step))) if step.verb == verb))
    }

    /// Returns the task that was sent to `host` under the order number `order`, if it is running and sends a file.
    pub(crate) fn running_upload_task(&self, host: &str, order: u64) -> Result<Option<Task>> {
        let sql = format!("SELECT {TASK_COLUMNS} FROM task WHERE host = ?1 AND order_number = ?2 AND state = ?3");
        let Some(task) = self.query_one(
            &sql,
            params![host, sql_int(order), State::Running.name()],
            rows::read_task,
        )?
        else {
            return Ok(None);
        };
        Ok((self.is_get_task(&task)? || self.has_verb(&task, Verb::Rescue)?).then_some(task))
    }

    /// Returns the task that has sent this archive of rescued files, if a task of the same job is running on `host`.
    pub(crate) fn rescue_task_for(&self, sha256: &Digest, host: &str) -> Result<Option<Task>> {
        let sql = format!(
            "SELECT {TASK_COLUMNS} FROM task WHERE reason = ?1
             AND job_id IN (SELECT job_id FROM task WHERE host = ?2 AND state = ?3) LIMIT 1"
        );
        let parameters = params![Findings::rescue_word(sha256), host, State::Running.name()];
        let Some(task) = self.query_one(&sql, parameters, rows::read_task)? else {
            return Ok(None);
        };
        Ok(self.has_verb(&task, Verb::Rescue)?.then_some(task))
    }

    /// Returns whether a job is open, or ended after this time.
    pub(crate) fn was_open_after(&self, job: JobId, time: Time) -> Result<bool> {
        let sql = "SELECT id FROM job WHERE id = ?1 AND (ended_at IS NULL OR ended_at > ?2)";
        Ok(self
            .query_one(sql, params![sql_int(job), sql_int(time.0)], |_| Ok(()))?
            .is_some())
    }
}
