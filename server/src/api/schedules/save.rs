//! The API route that adds or replaces a schedule. A schedule's *work* is a saved job, patch or sync, which the control
//! server runs on request or at the times of a cron expression. A patch upgrades installed packages, and a sync
//! installs the latest version of some software on the hosts that lag.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use control::model::account::Role;
use control::model::patch::NewPatch;
use control::model::spec::JobSpec;
use control::model::text;
use control::schedules::{Calendar as _, Progress};
use gossip_node::http::{Body, Parameters, Problem};
use serde::Deserialize;

use super::require_schedule_role;
use super::view::ScheduleDetails;
use crate::api::access::Account;
use crate::api::{App, AppState, internal_error};
use crate::clock::wall_time;
use crate::schedules::{CronCalendar, Schedule, ScheduleNote, ScheduledWork, SyncOptions, Timing};
use crate::secret;
use crate::store::Store;
use crate::store::schedules::ScheduleChange;

/// The largest number of schedules on a server.
const SCHEDULES_MAX: u64 = 1000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewSchedule {
    name: String,
    cron: Option<String>,
    zone: Option<String>,
    job: Option<JobSpec>,
    patch: Option<Box<NewPatch>>,
    sync: Option<SyncOptions>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SaveScheduleQuery {
    replace: bool,
    dry_run: bool,
}

/// `POST /api/schedules`
pub(super) async fn add(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(options): Parameters<SaveScheduleQuery>,
    Body(new): Body<NewSchedule>,
) -> Result<(StatusCode, Json<ScheduleDetails>), Problem> {
    account.require_role_somewhere(Role::Operator)?;
    let (name, timing, work) = new.validate()?;
    Arc::clone(&app)
        .change_schedules(async move { app.add_schedule(account, name, timing, work, options).await })
        .await
}

fn invalid(field: &str, detail: impl Into<String>) -> Problem {
    Problem::new(400, "not valid", detail.into()).at(field)
}

impl NewSchedule {
    /// Validates the request, and returns the schedule's name, its times if it has any, and its work.
    fn validate(self) -> Result<(String, Option<Timing>, ScheduledWork), Problem> {
        let Self { name, cron, zone, job, patch, sync } = self;
        text::check_name("the schedule", &name).map_err(|detail| invalid("name", detail))?;

        let timing = match (cron, zone) {
            (None, None) => None,
            (Some(cron), Some(zone)) => Some(check_timing(&cron, &zone)?),
            (Some(_), None) => return Err(invalid("zone", "`cron` needs `zone`, such as Europe/Berlin or UTC")),
            (None, Some(_)) => return Err(invalid("cron", "`zone` belongs to `cron`, which is missing")),
        };

        let work = match (job, patch, sync) {
            (Some(mut spec), None, None) => {
                if spec.job.name.is_empty() {
                    spec.job.name.clone_from(&name);
                }
                ScheduledWork::Job(spec)
            }
            (None, Some(patch), None) => ScheduledWork::Patch(patch),
            (None, None, Some(sync)) => ScheduledWork::Sync(sync),
            _ => {
                return Err(invalid(
                    "job",
                    "a schedule needs exactly one of `job`, `patch` and `sync`",
                ));
            }
        };

        Ok((name, timing, work))
    }
}

/// Validates a cron expression and its time zone, and returns both in their normal form.
fn check_timing(cron: &str, zone: &str) -> Result<Timing, Problem> {
    let calendar = CronCalendar::new(cron, zone)?;
    if calendar.after(wall_time()).is_none() {
        return Err(invalid(
            "cron",
            format!("the cron expression {cron:?} is never due: check its day and month"),
        ));
    }
    Ok(Timing {
        cron: Vec::from_iter(cron.split_whitespace()).join(" "),
        zone: calendar.zone_name().to_owned(),
    })
}

impl App {
    /// Saves a schedule, unless this is a dry run. The caller must hold the scheduler's lock.
    async fn add_schedule(
        self: &Arc<Self>,
        account: Account,
        name: String,
        timing: Option<Timing>,
        work: ScheduledWork,
        SaveScheduleQuery { replace, dry_run }: SaveScheduleQuery,
    ) -> Result<(StatusCode, Json<ScheduleDetails>), Problem> {
        let old = self.check_schedule_name(&account, &name, replace).await?;

        // Hold this lock, so that no artifact is deleted between its check and the saving of the schedule that keeps
        // it.
        let _catalogue = self.artifacts.catalogue_lock.lock().await;
        let clusters = work.clusters(self, &account).await?;
        // Without an idempotency key, `submit` is a dry run that only validates the work.
        let warning = match work.clone().submit(self, account.clone(), None).await {
            Ok(_) => None,
            // A conflict such as an absent host (409), or a full queue (429), causes only a warning, because it may be
            // over by the first run.
            Err(problem) if [409, 429].contains(&problem.status) => Some(problem.detail),
            Err(problem) => return Err(problem),
        };

        let removed = || Problem::new(403, "not allowed", "the account was removed");
        // The account's creation time tells the owner from a later account with the same name.
        let owner_since = self.account_created_at(&account.name).await?.ok_or_else(removed)?;
        let now = wall_time();
        let id = match &old {
            Some(old) => old.id.clone(),
            None => secret::encode(&secret::generate().map_err(internal_error)?),
        };
        let mut schedule = Schedule {
            name,
            id,
            kind: work.kind(),
            owner: account.name.clone(),
            owner_since,
            clusters,
            paused: timing.is_some() && old.as_ref().is_some_and(|old| old.paused),
            timing,
            saved_at: now,
            progress: old.as_ref().map_or_else(Progress::default, |old| old.progress.clone()),
        };
        // With new times, the due times before this moment are skipped without being reported.
        if old.as_ref().is_none_or(|old| old.timing != schedule.timing) {
            schedule.progress.begin(now);
        }

        if !dry_run {
            let what = if old.is_some() {
                "schedule.changed"
            } else {
                "schedule.added"
            };
            let when = schedule.timing.as_ref().map_or("on request".to_owned(), |timing| {
                format!("at {} in {}", timing.cron, timing.zone)
            });
            let note = ScheduleNote::new(&account.name, what, format!("runs {when} as {}", account.name));
            self.save_schedule(&schedule, ScheduleChange::Work(work.clone()), vec![note])
                .await?;
        }

        let mut details = ScheduleDetails::read(self, &account, schedule, work).await?;
        details.warning = warning;
        let status = if dry_run || old.is_some() {
            StatusCode::OK
        } else {
            StatusCode::CREATED
        };
        Ok((status, Json(details)))
    }

    /// Checks that the account may save a schedule under this name, and that the server has room for it. Returns the
    /// existing schedule that would be replaced, if any.
    async fn check_schedule_name(
        self: &Arc<Self>,
        account: &Account,
        name: &str,
        replace: bool,
    ) -> Result<Option<Schedule>, Problem> {
        let conflict = |detail| Err(Problem::new(409, "conflict", detail));
        match self.read_schedule(name).await? {
            None if self.read(Store::schedule_count).await? >= SCHEDULES_MAX => conflict(format!(
                "the server has {SCHEDULES_MAX} schedules, which is the limit: remove one"
            )),
            None => Ok(None),
            Some(old) if require_schedule_role(account, Role::Viewer, &old).is_err() => {
                conflict(format!("the name {name} is taken: choose another"))
            }
            Some(old) if replace => require_schedule_role(account, Role::Operator, &old).map(|()| Some(old)),
            Some(_) => conflict(format!(
                "there is a schedule {name} already: choose another name, or add --replace (`replace`)"
            )),
        }
    }
}
