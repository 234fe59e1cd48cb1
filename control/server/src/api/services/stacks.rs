//! The API routes that list, export and add stacks.

use std::fs::File;
use std::io::BufReader;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::digest::Digest;
use hearsay_control::services::stack::{Manifest, Stack};
use hearsay_web::{Body, Problem, Segment};
use serde::Deserialize;
use tracing::info;

use crate::api::AppState;
use crate::driver::DriverMessage;
use crate::driver::services::ServiceCommand;
use crate::files::{disk_problem, run_blocking};
use crate::service::access::Account;
use crate::service::stacks::{StackView, is_same_version, no_stack_detail};
use crate::stacks::{builtin, folder};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct NewStack {
    artifact: Digest,
}

/// `GET /api/stacks`
pub(super) async fn list(State(app): AppState) -> Result<Json<Vec<StackView>>, Problem> {
    app.stack_views().await.map(Json)
}

/// `GET /api/stacks/{stack}/archive`. Any operator may download a stack, because an operator could also read it on a
/// host that runs it.
pub(super) async fn download_archive(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Response, Problem> {
    account.require_role_somewhere(Role::Operator)?;

    let missing = || Problem::new(404, "not found", no_stack_detail(&name));
    let Stack { artifact, .. } = app.find_stack(&name).await?.ok_or_else(missing)?;
    let path = app.artifacts.path(&artifact);
    let builtin = builtin::archive(&artifact);
    let read = move || match builtin {
        Some(archive) => Ok(archive.to_vec()),
        None => folder::decompress(BufReader::new(File::open(path)?)),
    };

    let archive = run_blocking(read).await.map_err(|error| disk_problem(&error))?;
    Ok(([(CONTENT_TYPE, "application/x-tar")], archive).into_response())
}

/// `POST /api/stacks`. It requires an admin of all clusters, because the stack's scripts can run as root in any
/// cluster.
pub(super) async fn add(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Body(NewStack { artifact }): Body<NewStack>,
) -> Result<(StatusCode, Json<StackView>), Problem> {
    account.require_role(Role::Admin, ALL)?;
    app.check_artifact(&account, &artifact, "artifact").await?;

    let (folder, _) = app.open_stack(&artifact, "artifact").await?;
    let mut warnings = folder.warnings();
    let manifest = folder.manifest;

    let find_same_version = async || {
        let views = app.stack_views().await?;
        Ok::<_, Problem>(
            views
                .into_iter()
                .find(|view| is_same_version(&view.manifest, &manifest)),
        )
    };
    let Manifest { name, version, .. } = &manifest;
    let existing = find_same_version().await?;
    // An added stack may hide the built-in stack of the same version, because users may have given that version to
    // their adapted copy before the built-in stack reached it.
    let hides_builtin = existing
        .as_ref()
        .is_some_and(|view| view.builtin && view.artifact != artifact);
    if hides_builtin {
        warnings.push(format!(
            "this hides the built-in {name} {version}, but its services keep their files"
        ));
    }

    let is_new = existing.is_none() || hides_builtin;
    if is_new {
        let stack = Box::new(Stack::new(manifest.clone(), artifact.clone()));
        app.ask_driver(|reply| DriverMessage::Service(ServiceCommand::AddStack(stack), reply))
            .await?;
    }

    // Read the stack back, because a concurrent request may have added the same version first.
    let Some(view) = find_same_version().await?.filter(|view| view.artifact == artifact) else {
        let detail = format!("{name} {version} exists with other content: raise `version` in stack.toml");
        return Err(Problem::new(409, "conflict", detail));
    };

    info!(account = account.name, stack = name, version, "added a stack");
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(StackView { warnings, ..view })))
}
