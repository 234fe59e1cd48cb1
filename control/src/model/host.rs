//! Hosts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::time::Time;

/// Most labels of a host.
#[doc(hidden)]
pub const LABELS_MAX: usize = 64;

/// A machine with an agent: one row of the table `host`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// Name, which identifies it.
    pub name: String,
    /// Cluster to which it belongs.
    pub cluster: String,
    /// Content of its `/etc/machine-id`. No two hosts share one.
    pub machine: String,
    /// Hash of the agent's key.
    #[serde(skip)]
    pub key_hash: String,
    /// Labels that people gave it.
    pub labels: BTreeMap<String, String>,
    /// Facts that its agent tells, as JSON. Empty until then.
    #[serde(skip)]
    pub facts: String,
    /// Number of its next order.
    pub next_order: u64,
    /// The highest order number that is known to have arrived.
    pub seen_order: u64,
    /// Its address in the gossip network. Empty until its first session.
    pub gossip_address: String,
    /// Time at which it was enrolled.
    pub enrolled_at: Time,
    /// Time at which its agent was last heard.
    pub seen_at: Time,
}
