//! Bounds the traffic of events, and the time until all nodes have them.
//!
//! The clusters have the preset `lan`, IPv4 addresses, and the latencies of `experiments/gate.toml`. Events have 64
//! bytes. Traffic is the UDP payload that a node sends, including the datagrams that the network then loses.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use gossip_core::wire::{self, Message};
use gossip_core::{Config, Event, EventId, Fanout};
use gossip_sim::{Cluster, Fate, Latency, NodeId, Observer};

use crate::preloaded_cluster;

const MS: fn(u64) -> Duration = Duration::from_millis;

/// The sequence numbers of the pings to a node's successor, as `docs/dev/wire.md` states them.
const SUCCESSOR_SEQUENCES: Range<u32> = 16_384..24_576;

const LOSS_RATES: [f64; 4] = [0.0, 0.1, 0.25, 0.5];

/// The conditions of a measurement.
#[derive(Debug, Clone, Copy)]
struct Workload {
    nodes: NodeId,
    /// The share of datagrams that is lost, from the first event on.
    loss: f64,
    clusters: u64,
    events_per_cluster: u32,
    event_interval: Duration,
    /// True if a node crashes just before the first event, so that the ring has a gap of which nobody knows.
    has_crash: bool,
}

impl Workload {
    /// Returns a workload of 40 events in each cluster, two a second.
    fn new(nodes: NodeId, loss: f64, clusters: u64) -> Self {
        Self {
            nodes,
            loss,
            clusters,
            events_per_cluster: 40,
            event_interval: MS(500),
            has_crash: false,
        }
    }
}

/// Records the deliveries of events, and the traffic by its cause.
#[derive(Debug, Default)]
struct CostObserver {
    /// The number of deliveries of each event, and the time of the last one.
    deliveries: BTreeMap<EventId<SocketAddr>, (NodeId, Duration)>,
    bytes_by_cause: BTreeMap<&'static str, u64>,
}

impl Observer<SocketAddr> for CostObserver {
    fn on_event(&mut self, now: Duration, _node: NodeId, event: &Event<SocketAddr>) {
        if let Event::UserEvent { id, .. } = event {
            let (count, last_at) = self.deliveries.entry(*id).or_default();
            *count += 1;
            *last_at = now;
        }
    }

    fn on_sent(&mut self, _now: Duration, _from: NodeId, _to: SocketAddr, bytes: &[u8], _fate: Fate) {
        let datagram = wire::decode::<SocketAddr>(bytes, Config::lan().cluster).unwrap();
        let cause = match datagram.message {
            // The forward that goes to the successor in a `Ping` counts under "successor".
            Message::Gossip { answer: false } => "forwards",
            Message::Gossip { answer: true } | Message::Answer => "rounds",
            Message::Ping { seq } | Message::Ack { seq } if SUCCESSOR_SEQUENCES.contains(&seq) => "successor",
            Message::Ping { .. } | Message::Ack { .. } | Message::PingReq { .. } | Message::Nack { .. } => "probes",
            _ => "repairs",
        };
        *self.bytes_by_cause.entry(cause).or_default() += bytes.len() as u64;
    }
}

/// The result of a measurement. Traffic is per node and second.
#[derive(Debug, Default)]
struct EventCost {
    datagrams: f64,
    bytes_by_cause: BTreeMap<&'static str, f64>,
    /// For each event, the time until all nodes had it, in ascending order.
    times: Vec<Duration>,
}

impl EventCost {
    fn bytes(&self) -> f64 {
        self.bytes_by_cause.values().sum()
    }

    /// Returns the milliseconds within which this share of the events reached all nodes.
    fn percentile_ms(&self, percent: f64) -> f64 {
        let rank = (self.times.len() as f64 * percent / 100.0).ceil() as usize;
        self.times[rank - 1].as_secs_f64() * 1e3
    }
}

