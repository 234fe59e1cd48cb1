//! The agent's event loop, which does the IO for the protocol's state machine (`Node` of `gossip-core`, "the core").
//!
//! The loop takes no protocol decisions. It gives the core datagrams and the time, and runs the closures that `Agent`
//! handles send to it. It then sends the core's datagrams, and turns the core's events into lines of the history that
//! applications read.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::raw::{Command, Input, InputError, Outcome, Request};
use gossip_core::{CommandError, Event, Instant, Keyring, MemberState, Node, Transmit};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::Config;
use crate::calls::Calls;
use crate::exposure::Exposure;
use crate::handle::DriverCall;
use crate::history::History;
use crate::hook::{DatagramDirection, Hook, Step};
use crate::leave::Leaving;
use crate::network::Network;
use crate::news::ReportingState;
use crate::queries::Queries;
use crate::requests::RequestDriver;
use crate::socket::{DATAGRAM_MAX, receive_buffer_overflows};
use crate::stamp::LamportClock;
use crate::state::Replication;
use crate::sync::{BackgroundSync, SyncProgress};
use crate::tags::LongTags;
use crate::timer::{Time, Timer};
use crate::uploads::UploadStore;
use crate::wall::WallClock;
use crate::warnings::{Diagnosis, Warnings};
use crate::watch::Watch;

/// The maximum number of datagrams that are read in one go, before timers and callers get their turn.
const READ_BATCH_MAX: usize = 64;

/// The number of new history lines after which the driver yields, so that readers on the same thread can run.
const LINES_PER_TURN: usize = 64;

/// The time to sleep if nothing has a deadline. In practice, the protocol always has a much earlier one.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// The counters of the protocol and of the socket, by name. They count from the agent's start.
pub type Counters = BTreeMap<&'static str, u64>;

/// The agent's main task: the owner of the protocol's node, its socket, and all state that is derived from its events.
/// [`Agent::with`](crate::Agent::with) gives access to the driver.
pub struct Driver {
    pub(crate) node: Node<SocketAddr>,
    pub(crate) network: Network,
    /// Sits between the node and the socket, where a program can observe the agent, or drop and delay datagrams.
    pub(crate) hook: Box<dyn Hook>,
    /// The buffer into which each outgoing datagram is encoded.
    pub(crate) send_buffer: Vec<u8>,
    pub(crate) phase: AgentPhase,
    /// The configuration that was applied last.
    pub(crate) config: Config,
    /// The encryption keys in use, if any.
    pub(crate) keyring: Option<Keyring>,
    /// The extent to which other machines reach the agent, which decides whether it may be without keys.
    pub(crate) exposure: Exposure,
    /// True if the keys come from the program, and not from a file.
    pub(crate) has_program_keys: bool,
    /// Serialises all changes to the encryption keys.
    pub(crate) key_locks: std::sync::Arc<crate::keys::KeyLocks>,
    pub(crate) history: History,
    /// Changes that have not been reported in the history or the log yet.
    pub(crate) reporting: ReportingState,
    /// The queries in progress, both this agent's own and those of other members.
    pub(crate) queries: Queries,
    pub(crate) requests: RequestDriver,
    /// The internal remote procedure calls between agents that are in progress.
    pub(crate) calls: Calls,
    /// The messages that other members send in parts.
    pub(crate) uploads: UploadStore,
    /// Tags that do not fit into a member's gossiped metadata, and are fetched separately.
    pub(crate) long_tags: LongTags,
    /// The replicated key-value state of all members.
    pub(crate) state: Replication,
    #[cfg(feature = "long-messages")]
    pub(crate) long_messages: crate::long::LongMessages,
    /// The idle connections that show when a member's process is killed.
    pub(crate) watch: Watch,
    /// The agent's progress in catching up with the cluster.
    pub(crate) sync: SyncProgress,
    pub(crate) background_sync: BackgroundSync,
    /// The monotonic clock.
    time: Time,
    /// The wall clock.
    pub(crate) wall_clock: WallClock,
    /// The Lamport clock that stamps events and queries.
    pub(crate) lamport_clock: LamportClock,
    /// Set once the agent has begun to hand its last events, answers and state over before it leaves.
    pub(crate) leaving: Option<Leaving>,
    pub(crate) warnings: Warnings,
    /// The seeds, as the user wrote them.
    pub(crate) seeds: Vec<String>,
    /// Background tasks, which are aborted when the driver is dropped.
    pub(crate) _tasks: JoinSet<()>,
}

