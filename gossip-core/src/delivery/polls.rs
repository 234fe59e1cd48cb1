//! Tracks which of this node's events each member has confirmed.
//!
//! A *poll* asks a member which of these events it lacks. The node accepts only a limited *window* of unconfirmed
//! events, so a member that is behind holds back new events. `node/repair.rs` sends the polls.

use alloc::collections::BTreeMap;

use crate::base::time::Instant;
use crate::config::Config;
use crate::members::Slot;

/// The state of the polls. It is empty as long as gossip alone delivers the events.
#[derive(Debug, Default)]
pub(crate) struct DeliveryPolls {
    /// Members are polled until they have all events below this number.
    pub(crate) target: u64,
    /// The number of members that have not reached `target` and hold the window back.
    pub(crate) members_behind: u32,
    /// The member table slot at which the next round continues, if the last round could not poll all members.
    pub(crate) cursor: Slot,
    /// The value of the counter `events_evicted` at the last check whether the gossip store still holds this node's
    /// events.
    pub(crate) evictions: u64,
    /// The time of the last round in which `evictions` had grown.
    pub(crate) evicted_at: Option<Instant>,
    pub(crate) peers: BTreeMap<Slot, PolledMember>,
}

/// The polling state of one member.
#[derive(Debug, Default)]
pub(crate) struct PolledMember {
    /// The member needs no event below this number.
    pub(crate) confirmed_end: u64,
    pub(crate) pending: Option<PendingPoll>,
    /// Time of the first poll since the member last made progress.
    pub(crate) stalled_since: Option<Instant>,
    /// The number of polls since the member last made progress, modulo 256.
    pub(crate) attempts: u8,
}

/// A poll that awaits its response. Repetitions keep the same `token` and `end`, so a response to any of them counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingPoll {
    /// The sequence number of the `Ping` that carries the poll, which the response echoes.
    pub(crate) token: u32,
    /// The poll asks about the events below this number.
    pub(crate) end: u64,
    pub(crate) first_sent: Instant,
    /// The time of the latest repetition.
    pub(crate) last_sent: Instant,
}

impl PolledMember {
    /// Returns true if the member has made no progress for longer than failure detection usually takes. Such a member
    /// is reachable for other nodes but not for this one, and no longer holds the window back.
    pub(crate) fn is_out_of_contact(&self, now: Instant, config: &Config) -> bool {
        let timeout = 2 * config.suspicion_min + 4 * config.probe_interval;
        self.stalled_since.is_some_and(|since| now.since(since) >= timeout)
    }

    /// Returns true if the member is to be polled in this round. An unanswered poll is repeated in each round at first,
    /// and once per probe interval after two probe intervals.
    pub(crate) fn is_due(&self, now: Instant, config: &Config) -> bool {
        self.pending.is_none_or(|pending| {
            let is_silent = now.since(pending.first_sent) >= 2 * config.probe_interval;
            let retry_delay = if is_silent {
                config.probe_interval
            } else {
                config.gossip_interval / 2
            };
            now.since(pending.last_sent) >= retry_delay
        })
    }
}
