//! The API route that adds or replaces a schedule. A schedule's *work* is a saved job, patch or sync, which the control
//! server runs on request or at the times of a cron expression. A patch upgrades installed packages, and a sync
//! installs the latest version of some software on the hosts that lag.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::model::{duration, text};
use hearsay_control::schedules::{Calendar as _, Progress};
use hearsay_control::template::{JobTemplate, Values};
use hearsay_web::{Body, Parameters, Problem};
use serde::Deserialize;
use serde_json::Value;
use tokio::task::spawn_blocking;

use super::edit::FieldChange;
use super::require_schedule_role;
use super::targets::Inventory;
use super::view::ScheduleDetails;
use crate::api::access::Account;
use crate::api::{App, AppState, internal_error};
use crate::clock::wall_time;
use crate::schedules::{CronCalendar, SavedWork, Schedule, ScheduleNote, Timing, WorkFields};
use crate::secret;
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::schedules::ScheduleChange;

/// The longest delay with which a schedule may start a missed run. The history must still have any restore in that
/// time.
const CATCH_UP_MAX: Duration = Duration::from_hours(31 * 24);

/// The largest number of schedules on a server.
const SCHEDULES_MAX: u64 = 1000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewSchedule {
    name: String,
    /// Without this key, the replacement of a schedule keeps its times. `null` removes them.
    #[serde(default)]
    cron: FieldChange<String>,
    zone: Option<String>,
    #[serde(default, with = "duration::option")]
    catch_up: Option<Duration>,
    job: Option<Value>,
    patch: Option<Value>,
    sync: Option<Value>,
    #[serde(default)]
    values: Values,
}

/// A [`NewSchedule`] that has been parsed and checked, as far as that needs no database.
struct ValidSchedule {
    name: String,
    timing: Option<Timing>,
    /// True if the schedule gets the times of the one that it replaces.
    keeps_times: bool,
    catch_up: Option<Duration>,
    work: SavedWork,
}

/// The result of checking work against the present hosts and rights.
pub(super) struct CheckedWork {
    /// The clusters of all hosts that the work can select.
    pub(super) clusters: BTreeSet<String>,
    /// The reason why a run would be refused now, if that may pass.
    pub(super) warning: Option<String>,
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
    // Checking the values of many parameters against their patterns would delay all other requests.
    let new = spawn_blocking(|| new.validate()).await.map_err(internal_error)??;
    Arc::clone(&app)
        .change_schedules(async move { add_schedule(&app, account, new, options).await })
        .await
}

pub(super) fn invalid(field: &str, detail: impl std::fmt::Display) -> Problem {
    Problem::new(400, "not valid", format_args!("{detail:#}")).at(field)
}

impl NewSchedule {
    fn validate(self) -> Result<ValidSchedule, Problem> {
        let Self {
            name,
            cron,
            zone,
            catch_up,
            job,
            patch,
            sync,
            values,
        } = self;
        text::check_name("the schedule", &name).map_err(|detail| invalid("name", detail))?;

        let keeps_times = matches!(cron, FieldChange::Keep);
        let cron = if let FieldChange::Set(cron) = &cron {
            Some(cron.as_str())
        } else {
            None
        };
        let timing = parse_timing(cron, zone.as_deref())?;
        let work = WorkFields { job, patch, sync, values }.parse(&name)?;
        check_catch_up(timing.as_ref(), catch_up)?;
        Ok(ValidSchedule { name, timing, keeps_times, catch_up, work })
    }
}

pub(super) fn check_catch_up(timing: Option<&Timing>, catch_up: Option<Duration>) -> Result<(), Problem> {
    match catch_up {
        Some(_) if timing.is_none() => Err(invalid("catch_up", "`catch_up` belongs to `cron`, which is missing")),
        Some(delay) if delay.is_zero() || delay > CATCH_UP_MAX => Err(invalid(
            "catch_up",
            "`catch_up` is a delay of up to 31 days, such as 2h",
        )),
        _ => Ok(()),
    }
}

/// Fails if a schedule has times, but a parameter that only somebody who asks for a run could give a value.
pub(super) fn check_runs_unattended(timing: Option<&Timing>, work: &SavedWork) -> Result<(), Problem> {
    let template = work.template().filter(|_| timing.is_some());
    match template.and_then(|(template, saved)| template.missing(saved).next()) {
        Some(name) => Err(invalid(
            &format!("values.{name}"),
            format!("`{name}` is required, and a timed run has nobody to ask: add --param {name}=VALUE"),
        )),
        None => Ok(()),
    }
}

/// Fails if a replacement leaves out a saved value, so that runs would take the default, which may name more hosts.
fn refuse_return_to_default(old: &SavedWork, new: &SavedWork) -> Result<(), Problem> {
    let (Some((_, old_values)), Some((template, values))) = (old.template(), new.template()) else {
        return Ok(());
    };

    let takes_default = |name: &&String| !values.contains_key(*name) && template.own_value(name, values).is_some();
    match old_values.keys().find(takes_default) {
        Some(name) => Err(invalid(
            &format!("values.{name}"),
            format!(
                "`{name}` has a saved value, and would get its default: give one with --param {name}=VALUE, or keep \
                 it with `hearsay schedule edit --job`"
            ),
        )),
        None => Ok(()),
    }
}