/// The arguments of `Driver::new`, apart from the node and the network.
pub(crate) struct DriverParts {
    pub(crate) hook: Box<dyn Hook>,
    pub(crate) time: Time,
    pub(crate) wall: WallClock,
    pub(crate) config: Config,
    pub(crate) keyring: Option<Keyring>,
    pub(crate) exposure: Exposure,
    /// True if the node was restored from a snapshot with other members.
    pub(crate) has_former_members: bool,
    /// A random number, from which the links of requests get their ids.
    pub(crate) first_link: u64,
    pub(crate) state: Replication,
    #[cfg(feature = "long-messages")]
    pub(crate) long: crate::long::LongMessages,
    pub(crate) watch: Watch,
    pub(crate) tasks: JoinSet<()>,
}

/// The stage of an agent's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AgentPhase {
    Running,
    /// The agent has announced to the cluster that it leaves.
    Left,
    /// The agent ends without announcing it.
    Stopped,
}

impl Driver {
    pub(crate) fn new(node: Node<SocketAddr>, network: Network, parts: DriverParts) -> Self {
        let DriverParts {
            mut hook,
            time,
            wall,
            config,
            keyring,
            state,
            tasks,
            ..
        } = parts;
        let mut long_tags = LongTags::default();
        if let Some(me) = node.member(&node.local()) {
            long_tags.set(me.addr, me.metadata, config.tags.clone());
        }

        let mut driver = Self {
            requests: RequestDriver::new(hook.clock(time.now()), node.local(), parts.first_link),
            node,
            warnings: network.warnings.clone(),
            network,
            hook,
            send_buffer: vec![0; DATAGRAM_MAX],
            phase: AgentPhase::Running,
            seeds: config.join.clone(),
            config,
            keyring,
            exposure: parts.exposure,
            has_program_keys: false,
            key_locks: std::sync::Arc::default(),
            history: History::new(wall),
            reporting: ReportingState::default(),
            queries: Queries::default(),
            calls: Calls::default(),
            uploads: UploadStore::default(),
            long_tags,
            state,
            #[cfg(feature = "long-messages")]
            long_messages: parts.long,
            watch: parts.watch,
            sync: SyncProgress::new(parts.has_former_members),
            background_sync: BackgroundSync::default(),
            time,
            wall_clock: wall,
            lamport_clock: LamportClock::default(),
            leaving: None,
            _tasks: tasks,
        };

        // The history's member list includes this agent from the start.
        let me = driver
            .current_record(driver.node.local())
            .map(|record| (driver.node.local(), record));
        driver.history.with_members(|members| members.extend(me));

        // Without this, the core would tell other agents that this member is none. A new node refuses no request.
        let _ = driver.request(Request::ServeCalls);
        driver
    }

