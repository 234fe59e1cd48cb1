//! The REST routes for a home's rules, scenes, notification channels and place (its time zone and coordinates).
//!
//! The routes are the same at a module, which runs one household, and at a provider, which gives many homes access from
//! outside. The trait `HomeAccess` hides the difference.

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::routing::{get, post, put};
use hearsay_home_core::model;
use hearsay_home_core::model::channel::Channel;
use hearsay_home_core::model::command::{Command, DEFAULT_LIFETIME, Order};
use hearsay_home_core::model::place::Place;
use hearsay_home_core::model::rule::{PointDescriptions, PointTarget, Rule, Scene};
use hearsay_home_core::model::settings::{Role, Settings};
use hearsay_home_core::model::status::Inquiry;
use hearsay_home_core::model::{Named, check_id, invalid, named_entries};
use hearsay_service::secret;
use hearsay_web::{Body, Segment};
use serde::Deserialize;
use serde_json::Value;

use super::web::{DeferredExtraction, RestResult, json_response, no_content_response, put_response};
use crate::clock;
use crate::problem::Problem;

/// The longest id of a scene's run. The ids of the run's commands append a hash of the scene and their position in it,
/// and must still fit into 64 characters.
const RUN_ID_LENGTH_MAX: usize = 48;

/// An authenticated caller's access to a home, at either a module or a provider.
pub(crate) trait HomeAccess: Clone + Send + Sync + 'static {
    /// Reads the settings, if the caller's key has at least this role.
    fn read_settings<T>(&self, role: Role, read: impl FnOnce(&Settings) -> T) -> Result<T, Problem>;

    /// Commits a change of the settings, if the caller is an owner.
    fn edit_settings<T: Send + 'static>(
        self,
        change: impl Fn(&mut Settings, &dyn PointDescriptions) -> Result<T, model::Error> + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, Problem>> + Send;

    /// Passes a request about rules, channels or skipped messages to the running module, and returns its JSON answer.
    fn inquire(self, inquiry: Inquiry) -> impl Future<Output = Result<Value, Problem>> + Send;

    /// Returns the status of the notices that a provider sends when the home's module goes offline. A module cannot
    /// know it.
    fn offline_notices(self) -> impl Future<Output = Result<Value, Problem>> + Send {
        let detail = "only a provider sends notices about a module that is offline: ask there, with the same key";
        std::future::ready(Err(Problem::new(409, "only at the provider", detail)))
    }

    /// Submits a command of a scene under an id, unless that id exists already. Returns the command, and whether this
    /// call created it.
    fn submit(self, id: String, order: Order) -> impl Future<Output = Result<(Command, bool), Problem>> + Send;
}

/// The body of a request to run a scene.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SceneRunRequest {
    /// The deadline of the scene's commands, in Unix milliseconds.
    expires_at: Option<i64>,
}

/// Returns the routes that read and change settings.
pub(crate) fn settings_routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let remove = |remove: fn(&mut Settings, &str) -> Result<(), model::Error>| {
        move |caller: A, Segment(name): Segment| async move {
            caller
                .edit_settings(move |settings, _| remove(settings, &name))
                .await
                .map(no_content_response)
        }
    };
    let scenes = async |caller: A| json_response(caller.read_settings(Role::Member, Settings::list_scenes));
    let channels = async |caller: A| {
        json_response(caller.read_settings(Role::Owner, |settings| named_entries(&settings.channels)))
    };
    let place = async |caller: A| json_response(caller.read_settings(Role::Member, |settings| settings.place.clone()));

    Router::new()
        .route(
            "/api/rules",
            get(async |caller: A| json_response(caller.read_settings(Role::Owner, Settings::list_rules))),
        )
        .route(
            "/api/rules/{name}",
            put(put_rule::<A>).delete(remove(Settings::remove_rule)),
        )
        .route("/api/scenes", get(scenes))
        .route(
            "/api/scenes/{name}",
            put(put_scene::<A>).delete(remove(Settings::remove_scene)),
        )
        .route("/api/channels", get(channels))
        .route(
            "/api/channels/{name}",
            put(put_channel::<A>).delete(remove(Settings::remove_channel)),
        )
        .route("/api/place", get(place).put(put_place::<A>))
        .merge(super::guards::settings_routes::<A, S>())
        .merge(super::virtual_points::routes::<A, S>())
        .merge(super::safety::settings_routes::<A, S>())
        .merge(super::energy::settings_routes::<A, S>())
}

/// Returns the routes that need the running module.
pub(crate) fn operation_routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let list_route =
        |inquiry: Inquiry| get(move |caller: A| async move { json_response(caller.inquire(inquiry).await) });
    // A valid name has at most 64 characters, so an overlong name is still invalid when it is cut to 65.
    let named_handler = |status: StatusCode, inquiry: fn(String) -> Inquiry| {
        move |caller: A, Segment(name): Segment| async move {
            json_response(caller.inquire(inquiry(format!("{name:.65}"))).await).map(|response| (status, response))
        }
    };

    Router::new()
        .route("/api/log", get(super::logbook::get_log::<A>))
        .route("/api/skipped", list_route(Inquiry::Skipped))
        .route("/api/status/rules", list_route(Inquiry::Rules))
        .route(
            "/api/status/rules/{name}",
            get(named_handler(StatusCode::OK, |name| Inquiry::Rule { name })),
        )
        .route(
            "/api/status/rules/{name}/resume",
            post(named_handler(StatusCode::OK, |name| Inquiry::Resume { name })),
        )
        .route("/api/status/channels", list_route(Inquiry::Channels))
        .route(
            "/api/status/channels/{name}/test",
            post(named_handler(StatusCode::ACCEPTED, |name| Inquiry::Test { name })),
        )
        .merge(super::guards::operation_routes::<A, S>())
        .merge(super::safety::operation_routes::<A, S>())
        .route("/api/scenes/{name}/runs/{id}", put(run_scene::<A>))
}

