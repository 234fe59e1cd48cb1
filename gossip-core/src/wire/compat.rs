//! Deprecated names of release `ac33f68`.

/// The former name of [`RumorAttributes`](super::RumorAttributes).
#[deprecated(note = "renamed to `RumorAttributes`")]
pub type Terms = super::RumorAttributes;
