//! Admits, submits and reads jobs.

use std::sync::Arc;

use hearsay_control::engine::{Answer, Request, Submission};
use hearsay_control::model::account::Role;
use hearsay_control::model::job::{JobId, NewJob};
use hearsay_web::Problem;

use super::access::{Account, Visibility};
use super::job_view::JobView;
use super::{App, refusal_to_problem};
use crate::driver::DriverMessage;
use crate::secret;
use crate::store::{Store, unknown_job};

impl App {
    /// Reads a job, and returns as much of it as `visibility` allows. The caller must have checked the account's
    /// access.
    pub(crate) async fn job_view(self: &Arc<Self>, id: JobId, visibility: Visibility) -> Result<JobView, Problem> {
        let read = move |store: &Store| {
            let Some(saved) = store.job(id)? else { return Ok(None) };

            let update = store.update_of_job(&saved)?;
            let origin = store.origin_of_job(id)?;
            Ok(Some(JobView::new(saved, update.as_ref(), origin, visibility)))
        };

        let Some(view) = self.read(read).await? else {
            // A removed job can only be reached by repeating the idempotency key of its request.
            let is_removed = self.read(move |store| store.is_job_removed(id)).await?;
            let detail = format!("this request has run as job {id}, which was removed: use a new key to run it again");
            return Err(if is_removed {
                Problem::new(409, "conflict", detail)
            } else {
                refusal_to_problem(unknown_job(id))
            });
        };

        Ok(view)
    }

    /// Returns how much of a job the account may read, by its roles or as a grantee of the job's schedule. A job that
    /// it may not read counts as missing.
    pub(crate) async fn check_job_output(
        self: &Arc<Self>,
        account: &Account,
        id: JobId,
    ) -> Result<Visibility, Problem> {
        // No job has the number 0. The command line asks for it before each job that it will follow, to learn whether
        // the server can stream, so this refusal should not wait for the database.
        if id == 0 {
            return Err(refusal_to_problem(unknown_job(id)));
        }

        let by_role = self.check_job(account, id, Role::Viewer).await;
        if !by_role.as_ref().is_err_and(|problem| problem.status == 404) {
            return by_role;
        }

        let name = account.name.clone();
        if self.read(move |store| store.is_grantee_of_job(&name, id)).await? {
            Ok(Visibility::Grantee)
        } else {
            by_role
        }
    }

    /// Fails if the account may not start a new job, and otherwise restricts the job to the hosts that the account may
    /// operate.
    pub(crate) async fn admit_job(self: &Arc<Self>, account: &Account, job: &mut NewJob) -> Result<(), Problem> {
        self.restrict_to_operable(account, job.stage.iter_mut().map(|stage| &mut stage.on).collect())
            .await?;
        self.check_artifacts(account, job).await
    }

    /// Submits a job on behalf of an account, or with `dry_run` returns what the job would do. The returned flag is
    /// true if the idempotency key `key` already had a job. The job starts only when those in `follows` have ended.
    pub(crate) async fn submit_job(
        self: &Arc<Self>,
        account: Account,
        mut job: NewJob,
        key: Option<&str>,
        follows: Vec<JobId>,
        dry_run: bool,
    ) -> Result<(Answer, bool), Problem> {
        let key = key.map(|key| (key.to_owned(), secret::hash_request(&job)));

        self.restrict_to_operable(&account, job.stage.iter_mut().map(|stage| &mut stage.on).collect())
            .await?;

        // A repeated request gets its job even if its artifacts have been deleted since.
        let earlier = self.earlier_request(&account, key.as_ref()).await?;
        if earlier.is_none() {
            self.check_artifacts(&account, &job).await?;
        }

        // `Plan` asks the driver what the job would do, without starting it.
        let request = if dry_run {
            Request::Plan(job)
        } else {
            // The driver fills in `former`, the job that this key has started before.
            Request::Submit(Submission {
                author: account.name,
                job,
                key,
                former: None,
                follows,
            })
        };
        let answer = self.ask_driver(|reply| DriverMessage::Request(request, reply)).await?;
        Ok((answer, earlier.is_some()))
    }
}

/// Parses the number of a job in a path. Text that is not a number causes status 404.
pub(crate) fn parse_job_id(text: &str) -> Result<JobId, Problem> {
    text.parse()
        .map_err(|_| Problem::new(404, "not found", format!("`{text}` is not the number of a job")))
}
