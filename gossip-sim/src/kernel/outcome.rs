//! The result of one run of the round kernel: how many nodes were informed at what time, and how many datagrams were
//! sent.

/// The times at which given shares of the nodes were informed, in rounds after the start.
///
/// The times are whole numbers, except with Poisson clocks, whose unit is the mean time between two calls of a node.
/// `None` means that the share was not reached within [`ROUNDS_MAX`] rounds, or that the strategy stopped sending
/// before it was.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Reached {
    /// The time at which 50 % were informed.
    pub half: Option<f64>,
    /// The time at which 90 % were informed.
    pub ninety: Option<f64>,
    /// The time at which 99 % were informed.
    pub ninety_nine: Option<f64>,
    /// The time at which all nodes were informed.
    pub all: Option<f64>,
}

/// The number of rounds after which a run is abandoned. A run that ends at all needs far fewer.
pub const ROUNDS_MAX: u32 = 100_000;

impl Reached {
    /// Records that `informed` of `nodes` nodes know the rumor at `time`. The times of successive calls must not
    /// decrease.
    pub(crate) fn record(&mut self, time: f64, informed: u64, nodes: u64) {
        let is_reached = |percent: u128| u128::from(informed) * 100 >= u128::from(nodes) * percent;
        for (slot, percent) in [
            (&mut self.half, 50),
            (&mut self.ninety, 90),
            (&mut self.ninety_nine, 99),
            (&mut self.all, 100),
        ] {
            if slot.is_none() && is_reached(percent) {
                *slot = Some(time);
            }
        }
    }
}

/// The datagrams of a run, up to and including the round in which the last node was informed. For the median counter,
/// the count continues until all nodes are silent. Lost datagrams count too, because they were sent.
///
/// An informed node's call carries the rumor. An uninformed node's call is a request, which the receiver answers only
/// if it has something to tell. A call between two uninformed nodes therefore costs one datagram, not two.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams that carry the rumor: pushes and answers.
    pub rumor: u128,
    /// All datagrams: pushes, requests, answers, acknowledgements.
    pub datagrams: u128,
    /// The most datagrams that one node sent of its own accord in one round. Answers are counted in
    /// [`Traffic::answers_max`].
    pub out_max: u64,
    /// The most answers that one node sent in one round, or `None` if they were not counted.
    pub answers_max: Option<u64>,
    /// The most datagrams that arrived at one node in one round, including answers, or `None` if they were not counted.
    pub in_max: Option<u64>,
}

impl Traffic {
    /// Adds the traffic of another part of the run. It takes only sums and maxima, so the order of the parts does not
    /// matter.
    pub(crate) fn add(&mut self, other: Self) {
        self.rumor += other.rumor;
        self.datagrams += other.datagrams;
        self.out_max = self.out_max.max(other.out_max);
        self.answers_max = self.answers_max.max(other.answers_max);
        self.in_max = self.in_max.max(other.in_max);
    }
}

/// The result of one run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Outcome {
    /// The times at which given shares of the nodes were informed.
    pub reached: Reached,
    /// The number of informed nodes after each round. The first entry is the start. It is empty for Poisson clocks,
    /// which have no rounds.
    pub curve: Vec<u64>,
    /// The datagrams that were sent.
    pub traffic: Traffic,
}

impl Outcome {
    /// Records the number of informed nodes after a round.
    pub(crate) fn record_round(&mut self, time: f64, informed: u64, nodes: u64) {
        self.curve.push(informed);
        self.reached.record(time, informed, nodes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_reached_in_the_first_round_that_has_enough_nodes() {
        let mut reached = Reached::default();
        for (round, informed) in [1, 49, 50, 89, 99, 99, 100].into_iter().enumerate() {
            reached.record(round as f64, informed, 100);
        }
        assert_eq!(
            reached,
            Reached {
                half: Some(2.0),
                ninety: Some(4.0),
                ninety_nine: Some(4.0),
                all: Some(6.0)
            }
        );
    }

    #[test]
    fn shares_are_whole_nodes_even_where_floats_would_round() {
        let mut reached = Reached::default();
        let nodes = 1_000_000_000_000_000_000;
        reached.record(1.0, nodes - 1, nodes);
        assert_eq!((reached.ninety_nine, reached.all), (Some(1.0), None));
    }
}
