//! Computes a node's fan-out: the number of members that it calls in a round, or forwards an event to.
//!
//! With a constant fan-out k, the number of informed nodes grows at most by a factor of 1 + 2k in a round, so informing
//! N nodes takes log N rounds. There are two ways to be faster: the fan-out of all nodes grows with the cluster, or a
//! few nodes permanently have a large fan-out.

use crate::model::address::{Address, protocol_hash};

/// The rule that determines the fan-out of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Fanout {
    /// The same number k for all nodes, 0 to 64. The spreading time grows like log N / log(1 + 2k).
    ///
    /// With 0, a node makes no calls in rounds and forwards nothing at once. News then travels on probes and their
    /// answers, as in SWIM (§4.1), and by anti-entropy unless that is off too.
    Fixed(u8),
    /// k(N) = ⌈(N^(1/log₂ log₂ N) − 1)/2⌉: 2 up to 64 members, 3 up to 450, 6 at 10,000, 12 at a million. If the number
    /// of informed nodes grows by a factor of 1 + 2k in a round, N nodes are informed in log₂ log₂ N rounds. All nodes
    /// have the same load, and spreading tolerates packet loss.
    Growing,
    /// k(N) = ⌈ln N + 1⌉: 6 at 100 members, 8 at 1,000, 11 at 10,000, 15 at a million. This fan-out is meant for
    /// [`Strategy::Eager`](crate::Strategy::Eager). If every node forwards an event once to ln N + c others, the event
    /// reaches all N nodes with probability e^(−e^(−c)) (Kermarrec, Massoulié, Ganesh, *Probabilistic Reliable
    /// Dissemination in Large-Scale Systems*, IEEE TPDS 14(3), 2003). So hardly any node is left for the gossip rounds
    /// to reach. With rounds alone, the spreading time grows like log N / log log N. Under `Eager`, a node forwards
    /// to k(N) − 2 members, but at least to three, while it sees no need for redundancy.
    Logarithmic,
    /// Each node has its own permanent fan-out C, drawn from a power law by the hash of its address: P(C ≥ x) ≈
    /// x^−(β−1), and C is at most N^(1/(β−1)). For 2 < β < 3, push-pull informs N nodes in Θ(log log N) rounds with a
    /// constant mean fan-out, which is 2.2 at β = 2.5 (Panagiotou, Pourmiri, Sauerwald, *Faster Rumor Spreading With
    /// Multiple Calls*, EJC 22(1), 2015). The load is uneven: the busiest of 10,000 nodes calls up to 464 others in a
    /// round.
    HeavyTail {
        /// β in hundredths, 150 to 1000: 250 is 2.5.
        beta_hundredths: u16,
    },
}

/// The base-2 logarithm of the largest fan-out that a heavy tail can draw.
const LOG2_FANOUT_MAX: u32 = 31;

impl Fanout {
    /// Returns the number of members that the node at `local` calls in a round. `members` is the size of the cluster,
    /// that node included.
    #[must_use]
    pub fn calls<A: Address>(self, local: &A, members: u32) -> u32 {
        match self {
            Self::Fixed(fanout) => fanout.into(),
            Self::Growing => growing_fanout(members),
            Self::Logarithmic => logarithmic_fanout(members),
            Self::HeavyTail { beta_hundredths } => {
                let uncapped = draw_heavy_tail(tail_exponent(beta_hundredths), protocol_hash(local).finish());
                uncapped.min(heavy_tail_cap(tail_exponent(beta_hundredths), members))
            }
        }
    }

    /// Returns the largest fan-out that any node can have in a cluster of size `members`.
    #[must_use]
    pub fn calls_max(self, members: u32) -> u32 {
        match self {
            Self::Fixed(fanout) => fanout.into(),
            Self::Growing => growing_fanout(members),
            Self::Logarithmic => logarithmic_fanout(members),
            Self::HeavyTail { beta_hundredths } => heavy_tail_cap(tail_exponent(beta_hundredths), members),
        }
    }

    pub(crate) fn is_valid(self) -> bool {
        match self {
            Self::Fixed(fanout) => fanout <= 64,
            Self::Growing | Self::Logarithmic => true,
            Self::HeavyTail { beta_hundredths } => (150..=1000).contains(&beta_hundredths),
        }
    }
}

/// Returns the fan-out of `Fanout::Growing`.
fn growing_fanout(members: u32) -> u32 {
    // The formula has no meaning for log₂ log₂ N ≤ 1.
    if members <= 4 {
        return 1;
    }

    let log = libm::log2(f64::from(members));
    let growth = libm::exp2(log / libm::log2(log));
    (libm::ceil((growth - 1.0) / 2.0) as u32).max(1)
}

