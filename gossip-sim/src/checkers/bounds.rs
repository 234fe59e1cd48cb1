//! The time bounds within which the checkers expect their properties to hold, computed from the configuration.
//!
//! ```text
//!   n   addresses that ever were          T′  probe_interval        T_g  gossip_interval
//!   H   highest local health score of the node in that time (LHA-Probe extends the period by the factor H + 1)
//!   α   suspicion_multiplier              β   suspicion_max_multiplier
//!   d   1.02, because clocks drift and a checker looks only at each tick
//!
//!   period     P = d·(H + 1)·T′
//!   suspicion  S = d·β·max(α·max(1, log10 n)·T′, suspicion_min)          (Lifeguard §IV.B)
//!   cycle      C = (2·(n − 1) + 1)·P                                     (SWIM §4.3: within 2n − 1 periods)
//!   detection  D = C + P + S + 4·P
//!   spreading  E = 10·P + d·(4·sync_interval + 40·T_g)
//!   refuting   R = C + 2·E
//!   meeting    M = (256 + 128)·P + 4·D
//! ```
//!
//! *Detection*: the time until a member knows of a crash or departure. Each member probes every other member within one
//! cycle. At the end of the period of that probe, it suspects the failed member, and the suspicion times out even
//! without confirmation. A node that has heard from nobody for two periods extends its suspicions, which takes up to
//! four more periods. Dissemination only makes detection faster, so it is left out.
//!
//! *Spreading*: the time until one member has what another member has. Gossip takes ⌈log2 n⌉ rounds and misses some
//! members. In each period, about two probes reveal that the digests differ, and an anti-entropy exchange follows.
//! While there is news, however, the exchange waits until `sync_interval` has passed. A random process has no strict
//! bound, but this bound held for 10,000 seeds.
//!
//! *Refuting*: a member that considers a peer alive probes that peer within a cycle. From the response, the member
//! learns that the peer considers it dead, and it refutes that claim.
//!
//! *Meeting*: the time until two members meet that consider each other dead. A node contacts all its former members
//! within 256 periods if there are at most 80. If there are more, other members on the two sides meet sooner. These
//! datagrams may be lost, and afterwards other deaths may have to be detected again.

use core::time::Duration;

use gossip_core::{Config, Strategy};

/// Bounds for one configuration.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds<'a> {
    /// The configuration.
    pub config: &'a Config,
    /// Number of addresses that ever existed.
    pub members: usize,
    /// H, the node's highest local health score (Lifeguard) during the time that is being checked.
    pub health: u8,
}

impl Bounds<'_> {
    /// Returns P, the longest protocol period.
    #[must_use]
    pub(crate) fn period(&self) -> Duration {
        with_drift(self.config.probe_interval * (u32::from(self.health) + 1))
    }

    /// Returns S, the longest suspicion.
    #[must_use]
    pub(crate) fn suspicion(&self) -> Duration {
        let log = libm::log10(self.members.max(1) as f64).max(1.0);
        let alpha = self.config.probe_interval * u32::from(self.config.suspicion_multiplier);
        let timeout_min = alpha.mul_f64(log).max(self.config.suspicion_min);
        with_drift(timeout_min * u32::from(self.config.suspicion_max_multiplier))
    }

    /// Returns C, the time in which each member probes every other member.
    #[must_use]
    pub(crate) fn cycle(&self) -> Duration {
        self.period() * (2 * self.peer_count() + 1)
    }

    /// Returns D, the time until a crash or departure is known.
    #[must_use]
    pub(crate) fn detection(&self) -> Duration {
        self.cycle() + self.period() * 5 + self.suspicion()
    }

    /// Returns E, the time until one member has what another member has.
    #[must_use]
    pub(crate) fn spreading(&self) -> Duration {
        self.period() * 10 + with_drift(self.config.sync_interval * 4 + self.config.gossip_interval * 40)
    }

    /// Returns R, the time until a member has refuted its death at a peer that it considers alive.
    #[must_use]
    pub(crate) fn refuting(&self) -> Duration {
        self.cycle() + self.spreading() * 2
    }

    /// Returns M, the time until two members meet that consider each other dead or unknown.
    #[must_use]
    pub(crate) fn meeting(&self) -> Duration {
        self.period() * (256 + 128) + self.detection() * 4
    }

    /// Returns the number of datagrams that a node of an idle cluster causes per period. They are a probe and its
    /// response, and an attempt to contact a former member every fourth period, or more often if there are many. Under
    /// some strategies, nodes also send gossip calls without news.
    #[must_use]
    pub(crate) fn idle_datagrams(&self) -> f64 {
        let calls_when_idle = match self.config.strategy {
            Strategy::Pull => true,
            Strategy::Push => false,
            _ => self.config.idle_calls,
        };

        let rounds = self.config.probe_interval.as_secs_f64() / self.config.gossip_interval.as_secs_f64();
        let fanout = self
            .config
            .fanout
            .calls_max(self.peer_count() + 1)
            .min(self.peer_count());
        // A round of contacts to former members is spread over 48 periods. Two contacts are one to four periods apart.
        let periods_per_contact = (48 / (self.peer_count() + 1)).clamp(1, 4);
        let gossip = if calls_when_idle {
            2.0 * f64::from(fanout) * rounds
        } else {
            0.0
        };
        2.0 + 2.0 / f64::from(periods_per_contact) + gossip
    }

    fn peer_count(&self) -> u32 {
        u32::try_from(self.members.saturating_sub(1)).unwrap_or(u32::MAX)
    }
}

/// Adds 2 % to a duration. This is the factor d in the module's formulas.
fn with_drift(span: Duration) -> Duration {
    span + span / 50
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hand_worked_for_ten_members_of_the_preset_lan() {
        let config = Config::lan();
        let bounds = Bounds { config: &config, members: 10, health: 0 };
        assert_eq!(bounds.period(), Duration::from_millis(1_020));
        assert_eq!(bounds.suspicion(), Duration::from_millis(18_360), "6·3 s");
        assert_eq!(bounds.cycle(), Duration::from_millis(19 * 1_020));
        assert_eq!(bounds.detection(), Duration::from_millis(24 * 1_020 + 18_360));
        assert_eq!(bounds.spreading(), Duration::from_millis(10_200 + 8_160 + 8_160));

        let unhealthy = Bounds { health: 2, ..bounds };
        assert_eq!(unhealthy.period(), Duration::from_millis(3_060));

        let large = Bounds { members: 100_000, ..bounds };
        assert_eq!(
            large.suspicion(),
            Duration::from_millis(6 * 5_100),
            "log10 of 100,000 is 5"
        );
    }

    #[test]
    fn a_cluster_at_rest_calls_only_if_it_is_to() {
        let config = Config::lan();
        let bounds = Bounds { config: &config, members: 10, health: 0 };
        assert!((bounds.idle_datagrams() - 2.5).abs() < 0.01);

        let strategy = gossip_core::Strategy::PushPull;
        let fanout = gossip_core::Fanout::Fixed(3);
        let calling = Config {
            idle_calls: true,
            strategy,
            fanout,
            ..Config::lan()
        };
        let bounds = Bounds { config: &calling, ..bounds };
        assert!(
            (bounds.idle_datagrams() - 32.5).abs() < 0.01,
            "five rounds of three calls and answers"
        );

        let two = Bounds { members: 2, ..bounds };
        assert!(
            (two.idle_datagrams() - 12.5).abs() < 0.01,
            "nobody calls more than there are"
        );
    }
}
