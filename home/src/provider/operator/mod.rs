//! The REST routes with which the operator of the provider creates, suspends and deletes homes, and replaces their
//! tokens. Processes with the registry role serve these routes.

mod export;
mod history;
mod list;
#[cfg(test)]
pub(crate) mod openapi;

use std::sync::Arc;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::routing::{delete, get, post};
use bytes::Bytes;
use hearsay_home_core::model::{check_id, invalid};
use hearsay_service::secret;
use hearsay_web::{Body, Parameters, Segment};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tracing::info;

use super::bus::Subject;
use super::catalog::LiveMarker;
use super::context::ProviderContext;
use super::database::Home;
use super::sql::VacuumPolicy;
use super::{DEFAULT_REGION, deletion};
use crate::api::web::{self, RestResult, no_content_response, put_response};
use crate::folder::random_hex;
use crate::problem::Problem;
use crate::uplink::DownMessage;
use crate::uplink::token::Token;
#[cfg(test)]
use hearsay_home_core::model::schema::Id;

/// The state of the operator's routes. As an argument of a handler, it also checks that the request has the operator's
/// key.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) context: Arc<ProviderContext>,
    /// The addresses at which modules connect, which every token lists.
    pub(super) uplinks: Vec<String>,
    /// The self-signed certificate that every token pins. It is absent if modules connect to an external broker.
    pub(super) certificate: Option<Bytes>,
    /// Wakes the task that moves homes.
    pub(super) move_started: Arc<Notify>,
}

/// A request to create a home.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct NewHome {
    #[cfg_attr(test, schemars(with = "Id"))]
    name: String,
    /// Selects the store for the history: `default`, or a region of `--series`.
    #[cfg_attr(test, schemars(extend("default" = DEFAULT_REGION)))]
    region: Option<String>,
}

/// A home's token, and the parts that it contains. The token and the password are secrets, and are shown only once.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Credentials {
    #[cfg_attr(test, schemars(with = "Id"))]
    name: String,
    /// The MQTT password in the token. The user is the home's name.
    password: String,
    region: String,
    /// The value for the module's `--provider`.
    #[cfg_attr(test, schemars(pattern("^home1_")))]
    token: String,
    /// The MQTT URLs in the token.
    uplinks: Vec<String>,
}

/// The query parameters of a request to delete a home.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DeleteHomeQuery {
    /// The sites, stores or caches that are gone for good, separated by commas, as a response with 503 names them.
    /// Deletions stop waiting for them.
    retire: Option<String>,
    /// If true, SQLite's file is rewritten even above 32 MiB, so that no fragments of the home remain. All writes wait
    /// meanwhile.
    #[serde(default)]
    rewrite: bool,
    /// Catches the parameters that suggest deleting only a part of a home. Other unknown parameters are ignored, but
    /// these make the request fail.
    #[serde(alias = "point", alias = "from", alias = "to", alias = "dry_run")]
    #[cfg_attr(test, schemars(skip))]
    device: Option<String>,
}

impl FromRequestParts<Self> for Operator {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, operator: &Self) -> Result<Self, Problem> {
        operator
            .context
            .require_operator(parts)
            .await
            .map(|()| operator.clone())
    }
}

impl Operator {
    pub(super) fn router(self) -> Router {
        history::router()
            .route("/api/homes", get(list::list_homes).post(create_home))
            .route("/api/regions", get(list_regions))
            .route("/api/homes/{name}", delete(delete_home))
            .route("/api/homes/{name}/token", post(renew_token))
            .route("/api/homes/{name}/suspend", post(suspend_home))
            .route("/api/homes/{name}/resume", post(resume_home))
            .with_state(self)
    }

    async fn home(&self, name: &str) -> Result<Home, Problem> {
        self.context
            .database
            .home(name)
            .await?
            .ok_or_else(|| Problem::new(404, "no such home", "no home has this name"))
    }

    fn check_region(&self, region: &str) -> Result<(), Problem> {
        let shards = &self.context.shards;
        if shards.contains_key(region) {
            return Ok(());
        }
        let known = Vec::from_iter(shards.keys());
        Err(invalid("region", format!("use one of {known:?}, or add it with --series")).into())
    }

    fn credentials(self, Home { name, region, .. }: Home, password: &str) -> Credentials {
        let Self { uplinks, certificate, .. } = self;
        let token = Token {
            home: name,
            password: password.to_owned(),
            uplinks,
            certificate,
        };
        Credentials {
            token: token.to_string(),
            name: token.home,
            password: token.password,
            region,
            uplinks: token.uplinks,
        }
    }

