//! Deprecated names of release 0.1.0.

/// The former name of [`RumorAttributes`](super::RumorAttributes).
#[deprecated(note = "renamed to `RumorAttributes`")]
pub type Terms = super::RumorAttributes;
