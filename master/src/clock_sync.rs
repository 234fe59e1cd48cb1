//! Estimates the offset of a node's clock from the master's clock, after Cristian (1989) and NTP, so that timestamps
//! from several machines can be compared.
//!
//! The remote clock is read at some time within the round trip of a request. The middle of the round trip is therefore
//! the best estimate, and half of the round trip bounds the error. The shortest of several round trips gives the
//! tightest bound.
//!
//! Nodes that run on the master's kernel need no estimate, because they read the same clock.

use gossip_records::clock;

/// The number of round trips that are measured for one estimate.
pub(crate) const EXCHANGES: usize = 10;

/// One round trip that reads the remote clock. All times are in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Exchange {
    /// The local clock when the request was sent.
    pub sent_ns: u64,
    /// The remote clock when the request was read.
    pub remote_ns: u64,
    /// The local clock when the response was read.
    pub received_ns: u64,
}

/// The offset of a remote clock, with a bound on its error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Offset {
    /// The value to add to a remote timestamp to get the local time, in nanoseconds.
    pub offset_ns: i64,
    /// The bound on the error, in nanoseconds.
    pub error_ns: u64,
}

/// Returns true if a node with this `boot_id` reads the same clock as the master.
#[must_use]
pub(crate) fn same_clock(boot_id: &str) -> bool {
    !boot_id.is_empty() && boot_id == clock::boot_id()
}

/// Returns the estimate from the exchange with the shortest round trip. An exchange whose response is older than its
/// request is invalid. Returns `None` if no exchange is valid, or if the offset is too large for an `i64`.
#[must_use]
pub(crate) fn estimate(exchanges: &[Exchange]) -> Option<Offset> {
    let best = exchanges
        .iter()
        .filter(|exchange| exchange.received_ns >= exchange.sent_ns)
        .min_by_key(|exchange| exchange.received_ns - exchange.sent_ns)?;
    let round_trip = best.received_ns - best.sent_ns;
    let middle = i128::from(best.sent_ns) + i128::from(round_trip / 2);
    let offset = middle - i128::from(best.remote_ns);

    // Only an offset of centuries overflows, and that means that a clock is broken.
    let offset_ns = i64::try_from(offset).ok()?;
    Some(Offset { offset_ns, error_ns: round_trip.div_ceil(2) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_round_trip_decides() {
        let exchanges = [
            Exchange {
                sent_ns: 1_000,
                remote_ns: 51_900,
                received_ns: 2_000,
            },
            // The remote clock is 50,000 ns ahead. The request takes 40 ns, and the response 60 ns.
            Exchange {
                sent_ns: 3_000,
                remote_ns: 53_040,
                received_ns: 3_100,
            },
            Exchange {
                sent_ns: 5_000,
                remote_ns: 55_001,
                received_ns: 6_000,
            },
        ];
        assert_eq!(estimate(&exchanges), Some(Offset { offset_ns: -49_990, error_ns: 50 }));
    }

    #[test]
    fn the_true_offset_lies_within_the_bound_whatever_the_asymmetry() {
        for request_ns in [0, 1, 50, 99, 100] {
            for skew in [-7_000_i64, 0, 7_001] {
                let remote = (1_000_000 + request_ns) as i64 + skew;
                let exchange = Exchange {
                    sent_ns: 1_000_000,
                    remote_ns: remote as u64,
                    received_ns: 1_000_100,
                };
                let offset = estimate(&[exchange]).expect("the exchange is valid");
                assert!(
                    (offset.offset_ns + skew).unsigned_abs() <= offset.error_ns,
                    "{request_ns} {skew} {offset:?}"
                );
            }
        }
    }

    #[test]
    fn an_answer_before_its_question_counts_for_nothing() {
        assert_eq!(
            estimate(&[Exchange { sent_ns: 10, remote_ns: 10, received_ns: 9 }]),
            None
        );
        assert_eq!(estimate(&[]), None);
    }

    #[test]
    fn only_a_told_and_equal_boot_id_means_the_same_clock() {
        assert!(same_clock(&clock::boot_id()) || clock::boot_id().is_empty());
        assert!(!same_clock(""));
        assert!(!same_clock("00000000-0000-0000-0000-000000000000"));
    }
}
