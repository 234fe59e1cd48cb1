//! The hook that instruments the gossip agent of a node in an experiment.
//!
//! It turns the agent's events into records for the master, and passes every datagram through the fault models. On
//! request it also writes a recording of all inputs, from which the node can be replayed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::raw::Outcome;
use gossip_core::{Event, Instant};
use gossip_node::{Counters, DatagramDirection, Hook, Step};
use gossip_plan::NodeNetwork;
use gossip_records::clock::process_cpu_ns;
use gossip_records::control::{Impairment, Outage};
use gossip_records::record::{EventKey, RecordBody, of_event};
use netem::spec::{Loss, Sleep};
use netem::{Burst, Effect, Fault};
use tokio::sync::Notify;
use tracing::{debug, info};

use crate::clock::{CoreClock, Drift};
use crate::crash::Crash;
use crate::faults::Faults;
use crate::log_limit;
use crate::network::TrafficCount;
use crate::obey::OrderVerifier;
use crate::recording::RecordingFile;
use crate::records::Recorder;
use crate::traffic::Responder;

/// A shared handle to a node's instrumentation. The agent uses it as its hook, and the code that carries out orders
/// holds clones of it.
#[derive(Debug, Clone)]
pub(crate) struct Laboratory(Arc<Mutex<Inside>>);

/// The state behind a `Laboratory` handle.
#[derive(Debug)]
pub(crate) struct Inside {
    /// Records that the master does not have yet.
    pub records: Recorder,
    /// The number that identifies this life of the node.
    pub life: u64,
    /// The index and the payload length of the event that the master has ordered, while that event is being started.
    pub starting: Option<(u32, u32)>,
    faults: Faults,
    /// The ids of the active faults.
    active_faults: BTreeSet<u32>,
    /// The clock of the fault models, which can be held. Records carry the real time instead.
    clock: CoreClock,
    /// The drift that the protocol's clock has in addition.
    drift: Drift,
    /// The nanoseconds by which the protocol's clock was ahead of `clock` when it was last read. Apart from its drift,
    /// it falls behind during a pause, and catches up at the end.
    protocol_lead_ns: i64,
    /// The real time when it was last read. New records get this timestamp.
    now: Instant,
    recording: Option<RecordingFile>,
    /// Set if the node accepts orders that arrive as datagrams (`--obey network`).
    pub(crate) order_verifier: Option<OrderVerifier>,
    /// Notified when the node is to leave the cluster.
    pub(crate) leave_ordered: Arc<Notify>,
    /// Set once the node has crashed. From then on no datagram passes.
    pub(crate) crash: Option<Crash>,
    /// Notified when the node has crashed.
    pub(crate) crashed: Arc<Notify>,
    /// Set while the plan's application traffic runs, so that requests of other nodes get their responses.
    pub(crate) responder: Option<Responder>,
}

impl Laboratory {
    /// Creates the instrumentation for a node that has not started yet.
    #[must_use]
    pub(crate) fn new(faults: Faults, recording: Option<RecordingFile>) -> Self {
        let is_recorded = recording.is_some();
        let state = Inside {
            records: Recorder::default(),
            life: 0,
            starting: None,
            faults,
            active_faults: BTreeSet::new(),
            clock: CoreClock::default(),
            drift: Drift::default(),
            protocol_lead_ns: 0,
            now: Instant::ZERO,
            recording,
            order_verifier: None,
            leave_ordered: Arc::default(),
            crash: None,
            crashed: Arc::default(),
            responder: None,
        };

        let laboratory = Self(Arc::new(Mutex::new(state)));
        if is_recorded {
            laboratory.install_panic_hook();
        }
        laboratory
    }

    /// Installs a panic hook that writes the recording, because it contains the input that caused the panic.
    fn install_panic_hook(&self) {
        let state = Arc::downgrade(&self.0);
        let previous_hook = std::panic::take_hook();

        std::panic::set_hook(Box::new(move |panic| {
            // If the state is locked, the panic came from the laboratory's own code, and waiting for the lock would
            // deadlock.
            if let Some(state) = state.upgrade()
                && let Ok(mut state) = state.try_lock()
                && let Some(recording) = &mut state.recording
            {
                let _ = recording.write();
            }
            previous_hook(panic);
        }));
    }

    /// Locks the state. The agent blocks on its next call of the hook until the guard is dropped.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Inside> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Hook for Laboratory {
    fn observe(&mut self, at: Instant, step: Step<'_>) {
        self.lock().observe(at, step);
    }

