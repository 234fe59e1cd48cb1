//! Creates the slots that this member owns and no member has.
//!
//! In a *round*, the member claims the slots that it lacks, and asks every host. Each reports the slots that it claims,
//! holds, or has held since its previous report. The claims that nobody has reported become slots. This is safe for
//! three reasons:
//!
//! - A slot that exists at the round's start has a holder then, which reports it even if it has moved on since. The
//!   round begins again if a host goes.
//! - Of two members that claim a slot, the later one sees the claim of the earlier one.
//! - No holder is overlooked. A report counts only if its sender knows the same hosts, and a host takes its first slot
//!   only after a round of its own. By then, all other hosts know it.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use gossip_core::Instant;

use super::lane::Pause;
use super::peers::Identity;
use super::{Machine, Ticket};
use crate::shards::wire::{Parcel, Report, Role, Slot};

#[derive(Debug)]
pub(super) struct Census {
    /// True once the agent knows the members of its cluster, and they know the agent.
    is_synced: bool,
    /// True once a round has ended.
    pub(super) is_introduced: bool,
    /// True if this member may lack a slot that it owns.
    pub(super) is_due: bool,
    pub(super) pause: Pause,
    round: Option<Round>,
    /// Counts the moments at which slots have left this member.
    clock: u64,
    /// For each slot, the clock when it last left, or 0.
    left_at: Vec<u64>,
}

#[derive(Debug)]
struct Round {
    claims: BTreeSet<Slot>,
    /// The hosts whose reports are missing.
    awaited: BTreeSet<SocketAddr>,
    /// Tickets with higher numbers are those of this round.
    began_after: u64,
}

impl Census {
    pub(super) fn new(slot_count: Slot) -> Self {
        Self {
            is_synced: false,
            is_introduced: false,
            is_due: true,
            pause: Pause::default(),
            round: None,
            clock: 0,
            left_at: vec![0; slot_count.into()],
        }
    }

    pub(super) fn restart(&mut self) {
        self.round = None;
        self.is_due = true;
        self.pause = Pause::default();
    }

    pub(super) fn awaits(&self, host: SocketAddr) -> bool {
        self.round.as_ref().is_some_and(|round| round.awaited.contains(&host))
    }

    /// Returns true if this was a question of the present round, which still awaits that host.
    pub(super) fn has_asked(&self, ticket: Ticket) -> bool {
        self.awaits(ticket.to)
            && self
                .round
                .as_ref()
                .is_some_and(|round| ticket.number > round.began_after)
    }

    pub(super) fn on_slots_left(&mut self, slots: &[Slot]) {
        self.clock += 1;
        for &slot in slots {
            self.left_at[usize::from(slot)] = self.clock;
        }
        self.is_due = true;
    }
}

impl<C> Machine<C> {
    /// Notes that the agent knows the members of its cluster, and that they know the agent.
    pub(in crate::shards) fn handle_synced(&mut self, now: Instant) {
        self.census.is_synced = true;
        self.review(now);
    }

    pub(super) fn report(&self, asker: Role, since: u64) -> Report {
        let hosts = self.sum_of_hosts();
        if asker != Role::Owner {
            // It claims nothing.
            return Report { hosts, clock: since, slots: Vec::new() };
        }

        let in_transit = self.slots_in_transit();
        let is_claimed = |slot| {
            self.census
                .round
                .as_ref()
                .is_some_and(|round| round.claims.contains(&slot))
        };
        let has_left_since = |slot: Slot| self.census.left_at[usize::from(slot)] > since;
        let is_reported = |&slot: &Slot| {
            self.store.holds(slot) || in_transit.contains(&slot) || has_left_since(slot) || is_claimed(slot)
        };

        Report {
            hosts,
            clock: self.census.clock,
            slots: (0..self.sizes.slot_count).filter(is_reported).collect(),
        }
    }

    pub(super) fn on_report(&mut self, ticket: Ticket, report: &Report) {
        let knows_same_hosts = report.hosts == self.sum_of_hosts();
        let Some(round) = &mut self.census.round else { return };

        // An answer to an earlier question counts here too, because the next one will not repeat its slots.
        for slot in &report.slots {
            round.claims.remove(slot);
        }
        if ticket.number > round.began_after && knows_same_hosts {
            round.awaited.remove(&ticket.to);
        }
    }

    pub(super) fn continue_census(&mut self, now: Instant) {
        if self.census.pause.is_over(now) && self.census.is_due && self.census.round.is_none() {
            self.begin_round();
        }

        if let Some(round) = self.census.round.take_if(|round| round.awaited.is_empty()) {
            self.store.import(Parcel {
                slots: round.claims.into_iter().collect(),
                states: Vec::new(),
            });
            self.census.is_introduced = true;
            // The slots that others have reported should arrive, but their holders may crash first.
            self.census.is_due = true;
            self.census.pause.begin(now);
        }
    }

    fn begin_round(&mut self) {
        let has_strangers = self
            .peers
            .values()
            .any(|peer| peer.is_alive() && matches!(peer.identity, Identity::Unknown));
        if !self.census.is_synced || has_strangers || !matches!(self.role, Role::Joining | Role::Owner) {
            return;
        }

        let in_transit = self.slots_in_transit();
        let is_lacking = |&slot: &Slot| {
            self.placement.owner(slot) == Some(self.address) && !self.store.holds(slot) && !in_transit.contains(&slot)
        };
        let claims: BTreeSet<Slot> = (0..self.sizes.slot_count).filter(is_lacking).collect();

        self.census.is_due = false;
        if self.role == Role::Joining || !claims.is_empty() {
            let hosts = self.live_statuses().filter(|(_, status)| status.role != Role::Caller);
            let awaited = hosts.map(|(address, _)| address).collect();
            self.census.round = Some(Round { claims, awaited, began_after: self.last_number });
        }
    }

    /// Returns a digest of the hosts. Their ids are random, so a sum is enough.
    fn sum_of_hosts(&self) -> u64 {
        let others = self.live_statuses().map(|(_, status)| (status.process, status.role));
        let hosts = others
            .chain([(self.process, self.role)])
            .filter(|&(_, role)| role != Role::Caller);
        hosts.fold(0, |sum, (process, _)| sum.wrapping_add(process))
    }
}
