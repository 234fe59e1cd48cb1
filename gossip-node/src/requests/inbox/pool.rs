//! Decides who gets each request that waits for a handler. It does no IO.
//!
//! A request is *taken* at most once. A reader of the history can also be *shown* a request without taking it. It may
//! act on what it has seen, so from then on the caller is never told that the request has not run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use tokio::time::Instant;

use super::super::RESERVED_PREFIX;
use super::super::machine::Ticket;
use crate::{Event, Origin};

/// The number of answered requests that are remembered.
const ANSWERED_MAX: usize = 4096;

/// A request that has arrived.
#[derive(Debug)]
pub(in crate::requests) struct Arrival {
    pub(in crate::requests) ticket: Ticket,
    pub(in crate::requests) name: String,
    pub(in crate::requests) payload: Bytes,
    pub(in crate::requests) who: String,
    pub(in crate::requests) sender: Origin,
    pub(in crate::requests) deadline: Instant,
}

#[derive(Debug)]
pub(in crate::requests) struct OpenRequest {
    pub(in crate::requests) arrival: Arrival,
    /// The request as an entry of the history. Its id is the request's number.
    pub(in crate::requests) entry: Event,
    /// The driver's time at which the caller is told that nobody has taken the request.
    pub(in crate::requests) take_by: gossip_core::Instant,
}

#[derive(Debug)]
struct Slot {
    request: OpenRequest,
    is_taken: bool,
    /// True once a handler for all queries has had its turn.
    is_shared: bool,
}

/// The reason why a request cannot be taken by its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TakeError {
    Taken,
    Over,
}

/// The open requests that are not in the hands of Rust code, by their numbers.
#[derive(Debug, Default)]
pub(super) struct Pool {
    slots: BTreeMap<u64, Slot>,
    numbers: BTreeMap<Ticket, u64>,
    /// The requests that are not taken, by name.
    waiting: BTreeMap<String, BTreeSet<u64>>,
    /// The requests that are neither taken nor shown, by `take_by`.
    untouched: BTreeSet<(gossip_core::Instant, u64)>,
    /// The latest requests that were answered by their number, each with its `is_shared`.
    answered: VecDeque<(u64, bool)>,
}

impl Pool {
    pub(super) fn insert(&mut self, request: OpenRequest) {
        let number = request.entry.id;
        self.numbers.insert(request.arrival.ticket, number);
        self.waiting
            .entry(request.arrival.name.clone())
            .or_default()
            .insert(number);
        self.untouched.insert((request.take_by, number));

        let slot = Slot { request, is_taken: false, is_shared: false };
        self.slots.insert(number, slot);
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Arrival> {
        self.mark_taken(number);
        let arrival = self.slots.remove(&number)?.request.arrival;
        self.numbers.remove(&arrival.ticket);
        Some(arrival)
    }

    pub(super) fn number_of(&self, ticket: Ticket) -> Option<u64> {
        self.numbers.get(&ticket).copied()
    }

    pub(super) fn entry(&self, number: u64) -> Option<&Event> {
        self.slots.get(&number).map(|slot| &slot.request.entry)
    }

    /// Returns the number and the name of the first request among these numbers.
    pub(super) fn first_in(&self, numbers: Range<u64>) -> Option<(u64, &str)> {
        let (&number, slot) = self.slots.range(numbers).next()?;
        Some((number, &slot.request.arrival.name))
    }

    /// Takes the oldest request with this name. Without a name, it takes one whose name `is_claimed` denies.
    pub(super) fn take_next(&mut self, name: Option<&str>, is_claimed: impl Fn(&str) -> bool) -> Option<u64> {
        loop {
            let oldest = if let Some(name) = name {
                self.waiting.get(name)?.first()
            } else {
                let is_free = |name: &str| !is_claimed(name) && !name.starts_with(RESERVED_PREFIX);
                let free = self.waiting.iter().filter(|(name, _)| is_free(name));
                free.filter_map(|(_, numbers)| numbers.first()).min()
            };

            let number = *oldest?;
            if self.take(number).is_ok() {
                return Some(number);
            }
        }
    }

    /// Takes a request. No handler starts after the deadline.
    pub(super) fn take(&mut self, number: u64) -> Result<(), TakeError> {
        let slot = self.slots.get(&number).ok_or(TakeError::Over)?;
        if slot.is_taken {
            return Err(TakeError::Taken);
        }

        let is_in_time = slot.request.arrival.deadline > Instant::now();
        self.mark_taken(number);
        if is_in_time { Ok(()) } else { Err(TakeError::Over) }
    }

    fn mark_taken(&mut self, number: u64) {
        let Some(slot) = self.slots.get_mut(&number) else {
            return;
        };
        slot.is_taken = true;
        self.untouched.remove(&(slot.request.take_by, number));

        let name = &slot.request.arrival.name;
        if let Some(numbers) = self.waiting.get_mut(name) {
            numbers.remove(&number);
            if numbers.is_empty() {
                self.waiting.remove(name);
            }
        }
    }

    pub(super) fn mark_shown(&mut self, number: u64) {
        if let Some(slot) = self.slots.get(&number) {
            self.untouched.remove(&(slot.request.take_by, number));
        }
    }

    /// Gives one handler for all queries its turn, whether or not another has taken or answered the request.
    #[cfg(feature = "http")]
    pub(super) fn share(&mut self, number: u64) -> Result<(), TakeError> {
        self.mark_shown(number);
        let is_shared = match self.slots.get_mut(&number) {
            Some(slot) if slot.request.arrival.deadline > Instant::now() => &mut slot.is_shared,
            _ => {
                &mut self
                    .answered
                    .iter_mut()
                    .rfind(|answered| answered.0 == number)
                    .ok_or(TakeError::Over)?
                    .1
            }
        };
        if std::mem::replace(is_shared, true) {
            Err(TakeError::Taken)
        } else {
            Ok(())
        }
    }

    /// Removes a request that is answered by its number.
    pub(super) fn answer(&mut self, number: u64) -> Option<Ticket> {
        let is_shared = self.slots.get(&number)?.is_shared;
        if self.answered.len() == ANSWERED_MAX {
            self.answered.pop_front();
        }
        self.answered.push_back((number, is_shared));
        self.remove(number).map(|arrival| arrival.ticket)
    }

    pub(super) fn was_answered(&self, number: u64) -> bool {
        self.answered.iter().any(|answered| answered.0 == number)
    }

    /// Returns the earliest `take_by` of the requests that nobody has seen.
    pub(super) fn next_expiry(&self) -> Option<gossip_core::Instant> {
        self.untouched.first().map(|&(take_by, _)| take_by)
    }

    /// Removes a request that nobody has seen, if its `take_by` is not after `until`.
    pub(super) fn pop_untouched(&mut self, until: gossip_core::Instant) -> Option<Arrival> {
        let &(_, number) = self.untouched.first().filter(|(take_by, _)| *take_by <= until)?;
        self.remove(number)
    }
}
