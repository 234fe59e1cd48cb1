//! The table `job_options`, which has the settings of a job and its stages for which their own tables have no columns.
//! A job has a row only if it uses one of them.

use hearsay_control::engine::SavedJob;
use hearsay_control::model::job::JobId;
use hearsay_control::model::options::HostOptions;
use serde::{Deserialize, Serialize};

use super::database::{Database, Result, params};
use super::encryption::MaybeSecret;
use super::rows::{sql_int, upsert};

/// The JSON of a row.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct StoredOptions {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    keep_going: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    follows: Vec<JobId>,
    /// The stages in order. The list may end before the job's last stage.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stages: Vec<StoredStage>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StoredStage {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parallel_percent: Option<u32>,
    #[serde(skip_serializing_if = "HostOptions::is_empty")]
    host: HostOptions,
}

impl MaybeSecret for StoredOptions {
    fn has_secrets(&self) -> bool {
        self.stages.iter().any(|stage| stage.host.has_secrets())
    }
}

/// Writes the row of a new job, if it needs one.
pub(super) fn write(database: &Database, saved: &SavedJob) -> Result<()> {
    let stages = saved.stages.iter().map(|stage| StoredStage {
        name: stage.name.clone(),
        parallel_percent: stage.parallel_percent,
        host: stage.options.clone(),
    });
    let options = StoredOptions {
        keep_going: saved.keep_going,
        follows: saved.job.follows.clone(),
        stages: stages.collect(),
    };
    let has_plain_stages = options.stages.iter().all(|stage| *stage == StoredStage::default());
    if !options.keep_going && options.follows.is_empty() && has_plain_stages {
        return Ok(());
    }

    let values = params![sql_int(saved.job.id), database.encrypt_if_secret(&options)?];
    upsert(database, "job_options", 1, "job_id, options", values)
}

/// Completes a job, which must have all its stages, from its row.
pub(super) fn read_into(database: &Database, saved: &mut SavedJob) -> Result<()> {
    let sql = "SELECT options FROM job_options WHERE job_id = ?1";
    let row = database.query_one(sql, params![sql_int(saved.job.id)], |row| database.decrypt_json(row, 0))?;
    let StoredOptions { keep_going, follows, stages } = row.unwrap_or_default();

    saved.keep_going = keep_going;
    saved.job.follows = follows;
    for (stage, stored) in saved.stages.iter_mut().zip(stages) {
        stage.name = stored.name;
        stage.parallel_percent = stored.parallel_percent;
        stage.options = stored.host;
    }
    Ok(())
}
