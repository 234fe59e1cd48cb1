//! Simulates rounds with a fixed gossip interval and random phases, as in a real cluster, whose nodes do not start
//! together.
//!
//! Every node makes its calls once per gossip interval T_g, at its own *phase*: a moment within the interval that is
//! drawn uniformly and then stays constant. A request takes the one-way latency L and carries the events of the caller.
//! An answer takes L again and carries the events that the caller lacks. Each datagram is lost with probability p. The
//! model also has the other ways in which an event spreads, with all numbers taken from the experiment's plan:
//!
//! - Each node sends an event λ·⌈log10(N + 1)⌉ times, or for λ rounds if the fan-out varies (SWIM §4.1). λ is the
//!   retransmit multiplier. A node has *news* while it still sends an event.
//! - Probes carry events. A probe is one more call to a random member per protocol period. It is repeated until it is
//!   answered, at shorter intervals if a round trip to that member has been measured.
//! - With eager forwarding a node sends a new event at once, to as many members as it calls in a round.
//! - Anti-entropy: a node that receives a digest different from its own exchanges everything with the sender. It does
//!   so at most once per `sync_interval` while it has news, and once per gossip interval if it has none or the last
//!   exchange was not answered. The datagrams that find the difference carry events, as probes do. If those events
//!   already remove the difference, the exchange is not answered.
//!
//! The model leaves out the indirect probes that follow a late answer, processing time, the length of datagrams, and
//! members that join or leave.
//!
//! The events of one cluster share its nodes' phases and calls. [`Model::cluster`] therefore simulates several events
//! in one cluster, so that a statistic of a real cluster can be compared with the same statistic of simulated ones.

mod cluster;

use gossip_core::protocol::Fanout;
use netem::spec::{Delay, Distribution};
use rand_core::Rng;
use rand_distr::Distribution as _;

use crate::stats::unit;

/// A gossip strategy, which determines when a node sends an event, and in which direction a call carries it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum How {
    /// Nodes with news send it in calls.
    Push,
    /// All nodes call in every round, and the answers carry the news.
    Pull,
    /// Calls and answers carry the news.
    PushPull,
    /// A node forwards an event as soon as it receives it. Rounds of push-pull follow.
    Eager,
}

impl How {
    /// Returns the name of the strategy, as reports show it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Push => "push",
            Self::Pull => "pull",
            Self::PushPull => "push-pull",
            Self::Eager => "eager forwarding",
        }
    }
}

/// The parameters of a modelled cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Model {
    /// The gossip interval T_g, in milliseconds.
    pub interval_ms: f64,
    /// The strategy.
    pub how: How,
    /// Calls per node and interval.
    pub fanout: Fanout,
    /// True if nodes without news call as well.
    pub idle_calls: bool,
    /// The retransmit multiplier λ. With `None`, nodes send an event until all are informed.
    pub multiplier: Option<u32>,
    /// True if events are also carried by probes, by the first datagram of an anti-entropy exchange, and by the answers
    /// to both.
    pub probes_carry: bool,
    /// The maximum number of datagrams per interval that a node sends for eager forwarding.
    pub forwards_max: u32,
    /// The probability p that a datagram is lost.
    pub loss: f64,
    /// One-way latency. `None` means 0.
    pub delay: Option<Delay>,
    /// The timing of the probes, or `None` if there are no probes.
    pub probes: Option<Probes>,
    /// The minimum time between the anti-entropy exchanges of a node that has news, in milliseconds. `None` if there is
    /// no anti-entropy.
    pub sync_ms: Option<f64>,
}

/// The timing of the failure detector's probes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Probes {
    /// SWIM's protocol period, milliseconds. Every node probes one member in each.
    pub period_ms: f64,
    /// Time between two Pings to a member that does not answer, milliseconds.
    pub retry_ms: f64,
    /// If the round trip to a member has been measured, the next Ping follows after that round trip plus this margin,
    /// in milliseconds.
    pub margin_ms: f64,
}

