//! The *adapter*, which lets a user's program for Maelstrom's broadcast workload take the place of the gossip agent in
//! a node of an experiment.
//!
//! The adapter carries each of the program's messages in one UDP datagram through the fault models, counts the
//! messages, and records when the program first has each broadcast value.
//!
//! A `conversation` makes the decisions, and this file handles the socket and the master's orders.

mod clocked;
mod conversation;
mod frames;
mod process;
mod reads;
mod session;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use gossip_core::Instant;
use gossip_node::{Counters, DatagramDirection, Hook as _, Time, Timer};
use gossip_plan::Topology;
use gossip_records::clock::{boot_id, now_ns};
use gossip_records::control::{LifeSetup, Order, Report};
use gossip_records::lines::LineError;
use gossip_records::program::clocked::counted_len;
use gossip_records::program::start::explain_failure;
use gossip_records::program::{DATAGRAM_MAX, NODE_VERSION, describe_long_message, excerpt, node_id};
use gossip_records::record::{EventKey, RecordBody};
use gossip_records::token::Token;
use netem::{Effect, Fault};
use socket2::SockRef;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tracing::error;

use self::clocked::{ClockedSession, ClockedSetup};
use self::conversation::{Conversation, SessionOutput, SessionTime};
use self::process::{OutputLine, ProgramProcess};
use self::session::Session;
use crate::clock::CoreClock;
use crate::crash;
use crate::faults::Faults;
use crate::flags::Flags;
use crate::laboratory::{Laboratory, owned_names};
use crate::link::{self, Message};
use crate::node::{NodeError, now};
use crate::obey::OrderVerifier;
use crate::records::Reports;

/// The requested size of the socket's receive buffer, which is the same as an agent's.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// The maximum number of bytes that are queued for the program's input. Beyond it, further datagrams wait in the
/// socket.
const INPUT_BYTES_MAX: usize = 1 << 20;

/// The maximum number of datagrams that are read in a row before other work gets its turn.
const RECEIVE_BATCH_MAX: usize = 64;

/// The state of the adapter's event loop.
struct MaelstromAdapter {
    /// The program with its arguments, for error messages.
    command: String,
    address: SocketAddr,
    socket: UdpSocket,
    /// The node's fault models and records.
    laboratory: Laboratory,
    counters: Counters,
    reports: Reports,
    /// The channel for the reports that outlast a lost connection.
    lasting_reports: mpsc::Sender<Report>,
    /// Addresses of all nodes, by index. Empty until the master has sent them.
    nodes: Vec<SocketAddr>,
    /// The conversation with the program. `None` until the master has sent the list of nodes.
    session: Option<Box<dyn Conversation + Send>>,
    /// The facts for a clocked session, until the program has said that it wants one.
    clocked_setup: Option<ClockedSetup>,
    /// The node's seed in the plan.
    seed: u64,
    /// A clock that stands still during the node's pauses.
    running_clock: CoreClock,
    /// The program's process. `None` after the program has failed.
    process: Option<ProgramProcess>,
    /// A description of the program's failure, kept until it has been reported to the master.
    failure: Option<String>,
    /// The running time since which the master has been waiting for the records. They are sent only once the program
    /// has responded to all earlier input, so that a hang or a lost value cannot go unnoticed.
    collecting_since: Option<Duration>,
}

