//! Recordings and names of release `ac33f68`. See `docs/compatibility.md`.

pub(crate) mod aliases;
pub mod listing;
pub(crate) mod recording;
