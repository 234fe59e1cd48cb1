//! Starts the runs of schedules that are due or requested, and saves their outcome.
//!
//! Before its work is submitted, a run is saved as a claim with an idempotency key. After a crash, that key shows
//! whether the job was created, so no run starts twice.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use hearsay_control::model::account::Role;
use hearsay_control::model::job::JobId;
use hearsay_control::model::text;
use hearsay_control::model::time::{Now, Time};
use hearsay_control::schedules::{CatchUp, Claim, Outcome, POLL_INTERVAL, RunRequest, Situation};
use hearsay_control::template::Values;
use hearsay_web::Problem;
use serde::Serialize;
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;
use tracing::warn;

use super::rights::require_schedule_role;
use super::targets::{Inventory, owner_removed, read_owner};
use super::values;
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::schedules::{SCHEDULE_STARTED, SavedWork, Schedule, ScheduleNote, ScheduledWork, WorkKind};
use crate::secret;
use crate::service::access::Account;
use crate::service::{App, internal_error};
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::schedules::ScheduleChange;

/// The maximum number of runs of one schedule that are at work or wait their turn.
const OPEN_RUNS_MAX: usize = 20;

/// The pause before the next poll after a failure of the database.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The maximum length of the reason for a skipped run, in bytes. A refusal may name a hundred hosts.
const REASON_BYTES_MAX: usize = 1000;

/// The delay after its due time from which the history says that a run has started late.
const LATE_DELAY: Duration = Duration::from_secs(2);

/// The longest time after the server's start for which a missed run waits for its hosts. An agent tries to connect at
/// least every 5 s.
const RECONNECT_TIME_MAX: Duration = Duration::from_secs(15);

