//! Recognises old events whose identities the event store has forgotten, so that they are not delivered again.
//!
//! The highest forgotten event number of a life of an origin is its *floor*.

use alloc::collections::BTreeMap;

use crate::model::address::Address;
use crate::model::event::EventId;

/// The floor of each life, keyed by origin and life. The floors are held in two generations to limit memory: when
/// `newer` exceeds half of the limit, it replaces `older`.
#[derive(Debug)]
pub(super) struct SequenceFloors<A> {
    pub(super) newer: BTreeMap<(A, u32), u32>,
    pub(super) older: BTreeMap<(A, u32), u32>,
}

impl<A: Address> SequenceFloors<A> {
    /// Splits an event's identity into the map key (origin and life) and the event's number within that life.
    fn split_id(id: &EventId<A>) -> ((A, u32), u32) {
        ((id.origin, (id.sequence >> 32) as u32), id.sequence as u32)
    }

    fn get(&self, life: &(A, u32)) -> Option<u32> {
        self.newer.get(life).max(self.older.get(life)).copied()
    }

    /// Raises the floor of the event's life to the event's number, unless it is already higher. `max` limits the number
    /// of floors.
    pub(super) fn raise(&mut self, id: &EventId<A>, max: usize) {
        let (life, number) = Self::split_id(id);
        let number = self.get(&life).map_or(number, |floor| floor.max(number));
        self.newer.insert(life, number);

        if self.newer.len() > max / 2 {
            self.older = core::mem::take(&mut self.newer);
        }
    }

    /// Returns true if the event is older than one that was forgotten, or was forgotten itself.
    pub(super) fn is_old(&self, id: &EventId<A>) -> bool {
        let (life, number) = Self::split_id(id);
        self.get(&life).is_some_and(|floor| number <= floor)
    }
}
