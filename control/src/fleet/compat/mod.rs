//! Keeps the fleet compatible with earlier releases: with their agents, and with drivers (callers of the fleet) that
//! use their methods. The *fleet* is the state machine that runs updates, services and batches.

mod agents;
mod methods;

pub(super) use agents::with_agent_check;