impl Model {
    /// Returns a model of push-pull with a fixed fan-out and nothing else: no limit on retransmissions, no probes, no
    /// anti-entropy, no loss and no latency.
    #[must_use]
    pub fn plain(interval_ms: f64, fanout: u8) -> Self {
        Self {
            interval_ms,
            how: How::PushPull,
            fanout: Fanout::Fixed(fanout),
            idle_calls: true,
            multiplier: None,
            probes_carry: true,
            forwards_max: 64,
            loss: 0.0,
            delay: None,
            probes: None,
            sync_ms: None,
        }
    }

    /// Returns the mean one-way latency, milliseconds.
    #[must_use]
    pub(crate) fn latency_ms(&self) -> f64 {
        self.delay.map_or(0.0, |delay| delay.mean.get().as_secs_f64() * 1e3)
    }

    /// Returns the time in which the number of informed nodes doubles while it is small, in milliseconds and without
    /// probes. That time is T_g·ln 2 / x, where x is the rate from [`growth`]. Returns `None` if that rate does not
    /// exist, and for every strategy but push-pull with idle calls and a fixed fan-out.
    #[must_use]
    pub(crate) fn doubling_ms(&self) -> Option<f64> {
        let (How::PushPull, true, Fanout::Fixed(fanout)) = (self.how, self.idle_calls, self.fanout) else {
            return None;
        };

        let x = growth(fanout.into(), self.loss, self.latency_ms() / self.interval_ms)?;
        Some(self.interval_ms * std::f64::consts::LN_2 / x)
    }

    /// Simulates one event that starts at node 0. `calls` has the calls per round of each node. Returns the sorted
    /// times at which the nodes receive the event, in milliseconds after its start. There are fewer times than nodes if
    /// the event has not reached all of them after 200 intervals.
    pub fn spread(&self, calls: &[u32], rng: &mut impl Rng) -> Vec<f64> {
        // The event can start at time 0 without a warm-up, because uniform phases are the same as rounds that are
        // already running.
        self.cluster(calls, &[(0.0, 0)], rng)
            .pop()
            .expect("one event, one curve")
    }

    /// Simulates events in one cluster. Each start is a time (milliseconds) and a node. Returns for each event the
    /// times at which the nodes receive it, milliseconds after its start, sorted.
    pub fn cluster(&self, calls: &[u32], starts: &[(f64, usize)], rng: &mut impl Rng) -> Vec<Vec<f64>> {
        cluster::simulate(*self, calls, starts, rng)
    }

    /// Draws the one-way latency of a datagram, in milliseconds.
    fn draw_latency(&self, rng: &mut impl Rng) -> f64 {
        let Some(delay) = self.delay else { return 0.0 };
        let mean = delay.mean.get().as_secs_f64() * 1e3;
        let jitter = delay.jitter.get().as_secs_f64() * 1e3;
        match delay.distribution {
            Distribution::Fixed => mean,
            Distribution::Uniform => mean + jitter * (2.0 * unit(rng) - 1.0),
            Distribution::Normal => {
                let z: f64 = rand_distr::StandardNormal.sample(rng);
                (mean + jitter * z).max(0.0)
            }
        }
    }
}

/// Returns the growth rate x of the informed nodes, I(t) ~ e^(x·t/T_g), while they are few. It is the x for which
/// the spectral radius of
///
/// ```text
/// | P·a·e^(−xℓ)   Q·a·e^(−xℓ) |      a = 1/x, b = 1/(e^x − 1),
/// | P·b·e^(xℓ)    Q·a·e^(−xℓ) |      P = k(1−p), Q = k(1−p)², ℓ = L/T_g
/// ```
///
/// is 1. Here k is `fanout`, p is `loss` and ℓ is `latency`, as a share of the gossip interval. The matrix
/// distinguishes two kinds of node. The first kind was informed by a push, at a random time in its interval, and the
/// second by a pull, just after its own call.
///
/// Returns `None` for ℓ ≥ ½, where an answer comes after the next call, for p = 1, and for k = 0.
#[must_use]
pub(crate) fn growth(fanout: u32, loss: f64, latency: f64) -> Option<f64> {
    if !(0.0..0.5).contains(&latency) || !(0.0..1.0).contains(&loss) || fanout == 0 {
        return None;
    }

    let push = f64::from(fanout) * (1.0 - loss);
    let pull = push * (1.0 - loss);
    let radius = |x: f64| {
        let (a, b) = (1.0 / x, 1.0 / x.exp_m1());
        let late = (-x * latency).exp();
        let early = (x * latency).exp();
        let m11 = push * a * late;
        let m12 = pull * a * late;
        let m21 = push * b * early;
        let m22 = pull * a * late;
        let trace = m11 + m22;
        let det = m11 * m22 - m12 * m21;
        f64::midpoint(trace, (trace * trace - 4.0 * det).max(0.0).sqrt())
    };

    // The radius falls as x grows, so bisection finds the point at which it is 1.
    let mut low = 1e-9;
    let mut high = 1e3;
    for _ in 0..200 {
        let middle = f64::midpoint(low, high);
        if radius(middle) > 1.0 {
            low = middle;
        } else {
            high = middle;
        }
    }
    Some(f64::midpoint(low, high))
}

