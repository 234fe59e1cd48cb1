//! The API routes that change single parts of a schedule, and that export its work.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::model::duration;
use hearsay_control::template::withheld::Withhold;
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::AppState;
use crate::api::jobs::DryRunQuery;
use crate::service::access::Account;
use crate::service::schedules::check::invalid;
use crate::service::schedules::edit::ScheduleEdit;
use crate::service::schedules::view::ScheduleDetails;

/// `PATCH /api/schedules/{name}`
pub(super) async fn edit(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    Body(edit): Body<ScheduleEdit>,
) -> Result<Json<ScheduleDetails>, Problem> {
    if edit.stage.is_some() && edit.on.is_none() {
        return Err(invalid("on", "`stage` belongs to `on`, which is missing"));
    }
    Arc::clone(&app)
        .change_schedules(async move { app.edit_schedule(&account, &name, edit, dry_run).await })
        .await
        .map(Json)
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ExportQuery {
    /// True if only secrets are withheld, and not every value that may be one.
    with_values: bool,
}

/// `GET /api/schedules/{name}/export`
pub(super) async fn export(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Parameters(ExportQuery { with_values }): Parameters<ExportQuery>,
) -> Result<Json<Value>, Problem> {
    let (role, scope) = if with_values {
        (Role::Admin, Withhold::Secrets)
    } else {
        (Role::Operator, Withhold::Hidden)
    };
    let schedule = app.check_schedule(&account, &name, role).await?;

    let work = app.read_schedule_work(&schedule).await?;
    let id = schedule.id;
    let mut export = app
        .read(move |store| Ok(work.export(scope, &|value| store.fingerprint_in_schedule(&id, value))))
        .await?;

    let (cron, zone) = schedule.timing.map(|timing| (timing.cron, timing.zone)).unzip();
    export["name"] = json!(schedule.name);
    export["cron"] = json!(cron);
    export["zone"] = json!(zone);
    export["catch_up"] = json!(schedule.catch_up.map(duration::format));
    Ok(Json(export))
}
