//! The gossip-node side of the comparison with chitchat: an agent with its default settings.

use gossip_node::Agent;

use crate::{Member, address, keys};

pub(crate) struct AgentMember(Agent);

impl Member for AgentMember {
    async fn start(index: usize) -> anyhow::Result<Self> {
        let builder = Agent::builder()
            .name(format!("n{index}"))
            .bind(address(index))
            .join(address(0));
        let (agent, _) = builder.start().await?;
        agent
            .update_state(keys(index).map(|(key, value)| (key, Some(value))))
            .await?;
        Ok(Self(agent))
    }

    async fn set(&self, key: &str, value: &str) -> anyhow::Result<()> {
        Ok(self.0.set_state(key, value).await?)
    }

    async fn has_value(&self, owner: usize, key: &str, value: &str) -> anyhow::Result<bool> {
        Ok(self
            .0
            .get_state(&address(owner).to_string(), key)
            .await?
            .is_some_and(|held| held == value))
    }

    async fn key_count(&self) -> anyhow::Result<usize> {
        let key_prefix = "";
        Ok(self.0.state(key_prefix).await?.entries.len())
    }

    async fn bytes_sent(&self) -> anyhow::Result<u64> {
        Ok(self.0.counters().await?["datagram_bytes_sent"])
    }

    async fn stop(self) -> anyhow::Result<()> {
        Ok(self.0.stop().await?)
    }
}