    /// Runs the agent until it has left or is stopped. Returns the snapshot from which the node can be restored.
    pub(crate) async fn run(mut self, mut timer: Timer, mut calls: mpsc::Receiver<DriverCall>) -> Vec<u8> {
        let mut datagram = vec![0; DATAGRAM_MAX];
        let mut has_callers = true;
        timer.set(Duration::ZERO);

        while self.phase == AgentPhase::Running {
            tokio::select! {
                // Datagrams come first, because a waiting one may be the answer whose deadline has just passed.
                biased;
                result = self.network.socket.readable() => {
                    match result {
                        Ok(()) => self.receive_batch(&mut datagram),
                        Err(error) => self.warnings.report(Diagnosis::ReceiveFailed(error.to_string())),
                    }
                    // During a flood this branch is always ready, so callers would starve without this.
                    if let Ok(call) = calls.try_recv() {
                        call(&mut self);
                    }
                }
                () = timer.fired() => {}
                call = calls.recv(), if has_callers => match call {
                    Some(call) => call(&mut self),
                    None => {
                        // All handles have been dropped, so the agent leaves.
                        has_callers = false;
                        self.begin_handover();
                    }
                },
                Some(action) = self.requests.actions.recv() => {
                    let now = self.now();
                    self.on_request_action(now, action);
                }
            }

            timer.set(self.run_due_work());
            if self.reporting.lines_since_yield >= LINES_PER_TURN {
                self.reporting.lines_since_yield = 0;
                tokio::task::yield_now().await;
            }
        }

        self.snapshot()
    }

    /// Reads and processes a batch of waiting datagrams. Stops early if they have produced many history lines, so that
    /// readers can catch up.
    fn receive_batch(&mut self, buffer: &mut [u8]) {
        for _ in 0..READ_BATCH_MAX {
            let Some((len, from)) = self.network.socket.receive(buffer) else {
                return;
            };
            let at = self.now();
            self.on_received(at, from, &buffer[..len]);
            if self.reporting.lines_since_yield >= 4 * LINES_PER_TURN {
                return;
            }
        }
    }

    /// Gives the core a received datagram, and records whether the core accepted or refused it.
    pub(crate) fn on_datagram(&mut self, at: Instant, from: SocketAddr, bytes: &[u8]) {
        match self.handle_input(at, Input::Datagram { from, bytes }) {
            Err(InputError::Datagram(error)) => self.on_refused(at, from, bytes, error),
            _ => self.network.seed_book.on_datagram(at, from, &self.node),
        }
        // This frees the core's slots for queries that are finished or not addressed to this agent.
        self.close_queries();
    }

    /// Does all work that is due, and returns the time until the next deadline.
    fn run_due_work(&mut self) -> Duration {
        let now = self.now();
        // The hook releases the datagrams that it has delayed.
        while let Some((direction, peer, bytes)) = self.hook.release(now) {
            match direction {
                DatagramDirection::In => {
                    let at = self.now();
                    self.on_datagram(at, peer, &bytes);
                }
                DatagramDirection::Out => self.network.send(now, &self.node, peer, &bytes),
            }
        }

        // This precedes the timeout, at which the core may call a seed.
        if !self.network.seed_book.just_left.is_empty() {
            self.drop_obsolete_seeds();
        }

        if self.node.poll_timeout().is_some_and(|due| due <= now) {
            let at = self.now();
            // A timeout input never fails, so its result is ignored.
            let _ = self.handle_input(at, Input::Timeout);
        }

        // These pings are queries that the agent answers itself, not the protocol's probes.
        self.answer_pings();
        self.close_queries();
        let requests_due = self.serve_requests(now);
        self.continue_handover(now);
        self.warn_of_missed_events(now);
        self.introduce_overdue(now);
        self.review_sync(now);

        // This advances the replication of the key-value state.
        let state_due = self.serve_state(now);
        let deadlines = [
            state_due,
            requests_due,
            self.serve_watch(now),
            self.node.poll_timeout(),
            self.hook.poll_timeout(),
            self.introduction_due(),
        ];
        let earliest = deadlines.into_iter().flatten().min();
        earliest.map_or(SLEEP_MAX, |due| due.since(self.now()))
    }

    /// Gives the node an input, shows it to the hook, and processes all resulting datagrams and events.
    fn handle_input(&mut self, at: Instant, input: Input<'_, SocketAddr>) -> Result<Outcome<SocketAddr>, InputError> {
        self.hook.observe(at, Step::Input(&input));
        let result = self.node.handle(at, input);
        self.hook.observe(at, Step::Result(&result));
        self.drain_outputs(at);
        result
    }