/// Returns the fan-out of `Fanout::Logarithmic`.
fn logarithmic_fanout(members: u32) -> u32 {
    // ⌈ln N + 1⌉ rises by one after each of these numbers, ⌊eᵏ⌋. A logarithm would take longer than the rest of a round.
    const STEPS: [u32; 23] = [
        1,
        2,
        7,
        20,
        54,
        148,
        403,
        1_096,
        2_980,
        8_103,
        22_026,
        59_874,
        162_754,
        442_413,
        1_202_604,
        3_269_017,
        8_886_110,
        24_154_952,
        65_659_969,
        178_482_300,
        485_165_195,
        1_318_815_734,
        3_584_912_846,
    ];
    1 + STEPS.iter().take_while(|&&step| step < members).count() as u32
}

/// Returns β − 1.
fn tail_exponent(beta_hundredths: u16) -> f64 {
    f64::from(beta_hundredths) / 100.0 - 1.0
}

/// Draws a heavy-tailed fan-out: 2^j with probability (1 − r)·r^j, where r = 2^−(β−1). The hash serves as the uniform
/// random number.
fn draw_heavy_tail(exponent: f64, hash: u32) -> u32 {
    let uniform = (f64::from(hash) + 1.0) / 4_294_967_296.0;
    let log2_fanout = (-libm::log2(uniform) / exponent).min(LOG2_FANOUT_MAX.into()) as u32;
    1 << log2_fanout
}

/// Returns the cap of a heavy-tailed fan-out: N^(1/(β−1)), which is about the largest of N draws.
fn heavy_tail_cap(exponent: f64, members: u32) -> u32 {
    (libm::pow(f64::from(members), 1.0 / exponent) as u32).clamp(1, members.max(2) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were computed from the formula with another program.
    #[test]
    fn the_growing_fanout_is_that_of_the_formula() {
        let table = [
            (1, 1),
            (4, 1),
            (5, 2),
            (64, 2),
            (65, 3),
            (450, 3),
            (451, 4),
            (1_967, 4),
            (10_000, 6),
            (1_000_000, 12),
        ];
        for (members, calls) in table {
            assert_eq!(Fanout::Growing.calls(&0_u16, members), calls, "{members} members");
        }
        assert_eq!(Fanout::Growing.calls_max(u32::MAX), 42);
    }

    #[test]
    fn the_logarithmic_fanout_is_one_more_than_the_logarithm() {
        for (members, calls) in [
            (0, 1),
            (1, 1),
            (2, 2),
            (7, 3),
            (8, 4),
            (100, 6),
            (150, 7),
            (1_000, 8),
            (1_000_000, 15),
        ] {
            assert_eq!(Fanout::Logarithmic.calls(&0_u16, members), calls, "{members} members");
        }
        assert_eq!(Fanout::Logarithmic.calls_max(u32::MAX), 24);
    }

    #[test]
    fn a_heavy_tail_has_the_frequencies_of_its_law_and_stays_for_life() {
        let law = Fanout::HeavyTail { beta_hundredths: 250 };
        let fanouts: std::vec::Vec<u32> = (0..60_000_u16).map(|local| law.calls(&local, 1_000_000)).collect();
        let share = |least| fanouts.iter().filter(|&&calls| calls >= least).count() as f64 / 60_000.0;

        // P(C ≥ 2^j) = 2^−1.5j. The tolerance of 0.008 is four standard deviations of the share that varies most.
        for (least, expected) in [(1, 1.0), (2, 0.3536), (4, 0.125), (8, 0.0442), (16, 0.0156)] {
            assert!((share(least) - expected).abs() < 0.008, "{least}: {}", share(least));
        }

        assert!(fanouts.iter().all(|calls| calls.is_power_of_two()));
        assert_eq!(law.calls(&7_u16, 1_000_000), fanouts[7]);

        assert!(
            (0..60_000_u16).all(|local| law.calls(&local, 1_000) <= 100),
            "1000^(1/1.5) is 100"
        );
        assert_eq!((law.calls_max(1_000), law.calls_max(10_000)), (99, 464));
    }

    #[test]
    fn nonsense_is_not_valid() {
        for valid in [
            Fanout::Fixed(0),
            Fanout::Fixed(1),
            Fanout::Fixed(64),
            Fanout::Growing,
            Fanout::Logarithmic,
            Fanout::HeavyTail { beta_hundredths: 150 },
        ] {
            assert!(valid.is_valid(), "{valid:?}");
        }

        for nonsense in [Fanout::Fixed(65), Fanout::HeavyTail { beta_hundredths: 149 }] {
            assert!(!nonsense.is_valid(), "{nonsense:?}");
        }
    }
}
