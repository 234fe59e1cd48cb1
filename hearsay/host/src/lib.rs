//! What an agent does for a server: it runs orders, and reports how they end. It is internal to Hearsay, and may change
//! with any release.
//!
//! ```text
//!  server ◀─ gRPC ─▶ session ◀─ messages ─▶ host, on a thread of its own ─▶ orders/57/ ◀─ runner ─▶ command
//! ```
//!
//! - `identity`: the agent's folder, its key, and how a machine becomes a host.
//! - `session`: the stream to the server, which is opened again whenever it breaks.
//! - [`Host`] decides what happens to each order. `machine` gives it the files and processes, `log` the output, `facts`
//!   what the machine is.
//! - `runner`: the process that runs one order, its `task`. It and the agent `wake` each other.
//! - `command` starts and ends a command, perhaps under another `account`. `processes` finds what that started.
//! - `exec`, `file`, `reboot`: the actions. `env_file` and `script` serve `exec`.
//! - `steps`: the parts of updates, and the health of what they installed. `unpack` extracts archives.
//! - `ssh`: the same actions on another machine, which has no agent.
//!
//! No order runs twice: one whose runner has died without a result ends as "interrupted". Neither the end of the agent
//! nor that of the server disturbs a command.

#![forbid(unsafe_code)]

mod account;
mod command;
mod env_file;
mod error;
mod exec;
mod facts;
mod file;
mod identity;
mod log;
mod machine;
mod mask;
mod names;
mod processes;
mod reboot;
pub mod relay;
pub mod runner;
mod script;
mod session;
#[cfg(feature = "ssh")]
pub mod ssh;
pub mod steps;
mod task;
mod tool_settings;
mod transfer;
mod unpack;
mod wake;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Instant;

use control::host::{self, Host};
use control::session::{FromHost, ToHost};
use gossip_node::Config;
use tokio::sync::mpsc::{Receiver, Sender, UnboundedSender, channel};
use tokio::time::timeout;

pub use error::Error;
use identity::Identity;
pub use identity::join_network;
use machine::Machine;
use steps::tracker::Components;
use wake::Watches;

/// Most messages of the server that wait for the disk.
const INPUTS_MAX: usize = 64;

/// The file that makes an agent's folder that of a host by SSH. None of its orders may touch this machine.
const SSH_FILE: &str = "ssh";

/// Something that happens to the host.
#[derive(Debug)]
enum Input {
    /// A session begins. The host sends its messages there, and is at this address in the gossip network.
    Connected(UnboundedSender<FromHost>, String),
    /// The agent ends the session.
    #[cfg(feature = "ssh")]
    Disconnected,
    /// The server says something.
    Received(ToHost),
    /// The server gave up this host.
    Removed,
}

/// The orders of this machine, and the server that gives them.
#[derive(Debug)]
pub struct Tasks {
    identity: Identity,
    host: Host<Machine>,
    components: Components,
}

/// The state that the thread of the orders shares with an agent that stands in for another machine.
#[derive(Debug, Default)]
struct Proxy {
    /// They replace the facts of this machine.
    facts: Mutex<String>,
    /// True while an order waits or runs.
    is_busy: AtomicBool,
}

impl Proxy {
    fn facts(&self) -> std::sync::MutexGuard<'_, String> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether the agent with this folder is, or may be, that of a host by SSH.
fn is_by_ssh(data: &Path) -> bool {
    !base::stored::is_missing(&data.join(SSH_FILE))
}

impl Tasks {
    /// Makes the machine a host of the server with this join token, if it is none yet. Waits for as long as the server
    /// does not answer.
    pub async fn prepare(token: &str, config: &Config) -> Result<Self, Error> {
        if let Some(data) = config.data.as_deref().filter(|data| data.is_dir() && is_by_ssh(data)) {
            let data = data.display();
            return Err(Error::Usage(format!("{data} is the folder of a host by SSH: add --ssh, or name another one")));
        }
        let machine = async |_: &Path| Ok(std::fs::read_to_string("/etc/machine-id").unwrap_or_default());
        Self::open(Identity::enrol(token, config, machine).await?, config)
    }

    fn open(identity: Identity, config: &Config) -> Result<Self, Error> {
        let host = Host::open(Machine, identity.data()).map_err(|error| {
            Error::Failed(format!("cannot read the orders in {}: {error}", identity.data().display()))
        })?;
        let components = Components::new(identity.data(), config.name.clone().unwrap_or_default());
        Ok(Self { identity, host, components })
    }

    /// Runs orders until the agent ends. `address` is that of the agent in the gossip network.
    pub fn start(self, address: SocketAddr) {
        let (identity, host) = self.work(None);
        tokio::spawn(async move { session::run(&identity, address.to_string(), &host).await });
    }

    /// Starts the thread of the orders, and returns the way to it.
    fn work(self, proxy: Option<Arc<Proxy>>) -> (Identity, Sender<Input>) {
        let Self { identity, host, components } = self;
        let (sender, inputs) = channel(INPUTS_MAX);
        // Disks are slow at times, and the members wait for this agent's answers.
        tokio::task::spawn_blocking(move || work(host, components, inputs, proxy.as_deref()));
        (identity, sender)
    }
}

fn work(mut host: Host<Machine>, mut components: Components, mut inputs: Receiver<Input>, proxy: Option<&Proxy>) {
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
        while let Some(mut message) = host.poll_message() {
            if let (FromHost::Facts(facts), Some(proxy)) = (&mut message, proxy) {
                facts.clone_from(&proxy.facts());
            }
            // Should the session have ended, the next one begins with all that is still worth telling.
            if let Some(session) = &session {
                let _ = session.send(message);
            }
        }
        proxy.inspect(|proxy| proxy.is_busy.store(host.is_busy(), Ordering::Relaxed));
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
                host.connect(address);
                session = Some(messages);
            }
            #[cfg(feature = "ssh")]
            Ok(Some(Input::Disconnected)) => session = None,
            Ok(Some(Input::Received(message))) => host.handle(message),
            Ok(Some(Input::Removed)) => host.cancel_all(),
            Err(()) => {}
        }
    }
}
