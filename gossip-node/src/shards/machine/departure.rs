//! Decides when a member that drains or leaves has handed its slots over, and when it gives up.
//!
//! A leaving member first gives its slots away. Then it *lets go*: it becomes a caller, and tells all members. That
//! message has its last receipts, without which a giver would take back a parcel that has long been passed on.
//! Last, it *lingers* to turn away the calls that were on their way, whose outcome would otherwise stay unknown.

use std::time::Duration;

use gossip_core::Instant;

use super::Machine;
use super::peers::Peer;
use crate::shards::wire::Role;

/// The time without progress after which a leaving member gives up. It is longer than a call may keep a key.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for telling the members that need no receipt. It spares their callers an error.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(1);

/// A member lingers for this many times as long as the telling took, since that shows the network's delay and loss.
const LINGER_FACTOR: u32 = 4;
const LINGER_MIN: Duration = Duration::from_millis(50);
const LINGER_MAX: Duration = Duration::from_secs(2);

/// How far a member has got with giving its keys away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::shards) enum Handover {
    UnderWay,
    Done,
    /// This many keys have nowhere to go, because all other hosts leave too, or there are none.
    LastHost(usize),
    /// Other hosts exist, but have not taken this many keys.
    Failed(usize),
}

#[derive(Debug)]
pub(super) enum Departure {
    Giving {
        until: Instant,
    },
    Telling {
        result: Handover,
        began_at: Instant,
        until: Instant,
    },
    Lingering {
        result: Handover,
        until: Instant,
    },
    Over(Handover),
}

impl Departure {
    pub(super) fn has_let_go(&self) -> bool {
        !matches!(self, Self::Giving { .. })
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match *self {
            Self::Giving { until } | Self::Telling { until, .. } | Self::Lingering { until, .. } => Some(until),
            Self::Over(_) => None,
        }
    }
}

impl<C> Machine<C> {
    pub(in crate::shards) fn handle_leave(&mut self, now: Instant) {
        let begun = match self.role {
            Role::Caller => Departure::Over(Handover::Done),
            _ => Departure::Giving { until: now + STALL_TIMEOUT },
        };
        self.departure.get_or_insert(begun);
        self.review(now);
    }

    /// Returns the progress of the leave or the drain. A member that does neither has nothing to hand over.
    pub(in crate::shards) fn handover(&self) -> Handover {
        match self.departure {
            Some(Departure::Over(result)) => result,
            Some(_) => Handover::UnderWay,
            None if self.role == Role::Draining => match self.progress_of_giving() {
                Handover::UnderWay => Handover::UnderWay,
                _ if self.keys_lost() > 0 => Handover::Failed(self.keys_left() + self.keys_lost()),
                result => result,
            },
            None => Handover::Done,
        }
    }

    pub(super) fn on_progress(&mut self, now: Instant) {
        if let Some(Departure::Giving { until }) = &mut self.departure {
            *until = now + STALL_TIMEOUT;
        }
    }

    pub(super) fn continue_departure(&mut self, now: Instant) {
        match self.departure {
            Some(Departure::Giving { until }) => {
                let lost = self.keys_lost();
                let result = match self.progress_of_giving() {
                    // A host that is draining or dead may still come back as an owner.
                    Handover::UnderWay | Handover::Failed(_) if now < until => return,
                    Handover::LastHost(count) if lost == 0 => Handover::LastHost(count),
                    _ if self.keys_left() + lost > 0 => Handover::Failed(self.keys_left() + lost),
                    _ => Handover::Done,
                };
                self.let_go();
                self.departure = Some(Departure::Telling {
                    result,
                    began_at: now,
                    until: now + FAREWELL_TIMEOUT,
                });
            }
            Some(Departure::Telling { result, began_at, until }) => {
                let is_late = now >= began_at + FAREWELL_TIMEOUT;
                let is_awaited =
                    |peer: &Peer| peer.is_out_of_touch(self.version) && (peer.receipt.is_some() || !is_late);
                let end = began_at + STALL_TIMEOUT;
                self.departure = Some(if now < end && self.peers.values().any(is_awaited) {
                    Departure::Telling {
                        result,
                        began_at,
                        until: if is_late { end } else { until },
                    }
                } else {
                    let time = (LINGER_FACTOR * now.since(began_at)).clamp(LINGER_MIN, LINGER_MAX);
                    Departure::Lingering { result, until: now + time }
                });
            }
            Some(Departure::Lingering { result, until }) if until <= now => {
                self.departure = Some(Departure::Over(result));
            }
            Some(Departure::Lingering { .. } | Departure::Over(_)) | None => {}
        }
    }

    /// Returns the number of keys that are here, or on their way to another member.
    pub(in crate::shards) fn keys_left(&self) -> usize {
        let parcels = self.peers.values().filter_map(|peer| peer.outgoing.as_ref());
        self.store.key_count() + parcels.map(|parcel| parcel.key_count).sum::<usize>()
    }

    /// Returns the number of keys whose states could not be written during this drain or leave.
    fn keys_lost(&self) -> usize {
        (self.store.counters.states_lost - self.states_lost_before) as usize
    }

    fn progress_of_giving(&self) -> Handover {
        if !self.to_give.is_empty() || self.peers.values().any(|peer| peer.outgoing.is_some()) {
            return Handover::UnderWay;
        }
        let count = self.store.key_count();
        if count == 0 {
            return Handover::Done;
        }

        // An owner may be about to appear.
        let is_joining = self.live_statuses().any(|(_, status)| status.role == Role::Joining);
        if is_joining || self.peers.values().any(|peer| peer.is_out_of_touch(self.version)) {
            return Handover::UnderWay;
        }

        // Dead hosts count too, since this member may be the one that is cut off.
        let mut statuses = self.peers.values().filter_map(Peer::status);
        if statuses.all(|status| matches!(status.role, Role::Caller | Role::Leaving)) {
            Handover::LastHost(count)
        } else {
            Handover::Failed(count)
        }
    }

    /// Drops all that has not been handed over, so that the others can create these slots anew.
    fn let_go(&mut self) {
        self.store.counters.states_lost += self.keys_left() as u64;
        (0..self.sizes.slot_count).for_each(|slot| self.store.remove(slot));
        self.to_give.clear();
        for peer in self.peers.values_mut() {
            peer.outgoing = None;
            peer.incoming = None;
        }
    }
}
