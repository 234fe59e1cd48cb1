//! Network coordinates (Vivaldi), which estimate the round-trip times between all members from a few measurements.
//!
//! Each node has a position in a space in which the distance between two nodes approximates their round-trip time. So a
//! node can estimate the round trip to a member that it never probed, and between two other members. Four dimensions
//! model the distances in the network. The height models the access link, which all datagrams of a node pass (Dabek,
//! Cox, Kaashoek, Morris, SIGCOMM 2004).
//!
//! Below, x is a position, h a height, e an error and a an adjustment. Node i measures the round trip R to member j,
//! which reports its own coordinate:
//!
//! ```text
//!   (1)  raw distance        ‖x_i − x_j‖ + h_i + h_j                                    (height vectors)
//!   (2)  distance            raw distance + a_i + a_j, if that is positive                        (adjustment)
//!   (3)  weight              w = e_i / (e_i + e_j)                                      (Fig. 3, as 4 to 6)
//!   (4)  relative error      s = |distance − R| / R;     e_i = c_e·w·s + (1 − c_e·w)·e_i          c_e = ¼
//!   (5)  force               f = c_c·w·(R − distance), at most 50 ms in either direction          c_c = ¼
//!   (6)  step                x_i += f·(x_i − x_j)/raw,   h_i += f·(h_i + h_j)/raw
//!   (7)  adjustment          a_i = mean of R − raw distance over the last 20 samples, halved
//!   (8)  gravity             x_i −= (‖x_i‖ / 150 s)² · 1 s, towards the origin
//! ```
//! R is the median of the last three round trips to the member, which removes single outliers. Equation (8) keeps the
//! whole cluster from drifting away (Ledlie, Gardner, Seltzer, NSDI 2007; the constants are Serf's). Equation (7) is
//! from Lee, Zhang, Sahu and Saha (SIGMETRICS 2006). It corrects for round trips that violate the triangle inequality,
//! which no positions can represent.
//!
//! All arithmetic is in integers, in nanoseconds and in units of 1/65,536, so that all machines agree. A member can lie
//! about its position. Because of the bound in (5), a lie moves this node by at most 50 ms, and each sample of the
//! adjustment is clamped to ±R.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use crate::base::rng::Rng;
use crate::model::address::Address;
use crate::wire::coordinate::{Coordinate, DIMENSIONS, ERROR_MAX, FIXED_POINT_ONE, POSITION_MAX, magnitude};

/// The reciprocal of the gains c_e and c_c in equations 4 and 5.
const GAIN_DIVISOR: i64 = 4;
/// The minimum height, 10 µs.
const HEIGHT_MIN: i64 = 10_000;
/// The longest step that one sample can cause, 50 ms.
const STEP_MAX: i64 = 50_000_000;
/// The range to which round-trip times are clamped: 1 µs to 10 s.
const RTT_RANGE: core::ops::RangeInclusive<i64> = 1_000..=10_000_000_000;
/// The divisor of equation 8: the square of its 150 s, times the factor that turns a squared distance in microseconds
/// into a step in nanoseconds.
const GRAVITY_DIVISOR: i64 = 150 * 150 * 1_000;
/// Number of samples in the mean of the adjustment.
const ADJUSTMENT_SAMPLES: usize = 20;
/// Number of round trips in the median for each member.
const MEDIAN_SAMPLES: usize = 3;

impl Coordinate {
    /// The coordinate of a node that has no measurements yet.
    const ORIGIN: Self = Self {
        position: [0; DIMENSIONS],
        height: HEIGHT_MIN,
        adjustment: 0,
        error: ERROR_MAX,
    };

