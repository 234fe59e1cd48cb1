//! The API routes that list, export and add stacks. A stack is a folder that describes how to run some software as a
//! service. It is either built into the server or added by an admin as an artifact (an uploaded file). The *driver*,
//! the thread that owns the database, saves an added stack.

use std::fs::File;
use std::io::BufReader;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::digest::Digest;
use hearsay_control::services::stack::{Manifest, Stack};
use hearsay_web::{Body, Problem, Segment};
use serde::{Deserialize, Serialize};
use tracing::info;

use crate::api::access::Account;
use crate::api::{App, AppState};
use crate::driver::DriverMessage;
use crate::driver::services::ServiceCommand;
use crate::files::{disk_problem, run_blocking};
use crate::stacks::builtin;
use crate::stacks::folder::{self, StackFolder};
use crate::stacks::render::Templates;
use crate::store::Store;

/// A stack as the API shows it.
#[derive(Serialize)]
pub(super) struct StackView {
    #[serde(flatten)]
    manifest: Manifest,
    artifact: Digest,
    builtin: bool,
    /// True if the stack's name without a version refers to this version.
    latest: bool,
    /// Likely mistakes of the stack's author, such as scripts that are ignored. They are set only in the response to
    /// adding a stack.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewStack {
    artifact: Digest,
}

impl App {
    /// Returns all stacks, sorted by name. The versions of a stack are in the order in which they were added. An added
    /// stack hides a built-in stack with the same name and version.
    async fn stack_views(self: &Arc<Self>) -> Result<Vec<StackView>, Problem> {
        let added = self.read(Store::stacks).await?;
        let is_taken = |manifest: &Manifest| added.iter().any(|stack| is_same_version(&stack.manifest, manifest));
        let builtin = builtin::all().iter().filter(|(stack, _)| !is_taken(&stack.manifest));
        let all = builtin
            .map(|(stack, _)| (stack, true))
            .chain(added.iter().map(|stack| (stack, false)));

        let view = |(stack, builtin): (&Stack, bool)| StackView {
            manifest: stack.manifest.clone(),
            artifact: stack.artifact.clone(),
            builtin,
            latest: false,
            warnings: Vec::new(),
        };
        let mut views: Vec<StackView> = all.map(view).collect();

        views.sort_by(|a, b| a.manifest.name.cmp(&b.manifest.name));
        for versions in views.chunk_by_mut(|a, b| a.manifest.name == b.manifest.name) {
            if let Some(last) = versions.last_mut() {
                last.latest = true;
            }
        }

        Ok(views)
    }

    /// Returns the stack that `text` names as `NAME` or `NAME=VERSION`. An unknown stack is a 400 error.
    pub(super) async fn require_stack(self: &Arc<Self>, text: &str) -> Result<Stack, Problem> {
        self.find_stack(text)
            .await?
            .ok_or_else(|| Problem::new(400, "not valid", no_stack_detail(text)).at("stack"))
    }

    async fn find_stack(self: &Arc<Self>, text: &str) -> Result<Option<Stack>, Problem> {
        let (name, version) = text
            .split_once('=')
            .map_or((text, None), |(name, version)| (name, Some(version)));
        let fits = |view: &StackView| {
            view.manifest.name == name && version.map_or(view.latest, |wanted| view.manifest.version == wanted)
        };

        let found = self.stack_views().await?.into_iter().find(fits);
        Ok(found.map(|view| Stack::new(view.manifest, view.artifact)))
    }

    /// Reads a stack's artifact and compiles its templates. If the stack is invalid, the error points to the request's
    /// `field`.
    pub(super) async fn open_stack(&self, artifact: &Digest, field: &str) -> Result<(StackFolder, Templates), Problem> {
        let path = self.artifacts.path(artifact);
        let builtin = builtin::archive(artifact);
        let read = move || {
            let folder = match builtin {
                Some(archive) => StackFolder::read(archive),
                None => StackFolder::read(BufReader::new(File::open(path)?)),
            };
            Ok(folder.and_then(|folder| Templates::new(&folder).map(|templates| (folder, templates))))
        };

        let opened = run_blocking(read).await.map_err(|error| disk_problem(&error))?;
        opened.map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")).at(field))
    }
}

fn is_same_version(a: &Manifest, b: &Manifest) -> bool {
    a.name == b.name && a.version == b.version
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

/// Returns the error text for an unknown stack.
fn no_stack_detail(name: &str) -> String {
    format!("there is no stack {name:?}: `hearsay stack ls` lists the stacks")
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
