//! Keeps track of how far an agent has caught up with its cluster, and of whether it has a cluster to catch up with.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Member, MemberState};
use tokio::task::JoinSet;

use super::SETTLED_AFTER;
use crate::Driver;

/// The time at which an agent's present attempt to sync began. See `SyncProgress::attempt_started_at`.
pub(super) type AttemptStart = Option<gossip_core::Instant>;

/// The record of how far this agent has synced.
#[derive(Debug, Default)]
pub(crate) struct SyncProgress {
    /// The time of the agent's start.
    agent_started_at: Option<gossip_core::Instant>,
    /// The latest of three times: the agent's start, the last moment at which it was alone and missed its cluster, and
    /// the last request to join.
    pub(super) attempt_started_at: AttemptStart,
    /// The last wait that has succeeded since `attempt_started_at`.
    pub(super) synced: Option<SyncedWith>,
    /// True once the agent has had the time or the proof to know its cluster's members. It never becomes false again.
    pub(super) knows_members: bool,
    /// True while the agent has members in its snapshot, and has met no member since its start.
    awaits_former_members: bool,
    /// The background wait that a readiness check or a watch of the owners has started, if any.
    pub(super) background_wait: JoinSet<()>,
    /// The reason why the last background wait failed.
    #[cfg_attr(not(feature = "http"), allow(dead_code))]
    pub(super) last_failure: String,
}

/// The source of a successful wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SyncedWith {
    /// The agent was alone. That does not make it settled, because it may be a seed that has restarted.
    Nobody,
    Member,
}

/// The reason why an agent without other live members cannot take itself for the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    AllDead,
    FormerMembersSilent,
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AllDead => "the other members are dead or cut off: check the network, or remove those that are gone",
            Self::FormerMembersSilent => {
                "no member in the snapshot has responded: start one, or begin the cluster here with first_member"
            }
        })
    }
}

impl SyncProgress {
    pub(crate) fn new(has_former_members: bool) -> Self {
        Self {
            awaits_former_members: has_former_members,
            ..Self::default()
        }
    }

    /// Returns the time since [`Self::attempt_started_at`].
    fn age(&self, now: gossip_core::Instant) -> Duration {
        self.attempt_started_at.map_or(Duration::ZERO, |began| now.since(began))
    }

    /// Marks the agent as not synced from `now` on, and cancels the background wait.
    pub(crate) fn restart(&mut self, now: gossip_core::Instant) {
        self.attempt_started_at = Some(now);
        self.synced = None;
        self.background_wait.abort_all();
    }
}

impl Driver {
    /// Brings the record up to date, and tells the watches of owners whether they can rely on the member list.
    pub(crate) fn review_sync(&mut self, now: gossip_core::Instant) {
        self.sync.agent_started_at.get_or_insert(now);
        self.sync.attempt_started_at.get_or_insert(now);

        // An agent that is alone has to catch up with the next members that it meets, unless they join through it.
        if self.node.live_members() > 1 {
            self.sync.awaits_former_members = false;
        } else if !self.may_found_cluster() && (self.awaits_seeds(now) || self.isolation().is_some()) {
            self.sync.restart(now);
        }

        // A seed sends its member list at the join, and former members call within the recall time. Counting on that
        // spares agents a wait, with its traffic, if nobody asks for one.
        self.sync.knows_members |= self.sync.age(now) >= self.recall_time();

        let expects_cluster = self.sync.awaits_former_members || self.has_seeds();
        let lacks_members = expects_cluster && !self.sync.knows_members;
        self.history.set_lacks_members(lacks_members);

        // The others already count this agent as an owner, so a watch should get its keys as soon as possible.
        if lacks_members && self.node.live_members() > 1 && self.history.is_watched_for_owners() {
            self.sync_in_background();
        }
    }

    /// Returns the reason why this agent, which may be alone, must assume that it has been cut off from its cluster.
    pub(crate) fn isolation(&self) -> Option<Isolation> {
        if self.node.live_members() > 1 || self.may_found_cluster() {
            None
        } else if self.node.members().any(|member| member.state == MemberState::Dead) {
            Some(Isolation::AllDead)
        } else {
            self.sync
                .awaits_former_members
                .then_some(Isolation::FormerMembersSilent)
        }
    }

    /// Returns true if this agent's inventory alone is enough for another agent.
    pub(super) fn is_settled(&self, now: gossip_core::Instant) -> bool {
        self.sync.synced == Some(SyncedWith::Member) || self.sync.age(now) >= SETTLED_AFTER.max(self.recall_time())
    }

    /// Returns the recall time, within which the members of a running cluster call a seed that has restarted. Each
    /// member calls a missing seed or former member at least in every fourth protocol period.
    pub(super) fn recall_time(&self) -> Duration {
        self.node.config().probe_interval * 9 / 2
    }

    /// Returns how much of the recall time is left, counted from this agent's start or last join.
    pub(super) fn recall_time_left(&mut self) -> Duration {
        let now = self.now();
        self.recall_time().saturating_sub(self.sync.age(now))
    }

    /// Returns true if this agent is the configured first member, and all other members that it knows have left.
    fn may_found_cluster(&self) -> bool {
        let is_first = self.config.first_member.is_some() && self.config.first_member == self.config.name;
        let is_other =
            |member: Member<'_, SocketAddr>| member.addr != self.node.local() && member.state != MemberState::Left;
        is_first && !self.node.members().any(is_other)
    }

    /// Returns true if this agent, as the first member, counts as the whole cluster although its seeds have not
    /// responded.
    pub(crate) fn has_founded_cluster(&self, now: gossip_core::Instant) -> bool {
        self.may_found_cluster()
            && self
                .sync
                .agent_started_at
                .is_some_and(|started| now.since(started) >= self.recall_time())
    }
}
