//! Starts the runs of schedules that are due or requested, and saves their outcome.
//!
//! Before its work is submitted, a run is saved as a *claim* with an idempotency key. After a crash, that key shows
//! whether the job was created, so no run starts twice. A schedule's *work* is the job, package upgrade (patch) or
//! `hearsay update sync` that it runs, and its `progress` is the state machine that tracks its due times and its claim.

use std::sync::Arc;
use std::time::{Duration, Instant};

use control::engine::Answer;
use control::model::account::Role;
use control::model::job::JobId;
use control::model::text;
use control::model::time::{Now, Time};
use control::schedules::{Claim, Outcome, POLL_INTERVAL, Situation};
use gossip_node::http::Problem;
use serde::Serialize;
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;
use tracing::warn;

use crate::api::App;
use crate::api::access::Account;
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::schedules::{SCHEDULE_RETRIED, SCHEDULE_STARTED, Schedule, ScheduleNote, ScheduledWork, WorkKind};
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::schedules::ScheduleChange;

/// The pause before the next poll after a failure of the database.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The maximum length of the reason for a skipped run, in bytes. A refusal may name a hundred hosts.
const REASON_BYTES_MAX: usize = 1000;

/// The state that the HTTP routes share with the task that starts due runs.
pub(crate) struct Scheduler {
    /// A lock that is held from reading a schedule until its change is saved.
    pub(crate) lock: Mutex<()>,
    /// Notifies the task that due times may have changed.
    pub(crate) changed: Notify,
    /// The time of the server's start, from which the steady clock counts.
    started_at: Instant,
}

impl Default for Scheduler {
    fn default() -> Self {
        Self {
            lock: Mutex::default(),
            changed: Notify::new(),
            started_at: Instant::now(),
        }
    }
}

/// The response to a request for a run.
#[derive(Serialize)]
pub(crate) struct StartedRun {
    kind: WorkKind,
    /// The job of the run. It is `None` if the schedule runs `hearsay update sync`, and no host needs the update.
    job: Option<JobId>,
    /// True if an earlier request with the same idempotency key had already started the job.
    replayed: bool,
}

/// Starts due runs for as long as the server runs.
pub(crate) async fn run_due(app: Arc<App>) {
    loop {
        let changed = app.scheduler.changed.notified();
        match poll_all(&app).await {
            Some(pause) => drop(timeout(pause, changed).await),
            None => changed.await,
        }
    }
}

/// Polls every schedule. Returns the time until the next poll, or `None` if no schedule has due times.
async fn poll_all(app: &Arc<App>) -> Option<Duration> {
    // `ReadKind::List` selects the share of the database connections that is set aside for reading lists.
    let schedules = match app.read_in(ReadKind::List, Store::schedules).await {
        Ok(schedules) => schedules,
        Err(problem) => {
            warn!("cannot read the schedules: {}", problem.detail);
            return Some(RETRY_DELAY);
        }
    };

    let mut wake_at = None;
    for schedule in schedules {
        let name = schedule.name.clone();
        let pause = poll_schedule(app, schedule).await.unwrap_or_else(|problem| {
            warn!(schedule = name, "cannot run the schedule: {}", problem.detail);
            Some(RETRY_DELAY)
        });
        let poll_at = pause.map(|pause| app.scheduler.started_at.elapsed() + pause);
        wake_at = wake_at.into_iter().chain(poll_at).min();
    }

    wake_at.map(|at| at.saturating_sub(app.scheduler.started_at.elapsed()).min(POLL_INTERVAL))
}

/// Starts the schedule's run if one is due. Returns the time until its next poll, or `None` if it has no due times.
async fn poll_schedule(app: &Arc<App>, mut schedule: Schedule) -> Result<Option<Duration>, Problem> {
    let calendar = schedule.calendar()?;
    let is_due = calendar
        .as_ref()
        .is_some_and(|calendar| schedule.progress.is_due(wall_time(), calendar));
    if is_due || schedule.progress.claim().is_some() {
        let _guard = app.scheduler.lock.lock().await;
        // Read the schedule again, because it may have changed before the lock was taken.
        let Some(fresh) = app.read_schedule(&schedule.name).await? else {
            return Ok(None);
        };
        schedule = fresh;
        app.run_if_due(&mut schedule).await?;
    }

    Ok(calendar.map(|calendar| schedule.progress.poll_timeout(wall_time(), &calendar)))
}

/// Callers of the methods that change a schedule must hold the lock of the [`Scheduler`].
impl App {
    pub(crate) async fn read_schedule(self: &Arc<Self>, name: &str) -> Result<Option<Schedule>, Problem> {
        let name = name.to_owned();
        self.read(move |store| store.schedule(&name)).await
    }

