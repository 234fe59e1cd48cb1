//! The main loop of `hearsay-node`. It starts the gossip agent with the laboratory's instrumentation, and carries out
//! the orders of the master. It also handles signals, and exits if the master stays away for too long.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::{CommandError, Instant};
use gossip_node::{Agent, Builder, DatagramDirection, Driver, Error, Hook as _};
use gossip_records::clock::{boot_id, now_ns};
use gossip_records::control::{Order, Report};
use gossip_records::token::Token;
use thiserror::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{sleep_until, timeout};
use tracing::{debug, info, warn};

use crate::application::{self, Application};
use crate::crash;
use crate::faults::Faults;
use crate::flags::Flags;
use crate::laboratory::Laboratory;
use crate::link::{self, Message};
use crate::obey::OrderVerifier;
use crate::recording::RecordingFile;
use crate::records::Reports;
use crate::traffic;

/// Time limit for sending the last records to the master.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Reason why a node ended early.
#[derive(Debug, Error)]
pub(crate) enum NodeError {
    /// The agent did not start, or has ended.
    #[error(transparent)]
    Agent(#[from] Error),
    /// The file for the recording of inputs cannot be created.
    #[error("--record: cannot record into {}: {cause}", path.display())]
    Record {
        /// The file or folder.
        path: PathBuf,
        /// Cause.
        cause: io::Error,
    },
    /// The handlers of signals cannot be installed.
    #[error("cannot listen for signals: {0}")]
    Signals(io::Error),
    /// A crashed node cannot send the datagrams that were on the wire.
    #[error("cannot send the last datagrams from {address}: {cause}")]
    Rebind {
        /// The node's address.
        address: SocketAddr,
        /// Cause.
        cause: io::Error,
    },
    /// The master refused this node.
    #[error("the master refused this node: {0}")]
    Rejected(String),
    /// The application did not start, or has failed.
    #[error("application {name:?}: {reason}")]
    Application {
        /// The name of the application's program.
        name: String,
        /// The problem and its remedy.
        reason: String,
    },
    /// There was no master for too long.
    #[error("no master at {master} for {patience:?}: ending")]
    Orphaned {
        /// The master's address.
        master: SocketAddr,
        /// The time for which the node waited.
        patience: Duration,
    },
}

/// The next step of the main loop after it has handled a message or a signal.
enum NextStep {
    Continue,
    /// Leave the cluster gracefully, send the last records, and exit.
    Leave,
    /// Send the datagrams that were on the wire at the crash, and exit.
    FinishCrash,
    /// Exit at once.
    Stop,
}

struct ExperimentNode {
    agent: Agent,
    /// The node's instrumentation, which injects faults and keeps the records. It is also the agent's hook.
    laboratory: Laboratory,
    reports: Reports,
    /// The channel for the reports that outlast a lost connection. `None` without a master.
    lasting_reports: Option<mpsc::Sender<Report>>,
    /// The plan's application traffic, once the master has started it.
    traffic: Option<traffic::RunningTraffic>,
}

/// Runs a node until its master or a signal ends it. With `order_token`, the node also carries out orders that arrive
/// as datagrams and are authenticated with this token.
///
/// # Errors
/// Returns a [`NodeError`] if the node cannot start, its agent or application fails, or the master rejects it or stays
/// away.
pub(crate) async fn run(flags: Flags, order_token: Option<Token>) -> Result<(), NodeError> {
    let Flags { name, bind, mut config, laboratory: options } = flags;
    let netem_seed = config.seed.map(|seed| netem::seed::child(seed, "netem"));
    config.seed = config.seed.map(|seed| netem::seed::child(seed, "core"));

    let recording = options.record.map(|path| {
        let bytes_max = u64::from(options.record_max) << 20;
        RecordingFile::create(&path, &name, bytes_max).map_err(|cause| NodeError::Record { path, cause })
    });

    let faults = Faults::new(netem_seed.unwrap_or_else(now_ns), bind);
    let laboratory = Laboratory::new(faults, recording.transpose()?);
    laboratory.lock().order_verifier = order_token.map(OrderVerifier::new);
    let ordered_to_leave = laboratory.lock().leave_ordered.clone();
    let crashed = laboratory.lock().crashed.clone();
    let (agent, _) = Builder::from(config.clone()).hook(laboratory.clone()).start().await?;

    let life = laboratory.lock().life;
    let hello = Report::Hello {
        schema: gossip_records::SCHEMA,
        name: name.clone(),
        addr: bind,
        pid: std::process::id(),
        boot_id: boot_id(),
        life,
        takes_all_orders: true,
    };
    let orphan_timeout = options.orphan_timeout.get();
    let (mut messages, lasting_reports) = options.master.map(|master| link::connect(master, hello)).unzip();

    let mut application = Application::start(
        &agent,
        &laboratory,
        lasting_reports.clone(),
        &name,
        &options.application,
    )
    .await?;

    // The time at which the node gives up if it is not connected to a master.
    let mut orphan_deadline = tokio::time::Instant::now() + orphan_timeout;
    let mut signals = SignalListeners::new().map_err(NodeError::Signals)?;
    let mut node = ExperimentNode {
        agent,
        laboratory,
        reports: Reports::default(),
        lasting_reports,
        traffic: None,
    };

    loop {
        let next_step = tokio::select! {
            message = next_message(&mut messages) => {
                if matches!(message, Message::Lost) {
                    orphan_deadline = tokio::time::Instant::now() + orphan_timeout;
                }
                node.on_message(message).await?
            }
            () = sleep_until(orphan_deadline), if options.master.is_some() && !node.reports.is_connected() => {
                let master = options.master.unwrap_or(bind);
                return Err(NodeError::Orphaned { master, patience: orphan_timeout });
            }
            () = ordered_to_leave.notified() => NextStep::Leave,
            () = crashed.notified() => NextStep::FinishCrash,
            error = application::wait_for_failure(&mut application) => return Err(error),
            signal = signals.next() => {
                if signal == SignalKind::hangup() {
                    match node.agent.reload(config.clone()).await {
                        Ok(reloaded) => info!(changed = ?reloaded.changed, "reloaded"),
                        Err(error) => warn!(%error, "nothing has changed"),
                    }
                    NextStep::Continue
                } else {
                    info!("asked to end: saying goodbye");
                    NextStep::Leave
                }
            }
        };

        match next_step {
            NextStep::Continue => {}
            NextStep::Leave => return node.leave(&mut messages).await,
            NextStep::FinishCrash => {
                // The exit must not show to the node's watchers. The agent says goodbye to them in its next turn,
                // because it is now cut off from all members.
                for _turn in 0..2 {
                    node.agent.with(|_| ()).await?;
                }
                crash::exit_if_finished(&node.laboratory);

                drop(application);
                let address = node.agent.address();
                node.agent.stop().await?;
                return Err(crash::finish(&node.laboratory, address, &node.reports).await);
            }
            NextStep::Stop => {
                info!("ordered to stop");
                return Ok(node.agent.stop().await?);
            }
        }
    }
}

impl ExperimentNode {
    async fn on_message(&mut self, message: Message) -> Result<NextStep, NodeError> {
        match message {
            Message::Connected(reports) => self.reports.connected(reports),
            Message::Lost => self.reports.lost(),
            Message::Order(Order::Reject { reason }) => return Err(NodeError::Rejected(reason)),
            Message::Order(order) => return Ok(self.on_order(order).await?),
        }
        Ok(NextStep::Continue)
    }