    /// Replaces the hash of a home's password, which disconnects its module. Publishing a notice is enough for that,
    /// because a collector checks the module's password before it forwards any message.
    async fn replace_password(&self, home: &Home, hash: &str) -> Result<(), Problem> {
        self.context.database.set_password(home, hash).await?;
        let notice = DownMessage::error("the operator has withdrawn the home's token".to_owned());
        self.context.bus.publish(Subject::Down, &home.name, &notice).await;
        Ok(())
    }
}

async fn list_regions(operator: Operator) -> RestResult {
    web::json_response(Ok(Vec::from_iter(operator.context.shards.keys())))
}

async fn suspend_home(operator: Operator, Segment(name): Segment) -> RestResult {
    let home = operator.home(&name).await?;
    operator.context.database.set_suspended(&home, true).await?;

    // Without this message, an idle module would learn of the suspension only with its next report.
    let notice = DownMessage { suspended: true, ..DownMessage::default() };
    operator.context.bus.publish(Subject::Down, &name, &notice).await;
    info!("suspended the home {name}");
    Ok(no_content_response(()))
}

async fn resume_home(operator: Operator, Segment(name): Segment) -> RestResult {
    let home = operator.home(&name).await?;
    let context = &operator.context;
    context.database.set_suspended(&home, false).await?;

    // Without this message, the module would wait until its next retry.
    context.bus.publish(Subject::Down, &name, &DownMessage::resend()).await;
    info!("resumed the home {name}");
    Ok(no_content_response(()))
}

async fn create_home(operator: Operator, Body(NewHome { name, region }): Body<NewHome>) -> RestResult {
    check_id("name", &name)?;
    let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    operator.check_region(&region)?;

    // The random suffix keeps the history apart from that of an earlier home with the same name.
    let id = format!("{name}.{:.12}", random_hex()?);
    let password = random_hex()?;
    let home = Home {
        name,
        id,
        region,
        password_hash: secret::hash(&password),
        // The home has no settings or live messages yet.
        version: 0,
        marker: LiveMarker::default(),
        is_suspended: false,
        level: 0,
    };
    if !operator.context.database.add_home(&home).await? {
        return Err(Problem::new(409, "name taken", "a home has this name: use another").with_field("name"));
    }

    info!("created the home {}", home.name);
    let is_new = true;
    Ok(put_response((operator.credentials(home, &password), is_new)))
}

/// Replaces the token of a home, and returns the new token.
async fn renew_token(operator: Operator, Segment(name): Segment) -> RestResult {
    let home = operator.home(&name).await?;
    let password = random_hex()?;
    operator.replace_password(&home, &secret::hash(&password)).await?;
    info!("replaced the token of the home {name}");
    let is_new = true;
    Ok(put_response((operator.credentials(home, &password), is_new)))
}

/// Deletes a home, or finishes an earlier deletion of it. `name` can also be the id of history that belongs to no home.
async fn delete_home(
    operator: Operator,
    Segment(name): Segment,
    Parameters(query): Parameters<DeleteHomeQuery>,
) -> RestResult {
    let context = &*operator.context;
    if query.device.is_some() {
        let remedy = "omit the parameter, or use DELETE /api/homes/NAME/history?device=ID";
        let detail = format!("this route always deletes the whole home: {remedy}");
        return Err(Problem::new(400, "not valid", detail));
    }

    let vacuum_policy = if query.rewrite {
        VacuumPolicy::Always
    } else {
        VacuumPolicy::IfSmall
    };
    let result = match operator.home(&name).await {
        Ok(home) => {
            if let Some(places) = query.retire {
                deletion::retire_places(context, &places).await?;
            }
            // No password matches an empty hash, which also marks the home as being deleted.
            operator.replace_password(&home, "").await?;
            deletion::delete_home(context, &home, vacuum_policy).await
        }
        Err(problem) if problem.status != 404 => return Err(problem),
        Err(_) if context.database.has_unfinished_deletion(&name, vacuum_policy).await? => {
            context.database.finish_deletion(&name, vacuum_policy).await
        }
        Err(_) if deletion::delete_orphaned_history(context, &name).await? => Ok(()),
        Err(missing) => return Err(missing),
    };

    result.map_err(|problem| {
        let detail = format!(
            "the home's token is void, but some data remain until you repeat this: {}",
            problem.detail
        );
        Problem::new(503, problem.title, detail)
    })?;

    info!("deleted the home {name}");
    Ok(no_content_response(()))
}
