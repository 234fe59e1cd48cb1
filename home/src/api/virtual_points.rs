//! The REST routes for a home's virtual points.

use axum::Router;
use axum::extract::FromRequestParts;
use axum::routing::{get, put};
use hearsay_home_core::devices::Formula;
use hearsay_home_core::model::invalid;
use hearsay_home_core::model::settings::{Role, Settings};
use hearsay_home_core::model::virtual_point::VirtualPoint;
use hearsay_web::{Body, Segment};

use super::access::HomeAccess;
use super::automation::require_owner_body;
use super::web::{DeferredExtraction, RestResult, json_response, no_content_response, put_response};

pub(super) fn routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    let list = async |caller: A| json_response(caller.read_settings(Role::Member, Settings::list_virtual_points));

    Router::new()
        .route("/api/virtual", get(list))
        .route("/api/virtual/{name}", put(put_point::<A>).delete(delete_point::<A>))
}

async fn put_point<A: HomeAccess>(
    caller: A,
    Segment(name): Segment,
    body: DeferredExtraction<Body<VirtualPoint>>,
) -> RestResult {
    let definition = require_owner_body(&caller, body)?;
    if let Some((source, input_count @ 1..)) = definition.template() {
        Formula::compile(source, input_count).map_err(|reason| invalid("template", reason))?;
    }

    caller
        .edit_settings(move |settings, points| settings.put_virtual_point(&name, definition.clone(), points))
        .await
        .map(put_response)
}

async fn delete_point<A: HomeAccess>(caller: A, Segment(name): Segment) -> RestResult {
    caller
        .edit_settings(move |settings, points| settings.remove_virtual_point(&name, points))
        .await
        .map(no_content_response)
}
