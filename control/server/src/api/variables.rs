//! The API routes for the variables of hosts. Only the operators of a host may read them, since they can be secret.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::model::inventory::{DEPTH_MAX, Variables};
#[cfg(test)]
use hearsay_control::schema::Object;
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::Deserialize;

use super::AppState;
use crate::driver::DriverMessage;
use crate::driver::variables::VariablesRequest;
use crate::service::access::Account;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct VariablesQuery {
    /// Name of the only host to list.
    host: Option<String>,
}

/// `GET /api/variables`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(VariablesQuery { host: only }): Parameters<VariablesQuery>,
) -> Result<Json<BTreeMap<String, Option<Variables>>>, Problem> {
    let variables = app.read(move |store| {
        let mut hosts = store.hosts()?;
        hosts.retain(|host| only.as_ref().is_none_or(|only| host.name == *only));
        hosts.retain(|host| account.require_role(Role::Operator, &host.cluster).is_ok());
        hosts
            .iter()
            .map(|host| Ok((host.name.clone(), store.variables_of(&host.name)?)))
            .collect()
    });
    variables.await.map(Json)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(super) struct NewVariables {
    /// All variables of the host, by name. A text in them may be a template.
    #[cfg_attr(test, schemars(with = "Object"))]
    variables: Variables,
}

/// `PUT /api/hosts/{name}/variables`
pub(super) async fn set(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Body(NewVariables { variables }): Body<NewVariables>,
) -> Result<StatusCode, Problem> {
    let host = app.check_host(&account, &name, Role::Operator).await?;
    if !variables.values().all(|variable| variable.depth() <= DEPTH_MAX) {
        let detail = format!("a value is nested more than {DEPTH_MAX} levels deep: flatten it");
        return Err(Problem::new(400, "not valid", detail).at("variables"));
    }

    let request = VariablesRequest { who: account.name, host, variables };
    app.ask_driver(|reply| DriverMessage::Variables(request, reply)).await?;
    Ok(StatusCode::NO_CONTENT)
}
