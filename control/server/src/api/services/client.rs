//! The API routes for a service's clients: the files with its addresses, and its generated password.

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
use hearsay_web::Problem;
use serde::Serialize;
use tracing::info;

use super::{ServicePath, VisibleRows};
use crate::api::AppState;
use crate::service::access::Account;
use crate::stacks::builtin;
use crate::stacks::render::Files;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServiceClient"))]
pub(crate) struct ClientFiles {
    /// The text of each, by path.
    files: Files,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServicePassword"))]
pub(crate) struct Password {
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