    /// Reads the job, patch or sync that a schedule runs.
    pub(crate) async fn read_schedule_work(self: &Arc<Self>, schedule: &Schedule) -> Result<ScheduledWork, Problem> {
        let name = schedule.name.clone();
        let removed = || Problem::new(404, "not found", format!("the schedule {} was removed", schedule.name));
        self.read(move |store| store.schedule_work(&name))
            .await?
            .ok_or_else(removed)
    }

    /// Saves a change of a schedule, together with the events in `notes`. The server's driver, which owns the writing
    /// connection to the database, does the saving.
    pub(crate) async fn save_schedule(
        &self,
        schedule: &Schedule,
        change: ScheduleChange,
        notes: Vec<ScheduleNote>,
    ) -> Result<(), Problem> {
        self.ask_driver(|reply| DriverMessage::Schedule(Box::new((schedule.clone(), change)), notes, reply))
            .await
            .map(drop)
    }

    /// Starts a run at the request of `caller`. If the idempotency key `key` already has a job, that job is returned
    /// instead.
    pub(crate) async fn run_now(
        self: &Arc<Self>,
        mut schedule: Schedule,
        caller: &Account,
        key: String,
    ) -> Result<StartedRun, Problem> {
        self.recover_claim(&mut schedule).await?;

        let kind = schedule.kind;
        if let Some(job) = self.job_of_key(&schedule.owner, &key).await? {
            return Ok(StartedRun { kind, job: Some(job), replayed: true });
        }

        let (owner, work) = self.select_hosts(&mut schedule).await?;
        // The run has the owner's rights, so check that the caller does not gain any rights through it.
        schedule
            .clusters
            .iter()
            .try_for_each(|cluster| caller.require_role(Role::Operator, cluster))?;

        let situation = Situation {
            id: &schedule.id,
            owner: &schedule.owner,
            open: self.open_run(&schedule).await?,
        };
        // This claims the run. It fails with the job of an earlier run that is still open.
        schedule.progress.request(situation, key.clone()).map_err(|job| {
            Problem::new(
                409,
                "conflict",
                format!("job {job} of an earlier run has not ended: wait, or cancel it"),
            )
        })?;
        self.save_schedule(&schedule, ScheduleChange::Progress, Vec::new())
            .await?;

        let submitted = work.submit(self, owner, Some(&key)).await;
        self.settle_claim(&mut schedule, &caller.name, claim_outcome(&submitted)?)
            .await?;
        submitted.map(|job| StartedRun { kind, job, replayed: false })
    }

