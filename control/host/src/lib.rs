//! The managed host of the control plane: the part of an agent that runs a control server's orders and reports their
//! results. This crate is internal to Hearsay, and may change with any release.
//!
//! Each order gets a folder, and a process of its own, the runner. One thread of the agent, the *order thread*, manages
//! all orders.
//!
//! ```text
//!  server ◀─ gRPC ─▶ session ◀─ messages ─▶ host, on a thread of its own ─▶ orders/57/ ◀─ runner ─▶ command
//! ```
//!
//! No order runs twice: if a runner dies without a result, its order ends as "interrupted". A running command is not
//! disturbed when the agent or the server stops.

#![forbid(unsafe_code)]

mod account;
mod command;
mod env_file;
mod error;
mod exec;
mod facts;
mod file;
mod identity;
mod levels;
mod log;
mod machine;
mod mask;
mod names;
mod platform;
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

use anyhow::{Context, anyhow};
use gossip_node::Config;
use hearsay_control::host::{self, Host};
use hearsay_control::session::{FromHost, ToHost};
use tokio::sync::mpsc::{Receiver, Sender, UnboundedSender, channel};
use tokio::time::timeout;

pub use error::Error;
use identity::HostIdentity;
pub use identity::join_network;
use machine::Machine;
use steps::tracker::ComponentTracker;
use wake::OrderWatches;

/// The capacity of the queue of server messages that wait for the order thread, which may be blocked on the disk.
const QUEUED_EVENTS_MAX: usize = 64;

/// The file that marks a data folder as belonging to a host that is reached by SSH. No order in such a folder may run
/// on this machine.
const SSH_FILE: &str = "ssh";

/// An event that the session passes to the order thread.
#[derive(Debug)]
enum SessionEvent {
    /// A session has begun. The fields are the channel for messages to the server, and this host's address in the
    /// gossip network.
    Connected(UnboundedSender<FromHost>, String),
    /// The agent has ended the session.
    #[cfg(feature = "ssh")]
    Disconnected,
    /// A message from the server has arrived.
    Received(ToHost),
    /// The server has removed this host.
    Removed,
}

/// An enrolled host that is ready to run its server's orders.
#[derive(Debug)]
pub struct EnrolledHost {
    identity: HostIdentity,
    host: Host<Machine>,
    /// Tracks the health of the software that updates have installed.
    components: ComponentTracker,
}

/// The state that the order thread shares with an agent that acts for another machine by SSH.
#[derive(Debug, Default)]
struct SshProxyState {
    /// The description of the remote machine, as JSON. It is sent to the server in place of this machine's facts.
    facts: Mutex<String>,
    /// True while an order waits or runs.
    is_busy: AtomicBool,
}

impl SshProxyState {
    fn facts(&self) -> std::sync::MutexGuard<'_, String> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether a data folder belongs to a host that is reached by SSH. If the marker file cannot be examined, the
/// answer is yes.
fn is_ssh_host(data: &Path) -> bool {
    !hearsay_base::stored::is_missing(&data.join(SSH_FILE))
}

impl EnrolledHost {
    /// Enrols the machine with this join token unless it is enrolled already, and loads its orders. If an enrolment is
    /// needed, this waits for as long as the server does not answer.
    pub async fn prepare(token: &str, config: &Config) -> Result<Self, Error> {
        if let Some(data) = config.data.as_deref().filter(|data| data.is_dir() && is_ssh_host(data)) {
            let data = data.display();
            return Err(Error::Usage(anyhow!(
                "{data} is the folder of a host by SSH: add --ssh, or name another one"
            )));
        }

        let machine_id = async |_: &Path| Ok(std::fs::read_to_string("/etc/machine-id").unwrap_or_default());
        Self::open(HostIdentity::enrol(token, config, machine_id).await?, config)
    }