    /// Returns true if the datagram is taken from the agent, because it is an order or a fault drops or delays it.
    fn intercept(&mut self, at: Instant, direction: DatagramDirection, peer: SocketAddr, bytes: &[u8]) -> bool {
        let mut state = self.lock();
        if state.crash.is_some() {
            return true;
        }
        if let Some(recording) = state.recording.as_mut().filter(|_| direction == DatagramDirection::Out) {
            recording.transmit(peer, bytes);
        }

        let at = state.to_fault_time(at);
        (direction == DatagramDirection::In && state.try_obey_datagram(bytes))
            || state.faults.intercept(at, direction, peer, bytes)
    }

    fn release(&mut self, at: Instant) -> Option<(DatagramDirection, SocketAddr, Bytes)> {
        self.lock().release(at)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let state = self.lock();
        if state.crash.is_some() {
            return None;
        }
        let flush_due = state.recording.as_ref().and_then(RecordingFile::flush_due);
        let faults_due = state.faults.next_due().map(|due| shift(due, state.protocol_lead_ns));
        [faults_due, flush_due].into_iter().flatten().min()
    }

    fn cuts_off(&mut self, at: Instant, peer: SocketAddr) -> bool {
        let mut state = self.lock();
        let at = state.to_fault_time(at);
        state.crash.is_some() || state.faults.cuts_off(at, peer)
    }

    fn clock(&mut self, now: Instant) -> Instant {
        let mut state = self.lock();
        state.now = now;

        // A paused protocol sees no time pass, so none of its timers expires.
        let fault_time = state.clock.time_at(now);
        let undrifted = state.faults.paused_since(fault_time).unwrap_or(fault_time);
        let protocol_time = state.drift.apply(undrifted);

        state.protocol_lead_ns = protocol_time
            .as_nanos()
            .wrapping_sub(fault_time.as_nanos())
            .cast_signed();
        protocol_time
    }
}

impl Inside {
    /// Converts a time of the protocol's clock to the clock of the fault models. The lead changes over time, so `at`
    /// must be a time that `Hook::clock` has just returned. The agent's driver passes no other.
    fn to_fault_time(&self, at: Instant) -> Instant {
        shift(at, -self.protocol_lead_ns)
    }

    /// Returns true if the node was paused when the clock was last read.
    pub(crate) fn is_paused(&mut self) -> bool {
        self.faults.paused_since(self.clock.time_at(self.now)).is_some()
    }

    /// Returns true while datagrams that the node has sent are still held back.
    pub(crate) fn holds_outgoing(&self) -> bool {
        self.faults.holds_outgoing()
    }

    /// Begins to emulate the plan's network now. `nodes` has the addresses of all nodes, by index.
    pub(crate) fn emulate_network(&mut self, now: Instant, network: NodeNetwork, nodes: &[SocketAddr]) {
        if self.drift == Drift::default() {
            let exact_at_ns = self.clock.time_at(now).as_nanos();
            self.drift = Drift { exact_at_ns, ppm: network.drift_ppm };
        }
        self.faults.emulate_network(now, network, nodes);
    }

    /// Adds a step of the agent's driver to the recording, and writes the records that follow from it.
    fn observe(&mut self, at: Instant, step: Step<'_>) {
        if let Some(recording) = &mut self.recording {
            recording.observe(at, &step);
        }

        match step {
            Step::Start { setup, receive_buffer, .. } => {
                self.life = setup.life;
                let started = RecordBody::NodeStarted {
                    addr: setup.local,
                    version: env!("CARGO_PKG_VERSION").to_owned(),
                    receive_buffer_bytes: Some(receive_buffer),
                };
                self.record(started);
            }

            Step::Result(Ok(Outcome::Started(id))) => {
                if let Some((index, payload_bytes)) = self.starting.take() {
                    let event = EventKey::new(id.origin, id.sequence);
                    info!(event = event.0, index, "started an event");
                    self.record(RecordBody::EventStarted { event, index, payload_bytes });
                }
            }

            Step::Event(Event::Message { from, payload }) => {
                if let Some((traffic, responses)) = &self.responder
                    && let Some(response) = traffic.response(payload)
                {
                    // If the queue is full, the request gets no response.
                    let _ = responses.try_send((*from, response));
                }
            }

            Step::Event(event) => {
                // Only the events that the master has ordered are recorded. The first byte of a payload is the length
                // of the event's name: the application's own events have a name, and the master's have none.
                let is_from_application =
                    matches!(event, Event::UserEvent { payload, .. } if payload.first().is_some_and(|&len| len > 0));
                if let Some(body) = of_event(event).filter(|_| !is_from_application) {
                    self.record(body);
                }
                log_event(self.now, event);
            }

            Step::End { counters } => {
                self.record(RecordBody::NodeStopped);
                let with_process = true;
                self.record_counts(owned_names(counters), with_process);
            }
            _ => {}
        }
    }

