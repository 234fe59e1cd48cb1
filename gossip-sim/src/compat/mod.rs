//! Compatibility with release 0.1.0: reads its recordings, and keeps its public names as deprecated aliases. See
//! `docs/compatibility.md`.
//!
//! A recording is the file in which a real node has logged its inputs. Those of format version 1 cannot be replayed,
//! so `listing` only lists and counts their entries.

pub(crate) mod aliases;
pub mod listing;
pub(crate) mod recording;
