//! The API route that lists the components on hosts, with their health.

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::fleet::HostComponent;
use hearsay_control::model::select::Select;
use hearsay_web::{Parameters, Problem};
use serde::Deserialize;

use super::AppState;
use crate::service::access::Account;
use crate::service::components::choose_visible_hosts;
use crate::store::readers::ReadKind;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ComponentListQuery {
    /// Only these hosts.
    on: Option<Select>,
    /// Only this component.
    name: Option<String>,
}

/// `GET /api/components`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(ComponentListQuery { on, name }): Parameters<ComponentListQuery>,
) -> Result<Json<Vec<HostComponent>>, Problem> {
    // Reads of lists have their own share of the database connections, so that they do not delay lookups by key.
    let (hosts, mut rows) = app
        .read_in(ReadKind::List, |store| Ok((store.hosts()?, store.components()?)))
        .await?;
    let chosen = choose_visible_hosts(&account, &hosts, on.as_ref())?;
    rows.retain(|row| chosen.contains(&row.host) && name.as_ref().is_none_or(|name| row.component.name == *name));

    app.mark_absent_components(&mut rows);
    Ok(Json(rows))
}
