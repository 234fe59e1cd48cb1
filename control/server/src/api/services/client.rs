//! Serves what the clients of a service need: the files with its addresses, and the password that the server generates
//! for it.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_control::services::draft::Draft;
use hearsay_web::Problem;
use serde::Serialize;
use tracing::info;

use super::{ServicePath, VisibleRows};
use crate::api::access::Account;
use crate::api::{App, AppState, internal_error};
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::driver::secrets::SecretRequest;
use crate::secret;
use crate::stacks::builtin;
use crate::stacks::render::Files;
use crate::store::secrets::{SecretChange, SecretRow};

#[derive(Serialize)]
pub(super) struct ClientFiles {
    files: Files,
}

#[derive(Serialize)]
pub(super) struct Password {
    /// The variable in which the stack's scripts get it.
    variable: String,
    /// The name of its secret.
    secret: String,
    value: String,
}

/// `GET /api/services/{cluster}/{name}/client`
pub(super) async fn files(
    State(app): AppState,
    Extension(account): Extension<Account>,
    name: ServicePath,
) -> Result<Json<ClientFiles>, Problem> {
    let rows = VisibleRows::read(&app, &account).await?;
    let service = rows.find_service(&name)?;
    let stack = builtin::describing(&service.version().recipe.stack);

    let (_, templates) = app.open_stack(&stack.artifact, "stack").await?;
    let files = templates.render_client(service, &rows.services);
    let files = files.map_err(|detail| Problem::new(409, "conflict", format_args!("{detail:#}")))?;
    Ok(Json(ClientFiles { files }))
}

/// `GET /api/services/{cluster}/{name}/password`. Any operator may read it, because an operator could also read it on
/// a host of the service.
pub(super) async fn password(
    State(app): AppState,
    Extension(account): Extension<Account>,
    path: ServicePath,
) -> Result<Json<Password>, Problem> {
    let rows = VisibleRows::read(&app, &account).await?;
    let service = rows.find_service(&path)?;
    let ServicePath(cluster, name) = path;
    account.require_role(Role::Operator, &cluster)?;

    let Some((variable, secret)) = service.version().recipe.generated_password(&cluster, &name) else {
        let detail = format!("{name} has no generated password: `hearsay service settings {name}` names its secrets");
        return Err(Problem::new(404, "not found", detail));
    };

    let wanted = secret.clone();
    let Some(value) = app.read(move |store| store.password(&wanted, &cluster)).await? else {
        let detail =
            format!("the secret {secret} is missing, unreadable, or for other clusters: see `hearsay secret ls`");
        return Err(Problem::new(409, "conflict", detail));
    };

    info!(account = account.name, service = name, "read a service's password");
    Ok(Json(Password {
        variable: variable.clone(),
        secret: secret.clone(),
        value,
    }))
}

/// Returns the name of the secret with the generated password, if the draft is the first to refer to it.
///
/// A secret that goes missing later is not generated again, because that would lock the service's clients out.
pub(super) fn new_password_name(draft: &Draft) -> Option<&String> {
    let Draft { cluster, name, .. } = draft;
    let former = draft.based_on.as_ref().filter(|service| service.established);
    let had_one = former.is_some_and(|service| service.version().recipe.generated_password(cluster, name).is_some());
    let (_, secret) = draft
        .version
        .recipe
        .generated_password(cluster, name)
        .filter(|_| !had_one)?;
    Some(secret)
}

impl App {
    /// Generates the password that a draft needs. A secret that a removed service has left is used again, since the
    /// clients of its data know that one.
    pub(super) async fn generate_password(self: &Arc<Self>, draft: &Draft) -> Result<(), Problem> {
        let Some(name) = new_password_name(draft).cloned() else {
            return Ok(());
        };
        let wanted = name.clone();
        if self.read(move |store| store.secret(&wanted)).await?.is_some() {
            return Ok(());
        }

        // Hexadecimal digits need no quoting in a URL, a shell or a configuration file.
        let value = format!(
            "{:032x}",
            u128::from_le_bytes(secret::generate().map_err(internal_error)?)
        );
        let row = SecretRow {
            name,
            clusters: [draft.cluster.clone()].into(),
            updated_at: wall_time(),
            updated_by: draft.author.clone(),
            is_readable: true,
        };
        let request = SecretRequest {
            who: draft.author.clone(),
            change: SecretChange::Put { row, value },
            checked_clusters: None,
        };
        self.ask_driver(|reply| DriverMessage::Secret(request, reply))
            .await
            .map(drop)
    }
}