#[cfg(test)]
mod tests {
    use hearsay_testing::size;
    use netem::spec::{Direction, Span};

    use super::*;
    use crate::stats::{median, rng};

    /// Returns probes with the given period, whose Ping is not repeated within a period.
    fn probes_every(period_ms: f64) -> Probes {
        Probes {
            period_ms,
            retry_ms: period_ms,
            margin_ms: period_ms,
        }
    }

    #[test]
    fn the_growth_rate_is_the_known_one() {
        // By hand for k = 1, ℓ = p = 0: (1/x)·(1 + √(x/(eˣ − 1))) = 1 at x ≈ 1.63.
        let x = growth(1, 0.0, 0.0).expect("a rate");
        assert!((x - 1.63).abs() < 0.005, "{x}");
        assert!((1.0 / x * (1.0 + (x / x.exp_m1()).sqrt()) - 1.0).abs() < 1e-9);

        // The last value of each row is the gossip intervals per decade of N. These reference values come from an
        // independent simulation and equation.
        for (fanout, loss, latency, decade) in [(1, 0.0, 0.25, 1.660), (1, 0.05, 0.05, 1.563), (3, 0.0, 0.05, 0.657)] {
            let x = growth(fanout, loss, latency).expect("a rate");
            let got = std::f64::consts::LN_10 / x;
            assert!(
                (got - decade).abs() < 0.002,
                "k={fanout} p={loss} l={latency}: {got} T_g per decade, not {decade}"
            );
        }
    }

    #[test]
    fn no_rate_where_the_equation_does_not_hold() {
        assert_eq!(growth(1, 0.0, 0.5), None);
        assert_eq!(growth(1, 1.0, 0.0), None);
        assert_eq!(growth(0, 0.0, 0.0), None);
    }

    /// From N to 10·N the median time must grow as the growth equation predicts: by 1.41 T_g at k = 1. The end of the
    /// spread adds terms that change by about 0.3 T_g between these sizes, so the test uses the time to half of the
    /// nodes, which does not include them.
    #[test]
    fn the_simulated_spread_grows_at_the_rate_of_the_equation() {
        // A quarter of the runs doubles the standard error, so the short test has twice the tolerance.
        let (runs, tolerance) = size((50, 0.24), (200, 0.12));
        let model = Model::plain(100.0, 1);
        let median_t50 = |nodes: usize| {
            let mut rng = rng(5, &format!("phases/{nodes}"));
            let times: Vec<f64> = (0..runs)
                .map(|_| model.spread(&vec![1; nodes], &mut rng)[nodes / 2 - 1])
                .collect();
            median(&times).expect("runs")
        };

        let decade = (median_t50(2000) - median_t50(200)) / 100.0;
        assert!((decade - 1.41).abs() < tolerance, "{decade} T_g per decade");
    }

    #[test]
    fn everybody_learns_despite_loss_and_later_with_it() {
        let mut model = Model::plain(100.0, 1);
        let median_t100 = |model: &Model| {
            let mut rng = rng(6, "loss");
            let last_times: Vec<f64> = (0..100)
                .map(|_| {
                    let times = model.spread(&[1; 64], &mut rng);
                    assert_eq!(times.len(), 64);
                    times[63]
                })
                .collect();
            median(&last_times).expect("runs")
        };

        let without = median_t100(&model);
        model.loss = 0.3;
        assert!(median_t100(&model) > without * 1.2);
    }

