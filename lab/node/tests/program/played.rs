//! Helpers for tests with two members of a cluster: an `InProcessMember` that runs inside the test, and an `Agent`
//! that is a process of `hearsay-node`.

use std::fs::File;
use std::net::{SocketAddr, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use gossip_core::raw::{Input, Setup};
use gossip_core::{Config, Node};
use hearsay_testing::{TIMEOUT, until_seen};
use rustix::process::{Pid, Signal, kill_process};

/// A gossip node with a real UDP socket, which runs only during `run_until`.
pub(crate) struct InProcessMember {
    pub(crate) node: Node<SocketAddr>,
    pub(crate) socket: UdpSocket,
    started_at: Instant,
}

impl InProcessMember {
    pub(crate) fn new(setup: &Setup<'_, SocketAddr>) -> Self {
        // Binding may need several attempts: while another test starts a process, that process briefly holds a copy of
        // the socket of an earlier member.
        let socket = until_seen("a free address", || UdpSocket::bind(setup.local), Result::is_ok).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
        let node = Node::new(gossip_core::Instant::ZERO, Config::local(), setup).unwrap();
        Self { node, socket, started_at: Instant::now() }
    }

    pub(crate) fn now(&self) -> gossip_core::Instant {
        gossip_core::Instant::from_nanos(self.started_at.elapsed().as_nanos() as u64)
    }

    /// Runs the node until `is_done` holds. Panics with the description `what` if that takes longer than `TIMEOUT`.
    pub(crate) fn run_until(&mut self, what: &str, is_done: impl Fn(&Node<SocketAddr>) -> bool) {
        let started = Instant::now();
        let mut buffer = [0; 2048];
        while !is_done(&self.node) {
            assert!(started.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {what}");

            while let Some(transmit) = self.node.poll_transmit(self.now(), &mut buffer) {
                let _ = self.socket.send_to(&buffer[..transmit.len], transmit.to);
            }
            while self.node.poll_event().is_some() {}

            let received = self.socket.recv_from(&mut buffer);
            let now = self.now();
            match received {
                Ok((len, from)) => drop(self.node.handle(now, Input::Datagram { from, bytes: &buffer[..len] })),
                Err(_) => drop(self.node.handle(now, Input::Timeout)),
            }
        }
    }
}

/// An agent that is killed when it goes out of scope.
pub(crate) struct Agent(pub(crate) Child);

impl Agent {
    /// Starts an agent with the preset `local`. `configure` may add to its command.
    ///
    /// By default its log goes to `/dev/full`, which also tests that failing to write the log does not stop the agent.
    pub(crate) fn start(addr: SocketAddr, seed: Option<SocketAddr>, configure: impl FnOnce(&mut Command)) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearsay-node"));
        command.args(["--bind", &addr.to_string(), "--protocol", r#"{"preset":"local"}"#]);
        command.env("HEARSAY_LOG", "debug");
        command.stderr(File::options().write(true).open("/dev/full").unwrap());
        if let Some(seed) = seed {
            command.args(["--join", &seed.to_string()]);
        }

        configure(&mut command);
        Self(command.stdin(Stdio::null()).spawn().unwrap())
    }

    /// Sends the agent a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
