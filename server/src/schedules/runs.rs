//! Drives the progress of schedules: starts the runs that are due or asked for, and saves what became of them.

use std::sync::Arc;
use std::time::Duration;

use control::model::account::Role;
use control::model::job::JobId;
use control::model::text;
use control::model::time::{Now, Time};
use control::schedules::{Claim, Outcome, POLL_INTERVAL, Situation};
use gossip_node::http::Problem;
use serde::Serialize;
use tokio::sync::MutexGuard;
use tokio::time::timeout;
use tracing::warn;

use super::{Kind, Note, Schedule, Work};
use crate::api::App;
use crate::api::access::Account;
use crate::driver::{Message, wall};
use crate::store::Store;
use crate::store::readers::Lane;
use crate::store::schedules::Change;

/// Pause after a failure of the database.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Longest reason for a skip, in bytes. A refusal may name a hundred hosts.
const REASON_MAX: usize = 1000;

/// The response to a request for a run.
#[derive(Serialize)]
pub(crate) struct Started {
    kind: Kind,
    /// There is none if no host of a sync is lagging.
    job: Option<JobId>,
    replayed: bool,
}

/// Starts due runs for as long as the server runs.
pub(crate) async fn run(app: Arc<App>) {
    loop {
        let changed = app.scheduler.changed.notified();
        match poll_all(&app).await {
            Some(pause) => drop(timeout(pause, changed).await),
            None => changed.await,
        }
    }
}

/// Returns the time until the next poll. There is none while no schedule has due times.
async fn poll_all(app: &Arc<App>) -> Option<Duration> {
    let schedules = match app.read_in(Lane::List, Store::schedules).await {
        Ok(schedules) => schedules,
        Err(problem) => {
            warn!("cannot read the schedules: {}", problem.detail);
            return Some(RETRY_PAUSE);
        }
    };
    let mut wake_at = None;
    for schedule in schedules {
        let name = schedule.name.clone();
        let pause = poll(app, schedule).await.unwrap_or_else(|problem| {
            warn!(schedule = name, "cannot run the schedule: {}", problem.detail);
            Some(RETRY_PAUSE)
        });
        wake_at = wake_at.into_iter().chain(pause.map(|pause| app.scheduler.started.elapsed() + pause)).min();
    }
    wake_at.map(|at| at.saturating_sub(app.scheduler.started.elapsed()).min(POLL_INTERVAL))
}

async fn poll(app: &Arc<App>, mut schedule: Schedule) -> Result<Option<Duration>, Problem> {
    let calendar = schedule.calendar()?;
    let is_due = calendar.as_ref().is_some_and(|calendar| schedule.progress.is_due(wall(), calendar));
    if is_due || schedule.progress.claim().is_some() {
        let _held = app.scheduler.lock.lock().await;
        let Some(fresh) = app.schedule(&schedule.name).await? else { return Ok(None) };
        schedule = fresh;
        app.run_if_due(&mut schedule).await?;
    }
    Ok(calendar.map(|calendar| schedule.progress.poll_timeout(wall(), &calendar)))
}

/// The methods that change a schedule need the lock of the [`Scheduler`](super::Scheduler).
impl App {
    pub(crate) async fn schedule(self: &Arc<Self>, name: &str) -> Result<Option<Schedule>, Problem> {
        let name = name.to_owned();
        self.read(move |store| store.schedule(&name)).await
    }

    pub(crate) async fn work(self: &Arc<Self>, schedule: &Schedule) -> Result<Work, Problem> {
        let name = schedule.name.clone();
        let removed = || Problem::new(404, "not found", format!("the schedule {} was removed", schedule.name));
        self.read(move |store| store.work(&name)).await?.ok_or_else(removed)
    }

    /// Saves a change with its events.
    pub(crate) async fn save_schedule(
        &self,
        schedule: &Schedule,
        change: Change,
        notes: Vec<Note>,
    ) -> Result<(), Problem> {
        self.ask(|reply| Message::Schedule(Box::new((schedule.clone(), change)), notes, reply)).await.map(drop)
    }

    /// Starts a run for somebody who asks. `key` tells it from other runs.
    pub(crate) async fn run_now(
        self: &Arc<Self>,
        mut schedule: Schedule,
        caller: &Account,
        key: String,
    ) -> Result<Started, Problem> {
        self.recover_claim(&mut schedule).await?;
        let kind = schedule.kind;
        if let Some(job) = self.job_of_key(&schedule.owner, &key).await? {
            return Ok(Started { kind, job: Some(job), replayed: true });
        }
        let (owner, work) = self.select_hosts(&mut schedule).await?;
        // It runs with the owner's rights, which must not lend the caller any.
        schedule.clusters.iter().try_for_each(|cluster| caller.need(Role::Operator, cluster))?;
        let situation = Situation { id: &schedule.id, owner: &schedule.owner, open: self.open_run(&schedule).await? };
        schedule.progress.request(situation, key.clone()).map_err(|job| {
            Problem::new(409, "conflict", format!("job {job} of an earlier run has not ended: wait, or cancel it"))
        })?;
        self.save_schedule(&schedule, Change::Progress, Vec::new()).await?;
        let submitted = work.submit(self, owner, Some(&key)).await;
        self.settle_claim(&mut schedule, &caller.name, outcome(&submitted)?).await?;
        submitted.map(|job| Started { kind, job, replayed: false })
    }

