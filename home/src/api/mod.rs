//! The two APIs of a home.

mod convert;
pub(crate) mod grpc;
pub(crate) mod rest;

/// The messages of `proto/home.proto`. A test keeps this code up to date.
#[allow(clippy::all, clippy::pedantic, unreachable_pub, reason = "generated")]
pub(crate) mod proto {
    include!("generated.rs");
}
