//! Tests the agent's HTTP API over real sockets, as programs in other languages use it. This file has the shared
//! helpers.

mod limits;
#[path = "../loopback/mod.rs"]
mod loopback;
mod owners;
mod page;
mod routes;
mod sockets;
mod state;
mod streams;
mod workers;

use std::path::PathBuf;

use gossip_node::http::{self, Listen, Server};
use gossip_node::{Agent, Builder, Config};
use hearsay_testing::http::{Request, Response};
use hearsay_testing::{TIMEOUT, until_async};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

/// An agent, and the server of its HTTP API on a Unix socket.
struct TestNode {
    agent: Agent,
    server: Server,
    socket: PathBuf,
    _folder: TempDir,
}

impl TestNode {
    /// Starts an agent with this name, which joins through `seeds`.
    async fn start(name: &str, seeds: &[&TestNode]) -> Self {
        let mut config = Config::new(loopback::unused_address());
        config.name = Some(name.to_owned());
        config.join = seeds.iter().map(|seed| seed.agent.address().to_string()).collect();
        config.set("protocol", "local").unwrap();
        let (agent, _) = Builder::from(config).start().await.unwrap();

        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("agent.sock");
        let server = http::serve(&agent, Listen::new(&socket), axum::Router::new())
            .await
            .unwrap();
        Self { agent, server, socket, _folder: folder }
    }

    /// Starts agents that know each other, named n1, n2 and so on.
    async fn start_cluster(size: usize) -> Vec<Self> {
        let mut nodes: Vec<Self> = Vec::new();
        for number in 1..=size {
            let seeds: Vec<&Self> = nodes.iter().take(1).collect();
            nodes.push(Self::start(&format!("n{number}"), &seeds).await);
        }

        for node in &nodes {
            until_async("all know the names of all", async || {
                let members = node.get("/api/members").await.json();
                let named_members = members
                    .as_array()
                    .unwrap()
                    .iter()
                    .filter(|row| row["name"].as_str().unwrap().starts_with('n'));
                named_members.count() == size
            })
            .await;
        }

        nodes
    }

    async fn connect(&self) -> UnixStream {
        UnixStream::connect(&self.socket).await.unwrap()
    }

    /// Sends a request on a new connection and returns the response.
    async fn request(&self, method: &str, path: &str, body: &str) -> Response {
        Request::new(method, path)
            .body(body)
            .send_async(self.connect().await)
            .await
    }

    async fn get(&self, path: &str) -> Response {
        self.request("GET", path, "").await
    }

    /// Opens a stream of server-sent events with a GET request.
    async fn get_stream(&self, path: &str) -> EventStream {
        self.open_stream(Request::new("GET", path)).await
    }

    /// Sends a request that asks for server-sent events, and returns the stream.
    async fn open_stream(&self, request: Request) -> EventStream {
        let (response, io) = request
            .headers(&["Accept: text/event-stream"])
            .open_async(self.connect().await)
            .await;
        EventStream { io, status: response.status }
    }
}

/// An open stream of server-sent events.
struct EventStream {
    io: BufReader<UnixStream>,
    status: u16,
}

impl EventStream {
    /// Returns the JSON data of the next event, or `None` if the stream has ended.
    async fn next(&mut self) -> Option<Value> {
        loop {
            let mut line = String::new();
            let len = timeout(TIMEOUT, self.io.read_line(&mut line))
                .await
                .expect("a line in time")
                .unwrap();
            if len == 0 {
                return None;
            }
            if let Some(data) = line.strip_prefix("data: ") {
                return Some(serde_json::from_str(data).unwrap());
            }
        }
    }
}
