//! Detects replayed datagrams at a node that uses encryption.
//!
//! Each encrypted datagram states its sender's session and a counter. The receiver keeps the session and a sliding
//! window of counters for each sender, as in RFC 4303 §3.4.3. The window is the ring of blocks of RFC 6479, which
//! advances without shifting bits.
//!
//! A node uses one counter for its datagrams to all receivers, so each receiver sees gaps. The window is wide enough
//! for a long burst that the network reorders: a datagram is still accepted if its counter is up to 192 behind the
//! highest one.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::model::address::Address;

/// The number of 64-bit blocks in a window.
const WINDOW_BLOCKS: u64 = 4;

/// The distance behind the highest counter within which a new counter is always accepted.
#[cfg(test)]
const WINDOW_MIN: u64 = (WINDOW_BLOCKS - 1) * 64;

/// The maximum number of senders that are examined for one datagram, in search of a sender to evict.
const EVICTION_CHECKS_MAX: usize = 16;

/// The counters that were received in one session.
#[derive(Debug, Clone)]
struct CounterWindow {
    highest: u64,
    /// A ring of blocks with one bit per counter. The bit of a counter is in block `counter / 64 % WINDOW_BLOCKS`.
    seen: [u64; WINDOW_BLOCKS as usize],
}

impl CounterWindow {
    const fn new(first: u64) -> Self {
        let mut window = Self { highest: first, seen: [0; WINDOW_BLOCKS as usize] };
        window.seen[(first / 64 % WINDOW_BLOCKS) as usize] = 1 << (first % 64);
        window
    }

    /// Returns true if the counter has not been received, and is not too old for the window.
    const fn is_fresh(&self, counter: u64) -> bool {
        if counter > self.highest {
            return true;
        }
        let too_old = self.highest / 64 - counter / 64 >= WINDOW_BLOCKS;
        !too_old && self.seen[(counter / 64 % WINDOW_BLOCKS) as usize] >> (counter % 64) & 1 == 0
    }

    /// Records a counter as received. A new highest counter advances the window and clears the blocks that are reused.
    fn mark(&mut self, counter: u64) {
        if counter > self.highest {
            let blocks = (counter / 64 - self.highest / 64).min(WINDOW_BLOCKS);
            for block in 1..=blocks {
                self.seen[((self.highest / 64 + block) % WINDOW_BLOCKS) as usize] = 0;
            }
            self.highest = counter;
        }
        self.seen[(counter / 64 % WINDOW_BLOCKS) as usize] |= 1 << (counter % 64);
    }
}

/// The replay state of one sender address.
#[derive(Debug, Clone)]
struct SenderWindows<A> {
    addr: A,
    present: SessionWindow,
    /// The sender's previous life, if one is known. That life may resume, because an address can move to another
    /// machine and back.
    former: Option<Box<SessionWindow>>,
    /// The highest number of restarts that the sender's incarnations have shown.
    restarts: u32,
}

/// A session and its received counters.
#[derive(Debug, Clone)]
struct SessionWindow {
    session: u64,
    window: CounterWindow,
}

/// The result of checking the session and the counter of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplayCheck {
    /// The datagram is new, or nothing is known of its sender.
    New,
    /// The datagram was received before, or is too old to rule that out.
    Replay,
    /// The datagram is not from the sender's present life, but from a later life or from one that was thought to be
    /// over. The sender has to validate its address.
    OtherLife,
}

/// Result of recording the counter of a new datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordOutcome {
    /// The counter is recorded.
    Recorded,
    /// The counter is recorded, and another sender was evicted to make room.
    Evicted,
    /// There is no room for another sender.
    Full,
}

/// The replay windows of all senders. Only a sender that holds a key gets a window.
#[derive(Debug, Clone)]
pub(crate) struct ReplayWindows<A> {
    senders: Vec<SenderWindows<A>>,
    /// The positions in `senders`, hashed by address.
    index: HashTable<u32>,
    hasher: FixedState,
    /// The position in `senders` at which the search for a sender to evict continues, like the hand of a clock.
    eviction_cursor: usize,
}

impl<A: Address> ReplayWindows<A> {
    pub(crate) fn new(hash_seed: u64) -> Self {
        Self {
            senders: Vec::new(),
            index: HashTable::new(),
            hasher: FixedState::with_seed(hash_seed),
            eviction_cursor: 0,
        }
    }