/// Runs the program that the command line names after `--`, until the master stops the node. With `order_token`, the
/// node also carries out orders that arrive as datagrams and are authenticated with this token.
pub(crate) async fn run(flags: Flags, order_token: Option<Token>) -> Result<(), NodeError> {
    let Flags { name, bind, config, laboratory: options } = flags;
    let command = options.application.join(" ".as_ref()).to_string_lossy().into_owned();
    let application_error = |reason: String| NodeError::Application { name: command.clone(), reason };
    let (Some(master), Some((program, arguments))) = (options.master, options.application.split_first()) else {
        return Err(application_error(
            "--maelstrom needs --master, and a program after --".to_owned(),
        ));
    };

    let socket = UdpSocket::bind(bind)
        .await
        .map_err(|error| application_error(format!("cannot bind {bind}: {error}")))?;
    // The kernel may grant a smaller buffer, so the actual size is read back for the records.
    let _ = SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER_BYTES);
    let receive_buffer_bytes = SockRef::from(&socket).recv_buffer_size().ok().map(|bytes| bytes as u64);
    let timer =
        Timer::new(Time::system()).map_err(|error| application_error(format!("cannot make a timer: {error}")))?;

    // A life is identified by the time of its start.
    let life = now_ns();
    let seed = config.seed.map_or(life, |seed| netem::seed::child(seed, "netem"));
    let mut faults = Faults::new(seed, bind);
    faults.counted_len = counted_len;
    let laboratory = Laboratory::new(faults, None);

    let started = RecordBody::NodeStarted {
        addr: bind,
        version: NODE_VERSION.to_owned(),
        receive_buffer_bytes,
    };
    laboratory.lock().records.record(life, started);
    laboratory.lock().life = life;
    laboratory.lock().order_verifier = order_token.map(OrderVerifier::new);

    // If the program cannot be started, the adapter still connects, so that it can tell the master why.
    let (process, failure) = match ProgramProcess::start(&name, program, arguments) {
        Ok(process) => (Some(process), None),
        Err(error) => {
            let cause = explain_failure(program, Path::new(""), &error);
            (None, Some(format!("cannot be started: {cause}")))
        }
    };

    let hello = Report::Hello {
        schema: gossip_records::SCHEMA,
        name,
        addr: bind,
        pid: std::process::id(),
        boot_id: boot_id(),
        life,
        takes_all_orders: true,
    };
    let (link_events, lasting_reports) = link::connect(master, hello);

    let adapter = MaelstromAdapter {
        command,
        address: bind,
        socket,
        laboratory,
        counters: Counters::new(),
        reports: Reports::default(),
        lasting_reports,
        nodes: Vec::new(),
        session: None,
        clocked_setup: None,
        seed: config.seed.unwrap_or(life),
        running_clock: CoreClock::default(),
        process,
        failure,
        collecting_since: None,
    };

    run_event_loop(adapter, link_events, timer, master, options.orphan_timeout.get()).await
}

/// Runs the event loop until the master stops or rejects the node, or has been absent for `orphan_timeout`.
async fn run_event_loop(
    mut adapter: MaelstromAdapter,
    mut link_events: mpsc::Receiver<Message>,
    mut timer: Timer,
    master: SocketAddr,
    orphan_timeout: Duration,
) -> Result<(), NodeError> {
    // The time at which the node gives up if it is not connected to a master.
    let mut orphan_deadline = now() + orphan_timeout;
    let mut buffer = vec![0; DATAGRAM_MAX];
    let mut no_input = Vec::new();

    loop {
        let work_due = adapter.advance(&mut buffer);
        if adapter.laboratory.lock().crash.is_some() {
            crash::exit_if_finished(&adapter.laboratory);
            // Dropping the process kills the program.
            drop((adapter.process, adapter.socket));
            return Err(crash::finish(&adapter.laboratory, adapter.address, &adapter.reports).await);
        }

        let exit_due = (!adapter.reports.is_connected()).then_some(orphan_deadline);
        if let Some(due) = work_due.into_iter().chain(exit_due).min() {
            timer.set(due.since(now()));
        }

        let takes_datagrams = adapter.takes_datagrams();
        let input = adapter
            .session
            .as_mut()
            .map_or(&mut no_input, |session| session.input());
        // While the input queue is full the socket is not watched, so the loop polls to notice when the program reads
        // again.
        if input.len() >= INPUT_BYTES_MAX {
            timer.set(Duration::from_millis(1));
        }

        tokio::select! {
            Some(line) = async { Some(adapter.process.as_mut()?.exchange(input).await) } => adapter.on_line(line).await,
            _ = adapter.socket.readable(), if takes_datagrams => {}
            Some(message) = link_events.recv() => match message {
                Message::Order(Order::Stop) => return Ok(()),
                Message::Order(Order::Reject { reason }) => return Err(NodeError::Rejected(reason)),
                message => {
                    orphan_deadline = now() + orphan_timeout;
                    adapter.on_message(message);
                }
            },
            () = timer.fired() => if !adapter.reports.is_connected() && now() >= orphan_deadline {
                return Err(NodeError::Orphaned { master, patience: orphan_timeout });
            },
        }
    }
}

impl MaelstromAdapter {
    /// Returns true if the program is initialised and its input queue has room, so that datagrams may be read from the
    /// socket.
    fn takes_datagrams(&mut self) -> bool {
        self.session
            .as_mut()
            .is_some_and(|session| session.is_ready() && session.input().len() < INPUT_BYTES_MAX)
    }

