//! The API routes that change single parts of a schedule, and that export its work.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::model::duration;
use hearsay_control::template::withheld::Withhold;
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use crate::api::jobs::DryRunQuery;
use crate::api::{AppState, SortedJson};
use crate::schedules::ExportedWork;
use crate::service::access::Account;
use crate::service::schedules::check::invalid;
use crate::service::schedules::edit::{EditedSchedule, ScheduleEdit};

/// `PATCH /api/schedules/{name}`
pub(super) async fn edit(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    Body(edit): Body<ScheduleEdit>,
) -> Result<Json<EditedSchedule>, Problem> {
    if edit.stage.is_some() && edit.on.is_none() {
        return Err(invalid("on", "`stage` belongs to `on`, which is missing"));
    }
    Arc::clone(&app)
        .change_schedules(async move { app.edit_schedule(&account, &name, edit, dry_run).await })
        .await
        .map(Json)
}

#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ExportQuery {
    /// Include the values of `env`, standard input and the content of files. It needs the role admin.
    with_values: bool,
}

/// A schedule in the form of a request. It has exactly one of `job`, `patch` and `sync`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ScheduleExport {
    name: String,
    cron: Option<String>,
    zone: Option<String>,
    catch_up: Option<String>,
    #[serde(flatten)]
    work: ExportedWork,
}

/// `GET /api/schedules/{name}/export`
pub(super) async fn export(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Parameters(ExportQuery { with_values }): Parameters<ExportQuery>,
) -> Result<SortedJson<ScheduleExport>, Problem> {
    let (role, scope) = if with_values {
        (Role::Admin, Withhold::Secrets)
    } else {
        (Role::Operator, Withhold::Hidden)
    };
    let schedule = app.check_schedule(&account, &name, role).await?;

    let work = app.read_schedule_work(&schedule).await?;
    let work = app.export_work(&schedule, work, scope).await?;

    let (cron, zone) = schedule.timing.map(|timing| (timing.cron, timing.zone)).unzip();
    let catch_up = schedule.catch_up.map(duration::format);
    Ok(SortedJson(ScheduleExport {
        name: schedule.name,
        cron,
        zone,
        catch_up,
        work,
    }))
}
