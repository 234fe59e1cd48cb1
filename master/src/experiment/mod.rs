//! Conducts an experiment of the laboratory on real nodes: grows the cluster, waits until it has converged, runs
//! each *setting* (a named set of faults in the plan), restores the cluster, and stops it.
//!
//! The *plan* is the file that describes the experiment, and a *backend* is one way of running its nodes.
//!
//! Decisions are kept separate from actions. [`convergence`] finds the members that a node does not see, and
//! [`knowledge`] tracks the events and deaths that each node has reported. Both are pure functions of the plan, the
//! seed and the reports. So is the choice of the nodes that start events and of those that suffer faults, which all
//! backends share ([`gossip_plan::schedule`], [`gossip_plan::origins`]). [`conductor`] talks to the nodes.
//!
//! `sweep` conducts the runs of a plan one after the other. Before each run, `settle` waits until the gossip about
//! joins has ended. `network` injects the faults that the plan places in the network between the nodes, and
//! `crash` ends the nodes that crash.

pub mod cluster;
pub mod conductor;
pub mod convergence;
mod crash;
mod faults;
pub mod knowledge;
mod network;
mod restart;
pub mod run;
mod settle;
pub mod sweep;