impl fmt::Display for EventCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.0} B/s in {:.1} datagrams;", self.bytes(), self.datagrams)?;
        for percent in [50.0, 90.0, 99.0, 99.9, 100.0] {
            write!(f, " p{percent} {:.2}", self.percentile_ms(percent))?;
        }
        write!(f, " ms; {:.0?}", self.bytes_by_cause)
    }
}

fn start_cluster(seed: u64, workload: &Workload) -> Cluster<SocketAddr, CostObserver> {
    let mut cluster = Cluster::with_members(seed, &Config::lan(), workload.nodes, CostObserver::default());
    cluster.set_latency(Latency::Lognormal {
        floor: Duration::from_micros(100),
        median: Duration::from_micros(300),
        sigma: 0.6,
    });
    cluster.run_for(MS(2_000));

    cluster.set_loss(workload.loss);
    if workload.has_crash {
        cluster.crash(0);
    }
    cluster.clear_stats();
    cluster.observer_mut().bytes_by_cause.clear();
    cluster
}

/// Runs the workload, and asserts that each event is delivered as many times as there are other nodes.
fn measure(workload: &Workload) -> EventCost {
    let seconds = (workload.event_interval * workload.events_per_cluster).as_secs_f64();
    let node_seconds = seconds * f64::from(workload.nodes) * workload.clusters as f64;
    let mut cost = EventCost::default();

    for seed in 0..workload.clusters {
        let mut cluster = start_cluster(seed, workload);
        let mut starts = Vec::new();
        for turn in 0..workload.events_per_cluster {
            let origin = 1 + (seed as NodeId + turn * 11) % (workload.nodes - 1);
            starts.push((cluster.start_event(origin, &[7; 64]), cluster.now()));
            cluster.run_for(workload.event_interval);
        }

        cost.datagrams += cluster.stats().datagrams as f64 / node_seconds;
        for (&cause, &bytes) in &cluster.observer().bytes_by_cause {
            *cost.bytes_by_cause.entry(cause).or_default() += bytes as f64 / node_seconds;
        }

        let receivers = cluster.live().count() as NodeId - 1;
        cluster.run_for(MS(5_000));
        for (id, started_at) in starts {
            let (count, last_at) = cluster.observer().deliveries[&id];
            assert_eq!(count, receivers, "{workload:?}, seed {seed}");
            cost.times.push(last_at - started_at);
        }
    }

    cost.times.sort_unstable();
    cost
}

/// Measures the workload, and asserts that it is at most a tenth dearer or slower than `expected`: the bytes per node
/// and second, and the 90th and the 99th percentile of the times in milliseconds.
#[track_caller]
fn assert_cost(workload: &Workload, expected: [f64; 3]) {
    let cost = measure(workload);
    println!("{workload:?}\n  {cost}");

    let figures = [cost.bytes(), cost.percentile_ms(90.0), cost.percentile_ms(99.0)];
    for (figure, expected) in figures.into_iter().zip(expected) {
        assert!(figure <= 1.1 * expected, "{workload:?}: expected {expected}: {cost}");
    }
}

#[test]
fn without_loss_events_cost_few_bytes() {
    let bytes = [50, 150].map(|nodes| measure(&Workload::new(nodes, 0.0, 2)).bytes().round() as u32);
    assert_eq!(bytes, [727, 1090]);
}

#[test]
fn events_keep_their_tails_at_each_loss_rate() {
    let costs = LOSS_RATES.map(|loss| measure(&Workload::new(50, loss, 10)));
    assert_eq!(
        costs.each_ref().map(|cost| cost.percentile_ms(99.0).round() as u32),
        [2, 16, 69, 442]
    );
    assert_eq!(
        costs.each_ref().map(|cost| cost.bytes().round() as u32),
        [725, 1541, 1760, 2825]
    );
}

