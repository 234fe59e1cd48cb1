//! The events that this node started. Events of other origins cannot displace them.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::split;
use super::timeline::Timeline;
use crate::base::time::Instant;
use crate::config::Config;
use crate::model::event::Priority;
use crate::wire::{Rumor, RumorAttributes, Stamped};

/// The events `floor..end()`. An event stays until `event_lifetime` is over, or until it is confirmed and newer ones
/// need the room.
#[derive(Debug, Default)]
pub(crate) struct Log {
    life: u32,
    floor: u64,
    entries: VecDeque<Entry>,
    bytes: usize,
    /// All members in contact have the events below this number. At least `floor`.
    confirmed: u64,
    /// At least one member has the events below this number.
    handed_over: u64,
    /// Number and bytes of the unconfirmed events, by priority.
    unconfirmed: [(usize, usize); Priority::COUNT],
    timeline: Timeline,
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) started: Instant,
    pub(crate) attributes: RumorAttributes,
    pub(crate) stamp: u64,
    pub(crate) payload: Bytes,
}

impl Log {
    pub(crate) const fn life(&self) -> u32 {
        self.life
    }

    pub(crate) const fn floor(&self) -> u64 {
        self.floor
    }

    pub(crate) const fn confirmed(&self) -> u64 {
        self.confirmed
    }

    pub(crate) const fn handed_over(&self) -> u64 {
        self.handed_over
    }

    pub(crate) fn end(&self) -> u64 {
        self.floor + self.entries.len() as u64
    }

    pub(crate) fn sequence(&self, number: u64) -> u64 {
        u64::from(self.life) << 32 | number
    }

    /// Appends an event. Returns false if its number does not follow the last one: then the log begins anew.
    pub(crate) fn push(&mut self, sequence: u64, entry: Entry) -> bool {
        let (life, number) = split(sequence);
        let follows = (life, number) == (self.life, self.end());
        if !follows {
            *self = Self { life, floor: number, confirmed: number, handed_over: number, ..Self::default() };
        }
        let (events, bytes) = &mut self.unconfirmed[entry.attributes.priority as usize];
        *events += 1;
        *bytes += entry.payload.len();
        self.bytes += entry.payload.len();
        self.timeline.push(entry.started, number);
        self.entries.push_back(entry);
        follows
    }

    /// Returns true if another event fits into one of `shares` equal parts of the store, beside the unconfirmed events
    /// of the same or a higher priority.
    pub(crate) fn has_room(&self, len: usize, priority: Priority, shares: usize, config: &Config) -> bool {
        let classes = self.unconfirmed[priority as usize..].iter();
        let (events, bytes) = classes.fold((0, len), |sum, class| (sum.0 + class.0, sum.1 + class.1));
        events == 0 || (events < config.events_max / shares && bytes <= config.event_bytes_max / shares)
    }

    pub(crate) fn confirm(&mut self, end: u64) {
        while self.confirmed < end.min(self.end()) {
            let entry = &self.entries[(self.confirmed - self.floor) as usize];
            let (events, bytes) = &mut self.unconfirmed[entry.attributes.priority as usize];
            *events -= 1;
            *bytes -= entry.payload.len();
            self.confirmed += 1;
        }
    }

    pub(crate) fn hand_over(&mut self, end: u64) {
        self.handed_over = self.handed_over.max(end.min(self.end()));
    }

    /// Drops expired events, and confirmed ones beyond the bounds.
    pub(crate) fn trim(&mut self, now: Instant, config: &Config) {
        while let Some(oldest) = self.entries.front() {
            let is_full = self.entries.len() > config.events_max
                || (self.entries.len() > 1 && self.bytes > config.event_bytes_max);
            if now.since(oldest.started) < config.event_lifetime && !(is_full && self.floor < self.confirmed) {
                return;
            }
            self.bytes -= oldest.payload.len();
            self.confirm(self.floor + 1);
            self.entries.pop_front();
            self.floor += 1;
        }
    }

    /// Returns the first event that was started at `time` or later. If it has left the log, it may be a later one.
    pub(crate) fn first_since(&self, time: Instant) -> u64 {
        self.timeline.first_since(time).unwrap_or(u64::MAX).min(self.first_held_since(time))
    }

    /// Returns the first event in the log that was started at `time` or later.
    pub(crate) fn first_held_since(&self, time: Instant) -> u64 {
        self.floor + self.entries.partition_point(|entry| entry.started < time) as u64
    }

    /// Returns an event as it is sent.
    pub(crate) fn get<A>(&self, now: Instant, origin: A, number: u64) -> Option<Stamped<'_, A>> {
        let entry = self.entries.get(usize::try_from(number.checked_sub(self.floor)?).ok()?)?;
        let rumor = Rumor {
            origin,
            sequence: self.sequence(number),
            age_ms: u32::try_from(now.since(entry.started).as_millis()).unwrap_or(u32::MAX),
            hops: 1,
            attributes: entry.attributes,
            payload: &entry.payload,
        };
        Some((rumor, entry.stamp))
    }
}