/// The pause between two looks at the hosts that a missed run waits for.
const RECONNECT_POLL_INTERVAL: Duration = Duration::from_millis(250);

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
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct StartedRun {
    kind: WorkKind,
    /// The job of the run, which is also the number of its patch or update. It is null if no host of a sync is lagging.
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
    if is_due && app.waits_for_hosts(&schedule).await? {
        return Ok(Some(RECONNECT_POLL_INTERVAL));
    }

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

impl App {
    pub(crate) async fn read_schedule(self: &Arc<Self>, name: &str) -> Result<Option<Schedule>, Problem> {
        let name = name.to_owned();
        self.read(move |store| store.schedule(&name)).await
    }

    /// Returns whether a schedule that catches up should wait, because the server has just started and some hosts of
    /// its clusters have not connected again. A patch would be refused without them, or would leave them out.
    async fn waits_for_hosts(self: &Arc<Self>, schedule: &Schedule) -> Result<bool, Problem> {
        // The wait must leave some of a short delay for the run itself.
        let wait_max = schedule.catch_up.map(|delay| RECONNECT_TIME_MAX.min(delay / 2));
        if self.scheduler.started_at.elapsed() >= wait_max.unwrap_or_default() {
            return Ok(false);
        }

        let hosts = self.read(Store::hosts).await?;
        let connected = self.shared.connected.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(hosts.iter().any(|host| {
            let has_had_session = host.seen_at > host.enrolled_at;
            has_had_session && schedule.clusters.contains(&host.cluster) && !connected.contains(&host.name)
        }))
    }

    /// Reads the job, patch or sync that a schedule runs.
    pub(crate) async fn read_schedule_work(self: &Arc<Self>, schedule: &Schedule) -> Result<SavedWork, Problem> {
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

    /// Starts a run at the request of `caller`, with `requested` as the values of its parameters. If the idempotency
    /// key `key` already has a job, that job is returned instead.
    ///
    /// Behind open runs, the run becomes a pending job that follows them. So it is checked at once, and is stored like
    /// any job.
    pub(crate) async fn run_now(
        self: &Arc<Self>,
        mut schedule: Schedule,
        caller: &Account,
        requested: &Values,
        key: String,
    ) -> Result<StartedRun, Problem> {
        self.recover_claim(&mut schedule).await?;

        let kind = schedule.kind;
        let saved = self.read_schedule_work(&schedule).await?;
        // This comes first, or else a repeated key would tell a grantee whether it has guessed a fixed value.
        if require_schedule_role(caller, Role::Operator, &schedule).is_err() {
            values::refuse_fixed(&saved, requested)?;
        }
        if let Some(job) = self.earlier_run(&schedule, &saved, requested, &key).await? {
            return Ok(StartedRun { kind, job: Some(job), replayed: true });
        }

        let (owner, work) = self.prepare_run(&mut schedule, &saved, requested).await?;
        if !self.is_grantee(caller, &schedule).await? {
            // The run has the owner's rights, so check that the caller does not gain any rights through it.
            require_schedule_role(caller, Role::Operator, &schedule)?;
        }

        let request = RunRequest {
            account: caller.name.clone(),
            values: values::describe(&saved, requested),
        };
        let open = self.open_runs(&schedule).await?;
        check_turn(kind, &open)?;
        schedule.progress.request(&schedule.owner, key.clone(), request);
        self.save_schedule(&schedule, ScheduleChange::Progress, Vec::new())
            .await?;

        let submitted = work.submit(self, owner, Some(&key), open).await;
        self.settle_claim(&mut schedule, claim_outcome(&submitted)?).await?;
        submitted.map(|job| StartedRun { kind, job, replayed: false })
    }

    /// Returns the job of the run that already has the idempotency key `key`. Fails if that run had other values.
    async fn earlier_run(
        self: &Arc<Self>,
        schedule: &Schedule,
        saved: &SavedWork,
        requested: &Values,
        key: &str,
    ) -> Result<Option<JobId>, Problem> {
        let owned_schedule = schedule.clone();
        let key = key.to_owned();
        let found = self
            .read(move |store| store.run_with_key(&owned_schedule, &key))
            .await?;
        let Some(id) = found else { return Ok(None) };

        // After an edit, the same values may give another job, so the two cannot be compared.
        let job = self.read(move |store| store.job_row(id)).await?;
        let comparable = job.filter(|job| job.created_at >= schedule.saved_at);
        if let Some(job) = comparable.filter(|_| saved.template().is_some() || !requested.is_empty())
            && let ScheduledWork::Job(spec) = saved.render(requested)?
            && job.request_hash != Some(secret::hash_request(&spec))
        {
            let detail = format!("this key has started job {id} with other values: use a new key");
            return Err(Problem::new(409, "conflict", detail).at("Idempotency-Key"));
        }
        Ok(Some(id))
    }

    /// Handles the schedule's due times up to now, and starts the run of the latest one.
    pub(crate) async fn run_if_due(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(), Problem> {
        self.recover_claim(schedule).await?;
        let Some(calendar) = schedule.calendar()? else {
            return Ok(());
        };

        let (open, catch_up) = self.read_situation(schedule).await?;
        let situation = Situation {
            id: &schedule.id,
            owner: &schedule.owner,
            open,
            catch_up,
        };
        let now = Now {
            wall: wall_time(),
            steady: self.scheduler.started_at.elapsed(),
        };
        // This claims the due time that starts a run, if there is one, and returns the due times that are skipped.
        let skips = schedule.progress.poll(now, &calendar, situation);
        self.start_claimed(schedule, skips.into_iter().map(ScheduleNote::from).collect())
            .await
    }

    /// Starts the run of the last due time if that was refused, and the schedule may still catch up on it.
    pub(super) async fn run_if_refused(self: &Arc<Self>, schedule: &mut Schedule) -> Result<(), Problem> {
        if schedule.paused || schedule.catch_up.is_none() {
            return Ok(());
        }
        self.recover_claim(schedule).await?;

        let (open, catch_up) = self.read_situation(schedule).await?;
        let situation = Situation {
            id: &schedule.id,
            owner: &schedule.owner,
            open,
            catch_up,
        };
        schedule.progress.claim_refused(wall_time(), situation);
        self.start_claimed(schedule, Vec::new()).await
    }

    /// Saves the schedule's progress with `notes`, and then submits the work if a due time has been claimed.
    async fn start_claimed(self: &Arc<Self>, schedule: &mut Schedule, notes: Vec<ScheduleNote>) -> Result<(), Problem> {
        self.save_schedule(schedule, ScheduleChange::Progress, notes).await?;
        let Some(Claim { key, .. }) = schedule.progress.claim().cloned() else {
            return Ok(());
        };

        let prepared = match self.read_schedule_work(schedule).await {
            Ok(saved) => self.prepare_run(schedule, &saved, &Values::new()).await,
            Err(problem) => Err(problem),
        };
        let outcome = match prepared {
            Ok((owner, work)) => claim_outcome(&work.submit(self, owner, Some(&key), Vec::new()).await)?,
            Err(problem) => refused_outcome(&problem),
        };
        self.settle_claim(schedule, outcome).await
    }

    /// Returns the job of the schedule's oldest open run, and the limits within which it catches up on a missed run.
    async fn read_situation(
        self: &Arc<Self>,
        schedule: &Schedule,
    ) -> Result<(Option<JobId>, Option<CatchUp>), Problem> {
        let catch_up = match schedule.catch_up {
            Some(delay) => Some(CatchUp {
                delay,
                restored_at: self.read(Store::restored_at).await?,
            }),
            None => None,
        };
        Ok((self.open_runs(schedule).await?.first().copied(), catch_up))
    }

    /// Returns the owner's account with its current rights, and the request of a run with these values. Sets
    /// `schedule.clusters` to the clusters of the hosts that the work can select.
    async fn prepare_run(
        self: &Arc<Self>,
        schedule: &mut Schedule,
        saved: &SavedWork,
        requested: &Values,
    ) -> Result<(Account, ScheduledWork), Problem> {
        let owned_schedule = schedule.clone();
        let read = move |store: &Store| Ok((read_owner(store, &owned_schedule)?, Inventory::read(store)?));
        let (owner, inventory) = self.read_in(ReadKind::List, read).await?;
        let mut owner = owner.ok_or_else(|| owner_removed(schedule))?;
        owner.schedule_artifacts = saved.artifacts();

        // Checking the values of many parameters against their patterns would delay all other requests.
        let (template, values) = (saved.clone(), requested.clone());
        let work = tokio::task::spawn_blocking(move || template.render(&values)).await;
        let work = work.map_err(internal_error)??;
        let selected = inventory.select(&owner, &work)?;
        values::refuse_wider_hosts(&inventory, &owner, saved, requested, &selected)?;

        // A value that narrows the hosts of one run must not change who may see and edit the schedule.
        let mut hosts = inventory.possible_hosts(&owner, saved);
        hosts.extend(selected.into_iter().flatten());
        schedule.clusters = inventory.clusters_of(&hosts);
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
        self.settle_claim(schedule, outcome).await
    }

    /// Ends the schedule's claim with `outcome`, and saves that with an event about the start or the skip.
    async fn settle_claim(&self, schedule: &mut Schedule, outcome: Outcome) -> Result<(), Problem> {
        let started = match (&outcome, schedule.progress.claim()) {
            (&Outcome::Accepted(Some(job)), Some(claim)) => Some(started_note(job, claim, schedule)),
            _ => None,
        };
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

    /// Returns the jobs of the schedule's unfinished runs, the oldest first.
    pub(super) async fn open_runs(self: &Arc<Self>, schedule: &Schedule) -> Result<Vec<JobId>, Problem> {
        let schedule = schedule.clone();
        self.read(move |store| store.open_runs(&schedule)).await
    }
}

/// Fails unless a requested run can wait for the `open` ones. A patch or a sync cannot, because it is planned for the
/// state that the hosts have now.
fn check_turn(kind: WorkKind, open: &[JobId]) -> Result<(), Problem> {
    let detail = match open {
        [first, ..] if kind != WorkKind::Job => {
            format!("job {first} of an earlier run has not ended: try again after it")
        }
        [first, ..] if open.len() >= OPEN_RUNS_MAX => {
            format!("{OPEN_RUNS_MAX} runs have not ended, which is the limit: try again after job {first}")
        }
        _ => return Ok(()),
    };
    Err(Problem::new(409, "conflict", detail))
}

/// Returns the event about the start of a claimed run, which says who has asked for it, and with which values.
fn started_note(job: JobId, claim: &Claim, schedule: &Schedule) -> ScheduleNote {
    let is_late = |due: &Time| schedule.catch_up.is_some() && wall_time().since(*due) > LATE_DELAY;
    let detail = match (&claim.request, claim.due.filter(is_late)) {
        (Some(RunRequest { values, .. }), _) if !values.is_empty() => format!("started job {job} with {values}"),
        (_, Some(due)) => format!("started job {job} late, for the due time {due}"),
        _ => format!("started job {job}"),
    };

    let who = claim.request.as_ref().map_or("server", |request| &request.account);
    ScheduleNote {
        job: Some(job),
        ..ScheduleNote::new(who, SCHEDULE_STARTED, detail)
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
