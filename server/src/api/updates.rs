//! Updates.

use std::sync::Arc;

use axum::extract::{self, FromRequest as _, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use control::engine::Answer;
use control::fleet::{Request, Start};
use control::model::account::Role;
use control::model::job::JobId;
use control::model::update::{NewUpdate, SavedUpdate};
use control::session::grpc::transfer::UpdateRequest;
use gossip_node::http::{Body, Parameters, Problem, Segment};
use serde::Serialize;
use serde_json::{Map, Value};

use super::access::Account;
use super::jobs::{Options, request_key};
use super::{App, Shares, broken, limit, problem};
use crate::driver::{Message, no_update};
use crate::secret;
use crate::store::readers::Lane;
use crate::store::updates::UpdateFilter;

/// Most updates of one response. Each has all its hosts.
const LIST_MAX: u64 = 100;

/// An update as the API shows it.
#[derive(Serialize)]
pub(super) struct View {
    #[serde(flatten)]
    saved: SavedUpdate,
    /// Its own job, and the latest restore jobs of its hosts.
    jobs: Vec<JobId>,
    /// True in the response to a request whose key had this update already.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
}

type Accepted = Result<(StatusCode, Json<View>), Problem>;

impl From<SavedUpdate> for View {
    fn from(saved: SavedUpdate) -> Self {
        let restores = saved.hosts.iter().flat_map(|host| host.jobs.iter().copied());
        let mut jobs: Vec<JobId> = restores.chain([saved.update.id]).collect();
        jobs.sort_unstable();
        Self { saved, jobs, replayed: false }
    }
}

impl App {
    async fn update(self: &Arc<Self>, id: JobId) -> Result<View, Problem> {
        self.read(move |store| store.update(id)).await?.map(View::from).ok_or_else(|| problem(no_update(id)))
    }

    /// Reads the number of an update on all of whose hosts the account has a role. One that it does not see is not
    /// there.
    async fn check_update(self: &Arc<Self>, account: &Account, text: &str, role: Role) -> Result<JobId, Problem> {
        let wrong = |_| Problem::new(404, "not found", format!("`{text}` is not the number of an update"));
        let id = text.parse().map_err(wrong)?;
        let clusters = self.read(move |store| store.clusters_of_update(id)).await?;
        if clusters.is_empty() || clusters.iter().any(|cluster| account.need(Role::Viewer, cluster).is_err()) {
            return Err(problem(no_update(id)));
        }
        clusters.iter().try_for_each(|cluster| account.need(role, cluster)).map(|()| id)
    }
}

/// `GET /api/updates`
pub(super) async fn list(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Parameters(filter): Parameters<UpdateFilter>,
) -> Result<Json<Vec<View>>, Problem> {
    let limit = limit(filter.limit).min(LIST_MAX);
    let updates = app.read_in(Lane::List, move |store| store.updates(&filter, limit, &account.name)).await?;
    Ok(Json(updates.into_iter().map(View::from).collect()))
}

/// `GET /api/updates/{id}`
pub(super) async fn show(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<Json<View>, Problem> {
    let id = app.check_update(&account, &id, Role::Viewer).await?;
    app.update(id).await.map(Json)
}

/// `POST /api/updates`
pub(super) async fn start(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Parameters(Options { dry_run }): Parameters<Options>,
    headers: HeaderMap,
    Body(mut update): Body<NewUpdate>,
) -> Result<Response, Problem> {
    let hash = || secret::hash(&serde_json::to_string(&update).unwrap_or_default());
    let key = request_key(&headers)?.map(|key| (key.to_owned(), hash()));
    app.narrow(&account, vec![&mut update.on]).await?;
    update.release.check().map_err(|detail| invalid(&detail))?;
    let request = key.clone().map(|(key, _)| (account.name.clone(), key));
    let earlier = app.read(move |store| request.map_or(Ok(None), |(author, key)| store.request(&author, &key))).await?;
    for (field, artifact) in [("artifact", &update.release.artifact), ("previous", &update.release.previous)] {
        // A repeated request gets its update although the artifact has been deleted since.
        if let Some(artifact) = artifact.as_ref().filter(|_| dry_run || earlier.is_none()) {
            app.check_artifact(&account, artifact, field).await?;
        }
    }
    if dry_run {
        return Ok(Json(app.ask(|reply| Message::Preview(Box::new(update), reply)).await?).into_response());
    }
    let ticket = u128::from_le_bytes(secret::draw().map_err(broken)?) as u64;
    let mut start = Start::new(account.name, update, ticket.into());
    start.key = key;
    let Answer::Job(id) = app.ask(|reply| Message::Update(Request::Start(Box::new(start)), reply)).await? else {
        return Err(broken("the update has no number"));
    };
    Ok((StatusCode::ACCEPTED, Json(View { replayed: earlier.is_some(), ..app.update(id).await? })).into_response())
}

/// Handles `POST /api/updates` for the host whose agent relays it, as the account with this token.
pub(crate) async fn start_on_host(app: Arc<App>, host: String, request: UpdateRequest) -> Result<Response, Problem> {
    let UpdateRequest { token, body, idempotency_key, dry_run } = request;
    let account = app.account(secret::hash(&token)).await.map_err(|problem| match problem.status {
        401 => Problem::new(401, "no valid token", "send an operator's token in this header").at("Hearsay-Token"),
        _ => problem,
    })?;
    let Body(mut fields) = Body::<Map<String, Value>>::from_request(extract::Request::new(body.into()), &()).await?;
    if fields.insert("on".to_owned(), host.into()).is_some() {
        return Err(invalid("`on` is not allowed: an agent updates only its own host"));
    }
    let body = Body::from_request(extract::Request::new(Value::from(fields).to_string().into()), &()).await?;
    let mut headers = HeaderMap::new();
    if !idempotency_key.is_empty() {
        headers
            .insert("idempotency-key", idempotency_key.parse().map_err(|_| invalid("`Idempotency-Key` is no text"))?);
    }
    start(State(app), Extension(account), Parameters(Options { dry_run }), headers, body).await
}

/// Returns the response to a release that is not valid. The first name in the text is that of the field.
fn invalid(detail: &str) -> Problem {
    Problem::new(400, "not valid", detail).at(detail.split('`').nth(1).unwrap_or_default())
}

/// `POST /api/updates/{id}/cancel`
pub(super) async fn cancel(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Accepted {
    let update = app.check_update(&account, &id, Role::Operator).await?;
    app.ask(|reply| Message::Update(Request::Cancel { who: account.name, update }, reply)).await?;
    Ok((StatusCode::ACCEPTED, Json(app.update(update).await?)))
}

/// `POST /api/updates/{id}/rollback`
pub(super) async fn roll_back(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Accepted {
    let update = app.check_update(&account, &id, Role::Operator).await?;
    app.ask(|reply| Message::RollBack(account.name, update, reply)).await?;
    Ok((StatusCode::ACCEPTED, Json(app.update(update).await?)))
}
