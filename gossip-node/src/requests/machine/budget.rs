//! Limits the memory that the requests of other members take at this agent, from their first chunk to the
//! acknowledgement of their reply.

use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The memory for all requests and their replies, in bytes.
const MEMORY_MAX: usize = 128 << 20;

/// The memory that is counted for a message in addition to its bytes. It stands for the records and the handler's task.
const OVERHEAD: usize = 2 << 10;

#[derive(Debug, Default)]
pub(super) struct Budget {
    total: usize,
    by_caller: BTreeMap<SocketAddr, usize>,
}

impl Budget {
    /// Returns true if there is room for a request of this length. A caller never holds more than remains free, so
    /// that it cannot lock the others out.
    pub(super) fn admits(&self, caller: SocketAddr, len: usize) -> bool {
        let held = self.by_caller.get(&caller).copied().unwrap_or(0);
        held + self.total + 2 * (len + OVERHEAD) <= MEMORY_MAX
    }

    pub(super) fn charge(&mut self, caller: SocketAddr, len: usize) {
        self.total += len + OVERHEAD;
        *self.by_caller.entry(caller).or_default() += len + OVERHEAD;
    }

    pub(super) fn release(&mut self, caller: SocketAddr, len: usize) {
        self.total -= len + OVERHEAD;
        let held = self.by_caller.get_mut(&caller).expect("it was charged");
        *held -= len + OVERHEAD;
        if *held == 0 {
            self.by_caller.remove(&caller);
        }
    }

    #[cfg(test)]
    pub(super) const fn is_unused(&self) -> bool {
        self.total == 0
    }
}
