//! Adds software updates to the control plane's simulation. The server's real rollout logic and the hosts' real
//! installer steps run on simulated software, while faults are injected.
//!
//! In some runs the hosts also have a service with a quorum. In a third of the runs, the software is a configuration.

mod checker;
mod configuration;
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
