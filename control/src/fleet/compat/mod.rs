//! Support for the agents and the drivers of earlier releases.

mod agents;
mod methods;

pub(super) use agents::for_hosts;
