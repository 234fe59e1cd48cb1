//! Recordings and names of release 0.1.0. See `docs/compatibility.md`.

pub(crate) mod aliases;
pub mod listing;
pub(crate) mod recording;