    /// Sends all datagrams and processes all events that the node has queued.
    fn drain_outputs(&mut self, at: Instant) {
        while let Some(Transmit { to, len }) = self.node.poll_transmit(at, &mut self.send_buffer) {
            let bytes = &self.send_buffer[..len];
            if !self.hook.intercept(at, DatagramDirection::Out, to, bytes) {
                self.network.send(at, &self.node, to, bytes);
            }
        }

        while let Some(event) = self.node.poll_event() {
            self.hook.observe(at, Step::Event(&event));
            self.update_paths(at, &event);
            if let Event::MemberChanged { addr, state: MemberState::Left, .. } = event {
                self.network.seed_book.just_left.push(addr);
            }
            self.pass_event_to_replicator(at, &event);
            self.pass_event_to_requests(at, &event);
            self.on_event(at, event);
        }

        self.hook.observe(at, Step::Drained);
    }

    /// Gives the protocol a command.
    ///
    /// # Errors
    /// The reason why the protocol refuses it.
    pub fn command(&mut self, command: Command<SocketAddr>) -> Result<Outcome<SocketAddr>, CommandError> {
        let at = self.now();
        self.handle_input(at, Input::Command(command))
            .map_err(|error| match error {
                InputError::Command(error) => error,
                InputError::Datagram(_) => unreachable!("a command is no datagram"),
            })
    }

    /// Gives the protocol a request, and processes the resulting datagrams and events.
    pub(crate) fn request(&mut self, request: Request<SocketAddr>) -> Result<(), CommandError> {
        let at = self.now();
        self.hook.observe(at, Step::Request(&request));
        let result = self.node.request(at, request);
        self.drain_outputs(at);
        result
    }

    /// Returns the protocol's node, for read-only inspection.
    #[must_use]
    pub fn node(&self) -> &Node<SocketAddr> {
        &self.node
    }

    /// Returns the counters of the protocol, the socket and the agent's other parts.
    pub(crate) fn counters(&self) -> Counters {
        let traffic = self.network.socket.traffic;
        let socket = [
            ("datagrams_sent", traffic.datagrams_sent),
            ("datagram_bytes_sent", traffic.bytes_sent),
            ("datagrams_received", traffic.datagrams_received),
            ("datagram_bytes_received", traffic.bytes_received),
            ("send_errors", traffic.send_errors),
            ("frames_refused", self.reporting.frames_refused),
            ("answers_lost", self.queries.answers_lost),
            ("calls_dropped", self.calls.dropped),
        ];

        let core = self.node.counters();
        let all = core
            .iter()
            .chain(socket)
            .chain(self.network.counters())
            .chain(self.requests.counters())
            .chain(self.watch.counters())
            .chain(self.state.counters());
        #[cfg(feature = "long-messages")]
        let all = all.chain(self.long_messages.counters());
        all.collect()
    }

    /// Returns the encoded snapshot from which the node can be restored after a restart.
    pub(crate) fn snapshot(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let now = self.now();
        self.node.snapshot(now, &mut bytes);
        bytes
    }

    /// Returns the current monotonic time, as adjusted by the hook.
    pub(crate) fn now(&mut self) -> Instant {
        self.hook.clock(self.time.now())
    }
}

/// Reports the final counters to the hook. If the driver is dropped while it is still running, because the program or
/// its runtime ends, it first announces the leave. It does so only once, because nobody waits for repetitions.
impl Drop for Driver {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }

        if self.phase == AgentPhase::Running {
            let _ = self.command(Command::Leave);
        }

        let mut counters = self.counters();
        if let Some(bound) = self.network.socket.bound_address() {
            counters.insert("receive_buffer_overflows", receive_buffer_overflows(bound));
        }
        let now = self.now();
        self.hook.observe(now, Step::End { counters: &counters });
    }
}
