//! The API routes that list, label, move and remove the control server's hosts, and the route that creates join tokens.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::anyhow;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use hearsay_control::engine::Request;
use hearsay_control::model::account::Role;
use hearsay_control::model::duration;
use hearsay_control::model::host::Host;
use hearsay_control::model::select::Select;
use hearsay_control::model::text;
#[cfg(test)]
use hearsay_control::schema::{DurationText, Name, omit_none};
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::Deserialize;

use super::AppState;
use super::login::NewToken;
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::secret;
use crate::service::access::Account;
use crate::service::hosts::HostView;
use crate::service::internal_error;
use crate::store::accounts::AccessChange;
use crate::store::{self, Store, Token, TokenPurpose};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct HostListQuery {
    /// Choice of hosts: `all`, names such as `web-*`, or `label=value`, joined by commas.
    on: Option<Select>,
    cluster: Option<String>,
    /// Name of the last host of the page before.
    after: Option<String>,
    /// Longest list. Default: all.
    limit: Option<usize>,
}

/// `GET /api/hosts`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(HostListQuery { on, cluster, after, limit }): Parameters<HostListQuery>,
) -> Result<Json<Vec<HostView>>, Problem> {
    let mut hosts = app.read(Store::hosts).await?;
    hosts.retain(|host| account.can_view(host) && cluster.as_ref().is_none_or(|cluster| host.cluster == *cluster));
    if let Some(on) = on {
        let chosen = on
            .choose(hosts.iter())
            .map_err(|detail| Problem::new(404, "no such host", format_args!("{detail:#}")).at("on"))?;
        let chosen = BTreeSet::from_iter(chosen);
        hosts.retain(|host| chosen.contains(&host.name));
    }

    hosts.retain(|host| after.as_ref().is_none_or(|after| host.name > *after));
    hosts.truncate(limit.unwrap_or(usize::MAX));
    Ok(Json(hosts.into_iter().map(|host| app.host_view(host)).collect()))
}

/// `GET /api/hosts/{name}`
pub(super) async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Json<HostView>, Problem> {
    Ok(Json(
        app.host_view(app.check_host(&account, &name, Role::Viewer).await?),
    ))
}

/// It needs either `labels` or `merge`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Labels", transform = omit_none))]
#[serde(deny_unknown_fields)]
pub(super) struct LabelsRequest {
    /// Replaces all labels.
    labels: Option<BTreeMap<String, String>>,
    /// Labels to set. null removes one, and the others stay.
    merge: Option<BTreeMap<String, Option<String>>>,
}

/// `PATCH /api/hosts/{name}`
pub(super) async fn set_labels(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(host): Segment,
    Body(LabelsRequest { labels, merge }): Body<LabelsRequest>,
) -> Result<Json<HostView>, Problem> {
    app.check_host(&account, &host, Role::Operator).await?;

    let who = account.name.clone();
    let name = host.clone();
    match (labels, merge) {
        (Some(labels), None) => {
            app.ask_driver(|reply| DriverMessage::Request(Request::Label { who, host, labels }, reply))
                .await?
        }
        (None, Some(changes)) => {
            app.ask_driver(|reply| DriverMessage::Request(Request::Relabel { who, host, changes }, reply))
                .await?
        }
        _ => return Err(Problem::new(400, "not valid", "send either `labels` or `merge`").at("labels")),
    };

    show(State(app), Extension(account), Segment(name)).await
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(super) struct MoveRequest {
    cluster: String,
}

/// `POST /api/hosts/{name}/move`
pub(super) async fn move_to_cluster(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Body(MoveRequest { cluster }): Body<MoveRequest>,
) -> Result<Json<HostView>, Problem> {
    let host = app.check_host(&account, &name, Role::Admin).await?;
    text::check_name("the cluster", &cluster)
        .map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at("cluster"))?;
    account.require_role(Role::Admin, &cluster)?;

    if host.cluster != cluster
        && let Some(detail) = app.read(move |store| obstacle_to_move(store, &host)).await?
    {
        return Err(Problem::new(409, "conflict", detail));
    }

    let request = Request::Move {
        who: account.name.clone(),
        host: name.clone(),
        cluster,
    };
    app.ask_driver(|reply| DriverMessage::Request(request, reply)).await?;
    show(State(app), Extension(account), Segment(name)).await
}

