//! What the members have confirmed of this node's events.

use alloc::collections::BTreeMap;

use crate::base::time::Instant;
use crate::config::Config;
use crate::members::Slot;

/// State of the polls. It is empty while gossip alone is enough.
#[derive(Debug, Default)]
pub(crate) struct Polls {
    /// Members are polled until they have all events below this number.
    pub(crate) target: u64,
    /// Members that have not reached the target and hold the window back.
    pub(crate) behind: u32,
    /// Where the next round continues, if the last one could not poll all members.
    pub(crate) cursor: Slot,
    /// Number of evicted events when the store was last checked for this node's own.
    pub(crate) evictions: u64,
    /// The last round in which that number had grown.
    pub(crate) evicted_at: Option<Instant>,
    pub(crate) peers: BTreeMap<Slot, Peer>,
}

#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// The member needs no event below this number.
    pub(crate) has: u64,
    pub(crate) pending: Option<Pending>,
    /// Time of the first poll since the member last made progress.
    pub(crate) stalled_since: Option<Instant>,
    /// Polls since then, modulo 256.
    pub(crate) attempts: u8,
}

/// A poll without a response. Repetitions keep token and end, so a response to any of them counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pending {
    pub(crate) token: u32,
    pub(crate) end: u64,
    pub(crate) first_sent: Instant,
    pub(crate) sent: Instant,
    /// True if the `Ping` carries the events themselves, for a member of wire version 1.
    pub(crate) carries_events: bool,
}

impl Peer {
    /// Returns true if the member has made no progress for longer than failure detection usually takes. It is alive for
    /// others but out of contact with this node, and no longer holds the window back.
    pub(crate) fn is_out_of_contact(&self, now: Instant, config: &Config) -> bool {
        let timeout = 2 * config.suspicion_min + 4 * config.probe_interval;
        self.stalled_since.is_some_and(|since| now.since(since) >= timeout)
    }

    /// Returns true if the member is to be polled in this round.
    pub(crate) fn is_due(&self, now: Instant, config: &Config) -> bool {
        self.pending.is_none_or(|pending| {
            let is_silent = now.since(pending.first_sent) >= 2 * config.probe_interval;
            now.since(pending.sent) >= if is_silent { config.probe_interval } else { config.gossip_interval / 2 }
        })
    }
}
