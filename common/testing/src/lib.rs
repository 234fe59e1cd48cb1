//! Helpers that the tests of several packages share: an HTTP client, checks of what the machine offers, test sizes,
//! generated files, and polling with a timeout. This crate is only a dev-dependency, and is not published.
//!
//! The crate also compiles on macOS and Windows, for the portable tests of `gossip-node`.

mod generated;
pub mod http;
pub mod need;
pub mod schema;
mod size;
mod wait;

pub use generated::assert_is_generated;
pub use need::{require, require_that};
pub use size::size;
pub use wait::{TIMEOUT, until, until_async, until_seen, until_seen_async, within, within_async};
