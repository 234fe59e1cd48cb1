//! What the HTTP APIs and web pages of agent, server and home share.

#![forbid(unsafe_code)]

mod extract;
#[cfg(feature = "openapi")]
pub mod openapi;
mod page;
mod problem;

pub use extract::{Body, Parameters, Segment, parameter_text, raw_parameters};
pub use page::{PageFile, SHARED_FILES, page_routes};
pub use problem::Problem;
