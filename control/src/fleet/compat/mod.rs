//! Keeps the fleet compatible with earlier releases: with their agents, and with drivers (callers of the fleet) that
//! use their methods.

mod agents;
mod methods;

pub(super) use agents::with_agent_check;
