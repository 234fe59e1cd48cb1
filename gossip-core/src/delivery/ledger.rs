//! Tracks which events this node has delivered or reported as missed, so that it delivers each event once and notices
//! losses.
//!
//! The events of one life of an origin are numbered consecutively. A *hole* is a range of these numbers that this node
//! lacks. To *give up* a hole means to stop waiting for its events.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use super::ranges::RangeSet;
use crate::base::time::Instant;
use crate::config::Config;
use crate::model::address::Address;

/// The maximum number of ranges in all ledgers together, not counting the first range of each. At the limit, a ledger
/// that grows gives up its first hole.
const RANGES_MAX: usize = 1 << 16;

/// The number of ledgers allowed in addition to `members_max`, for former members and earlier lives.
const SPARE_LEDGERS: usize = 1024;

/// The source of one sequence of event numbers: an origin and one of its lives.
pub(crate) type EventStream<A> = (A, u32);

/// The ledgers of all streams.
#[derive(Debug)]
pub(crate) struct Ledgers<A> {
    ledgers: BTreeMap<EventStream<A>, Ledger>,
    /// The number of ranges that count against `RANGES_MAX`.
    range_count: usize,
    /// The ledgers cover all events that were received since this time.
    complete_since: Instant,
    next_sweep: Instant,
    /// The start of the current period in which active streams are counted. A period lasts `Config::recent_span`.
    period_start: Instant,
    /// The number of streams that had new events in the current period and in the previous one.
    active_streams: [u32; 2],
}

/// The event numbers of one stream.
#[derive(Debug)]
pub(crate) struct Ledger {
    /// The numbers of the events that were delivered or given up.
    settled: RangeSet,
    /// The first event that started during this node's life, according to the origin. This node is owed all events from
    /// this one on.
    first_owed: Option<u64>,
    /// An estimate of `first_owed` from the ages of received events. It is updated only until the origin states
    /// `first_owed`.
    first_owed_estimate: Option<u64>,
    /// The origin no longer holds the events below this number.
    floor: u64,
    /// A time and an event number: at that time, all events below the number will have expired.
    expiry: Option<(Instant, u64)>,
    /// The time of the last `Ledgers::update` of this ledger.
    last_used: Instant,
    /// The time at which the last new event was received.
    last_event: Option<Instant>,
    /// The number of missed events that have not been reported yet.
    unreported_misses: u64,
}

impl<A: Address> Ledgers<A> {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            ledgers: BTreeMap::new(),
            range_count: 0,
            complete_since: now,
            next_sweep: now,
            period_start: now,
            active_streams: [0; 2],
        }
    }

    /// Returns the time for which the ledgers have been complete. This is the node's uptime, unless a ledger was
    /// refused for lack of room.
    pub(crate) fn uptime(&self, now: Instant) -> Duration {
        now.since(self.complete_since)
    }

    /// Returns the number of other origins that have started events recently.
    pub(crate) fn active_origins(&self) -> usize {
        self.active_streams[0].max(self.active_streams[1]) as usize
    }

    /// Applies `change` to the ledger of a stream, which is created if necessary. Returns the result of `change` and
    /// the number of events that turned out to be missed, or `None` if there is no room for another ledger.
    pub(crate) fn update<R>(
        &mut self,
        now: Instant,
        stream: EventStream<A>,
        config: &Config,
        change: impl FnOnce(&mut Ledger) -> R,
    ) -> Option<(R, u64)> {
        if self.ledgers.len() >= config.members_max + SPARE_LEDGERS && !self.ledgers.contains_key(&stream) {
            self.complete_since = now;
            return None;
        }

        let ledger = self.ledgers.entry(stream).or_insert_with(|| Ledger::new(now));
        let was_active = ledger.last_event >= Some(self.period_start);
        self.range_count -= ledger.extra_ranges();

        ledger.last_used = now;
        let result = change(ledger);

        if self.range_count + ledger.extra_ranges() > RANGES_MAX
            && let Some(hole) = ledger.settled.first_hole()
        {
            ledger.give_up(hole);
        }

        self.range_count += ledger.extra_ranges();
        self.active_streams[0] += u32::from(!was_active && ledger.last_event >= Some(self.period_start));

        Some((result, core::mem::take(&mut ledger.unreported_misses)))
    }

    /// Gives up the holes whose events have expired, and returns the origin and the number of missed events for each
    /// affected ledger. Drops the unused ledgers of earlier lives, and of origins for which `is_known` returns false.
    pub(crate) fn sweep(&mut self, now: Instant, config: &Config, is_known: impl Fn(&A) -> bool) -> Vec<(A, u64)> {
        if now.since(self.period_start) >= config.recent_span() {
            self.period_start = now;
            self.active_streams = [0, self.active_streams[0]];
        }

        let mut missed = Vec::new();
        if now < self.next_sweep {
            return missed;
        }
        self.next_sweep = now + config.event_lifetime / 4;

        let mut last_use_by_origin: BTreeMap<A, Instant> = BTreeMap::new();
        for (&(origin, _), ledger) in &mut self.ledgers {
            last_use_by_origin
                .entry(origin)
                .and_modify(|used| *used = ledger.last_used.max(*used))
                .or_insert(ledger.last_used);
            ledger.expire(now, config);
            if ledger.unreported_misses > 0 {
                missed.push((origin, core::mem::take(&mut ledger.unreported_misses)));
            }
        }

        self.ledgers.retain(|(origin, _), ledger| {
            // The ledger of a known origin is dropped only if another of its ledgers was used more than two event
            // lifetimes later. So a late copy from an earlier life cannot displace the ledger of the present life.
            let unused_from = ledger.last_used + 2 * config.event_lifetime;
            now <= unused_from
                || ledger.expiry.is_some()
                || (last_use_by_origin[origin] <= unused_from && is_known(origin))
        });

        self.range_count = self.ledgers.values().map(Ledger::extra_ranges).sum();
        missed
    }
}

