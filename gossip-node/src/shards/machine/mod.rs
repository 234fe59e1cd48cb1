//! Decides where the keys of one set of shards are served. It does no IO.
//!
//! Keys are grouped into *slots*, and a slot is a token: the member that *holds* it serves all its keys, whatever any
//! member thinks of the cluster. Views decide only where a slot should go, which is to its *owner*. So the protocol has
//! just two duties:
//!
//! - `transfer` moves a slot so that exactly one of the two members ends up with it.
//! - `census` creates a slot only if no member has it, as at the first start and after a crash.
//!
//! `peers` finds out which members take part, and `departure` decides when a member may go.
//!
//! The driver calls the methods `handle_*`, and after each of them takes all outputs and reads `poll_timeout`.

mod census;
mod departure;
mod lane;
mod peers;
mod transfer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::Instant;

use self::census::Census;
use self::departure::Departure;
pub(super) use self::departure::Handover;
use self::peers::Peer;
pub(super) use self::peers::Sighting;
use super::placement::{Host, Placement, SLOT_COUNT};
use super::service::AnyService;
use super::store::{Call, CallStep, Job, Store};
use super::wire::{Message, ProcessId, Role, Slot};

/// Each of these intervals, a tenth of the slots is searched for keys that have ended.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const SWEEP_STEPS: Slot = 10;

/// The sizes that tests make smaller.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    pub(super) slot_count: Slot,
    /// The size in bytes at which a parcel takes no further slot. Calls wait for the slots of one parcel at a time.
    pub(super) parcel_len: usize,
    /// The number of bytes of a parcel that one request carries.
    pub(super) part_len: usize,
    /// The size in bytes above which a slot cannot move. It bounds the memory for a parcel that arrives.
    pub(super) slot_len_max: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            slot_count: SLOT_COUNT,
            parcel_len: 256 << 10,
            part_len: 512 << 10,
            slot_len_max: 1 << 30,
        }
    }
}

/// Names a request of the machine, so that its response finds the way back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket {
    pub(super) to: SocketAddr,
    number: u64,
}

/// The end of a request of the machine.
#[derive(Debug, Clone)]
pub(super) enum Response {
    Message(Message),
    /// The process at that address does not take part in this set of shards.
    Absent,
    /// The request may or may not have arrived, and may still do so.
    Failed,
}

#[derive(Debug)]
pub(super) enum Output<C> {
    /// Send this request, and call [`Machine::handle_response`] once.
    Send(Ticket, Message),
    /// Do this with a call. A job comes back through [`Machine::handle_finished`].
    Call(CallStep<C>),
    /// Callers should use these hosts from now on.
    Hosts(Vec<Host>),
}

/// One member's part in a set of shards. `C` is the means to respond to a call.
pub(super) struct Machine<C> {
    address: SocketAddr,
    name: String,
    process: ProcessId,
    sizes: Sizes,
    role: Role,
    /// The version of the role.
    version: u64,
    /// True if the agent has the tag for draining.
    is_draining: bool,
    /// The count of lost states at the beginning of the drain or the leave. Any further loss fails it.
    states_lost_before: u64,
    /// The other members, except those that have left.
    peers: BTreeMap<SocketAddr, Peer>,
    /// True if a host has come, gone or changed its role since the last review.
    have_hosts_changed: bool,
    placement: Placement,
    store: Store<C>,
    /// The held slots that belong to each other member.
    to_give: BTreeMap<SocketAddr, BTreeSet<Slot>>,
    /// True if `to_give` has to be computed again.
    should_plan: bool,
    census: Census,
    departure: Option<Departure>,
    /// The time of the next search for ended keys, and its step.
    sweep: (Instant, Slot),
    /// The last number of a ticket or a parcel.
    last_number: u64,
    outputs: VecDeque<Output<C>>,
    keys_given: u64,
    slots_too_large: u64,
}

impl<C> Machine<C> {
    /// Returns the machine of a member that only calls.
    pub(super) fn new(now: Instant, address: SocketAddr, name: String, process: ProcessId, sizes: Sizes) -> Self {
        Self {
            address,
            name,
            process,
            sizes,
            role: Role::Caller,
            version: 1,
            is_draining: false,
            states_lost_before: 0,
            peers: BTreeMap::new(),
            have_hosts_changed: false,
            placement: Placement::new(sizes.slot_count),
            store: Store::new(sizes.slot_count),
            to_give: BTreeMap::new(),
            should_plan: false,
            census: Census::new(sizes.slot_count),
            departure: None,
            sweep: (now, 0),
            last_number: 0,
            outputs: VecDeque::new(),
            keys_given: 0,
            slots_too_large: 0,
        }
    }

    /// Makes this member a host.
    pub(super) fn handle_service(&mut self, now: Instant, service: Arc<dyn AnyService>) {
        self.store.service = Some(service);
        self.review(now);
    }

    pub(super) fn handle_draining(&mut self, now: Instant, is_draining: bool) {
        self.is_draining = is_draining;
        self.review(now);
    }

    pub(super) fn handle_call(&mut self, call: Call<C>) {
        self.store.handle_call(call);
    }

    /// Takes a job back, and returns its caller.
    pub(super) fn handle_finished(&mut self, now: Instant, job: Job<C>) -> C {
        let (caller, can_move) = self.store.finish(job);
        if can_move {
            self.review(now);
        }
        caller
    }

