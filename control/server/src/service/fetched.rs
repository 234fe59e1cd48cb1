//! Finds the files that hosts have sent to the server.

use std::path::PathBuf;
use std::sync::Arc;

use hearsay_control::model::account::Role;
use hearsay_control::model::job;
use hearsay_web::Problem;
use serde::Deserialize;

use super::App;
use super::access::Account;
use super::jobs::parse_job_id;
use crate::files::fetched;
use crate::store::Store;

/// The query parameters that select a task of the job, and the byte at which a download begins.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct FetchedFileQuery {
    /// It may be left out if the job has only one.
    host: Option<String>,
    /// Default: the last one that has started there.
    stage: Option<u32>,
    /// Number of bytes to pass over.
    #[serde(default)]
    pub(crate) offset: u64,
}

impl App {
    /// Returns the folder with the file of a successful `get` task. The account must be an operator of all hosts of the
    /// job.
    pub(crate) async fn fetched_folder(
        self: &Arc<Self>,
        account: &Account,
        id: &str,
        query: FetchedFileQuery,
    ) -> Result<PathBuf, Problem> {
        let id = parse_job_id(id)?;
        self.check_job(account, id, Role::Operator).await?;

        let find = move |store: &Store| match store.task(id, query.host.as_deref(), query.stage)? {
            Some(task) if task.state == job::State::Successful && store.is_get_task(&task)? => Ok(Some(task)),
            _ => Ok(None),
        };
        let detail = format!("job {id} has no such successful `get`: name its host and stage");
        let task = self
            .read(find)
            .await?
            .ok_or_else(|| Problem::new(404, "not found", detail))?;
        Ok(fetched::task_folder(&self.data_folder, &task))
    }
}