    async fn run_if_due(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(), Problem> {
        self.recover_claim(schedule).await?;
        let Some(calendar) = schedule.calendar()? else {
            return Ok(());
        };

        let situation = Situation {
            id: &schedule.id,
            owner: &schedule.owner,
            open: self.open_run(schedule).await?,
        };
        let now = Now {
            wall: wall_time(),
            steady: self.scheduler.started_at.elapsed(),
        };
        // This claims the due time that starts a run, if there is one, and returns the due times that are skipped.
        let skips = schedule.progress.poll(now, &calendar, situation);
        self.save_schedule(
            schedule,
            ScheduleChange::Progress,
            skips.into_iter().map(ScheduleNote::from).collect(),
        )
        .await?;

        let Some(Claim { key, .. }) = schedule.progress.claim().cloned() else {
            return Ok(());
        };
        let outcome = match self.select_hosts(schedule).await {
            Ok((owner, work)) => claim_outcome(&work.submit(self, owner, Some(&key)).await)?,
            Err(problem) => refused_outcome(&problem),
        };
        self.settle_claim(schedule, "server", outcome).await
    }

    /// Returns the owner's account with its current rights, and the schedule's work. Sets `schedule.clusters` to the
    /// clusters of the hosts that the work selects.
    async fn select_hosts(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(Account, ScheduledWork), Problem> {
        if self.account_created_at(&schedule.owner).await? != Some(schedule.owner_since) {
            let detail = format!(
                "its owner {} was removed: take it over with `hearsay schedule add --replace`",
                schedule.owner
            );
            return Err(Problem::new(409, "conflict", detail));
        }

        let owner = self.account_named(schedule.owner.clone()).await?;
        let work = self.read_schedule_work(schedule).await?;
        // Check this first, because an owner without any role would get the misleading error that there is no host.
        owner.require_role_somewhere(Role::Operator)?;

        schedule.clusters = work.clusters(self, &owner).await?;
        Ok((owner, work))
    }

    /// Returns the creation time of an account, or `None` if the account does not exist.
    pub(crate) async fn account_created_at(self: &Arc<Self>, name: &str) -> Result<Option<Time>, Problem> {
        let name = name.to_owned();
        self.read(move |store| Ok(store.accounts(Some(&name))?.first().map(|account| account.created_at)))
            .await
    }

    /// Settles the claim of a run that a crash or a database failure has interrupted, by looking for a job with its
    /// key.
    async fn recover_claim(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(), Problem> {
        let Some(Claim { author, key, .. }) = schedule.progress.claim() else {
            return Ok(());
        };
        let outcome = self
            .job_of_key(author, key)
            .await?
            .map_or(Outcome::Lost, |job| Outcome::Accepted(Some(job)));
        self.settle_claim(schedule, "server", outcome).await
    }

    /// Ends the schedule's claim with `outcome`, and saves that with an event about the start or the skip.
    async fn settle_claim(&self, schedule: &mut Schedule, who: &str, outcome: Outcome) -> Result<(), Problem> {
        let job = if let Outcome::Accepted(job) = outcome {
            job
        } else {
            None
        };
        let started = job.map(|id| ScheduleNote {
            job,
            ..ScheduleNote::new(who, SCHEDULE_STARTED, format!("started job {id}"))
        });
        let skipped = schedule.progress.settle(wall_time(), outcome).map(ScheduleNote::from);
        self.save_schedule(
            schedule,
            ScheduleChange::Progress,
            started.into_iter().chain(skipped).collect(),
        )
        .await
    }

    /// Returns the job that `author` submitted with the idempotency key `key`, if there is one.
    async fn job_of_key(self: &Arc<Self>, author: &str, key: &str) -> Result<Option<JobId>, Problem> {
        let author = author.to_owned();
        let key = key.to_owned();
        self.read(move |store| Ok(store.job_by_request_key(&author, &key)?.map(|(job, _)| job)))
            .await
    }

    /// Returns the job of the schedule's unfinished run, if there is one.
    async fn open_run(self: &Arc<Self>, schedule: &Schedule) -> Result<Option<JobId>, Problem> {
        let schedule = schedule.clone();
        self.read(move |store| store.open_run(&schedule)).await
    }

    /// Retries a job. The retry of a schedule's job counts as a run, so it is refused while another run has not ended.
    pub(crate) async fn retry_job(self: &Arc<Self>, account: Account, job: JobId) -> Result<Answer, Problem> {
        let app = Arc::clone(self);
        let retry = async move {
            let schedule = app.read(move |store| store.schedule_of_job(job)).await?;
            if let Some(schedule) = &schedule {
                app.refuse_overlapping_retry(schedule, job).await?;
            }

            let who = account.name;
            let answer = app
                .ask_driver(|reply| DriverMessage::Retry(who.clone(), job, reply))
                .await?;

            if let (Some(schedule), &Answer::Job(retry)) = (schedule, &answer)
                && app.read(move |store| store.origin_of_job(retry)).await?.is_none()
            {
                let note = ScheduleNote {
                    job: Some(retry),
                    ..ScheduleNote::new(&who, SCHEDULE_RETRIED, format!("retried job {job} as job {retry}"))
                };
                app.save_schedule(&schedule, ScheduleChange::Progress, vec![note])
                    .await?;
            }
            Ok(answer)
        };
        Arc::clone(self).change_schedules(retry).await
    }

    async fn refuse_overlapping_retry(self: &Arc<Self>, schedule: &Schedule, job: JobId) -> Result<(), Problem> {
        // If the open run is this job itself or its retry, leave the refusal to the engine (the state machine that
        // decides about jobs), which has a more precise message.
        let latest = self.read(move |store| store.latest_attempt(job)).await?;
        match self.open_run(schedule).await? {
            Some(open) if open != latest => {
                let detail = format!("job {open} of the same schedule has not ended: wait, or cancel it");
                Err(Problem::new(409, "conflict", detail))
            }
            _ => Ok(()),
        }
    }
}

/// Converts the result of a submission into the outcome of a claim.
///
/// Fails after a server error, because it is then unknown whether the work was saved. The claim remains for the next
/// poll to settle.
fn claim_outcome(submitted: &Result<Option<JobId>, Problem>) -> Result<Outcome, Problem> {
    match submitted {
        Ok(job) => Ok(Outcome::Accepted(*job)),
        Err(problem) if problem.status >= 500 => Err(problem.clone()),
        Err(problem) => Ok(refused_outcome(problem)),
    }
}

fn refused_outcome(problem: &Problem) -> Outcome {
    Outcome::Refused(text::clean(&problem.detail, REASON_BYTES_MAX))
}