    /// Records the end of faults that have expired, flushes the recording if that is due, and returns the next delayed
    /// datagram that is due.
    fn release(&mut self, at: Instant) -> Option<(DatagramDirection, SocketAddr, Bytes)> {
        if self.crash.is_some() {
            return None;
        }

        let fault_time = self.to_fault_time(at);
        while let Some(fault) = self.faults.poll_ended(fault_time) {
            self.active_faults.remove(&fault);
            self.record(RecordBody::FaultApplied { fault, active: false });
            info!(fault, "a fault ended");
        }

        if let Some(recording) = &mut self.recording {
            recording.flush(at);
        }

        self.faults.release(fault_time)
    }

    /// Starts a fault now.
    pub(crate) fn impair(&mut self, now: Instant, fault: u32, impairment: Impairment) {
        self.now = now;
        self.faults.impair(self.clock.time_at(now), fault, impairment);
        self.record_fault_start(fault);
    }

    /// Starts a loss in bursts now.
    pub(crate) fn lose_in_bursts(&mut self, now: Instant, fault: u32, loss: Loss, burst: Burst) {
        self.start_fault(now, fault, &Fault::new(Effect::Loss(loss, Some(burst))));
    }

    /// Starts a fault of any kind now, including those that an `Impairment` cannot describe.
    pub(crate) fn start_fault(&mut self, now: Instant, fault: u32, model: &Fault<SocketAddr>) {
        self.now = now;
        self.faults.start(self.clock.time_at(now), fault, model);
        self.record_fault_start(fault);
    }

    /// Carries out the order in a datagram, if it contains a valid one. Returns true in that case, so that the agent
    /// does not get the datagram.
    fn try_obey_datagram(&mut self, datagram: &[u8]) -> bool {
        let Some(verifier) = &mut self.order_verifier else {
            return false;
        };
        let Some(order) = verifier.accept(self.life, datagram) else {
            return false;
        };

        self.begin_outage(self.now, order.fault, order.outage);
        true
    }

    /// Begins an outage now: the node sleeps, leaves or crashes.
    pub(crate) fn begin_outage(&mut self, now: Instant, fault: u32, outage: Outage) {
        info!(?outage, "outage");
        match outage {
            Outage::Sleep(duration) => self.impair(now, fault, Impairment::Sleep(Sleep { duration })),
            Outage::Leave => self.leave_ordered.notify_one(),
            Outage::Crash => self.begin_crash(now),
        }
    }

    /// Makes the node fall silent now.
    pub(crate) fn begin_crash(&mut self, now: Instant) {
        if self.crash.is_none() {
            self.crash = Some(Crash::new(now, self.faults.crash(self.clock.time_at(now))));
            // The agent may take further steps before it is stopped, but they are no part of the node's life.
            self.recording = None;
            self.crashed.notify_one();
        }
    }

    fn record_fault_start(&mut self, fault: u32) {
        self.active_faults.insert(fault);
        self.record(RecordBody::FaultApplied { fault, active: true });
        info!(fault, "a fault started");
    }

    /// Schedules a fault to end at the time `at`, unless it ends earlier by itself.
    #[cfg(feature = "application")]
    pub(crate) fn end_fault(&mut self, at: Instant, fault: u32) {
        self.faults.end_at(self.clock.time_at(at), fault);
    }

    /// Records a note of the application. Returns false, and drops the note, if the queue of records is a quarter full,
    /// because the agent's own records need room as well.
    #[cfg(feature = "application")]
    pub(crate) fn note(&mut self, now: Instant, text: String) -> bool {
        let has_room = self.records.waiting() < crate::records::RECORDS_MAX / 4;
        if has_room {
            self.now = now;
            info!(text, "noted");
            self.record(RecordBody::Noted { text });
        }
        has_room
    }