    /// Classifies a datagram by its session and counter, without recording anything.
    pub(crate) fn check(&self, addr: &A, session: u64, counter: u64) -> ReplayCheck {
        let Some(sender) = self.find(addr).map(|at| &self.senders[at]) else {
            return ReplayCheck::New;
        };
        let is_present = session == sender.present.session;
        let known = if is_present {
            Some(&sender.present)
        } else {
            sender.former.as_deref()
        };
        match known.filter(|life| life.session == session) {
            Some(life) if !life.window.is_fresh(counter) => ReplayCheck::Replay,
            _ if is_present => ReplayCheck::New,
            _ => ReplayCheck::OtherLife,
        }
    }

    /// Notes the number of restarts that a sender's incarnation shows. Returns true if it is higher than any before.
    pub(crate) fn raise_restarts(&mut self, addr: &A, restarts: u32) -> bool {
        let Some(at) = self.find(addr).filter(|&at| self.senders[at].restarts < restarts) else {
            return false;
        };
        self.senders[at].restarts = restarts;
        true
    }

    /// Makes `session` the present life of a sender that has shown it to be current. The life that was present becomes
    /// the former one.
    pub(crate) fn begin_life(&mut self, addr: &A, session: u64, counter: u64) {
        if let Some(at) = self.find(addr) {
            let sender = &mut self.senders[at];
            let known = sender.former.take().filter(|life| life.session == session);
            let mut life =
                known.unwrap_or_else(|| Box::new(SessionWindow { session, window: CounterWindow::new(counter) }));
            life.window.mark(counter);
            core::mem::swap(&mut sender.present, &mut life);
            sender.former = Some(life);
        }
    }

    /// Records the counter of a decrypted datagram that is not a replay.
    ///
    /// If there are already `max` senders, a new sender replaces a `forgettable` one, provided that a search of
    /// `EVICTION_CHECKS_MAX` entries finds one.
    pub(crate) fn record(
        &mut self,
        addr: &A,
        session: u64,
        counter: u64,
        max: usize,
        forgettable: impl Fn(&A) -> bool,
    ) -> RecordOutcome {
        if let Some(at) = self.find(addr) {
            self.senders[at].present.window.mark(counter);
            return RecordOutcome::Recorded;
        }

        let present = SessionWindow { session, window: CounterWindow::new(counter) };
        let sender = SenderWindows { addr: *addr, present, former: None, restarts: 0 };
        let (at, outcome) = if self.senders.len() < max {
            if self.senders.len() == self.senders.capacity() {
                // Doubling would waste up to half of the memory.
                self.senders.reserve_exact(self.senders.len() / 4 + 4);
            }
            self.senders.push(sender);
            (self.senders.len() - 1, RecordOutcome::Recorded)
        } else if let Some(at) = self.evict_one(forgettable) {
            self.senders[at] = sender;
            (at, RecordOutcome::Evicted)
        } else {
            return RecordOutcome::Full;
        };

        let Self { senders, index, hasher, .. } = self;
        let hash = |&at: &u32| hasher.hash_one(senders[at as usize].addr);
        index.insert_unique(hash(&(at as u32)), at as u32, hash);
        outcome
    }

    /// Searches for a `forgettable` sender and removes it from the index. Returns its position in `senders`, which can
    /// then be reused, or `None` if the search found no such sender.
    fn evict_one(&mut self, forgettable: impl Fn(&A) -> bool) -> Option<usize> {
        for _ in 0..EVICTION_CHECKS_MAX.min(self.senders.len()) {
            let at = self.eviction_cursor % self.senders.len();
            self.eviction_cursor = at + 1;
            let addr = self.senders[at].addr;
            if forgettable(&addr) {
                if let Ok(entry) = self
                    .index
                    .find_entry(self.hasher.hash_one(addr), |&other| other as usize == at)
                {
                    entry.remove();
                }
                return Some(at);
            }
        }
        None
    }

