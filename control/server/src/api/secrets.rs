//! The API routes for named secrets. No route returns a value.
//!
//! A secret is meant for some clusters. An operator of one of them may use it there, and an admin of all of them may
//! change it.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, put};
use axum::{Extension, Json};
use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::{secret, text};
use hearsay_web::{Body, Problem, Segment};
use serde::Deserialize;
use serde_json::Value;

use super::accounts::{check_clusters, warn_of_empty_clusters};
use super::{AppState, Routes, warnings};
use crate::clock::wall_time;
use crate::service::App;
use crate::service::access::Account;
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::secrets::{SecretChange, SecretRow};

/// The maximum number of clusters that a secret may name.
const CLUSTERS_MAX: usize = 100;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SecretValue"))]
#[serde(deny_unknown_fields)]
pub(super) struct NewSecretValue {
    /// Up to 64 KiB, without NUL, and not only blanks. It is stored as it is.
    // Any JSON is accepted at first, because serde's error for a value of another type would quote it.
    #[cfg_attr(test, schemars(with = "String", length(min = 1, max = secret::VALUE_BYTES_MAX)))]
    value: Value,
    /// `*` means all. Default: as before, or all for a new secret.
    #[cfg_attr(test, schemars(length(min = 1, max = CLUSTERS_MAX), inner(length(max = text::NAME_MAX))))]
    #[cfg_attr(test, schemars(inner(pattern(r"^(\*|[A-Za-z0-9][A-Za-z0-9_.-]*)$"))))]
    clusters: Option<BTreeSet<String>>,
}

pub(super) fn routes() -> Routes {
    vec![
        ("/api/secrets", get(list)),
        ("/api/secrets/{name}", put(set).delete(remove)),
    ]
}

/// `GET /api/secrets`
async fn list(State(app): AppState, Extension(account): Extension<Account>) -> Result<Json<Vec<SecretRow>>, Problem> {
    let mut secrets = app.read_in(ReadKind::List, Store::secrets).await?;
    secrets.retain(|row| may_use(&account, row));
    Ok(Json(secrets))
}

/// `PUT /api/secrets/{name}`
async fn set(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Body(NewSecretValue { value, clusters }): Body<NewSecretValue>,
) -> Result<(StatusCode, HeaderMap, Json<SecretRow>), Problem> {
    account.require_role_somewhere(Role::Admin)?;

    text::check_name("the secret", &name).map_err(|detail| invalid("name", detail))?;
    let Value::String(value) = value else {
        return Err(invalid("value", "the value needs quotes"));
    };
    secret::check_value(&value).map_err(|detail| invalid("value", detail))?;
    let clusters = clusters.map(normalise_clusters).transpose()?;

    let former_clusters = app.read_secret(&name).await?.map(|row| row.clusters);
    if let Some(former) = &former_clusters {
        require_admin(&account, former).map_err(|mut problem| {
            problem.detail =
                format!("the secret {name} exists, and is not only for your clusters: choose another name");
            problem
        })?;
    }

    let clusters = match clusters.or_else(|| former_clusters.clone()) {
        Some(clusters) => clusters,
        None if app.read(Store::clusters_with_hosts).await?.len() > 1 => {
            let detail = "there are several clusters: name those whose operators may read the secret with --cluster \
                          (`clusters`), or '*' for all";
            return Err(invalid("clusters", detail));
        }
        None => [ALL.to_owned()].into(),
    };
    require_admin(&account, &clusters).map_err(|mut problem| {
        problem.detail += ". Or name only your own clusters for the secret, with --cluster";
        problem
    })?;

    let mut headers = warn_of_empty_clusters(&app, &clusters).await?;
    if let Some(former) = &former_clusters {
        warn_of_services(&app, &mut headers, &name, former, &clusters).await?;
    }

    let status = if former_clusters.is_some() {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    let row = SecretRow {
        name,
        clusters,
        updated_at: wall_time(),
        updated_by: account.name.clone(),
        is_readable: true,
    };

    let change = SecretChange::Put { row: row.clone(), value };
    app.change_secret(account, change, former_clusters).await?;
    Ok((status, headers, Json(row)))
}

/// `DELETE /api/secrets/{name}`
async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<(StatusCode, HeaderMap), Problem> {
    let found = app.read_secret(&name).await?.filter(|row| may_use(&account, row));
    let Some(row) = found else {
        let shown = text::clean(&name, text::NAME_MAX);
        let detail = format!("there is no secret {shown}: `hearsay secret ls` lists the secrets");
        return Err(Problem::new(404, "not found", detail));
    };
    require_admin(&account, &row.clusters)?;

    let mut headers = HeaderMap::new();
    warn_of_services(&app, &mut headers, &name, &row.clusters, &BTreeSet::new()).await?;

    app.change_secret(account, SecretChange::Remove(name), Some(row.clusters))
        .await?;
    Ok((StatusCode::NO_CONTENT, headers))
}

/// Adds warnings about the services that use a secret whose clusters change from `old` to `new`. Their members keep
/// the value with which they have started, so a change would otherwise go unnoticed until their next operation.
async fn warn_of_services(
    app: &Arc<App>,
    headers: &mut HeaderMap,
    name: &str,
    old: &BTreeSet<String>,
    new: &BTreeSet<String>,
) -> Result<(), Problem> {
    let mut keeping = Vec::new();
    let mut losing = Vec::new();
    for service in app.read_in(ReadKind::List, Store::services).await? {
        let is_user = service.version().recipe.secrets.values().any(|used| used == name);
        if is_user && secret::covers(old, &service.cluster) {
            let group = if secret::covers(new, &service.cluster) {
                &mut keeping
            } else {
                &mut losing
            };
            group.push(format!("{} in {}", service.name, service.cluster));
        }
    }

    for (services, consequence) in [
        (keeping, "get the new value only with `hearsay service restart`"),
        (losing, "keep running, but cannot be started or changed without it"),
    ] {
        if !services.is_empty() {
            let services = services.join(", ");
            warnings::add(
                headers,
                &format!("the services that use the secret {name} {consequence}: {services}"),
            );
        }
    }
    Ok(())
}

/// Returns whether the account is an operator in one of the secret's clusters.
fn may_use(account: &Account, row: &SecretRow) -> bool {
    if row.clusters.contains(ALL) {
        return account.require_role_somewhere(Role::Operator).is_ok();
    }
    row.clusters
        .iter()
        .any(|cluster| account.require_role(Role::Operator, cluster).is_ok())
}

fn require_admin(account: &Account, clusters: &BTreeSet<String>) -> Result<(), Problem> {
    clusters
        .iter()
        .try_for_each(|cluster| account.require_role(Role::Admin, cluster))
}

/// Checks the clusters of a request. If they include all clusters, the result has only that entry.
fn normalise_clusters(mut clusters: BTreeSet<String>) -> Result<BTreeSet<String>, Problem> {
    if !(1..=CLUSTERS_MAX).contains(&clusters.len()) {
        let detail = format!("a secret has 1 to {CLUSTERS_MAX} clusters: write \"{ALL}\" for all");
        return Err(invalid("clusters", detail));
    }
    check_clusters(clusters.iter()).map_err(|problem| problem.at("clusters"))?;

    if clusters.contains(ALL) {
        clusters.retain(|cluster| cluster == ALL);
    }
    Ok(clusters)
}

fn invalid(field: &str, detail: impl Display) -> Problem {
    Problem::new(400, "not valid", format_args!("{detail:#}")).at(field)
}
