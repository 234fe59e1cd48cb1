//! What an agent does for a server: it runs orders, and reports how they end.
//!
//! ```text
//!  server ◀─ gRPC ─▶ session ◀─ messages ─▶ host, on a thread of its own ─▶ orders/57/ ◀─ runner ─▶ command
//! ```
//!
//! - `identity`: the agent's folder, its key, and how a machine becomes a host.
//! - `session`: the stream to the server, which is opened again whenever it breaks.
//! - [`Host`] decides what happens to each order. `machine` gives it the files and processes, `log` the output, `facts` what the machine is.
//! - `runner`: the process that runs one order, its `task`. It and the agent `wake` each other.
//! - `command` starts and ends a command, perhaps under another `account`. `processes` finds what that started.
//! - `exec`, `file`, `reboot`: the actions. `env_file` and `script` serve `exec`.
//! - `steps`: the parts of updates, and the health of what they installed. `unpack` extracts archives.
//!
//! No order runs twice: one whose runner has died without a result ends as "interrupted". Neither the end of the agent nor that of the server
//! disturbs a command.

mod account;
mod command;
mod env_file;
mod exec;
mod facts;
mod file;
mod identity;
mod log;
mod machine;
mod names;
mod processes;
mod reboot;
pub(crate) mod relay;
pub(crate) mod runner;
mod script;
mod session;
pub(crate) mod steps;
mod task;
mod transfer;
mod unpack;
mod wake;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Instant;

use control::host::{self, Host};
use control::session::{FromHost, ToHost};
use gossip_node::Config;
use tokio::sync::mpsc::{Receiver, UnboundedSender, channel};
use tokio::time::timeout;

use crate::error::Error;
use identity::Identity;
pub(crate) use identity::join_network;
use machine::Machine;
use steps::tracker::Components;
use wake::Watches;

/// Most messages of the server that wait for the disk.
const INPUTS_MAX: usize = 64;

/// Something that happens to the host.
#[derive(Debug)]
enum Input {
    /// A session begins. The host sends its messages there, and is at this address in the gossip network.
    Connected(UnboundedSender<FromHost>, SocketAddr),
    /// The server says something.
    Received(ToHost),
    /// The server gave up this host.
    Removed,
}

/// The orders of this machine, and the server that gives them.
#[derive(Debug)]
pub(crate) struct Tasks {
    identity: Identity,
    host: Host<Machine>,
    components: Components,
}

impl Tasks {
    /// Makes the machine a host of the server with this join token, if it is none yet. Waits for as long as the server does not answer.
    pub(crate) async fn prepare(token: &str, config: &Config) -> Result<Self, Error> {
        let identity = Identity::enrol(token, config).await?;
        let host = Host::open(Machine, identity.data()).map_err(|error| {
            Error::Failed(format!("cannot read the orders in {}: {error}", identity.data().display()))
        })?;
        let components = Components::new(identity.data(), config.name.clone().unwrap_or_default());
        Ok(Self { identity, host, components })
    }

    /// Runs orders until the agent ends. `address` is that of the agent in the gossip network.
    pub(crate) fn start(self, address: SocketAddr) {
        let Self { identity, host, components } = self;
        let (sender, inputs) = channel(INPUTS_MAX);
        // Disks are slow at times, and the members wait for this agent's answers.
        tokio::task::spawn_blocking(|| work(host, components, inputs));
        tokio::spawn(session::run(identity, address, sender));
    }
}

fn work(mut host: Host<Machine>, mut components: Components, mut inputs: Receiver<Input>) {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
    let _context = runtime.enter();
    let mut watches = Watches::default();
    let begin = Instant::now();
    let mut session: Option<UnboundedSender<FromHost>> = None;
    loop {
        host.work(begin.elapsed());
        if host.take_ended_update() {
            components.forget();
        }
        let is_tracking = !host.is_updating();
        if is_tracking && components.work(begin.elapsed()) {
            host.tell_facts();
        }
        while let Some(message) = host.poll_message() {
            // Should the session have ended, the next one begins with all that is still worth telling.
            if let Some(session) = &session {
                let _ = session.send(message);
            }
        }
        let time = watches.update(host.running()).unwrap_or(host::FACTS);
        let time = components.patience(begin.elapsed()).filter(|_| is_tracking).map_or(time, |due| due.min(time));
        let woken = poll_fn(|context| match inputs.poll_recv(context) {
            Poll::Pending if is_tracking && components.poll(context).is_ready() => Poll::Ready(Err(())),
            Poll::Pending => watches.poll(context).map(Err),
            input => input.map(Ok),
        });
        match runtime.block_on(timeout(time, woken)).unwrap_or(Err(())) {
            Ok(None) => return,
            Ok(Some(Input::Connected(messages, address))) => {
                host.connect(address.to_string());
                session = Some(messages);
            }
            Ok(Some(Input::Received(message))) => host.handle(message),
            Ok(Some(Input::Removed)) => host.cancel_all(),
            Err(()) => {}
        }
    }
}
