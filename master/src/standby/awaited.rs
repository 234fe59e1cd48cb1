//! The master's backend for `--await-nodes`. It starts no processes itself, but waits for standbys.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_plan::{Backend as BackendKind, node_name};
use gossip_records::token::{self, Side, Token};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout, timeout_at};

use super::protocol::{JsonConnection, NodeStatus, StandbyCommand, StandbyOffer};
use crate::backend::{Backend, BackendError, NodeSpec};
use crate::display::Display;

/// Time limit for a response of a standby.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of connections that have not yet proven that they know the token. It also limits the number of
/// warnings about refused standbys.
const HANDSHAKES_MAX: usize = 256;

/// The minimum time between two polls of the standbys for nodes that have exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The master's view of one authenticated standby.
#[derive(Debug)]
struct Standby {
    offer: StandbyOffer,
    connection: JsonConnection,
    /// True if the standby was told to start its node, and has not been told to kill it since.
    is_started: bool,
}

impl Standby {
    /// Sends a command, and returns the node's status: `None` if it runs, and otherwise the reason why it does not.
    async fn call(&mut self, command: &StandbyCommand) -> io::Result<NodeStatus> {
        let exchange = async {
            self.connection.send(command).await?;
            self.connection.receive().await
        };
        timeout(RESPONSE_TIMEOUT, exchange).await?
    }
}

/// The backend whose nodes are run by standbys.
#[derive(Debug)]
pub(crate) struct StandbyBackend {
    /// The address at which the master listens for the nodes.
    control: SocketAddr,
    /// The standbys, in the order of their nodes.
    standbys: Vec<Standby>,
    /// The time of the last poll for nodes that have exited.
    last_exit_poll: Instant,
    /// The tasks that keep accepting further standbys and dismiss them as surplus.
    _tasks: [AbortOnDrop; 2],
}

/// A task that is aborted when this handle is dropped.
#[derive(Debug)]
struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A standby that has been authenticated, or the reason why a connection was refused.
type HandshakeResult = Result<Standby, String>;

impl StandbyBackend {
    /// Waits at `listen` until `count` standbys have connected, for at most `limit`.
    pub(crate) async fn await_standbys(
        listen: SocketAddr,
        token: Token,
        count: u32,
        limit: Duration,
        display: &mut Display,
    ) -> Result<Self, BackendError> {
        let fail = |why: String| BackendError::new(format!("await {count} standbys at {listen}"), why);
        let control_port = listen
            .port()
            .checked_add(1)
            .ok_or_else(|| fail("the nodes need the next port".into()))?;
        let listener = TcpListener::bind(listen).await.map_err(|why| fail(why.to_string()))?;

        let (arrival_sender, mut arrivals) = mpsc::channel(HANDSHAKES_MAX);
        let accepting = AbortOnDrop(tokio::spawn(accept_standbys(listener, token, arrival_sender)));

        display.phase(&format!("waiting at {listen} for {count} standbys"), count.into());
        let deadline = Instant::now() + limit;
        let mut standbys = Vec::new();
        let mut warned = BTreeSet::new();
        while standbys.len() < count as usize {
            let Ok(Some(arrival)) = timeout_at(deadline, arrivals.recv()).await else {
                let advice = "start `hearsay-lab standby --master HOST` once for each node, or raise --await-timeout";
                return Err(fail(format!(
                    "only {} have connected within {limit:?}: {advice}",
                    standbys.len()
                )));
            };

            // Each distinct reason for a refusal is shown only once, however often it occurs.
            if let Err(reason) = admit_standby(&mut standbys, arrival).await
                && warned.len() < HANDSHAKES_MAX
                && warned.insert(reason.clone())
            {
                display.warn(&reason);
            }

            // A standby that connected early may have gone in the meantime.
            if standbys.len() == count as usize {
                standbys = keep_responsive(standbys).await;
            }
            display.progress(standbys.len() as u64);
        }

        // Sorting gives the same addresses the same node names in every experiment.
        standbys.sort_by_key(|standby| standby.offer.addr);

        let dismissing = AbortOnDrop(tokio::spawn(async move {
            while let Some(arrival) = arrivals.recv().await {
                if let Ok(mut surplus) = arrival {
                    let _ = surplus.connection.send(&StandbyCommand::Finish).await;
                }
            }
        }));

        Ok(Self {
            control: SocketAddr::new(listen.ip(), control_port),
            standbys,
            last_exit_poll: Instant::now(),
            _tasks: [accepting, dismissing],
        })
    }

    /// Returns the kind of backend that the standbys resemble most, and a description of them for the result's
    /// manifest.
    pub(crate) fn describe(&self) -> (BackendKind, String) {
        // The part of a boot id after a slash is the offset of a time namespace, which does not make it another
        // machine.
        let kernels = self
            .standbys
            .iter()
            .map(|standby| standby.offer.boot_id.split('/').next());
        let machines = kernels.collect::<BTreeSet<_>>().len();
        let are_containers = self.standbys.iter().all(|standby| standby.offer.is_container);
        let (kind, noun) = if are_containers {
            (BackendKind::Docker, "containers")
        } else {
            (BackendKind::Local, "processes")
        };
        let plural = if machines == 1 { "" } else { "s" };
        (kind, format!("awaited {noun} on {machines} machine{plural}"))
    }