    async fn run_if_due(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(), Problem> {
        self.recover_claim(schedule).await?;
        let Some(calendar) = schedule.calendar()? else { return Ok(()) };
        let situation = Situation { id: &schedule.id, owner: &schedule.owner, open: self.open_run(schedule).await? };
        let now = Now { wall: wall(), steady: self.scheduler.started.elapsed() };
        let skips = schedule.progress.poll(now, &calendar, situation);
        self.save_schedule(schedule, Change::Progress, skips.into_iter().map(Note::from).collect()).await?;
        let Some(Claim { key, .. }) = schedule.progress.claim().cloned() else { return Ok(()) };
        let outcome = match self.select_hosts(schedule).await {
            Ok((owner, work)) => outcome(&work.submit(self, owner, Some(&key)).await)?,
            Err(problem) => refused(&problem),
        };
        self.settle_claim(schedule, "server", outcome).await
    }

    /// Returns the owner with the present rights, and the work. Notes the clusters of the hosts that it selects.
    async fn select_hosts(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(Account, Work), Problem> {
        if self.account_since(&schedule.owner).await? != Some(schedule.owner_since) {
            let detail =
                format!("its owner {} was removed: take it over with `hearsay schedule add --replace`", schedule.owner);
            return Err(Problem::new(409, "conflict", detail));
        }
        let (owner, work) = (self.account_named(schedule.owner.clone()).await?, self.work(schedule).await?);
        // Without any role, the refusal would say that there is no host.
        owner.need_somewhere(Role::Operator)?;
        schedule.clusters = work.clusters(self, &owner).await?;
        Ok((owner, work))
    }

    pub(crate) async fn account_since(self: &Arc<Self>, name: &str) -> Result<Option<Time>, Problem> {
        let name = name.to_owned();
        self.read(move |store| Ok(store.accounts(Some(&name))?.first().map(|account| account.created_at))).await
    }

    /// Finds out what became of a run that a crash or a failure of the database has interrupted.
    async fn recover_claim(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(), Problem> {
        let Some(Claim { author, key, .. }) = schedule.progress.claim() else { return Ok(()) };
        let outcome = self.job_of_key(author, key).await?.map_or(Outcome::Lost, |job| Outcome::Accepted(Some(job)));
        self.settle_claim(schedule, "server", outcome).await
    }

    async fn settle_claim(&self, schedule: &mut Schedule, who: &str, outcome: Outcome) -> Result<(), Problem> {
        let job = if let Outcome::Accepted(job) = outcome { job } else { None };
        let started = job.map(|id| Note { job, ..Note::new(who, "schedule.started", format!("started job {id}")) });
        let skipped = schedule.progress.settle(wall(), outcome).map(Note::from);
        self.save_schedule(schedule, Change::Progress, started.into_iter().chain(skipped).collect()).await
    }

    async fn job_of_key(self: &Arc<Self>, author: &str, key: &str) -> Result<Option<JobId>, Problem> {
        let (author, key) = (author.to_owned(), key.to_owned());
        self.read(move |store| Ok(store.request(&author, &key)?.map(|(job, _)| job))).await
    }

    /// Returns the job of a run that has not ended.
    async fn open_run(self: &Arc<Self>, schedule: &Schedule) -> Result<Option<JobId>, Problem> {
        let schedule = schedule.clone();
        self.read(move |store| store.open_run(&schedule)).await
    }

    /// Refuses the retry of a schedule's job while another run of that schedule has not ended. No run starts for as
    /// long as the caller keeps the returned lock.
    pub(crate) async fn admit_retry(self: &Arc<Self>, job: JobId) -> Result<MutexGuard<'_, ()>, Problem> {
        let lock = self.scheduler.lock.lock().await;
        let Some(schedule) = self.read(move |store| store.schedule_of_job(job)).await? else { return Ok(lock) };

        // The engine has better words for a job that is open itself, or that has a retry already.
        let latest = self.read(move |store| store.latest_attempt(job)).await?;
        match self.open_run(&schedule).await? {
            Some(open) if open != latest => {
                let detail = format!("job {open} of the same schedule has not ended: wait, or cancel it");
                Err(Problem::new(409, "conflict", detail))
            }
            _ => Ok(lock),
        }
    }
}

/// Fails if it is unknown whether the work was saved. Its claim then stays for the next poll.
fn outcome(submitted: &Result<Option<JobId>, Problem>) -> Result<Outcome, Problem> {
    match submitted {
        Ok(job) => Ok(Outcome::Accepted(*job)),
        Err(problem) if problem.status >= 500 => Err(problem.clone()),
        Err(problem) => Ok(refused(problem)),
    }
}

fn refused(problem: &Problem) -> Outcome {
    Outcome::Refused(text::clean(&problem.detail, REASON_MAX))
}
