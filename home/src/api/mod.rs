//! The parts of the REST and gRPC APIs that module and provider share.

pub(crate) mod access;
mod automation;
mod convert;
mod energy;
pub(crate) mod grpc;
mod guards;
mod logbook;
pub(crate) mod metrics;
#[cfg(test)]
pub(crate) mod openapi;
pub(crate) mod routes;
mod safety;
mod virtual_points;
pub(crate) mod web;

/// Returns the hash of the bearer key in an `authorization` header. A missing or malformed header counts as an empty
/// key.
pub(crate) fn key_hash(authorization: Option<&str>) -> String {
    let bearer = authorization.and_then(|value| value.split_once(' '));
    let bearer = bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    hearsay_service::secret::hash(bearer.map_or("", |(_, key)| key.trim()))
}

/// The code generated from `proto/home.proto`. A test keeps it up to date.
#[allow(clippy::all, clippy::pedantic, unreachable_pub, reason = "generated")]
pub(crate) mod proto {
    include!("generated.rs");
}
