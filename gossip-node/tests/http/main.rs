//! The API over real sockets, as programs in other languages use it.

mod limits;
#[path = "../loopback/mod.rs"]
mod loopback;
mod page;
mod routes;
mod sockets;
mod state;
mod streams;

use std::path::PathBuf;
use std::time::Duration;

use gossip_node::http::{self, Listen, Server};
use gossip_node::{Agent, Config};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

const PATIENCE: Duration = Duration::from_secs(20);

/// An agent with its API.
struct Node {
    agent: Agent,
    server: Server,
    socket: PathBuf,
    _folder: TempDir,
}

/// An answer of the API.
#[derive(Debug)]
struct Answer {
    status: u16,
    headers: String,
    body: String,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

impl Node {
    async fn start(name: &str, seeds: &[&Node]) -> Self {
        let mut config = Config::new(loopback::unused());
        config.name = Some(name.to_owned());
        config.join = seeds.iter().map(|seed| seed.agent.address().to_string()).collect();
        config.set("protocol", "local").unwrap();
        let (agent, _) = Agent::start(config).await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("agent.sock");
        let server = http::serve(&agent, Listen::new(&socket), axum::Router::new()).await.unwrap();
        Self { agent, server, socket, _folder: folder }
    }

    /// Starts agents that know each other, named n1, n2 and so on.
    async fn cluster(size: usize) -> Vec<Self> {
        let mut nodes: Vec<Self> = Vec::new();
        for number in 1..=size {
            let seeds: Vec<&Self> = nodes.iter().take(1).collect();
            nodes.push(Self::start(&format!("n{number}"), &seeds).await);
        }
        for node in &nodes {
            until("all know the names of all", async || {
                let members = node.get("/api/members").await.json();
                let names =
                    members.as_array().unwrap().iter().filter(|row| row["name"].as_str().unwrap().starts_with('n'));
                names.count() == size
            })
            .await;
        }
        nodes
    }

    async fn connect(&self) -> UnixStream {
        UnixStream::connect(&self.socket).await.unwrap()
    }

    async fn call(&self, method: &str, path: &str, body: &str) -> Answer {
        call(self.connect().await, method, path, "", body).await
    }

    async fn get(&self, path: &str) -> Answer {
        self.call("GET", path, "").await
    }

    async fn stream(&self, path: &str, headers: &str) -> Stream {
        Stream::open(self.connect().await, "GET", path, headers, "").await
    }
}

async fn send(to: &mut (impl AsyncWrite + Unpin), method: &str, path: &str, headers: &str, body: &str) {
    let len = body.len();
    let request =
        format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len}\r\n{headers}\r\n{body}");
    to.write_all(request.as_bytes()).await.unwrap();
}

/// Asks on a connection of its own.
async fn call(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> Answer {
    send(&mut io, method, path, &format!("Connection: close\r\n{headers}"), body).await;
    let mut text = String::new();
    timeout(PATIENCE, io.read_to_string(&mut text)).await.expect("an answer in time").unwrap();
    let (headers, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer: {text:?}"));
    Answer { status: headers[9..12].parse().unwrap(), headers: headers.to_owned(), body: body.to_owned() }
}

/// An open stream of server-sent events.
struct Stream {
    io: BufReader<UnixStream>,
    status: u16,
}

impl Stream {
    async fn open(mut io: UnixStream, method: &str, path: &str, headers: &str, body: &str) -> Self {
        send(&mut io, method, path, &format!("Connection: close\r\nAccept: text/event-stream\r\n{headers}"), body)
            .await;
        let mut io = BufReader::new(io);
        let mut line = String::new();
        timeout(PATIENCE, io.read_line(&mut line)).await.expect("an answer in time").unwrap();
        Self { io, status: line[9..12].parse().unwrap() }
    }

    /// Returns the next message, or `None` at the end.
    async fn next(&mut self) -> Option<Value> {
        loop {
            let mut line = String::new();
            if timeout(PATIENCE, self.io.read_line(&mut line)).await.expect("a line in time").unwrap() == 0 {
                return None;
            }
            if let Some(data) = line.strip_prefix("data: ") {
                return Some(serde_json::from_str(data).unwrap());
            }
        }
    }
}

/// Waits until a condition holds.
async fn until(what: &str, done: impl AsyncFn() -> bool) {
    let waiting = async {
        while !done().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(PATIENCE, waiting).await.is_ok(), "not within {PATIENCE:?}: {what}");
}
