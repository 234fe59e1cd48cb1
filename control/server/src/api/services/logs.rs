//! The API route that fetches the output of a service's members. It submits an ordinary job that runs `logs.sh` on
//! their hosts, so it works with agents of any version.

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use hearsay_control::model::account::Role;
use hearsay_control::model::select::Select;
use hearsay_control::services::MASKED_SERVICE_VARIABLE;
use hearsay_web::{Body, Parameters, Problem};
use serde::Deserialize;
use serde_json::json;

use super::{ServicePath, VisibleRows};
use crate::api::AppState;
use crate::api::jobs::{self, DryRunQuery};
use crate::service::access::Account;
use crate::service::internal_error;

/// The default number of lines to fetch.
const LINES_DEFAULT: u32 = 100;
/// The maximum number of lines that a request may ask for.
const LINES_MAX: u32 = 100_000;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServiceLogs"))]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceLogsRequest {
    /// Only the members on these hosts.
    on: Option<Select>,
    /// Number of lines of each member. Default: 100.
    #[cfg_attr(test, schemars(range(max = LINES_MAX)))]
    lines: Option<u32>,
    /// The job prints new output until it is cancelled, for a day at most.
    #[serde(default)]
    follow: bool,
}

/// `POST /api/services/{cluster}/{name}/logs`
pub(super) async fn fetch(
    State(app): AppState,
    Extension(account): Extension<Account>,
    name: ServicePath,
    headers: HeaderMap,
    Body(ServiceLogsRequest { on, lines, follow }): Body<ServiceLogsRequest>,
) -> Result<Response, Problem> {
    let rows = VisibleRows::read(&app, &account).await?;
    let service = rows.find_service(&name)?;
    account.require_role(Role::Operator, &service.cluster)?;

    let invalid = |field, detail: String| Problem::new(400, "not valid", detail).at(field);
    let lines = lines.unwrap_or(LINES_DEFAULT);
    if lines > LINES_MAX {
        return Err(invalid("lines", format!("it may be {LINES_MAX} at most")));
    }

    let members: BTreeSet<&String> = service.members.iter().map(|member| &member.host).collect();
    let member_hosts = rows
        .hosts
        .iter()
        .filter(|host| host.cluster == service.cluster && members.contains(&host.name));
    let on = on
        .map_or_else(|| "all".to_owned().try_into(), Ok)
        .map_err(internal_error)?;
    let ServicePath(_, name) = &name;
    let unfit = |_| {
        invalid(
            "on",
            format!("`{on}` does not fit the hosts of {name}: see `hearsay service status {name}`"),
        )
    };
    let hosts = on.choose(member_hosts).map_err(unfit)?;

    let command = json!([
        "bash",
        "-c",
        include_str!("logs.sh"),
        "bash",
        lines.to_string(),
        follow.to_string(),
        name
    ]);
    // `wait` is how long a task waits for its host. With `keep_going`, a failure on one host does not stop the others.
    let mut stage = json!({
        "on": hosts.join(","), "exec": { "command": command }, "wait": "2s",
        "timeout": if follow { "1d" } else { "1m" },
    });
    let recipe = &service.version().recipe;
    if !recipe.secrets.is_empty() || recipe.env_file.is_some() {
        stage["exec"]["env"] = json!({ MASKED_SERVICE_VARIABLE: name });
    }

    let job = json!({ "name": format!("service logs {name}"), "keep_going": true, "stage": [stage] });
    let job = serde_json::from_value(job).map_err(internal_error)?;

    // Submit it as if the client had sent it to `POST /api/jobs`.
    jobs::submit(
        State(app),
        Extension(account),
        Parameters(DryRunQuery { dry_run: false }),
        headers,
        Body(job),
    )
    .await
}
