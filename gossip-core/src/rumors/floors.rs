//! Recognises events whose identities were forgotten.

use alloc::collections::BTreeMap;

use crate::model::address::Address;
use crate::model::event::EventId;

/// The highest event number that was forgotten, for each life of an origin. When half of the bound is reached, the
/// older half is dropped.
#[derive(Debug)]
pub(super) struct Floors<A> {
    pub(super) newer: BTreeMap<(A, u32), u32>,
    pub(super) older: BTreeMap<(A, u32), u32>,
}

impl<A: Address> Floors<A> {
    fn key(id: &EventId<A>) -> ((A, u32), u32) {
        ((id.origin, (id.sequence >> 32) as u32), id.sequence as u32)
    }

    fn get(&self, life: &(A, u32)) -> Option<u32> {
        self.newer.get(life).max(self.older.get(life)).copied()
    }

    pub(super) fn raise(&mut self, id: &EventId<A>, max: usize) {
        let (life, number) = Self::key(id);
        let number = self.get(&life).map_or(number, |floor| floor.max(number));
        self.newer.insert(life, number);
        if self.newer.len() > max / 2 {
            self.older = core::mem::take(&mut self.newer);
        }
    }

    /// Returns true if the event is older than one that was forgotten, or was forgotten itself.
    pub(super) fn is_old(&self, id: &EventId<A>) -> bool {
        let (life, number) = Self::key(id);
        self.get(&life).is_some_and(|floor| number <= floor)
    }
}