/// Returns the reason why a host cannot leave its cluster, if a service or an open batch of that cluster would lose it.
fn obstacle_to_move(store: &Store, Host { name, cluster, .. }: &Host) -> store::Result<Option<String>> {
    let services = store.services()?;
    let mut services = services.iter().filter(|service| service.cluster == *cluster);
    if let Some(service) = services.find(|service| service.members.iter().any(|member| member.host == *name)) {
        let remedy = "take it out with `hearsay service shrink` or `replace`, or remove the service";
        return Ok(Some(format!(
            "{name} has a member of the service {}: {remedy}",
            service.name
        )));
    }

    let (batches, _) = store.open_batches()?;
    let batch = batches
        .iter()
        .find(|saved| saved.batch.hosts.get(name) == Some(cluster));
    Ok(batch.map(|saved| {
        format!(
            "{name} works for batch {}: wait for its end, or cancel it",
            saved.batch.id
        )
    }))
}

/// `DELETE /api/hosts/{name}`
pub(super) async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(host): Segment,
) -> Result<StatusCode, Problem> {
    app.check_host(&account, &host, Role::Admin).await?;
    app.ask_driver(|reply| DriverMessage::Request(Request::Remove { who: account.name, host }, reply))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "JoinTokenWish"))]
#[serde(default, deny_unknown_fields)]
pub(super) struct NewJoinToken {
    /// The cluster that new hosts join. The default is the cluster of the host that the token replaces, or else
    /// `default`.
    #[cfg_attr(test, schemars(with = "Option<Name>"))]
    cluster: Option<String>,
    /// The number of machines that may enrol with the token.
    uses: u64,
    /// The time for which the token is valid.
    #[serde(with = "duration")]
    #[cfg_attr(test, schemars(with = "DurationText"))]
    valid: Duration,
    /// The only host name for which the token works. An existing host of this name is replaced.
    #[cfg_attr(test, schemars(with = "Option<Name>"))]
    host: Option<String>,
}

impl Default for NewJoinToken {
    fn default() -> Self {
        Self {
            cluster: None,
            uses: 1,
            valid: Duration::from_secs(3600),
            host: None,
        }
    }
}

/// `POST /api/join-tokens`
pub(super) async fn add_join_token(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Body(new): Body<NewJoinToken>,
) -> Result<(StatusCode, Json<NewToken>), Problem> {
    // A program's token may not create further tokens.
    account.require_login()?;

    let NewJoinToken { cluster, uses, valid, host } = new;
    let invalid = |field: &'static str| {
        move |error: anyhow::Error| Problem::new(400, "not valid", format_args!("{error:#}")).at(field)
    };
    if let Some(host) = &host {
        text::check_name("the host", host).map_err(invalid("host"))?;
    }
    if host.as_deref() == Some("all") {
        return Err(invalid("host")(anyhow!("`all` means all hosts: choose another name")));
    }
    if uses == 0 {
        return Err(invalid("uses")(anyhow!(
            "no machine could use the token: allow at least one"
        )));
    }

    let existing = app
        .read(Store::hosts)
        .await?
        .into_iter()
        .find(|existing| host.as_ref() == Some(&existing.name));
    let visible_cluster = existing
        .as_ref()
        .filter(|existing| account.can_view(existing))
        .map(|existing| existing.cluster.clone());
    let cluster = cluster
        .or(visible_cluster.clone())
        .unwrap_or_else(|| "default".to_owned());
    text::check_name("the cluster", &cluster).map_err(invalid("cluster"))?;
    account.require_role(Role::Admin, &cluster)?;

    // A token cannot replace a host of another cluster. That host's agent would restart with the token, be refused, and
    // stay down.
    if let Some(Host { name, .. }) = existing.filter(|existing| existing.cluster != cluster) {
        let detail = match visible_cluster {
            Some(own) => format!(
                "{name} is in the cluster {own}, so a token for {cluster} would be refused: `hearsay host move {name} \
                 --cluster {cluster}` moves it with its labels"
            ),
            None => format!("another cluster has a host {name}, so this token would be refused: choose another name"),
        };
        return Err(Problem::new(409, "conflict", detail).at("cluster"));
    }

    let bytes = secret::generate().map_err(internal_error)?;
    let hash = secret::hash(&secret::encode(&bytes));
    let expires_at = wall_time().after(valid);
    let token = Token {
        hash,
        purpose: TokenPurpose::Join { cluster, host, uses_left: uses },
        expires_at,
    };
    app.ask_driver(|reply| DriverMessage::Access(account.name, AccessChange::AddToken(token), reply))
        .await?;
    let response = NewToken {
        token: app.join_token(&bytes).to_string(),
        expires_at: expires_at.0,
    };
    Ok((StatusCode::CREATED, Json(response)))
}
