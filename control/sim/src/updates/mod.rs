//! Adds software updates to the control plane's simulation. The server's real rollout logic and the hosts' real
//! installer steps run on simulated software, while faults are injected.
//!
//! `people` are the simulated users who start updates, `site` runs the steps on a machine, and `tables` is the server's
//! database of updates. `checker` compares what the server reports with what the machines really did.
//!
//! In some runs the hosts also have a service with a quorum. `ensemble` simulates it, and `members` checks that updates
//! respect it.

mod checker;
mod ensemble;
mod members;
mod people;
mod site;
mod software;
mod step;
mod tables;

pub(super) use checker::UpdateChecker;
pub(super) use members::WatchedEnsemble;
pub(super) use site::UpdateSite;
pub(super) use tables::UpdateTables;

/// The name of the only software component in the simulation.
const COMPONENT_NAME: &str = "web";
