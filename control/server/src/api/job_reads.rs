//! The API routes that list, search and show jobs. A job is work that the control server runs on chosen hosts.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::model::job::{self, Job, JobId};
use hearsay_web::{Parameters, Problem, Segment};

use super::AppState;
use crate::schedules::Schedule;
use crate::service::access::Account;
use crate::service::job_search::SearchWords;
use crate::service::job_view::{JobListRow, JobView, combined_state};
use crate::service::jobs::parse_job_id;
use crate::service::resolved::LaterSuccesses;
use crate::service::{App, list_limit};
use crate::store::readers::ReadKind;
use crate::store::{self, JobFilter, Store};

/// The number of candidates that a search checks against the other filters with one query.
const CANDIDATES_PER_QUERY: u64 = 100;

/// `GET /api/jobs`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(filter): Parameters<JobFilter>,
) -> Result<Json<Vec<JobListRow>>, Problem> {
    let words = SearchWords::parse(filter.search.as_deref().unwrap_or_default())?;
    let schedules = match &filter.schedule {
        Some(name) => Some(vec![app.find_schedule(&account, name).await?.0]),
        // An account without any role sees no jobs but the runs of the schedules that it may run.
        None if account.require_role_somewhere(Role::Viewer).is_err() => {
            let name = account.name.clone();
            let read = move |store: &Store| {
                let names = store.schedules_of_grantee(&name)?;
                names
                    .iter()
                    .filter_map(|name| store.schedule(name).transpose())
                    .collect()
            };
            Some(app.read_in(ReadKind::List, read).await?)
        }
        None => None,
    };

    let search = JobSearch {
        app: Arc::clone(&app),
        account,
        filter,
        words,
        schedules,
    };
    // Reads of lists have their own share of the database connections.
    app.read_in(ReadKind::List, move |store| search.rows(store))
        .await
        .map(Json)
}

/// A request for a list of jobs.
struct JobSearch {
    app: Arc<App>,
    account: Account,
    filter: JobFilter,
    words: SearchWords,
    /// If it is set, the list has only the runs of these schedules.
    schedules: Option<Vec<Schedule>>,
}

impl JobSearch {
    fn rows(&self, store: &Store) -> store::Result<Vec<JobListRow>> {
        let mut successes = LaterSuccesses::new(store, &self.app.job_names);
        let lists_failures = self.filter.state == Some(job::State::Failed) && self.filter.batch.is_none();
        let row = |job: Job| {
            let host = self.filter.host.as_ref();
            let states = host.map(|host| store.task_states(job.id, host)).transpose()?;
            Ok(JobListRow {
                host_state: states.as_deref().map(combined_state),
                resolved: lists_failures.then(|| successes.resolve(&job)).transpose()?,
                origin: store.origin_of_job(job.id)?,
                job,
            })
        };
        self.jobs(store)?.into_iter().map(row).collect()
    }

    /// Returns the requested page of jobs, the newest first.
    fn jobs(&self, store: &Store) -> store::Result<Vec<Job>> {
        let limit = list_limit(self.filter.limit);
        let has_index = self.schedules.is_some() || !self.words.is_empty();
        if !has_index {
            return store.jobs(&self.filter, limit, &self.account.name);
        }

        let mut jobs = Vec::new();
        let mut below = self.filter.after.unwrap_or(JobId::MAX);
        while jobs.len() < limit as usize {
            let candidates = self.candidates(store, below)?;
            let Some(&oldest) = candidates.last() else { break };
            below = oldest;

            for job in store.jobs_among(&candidates, &self.filter)? {
                if jobs.len() < limit as usize && self.matches(store, &job)? && self.may_read(store, job.id)? {
                    jobs.push(job);
                }
            }
        }
        Ok(jobs)
    }

    /// Returns the next jobs with a number below `below` that may fit, the newest first.
    fn candidates(&self, store: &Store, below: JobId) -> store::Result<Vec<JobId>> {
        match (&self.schedules, self.filter.batch) {
            // A run belongs to no batch.
            (Some(_), Some(_)) => Ok(Vec::new()),
            (Some(schedules), None) => {
                // The next call begins below the oldest candidate. So of several schedules, only the one newest run is
                // taken, or else runs of another schedule could be passed over.
                let count = if schedules.len() == 1 { CANDIDATES_PER_QUERY } else { 1 };
                let mut newest = Vec::new();
                for schedule in schedules {
                    newest = newest.max(store.jobs_of_schedule(&schedule.id, below, count)?);
                }
                Ok(newest)
            }
            // The index of names leaves out the jobs of batches, which may be millions.
            (None, Some(batch)) => store.jobs_of_batch_below(batch, below, CANDIDATES_PER_QUERY),
            (None, None) => self.app.job_names.find(store, &self.words, below, CANDIDATES_PER_QUERY),
        }
    }

    /// Returns whether one of the candidates has the words of the search.
    fn matches(&self, store: &Store, job: &Job) -> store::Result<bool> {
        let is_from_index = self.schedules.is_none() && self.filter.batch.is_none();
        if is_from_index || self.words.match_all([&job.name]) {
            return Ok(true);
        }

        // The items of batches write no files, and a grantee must not learn the paths by guessing them.
        if self.filter.batch.is_some() || !store.sees_job(&self.account.name, job.id)? {
            return Ok(false);
        }
        let paths = store.written_paths(job.id..=job.id)?;
        Ok(self.words.match_all(paths.values().flatten().chain([&job.name])))
    }

    fn may_read(&self, store: &Store, job: JobId) -> store::Result<bool> {
        let name = &self.account.name;
        Ok(store.sees_job(name, job)? || (self.schedules.is_some() && store.is_grantee_of_job(name, job)?))
    }
}

/// `GET /api/jobs/{id}`
pub(super) async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<Json<JobView>, Problem> {
    let id = parse_job_id(&id)?;
    let visibility = app.check_job_output(&account, id).await?;
    app.job_view(id, visibility).await.map(Json)
}