    /// Moves this coordinate so that its distance to `other` comes closer to the measured `rtt` (equations 3 to 6).
    fn apply_force(&mut self, other: &Self, rtt: i64, rng: &mut Rng) {
        let distance = self.distance(other);
        let weight = self.error * FIXED_POINT_ONE / (self.error + other.error).max(1) / GAIN_DIVISOR;
        let relative_error = ((distance - rtt).abs() * FIXED_POINT_ONE / rtt).min(ERROR_MAX);
        self.error =
            ((weight * relative_error + (FIXED_POINT_ONE - weight) * self.error) / FIXED_POINT_ONE).clamp(1, ERROR_MAX);

        let force = (weight * (rtt - distance) / FIXED_POINT_ONE).clamp(-STEP_MAX, STEP_MAX);
        let away = self.vector_from(other);
        if magnitude(away) == 0 {
            // Two nodes at the same position move apart in a random direction.
            let away = core::array::from_fn(|_| i64::from(rng.below(1 << 16)) - (1 << 15));
            self.move_along(away, magnitude(away), force);
            return;
        }

        let raw = self.raw_distance(other);
        self.move_along(away, raw, force);
        self.height = (self.height + (self.height + other.height) * force / raw).clamp(HEIGHT_MIN, POSITION_MAX);
    }

    /// Applies gravity, which moves this coordinate towards the origin (equation 8).
    fn apply_gravity(&mut self) {
        let distance = magnitude(self.position);
        let micros = distance / 1_000;
        self.move_along(self.position, distance, -(micros * micros / GRAVITY_DIVISOR));
    }

    /// Moves the position by `direction * force / norm`.
    fn move_along(&mut self, direction: [i64; DIMENSIONS], norm: i64, force: i64) {
        for (component, delta) in self.position.iter_mut().zip(direction) {
            *component = (*component + delta * force / norm.max(1)).clamp(-POSITION_MAX, POSITION_MAX);
        }
    }
}

/// The last reported coordinate of another member, and the round trips measured to it.
#[derive(Debug, Clone, Copy)]
struct PeerCoordinate {
    coordinate: Coordinate,
    /// The last round trips, the newest last. Zeros stand for missing ones.
    round_trips: [i64; MEDIAN_SAMPLES],
}

/// The coordinate of this node, and the coordinates recently received from other members.
#[derive(Debug, Clone)]
pub(crate) struct Coordinates<A> {
    own: Coordinate,
    /// A ring buffer of the last samples for the adjustment (equation 7).
    samples: [i64; ADJUSTMENT_SAMPLES],
    /// The index in `samples` that is overwritten next.
    next_sample: usize,
    peers: BTreeMap<A, PeerCoordinate>,
    /// The keys of `peers` in the order of insertion. The oldest is evicted first.
    insertion_order: VecDeque<A>,
    /// The maximum number of `peers`.
    peers_max: usize,
}