    /// Reads the clocks of the conversation.
    fn session_time(&mut self) -> SessionTime {
        let real_time = now();
        SessionTime {
            running: since_boot(self.running_clock.time_at(real_time)),
            node: since_boot(self.laboratory.clock(real_time)),
        }
    }

    /// Does all work that is due, and returns the real time at which more work will be due. `buffer` is used to receive
    /// datagrams.
    fn advance(&mut self, buffer: &mut [u8]) -> Option<Instant> {
        // The laboratory takes the times of the node's own clock, which may drift or stand still.
        let at = self.laboratory.clock(now());
        let is_paused = self.laboratory.lock().is_paused();
        if let Some(process) = &mut self.process {
            process.set_stopped(is_paused);
        }

        // These are the datagrams that a fault, the emulated network or a pause has held back until now.
        let released: Vec<_> = std::iter::from_fn(|| self.laboratory.release(at)).collect();
        for (direction, peer, datagram) in released {
            self.deliver(direction, peer, &datagram);
        }

        let batch_size = if self.takes_datagrams() { RECEIVE_BATCH_MAX } else { 0 };
        for _ in 0..batch_size {
            let Ok((len, peer)) = self.socket.try_recv_from(buffer) else {
                break;
            };
            self.count_datagram(["datagrams_received", "datagram_bytes_received"], &buffer[..len]);
            self.apply_faults(DatagramDirection::In, peer, &buffer[..len]);
        }

        if let Some(failure) = self.failure.take_if(|_| self.reports.is_connected()) {
            let own_index = self.nodes.iter().position(|node| *node == self.address);
            let id_remark =
                own_index.map_or_default(|index| format!(" (which calls this node {})", node_id(index as u32)));
            let reason = format!("the program `{}`{id_remark} {failure}", self.command);
            error!("{reason}");
            self.reports.send(Report::Refused { reason });
        }

        // A paused program cannot remove a doubt, and the master must not wait for the end of the pause.
        let session = self.session.as_ref().filter(|_| self.process.is_some() && !is_paused);
        let is_in_doubt = |since| session.is_some_and(|session| session.is_in_doubt(since));
        if self.collecting_since.is_some_and(|since| !is_in_doubt(since)) {
            self.send_records();
        }

        let real_time = now();
        let time = self.session_time();
        let session = self.session.as_mut().filter(|_| self.process.is_some() && !is_paused);
        let until_session = session.map_or(Ok(None), |session| session.poll(time));
        let until_session = until_session.unwrap_or_else(|failure| {
            self.fail(format!("{failure:#}"));
            Some(Duration::ZERO)
        });

        let outputs = self.session.as_mut().map_or_default(|session| session.take_outputs());
        self.carry_out(outputs, now_ns());

        let faults_due = self.laboratory.poll_timeout();
        let until_faults = faults_due.map(|due| since_boot(due).saturating_sub(time.node));
        // A pause that has ended since the start of this call has no deadline left, but the program is still stopped.
        let has_resumed = is_paused && !self.laboratory.lock().is_paused();
        let waits = [until_session, until_faults, has_resumed.then_some(Duration::ZERO)];
        waits.into_iter().flatten().min().map(|wait| real_time + wait)
    }

    /// Passes a datagram through the fault models.
    fn apply_faults(&mut self, direction: DatagramDirection, peer: SocketAddr, datagram: &[u8]) {
        let at = self.laboratory.clock(now());
        if !self.laboratory.intercept(at, direction, peer, datagram) {
            self.deliver(direction, peer, datagram);
        }
    }

    /// Delivers a datagram that has passed the fault models: an outgoing one to the socket, and an incoming one to the
    /// program. Incoming datagrams from unknown addresses are dropped.
    fn deliver(&mut self, direction: DatagramDirection, peer: SocketAddr, datagram: &[u8]) {
        let time = self.session_time();
        match (direction, &mut self.session) {
            (DatagramDirection::Out, _) => match SockRef::from(&self.socket).send_to(datagram, &peer.into()) {
                Ok(_) => self.count_datagram(["datagrams_sent", "datagram_bytes_sent"], datagram),
                Err(_) => *self.counters.entry("send_errors").or_default() += 1,
            },
            (DatagramDirection::In, Some(session)) if self.process.is_some() && self.nodes.contains(&peer) => {
                session.handle_datagram(time, datagram);
            }
            (DatagramDirection::In, _) => {}
        }
    }

