//! The chitchat side of the comparison with gossip-node. It gossips once a second, and uses the protocol version that
//! compresses its digests.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use chitchat::transport::{RecvOutcome, SendOutcome, Socket, Transport, UdpTransport};
use chitchat::{ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, ProtocolVersion, spawn_chitchat};

use crate::{Member, address, keys};

pub(crate) struct ChitchatMember {
    handle: ChitchatHandle,
    /// The number of bytes that the member has sent.
    sent: Arc<AtomicU64>,
}

fn id(index: usize) -> ChitchatId {
    ChitchatId::new(format!("n{index}"), 0, address(index))
}

impl Member for ChitchatMember {
    async fn start(index: usize) -> anyhow::Result<Self> {
        let config = ChitchatConfig {
            chitchat_id: id(index),
            cluster_id: "bench".to_owned(),
            gossip_interval: Duration::from_secs(1),
            listen_addr: address(index),
            seed_nodes: vec![address(0).to_string()],
            failure_detector_config: Default::default(),
            marked_for_deletion_grace_period: Duration::from_secs(3600),
            catchup_callback: None,
            extra_liveness_predicate: None,
            protocol_version: ProtocolVersion::V1,
        };

        let sent = Arc::default();
        let handle = spawn_chitchat(
            config,
            keys(index).collect(),
            &ByteCounter(UdpTransport, Arc::clone(&sent)),
        )
        .await?;
        Ok(Self { handle, sent })
    }

    async fn set(&self, key: &str, value: &str) -> anyhow::Result<()> {
        self.handle
            .with_chitchat(|chitchat| chitchat.self_node_state().set(key, value))
            .await;
        Ok(())
    }

    async fn has_value(&self, owner: usize, key: &str, value: &str) -> anyhow::Result<bool> {
        let owner = id(owner);
        Ok(self
            .handle
            .with_chitchat(|chitchat| chitchat.node_state(&owner).and_then(|state| state.get(key)) == Some(value))
            .await)
    }

    async fn key_count(&self) -> anyhow::Result<usize> {
        Ok(self
            .handle
            .with_chitchat(|chitchat| {
                chitchat
                    .node_states()
                    .values()
                    .map(|state| state.num_key_values())
                    .sum()
            })
            .await)
    }

    async fn bytes_sent(&self) -> anyhow::Result<u64> {
        Ok(self.sent.load(Ordering::Relaxed))
    }

    async fn stop(self) -> anyhow::Result<()> {
        self.handle.shutdown().await
    }
}

/// Counts the bytes that a transport or its socket sends.
struct ByteCounter<T>(T, Arc<AtomicU64>);

#[async_trait]
impl Transport for ByteCounter<UdpTransport> {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        Ok(Box::new(ByteCounter(self.0.open(address).await?, Arc::clone(&self.1))))
    }
}

#[async_trait]
impl Socket for ByteCounter<Box<dyn Socket>> {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        self.0.local_addr()
    }

    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> anyhow::Result<SendOutcome> {
        let outcome = self.0.send(to, envelope).await?;
        self.1.fetch_add(outcome.num_bytes_sent as u64, Ordering::Relaxed);
        Ok(outcome)
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        self.0.recv().await
    }
}