impl<A: Address> Coordinates<A> {
    /// Creates a state that remembers the coordinates of at most `max` other members.
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            own: Coordinate::ORIGIN,
            samples: [0; ADJUSTMENT_SAMPLES],
            next_sample: 0,
            peers: BTreeMap::new(),
            insertion_order: VecDeque::new(),
            peers_max: max,
        }
    }

    /// Changes the number of members that are remembered. Returns how many were forgotten.
    pub(crate) fn set_max(&mut self, max: usize) -> usize {
        self.peers_max = max;
        let excess = self.insertion_order.len().saturating_sub(max);
        for addr in self.insertion_order.drain(..excess) {
            self.peers.remove(&addr);
        }
        excess
    }

    pub(crate) fn own(&self) -> Coordinate {
        self.own
    }

    /// Returns the last coordinate received from a member, if it is still remembered.
    pub(crate) fn get(&self, addr: &A) -> Option<Coordinate> {
        self.peers.get(addr).map(|peer| peer.coordinate)
    }

    /// Stores the coordinate that a member reported. Returns true if another member's coordinate was evicted to make
    /// room.
    pub(crate) fn on_received(&mut self, addr: A, coordinate: Coordinate) -> bool {
        if let Some(peer) = self.peers.get_mut(&addr) {
            peer.coordinate = coordinate;
            return false;
        }

        let oldest = if self.insertion_order.len() >= self.peers_max {
            self.insertion_order.pop_front()
        } else {
            None
        };
        if let Some(oldest) = &oldest {
            self.peers.remove(oldest);
        }

        self.peers
            .insert(addr, PeerCoordinate { coordinate, round_trips: [0; MEDIAN_SAMPLES] });
        self.insertion_order.push_back(addr);
        oldest.is_some()
    }

    /// Updates this node's coordinate from a measured round trip. Does nothing if the member's coordinate is unknown.
    pub(crate) fn on_round_trip(&mut self, addr: &A, rtt: Duration, rng: &mut Rng) {
        let Some(peer) = self.peers.get_mut(addr) else { return };
        let rtt = i64::try_from(rtt.as_nanos())
            .unwrap_or(i64::MAX)
            .clamp(*RTT_RANGE.start(), *RTT_RANGE.end());
        peer.round_trips.rotate_left(1);
        peer.round_trips[MEDIAN_SAMPLES - 1] = rtt;

        let other = peer.coordinate;
        let rtt = median(peer.round_trips);
        self.own.apply_force(&other, rtt, rng);

        self.samples[self.next_sample] = (rtt - self.own.raw_distance(&other)).clamp(-rtt, rtt);
        self.next_sample = (self.next_sample + 1) % ADJUSTMENT_SAMPLES;
        self.own.adjustment = self.samples.iter().sum::<i64>() / (2 * ADJUSTMENT_SAMPLES as i64);

        self.own.apply_gravity();
    }
}

