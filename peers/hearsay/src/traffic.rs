//! The application traffic of a plan: sends requests at their times, and responds to those of others.

use std::net::SocketAddr;

use event_log::plan::Traffic;
use gossip_core::Command;
use gossip_node::{Agent, Error};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::laboratory::Laboratory;

/// Most requests that wait for their response. Further ones get none.
const WAITING_MAX: usize = 4_096;

/// The traffic, and the queue into which the hook puts each response with its receiver.
pub(crate) type Responder = (Traffic, mpsc::Sender<(SocketAddr, Vec<u8>)>);

/// The running traffic of a node.
#[derive(Debug)]
pub(crate) struct Running {
    task: JoinHandle<()>,
    /// The configuration that exclusive traffic has replaced.
    replaced: Option<gossip_core::Config>,
}

impl Running {
    /// Starts the traffic of the agent, whose address is among `nodes`.
    pub(crate) async fn start(
        agent: &Agent,
        laboratory: &Laboratory,
        traffic: Traffic,
        seed: u64,
        nodes: Vec<SocketAddr>,
    ) -> Result<Self, Error> {
        let before = agent.with(|driver| driver.node().config().clone()).await?;
        let exclusive = traffic.config(&before);
        let replaced = exclusive.is_some().then_some(before);
        reconfigure(agent, exclusive).await?;
        let (sender, mut responses) = mpsc::channel(WAITING_MAX);
        laboratory.lock().responder = Some((traffic, sender));
        let own = nodes.iter().position(|node| *node == agent.address()).unwrap_or(nodes.len());
        let mut requests = traffic.requests(seed, own as u32, nodes.len() as u32);
        let mut after = move |last: Instant| requests.next().map(|(gap, to)| (last + gap, nodes[to as usize]));
        let agent = agent.clone();
        let task = tokio::spawn(async move {
            let mut next = after(Instant::now());
            while let Some((due, partner)) = next {
                let (to, payload) = tokio::select! {
                    Some(response) = responses.recv() => response,
                    () = sleep_until(due) => {
                        next = after(due);
                        (partner, traffic.request())
                    }
                };
                // The node refuses a message to a member that is gone.
                let send = Command::Send { to, payload: payload.into() };
                if agent.with(|driver| driver.command(send)).await.is_err() {
                    return;
                }
            }
        });
        Ok(Self { task, replaced })
    }

    /// Ends the traffic, and gives the agent its rounds back, which a goodbye needs.
    pub(crate) async fn stop(self, agent: &Agent) -> Result<(), Error> {
        self.task.abort();
        reconfigure(agent, self.replaced).await
    }
}

async fn reconfigure(agent: &Agent, config: Option<gossip_core::Config>) -> Result<(), Error> {
    if let Some(config) = config.map(Box::new) {
        agent.with(|driver| driver.command(Command::Reconfigure { config })).await??;
    }
    Ok(())
}
