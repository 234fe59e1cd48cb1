//! Generates the application traffic that an experiment's plan can ask for. The node sends requests to other nodes at
//! scheduled times, and responds to their requests.
//!
//! If the traffic is exclusive, the agent's own gossip rounds and probes are all but switched off, so that news travels
//! only on these messages.

use std::net::SocketAddr;

use gossip_core::raw::Command;
use gossip_node::{Agent, Error};
use gossip_plan::Traffic;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::laboratory::Laboratory;

/// The maximum number of responses that are queued for sending. Further requests get no response.
const QUEUED_RESPONSES_MAX: usize = 4_096;

/// The means by which the agent's hook responds to requests: the parameters of the traffic, and a queue of (receiver,
/// response).
pub(crate) type Responder = (Traffic, mpsc::Sender<(SocketAddr, Vec<u8>)>);

/// The running traffic of a node.
#[derive(Debug)]
pub(crate) struct RunningTraffic {
    task: JoinHandle<()>,
    /// The agent's original configuration, if exclusive traffic has replaced it.
    original_config: Option<gossip_core::Config>,
}

impl RunningTraffic {
    /// Starts the traffic of the agent, whose address is among `nodes`.
    pub(crate) async fn start(
        agent: &Agent,
        laboratory: &Laboratory,
        traffic: Traffic,
        seed: u64,
        nodes: Vec<SocketAddr>,
    ) -> Result<Self, Error> {
        let current_config = agent.with(|driver| driver.node().config().clone()).await?;
        let exclusive_config = traffic.config(&current_config);
        let original_config = exclusive_config.is_some().then_some(current_config);
        reconfigure(agent, exclusive_config).await?;

        let (sender, mut responses) = mpsc::channel(QUEUED_RESPONSES_MAX);
        laboratory.lock().responder = Some((traffic, sender));

        let own_index = nodes
            .iter()
            .position(|node| *node == agent.address())
            .unwrap_or(nodes.len());
        let mut requests = traffic.requests(seed, own_index as u32, nodes.len() as u32);
        let mut next_request_after =
            move |last: Instant| requests.next().map(|(gap, to)| (last + gap, nodes[to as usize]));

        let agent = agent.clone();
        let task = tokio::spawn(async move {
            let mut next = next_request_after(Instant::now());
            while let Some((due, partner)) = next {
                let (to, payload) = tokio::select! {
                    Some(response) = responses.recv() => response,
                    () = sleep_until(due) => {
                        next = next_request_after(due);
                        (partner, traffic.request())
                    }
                };

                // The command's own result is ignored, because the node refuses a message to a member that is gone. The
                // task stops only if the agent has ended.
                let send = Command::Send { to, payload: payload.into() };
                if agent.with(|driver| driver.command(send)).await.is_err() {
                    return;
                }
            }
        });

        Ok(Self { task, original_config })
    }

    /// Stops the traffic, and restores the agent's original configuration, because a graceful leave needs regular
    /// gossip rounds.
    pub(crate) async fn stop(self, agent: &Agent) -> Result<(), Error> {
        self.task.abort();
        reconfigure(agent, self.original_config).await
    }
}

/// Gives the agent this configuration. Does nothing for `None`.
async fn reconfigure(agent: &Agent, config: Option<gossip_core::Config>) -> Result<(), Error> {
    if let Some(config) = config.map(Box::new) {
        agent
            .with(|driver| driver.command(Command::Reconfigure { config }))
            .await??;
    }
    Ok(())
}
