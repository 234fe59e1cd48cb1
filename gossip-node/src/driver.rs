//! The loop around the protocol. It takes no decisions: datagrams, the time and the functions of callers go in,
//! datagrams and events come out.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Command, CommandError, Input, InputError, Instant, Keyring, Node, Outcome, Request, Transmit};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::Config;
use crate::calls::Calls;
use crate::handle::Call;
use crate::history::History;
use crate::hook::{Hook, Step, Way};
use crate::network::Network;
use crate::news::Shown;
use crate::publish::Handover;
use crate::queries::Queries;
use crate::socket::{DATAGRAM_MAX, receive_buffer_overflows};
use crate::stamp::Clock;
use crate::state::Replication;
use crate::sync::Progress;
use crate::tags::LongTags;
use crate::timer::{Time, Timer};
use crate::wall::Wall;
use crate::warnings::{Trouble, Warnings};

/// Most datagrams that are read before everything else gets its turn.
const READS_MAX: usize = 64;

/// Lines of the history after which readers on the same thread get their turn.
const LINES_PER_TURN: usize = 64;

/// Longest sleep. The protocol has a deadline long before.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// Counts since the start, by name: those of the protocol and those of the socket.
pub type Counters = BTreeMap<&'static str, u64>;

/// The protocol, its socket, and everything that follows from its events. [`Agent::with`](crate::Agent::with) gives
/// access to it.
pub struct Driver {
    pub(crate) node: Node<SocketAddr>,
    pub(crate) network: Network,
    pub(crate) hook: Box<dyn Hook>,
    /// The datagram that is being sent.
    pub(crate) buffer: Vec<u8>,
    pub(crate) phase: Phase,
    /// The configuration and the keys as they were given last.
    pub(crate) config: Config,
    pub(crate) keyring: Option<Keyring>,
    /// True if the keys come from the program, and not from a file.
    pub(crate) has_own_keys: bool,
    pub(crate) key_locks: std::sync::Arc<crate::keys::Locks>,
    pub(crate) history: History,
    pub(crate) shown: Shown,
    pub(crate) queries: Queries,
    pub(crate) calls: Calls,
    pub(crate) long_tags: LongTags,
    pub(crate) state: Replication,
    #[cfg(feature = "long-messages")]
    pub(crate) long: crate::long::LongMessages,
    pub(crate) sync: Progress,
    time: Time,
    pub(crate) wall: Wall,
    pub(crate) clock: Clock,
    pub(crate) handover: Option<Handover>,
    pub(crate) warnings: Warnings,
    /// Members to join through, as they were named.
    pub(crate) seeds: Vec<String>,
    /// Tasks that end with the driver.
    pub(crate) _tasks: JoinSet<()>,
}

/// The parts of a driver, beside its node and its network.
pub(crate) struct Parts {
    pub(crate) hook: Box<dyn Hook>,
    pub(crate) time: Time,
    pub(crate) wall: Wall,
    pub(crate) config: Config,
    pub(crate) keyring: Option<Keyring>,
    pub(crate) state: Replication,
    #[cfg(feature = "long-messages")]
    pub(crate) long: crate::long::LongMessages,
    pub(crate) tasks: JoinSet<()>,
}

/// Phase of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Running,
    /// It has said goodbye.
    Left,
    /// It ends without a goodbye.
    Stopped,
}

impl Driver {
    pub(crate) fn new(node: Node<SocketAddr>, network: Network, parts: Parts) -> Self {
        let Parts { hook, time, wall, config, keyring, state, tasks, .. } = parts;
        let mut long_tags = LongTags::default();
        if let Some(me) = node.member(&node.local()) {
            long_tags.set(me.addr, me.metadata, config.tags.clone());
        }
        let driver = Self {
            node,
            warnings: network.warnings.clone(),
            network,
            hook,
            buffer: vec![0; DATAGRAM_MAX],
            phase: Phase::Running,
            seeds: config.join.clone(),
            config,
            keyring,
            has_own_keys: false,
            key_locks: std::sync::Arc::default(),
            history: History::new(wall),
            shown: Shown::default(),
            queries: Queries::default(),
            calls: Calls::default(),
            long_tags,
            state,
            #[cfg(feature = "long-messages")]
            long: parts.long,
            sync: Progress::default(),
            time,
            wall,
            clock: Clock::default(),
            handover: None,
            _tasks: tasks,
        };
        let me = driver.record_of(driver.node.local()).map(|record| (driver.node.local(), record));
        driver.history.with_members(|members| members.extend(me));
        driver
    }

