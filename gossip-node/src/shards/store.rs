//! Keeps the slots that this member holds: the states of their keys, and the calls that wait for a key. It does no IO.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;

use super::placement::slot_of;
use super::service::{AnyService, StateError, Value};
use super::wire::{Parcel, Slot};

/// The maximum number of calls that run or wait at one member, and at one key. Further ones do not run.
const CALLS_MAX: usize = 65_536;
const CALLS_PER_KEY_MAX: usize = 4096;
/// The maximum size of the requests of those calls, in bytes.
const CALL_BYTES_MAX: usize = 256 << 20;

/// A call of a key. `C` is the means to respond.
#[derive(Debug)]
pub(super) struct Call<C> {
    pub(super) key: String,
    pub(super) payload: Bytes,
    pub(super) caller: C,
}

/// A call whose turn has come. It has the key's state until [`Store::finish`].
#[derive(Debug)]
pub(super) struct Job<C> {
    pub(super) call: Call<C>,
    pub(super) value: Value,
}

/// The next step for a call.
#[derive(Debug)]
pub(super) enum CallStep<C> {
    Run(Job<C>),
    Elsewhere(C),
    NotRun(C, &'static str),
}

/// The troubles of a store, counted from its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct StoreCounters {
    pub(super) calls_overloaded: u64,
    pub(super) keys_refused: u64,
    pub(super) state_errors: u64,
    pub(super) states_lost: u64,
}

pub(super) struct Store<C> {
    pub(super) service: Option<Arc<dyn AnyService>>,
    slots: Vec<SlotContents<C>>,
    steps: VecDeque<CallStep<C>>,
    key_count: usize,
    call_count: usize,
    call_bytes: usize,
    pub(super) counters: StoreCounters,
}

struct SlotContents<C> {
    is_held: bool,
    /// True if the slot begins no further calls, so that it can move.
    is_closed: bool,
    job_count: usize,
    keys: BTreeMap<String, Entry<C>>,
}

struct Entry<C> {
    value: Value,
    /// The calls that wait, or `None` if no call runs.
    queue: Option<VecDeque<Call<C>>>,
}

impl<C> Default for Entry<C> {
    fn default() -> Self {
        Self { value: Value::default(), queue: None }
    }
}

impl<C> Store<C> {
    pub(super) fn new(slot_count: Slot) -> Self {
        let empty = |_| SlotContents {
            is_held: false,
            is_closed: false,
            job_count: 0,
            keys: BTreeMap::new(),
        };
        Self {
            service: None,
            slots: (0..slot_count).map(empty).collect(),
            steps: VecDeque::new(),
            key_count: 0,
            call_count: 0,
            call_bytes: 0,
            counters: StoreCounters::default(),
        }
    }

    pub(super) fn key_count(&self) -> usize {
        self.key_count
    }

    pub(super) fn holds(&self, slot: Slot) -> bool {
        self.slots[usize::from(slot)].is_held
    }

    pub(super) fn poll_step(&mut self) -> Option<CallStep<C>> {
        self.steps.pop_front()
    }

    fn slot_of(&self, key: &str) -> Slot {
        slot_of(key, self.slots.len() as Slot)
    }

    pub(super) fn handle_call(&mut self, call: Call<C>) {
        let index = usize::from(self.slot_of(&call.key));
        let slot = &mut self.slots[index];
        let Some(service) = self.service.as_ref().filter(|_| slot.is_held && !slot.is_closed) else {
            return self.steps.push_back(CallStep::Elsewhere(call.caller));
        };

        let entry = slot.keys.get(&call.key);
        let queue_len = entry.and_then(|entry| entry.queue.as_ref()).map_or(0, VecDeque::len);
        if queue_len >= CALLS_PER_KEY_MAX || self.call_count >= CALLS_MAX || self.call_bytes >= CALL_BYTES_MAX {
            self.counters.calls_overloaded += 1;
            let reason = "too many calls are waiting there: try again later";
            return self.steps.push_back(CallStep::NotRun(call.caller, reason));
        }
        if entry.is_none() && self.key_count >= service.keys_max() {
            self.counters.keys_refused += 1;
            let reason = "it has no room for another key: add members, let keys end, or raise KEYS_MAX";
            return self.steps.push_back(CallStep::NotRun(call.caller, reason));
        }

        self.key_count += usize::from(entry.is_none());
        self.call_count += 1;
        self.call_bytes += call.payload.len();

        let entry = slot.keys.entry(call.key.clone()).or_default();
        if let Some(queue) = &mut entry.queue {
            queue.push_back(call);
        } else {
            entry.queue = Some(VecDeque::new());
            slot.job_count += 1;
            self.steps
                .push_back(CallStep::Run(Job { call, value: mem::take(&mut entry.value) }));
        }
    }