    /// Returns the response to another machine's request, or `None` if the message is none of those.
    pub(super) fn handle_request(&mut self, now: Instant, from: SocketAddr, message: Message) -> Option<Message> {
        match message {
            Message::Ask { status, since } => {
                self.on_status(now, from, &status);
                self.review(now);
                Some(Message::Report(self.status_for(from), self.report(status.role, since)))
            }
            Message::Give(status, part) => {
                let is_known = self.on_status(now, from, &status);
                let len = if is_known {
                    self.on_part(from, status.process, &part)
                } else {
                    0
                };
                self.review(now);
                Some(Message::Got(self.status_for(from), len))
            }
            _ => None,
        }
    }

    pub(super) fn handle_response(&mut self, now: Instant, ticket: Ticket, response: Response) {
        let Some(peer) = self.peers.get_mut(&ticket.to) else {
            return;
        };
        if peer.asking.finish(ticket) {
            self.on_answer(now, ticket, response);
        } else if peer.giving.finish(ticket) {
            self.on_part_answered(now, ticket.to, response);
        }
        self.review(now);
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        let (due, step) = self.sweep;
        if due <= now {
            let slots = (step..self.sizes.slot_count).step_by(SWEEP_STEPS.into());
            slots.for_each(|slot| self.store.sweep(slot));
            self.sweep = (now + SWEEP_INTERVAL, (step + 1) % SWEEP_STEPS);
        }
        self.review(now);
    }

    pub(super) fn poll_output(&mut self) -> Option<Output<C>> {
        self.outputs
            .pop_front()
            .or_else(|| self.store.poll_step().map(Output::Call))
    }

    /// Returns the time for [`handle_timeout`](Self::handle_timeout). Calls do not change it.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let retries = self
            .peers
            .values()
            .flat_map(|peer| [peer.asking.pause.until, peer.giving.pause.until]);
        let others = [
            self.store.service.is_some().then_some(self.sweep.0),
            self.census.pause.until,
            self.departure.as_ref().and_then(Departure::deadline),
        ];
        retries.chain(others).flatten().min()
    }

    pub(super) fn key_count(&self) -> usize {
        self.store.key_count()
    }

    pub(super) fn counters(&self) -> [(&'static str, u64); 6] {
        let store = self.store.counters;
        [
            ("shard_keys_given", self.keys_given),
            ("shard_keys_refused", store.keys_refused),
            ("shard_calls_overloaded", store.calls_overloaded),
            ("shard_state_errors", store.state_errors),
            ("shard_states_lost", store.states_lost),
            ("shard_slots_too_large", self.slots_too_large),
        ]
    }

    /// Does all that has become possible.
    fn review(&mut self, now: Instant) {
        // One step can enable the others by changing the role, which happens at most twice.
        loop {
            self.update_role();
            if std::mem::take(&mut self.have_hosts_changed) {
                self.on_hosts_changed();
            }

            self.continue_census(now);
            self.continue_transfers(now);
            self.continue_departure(now);
            if self.role == self.due_role() {
                return self.ask_peers(now);
            }
        }
    }

    fn due_role(&self) -> Role {
        match &self.departure {
            _ if self.store.service.is_none() => Role::Caller,
            Some(departure) if departure.has_let_go() => Role::Caller,
            Some(_) => Role::Leaving,
            None if self.is_draining => Role::Draining,
            None if self.census.is_introduced => Role::Owner,
            None => Role::Joining,
        }
    }

    fn update_role(&mut self) {
        if self.role != self.due_role() {
            if self.role == Role::Owner {
                self.states_lost_before = self.store.counters.states_lost;
            }
            self.role = self.due_role();
            self.version += 1;
            self.have_hosts_changed = true;
        }
    }

    fn on_hosts_changed(&mut self) {
        let others = self
            .live_statuses()
            .map(|(address, status)| (address, &status.name, status.role));
        let hosts: Vec<Host> = others
            .chain([(self.address, &self.name, self.role)])
            .filter(|(_, _, role)| !matches!(role, Role::Caller | Role::Joining))
            .map(|(address, name, role)| Host::new(address, name, role == Role::Owner))
            .collect();

        if self.role != Role::Caller {
            self.placement.update(&hosts);
        }
        self.should_plan = true;
        self.census.restart();
        self.outputs.push_back(Output::Hosts(hosts));
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

#[cfg(test)]
impl<C> Machine<C> {
    pub(super) fn role(&self) -> Role {
        self.role
    }

    pub(super) fn status(&self) -> super::wire::Status {
        self.status_for(self.address)
    }

    pub(super) fn holds(&self, slot: Slot) -> bool {
        self.store.holds(slot)
    }

    /// Returns the states in the store and in parcels, without those that running calls have.
    pub(super) fn states(&mut self) -> Vec<(String, bytes::Bytes)> {
        let parcels = self.peers.values().filter_map(|peer| peer.outgoing.as_ref());
        let mut states: Vec<_> = parcels.flat_map(|parcel| parcel.unpack().states).collect();
        if self.store.service.is_some() {
            states.extend((0..self.sizes.slot_count).flat_map(|slot| self.store.export(slot)));
        }
        states
    }
}
