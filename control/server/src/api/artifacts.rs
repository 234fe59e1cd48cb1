//! The API routes that list, show and remove artifacts. `upload` has the route that adds one.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::model::digest::Digest;
use hearsay_web::{Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};
use tracing::info;

use super::AppState;
use crate::files::parts::{self, UploadProgress};
use crate::files::{disk_problem, run_blocking};
use crate::service::access::Account;
use crate::service::artifacts::uploader_filter;
use crate::service::jobs::parse_job_id;
use crate::service::list_limit;
use crate::store::Store;
use crate::store::artifacts::Artifact;
use crate::store::readers::ReadKind;

/// The state of an upload. The artifact can be used once `received` equals `size`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Upload"))]
pub(super) struct UploadStatus {
    pub(super) sha256: Digest,
    pub(super) size: u64,
    /// It equals `size` only if the artifact can be used.
    pub(super) received: u64,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ArtifactListQuery {
    /// The last name of the page before.
    #[cfg_attr(test, schemars(with = "Digest", default))]
    after: Option<Digest>,
    /// Default: 100. At most 1000 are returned.
    limit: Option<u64>,
}

/// Parses the SHA-256 that names an artifact in a path. Fails if the account is not an operator of any cluster.
pub(super) fn parse_artifact_name(account: &Account, text: &str) -> Result<Digest, Problem> {
    account.require_role_somewhere(Role::Operator)?;
    text.parse()
        .map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at("sha256"))
}

/// `GET /api/artifacts`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(page): Parameters<ArtifactListQuery>,
) -> Result<Json<Vec<Artifact>>, Problem> {
    account.require_role_somewhere(Role::Operator)?;

    let uploader = uploader_filter(&account);
    let limit = list_limit(page.limit);
    let read = move |store: &Store| {
        let mut rows = store.artifacts(uploader.as_deref(), page.after.as_ref(), limit)?;

        // An artifact that an update installs is labelled with that update's release.
        let only_standing = false;
        let own_updates = store
            .releases(only_standing)?
            .into_iter()
            .filter(|update| uploader.as_ref().is_none_or(|name| update.author == *name));
        let titles: BTreeMap<_, _> = own_updates
            .filter_map(|update| Some((update.release.artifact.clone()?, update.release.title())))
            .collect();
        for row in &mut rows {
            row.release = titles.get(&row.sha256).cloned();
        }

        Ok(rows)
    };

    // Reads of lists have their own share of the database connections.
    app.read_in(ReadKind::List, read).await.map(Json)
}

/// `GET /api/jobs/{id}/artifacts`
pub(super) async fn list_for_job(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<Json<Vec<Artifact>>, Problem> {
    let job = parse_job_id(&id)?;
    app.check_job(&account, job, Role::Operator).await?;
    app.read(move |store| store.artifacts_of_job(job)).await.map(Json)
}

/// `GET /api/artifacts/{sha256}`
pub(super) async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(text): Segment,
) -> Result<Json<UploadStatus>, Problem> {
    let sha256 = parse_artifact_name(&account, &text)?;
    if let Some(size) = app.usable_artifact_size(&account, &sha256).await? {
        return Ok(Json(UploadStatus { sha256, size, received: size }));
    }

    // The artifact is not complete, but the account may have uploaded a part of it.
    let path = app.artifacts.parts.path(&sha256, &account.name);
    let progress = run_blocking(move || Ok(parts::upload_progress(&path)))
        .await
        .map_err(|error| disk_problem(&error))?;
    let UploadProgress { size, received } = progress.ok_or_else(|| artifact_not_found(&account, &sha256))?;
    Ok(Json(UploadStatus { sha256, size, received }))
}

/// `DELETE /api/artifacts/{sha256}`
pub(super) async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(text): Segment,
) -> Result<StatusCode, Problem> {
    let sha256 = parse_artifact_name(&account, &text)?;

    // Discard a partial upload first. Claiming it fails while an upload of this file is running.
    let claim = app.claim_upload(&account, &sha256)?;
    let discard = move || {
        let had_part = claim.upload_progress().is_some();
        claim.discard()?;
        Ok(had_part)
    };
    let had_part = run_blocking(discard).await.map_err(|error| disk_problem(&error))?;

    let name = sha256.clone();
    let owner = uploader_filter(&account);
    let row = app.read(move |store| store.artifact(&name, owner.as_deref())).await?;
    if row.is_some() {
        app.remove_artifact(sha256.clone(), uploader_filter(&account)).await?;
        info!(account = account.name, %sha256, "removed an artifact");
    } else if !had_part {
        return Err(artifact_not_found(&account, &sha256));
    }

    Ok(StatusCode::NO_CONTENT)
}

fn artifact_not_found(account: &Account, sha256: &Digest) -> Problem {
    let detail = format!(
        "{} has no artifact {sha256}: `hearsay artifact ls` lists them",
        account.name
    );
    Problem::new(404, "not found", detail)
}