    /// Sends a command to the standby of the node `name`, and returns the node's status.
    async fn call(&mut self, name: &str, command: &StandbyCommand) -> Result<NodeStatus, BackendError> {
        let found = (0..)
            .zip(&mut self.standbys)
            .find(|(index, _)| node_name(*index) == name);
        let (_, standby) = found.ok_or_else(|| BackendError::new(format!("find {name}"), "it has no standby"))?;

        standby.is_started = matches!(command, StandbyCommand::Start { .. });
        let what = format!("reach the standby of {name} ({})", standby.offer.addr);
        standby.call(command).await.map_err(|why| BackendError::new(what, why))
    }
}

/// Adds a standby that has arrived. If another standby offers the same address, the new one replaces it only if the old
/// one no longer responds. Returns the reason if the new standby is refused.
async fn admit_standby(standbys: &mut Vec<Standby>, arrival: HandshakeResult) -> Result<(), String> {
    let mut newcomer = arrival?;
    let addr = newcomer.offer.addr;
    if let Some(index) = standbys.iter().position(|standby| standby.offer.addr == addr) {
        if standbys[index].call(&StandbyCommand::Status).await.is_ok() {
            let reason = format!("two standbys offer the address {addr}: give each its own --port or --bind");
            let _ = newcomer.connection.send(&StandbyCommand::Reject(reason.clone())).await;
            return Err(reason);
        }
        standbys.remove(index);
    }

    standbys.push(newcomer);
    Ok(())
}

/// Returns the standbys that still respond.
async fn keep_responsive(standbys: Vec<Standby>) -> Vec<Standby> {
    let mut kept = Vec::new();
    for mut standby in standbys {
        if standby.call(&StandbyCommand::Status).await.is_ok() {
            kept.push(standby);
        }
    }
    kept
}

/// Accepts connections, authenticates each in a task of its own, and sends the outcomes to `arrivals`.
async fn accept_standbys(listener: TcpListener, token: Token, arrivals: mpsc::Sender<HandshakeResult>) {
    let mut handshakes = JoinSet::new();
    loop {
        while handshakes.try_join_next().is_some() {}
        if handshakes.len() >= HANDSHAKES_MAX {
            handshakes.join_next().await;
        }

        let Ok((stream, peer)) = listener.accept().await else {
            // Either there are no free file descriptors, or the peer is gone. An immediate retry would not help.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };

        let token = token.clone();
        let arrivals = arrivals.clone();
        handshakes.spawn(async move {
            let arrival = timeout(RESPONSE_TIMEOUT, handshake(stream, &token))
                .await
                .unwrap_or_else(|elapsed| Err(elapsed.into()))
                .map_err(|why| format!("refused a standby at {}: {why}", peer.ip()));
            let _ = arrivals.send(arrival).await;
        });
    }
}

/// Performs the handshake, in which first the standby and then the master proves that it knows the token.
async fn handshake(stream: TcpStream, token: &Token) -> io::Result<Standby> {
    let mut connection = JsonConnection::new(stream)?;
    let our_challenge = token::challenge();
    connection.send(&StandbyCommand::Challenge(our_challenge)).await?;

    let offer: StandbyOffer = connection.receive().await?;
    if offer.proof != token.prove(Side::Node, &offer.challenge, &our_challenge) {
        let reason = "its token differs from the master's";
        connection.send(&StandbyCommand::Reject(reason.to_owned())).await?;
        return Err(io::Error::other(reason));
    }

    let proof = token.prove(Side::Master, &offer.challenge, &our_challenge);
    connection.send(&StandbyCommand::Proof(proof)).await?;
    Ok(Standby { offer, connection, is_started: false })
}

impl Backend for StandbyBackend {
    fn gossip_addr(&self, index: u32) -> Result<SocketAddr, BackendError> {
        let addr = self.standbys.get(index as usize).map(|standby| standby.offer.addr);
        addr.ok_or_else(|| BackendError::new(format!("an address for node {}", index + 1), "it has no standby"))
    }

    fn control_addr(&self) -> SocketAddr {
        self.control
    }

    /// Returns the number of nodes to start at a time.
    fn batch(&self) -> usize {
        16
    }

    async fn start(&mut self, nodes: &[NodeSpec]) -> Result<(), BackendError> {
        for node in nodes {
            let start = StandbyCommand::Start {
                arguments: node.arguments.clone(),
                control_port: self.control.port(),
            };
            if let Some(reason) = self.call(&node.name, &start).await? {
                return Err(BackendError::new(
                    format!("start {} at {}", node.name, node.addr),
                    reason,
                ));
            }
        }
        Ok(())
    }

    async fn kill(&mut self, name: &str) -> Result<(), BackendError> {
        self.call(name, &StandbyCommand::Kill).await.map(drop)
    }

    async fn ended(&mut self) -> Vec<(String, String)> {
        if self.last_exit_poll.elapsed() < EXIT_POLL_INTERVAL {
            return Vec::new();
        }

        let mut ended = Vec::new();
        for (index, standby) in (0..).zip(&mut self.standbys).filter(|(_, standby)| standby.is_started) {
            let status = standby.call(&StandbyCommand::Status).await;
            let reason =
                status.unwrap_or_else(|why| Some(format!("its standby at {} is lost: {why}", standby.offer.addr)));
            ended.extend(reason.map(|reason| (node_name(index), reason)));
        }

        self.last_exit_poll = Instant::now();
        ended
    }

    async fn stop_all(&mut self) -> Result<(), BackendError> {
        for mut standby in self.standbys.drain(..) {
            // The error is ignored, because a standby that misses this command stops its node when the connection
            // closes.
            let _ = standby.connection.send(&StandbyCommand::Finish).await;
        }
        Ok(())
    }
}
