//! Confirms that the other members hold an agent's last state before the agent leaves.
//!
//! The agent asks each member for the last record of that state, until the member sends it back. Only a member that
//! holds the state can do so, whereas digests and lists also cover states that did not fit into memory.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;

use super::{NodeView, Replicator};
use crate::state::wire::{StateHead, StateMessage};

/// The time between two rounds of requests.
const ROUND_INTERVAL: Duration = Duration::from_millis(25);
/// The maximum number of members that are asked in one round. Their responses fit into Linux's default receive buffer.
const ROUND_MEMBERS_MAX: usize = 64;

/// The number of probe intervals after which anti-entropy is assumed to have spread a state that one member holds.
const SPREAD_PERIODS: u32 = 30;

#[derive(Debug)]
pub(super) struct StateHandover {
    /// The members that have not yet confirmed that they hold the last state.
    unconfirmed: BTreeSet<SocketAddr>,
    /// The members in the order in which they are asked, each with the earliest time for its request.
    request_queue: VecDeque<(Instant, SocketAddr)>,
    next_round: Instant,
}

impl Replicator {
    /// Starts the handover. It is skipped if this agent has no state, or if some member holds the state and there has
    /// been time for it to spread.
    pub(in crate::state) fn begin_handover(&mut self, view: NodeView<'_>) {
        let has_spread = view.now.since(self.written_at) > view.node.config().probe_interval * SPREAD_PERIODS;
        if self.handover.is_none() && self.own.is_some() && !(has_spread && self.is_handed_over()) {
            let turns: VecDeque<_> = self.random_peers(view).map(|member| (view.now, member)).collect();
            let unconfirmed = turns.iter().map(|&(_, member)| member).collect();
            self.handover = Some(StateHandover {
                unconfirmed,
                request_queue: turns,
                next_round: view.now,
            });
        }
    }

    /// Returns true if another member is known to hold this agent's last state, or if this agent has no state.
    pub(in crate::state) fn is_handed_over(&self) -> bool {
        self.own
            .as_ref()
            .is_none_or(|own| self.confirmed_head == Some(own.head))
    }

    /// Returns the live members that the handover waits for. Those that are known to ignore state are left out.
    pub(in crate::state) fn unconfirmed<'a>(&'a self, view: NodeView<'a>) -> impl Iterator<Item = SocketAddr> + 'a {
        let members = self.handover.iter().flat_map(|handover| &handover.unconfirmed).copied();
        members.filter(move |&member| view.is_live(member))
    }

    /// Asks `peer` to confirm a state that has stopped changing, so that a later leave need not wait for a response.
    pub(super) fn seek_confirmation(&mut self, view: NodeView<'_>, peer: SocketAddr) {
        let is_quiet = view.now.since(self.written_at) >= view.node.config().probe_interval;
        if let Some(own) = self.own.as_ref().filter(|_| is_quiet && !self.is_handed_over()) {
            self.send(view, peer, &want_last_record(own.head));
        }
    }

    /// Handles a segment of this address's state that `member` has sent back. It confirms the state if `head` is the
    /// present one.
    pub(super) fn on_confirmation(&mut self, member: SocketAddr, head: StateHead) {
        if self.own.as_ref().is_some_and(|own| own.head == head) {
            self.confirmed_head = Some(head);
            if let Some(handover) = &mut self.handover {
                handover.unconfirmed.remove(&member);
            }
        }
    }

    /// Sends the round of requests that is due. Returns the time of the next round, or `None` if nobody is left to ask.
    pub(super) fn advance_handover(&mut self, view: NodeView<'_>) -> Option<Instant> {
        let head = self.own.as_ref()?.head;
        let handover = self.handover.as_mut()?;

        let mut round = Vec::new();
        if handover.next_round <= view.now {
            handover.next_round = view.now + ROUND_INTERVAL;
            handover
                .request_queue
                .retain(|(_, member)| handover.unconfirmed.contains(member));
            let due_count = handover
                .request_queue
                .iter()
                .take(ROUND_MEMBERS_MAX)
                .take_while(|&&(at, _)| at <= view.now)
                .count();
            round.extend(handover.request_queue.drain(..due_count).map(|(_, member)| member));
            let retry_at = view.now + view.node.config().gossip_interval / 4;
            handover
                .request_queue
                .extend(round.iter().map(|&member| (retry_at, member)));
        }
        let due = (!handover.request_queue.is_empty()).then_some(handover.next_round);

        for member in round {
            self.send(view, member, &StateMessage::Have { head, is_news: false });
            self.send(view, member, &want_last_record(head));
        }
        due
    }
}

fn want_last_record(head: StateHead) -> StateMessage {
    StateMessage::Want {
        owner: head.owner,
        after: (head.epoch, head.version.saturating_sub(1)),
    }
}
