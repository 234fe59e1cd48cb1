//! Which events of each origin this node has delivered or reported missing.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use super::ranges::Ranges;
use crate::base::time::Instant;
use crate::config::Config;
use crate::model::address::Address;

/// Most ranges in all ledgers, beside the first of each. At the bound, a ledger that grows gives up its first hole.
const RANGES_MAX: usize = 1 << 16;

/// Ledgers beyond `members_max`, for former members and former lives.
const SPARE_LEDGERS: usize = 1024;

/// An origin and one of its lives.
pub(crate) type Stream<A> = (A, u32);

#[derive(Debug)]
pub(crate) struct Ledgers<A> {
    ledgers: BTreeMap<Stream<A>, Ledger>,
    ranges: usize,
    /// The ledgers cover all events that were received since this time.
    complete_since: Instant,
    next_sweep: Instant,
    /// Start of the running `sync_interval`, and the streams that had new events in it and in the one before.
    period: Instant,
    active: [u32; 2],
}

/// The event numbers of one stream.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// Events that were delivered or reported.
    settled: Ranges,
    /// First event that started during this node's life, according to its origin.
    owed: Option<u64>,
    /// The same according to the ages of received events.
    young: Option<u64>,
    /// The origin no longer holds the events below this number.
    floor: u64,
    /// A time at which all events below a number will have expired.
    expiry: Option<(Instant, u64)>,
    used: Instant,
    last_event: Option<Instant>,
    /// Missed events that were not reported yet.
    missed: u64,
}

impl<A: Address> Ledgers<A> {
    pub(crate) const fn new(now: Instant) -> Self {
        Self { ledgers: BTreeMap::new(), ranges: 0, complete_since: now, next_sweep: now, period: now, active: [0; 2] }
    }

    pub(crate) fn uptime(&self, now: Instant) -> Duration {
        now.since(self.complete_since)
    }

    /// Returns the number of other origins that have started events lately.
    pub(crate) fn active_origins(&self) -> usize {
        self.active[0].max(self.active[1]) as usize
    }

    /// Changes a ledger. Returns the result and the number of events that turned out to be missed, or `None` if there
    /// is no room for another ledger.
    pub(crate) fn update<R>(
        &mut self,
        now: Instant,
        stream: Stream<A>,
        config: &Config,
        change: impl FnOnce(&mut Ledger) -> R,
    ) -> Option<(R, u64)> {
        if self.ledgers.len() >= config.members_max + SPARE_LEDGERS && !self.ledgers.contains_key(&stream) {
            self.complete_since = now;
            return None;
        }
        let ledger = self.ledgers.entry(stream).or_insert_with(|| Ledger::new(now));
        let was_active = ledger.last_event >= Some(self.period);
        self.ranges -= ledger.further_ranges();
        ledger.used = now;
        let result = change(ledger);
        if self.ranges + ledger.further_ranges() > RANGES_MAX
            && let Some(hole) = ledger.settled.first_hole()
        {
            ledger.give_up(hole);
        }
        self.ranges += ledger.further_ranges();
        self.active[0] += u32::from(!was_active && ledger.last_event >= Some(self.period));
        Some((result, core::mem::take(&mut ledger.missed)))
    }

    /// Gives up holes whose events have expired, and returns their origins and sizes. Drops the unused ledgers of
    /// former lives and of origins that are not `known`.
    pub(crate) fn sweep(&mut self, now: Instant, config: &Config, known: impl Fn(&A) -> bool) -> Vec<(A, u64)> {
        if now.since(self.period) >= config.recent_span() {
            (self.period, self.active) = (now, [0, self.active[0]]);
        }
        let mut missed = Vec::new();
        if now < self.next_sweep {
            return missed;
        }
        self.next_sweep = now + config.event_lifetime / 4;
        let mut latest: BTreeMap<A, Instant> = BTreeMap::new();
        for (&(origin, _), ledger) in &mut self.ledgers {
            latest.entry(origin).and_modify(|used| *used = ledger.used.max(*used)).or_insert(ledger.used);
            ledger.expire(now, config);
            if ledger.missed > 0 {
                missed.push((origin, core::mem::take(&mut ledger.missed)));
            }
        }
        self.ledgers.retain(|(origin, _), ledger| {
            // The margin lets late copies from a former life pass without displacing the present one.
            let unused_from = ledger.used + 2 * config.event_lifetime;
            now <= unused_from || ledger.expiry.is_some() || (latest[origin] <= unused_from && known(origin))
        });
        self.ranges = self.ledgers.values().map(Ledger::further_ranges).sum();
        missed
    }
}

impl Ledger {
    fn new(now: Instant) -> Self {
        let settled = Ranges::default();
        Self { settled, owed: None, young: None, floor: 0, expiry: None, used: now, last_event: None, missed: 0 }
    }

    fn further_ranges(&self) -> usize {
        self.settled.len().saturating_sub(1)
    }

    /// Returns the first event whose loss is reported.
    fn base(&self) -> u64 {
        [self.owed, self.young].into_iter().flatten().min().unwrap_or(u64::MAX)
    }

    pub(crate) const fn owed(&self) -> Option<u64> {
        self.owed
    }

    pub(crate) fn holes(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> + '_ {
        self.settled.holes(range)
    }

    /// Notes a received event. Returns false if it was delivered or reported before.
    pub(crate) fn receive(&mut self, number: u64, is_young: bool) -> bool {
        if is_young && self.owed.is_none() {
            self.young = Some(self.base().min(number));
        }
        let is_new = self.settled.insert(number..number + 1) > 0;
        if is_new {
            self.last_event = Some(self.used);
        }
        is_new
    }

    /// These events will not be delivered any more.
    pub(crate) fn give_up(&mut self, range: Range<u64>) {
        self.missed += self.settled.insert(range.start.max(self.base())..range.end);
        self.settled.insert(range);
    }

    pub(crate) fn set_floor(&mut self, floor: u64) {
        self.floor = self.floor.max(floor);
        self.give_up(self.base()..self.floor);
    }

    pub(crate) fn set_owed(&mut self, first: u64) {
        self.owed.get_or_insert(first);
        self.give_up(self.base()..self.floor);
    }

    /// Covers origins that are gone, out of contact, or of wire version 1: they send no floor.
    fn expire(&mut self, now: Instant, config: &Config) {
        if let Some((_, end)) = self.expiry.take_if(|(at, _)| *at <= now) {
            self.give_up(self.base()..end);
        }
        let end = self.settled.end();
        if self.expiry.is_none() && self.holes(self.base()..end).next().is_some() {
            self.expiry = Some((now + config.event_lifetime, end));
        }
    }
}