    /// Ends all faults now.
    pub(crate) fn heal(&mut self, now: Instant) {
        self.now = now;
        self.faults.heal();
        for fault in std::mem::take(&mut self.active_faults) {
            self.record(RecordBody::FaultApplied { fault, active: false });
        }
    }

    /// Freezes the protocol's clock for `duration`, starting now.
    pub(crate) fn hold_clock(&mut self, now: Instant, duration: Duration) {
        self.clock.hold(now, duration);
    }

    /// Records the node's cumulative traffic and counters, with the timestamp `now`.
    pub(crate) fn collect(&mut self, now: Instant, counters: &Counters) {
        self.now = now;
        let with_process = true;
        self.record_counts(owned_names(counters), with_process);
    }

    /// Does the same as [`Self::collect`], but omits the processor time and memory of this process. It is for a node
    /// that only adapts another program to the laboratory, because that program runs in another process.
    pub(crate) fn collect_without_process(&mut self, now: Instant, counters: BTreeMap<String, u64>) {
        self.now = now;
        let with_process = false;
        self.record_counts(counters, with_process);
    }

    /// Writes three records: the traffic, the counts of the fault models, and all other counters that are not zero.
    /// `with_process` adds the processor time and memory of this process.
    fn record_counts(&mut self, mut by_name: BTreeMap<String, u64>, with_process: bool) {
        let of_faults = self.faults.named_counters();
        by_name.extend(of_faults.map(|(name, count)| (name.to_owned(), count)));

        let mut take = |name| by_name.remove(name).unwrap_or(0);
        let sent = self.faults.traffic_of_node(TrafficCount {
            datagrams: take("datagrams_sent"),
            bytes: take("datagram_bytes_sent"),
        });
        let traffic = RecordBody::Traffic {
            datagrams_sent: sent.datagrams,
            bytes_sent: sent.bytes,
            datagrams_received: take("datagrams_received"),
            bytes_received: take("datagram_bytes_received"),
            receive_buffer_overflows: take("receive_buffer_overflows") + self.faults.inbox_overflows,
            cpu_ns: with_process.then(process_cpu_ns),
            resident_bytes: with_process.then(resident_bytes),
        };
        self.record(traffic);

        self.record(RecordBody::Faults(self.faults.counts()));

        by_name.insert("records_refused".to_owned(), self.records.refused());
        by_name.retain(|_, count| *count > 0);
        self.record(RecordBody::Counters { counts: by_name });
    }

    /// Adds a record. Its timestamp is the real time at which the agent's driver last read the clock, which it does
    /// when it receives a datagram and before it runs an order.
    fn record(&mut self, body: RecordBody) {
        self.records.record(self.now.as_nanos(), body);
    }
}

/// Copies counters into a map whose names need not be known at compile time.
pub(crate) fn owned_names(counters: &Counters) -> BTreeMap<String, u64> {
    counters
        .iter()
        .map(|(&name, &count)| (name.to_owned(), count))
        .collect()
}

fn shift(at: Instant, by_ns: i64) -> Instant {
    Instant::from_nanos(at.as_nanos().saturating_add_signed(by_ns))
}

/// Writes an event of the core to the log.
fn log_event(now: Instant, event: &Event<SocketAddr>) {
    // These events are rate-limited, because other nodes can cause any number of them and they are logged at the level
    // `info`.
    let is_limited = matches!(
        event,
        Event::MemberChanged { .. } | Event::Refuted { .. } | Event::Joined { .. }
    );
    if is_limited && !log_limit::allows(now.as_nanos()) {
        return;
    }

    match event {
        Event::UserEvent { id, hops, from, via, payload, .. } => {
            let event = EventKey::new(id.origin, id.sequence);
            debug!(event = event.0, hops, %from, ?via, len = payload.len(), "received an event");
        }
        Event::MemberChanged {
            addr,
            state,
            incarnation,
            reported_by,
            accuser,
            confirmations,
        } => {
            info!(member = %addr, ?state, incarnation, ?reported_by, ?accuser, confirmations, "member changed");
        }
        Event::Refuted { claim, reported_by, incarnation } => {
            info!(?claim, %reported_by, incarnation, "refuted a claim about this node");
        }
        Event::Joined { through } => info!(%through, "joined"),
        other => debug!(?other, "event"),
    }
}

/// Returns the resident memory of this process in bytes, or 0 if the kernel does not report it.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kibibytes.unwrap_or(0) * 1024
}