    async fn on_order(&mut self, order: Order) -> Result<NextStep, Error> {
        debug!(?order, "ordered");
        let laboratory = self.laboratory.clone();
        match order {
            Order::Join { mut seeds } => {
                seeds.truncate(gossip_core::SEEDS_MAX);
                if let Err(error) = self
                    .agent
                    .with(|driver| driver.command(Command::Join { seeds }))
                    .await?
                {
                    warn!(%error, "refused");
                }
            }

            Order::StartEvent { index, payload_bytes } => {
                let start = move |driver: &mut Driver| start_event(driver, &laboratory, index, payload_bytes);
                if let Err(error) = self.agent.with(start).await? {
                    self.reports
                        .send(Report::Refused { reason: format!("event {index}: {error}") });
                }
            }

            // The fault is started in the agent's own task, so that the agent's driver then sees the fault's new
            // deadline.
            Order::Impair { fault, impairment } => {
                self.agent
                    .with(move |_| laboratory.lock().impair(now(), fault, impairment))
                    .await?;
            }
            Order::LoseInBursts { fault, loss, burst } => {
                self.agent
                    .with(move |_| laboratory.lock().lose_in_bursts(now(), fault, loss, burst))
                    .await?;
            }
            Order::StartFault { fault, model } => {
                self.agent
                    .with(move |_| laboratory.lock().start_fault(now(), fault, &model))
                    .await?;
            }
            Order::EmulateNetwork { nodes, network } => {
                self.agent
                    .with(move |_| laboratory.lock().emulate_network(now(), network, &nodes))
                    .await?;
            }
            Order::Heal => self.agent.with(move |_| laboratory.lock().heal(now())).await?,

            Order::StartTraffic { traffic, seed, nodes } if self.traffic.is_none() => {
                let running = traffic::RunningTraffic::start(&self.agent, &laboratory, traffic, seed, nodes).await?;
                self.traffic = Some(running);
            }
            // Traffic starts only once, and the other orders are for nodes that run a Maelstrom program instead of Hearsay.
            Order::StartTraffic { .. }
            | Order::Init { .. }
            | Order::PeerCrashed { .. }
            | Order::PeerRestarted { .. } => {
                self.reports
                    .send(Report::Refused { reason: format!("{order:?} is not supported") });
            }

            Order::Backlog => {
                // A newcomer fetches the events of earlier runs, and gossips them once more.
                let updates = self
                    .agent
                    .with(|driver| driver.node().member_updates_pending() + driver.node().event_backlog())
                    .await?;
                if let Some(reports) = &self.lasting_reports {
                    let _ = reports.try_send(Report::Backlog { updates: updates as u64 });
                }
            }

            // The master asks for the node's records. It already has those with numbers below `acknowledged`.
            Order::Collect { acknowledged } => {
                let counters = self.agent.counters().await?;
                let mut state = laboratory.lock();
                state.records.acknowledge(acknowledged);
                state.collect(now(), &counters);
                self.reports.send_records(&state.records);
            }

            Order::View { list } => {
                let view = move |driver: &mut Driver| {
                    let live = driver.node().members().filter(|member| member.state.is_live());
                    let members = if list {
                        live.map(|member| member.addr).collect()
                    } else {
                        Vec::new()
                    };
                    Report::View { alive: driver.node().live_members(), members }
                };
                self.reports.send(self.agent.with(view).await?);
            }

            Order::HoldClock { duration } => {
                self.agent
                    .with(move |_| laboratory.lock().hold_clock(now(), duration.get()))
                    .await?;
            }
            Order::Crash => laboratory.lock().begin_crash(now()),
            Order::Leave => return Ok(NextStep::Leave),
            Order::Stop => return Ok(NextStep::Stop),

            // The connection task (`link`) handles these orders itself, except for `Reject`, which `on_message`
            // handles.
            Order::Challenge { .. }
            | Order::Proof { .. }
            | Order::Welcome
            | Order::Reject { .. }
            | Order::ReadClock { .. } => {}
        }
        Ok(NextStep::Continue)
    }

