//! Keeps the names of release 0.1.0 as deprecated aliases, so that code which uses them still compiles.

/// The former name of [`RumorAttributes`](super::RumorAttributes).
#[deprecated(note = "renamed to `RumorAttributes`")]
pub type Terms = super::RumorAttributes;
