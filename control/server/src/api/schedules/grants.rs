//! The API routes that allow an account to run a schedule, and that take this right away. Such an account needs no
//! role, and gains nothing but the runs of that schedule and their output.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use hearsay_control::model::account::Role;
use hearsay_control::model::text;
use hearsay_web::Problem;

use crate::api::AppState;
use crate::schedules::ScheduleNote;
use crate::service::access::Account;
use crate::store::schedules::ScheduleChange;

/// The names of the schedule and of the grantee.
type GranteePath = Result<Path<(String, String)>, PathRejection>;

/// `PUT` and `DELETE /api/schedules/{name}/grants/{account}`
pub(super) async fn set(
    State(app): AppState,
    Extension(account): Extension<Account>,
    path: GranteePath,
    is_allowed: bool,
) -> Result<StatusCode, Problem> {
    let Path((name, grantee)) = path.map_err(|error| Problem::new(400, "not valid", error.body_text()))?;
    let grantee = text::clean(&grantee, text::NAME_MAX + 1);

    let change = Arc::clone(&app).change_schedules(async move {
        let schedule = app.check_schedule(&account, &name, Role::Admin).await?;
        // Like a role, a grant could let somebody who has stolen a program's token keep their access.
        account.require_login()?;

        if app.account_created_at(&grantee).await?.is_none() {
            let detail = format!("there is no account {grantee}: `hearsay account ls` lists them");
            return Err(Problem::new(404, "not found", detail));
        }
        let was_allowed = app
            .read(move |store| store.grantees_of_schedule(&name))
            .await?
            .contains(&grantee);

        let (what, detail, change) = match (was_allowed, is_allowed) {
            (true, true) => return Ok(()),
            (false, false) => {
                let detail = format!(
                    "{grantee} is no grantee of {}. An operator may run it by that role: see `hearsay account ls`",
                    schedule.name
                );
                return Err(Problem::new(404, "not found", detail));
            }
            (false, true) => (
                "schedule.allowed",
                format!("{grantee} may run it"),
                ScheduleChange::AddGrantee(grantee),
            ),
            (true, false) => (
                "schedule.denied",
                format!("{grantee} is no longer a grantee"),
                ScheduleChange::RemoveGrantee(grantee),
            ),
        };
        let note = ScheduleNote::new(&account.name, what, detail);
        app.save_schedule(&schedule, change, vec![note]).await
    });
    change.await.map(|()| StatusCode::NO_CONTENT)
}
