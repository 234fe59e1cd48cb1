//! Simulates the network between the hosts of a cluster: latency, loss, duplication, reordering, corruption and cut
//! links.
//!
//! These properties apply to all hosts alike. The faults that an experiment applies to single nodes come from the fault
//! models of the crate [`netem`] instead.
//!
//! # Randomness
//! Each random draw is a hash of the simulation's master seed, the purpose of the draw (such as loss or latency), the
//! directed link, the time, and the number of datagrams that the sender has already sent at that time. Each link and
//! purpose thus has its own random stream without any stored state, which matters because 10^5 hosts have 10^10 links.
//! An additional datagram changes the draws of other links only for datagrams that the same host sends after it at the
//! same instant.

mod blocks;
pub(crate) mod latency;

use std::time::Duration;

pub(crate) use blocks::BlockedLinks;
use gossip_plan::Route;
pub use latency::Latency;

use crate::addresses::NodeId;

/// Properties of the network between any two hosts.
#[derive(Debug, Clone)]
pub struct Network {
    /// Distribution of one-way latencies.
    pub latency: Latency,
    /// Probability that a datagram is lost.
    pub loss: f64,
    /// Probability that a datagram is duplicated. Each copy has its own latency.
    pub duplicate: f64,
    /// Maximum additional delay of a datagram. The delay is drawn uniformly, so later datagrams may overtake earlier
    /// ones.
    pub reorder: Duration,
    /// Maximum length of a datagram in bytes. Longer datagrams are lost.
    pub mtu: usize,
    /// Probability that some bits of a datagram are flipped.
    pub corrupt: f64,
    /// Probability that a datagram is truncated.
    pub truncate: f64,
}

impl Default for Network {
    /// Returns a network with a latency of one millisecond and no faults.
    fn default() -> Self {
        Self {
            latency: Latency::Constant(Duration::from_millis(1)),
            loss: 0.0,
            duplicate: 0.0,
            reorder: Duration::ZERO,
            mtu: usize::MAX,
            corrupt: 0.0,
            truncate: 0.0,
        }
    }
}

impl Network {
    /// Returns a network with this latency and no faults.
    #[must_use]
    pub fn with_latency(latency: Latency) -> Self {
        Self { latency, ..Self::default() }
    }
}

/// The outcome of sending a datagram, as decided at the moment of sending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// The datagram is on its way.
    Sent {
        /// Time until the datagram arrives.
        delay: Duration,
    },
    /// The datagram was duplicated, and both copies are on their way.
    Twice {
        /// Time until each copy arrives.
        delays: [Duration; 2],
    },
    /// The datagram was lost.
    Dropped(Cause),
}

/// Reason why a datagram did not arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Cause {
    /// A fault model has put the sender or the receiver to sleep.
    Asleep,
    /// A fault model has placed the sender and the receiver on different sides of a partition.
    Partitioned,
    /// A fault model drops a given number of the next datagrams of the sender or the receiver.
    DropNext,
    /// A fault model of the sender or the receiver has dropped the datagram at random.
    Loss,
    /// The network has dropped the datagram at random; see [`Network::loss`].
    Lost,
    /// The link was cut with [`block`](crate::Cluster::block).
    Blocked,
    /// The sender or the receiver was disconnected with [`disconnect`](crate::Cluster::disconnect).
    Disconnected,
    /// The datagram is longer than [`Network::mtu`].
    TooLong,
    /// No process runs at the destination address.
    Nobody,
    /// Too many datagrams are already queued at the receiver.
    InboxFull,
}

impl Cause {
    /// Number of causes.
    pub(crate) const COUNT: usize = Self::InboxFull as usize + 1;
}

impl From<netem::Cause> for Cause {
    fn from(cause: netem::Cause) -> Self {
        match cause {
            netem::Cause::Asleep => Self::Asleep,
            netem::Cause::Partitioned => Self::Partitioned,
            netem::Cause::DropNext => Self::DropNext,
            netem::Cause::Loss => Self::Loss,
        }
    }
}

/// The key of a random draw: a directed link and a time, which usually identify one datagram. The draw is a hash
/// of these values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DrawKey {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// The virtual time of sending, in nanoseconds.
    pub(crate) at: u64,
    /// Number of datagrams that the sender has already sent at the same virtual time.
    pub(crate) number: u32,
}

impl DrawKey {
    /// Draws 64 random bits for this key. Each purpose, such as loss or latency, has its own `seed`.
    #[inline]
    pub(crate) fn random_bits(&self, seed: u64) -> u64 {
        let link = u64::from(self.from) << 32 | u64::from(self.to);
        mix(mix(mix(seed ^ link).wrapping_add(self.at)).wrapping_add(u64::from(self.number)))
    }
}

