//! The messages between the master and a standby. Each message is one line of JSON. Both sides are the same executable.

use std::io;
use std::net::SocketAddr;

use gossip_records::lines::LineReader;
use gossip_records::token::{Challenge, Proof};
use nix::sys::socket::{setsockopt, sockopt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// The maximum length of a line in bytes.
const LINE_BYTES_MAX: usize = 1 << 16;

/// The seconds of silence after which the kernel sends a TCP keepalive probe, and the seconds between further probes.
const KEEPALIVE_SECONDS: u32 = 10;

/// A message from the master.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StandbyCommand {
    /// Opens a connection by challenging the standby to prove that it knows the token. The response is a
    /// [`StandbyOffer`].
    Challenge(Challenge),
    /// Accepts an offer whose proof was right, and proves that the master knows the token too.
    Proof(Proof),
    /// Refuses the standby for this reason. The standby then exits with an error.
    Reject(String),
    /// Starts the node, once any earlier process of it has exited. The response is a [`NodeStatus`].
    Start {
        arguments: Vec<String>,
        /// Port at which the node reaches the master.
        control_port: u16,
    },
    /// Kills the node. The response is a [`NodeStatus`].
    Kill,
    /// Asks for the [`NodeStatus`].
    Status,
    /// Tells the standby that it is no longer needed. The standby then exits without an error.
    Finish,
}

/// A standby's offer to run a node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StandbyOffer {
    /// The standby's challenge to the master.
    pub(super) challenge: Challenge,
    /// The proof that the standby knows the token.
    pub(super) proof: Proof,
    /// Gossip address of the node.
    pub(super) addr: SocketAddr,
    /// The boot id of the standby's kernel, by which the master counts the machines.
    pub(super) boot_id: String,
    pub(super) is_container: bool,
}

/// The status of a node: `None` while it runs, and otherwise the reason why it does not.
pub(super) type NodeStatus = Option<String>;

/// A TCP connection that carries lines of JSON, on either side.
#[derive(Debug)]
pub(super) struct JsonConnection {
    lines: LineReader<OwnedReadHalf>,
    write: OwnedWriteHalf,
}

impl JsonConnection {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        setsockopt(&stream, sockopt::KeepAlive, &true)?;
        setsockopt(&stream, sockopt::TcpKeepIdle, &KEEPALIVE_SECONDS)?;
        setsockopt(&stream, sockopt::TcpKeepInterval, &KEEPALIVE_SECONDS)?;

        let (read, write) = stream.into_split();
        let mut lines = LineReader::new(read);
        lines.set_length_max(LINE_BYTES_MAX);
        Ok(Self { lines, write })
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.write.write_all(&line).await
    }

    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let line = self.lines.next().await.map_err(io::Error::other)?;
        let line = line.ok_or_else(|| io::Error::other("the connection was closed"))?;
        serde_json::from_slice(line).map_err(|error| io::Error::other(format!("an unexpected message: {error}")))
    }
}
