//! Keeps track of how far an agent has caught up, and of whether it has a cluster to catch up with. It does no IO.

use std::fmt;
use std::time::Duration;

use gossip_core::Instant;

/// The time after its own start or join at which an agent counts as settled, so that its inventory alone is enough.
pub(super) const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// This agent's progress in syncing.
#[derive(Debug, Default)]
pub(crate) struct SyncProgress {
    agent_started_at: Option<Instant>,
    attempt: Attempt,
    /// The best source of a wait that has succeeded in this attempt.
    synced: Option<SyncedWith>,
    /// True once the agent has had the time or the proof to know its cluster's members. It never becomes false again.
    knows_members: bool,
    /// True while the agent has members in its snapshot, and has met no member since its start.
    awaits_former_members: bool,
}

/// An attempt to sync, identified by its start. That is the latest of three times: the agent's start, the last moment
/// at which it was alone and missed its cluster, and the last request to join.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Attempt(pub(super) Option<Instant>);

/// A wait that has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CaughtUp {
    /// The attempt in which its inventory was read.
    pub(super) attempt: Attempt,
    pub(super) source: SyncedWith,
}

/// The source of a successful wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SyncedWith {
    /// The agent was alone. That does not make it settled, because it may be a seed that has restarted.
    Nobody,
    Member,
}

/// The circumstances of an agent without other live members.
#[derive(Debug, Clone, Copy)]
pub(super) struct Solitude {
    pub(super) may_found_cluster: bool,
    pub(super) knows_dead_members: bool,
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

    /// Begins a new attempt.
    pub(super) fn restart(&mut self, now: Instant) {
        self.attempt = Attempt(Some(now));
        self.synced = None;
    }

    /// Notes that time has passed. `solitude` is `None` if another member is live.
    pub(super) fn handle_time(&mut self, now: Instant, solitude: Option<Solitude>, recall_time: Duration) {
        self.agent_started_at.get_or_insert(now);
        self.attempt.0.get_or_insert(now);
        self.awaits_former_members &= solitude.is_some();

        // A seed sends its member list at the join, and former members call within the recall time. Counting on that
        // spares agents a wait, with its traffic, if nobody asks for one.
        self.knows_members |= self.age(now) >= recall_time;
    }

    pub(super) fn on_caught_up(&mut self, CaughtUp { attempt, source }: CaughtUp) {
        self.knows_members = true;
        // An inventory from before a join says nothing about the cluster that was joined.
        if attempt == self.attempt {
            self.synced = self.synced.max(Some(source));
        }
    }

    /// Returns true if the agent is alone, and has to catch up with the next members that it meets.
    pub(super) fn misses_cluster(&self, solitude: Option<Solitude>, awaits_seeds: bool) -> bool {
        solitude.is_some_and(|alone| !alone.may_found_cluster && (awaits_seeds || self.isolation(alone).is_some()))
    }

    pub(super) fn isolation(&self, solitude: Solitude) -> Option<Isolation> {
        if solitude.may_found_cluster {
            None
        } else if solitude.knows_dead_members {
            Some(Isolation::AllDead)
        } else {
            self.awaits_former_members.then_some(Isolation::FormerMembersSilent)
        }
    }

    /// Returns true if the agent expects a cluster whose members it may not know yet.
    pub(super) const fn lacks_members(&self, has_seeds: bool) -> bool {
        (self.awaits_former_members || has_seeds) && !self.knows_members
    }

    /// Returns true if this agent's inventory alone is enough for another agent.
    pub(super) fn is_settled(&self, now: Instant, recall_time: Duration) -> bool {
        self.synced == Some(SyncedWith::Member) || self.age(now) >= SETTLED_AFTER.max(recall_time)
    }

    pub(super) fn has_run_for(&self, now: Instant, time: Duration) -> bool {
        self.agent_started_at.is_some_and(|started| now.since(started) >= time)
    }

    /// Returns the age of the present attempt.
    pub(super) fn age(&self, now: Instant) -> Duration {
        self.attempt.0.map_or(Duration::ZERO, |began| now.since(began))
    }

    pub(super) const fn attempt(&self) -> Attempt {
        self.attempt
    }

    #[cfg(any(test, feature = "http"))]
    pub(super) const fn is_synced(&self) -> bool {
        self.synced.is_some()
    }

    #[cfg(feature = "http")]
    pub(super) const fn knows_members(&self) -> bool {
        self.knows_members
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECALL_TIME: Duration = Duration::from_millis(4_500);
    const ALONE: Solitude = Solitude {
        may_found_cluster: false,
        knows_dead_members: false,
    };

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    fn started(has_former_members: bool) -> SyncProgress {
        let mut progress = SyncProgress::new(has_former_members);
        progress.handle_time(at(0), Some(ALONE), RECALL_TIME);
        progress
    }

    #[test]
    fn a_wait_counts_only_in_the_attempt_of_its_inventory() {
        let mut progress = started(false);
        let before_join = CaughtUp {
            attempt: progress.attempt(),
            source: SyncedWith::Member,
        };

        progress.restart(at(100));
        progress.on_caught_up(before_join);
        assert!(!progress.is_synced());

        progress.on_caught_up(CaughtUp { attempt: progress.attempt(), ..before_join });
        assert!(progress.is_synced() && progress.is_settled(at(100), RECALL_TIME));
    }

    #[test]
    fn an_agent_that_has_synced_with_nobody_is_settled_only_by_its_age() {
        let mut progress = started(false);
        progress.on_caught_up(CaughtUp {
            attempt: progress.attempt(),
            source: SyncedWith::Nobody,
        });

        assert!(!progress.is_settled(at(9_999), RECALL_TIME));
        assert!(progress.is_settled(at(10_000), RECALL_TIME));
    }

    #[test]
    fn the_members_count_as_known_after_the_recall_time() {
        let mut progress = started(true);
        progress.handle_time(at(4_499), Some(ALONE), RECALL_TIME);
        assert!(progress.lacks_members(false));
        progress.handle_time(at(4_500), Some(ALONE), RECALL_TIME);
        assert!(!progress.lacks_members(true));
    }

    #[test]
    fn a_restarted_agent_misses_its_cluster_until_it_meets_a_member_or_may_found_one() {
        let mut progress = started(true);
        assert_eq!(progress.isolation(ALONE), Some(Isolation::FormerMembersSilent));
        assert!(progress.misses_cluster(Some(ALONE), false));
        assert!(!progress.misses_cluster(Some(Solitude { may_found_cluster: true, ..ALONE }), true));

        progress.handle_time(at(1), None, RECALL_TIME);
        assert!(!progress.misses_cluster(Some(ALONE), false));
        assert_eq!(
            progress.isolation(Solitude { knows_dead_members: true, ..ALONE }),
            Some(Isolation::AllDead)
        );
    }
}