/// Mixes the bits of a number with the finaliser of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014, fig. 11).
#[inline]
pub(crate) fn mix(value: u64) -> u64 {
    let mut z = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Converts random bits to a number u with 0 ≤ u < 1. The result is a multiple of 2⁻⁵³, so it is exact on every
/// machine.
#[inline]
pub(crate) fn unit_from_bits(bits: u64) -> f64 {
    const STEP: f64 = 1.0 / (1_u64 << 53) as f64;
    (bits >> 11) as f64 * STEP
}

/// One seed for each purpose of a random draw. In a pair of seeds, the second is for the copy of a duplicated datagram.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NetworkSeeds {
    pub(crate) loss: u64,
    pub(crate) duplicate: u64,
    pub(crate) latency: [u64; 2],
    pub(crate) reorder: [u64; 2],
    pub(crate) corrupt: u64,
    pub(crate) truncate: u64,
}

impl NetworkSeeds {
    pub(crate) fn new(master: u64) -> Self {
        let child = |label: &str| netem::seed::child(master, label);
        Self {
            loss: child("network/loss"),
            duplicate: child("network/duplicate"),
            latency: [child("network/latency"), child("network/latency/copy")],
            reorder: [child("network/reorder"), child("network/reorder/copy")],
            corrupt: child("network/corrupt"),
            truncate: child("network/truncate"),
        }
    }
}

impl Network {
    /// Decides whether a datagram is lost or duplicated, and draws its delay. `route` is what the plan's topology
    /// says about its way. Cut links are not checked here.
    pub(crate) fn draw_fate(&self, seeds: &NetworkSeeds, key: DrawKey, route: Route, len: usize) -> Fate {
        if len > self.mtu {
            return Fate::Dropped(Cause::TooLong);
        }
        let loss = route.loss(self.loss);
        if loss > 0.0 && unit_from_bits(key.random_bits(seeds.loss)) < loss {
            return Fate::Dropped(Cause::Lost);
        }

        let delay = self.draw_delay(seeds, key, route, 0);
        if self.duplicate > 0.0 && unit_from_bits(key.random_bits(seeds.duplicate)) < self.duplicate {
            return Fate::Twice {
                delays: [delay, self.draw_delay(seeds, key, route, 1)],
            };
        }
        Fate::Sent { delay }
    }

    /// Draws the delay of a datagram. `copy` is 0 for the original and 1 for its duplicate.
    fn draw_delay(&self, seeds: &NetworkSeeds, key: DrawKey, route: Route, copy: usize) -> Duration {
        let u = unit_from_bits(key.random_bits(seeds.latency[copy]));
        let latency = route.latency(|| self.latency.draw(key.from, key.to, u));
        if self.reorder.is_zero() {
            return latency;
        }
        latency
            + self
                .reorder
                .mul_f64(unit_from_bits(key.random_bits(seeds.reorder[copy])))
    }