impl Ledger {
    fn new(now: Instant) -> Self {
        Self {
            settled: RangeSet::default(),
            first_owed: None,
            first_owed_estimate: None,
            floor: 0,
            expiry: None,
            last_used: now,
            last_event: None,
            unreported_misses: 0,
        }
    }

    /// Returns the number of ranges after the first, which count against `RANGES_MAX`.
    fn extra_ranges(&self) -> usize {
        self.settled.len().saturating_sub(1)
    }

    /// Returns the first event number whose loss is reported, or `u64::MAX` if no event is known to have started during
    /// this node's life.
    fn first_reportable(&self) -> u64 {
        [self.first_owed, self.first_owed_estimate]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(u64::MAX)
    }

    pub(crate) const fn first_owed(&self) -> Option<u64> {
        self.first_owed
    }

    pub(crate) fn holes(&self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> + '_ {
        self.settled.holes(range)
    }

    /// Records a received event. `is_young` says that it started during this node's life. Returns false if the event
    /// was delivered or given up before.
    pub(crate) fn receive(&mut self, number: u64, is_young: bool) -> bool {
        if is_young && self.first_owed.is_none() {
            self.first_owed_estimate = Some(self.first_reportable().min(number));
        }

        let is_new = self.settled.insert(number..number + 1) > 0;
        if is_new {
            self.last_event = Some(self.last_used);
        }

        is_new
    }

    /// Marks a range of events as never to be delivered. The outstanding events from `first_reportable` on count as
    /// missed.
    pub(crate) fn give_up(&mut self, range: Range<u64>) {
        self.unreported_misses += self.settled.insert(range.start.max(self.first_reportable())..range.end);
        self.settled.insert(range);
    }

    /// Records that the origin no longer holds the events below `floor`, and gives them up.
    pub(crate) fn set_floor(&mut self, floor: u64) {
        self.floor = self.floor.max(floor);
        self.give_up(self.first_reportable()..self.floor);
    }

    /// Records the origin's statement of the first event of this node's life. Only the first statement counts.
    pub(crate) fn set_first_owed(&mut self, first: u64) {
        self.first_owed.get_or_insert(first);
        self.give_up(self.first_reportable()..self.floor);
    }

    /// Gives up the holes that have lasted for `event_lifetime`. This is needed for origins that send no floor, because
    /// they are gone or out of contact.
    fn expire(&mut self, now: Instant, config: &Config) {
        if let Some((_, end)) = self.expiry.take_if(|(at, _)| *at <= now) {
            self.give_up(self.first_reportable()..end);
        }

        let end = self.settled.end();
        if self.expiry.is_none() && self.holes(self.first_reportable()..end).next().is_some() {
            self.expiry = Some((now + config.event_lifetime, end));
        }
    }
}
