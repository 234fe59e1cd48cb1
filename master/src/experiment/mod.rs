//! Conducts an experiment: grows the cluster, waits until it has converged, runs each setting, restores the
//! cluster, and stops it.
//!
//! Decisions are separate from actions. [`convergence`] (which members a node misses) and [`knowledge`] (which
//! events and deaths a node reported) are pure functions of plan, seed and reports. So is the choice of origins and
//! of the nodes that suffer faults, which all backends share ([`event_log::plan::schedule`],
//! [`event_log::plan::origins`]). [`conductor`] talks to the nodes.

pub mod cluster;
pub mod conductor;
pub mod convergence;
mod faults;
pub mod knowledge;
mod network;
mod restart;
pub mod run;
mod settle;
pub(crate) mod sweep;
