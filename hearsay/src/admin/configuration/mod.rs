//! Implements `hearsay plan`, `hearsay apply` and `hearsay drift`, which keep hosts as a folder states them.

mod apply;
mod drift;
mod folder;
mod plan;

pub(super) use apply::ApplyArguments;
pub(super) use drift::DriftArguments;
pub(super) use plan::PlanArguments;
