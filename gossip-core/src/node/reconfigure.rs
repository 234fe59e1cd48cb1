//! Changes the configuration of a running node.
//!
//! [`Command::Reconfigure`](crate::Command) describes what happens to the timers, events and members that already
//! exist.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Node;
use super::timers::Timer;
use crate::base::time::Instant;
use crate::config::{Config, ConfigError};
use crate::coordinates::Coordinates;
use crate::detection::round_trips::RoundTrips;
use crate::model::address::Address;

impl<A: Address> Node<A> {
    /// Validates `config` and applies it to the node's timers and stores. After an error, nothing has changed.
    pub(super) fn reconfigure(&mut self, now: Instant, config: Config) -> Result<(), ConfigError> {
        config.check()?;
        if config.cluster != self.config.cluster {
            let rule = "cannot change while the node runs: leave, and make a new node";
            return Err(ConfigError { name: "cluster", rule });
        }
        if self.members.metadata(self.members.me()).bytes.len() > config.metadata_max {
            return Err(ConfigError {
                name: "metadata_max",
                rule: "must not be less than the node's own metadata",
            });
        }
        // `peer_count` excludes this node, which keeps its slot in the member table even while it leaves.
        if self.members.peer_count() as usize + 1 > config.members_max {
            return Err(ConfigError {
                name: "members_max",
                rule: "must not be less than the live members",
            });
        }

        let config = Arc::new(config);
        let old = core::mem::replace(&mut self.config, config.clone());

        self.timers
            .rescale(Timer::Gossip, now, [old.gossip_interval, config.gossip_interval]);
        self.align_gossip_timer(now);
        self.timers
            .rescale(Timer::Probe, now, [old.probe_interval, config.probe_interval]);
        for timer in [Timer::ProbeTimeout, Timer::ProbeRetry] {
            self.timers
                .rescale(timer, now, [old.probe_timeout, config.probe_timeout]);
        }

        self.detector.awareness.cap_score(config.awareness_max);
        // Round trips are measured only to shorten the probe timeout, which is now fixed.
        if config.probe_timeout_min == config.probe_timeout {
            self.detector.round_trips = RoundTrips::default();
        }
        match &mut self.coordinates {
            _ if config.coordinates_max == 0 => self.coordinates = None,
            Some(known) => self.counters.coordinates_evicted += known.set_max(config.coordinates_max) as u64,
            unknown => *unknown = Some(Coordinates::new(config.coordinates_max)),
        }

        let evicted = self.rumors.reconfigure(now, &old, &config);
        self.count_evicted(evicted);

        self.shrink_members(&old);
        self.members.changes_mut().set_max(config.changes_max);
        if config.name_index != old.name_index {
            self.members.set_name_index(config.name_index);
        }

        self.counters.queries_dropped += self.queries.shrink(config.queries_max);
        self.round.forwards = self.round.forwards.min(config.forwards_max);
        self.counters.transmits_refused += self.outbox.truncate(config.outbox_max) as u64;
        Ok(())
    }

    /// Applies the new `tombstone_lifetime`, the time for which dead members and members that left are remembered. If
    /// the table exceeds `members_max`, forgets the members whose tombstones expire first.
    fn shrink_members(&mut self, old: &Config) {
        let old_lifetime = old.tombstone_lifetime;
        let new_lifetime = self.config.tombstone_lifetime;
        let mut tombstones: Vec<_> = self
            .timers
            .tombstones()
            .map(|(slot, deadline)| (deadline - old_lifetime + new_lifetime, slot))
            .collect();
        tombstones.sort_unstable();

        let excess = self.members.len().saturating_sub(self.config.members_max);
        for (index, (deadline, slot)) in tombstones.into_iter().enumerate() {
            if index < excess {
                self.forget_member(slot);
                self.counters.members_evicted += 1;
            } else {
                self.timers.set(Timer::Tombstone(slot), deadline);
            }
        }
    }
}
