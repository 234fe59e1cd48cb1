//! The server's record of a host, which is an enrolled machine that runs the server's jobs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::time::Time;

/// The maximum number of labels on a host.
pub const LABELS_MAX: usize = 64;

/// A machine with an agent: one row of the table `host`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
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
    /// The facts that the agent has reported about the machine, as JSON. Empty until the first report.
    #[serde(skip)]
    pub facts: String,
    /// The number for the host's next order.
    pub next_order: u64,
    /// The highest order number that is known to have reached the host.
    pub seen_order: u64,
    /// Its address in the gossip network. Empty until its first session.
    pub gossip_address: String,
    /// Time at which it was enrolled.
    pub enrolled_at: Time,
    /// Time at which the server last heard from the host's agent.
    pub seen_at: Time,
    /// Set from the time at which two machines have used the host's key, until it is enrolled again.
    #[serde(default)]
    pub clone: Option<ClonedKey>,
}

/// The IP addresses of two machines that have used one host's key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct ClonedKey {
    /// The machine that was the host first. Only it gets a session.
    pub kept: String,
    /// The other machine.
    pub(crate) refused: String,
}

impl ClonedKey {
    /// Describes the state of the host `name`, and the remedy.
    #[must_use]
    pub fn describe(&self, name: &str) -> String {
        let Self { kept, refused } = self;
        format!(
            "the machines at {kept} and {refused} both have the key of {name}, and only the first gets its jobs. Enrol \
             the real one again with `hearsay host add {name}`, and the clone under a name of its own"
        )
    }
}
