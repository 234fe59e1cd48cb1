//! Tests that drive one or two nodes directly through the public API. Whole clusters are tested in `gossip-sim`.

mod builder;
#[cfg(feature = "keyring")]
mod keyring;
mod limit;
#[cfg(feature = "typed")]
mod recording;
