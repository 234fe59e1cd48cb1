//! The log of the events that this node started, from which it resends the events that a member lacks.
//!
//! Unlike in the gossip store, events of other nodes cannot displace them here. The events of one life are numbered
//! consecutively.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::split_sequence;
use super::timeline::Timeline;
use crate::base::time::Instant;
use crate::config::Config;
use crate::model::event::Priority;
use crate::wire::{Rumor, RumorAttributes, StampedRumor};

/// The events with the numbers `floor..end()`. An event stays until `event_lifetime` is over, or until it is confirmed
/// and newer events need the room.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    /// The upper half of the events' sequence numbers, which identifies this life.
    life: u32,
    /// The number of the oldest event in the log.
    floor: u64,
    entries: VecDeque<LogEntry>,
    /// The total length of the payloads in `entries`.
    payload_bytes: usize,
    /// All members that still respond to polls have the events below this number. It is never less than `floor`.
    confirmed: u64,
    /// At least one other member has the events below this number.
    handed_over: u64,
    /// The count and the total payload length of the unconfirmed events, indexed by priority.
    unconfirmed: [(usize, usize); Priority::COUNT],
    /// The start times of all events of this life, including those that have left the log.
    timeline: Timeline,
}

/// An event or query that this node started.
#[derive(Debug, Clone)]
pub(crate) struct LogEntry {
    pub(crate) started: Instant,
    pub(crate) attributes: RumorAttributes,
    /// The number that the application attached, such as a Lamport time, or 0 for none.
    pub(crate) stamp: u64,
    pub(crate) payload: Bytes,
}

impl EventLog {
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

    /// Returns the number after that of the newest event.
    pub(crate) fn end(&self) -> u64 {
        self.floor + self.entries.len() as u64
    }

    /// Returns the full sequence number of an event: the life in the upper half, and `number` in the lower half.
    pub(crate) fn sequence(&self, number: u64) -> u64 {
        u64::from(self.life) << 32 | number
    }

    /// Appends an event. If its number does not follow the previous one, resets the log first and returns false.
    pub(crate) fn push(&mut self, sequence: u64, entry: LogEntry) -> bool {
        let (life, number) = split_sequence(sequence);
        let follows = (life, number) == (self.life, self.end());
        if !follows {
            *self = Self {
                life,
                floor: number,
                confirmed: number,
                handed_over: number,
                ..Self::default()
            };
        }

        let (events, bytes) = &mut self.unconfirmed[entry.attributes.priority as usize];
        *events += 1;
        *bytes += entry.payload.len();
        self.payload_bytes += entry.payload.len();

        self.timeline.push(entry.started, number);
        self.entries.push_back(entry);
        follows
    }

    /// Returns true if another event of `len` bytes fits into this node's window, which is one of `shares` equal parts
    /// of the gossip store's limits. Only unconfirmed events of the same or a higher priority count. If there are none,
    /// the event always fits.
    pub(crate) fn has_room(&self, len: usize, priority: Priority, shares: usize, config: &Config) -> bool {
        let mut events = 0_usize;
        let mut bytes = len;
        for &(priority_events, priority_bytes) in &self.unconfirmed[priority as usize..] {
            events += priority_events;
            bytes += priority_bytes;
        }
        events == 0 || (events < config.events_max / shares && bytes <= config.event_bytes_max / shares)
    }

    /// Marks the events below `end` as confirmed by all members.
    pub(crate) fn confirm(&mut self, end: u64) {
        while self.confirmed < end.min(self.end()) {
            let entry = &self.entries[(self.confirmed - self.floor) as usize];
            let (events, bytes) = &mut self.unconfirmed[entry.attributes.priority as usize];
            *events -= 1;
            *bytes -= entry.payload.len();
            self.confirmed += 1;
        }
    }

    /// Records that at least one other member has the events below `end`.
    pub(crate) fn hand_over(&mut self, end: u64) {
        self.handed_over = self.handed_over.max(end.min(self.end()));
    }

    /// Drops expired events, and confirmed events while the log exceeds `events_max` or `event_bytes_max`.
    pub(crate) fn trim(&mut self, now: Instant, config: &Config) {
        while let Some(oldest) = self.entries.front() {
            let is_full = self.entries.len() > config.events_max
                || (self.entries.len() > 1 && self.payload_bytes > config.event_bytes_max);
            let is_displaced = is_full && self.floor < self.confirmed;
            if now.since(oldest.started) < config.event_lifetime && !is_displaced {
                return;
            }

            self.payload_bytes -= oldest.payload.len();
            self.confirm(self.floor + 1);
            self.entries.pop_front();
            self.floor += 1;
        }
    }

    /// Returns the number of the first event that was started at `time` or later. If that event has left the log, the
    /// result may be the number of a later event.
    pub(crate) fn first_since(&self, time: Instant) -> u64 {
        self.timeline
            .first_since(time)
            .unwrap_or(u64::MAX)
            .min(self.first_held_since(time))
    }

    /// Like `first_since`, but considers only the events that are still in the log.
    pub(crate) fn first_held_since(&self, time: Instant) -> u64 {
        self.floor + self.entries.partition_point(|entry| entry.started < time) as u64
    }

    /// Returns an event in the form in which it is sent, together with its stamp, or `None` if it is not in the log.
    pub(crate) fn get<A>(&self, now: Instant, origin: A, number: u64) -> Option<StampedRumor<'_, A>> {
        let index = usize::try_from(number.checked_sub(self.floor)?).ok()?;
        let entry = self.entries.get(index)?;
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
