//! Compatibility with release 0.1.0: reads its recordings, and keeps its public names as deprecated aliases. See
//! `docs/compatibility.md`.

pub(crate) mod aliases;
pub mod listing;
pub(crate) mod recording;