    /// Corrupts or truncates a datagram, each with the network's probability. Returns the datagram's new length.
    pub(crate) fn damage(&self, seeds: &NetworkSeeds, key: DrawKey, bytes: &mut [u8]) -> usize {
        let len = bytes.len();
        if len == 0 {
            return len;
        }

        if self.corrupt > 0.0 {
            let bits = key.random_bits(seeds.corrupt);
            if unit_from_bits(bits) < self.corrupt {
                // Flips one to four bits at random positions.
                for flip in 0..=bits % 4 {
                    let bits = mix(bits.wrapping_add(flip + 1));
                    bytes[(bits >> 3) as usize % len] ^= 1 << (bits % 8);
                }
            }
        }

        if self.truncate > 0.0 {
            let bits = key.random_bits(seeds.truncate);
            if unit_from_bits(bits) < self.truncate {
                return mix(bits) as usize % len;
            }
        }

        len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw_key(from: u32, to: u32, at: u64, number: u32) -> DrawKey {
        DrawKey { from, to, at, number }
    }

    #[test]
    fn draws_differ_by_link_time_number_and_purpose() {
        let seeds = NetworkSeeds::new(7);
        let words = [
            draw_key(1, 2, 5, 0).random_bits(seeds.loss),
            draw_key(2, 1, 5, 0).random_bits(seeds.loss),
            draw_key(1, 3, 5, 0).random_bits(seeds.loss),
            draw_key(1, 2, 6, 0).random_bits(seeds.loss),
            draw_key(1, 2, 5, 1).random_bits(seeds.loss),
            draw_key(1, 2, 5, 0).random_bits(seeds.latency[0]),
            draw_key(1, 2, 5, 0).random_bits(NetworkSeeds::new(8).loss),
        ];

        for (i, a) in words.iter().enumerate() {
            for b in &words[i + 1..] {
                assert!((a ^ b).count_ones() > 10, "{a:x} and {b:x} are too alike");
            }
        }
    }

    #[test]
    fn loss_and_duplicates_have_their_probabilities() {
        let network = Network { loss: 0.2, duplicate: 0.1, ..Network::default() };
        let seeds = NetworkSeeds::new(3);
        let fates = (0..100_000).map(|n| {
            network.draw_fate(
                &seeds,
                draw_key(n % 7, n % 11, u64::from(n) / 3, n % 3),
                Route::default(),
                100,
            )
        });

        let mut lost = 0;
        let mut twice = 0;
        for fate in fates {
            lost += u32::from(fate == Fate::Dropped(Cause::Lost));
            twice += u32::from(matches!(fate, Fate::Twice { .. }));
        }

        // The tolerances are four standard deviations: 4·√(10⁵·0.2·0.8) = 506 for the lost datagrams, and
        // 4·√(80,000·0.1·0.9) = 340 for the duplicates among the other 80,000. The further 51 are a tenth of the
        // tolerance for losses.
        assert!(lost.abs_diff(20_000) < 506, "{lost}");
        assert!(twice.abs_diff(8_000) < 340 + 51, "{twice}");
    }

    #[test]
    fn only_too_long_datagrams_are_dropped() {
        let network = Network { mtu: 100, ..Network::default() };
        let seeds = NetworkSeeds::new(3);
        assert_eq!(
            network.draw_fate(&seeds, draw_key(1, 2, 3, 0), Route::default(), 101),
            Fate::Dropped(Cause::TooLong)
        );
        let delay = Duration::from_millis(1);
        assert_eq!(
            network.draw_fate(&seeds, draw_key(1, 2, 3, 0), Route::default(), 100),
            Fate::Sent { delay }
        );
    }

    #[test]
    fn damage_has_its_probabilities() {
        let seeds = NetworkSeeds::new(3);
        let damaged = |network: &Network| -> Vec<(usize, u32)> {
            let damage = |n: u64| {
                let mut bytes = [0; 64];
                let left = network.damage(&seeds, draw_key(1, 2, n, 0), &mut bytes);
                (left, bytes.iter().map(|byte| byte.count_ones()).sum())
            };
            (0..10_000).map(damage).collect()
        };

        assert!(damaged(&Network::default()).iter().all(|&what| what == (64, 0)));

        let flipped = damaged(&Network { corrupt: 0.3, ..Network::default() });
        let count = flipped.iter().filter(|(_, bits)| *bits > 0).count();
        // Four standard deviations are 183. The tolerance is a little wider, because two flips of the same bit cancel
        // out in about one of 2,000 corrupted datagrams.
        assert!(
            count.abs_diff(3_000) < 200 && flipped.iter().all(|&(len, bits)| len == 64 && bits <= 4),
            "{count}"
        );

        let cut = damaged(&Network { truncate: 0.3, ..Network::default() });
        let count = cut.iter().filter(|(len, _)| *len < 64).count();
        assert!(
            count.abs_diff(3_000) < 200 && cut.iter().all(|&(_, bits)| bits == 0),
            "{count}"
        );
    }

    #[test]
    fn reordered_datagrams_overtake_each_other() {
        let network = Network {
            reorder: Duration::from_millis(10),
            ..Network::default()
        };
        let seeds = NetworkSeeds::new(3);
        let delays: Vec<Duration> = (0..1_000)
            .map(
                |n| match network.draw_fate(&seeds, draw_key(1, 2, n * 1_000_000, 0), Route::default(), 100) {
                    Fate::Sent { delay } => delay,
                    other => panic!("{other:?}"),
                },
            )
            .collect();

        assert!(delays.iter().all(|delay| (1..=11).contains(&delay.as_millis())));

        let overtaken = delays
            .windows(2)
            .filter(|pair| pair[1] + Duration::from_millis(1) < pair[0])
            .count();
        // Of two uniform delays of up to 10 ms, the first exceeds the second by more than 1 ms with probability
        // 0.9²/2 = 0.405.
        assert!(overtaken.abs_diff(405) < 80, "{overtaken}");
    }
}