    /// Takes a key's state back, and returns the caller. The flag is true if a closed slot can move now.
    pub(super) fn finish(&mut self, Job { call, mut value }: Job<C>) -> (C, bool) {
        self.call_count -= 1;
        self.call_bytes -= call.payload.len();

        let index = usize::from(self.slot_of(&call.key));
        let slot = &mut self.slots[index];
        let entry = slot.keys.get_mut(&call.key).expect("a key stays during its call");
        value.unread.append(&mut entry.value.unread);
        tidy(self.service.as_deref(), &call.key, &mut value, &mut self.counters);

        let mut queue = entry.queue.take().expect("a call was running");
        if slot.is_closed || !slot.is_held {
            for waiting in queue.drain(..) {
                self.call_count -= 1;
                self.call_bytes -= waiting.payload.len();
                self.steps.push_back(CallStep::Elsewhere(waiting.caller));
            }
        }

        if let Some(next) = queue.pop_front() {
            entry.queue = Some(queue);
            self.steps.push_back(CallStep::Run(Job { call: next, value }));
        } else {
            slot.job_count -= 1;
            if value.is_empty() || !slot.is_held {
                slot.keys.remove(&call.key);
                self.key_count -= 1;
            } else {
                entry.value = value;
            }
        }
        (call.caller, slot.is_closed && slot.job_count == 0)
    }

    /// Forgets the keys of a slot that have ended.
    pub(super) fn sweep(&mut self, slot: Slot) {
        self.slots[usize::from(slot)].keys.retain(|key, entry| {
            if entry.queue.is_some() {
                return true;
            }
            tidy(self.service.as_deref(), key, &mut entry.value, &mut self.counters);
            self.key_count -= usize::from(entry.value.is_empty());
            !entry.value.is_empty()
        });
    }

    /// Lets no further call of a slot begin. Returns true if none is running.
    pub(super) fn close(&mut self, slot: Slot) -> bool {
        let slot = &mut self.slots[usize::from(slot)];
        slot.is_closed = true;
        slot.job_count == 0
    }

    pub(super) fn open(&mut self, slot: Slot) {
        self.slots[usize::from(slot)].is_closed = false;
    }

    /// Returns the states of a slot in which no call runs. One that cannot be written is left out.
    pub(super) fn export(&mut self, slot: Slot) -> Vec<(String, Bytes)> {
        let service = self.service.as_deref().expect("only a host holds slots");
        let mut states = Vec::new();
        for (key, Entry { value, .. }) in &self.slots[usize::from(slot)].keys {
            let own = service.export(value).unwrap_or_else(|error| {
                self.counters.states_lost += 1;
                warn_at_powers_of_two(self.counters.states_lost, key, "is lost", &error);
                None
            });
            states.extend(
                value
                    .unread
                    .iter()
                    .cloned()
                    .chain(own)
                    .map(|state| (key.clone(), state)),
            );
        }
        states
    }

    /// Gives a slot up, with all its keys. One whose call is running goes when that ends.
    pub(super) fn remove(&mut self, slot: Slot) {
        let slot = &mut self.slots[usize::from(slot)];
        self.key_count -= slot.keys.len() - slot.job_count;
        slot.keys.retain(|_, entry| entry.queue.is_some());
        slot.is_held = false;
        slot.is_closed = false;
    }

    /// Returns true if a parcel has only slots that exist, and only keys of these slots.
    pub(super) fn can_import(&self, parcel: &Parcel) -> bool {
        parcel.slots.is_sorted()
            && parcel
                .slots
                .last()
                .is_none_or(|&slot| usize::from(slot) < self.slots.len())
            && parcel
                .states
                .iter()
                .all(|(key, _)| parcel.slots.binary_search(&self.slot_of(key)).is_ok())
    }

    /// Holds the slots of a parcel from now on. A key that is already here gets a further state to merge.
    pub(super) fn import(&mut self, parcel: Parcel) {
        for slot in parcel.slots {
            self.slots[usize::from(slot)].is_held = true;
        }

        for (key, state) in parcel.states {
            let index = usize::from(self.slot_of(&key));
            let entry = self.slots[index].keys.entry(key).or_insert_with(|| {
                self.key_count += 1;
                Entry::default()
            });
            entry.value.unread.push(state);
        }
    }
}

fn tidy(service: Option<&dyn AnyService>, key: &str, value: &mut Value, counters: &mut StoreCounters) {
    if let Err(error) = service.expect("only a host has keys").tidy(value) {
        counters.state_errors += 1;
        warn_at_powers_of_two(counters.state_errors, key, "is out of order", &error);
    }
}

/// A fault in a type affects all keys, which would flood the log.
fn warn_at_powers_of_two(count: u64, key: &str, fate: &str, error: &StateError) {
    if count.is_power_of_two() {
        warn!(count, "the key {key:?} {fate}, because {error}");
    }
}
