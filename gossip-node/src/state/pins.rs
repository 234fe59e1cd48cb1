//! States that transfers have begun with. A reader gets the rest of the same one, however often its owner writes.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use gossip_core::Instant;

use super::log::Log;
use super::wire::{Head, Rank};

/// Most states, and most memory for them in bytes.
const STATES_MAX: usize = 256;
const MEMORY_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct Pin {
    pub(super) head: Head,
    pub(super) log: Log,
    /// The last response reached its end, so it is needed only after a loss.
    pub(super) is_sent: bool,
    readers: BTreeSet<SocketAddr>,
    used: Instant,
}

impl Pin {
    fn continues(&self, owner: SocketAddr, (epoch, version): Rank) -> bool {
        self.head.owner == owner && self.head.epoch == epoch && self.head.version > version
    }
}

/// The oldest comes first.
#[derive(Debug, Default)]
pub(super) struct Pins(Vec<Pin>);

impl Pins {
    /// Returns the state whose transfer a request continues.
    pub(super) fn get(&mut self, now: Instant, reader: SocketAddr, owner: SocketAddr, after: Rank) -> Option<&mut Pin> {
        let pin = self.0.iter_mut().find(|pin| pin.continues(owner, after) && pin.readers.contains(&reader))?;
        pin.used = now;
        Some(pin)
    }

    /// Begins a transfer after a version. Without room, the reader shares the newest state that others are reading.
    pub(super) fn begin(
        &mut self,
        now: Instant,
        reader: SocketAddr,
        (head, log): (Head, Log),
        version: u64,
    ) -> Option<&mut Pin> {
        self.0
            .retain_mut(|pin| pin.head.owner != head.owner || !pin.readers.remove(&reader) || !pin.readers.is_empty());
        if self.0.iter().all(|pin| pin.head != head) && self.make_room(head) {
            self.0.push(Pin { head, log, is_sent: false, readers: BTreeSet::new(), used: now });
        }
        let pin = self.0.iter_mut().rfind(|pin| pin.continues(head.owner, (head.epoch, version)))?;
        pin.readers.insert(reader);
        pin.used = now;
        Some(pin)
    }

    /// Drops the states that nobody has asked for since a time.
    pub(super) fn expire(&mut self, since: Instant) {
        self.0.retain(|pin| pin.used >= since);
    }

    fn make_room(&mut self, head: Head) -> bool {
        let mut memory: usize = self.0.iter().map(|pin| pin.head).chain([head]).map(|head| head.size as usize).sum();
        while self.0.len() == STATES_MAX || memory > MEMORY_MAX {
            let Some(place) = self.0.iter().position(|pin| pin.is_sent) else { return false };
            memory -= self.0.remove(place).head.size as usize;
        }
        true
    }
}