    /// Probes as frequent as rounds double the calls, at phases of their own, so the event spreads faster than without
    /// them. Probes that hardly ever happen change nothing.
    #[test]
    fn probes_help_as_much_as_they_are_frequent() {
        let median_t50 = |period_ms: Option<f64>| {
            let model = Model {
                probes: period_ms.map(probes_every),
                ..Model::plain(100.0, 1)
            };
            let mut rng = rng(9, "probes");
            let times: Vec<f64> = (0..200).map(|_| model.spread(&[1; 64], &mut rng)[31]).collect();
            median(&times).expect("runs")
        };

        let none = median_t50(None);
        let rare = median_t50(Some(1e6));
        let often = median_t50(Some(100.0));
        assert!((rare / none - 1.0).abs() < 0.1, "{none} {rare}");
        assert!((0.4..0.65).contains(&(often / none)), "{none} {often}");
    }

    #[test]
    fn a_node_cannot_learn_before_one_latency_has_passed() {
        let delay = Delay {
            mean: Span::from_millis(20),
            jitter: Span::default(),
            distribution: Distribution::Fixed,
            direction: Direction::Out,
        };
        let model = Model { delay: Some(delay), ..Model::plain(100.0, 3) };

        let times = model.spread(&[3; 32], &mut rng(8, "delay"));
        assert_eq!(times[0], 0.0);
        assert!(times[1] >= 20.0, "{}", times[1]);
    }

    /// Every node sends the event once, to one other node. The event thus follows the path of a random mapping without
    /// fixed points, which ends where it meets itself. With k nodes on the path, the next node is new with probability
    /// (N − k)/(N − 1), so the mean length is Σ_k Π_{j ≤ k} (N − j)/(N − 1).
    #[test]
    fn a_node_tells_an_event_as_often_as_the_limit_says() {
        let model = Model {
            how: How::Push,
            multiplier: Some(1),
            ..Model::plain(100.0, 1)
        };
        let mut rng = rng(11, "limit");
        // N has one digit, so λ·⌈log10(N + 1)⌉ is 1.
        let runs = size(1_000, 4_000);
        let informed: Vec<f64> = (0..runs)
            .map(|_| model.spread(&[1; 9], &mut rng).len() as f64)
            .collect();

        let mut mean = 0.0;
        let mut product = 1.0;
        for k in 0..9 {
            mean += product;
            product *= (9.0 - f64::from(k + 1)) / 8.0;
        }

        let (got, sd) = crate::stats::mean_sd(&informed).expect("runs");
        assert!((got - mean).abs() < 4.0 * sd / f64::from(runs).sqrt(), "{got} {mean}");
    }

    #[test]
    fn anti_entropy_finds_whom_the_telling_missed() {
        let model = Model {
            how: How::Push,
            multiplier: Some(1),
            probes: Some(probes_every(500.0)),
            ..Model::plain(100.0, 1)
        };
        let mut rng = rng(12, "sync");
        let mut complete_spreads =
            |model: &Model| (0..50).filter(|_| model.spread(&[1; 32], &mut rng).len() == 32).count();

        assert!(complete_spreads(&model) < 50);
        assert_eq!(complete_spreads(&Model { sync_ms: Some(1_000.0), ..model }), 50);
    }

    /// Two nodes start an event each. The first to call sends its own event. The other one sees the difference and
    /// opens an exchange, which carries its event back at once. So both are informed after the lesser of two
    /// uniform times.
    #[test]
    fn what_opens_an_exchange_tells_at_once() {
        let model = Model {
            how: How::Push,
            sync_ms: Some(1e6),
            ..Model::plain(100.0, 1)
        };
        let mut rng = rng(17, "open");
        let mut time_to_both = || {
            let curves = model.cluster(&[1, 1], &[(0.0, 0), (0.0, 1)], &mut rng);
            assert_eq!(curves[0], curves[1]);
            curves[0][1]
        };

        let times: Vec<f64> = (0..2_000).map(|_| time_to_both()).collect();
        let (mean, _) = crate::stats::mean_sd(&times).expect("runs");
        // Four standard errors: 4·23.6/√2000.
        assert!((mean - 100.0 / 3.0).abs() < 2.2, "{mean}");
    }