    fn find(&self, addr: &A) -> Option<usize> {
        let has_addr = |&at: &u32| self.senders[at as usize].addr == *addr;
        self.index
            .find(self.hasher.hash_one(addr), has_addr)
            .map(|&at| at as usize)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::{any, prop, proptest};

    use super::*;

    /// A predicate that allows any sender to be evicted.
    const ANY: fn(&u16) -> bool = |_| true;

    #[test]
    fn a_window_accepts_each_counter_once_and_none_that_is_too_old() {
        let mut window = CounterWindow::new(1_000);
        assert!(!window.is_fresh(1_000) && window.is_fresh(999) && window.is_fresh(1_001));

        window.mark(999);
        assert!(!window.is_fresh(999) && window.is_fresh(998));

        // Counter 1,000 is in block 15, so block 12 is the oldest that the ring holds.
        assert!(window.is_fresh(12 * 64) && !window.is_fresh(12 * 64 - 1));

        window.mark(16 * 64);
        assert!(
            window.is_fresh(13 * 64) && !window.is_fresh(13 * 64 - 1),
            "moved on by a block"
        );
        assert!(
            !window.is_fresh(1_000) && !window.is_fresh(999) && window.is_fresh(998),
            "what came is still known"
        );

        window.mark(1_000_000);
        assert!(window.is_fresh(1_000_000 - WINDOW_MIN) && !window.is_fresh(16 * 64));
    }

    #[test]
    fn another_session_counts_once_the_sender_has_shown_that_it_is_there() {
        let mut senders = ReplayWindows::new(1);
        senders.record(&7_u16, 5, 100, 10, ANY);

        let check_all = |senders: &ReplayWindows<u16>| {
            [(5, 100), (5, 101), (4, 0), (6, 0)].map(|(session, counter)| senders.check(&7, session, counter))
        };
        assert_eq!(
            check_all(&senders),
            [
                ReplayCheck::Replay,
                ReplayCheck::New,
                ReplayCheck::OtherLife,
                ReplayCheck::OtherLife
            ]
        );

        senders.begin_life(&7, 4, 0);
        assert_eq!(
            check_all(&senders),
            [
                ReplayCheck::Replay,
                ReplayCheck::OtherLife,
                ReplayCheck::Replay,
                ReplayCheck::OtherLife
            ]
        );

        senders.begin_life(&7, 5, 101);
        assert_eq!(
            check_all(&senders),
            [
                ReplayCheck::Replay,
                ReplayCheck::Replay,
                ReplayCheck::Replay,
                ReplayCheck::OtherLife
            ],
            "it remembers both"
        );
        assert_eq!(
            [(5, 102), (4, 1)].map(|(session, counter)| senders.check(&7, session, counter)),
            [ReplayCheck::New, ReplayCheck::OtherLife]
        );

        assert_eq!(
            senders.check(&8, 5, 100),
            ReplayCheck::New,
            "of another sender nothing is known"
        );
    }

    #[test]
    fn at_the_bound_only_a_sender_that_may_be_forgotten_is_replaced() {
        let mut senders = ReplayWindows::new(1);
        for addr in 0..100_u16 {
            assert_eq!(senders.record(&addr, 1, 0, 100, |_| false), RecordOutcome::Recorded);
        }

        assert_eq!(senders.record(&100, 1, 0, 100, |_| false), RecordOutcome::Full);
        assert_eq!(senders.check(&100, 1, 0), ReplayCheck::New, "not noted");

        let odd = |addr: &u16| addr % 2 == 1;
        for addr in 100..150 {
            assert_eq!(senders.record(&addr, 1, 0, 100, odd), RecordOutcome::Evicted);
            assert_eq!(senders.check(&addr, 1, 0), ReplayCheck::Replay);
        }

        assert!(
            (0..100)
                .step_by(2)
                .all(|addr| senders.check(&addr, 1, 0) == ReplayCheck::Replay),
            "none of the others was forgotten"
        );
        assert_eq!(senders.senders.len(), 100);
        assert_eq!(senders.index.len(), 100);
    }

    proptest! {
        /// Compares the window with a simple model: the set of all counters that were received.
        #[test]
        fn a_window_agrees_with_a_set(steps in prop::collection::vec((0_u64..400, any::<bool>()), 1..300)) {
            let mut window = CounterWindow::new(1_000);
            let mut received = BTreeSet::from([1_000]);
            let mut highest: u64 = 1_000;

            for (distance, ahead) in steps {
                let counter = if ahead { highest + distance / 4 } else { highest - distance.min(highest) };
                if window.is_fresh(counter) {
                    assert!(received.insert(counter), "{counter} came twice");
                    assert!(counter + WINDOW_BLOCKS * 64 > highest);
                    window.mark(counter);
                } else {
                    let is_too_old = counter + WINDOW_MIN < highest;
                    assert!(received.contains(&counter) || is_too_old, "{counter} refused at {highest}");
                }
                highest = highest.max(counter);
            }
        }
    }
}