#[test]
#[ignore = "takes minutes: .ci/long library/tail"]
fn thousands_of_events_keep_their_tails_at_both_sizes() {
    // These are the measured figures, one row for each loss rate.
    let of_50_nodes = [
        [725.0, 1.91, 2.16],
        [1531.0, 2.02, 25.86],
        [1761.0, 26.49, 53.66],
        [2816.0, 135.01, 479.56],
    ];
    let of_150_nodes = [
        [1092.0, 1.84, 2.05],
        [2239.0, 1.93, 2.70],
        [2554.0, 2.74, 45.17],
        [5122.0, 102.88, 200.84],
    ];

    for (nodes, clusters, figures) in [(50, 75, of_50_nodes), (150, 25, of_150_nodes)] {
        for (loss, expected) in LOSS_RATES.into_iter().zip(figures) {
            assert_cost(&Workload::new(nodes, loss, clusters), expected);
        }
    }
}

#[test]
fn a_crash_that_nobody_has_noticed_delays_no_event() {
    let workload = Workload {
        has_crash: true,
        events_per_cluster: 2,
        ..Workload::new(50, 0.0, 100)
    };
    let cost = measure(&workload);
    assert!(cost.percentile_ms(100.0) < 3.0, "{cost}");
}

#[test]
fn a_burst_stays_fast_and_cheap() {
    let workload = Workload {
        events_per_cluster: 400,
        event_interval: MS(10),
        ..Workload::new(50, 0.0, 1)
    };
    assert_cost(&workload, [73_342.0, 33.02, 66.86]);
}

/// Spreads an event, and returns the mean number of copies that the nodes received in the following second.
fn copies_per_node(cluster: &mut crate::Cluster) -> f64 {
    let copies_received = |cluster: &crate::Cluster| -> u64 {
        let counters = cluster.up().map(|(_, host)| host.node.counters());
        counters
            .map(|counters| counters.events_received + counters.events_duplicate)
            .sum()
    };

    let before = copies_received(cluster);
    cluster.start_event(1, b"event");
    cluster.run_for(MS(1_000));
    (copies_received(cluster) - before) as f64 / cluster.up().count() as f64
}

#[test]
fn redundancy_comes_with_loss_and_goes_eight_events_after_it() {
    let mut cluster = preloaded_cluster(1, &Config::lan(), 50);
    let mut copies_of_events = |loss: f64, events: usize| -> Vec<f64> {
        cluster.set_loss(loss);
        (0..events).map(|_| copies_per_node(&mut cluster)).collect()
    };

    let before = copies_of_events(0.0, 3);
    assert!(before.iter().all(|&copies| copies < 4.0), "{before:?}");

    // The retransmit limit is 8 among 50 nodes. Nearly all nodes have seen the loss, and they forget it in turn.
    copies_of_events(0.2, 10);
    let after = copies_of_events(0.0, 10);
    assert!(after[0] > 7.0 && after[7] > 4.0 && after[9] < 4.0, "{after:?}");
}

#[test]
fn a_fixed_fanout_sends_all_copies_that_the_retransmit_limit_allows() {
    let config = Config { fanout: Fanout::Fixed(5), ..Config::lan() };
    let copies = copies_per_node(&mut preloaded_cluster(1, &config, 50));
    assert!(copies >= 8.0, "{copies}");
}

#[test]
fn forwards_that_wait_for_the_rate_limit_still_carry_the_event() {
    let config = Config { datagrams_per_second_max: 20, ..Config::lan() };
    let mut cluster = preloaded_cluster(1, &config, 50);

    let datagrams = cluster.capture(|cluster| {
        cluster.start_event(1, &[7; 64]);
        cluster.run_for(MS(1_000));
    });
    let forwards: Vec<_> = datagrams
        .iter()
        .filter(|sent| {
            let message = wire::decode::<u16>(&sent.bytes, config.cluster).unwrap().message;
            sent.from == 1 && matches!(message, Message::Gossip { answer: false })
        })
        .collect();

    // The successor's `Ack` arrives after 2 ms.
    assert!(forwards.iter().any(|sent| sent.at > MS(2)), "no forward has waited");
    assert!(forwards.iter().all(|sent| sent.bytes.len() > 64));
}