    /// One of two nodes has an event, and only probes carry it. Without loss, the event arrives with the first of two
    /// probes, each at a uniform time in a period of 1 s. With a loss of p = ½, Pings that are 10 ms apart delay it by
    /// a few times 10 ms, not by a few periods.
    #[test]
    fn a_ping_is_repeated_until_it_is_answered() {
        let mean_time = |loss, retry_ms| {
            let probes = Probes { period_ms: 1e3, retry_ms, margin_ms: retry_ms };
            let model = Model {
                how: How::Push,
                probes: Some(probes),
                loss,
                ..Model::plain(1e6, 1)
            };
            let mut rng = rng(18, "retry");
            let times: Vec<f64> = (0..2_000).map(|_| model.spread(&[1, 1], &mut rng)[1]).collect();
            crate::stats::mean_sd(&times).expect("runs").0
        };

        let lossless = mean_time(0.0, 10.0);
        let repeated = mean_time(0.5, 10.0);
        let single = mean_time(0.5, 1e4);
        // Four standard errors: 4·236/√2000.
        assert!((lossless - 1e3 / 3.0).abs() < 21.0, "{lossless}");
        assert!(
            repeated - lossless < 60.0 && single - lossless > 200.0,
            "{lossless} {repeated} {single}"
        );
    }

    /// Forwarding alone reaches the share r that solves 1 − r = e^(−k·r): 0.980 for k = 4, and 0.941 for k = 4 with
    /// a quarter lost (k = 3).
    #[test]
    fn forwarding_reaches_the_share_of_a_branching_process_at_once() {
        for (loss, share) in [(0.0, 0.980), (0.25, 0.941)] {
            let model = Model {
                how: How::Eager,
                loss,
                idle_calls: false,
                ..Model::plain(1e6, 4)
            };
            let mut rng = rng(13, "eager");
            let at_once = |times: Vec<f64>| times.partition_point(|time| *time <= 1.0) as f64 / 500.0;
            let shares: Vec<f64> = (0..60).map(|_| at_once(model.spread(&[4; 500], &mut rng))).collect();

            // The median is used because some events end at their origin, where all k datagrams are lost (0.4 % at
            // a loss of one quarter).
            let got = median(&shares).expect("runs");
            assert!((got - share).abs() < 0.01, "{loss}: {got}");
        }
    }

    #[test]
    fn events_that_start_together_ride_together() {
        let model = Model { loss: 0.2, ..Model::plain(100.0, 1) };
        let starts = [(30.0, 3), (30.0, 3), (250.0, 5)];
        let curves = model.cluster(&[1; 40], &starts, &mut rng(14, "together"));

        assert_eq!(curves[0], curves[1]);
        assert!(curves.iter().all(|curve| curve.len() == 40 && curve[0] == 0.0));
        assert_ne!(curves[0], curves[2]);
    }

    /// With pull, only answers carry events. With two nodes, the event therefore waits for the next call of the
    /// uninformed node, whose time is uniform within an interval.
    #[test]
    fn pull_waits_for_the_call_of_who_does_not_know() {
        let model = Model { how: How::Pull, ..Model::plain(100.0, 1) };
        let mut rng = rng(15, "pull");
        let waits: Vec<f64> = (0..2_000).map(|_| model.spread(&[1, 1], &mut rng)[1]).collect();

        assert!(waits.iter().all(|wait| (0.0..100.0).contains(wait)));
        let (mean, _) = crate::stats::mean_sd(&waits).expect("runs");
        // Four standard errors: 4·28.9/√2000.
        assert!((mean - 50.0).abs() < 2.6, "{mean}");
    }

    /// Probes that carry no events can only open anti-entropy exchanges, and this model has none.
    #[test]
    fn probes_that_carry_nothing_change_nothing() {
        let median_t50 = |model: &Model| {
            let mut rng = rng(16, "carry");
            let times: Vec<f64> = (0..400).map(|_| model.spread(&[1; 64], &mut rng)[31]).collect();
            median(&times).expect("runs")
        };

        let none = median_t50(&Model::plain(100.0, 1));
        let silent = median_t50(&Model {
            probes: Some(probes_every(100.0)),
            probes_carry: false,
            ..Model::plain(100.0, 1)
        });
        assert!((silent / none - 1.0).abs() < 0.05, "{none} {silent}");
    }
}
