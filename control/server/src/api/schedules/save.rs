//! The API route that adds or replaces a schedule.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::model::duration;
use hearsay_control::model::text;
use hearsay_control::schedules::Progress;
#[cfg(test)]
use hearsay_control::schema::{DurationText, Name, ParameterValues, no_default};
use hearsay_control::template::Values;
use hearsay_web::{Body, Parameters, Problem};
use serde::Deserialize;
use serde_json::Value;
use tokio::task::spawn_blocking;

use crate::api::AppState;
use crate::clock::wall_time;
use crate::schedules::{SavedWork, Schedule, ScheduleNote, Timing, WorkFields};
use crate::secret;
use crate::service::access::Account;
use crate::service::schedules::check::{
    CheckedWork, check_catch_up, check_runs_unattended, describe_runs, invalid, parse_timing,
};
use crate::service::schedules::edit::FieldChange;
use crate::service::schedules::view::ScheduleDetails;
use crate::service::{App, internal_error};
use crate::store::schedules::ScheduleChange;

/// A request that saves a schedule. It has exactly one of `job`, `patch` and `sync`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewSchedule {
    #[cfg_attr(test, schemars(with = "Name"))]
    name: String,
    /// Without it the work runs only on request, except that a replacement keeps its times. Null removes them.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<String>", example = &"30 2 * * *"))]
    cron: FieldChange<String>,
    /// Required with `cron`.
    #[cfg_attr(test, schemars(example = &"Europe/Berlin"))]
    zone: Option<String>,
    /// A missed run still starts if it is at most this late. At most 31 days.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>", example = &"2h"))]
    catch_up: Option<Duration>,
    #[cfg_attr(test, schemars(with = "Option<crate::schedules::RequestedJob>"))]
    job: Option<Value>,
    #[cfg_attr(test, schemars(with = "Option<hearsay_control::model::patch::NewPatch>"))]
    patch: Option<Value>,
    #[cfg_attr(test, schemars(with = "Option<crate::schedules::SyncOptions>"))]
    sync: Option<Value>,
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "ParameterValues", transform = no_default))]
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

#[derive(Clone, Copy, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SaveScheduleQuery {
    /// Replace the schedule of this name, if there is one.
    replace: bool,
    /// Check it and show it, but save nothing.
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