/// Validates a cron expression and its time zone, and returns both in their normal form.
pub(super) fn parse_timing(cron: Option<&str>, zone: Option<&str>) -> Result<Option<Timing>, Problem> {
    let (cron, zone) = match (cron, zone) {
        (None, None) => return Ok(None),
        (Some(cron), Some(zone)) => (cron, zone),
        (Some(_), None) => return Err(invalid("zone", "`cron` needs `zone`, such as Europe/Berlin or UTC")),
        (None, Some(_)) => return Err(invalid("cron", "`zone` belongs to `cron`, which is missing")),
    };

    let calendar = CronCalendar::new(cron, zone)?;
    if calendar.after(wall_time()).is_none() {
        return Err(invalid(
            "cron",
            format!("the cron expression {cron:?} is never due: check its day and month"),
        ));
    }
    Ok(Some(Timing {
        cron: Vec::from_iter(cron.split_whitespace()).join(" "),
        zone: calendar.zone_name().to_owned(),
    }))
}

/// Describes for the history when and as whom a schedule runs.
pub(super) fn describe_runs(schedule: &Schedule) -> String {
    let when = schedule.timing.as_ref().map_or("on request".to_owned(), |timing| {
        format!("at {} in {}", timing.cron, timing.zone)
    });
    let catch_up = schedule
        .catch_up
        .map(|delay| format!(", up to {} late", duration::format(delay)));
    format!("runs {when} as {}{}", schedule.owner, catch_up.unwrap_or_default())
}

impl App {
    /// Checks that `owner` could run the work now, also with each choice that selects hosts or a setting.
    pub(super) async fn check_work(
        self: &Arc<Self>,
        owner: &Account,
        work: &SavedWork,
    ) -> Result<CheckedWork, Problem> {
        // Each `ReadKind` has its own share of the database's connections.
        let inventory = self.read_in(ReadKind::List, Inventory::read).await?;
        let mut hosts = BTreeSet::new();
        let mut warning = None;

        // Any choice may be unfit for its place, for example in a line of shell.
        work.samples_of_choices(|_, _| true)
            .try_for_each(|sample| sample.map(drop))?;

        let varies =
            |template: &JobTemplate, name: &str| template.chooses_hosts(name) || template.chooses_setting(name);
        for sample in [work.sample()].into_iter().chain(work.samples_of_choices(varies)) {
            let sample = sample?;
            hosts.extend(inventory.select(owner, &sample)?.into_iter().flatten());

            // Without an idempotency key, `submit` is a dry run that only validates the work.
            match sample.submit(self, owner.clone(), None).await {
                Ok(_) => {}
                // A conflict such as an absent host (409), or a full queue (429), causes only a warning, because it may
                // be over by the first run.
                Err(problem) if [409, 429].contains(&problem.status) => warning = warning.or(Some(problem.detail)),
                Err(problem) => return Err(problem),
            }
        }

        Ok(CheckedWork { clusters: inventory.clusters_of(&hosts), warning })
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

/// Saves a schedule, unless this is a dry run. The caller must hold the scheduler's lock.
async fn add_schedule(
    app: &Arc<App>,
    account: Account,
    ValidSchedule { name, timing, keeps_times, catch_up, work }: ValidSchedule,
    SaveScheduleQuery { replace, dry_run }: SaveScheduleQuery,
) -> Result<(StatusCode, Json<ScheduleDetails>), Problem> {
    let mut old = app.check_schedule_name(&account, &name, replace).await?;
    let (timing, catch_up) = match &old {
        Some(old) if keeps_times => (old.timing.clone(), old.catch_up),
        _ => (timing, catch_up),
    };
    check_runs_unattended(timing.as_ref(), &work)?;
    // A replacement is also the repair of work that cannot be read.
    if let Some(old) = old.as_ref().filter(|old| old.takes_parameters)
        && let Ok(old_work) = app.read_schedule_work(old).await
    {
        refuse_return_to_default(&old_work, &work)?;
    }

    let requested_at = wall_time();
    if let Some(old) = old.as_mut().filter(|old| old.timing != timing && !dry_run) {
        // A time that has just become due would be lost with the old expression.
        app.run_if_due(old).await?;
    }

    // Hold this lock, so that no artifact is deleted between its check and the saving of the schedule that keeps
    // it.
    let _catalogue = app.artifacts.catalogue_lock.lock().await;
    let CheckedWork { clusters, warning } = app.check_work(&account, &work).await?;

    let removed = || Problem::new(403, "not allowed", "the account was removed");
    // The account's creation time tells the owner from a later account with the same name.
    let owner_since = app.account_created_at(&account.name).await?.ok_or_else(removed)?;
    let now = wall_time();
    let id = match &old {
        Some(old) => old.id.clone(),
        None => secret::encode(&secret::generate().map_err(internal_error)?),
    };
    let mut schedule = Schedule {
        name,
        id,
        kind: work.kind(),
        takes_parameters: work.template().is_some(),
        owner: account.name.clone(),
        owner_since,
        clusters,
        paused: timing.is_some() && old.as_ref().is_some_and(|old| old.paused),
        timing,
        catch_up,
        saved_at: now,
        progress: old.as_ref().map_or_else(Progress::default, |old| old.progress.clone()),
    };
    match &old {
        None => schedule.progress.begin(now),
        Some(old) if old.timing != schedule.timing => schedule.progress.change_calendar(requested_at),
        Some(_) => {}
    }

    if !dry_run {
        let what = if old.is_some() {
            "schedule.changed"
        } else {
            "schedule.added"
        };
        let note = ScheduleNote::new(&account.name, what, describe_runs(&schedule));
        app.save_schedule(&schedule, ScheduleChange::Work(work.clone()), vec![note])
            .await?;
    }

    let mut details = ScheduleDetails::read(app, &account, schedule, work).await?;
    details.warning = warning;
    let status = if dry_run || old.is_some() {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    Ok((status, Json(details)))
}