    /// Leaves the cluster gracefully, and waits until the master has the last records or no longer wants them, but at
    /// most for `FLUSH_TIMEOUT`.
    async fn leave(mut self, messages: &mut Option<mpsc::Receiver<Message>>) -> Result<(), NodeError> {
        if let Some(traffic) = self.traffic.take() {
            traffic.stop(&self.agent).await?;
        }
        let address = self.agent.address();
        self.agent.leave().await?;
        info!("left");

        self.reports.send_records(&self.laboratory.lock().records);
        let next_number = self.laboratory.lock().records.next();
        if timeout(
            netem::LEAVE_LINGER,
            send_held_datagrams(self.laboratory.clone(), address),
        )
        .await
        .is_err()
        {
            warn!("some delayed datagrams were not sent before the exit");
        }

        let flushed = async {
            while self.reports.is_connected() {
                match next_message(messages).await {
                    Message::Lost | Message::Order(Order::Stop) => return,
                    Message::Order(Order::Collect { acknowledged }) if acknowledged >= next_number => return,
                    _ => {}
                }
            }
        };
        let _ = timeout(FLUSH_TIMEOUT, flushed).await;
        Ok(())
    }
}

/// Sends the datagrams that a delay or the emulated network still holds after the agent has ended, each at its
/// time. They include the announcement of the leave, without which the other nodes would see a crash.
async fn send_held_datagrams(mut laboratory: Laboratory, address: SocketAddr) {
    let mut socket = None;
    while laboratory.lock().holds_outgoing() {
        tokio::time::sleep(Duration::from_millis(1)).await;

        // The agent's address becomes free once its task has dropped the socket.
        socket = socket.or_else(|| std::net::UdpSocket::bind(address).ok());
        let Some(socket) = &socket else { continue };

        let at = laboratory.clock(now());
        while let Some((direction, peer, datagram)) = laboratory.release(at) {
            if direction == DatagramDirection::Out {
                let _ = socket.send_to(&datagram, peer);
            }
        }
    }
}

/// Starts event `index` with a payload of `payload_bytes` bytes. The first of these bytes is the length of the event's
/// name, which is empty.
fn start_event(driver: &mut Driver, laboratory: &Laboratory, index: u32, payload_bytes: u32) -> Result<(), Error> {
    let len = payload_bytes as usize;
    let max = gossip_core::event_payload_max::<SocketAddr>(driver.node().config());
    if len > max {
        return Err(CommandError::PayloadTooLong { len, max }.into());
    }

    // While `starting` is set, the hook records the start of an event with this index and length.
    laboratory.lock().starting = Some((index, payload_bytes));
    let started = driver.event(String::new(), vec![b'h'; len.saturating_sub(1)].into());
    laboratory.lock().starting = None;
    started.map(drop)
}

/// Returns the real time, on the clock that stamps the records.
pub(crate) fn now() -> Instant {
    Instant::from_nanos(now_ns())
}

/// Waits for the next message from the master. Never returns if there is no master, or if the channel is closed.
async fn next_message(messages: &mut Option<mpsc::Receiver<Message>>) -> Message {
    if let Some(receiver) = messages
        && let Some(message) = receiver.recv().await
    {
        return message;
    }
    std::future::pending().await
}

/// The listeners for SIGTERM and SIGINT, which end the process, and for SIGHUP, which reloads the encryption keys.
struct SignalListeners([Signal; 3]);

impl SignalListeners {
    fn new() -> io::Result<Self> {
        Ok(Self([
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
            signal(SignalKind::hangup())?,
        ]))
    }

    async fn next(&mut self) -> SignalKind {
        let [terminate, interrupt, hangup] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = hangup.recv() => SignalKind::hangup(),
        }
    }
}