/// Checks that the caller is an owner, and only then returns the request's body or the error from parsing it.
pub(super) fn require_owner_body<T>(caller: &impl HomeAccess, body: DeferredExtraction<Body<T>>) -> Result<T, Problem> {
    caller.read_settings(Role::Owner, |_| ())?;
    Ok(body?.0)
}

async fn put_rule<A: HomeAccess>(
    caller: A,
    Segment(name): Segment,
    body: DeferredExtraction<Body<Rule>>,
) -> RestResult {
    let rule = require_owner_body(&caller, body)?;
    let saved = Named { name: name.clone(), entry: rule.clone() };
    let is_new = caller
        .edit_settings(move |settings, points| settings.put_rule(&name, rule.clone(), points))
        .await?;
    Ok(put_response((saved, is_new)))
}

async fn put_scene<A: HomeAccess>(
    caller: A,
    Segment(name): Segment,
    body: DeferredExtraction<Body<Scene>>,
) -> RestResult {
    let scene = require_owner_body(&caller, body)?;
    let saved = Named { name: name.clone(), entry: scene.clone() };
    let is_new = caller
        .edit_settings(move |settings, points| settings.put_scene(&name, scene.clone(), points))
        .await?;
    Ok(put_response((saved, is_new)))
}

async fn put_channel<A: HomeAccess>(
    caller: A,
    Segment(name): Segment,
    body: DeferredExtraction<Body<Channel>>,
) -> RestResult {
    let channel = require_owner_body(&caller, body)?;
    let saved = Named { name: name.clone(), entry: channel.clone() };
    let is_new = caller
        .edit_settings(move |settings, _| settings.put_channel(&name, channel.clone()))
        .await?;
    Ok(put_response((saved, is_new)))
}

async fn put_place<A: HomeAccess>(caller: A, body: DeferredExtraction<Body<Place>>) -> RestResult {
    let place = require_owner_body(&caller, body)?;
    let saved = caller
        .edit_settings(move |settings, _| settings.set_place(place.clone()))
        .await;
    json_response(saved)
}

/// The scene's name and the run's id, as they are extracted from the URL.
type SceneRunPath = Result<axum::extract::Path<(String, String)>, axum::extract::rejection::PathRejection>;

/// Submits one command for each value of a scene, and responds with the commands and the values that failed.
///
/// The ids of the commands derive from the run's id and the scene's content, so repeating a request switches nothing
/// twice.
async fn run_scene<A: HomeAccess>(
    caller: A,
    path: SceneRunPath,
    body: DeferredExtraction<Body<SceneRunRequest>>,
) -> RestResult {
    let (name, id) = path.map_err(|error| invalid("name", error))?.0;
    let scene = caller.read_settings(Role::Member, |settings| settings.scene(&name).cloned())??;
    check_id("id", &id)?;
    if id.len() > RUN_ID_LENGTH_MAX {
        return Err(invalid("id", format!("use at most {RUN_ID_LENGTH_MAX} characters")).into());
    }

    let expires_at = body?.0.expires_at.or(Some(clock::now().wall + DEFAULT_LIFETIME));
    let scene_hash = secret::hash(&serde_json::json!((name, &scene)).to_string());
    let id = format!("{id}-{scene_hash:.8}");

    // The commands are submitted in a task of their own, so that a caller who disconnects does not leave half a scene.
    let run = tokio::spawn(async move {
        let mut commands = Vec::new();
        let mut failed = Vec::new();
        let mut is_new = false;
        let mut first_problem = None;
        for (index, PointTarget { device, point, value }) in scene.targets().into_iter().enumerate() {
            let order = Order {
                device: device.clone(),
                point: point.clone(),
                value,
                expires_at,
            };
            match caller.clone().submit(format!("{id}-{}", index + 1), order).await {
                Ok((command, is_new_command)) => {
                    commands.push(command);
                    is_new |= is_new_command;
                }
                // A conflict or a server error fails the whole run, as long as no command has been accepted.
                Err(problem) if commands.is_empty() && matches!(problem.status, 409 | 500..) => return Err(problem),
                Err(problem) => {
                    failed.push(serde_json::json!({ "device": device, "point": point, "reason": problem.detail }));
                    first_problem.get_or_insert(problem);
                }
            }
        }

        if let Some(problem) = first_problem.filter(|_| commands.is_empty()) {
            return Err(problem);
        }
        let response = serde_json::json!({ "commands": commands, "failed": failed });
        Ok(put_response((response, is_new)))
    });

    run.await.map_err(|error| Problem::new(500, "internal error", error))?
}