/// Returns the median of the non-zero values. If there are two, returns the lower one.
fn median(mut values: [i64; MEDIAN_SAMPLES]) -> i64 {
    values.sort_unstable();
    let unknown = values.iter().take_while(|&&value| value == 0).count();
    values[unknown + (MEDIAN_SAMPLES - 1 - unknown) / 2]
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const MS: i64 = 1_000_000;

    fn at(position: [i64; DIMENSIONS], height: i64, error: i64) -> Coordinate {
        Coordinate { position, height, adjustment: 0, error }
    }

    #[test]
    fn hand_worked_distances() {
        let here = at([0, 0, 0, 0], MS, FIXED_POINT_ONE);
        let there = at([3 * MS, 0, -4 * MS, 0], 2 * MS, FIXED_POINT_ONE);
        assert_eq!(
            here.distance_to(&there),
            Duration::from_millis(8),
            "5 apart, 1 and 2 high"
        );

        let adjusted = Coordinate { adjustment: -3 * MS, ..there };
        assert_eq!(here.distance_to(&adjusted), Duration::from_millis(5));

        let absurd = Coordinate { adjustment: -9 * MS, ..there };
        assert_eq!(
            here.distance_to(&absurd),
            Duration::from_millis(8),
            "no round trip is negative"
        );
    }

    #[test]
    fn a_hand_worked_pull() {
        // Distance 8, round trip 16, equal errors: w = ½, f = 8/8 = 1 ms, s = ½, e = ⅛·½ + ⅞·1 = 15/16.
        let mut node = at([3 * MS, 0, -4 * MS, 0], 2 * MS, FIXED_POINT_ONE);
        node.apply_force(&at([0; 4], MS, FIXED_POINT_ONE), 16 * MS, &mut Rng::new(1));

        assert_eq!(node.error, FIXED_POINT_ONE * 15 / 16);
        assert_eq!(node.position, [3 * MS + MS * 3 / 8, 0, -4 * MS - MS / 2, 0]);
        assert_eq!(
            node.height,
            2 * MS + MS * 3 / 8,
            "the three parts of the step sum up to it"
        );
    }

    #[test]
    fn the_median_leaves_out_unknown_values() {
        assert_eq!([[0, 0, 5], [0, 5, 3], [7, 1, 5], [9, 9, 1]].map(median), [5, 3, 5, 9]);
    }

    #[test]
    fn a_lie_moves_a_node_by_a_bounded_step_and_nothing_overflows() {
        let mut rng = Rng::new(2);
        let extremes = [-POSITION_MAX, 0, POSITION_MAX];
        for x in extremes {
            for y in extremes {
                for (height, adjustment) in [
                    (0, -POSITION_MAX),
                    (POSITION_MAX, POSITION_MAX),
                    (0, POSITION_MAX),
                    (POSITION_MAX, -POSITION_MAX),
                ] {
                    for rtt in [0, 1, 1_000_000, u64::MAX] {
                        let lie = Coordinate {
                            position: [x, y, x, y],
                            height,
                            adjustment,
                            error: 1 << 10,
                        };
                        let mut node = Coordinates::<u16>::new(4);
                        node.own.position = [y, -x, 0, 1];
                        let before = node.own;

                        node.on_received(1, lie);
                        node.on_round_trip(&1, Duration::from_nanos(rtt), &mut rng);

                        let origin_distance_us = magnitude(before.position) / 1_000;
                        let moved = magnitude(before.vector_from(&node.own));
                        assert!(
                            moved <= STEP_MAX + origin_distance_us * origin_distance_us / GRAVITY_DIVISOR + 4,
                            "{moved} by {lie:?}"
                        );
                        assert!((node.own.height - before.height).abs() <= STEP_MAX);
                        assert!(node.own.adjustment.abs() <= *RTT_RANGE.end() / 40 && node.own.error <= ERROR_MAX);
                    }
                }
            }
        }
    }

    #[test]
    fn honest_nodes_find_their_places_among_a_tenth_of_liars() {
        // Thirty nodes are on a ring of 100 ms diameter. Three of them lie: they report extreme coordinates that flip
        // with each probe, and claim a very small error.
        let mut rng = Rng::new(3);
        let mut nodes = [const { Coordinates::<u16>::new(32) }; 30].to_vec();
        let round_trip = |a: usize, b: usize| {
            let steps = a.abs_diff(b).min(30 - a.abs_diff(b));
            Duration::from_micros(5_000 + 6_000 * steps as u64)
        };

        for probe in 0..200_usize {
            for a in 3..30 {
                let b = (a + 1 + rng.below(29) as usize) % 30;
                let reported = if b < 3 {
                    let far = if probe % 2 == 0 { POSITION_MAX } else { -POSITION_MAX };
                    Coordinate {
                        position: [far, -far, far, 0],
                        height: POSITION_MAX,
                        adjustment: far,
                        error: 1 << 10,
                    }
                } else {
                    nodes[b].own
                };
                nodes[a].on_received(b as u16, reported);
                nodes[a].on_round_trip(&(b as u16), round_trip(a, b), &mut rng);
            }
        }

        let mut errors: Vec<f64> = Vec::new();
        for a in 3..30 {
            for b in a + 1..30 {
                let estimated = nodes[a].own.distance_to(&nodes[b].own);
                let real = round_trip(a, b);
                errors.push((estimated.as_secs_f64() / real.as_secs_f64() - 1.0).abs());
            }
        }

        errors.sort_by(f64::total_cmp);
        std::println!("median relative error among liars: {:.2}", errors[errors.len() / 2]);
        assert!(errors[errors.len() / 2] < 0.5, "{}", errors[errors.len() / 2]);
    }

    #[test]
    fn no_more_members_are_remembered_than_allowed() {
        let mut node = Coordinates::<u16>::new(2);
        assert!(!node.on_received(1, Coordinate::ORIGIN) && !node.on_received(2, Coordinate::ORIGIN));
        assert!(!node.on_received(1, Coordinate::ORIGIN) && node.on_received(3, Coordinate::ORIGIN));
        assert_eq!(
            (node.get(&1), node.peers.len(), node.insertion_order.len()),
            (None, 2, 2)
        );
    }
}
