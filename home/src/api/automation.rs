//! The REST routes for a home's rules, scenes, notification channels and place.

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::routing::{get, post, put};
use hearsay_home_core::model;
use hearsay_home_core::model::channel::Channel;
use hearsay_home_core::model::command::{Command, DEFAULT_LIFETIME, Order};
use hearsay_home_core::model::place::Place;
use hearsay_home_core::model::rule::{PointTarget, Rule, Scene};
use hearsay_home_core::model::settings::{Role, Settings};
use hearsay_home_core::model::status::Inquiry;
use hearsay_home_core::model::{Named, check_id, invalid, named_entries};
use hearsay_service::secret;
use hearsay_web::{Body, Segment};
use serde::{Deserialize, Serialize};

use super::access::{HomeAccess, LiveAccess};
use super::web::{DeferredExtraction, RestResult, json_response, no_content_response, put_response};
use crate::clock;
use crate::problem::Problem;

/// The longest id of a scene's run. The ids of the run's commands append a hash of the scene and their position in it,
/// and must still fit into 64 characters.
const RUN_ID_LENGTH_MAX: usize = 48;

/// A request to run a scene.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(inline))]
pub(super) struct SceneRunRequest {
    /// The deadline of the scene's commands, on the server's clock. By default it is 10 s ahead, and at most 60 s.
    expires_at: Option<i64>,
}

/// The outcome of a request to run a scene.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct SceneRun {
    commands: Vec<Command>,
    /// The values that got no command.
    failed: Vec<FailedTarget>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
struct FailedTarget {
    device: String,
    point: String,
    reason: String,
}

/// Returns the routes that read and change settings.
pub(super) fn settings_routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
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
}

/// Returns the routes that need the running module.
pub(super) fn operation_routes<A: LiveAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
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
        .route("/api/scenes/{name}/runs/{id}", put(run_scene::<A>))
}

/// Checks that the caller is an owner, and only then returns the request's body or the error from parsing it.
pub(super) fn require_owner_body<T>(caller: &impl HomeAccess, body: DeferredExtraction<Body<T>>) -> Result<T, Problem> {
    caller.key().require(Role::Owner)?;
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
async fn run_scene<A: LiveAccess>(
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
    // With the hash in the commands' ids, the same id begins a new run once the scene has been edited.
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
            match caller
                .clone()
                .submit_for_scene(format!("{id}-{}", index + 1), order)
                .await
            {
                Ok((command, is_new_command)) => {
                    commands.push(command);
                    is_new |= is_new_command;
                }
                // A conflict or a server error fails the whole run, as long as no command has been accepted.
                Err(problem) if commands.is_empty() && matches!(problem.status, 409 | 500..) => return Err(problem),
                Err(problem) => {
                    failed.push(FailedTarget { device, point, reason: problem.detail.clone() });
                    first_problem.get_or_insert(problem);
                }
            }
        }

        if let Some(problem) = first_problem.filter(|_| commands.is_empty()) {
            return Err(problem);
        }
        // `json!` sorts the keys of the commands too.
        let response = serde_json::json!(SceneRun { commands, failed });
        Ok(put_response((response, is_new)))
    });

    run.await.map_err(|error| Problem::new(500, "internal error", error))?
}