    fn open(identity: HostIdentity, config: &Config) -> Result<Self, Error> {
        let host = Host::open(Machine, identity.data())
            .with_context(|| format!("cannot read the orders in {}", identity.data().display()))?;
        let components = ComponentTracker::new(identity.data(), config.name.clone().unwrap_or_default());
        Ok(Self { identity, host, components })
    }

    /// Starts running orders in the background, until the agent exits. `address` is the agent's address in the gossip
    /// network.
    pub fn start(self, address: SocketAddr) {
        let (identity, order_thread) = self.spawn_order_thread(None);
        tokio::spawn(async move { session::run(&identity, address.to_string(), &order_thread).await });
    }

    /// Starts the order thread, and returns the host's identity and the channel to that thread.
    fn spawn_order_thread(self, proxy: Option<Arc<SshProxyState>>) -> (HostIdentity, Sender<SessionEvent>) {
        let Self { identity, host, components } = self;
        let (sender, inputs) = channel(QUEUED_EVENTS_MAX);
        // The work gets a thread of its own, because a slow disk must not delay this agent's answers to other gossip
        // members.
        tokio::task::spawn_blocking(move || run_order_thread(host, components, inputs, proxy.as_deref()));
        (identity, sender)
    }
}

/// The loop of the order thread. It drives the host's state machine and the health checks of installed software, until
/// the channel of inputs is closed.
fn run_order_thread(
    mut host: Host<Machine>,
    mut components: ComponentTracker,
    mut inputs: Receiver<SessionEvent>,
    proxy: Option<&SshProxyState>,
) {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return;
    };
    let _context = runtime.enter();

    let mut watches = OrderWatches::default();
    let started = Instant::now();
    let mut session: Option<UnboundedSender<FromHost>> = None;

    loop {
        host.work(started.elapsed());
        // A step of an update has ended, so the tracker's view of the installed software may be out of date.
        if host.take_ended_update() {
            components.invalidate();
        }

        // Health checks pause while a step of an update is running.
        let is_tracking = !host.is_updating();
        let facts_changed = is_tracking && components.tick(started.elapsed());
        if facts_changed {
            host.tell_facts();
        }

        while let Some(mut message) = host.poll_message() {
            if let (FromHost::Facts(facts), Some(proxy)) = (&mut message, proxy) {
                facts.clone_from(&proxy.facts());
            }
            // A message may be lost if the session has ended. The next session begins by sending all that still
            // matters.
            if let Some(session) = &session {
                let _ = session.send(message);
            }
        }
        if let Some(proxy) = proxy {
            proxy.is_busy.store(host.is_busy(), Ordering::Relaxed);
        }

        // Wait for an input (`Ok`). A runner's output or exit, a finished health check and the timeout all give
        // `Err(())`, which only starts the next round.
        // `update` watches the folders of the running orders, and returns the delay until they must be checked. Without
        // such orders, the wait is `host::FACTS`, the interval at which the host sends its facts to the server.
        let wait_time = watches.update(host.running()).unwrap_or(host::FACTS);
        let wait_time = components
            .time_until_due(started.elapsed())
            .filter(|_| is_tracking)
            .map_or(wait_time, |due| due.min(wait_time));
        let woken = poll_fn(|context| match inputs.poll_recv(context) {
            Poll::Pending if is_tracking && components.poll(context).is_ready() => Poll::Ready(Err(())),
            Poll::Pending => watches.poll(context).map(Err),
            input => input.map(Ok),
        });

        match runtime.block_on(timeout(wait_time, woken)).unwrap_or(Err(())) {
            Ok(None) => return,
            Ok(Some(SessionEvent::Connected(messages, address))) => {
                host.connect(address);
                session = Some(messages);
            }
            #[cfg(feature = "ssh")]
            Ok(Some(SessionEvent::Disconnected)) => session = None,
            Ok(Some(SessionEvent::Received(message))) => host.handle(message),
            Ok(Some(SessionEvent::Removed)) => host.cancel_all(),
            Err(()) => {}
        }
    }
}