    /// Counts a datagram in the two named counters.
    fn count_datagram(&mut self, [datagrams, bytes]: [&'static str; 2], datagram: &[u8]) {
        *self.counters.entry(datagrams).or_default() += 1;
        *self.counters.entry(bytes).or_default() += counted_len(datagram) as u64;
    }

    /// Handles a line of the program's output, or the end of that output if `line` is `None`.
    async fn on_line(&mut self, line: Option<OutputLine>) {
        let time = self.session_time();
        let (at_ns, outputs) = match (line, &mut self.session, &mut self.process) {
            (Some(Ok((at_ns, line))), Some(session), _) => {
                // The line may have waited in the adapter, which is not the program's time.
                let waited = Duration::from_nanos(now_ns().saturating_sub(at_ns));
                let printed = SessionTime {
                    running: time.running.saturating_sub(waited),
                    ..time
                };
                (at_ns, session.handle_line(printed, &line))
            }
            (Some(Ok((_, line))), ..) if line.trim_ascii().is_empty() => return,
            (Some(Ok((_, line))), ..) => (
                0,
                Err(anyhow!(
                    "printed {} before init: write logs to standard error",
                    excerpt(&line)
                )),
            ),
            (Some(Err(LineError::TooLong(max))), ..) => (0, Err(anyhow!("printed a line of more than {max} bytes"))),
            (_, _, Some(process)) => (0, Err(anyhow!(process.describe_end().await))),
            (_, _, None) => return,
        };

        match outputs {
            Ok(outputs) => self.carry_out(outputs, at_ns),
            Err(failure) => self.fail(format!("{failure:#}")),
        }

        // The setup is still there if the program has not asked for a clocked session.
        let needs_clock = |setup: &mut ClockedSetup| setup.life.rules.need_clocked_program();
        let is_ready = self.session.as_ref().is_some_and(|session| session.is_ready());
        if is_ready && self.clocked_setup.take_if(needs_clock).is_some() {
            self.fail(
                "is not clocked, which streams, must_carry and a behaviour need: see docs/lab/programs.md".into(),
            );
        }
    }

    /// Takes the actions of the session. Their records get the time `at_ns`.
    fn carry_out(&mut self, outputs: Vec<SessionOutput>, at_ns: u64) {
        for output in outputs {
            match output {
                SessionOutput::Send(to, datagram) if datagram.len() > DATAGRAM_MAX => {
                    return self.fail(describe_long_message(datagram.len(), to));
                }
                SessionOutput::Send(to, datagram) => {
                    self.apply_faults(DatagramDirection::Out, self.nodes[to as usize], &datagram);
                }
                SessionOutput::SwitchToClocked { takes_peer_down } => {
                    let setup = self.clocked_setup.take().expect("a program responds to init only once");
                    let time = self.session_time();
                    self.session = Some(Box::new(ClockedSession::new(time, &setup, takes_peer_down)));
                }
                SessionOutput::Record { name, value } => {
                    let measured = RecordBody::Measured { name, value };
                    self.laboratory.lock().records.record(at_ns, measured);
                }
                SessionOutput::Received { origin, index, sender } => {
                    let event = EventKey::new(self.nodes[origin as usize], index);
                    let from = sender.and_then(|sender| self.nodes.get(sender as usize).copied());
                    let received = RecordBody::EventReceived { event, hops: None, from, via: None };
                    self.laboratory.lock().records.record(at_ns, received);
                }
            }
        }
    }

    /// Kills the program by dropping its process. The adapter keeps running, so that the master still gets the cause
    /// and the records.
    fn fail(&mut self, failure: String) {
        self.process = None;
        self.failure = Some(failure);
    }

    /// Handles a message from the connection to the master.
    fn on_message(&mut self, message: Message) {
        match message {
            Message::Connected(reports) => self.reports.connected(reports),
            Message::Lost => self.reports.lost(),
            Message::Order(order) => self.on_order(order),
        }
    }

    /// Begins the session with the program, which the master's order `Init` describes.
    fn start_session(
        &mut self,
        nodes: Vec<SocketAddr>,
        topology: Topology,
        refuses_declared_sizes: bool,
        life: LifeSetup,
    ) {
        let Some(own_index) = nodes.iter().position(|node| *node == self.address) else {
            return self.fail("is not among the nodes of its master".to_owned());
        };
        let cluster_size = nodes.len() as u32;

        let neighbours =
            (topology != Topology::Total).then(|| topology.neighbours(cluster_size).swap_remove(own_index));
        self.clocked_setup = Some(ClockedSetup {
            own_index: own_index as u32,
            cluster_size,
            seed: self.seed,
            neighbours,
            refuses_declared_sizes,
            life,
        });

        let now = self.session_time().running;
        self.session = Some(Box::new(Session::new(now, own_index as u32, cluster_size, topology)));
        self.nodes = nodes;
    }

    fn start_fault(&mut self, fault: u32, model: &Fault<SocketAddr>) {
        if let (Effect::Pause, Some(duration)) = (model.effect, model.duration) {
            self.running_clock.hold(now(), duration.get());
        }
        self.laboratory.lock().start_fault(now(), fault, model);
    }

    fn on_order(&mut self, order: Order) {
        let time = self.session_time();
        let has_session = self.session.is_some();
        let ready_session = self.session.as_mut().filter(|session| session.is_ready());

        match (order, ready_session) {
            (Order::Init { nodes, topology, refuses_declared_sizes, setup }, _) if !has_session => {
                self.start_session(nodes, topology, refuses_declared_sizes, *setup);
            }
            (Order::PeerCrashed { node }, _) => match (&mut self.clocked_setup, &mut self.session) {
                (Some(setup), _) => setup.life.crashed.push(node),
                (None, session) => session
                    .iter_mut()
                    .for_each(|session| session.on_peer_crashed(time, node)),
            },
            (Order::PeerRestarted { node }, _) => match (&mut self.clocked_setup, &mut self.session) {
                (Some(setup), _) => setup.life.crashed.retain(|crashed| *crashed != node),
                (None, session) => session
                    .iter_mut()
                    .for_each(|session| session.on_peer_restarted(time, node)),
            },
            (Order::EmulateNetwork { nodes, network }, _) => {
                self.laboratory.lock().emulate_network(now(), network, &nodes);
            }
            (Order::StartEvent { index, payload_bytes }, Some(session)) => {
                let payload_bytes = session.broadcast(time, index, payload_bytes);
                let event = EventKey::new(self.address, index.into());
                self.laboratory
                    .lock()
                    .records
                    .record(now_ns(), RecordBody::EventStarted { event, index, payload_bytes });
            }
            (Order::Impair { fault, impairment }, _) => self.laboratory.lock().impair(now(), fault, impairment),
            (Order::LoseInBursts { fault, loss, burst }, _) => {
                self.laboratory.lock().lose_in_bursts(now(), fault, loss, burst);
            }
            (Order::StartFault { fault, model }, _) => self.start_fault(fault, &model),
            (Order::Crash, _) => self.laboratory.lock().begin_crash(now()),
            (Order::Heal, _) => self.laboratory.lock().heal(now()),
            (Order::Collect { acknowledged }, _) => {
                self.laboratory.lock().records.acknowledge(acknowledged);
                self.collecting_since = Some(time.running);
            }
            (Order::View { list }, ready_session) => {
                let members = if ready_session.is_some() {
                    self.nodes.clone()
                } else {
                    vec![self.address]
                };
                let alive = members.len() as u32;
                self.reports.send(Report::View {
                    alive,
                    members: if list { members } else { Vec::new() },
                });
            }
            (Order::Backlog, _) => {
                // The master asks how much Hearsay still has to gossip. That does not apply to a program.
                let _ = self.lasting_reports.try_send(Report::Backlog { updates: 0 });
            }
            (other, _) => self.fail(format!("cannot carry out {other:?}")),
        }
    }

    /// Records the current counters, and sends the master the records that it is waiting for.
    fn send_records(&mut self) {
        self.collecting_since = None;
        let overflows = gossip_node::receive_buffer_overflows(self.address);
        self.counters.insert("receive_buffer_overflows", overflows);

        let mut counters = owned_names(&self.counters);
        counters.extend(self.session.iter().flat_map(|session| session.counters()));

        let mut state = self.laboratory.lock();
        // This omits the processor time and memory of this process, because the program runs in another one.
        state.collect_without_process(now(), counters);
        self.reports.send_records(&state.records);
    }
}

/// Converts an instant to the time since boot, in which the session counts.
fn since_boot(at: Instant) -> Duration {
    at.since(Instant::ZERO)
}
