//! The REST routes for a home's energy settings, which are the same at a module and at a provider.

use axum::Router;
use axum::extract::FromRequestParts;

use super::automation::HomeAccess;

/// Returns the routes that read and change the energy settings.
#[allow(clippy::extra_unused_type_parameters, reason = "there are no routes")]
pub(crate) fn settings_routes<A: HomeAccess + FromRequestParts<S>, S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
}