    /// Runs the agent until it has left or is stopped. Returns its last snapshot.
    pub(crate) async fn run(mut self, mut timer: Timer, mut calls: mpsc::Receiver<Call>) -> Vec<u8> {
        let mut datagram = vec![0; DATAGRAM_MAX];
        let mut has_callers = true;
        timer.set(Duration::ZERO);
        while self.phase == Phase::Running {
            tokio::select! {
                // Datagrams first: one that waits may be the answer whose deadline has just passed.
                biased;
                result = self.network.socket.readable() => {
                    match result {
                        Ok(()) => self.receive(&mut datagram),
                        Err(error) => self.warnings.note(Trouble::ReceiveFailed(error.to_string())),
                    }
                    // In a flood there is always a datagram. Callers get their turn all the same.
                    if let Ok(call) = calls.try_recv() {
                        call(&mut self);
                    }
                }
                () = timer.fired() => {}
                call = calls.recv(), if has_callers => match call {
                    Some(call) => call(&mut self),
                    None => {
                        has_callers = false;
                        self.begin_handover();
                    }
                }
            }
            timer.set(self.on_time());
            if self.shown.lines_since_yield >= LINES_PER_TURN {
                self.shown.lines_since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
        self.snapshot()
    }

    /// Reads the datagrams that wait.
    fn receive(&mut self, buffer: &mut [u8]) {
        for _ in 0..READS_MAX {
            let Some((len, from)) = self.network.socket.receive(buffer) else { return };
            let at = self.now();
            self.on_received(at, from, &buffer[..len]);
            if self.shown.lines_since_yield >= 4 * LINES_PER_TURN {
                return;
            }
        }
    }

    pub(crate) fn on_datagram(&mut self, at: Instant, from: SocketAddr, bytes: &[u8]) {
        match self.handle(at, Input::Datagram { from, bytes }) {
            Err(InputError::Datagram(error)) => self.on_refused(at, from, bytes, error),
            _ => self.network.book.on_heard(at, from, &self.node),
        }
        self.close_queries();
    }

    /// Does what is due, and returns the time until something else is.
    fn on_time(&mut self) -> Duration {
        let now = self.now();
        while let Some((way, peer, bytes)) = self.hook.release(now) {
            match way {
                Way::In => {
                    let at = self.now();
                    self.on_datagram(at, peer, &bytes);
                }
                Way::Out => self.network.send(now, &self.node, peer, &bytes),
            }
        }
        if self.node.poll_timeout().is_some_and(|due| due <= now) {
            // The time is never refused.
            let at = self.now();
            let _ = self.handle(at, Input::Timeout);
        }
        self.answer_pings();
        self.close_queries();
        self.continue_handover(now);
        self.warn_of_missed(now);
        self.introduce_late(now);
        self.note_solitude(now);
        let state_due = self.serve_state(now);
        let due = [state_due, self.node.poll_timeout(), self.hook.poll_timeout(), self.introduction_due()];
        let due = due.into_iter().flatten().min();
        due.map_or(SLEEP_MAX, |due| due.since(self.now()))
    }

    /// Gives the node an input, and takes everything that follows from it.
    fn handle(&mut self, at: Instant, input: Input<'_, SocketAddr>) -> Result<Outcome<SocketAddr>, InputError> {
        self.hook.observe(at, Step::Input(&input));
        let result = self.node.handle(at, input);
        self.hook.observe(at, Step::Result(&result));
        self.drain(at);
        result
    }

    fn drain(&mut self, at: Instant) {
        while let Some(Transmit { to, len }) = self.node.poll_transmit(at, &mut self.buffer) {
            let bytes = &self.buffer[..len];
            if !self.hook.intercept(at, Way::Out, to, bytes) {
                self.network.send(at, &self.node, to, bytes);
            }
        }
        while let Some(event) = self.node.poll_event() {
            self.hook.observe(at, Step::Event(&event));
            self.update_paths(at, &event);
            self.update_state(at, &event);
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
        self.handle(at, Input::Command(command)).map_err(|error| match error {
            InputError::Command(error) => error,
            InputError::Datagram(_) => unreachable!("a command is no datagram"),
        })
    }

    /// Gives the protocol a request.
    pub(crate) fn request(&mut self, request: Request<SocketAddr>) -> Result<(), CommandError> {
        let at = self.now();
        self.hook.observe(at, Step::Request(&request));
        let result = self.node.request(at, request);
        self.drain(at);
        result
    }

    /// Returns the protocol's node, for questions.
    #[must_use]
    pub fn node(&self) -> &Node<SocketAddr> {
        &self.node
    }

    /// Returns the counts of the protocol and of the socket.
    pub(crate) fn counters(&self) -> Counters {
        let traffic = self.network.socket.traffic;
        let socket = [
            ("datagrams_sent", traffic.datagrams_sent),
            ("datagram_bytes_sent", traffic.bytes_sent),
            ("datagrams_received", traffic.datagrams_received),
            ("datagram_bytes_received", traffic.bytes_received),
            ("send_errors", traffic.send_errors),
            ("frames_refused", self.shown.refused),
            ("answers_lost", self.queries.lost),
            ("calls_dropped", self.calls.dropped),
        ];
        let core = self.node.counters();
        let all = core.iter().chain(socket).chain(self.network.counters()).chain(self.state.counters());
        #[cfg(feature = "long-messages")]
        let all = all.chain(self.long.counters());
        all.collect()
    }

    /// Returns what the agent needs after a restart.
    pub(crate) fn snapshot(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let now = self.now();
        self.node.snapshot(now, &mut bytes);
        bytes
    }

    pub(crate) fn now(&mut self) -> Instant {
        self.hook.clock(self.time.now())
    }
}

/// Without a regular end, because the program or its runtime ends, nobody waits for the goodbye. So it is said once.
impl Drop for Driver {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        if self.phase == Phase::Running {
            let _ = self.command(Command::Leave);
        }
        let mut counters = self.counters();
        counters.extend(
            self.network.socket.bound().map(|bound| ("receive_buffer_overflows", receive_buffer_overflows(bound))),
        );
        let now = self.now();
        self.hook.observe(now, Step::End { counters: &counters });
    }
}
