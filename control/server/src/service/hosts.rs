//! Describes hosts, and makes their join tokens.

use std::sync::{Arc, PoisonError};

use hearsay_control::model::host::Host;
#[cfg(test)]
use hearsay_control::schema::Object;
use hearsay_control::session::token::JoinToken;
use serde::Serialize;
use serde_json::Value;

use super::App;

/// A machine with an agent.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Host"))]
pub(crate) struct HostView {
    #[serde(flatten)]
    host: Host,
    /// The facts that the host's agent reports about its machine: its system, sizes and load.
    #[cfg_attr(test, schemars(with = "Option<Object>"))]
    facts: Value,
    /// True if the host's agent has a session with the server.
    connected: bool,
    /// True if the gossip network considers the host alive. It is null if the network does not know the host.
    alive: Option<bool>,
}

/// Returns the facts that a host's agent has reported, without the long lists that have routes of their own.
pub(crate) fn shown_facts(host: &Host) -> Value {
    let mut facts: Value = serde_json::from_str(&host.facts).unwrap_or_default();
    if let Some(facts) = facts.as_object_mut() {
        facts.retain(|key, _| !matches!(key.as_str(), "pending" | "report"));
    }
    facts
}

impl App {
    pub(crate) fn host_view(&self, host: Host) -> HostView {
        let is_connected = self
            .shared
            .connected
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(&host.name);
        let alive = self
            .shared
            .alive
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&host.name)
            .copied();
        HostView {
            facts: shown_facts(&host),
            connected: is_connected,
            alive,
            host,
        }
    }

    pub(crate) fn join_token(self: &Arc<Self>, secret: &[u8]) -> JoinToken {
        JoinToken {
            server: self.address_for_agents.clone(),
            secret: secret.to_vec(),
            certificate: self.certificate.clone(),
            gossip_port: Some(self.gossip_port),
        }
    }
}
