//! Messages between a standby and its master, one JSON object per line. Both are the same program.

use std::io;
use std::net::SocketAddr;

use event_log::lines::LineReader;
use event_log::token::{Challenge, Proof};
use nix::sys::socket::{setsockopt, sockopt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// Longest line, bytes.
const LINE_MAX: usize = 1 << 16;

/// Seconds of silence after which the kernel asks whether the other machine is still there, and between its questions.
const KEEPALIVE_SECONDS: u32 = 10;

/// A message from the master.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Command {
    /// First line of a connection. The response is an [`Offer`].
    Challenge(Challenge),
    /// Response to an offer with the right proof.
    Proof(Proof),
    /// The standby cannot be used, for this reason. It exits with an error.
    Reject(String),
    /// Starts the node, after an earlier one has ended. The response is a [`Status`].
    Start {
        arguments: Vec<String>,
        /// Port at which the node reaches the master.
        control_port: u16,
    },
    /// Kills the node. The response is a [`Status`].
    Kill,
    /// Asks for the [`Status`].
    Status,
    /// The standby is no longer needed. It exits without an error.
    Finish,
}

/// A standby's offer to run a node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) challenge: Challenge,
    pub(super) proof: Proof,
    /// Gossip address of the node.
    pub(super) addr: SocketAddr,
    pub(super) boot_id: String,
    pub(super) is_container: bool,
}

/// `None` while the node runs. Otherwise the reason why it does not.
pub(super) type Status = Option<String>;

#[derive(Debug)]
pub(super) struct Connection {
    lines: LineReader<OwnedReadHalf>,
    write: OwnedWriteHalf,
}

impl Connection {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        setsockopt(&stream, sockopt::KeepAlive, &true)?;
        setsockopt(&stream, sockopt::TcpKeepIdle, &KEEPALIVE_SECONDS)?;
        setsockopt(&stream, sockopt::TcpKeepInterval, &KEEPALIVE_SECONDS)?;
        let (read, write) = stream.into_split();
        let mut lines = LineReader::new(read);
        lines.set_length_max(LINE_MAX);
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
