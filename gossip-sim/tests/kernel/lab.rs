//! Compares the real protocol code (`gossip-core` with the preset `lab`), run in virtual time, with two models.
//!
//! Real nodes do not work in synchronous rounds, even if they all begin their rounds together. A node answers a call
//! with what it knows when the call arrives, and that includes news from other calls of the same round. So there are
//! two comparisons:
//!
//! - The first model has the real order of events: every datagram takes a random time within its round. The real code
//!   must have the same distribution of rounds as this model.
//! - The second model is the kernel's Markov chain of synchronous rounds. The real code must never be slower than the
//!   chain. It is usually faster, by a margin that grows with the size of the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::{Config, Event, Fanout};
use gossip_sim::kernel::{Spec, Strategy, Stream, simulate_chain};
use gossip_sim::{Cluster, Latency, Network, NodeId, Observer};

use crate::brute::random_other;
use crate::stats::{Counts, assert_p_value, counts, mean_and_error, scaled_runs, two_sample_p};

/// Records the time at which each node first received the event.
#[derive(Default)]
struct FirstReceipts(BTreeMap<NodeId, Duration>);

impl Observer<u16> for FirstReceipts {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<u16>) {
        if matches!(event, Event::UserEvent { .. }) {
            self.0.entry(node).or_insert(now);
        }
    }
}

/// The least and the greatest one-way latency. A call and its answer both arrive well within a round of one second.
const LATENCY_RANGE: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(200));

/// Spreads one event among real nodes. Returns the rounds until 99 % of the nodes knew it, and the rounds until all
/// did.
fn real_rounds(seed: u64, size: u32, loss: f64) -> (u64, u64) {
    let config = Config {
        strategy: gossip_core::Strategy::PushPull,
        fanout: Fanout::Fixed(1),
        ..Config::lab()
    };
    let mut cluster: Cluster<u16, FirstReceipts> = Cluster::with_members(seed, &config, size, FirstReceipts::default());
    let latency = Latency::Uniform { min: LATENCY_RANGE.0, max: LATENCY_RANGE.1 };
    cluster.set_network(Network { loss, ..Network::with_latency(latency) });

    // Rounds begin at whole seconds, so the event starts between two rounds.
    cluster.run_for(Duration::from_millis(2_700));
    let start = cluster.now();
    cluster
        .command(0, Command::raw_event(b"x"))
        .expect("a node starts an event");

    let all_know = |cluster: &Cluster<u16, FirstReceipts>| {
        let receipts = &cluster.observer().0;
        // Node 0 is the origin, and counts as informed even if it has not reported the event.
        receipts.len() + usize::from(!receipts.contains_key(&0)) == size as usize
    };
    let took = cluster.run_until_every(Duration::from_millis(100), Duration::from_secs(300), all_know);
    assert!(
        took.is_some(),
        "{} of {size} know it after 300 rounds",
        cluster.observer().0.len()
    );

    let first_round = Duration::from_millis(start.as_millis() as u64 / 1000 * 1000);
    let mut rounds: Vec<u64> = cluster
        .observer()
        .0
        .iter()
        .filter(|&(&node, _)| node != 0)
        .map(|(_, &at)| (at - first_round).as_secs())
        .collect();
    // The origin knew the event from the start.
    rounds.push(0);
    rounds.sort_unstable();

    (
        rounds[(size as usize * 99).div_ceil(100) - 1],
        rounds[size as usize - 1],
    )
}

/// Returns the same two numbers as `real_rounds`, but from a model. All nodes call at the beginning of a round, and
/// send the rumor if they know it then. A datagram takes a uniformly distributed time. The called node answers at once
/// if it knows the rumor and the caller did not.
fn model_rounds(size: usize, loss: f64, stream: &mut Stream) -> (u64, u64) {
    let mut knows = vec![false; size];
    knows[0] = true;
    let mut round = 0;
    let mut rounds_to_99 = None;

    loop {
        let informed = knows.iter().filter(|&&knows| knows).count();
        if rounds_to_99.is_none() && informed * 100 >= size * 99 {
            rounds_to_99 = Some(round);
        }
        if informed == size {
            return (rounds_to_99.expect("all are more than 99 %"), round);
        }

        round += 1;
        // The datagrams in flight, by their time of arrival and a serial number. Each has its receiver, the caller if
        // it is a call and not an answer, and whether it carries the rumor.
        let mut flights: BTreeMap<(u64, usize), (usize, Option<usize>, bool)> = BTreeMap::new();
        let span = (LATENCY_RANGE.1 - LATENCY_RANGE.0).as_nanos() as u64;
        let mut serial = 0;
        let mut send = |flights: &mut BTreeMap<_, _>, at: u64, flight, stream: &mut Stream| {
            if stream.unit() >= loss {
                serial += 1;
                flights.insert(
                    (at + LATENCY_RANGE.0.as_nanos() as u64 + stream.below(span), serial),
                    flight,
                );
            }
        };

        for (me, &has_rumor) in knows.iter().enumerate() {
            let callee = random_other(me, size, stream);
            send(&mut flights, 0, (callee, Some(me), has_rumor), stream);
        }

        while let Some(((at, _), (to, caller, rumor))) = flights.pop_first() {
            knows[to] |= rumor;
            if let Some(caller) = caller.filter(|_| !rumor && knows[to]) {
                send(&mut flights, at, (caller, None, true), stream);
            }
        }
    }
}

#[test]
fn the_real_core_takes_the_rounds_of_its_model() {
    // A small test run leaves out the largest cluster, because two runs show nothing.
    let largest = hearsay_testing::size(None, Some((10_000, 0.0, 40)));
    let medium = hearsay_testing::size(256, 1024);

    for (size, loss, real_runs) in [(64, 0.0, 2000), (64, 0.2, 2000), (medium, 0.0, 1000)]
        .into_iter()
        .chain(largest)
    {
        let real_core: Vec<(u64, u64)> = (0..scaled_runs(real_runs))
            .map(|seed| real_rounds(seed, size, loss))
            .collect();
        let mut stream = Stream::new(size.into());
        let model_runs = scaled_runs(real_runs * 5);
        let model: Vec<(u64, u64)> = (0..model_runs)
            .map(|_| model_rounds(size as usize, loss, &mut stream))
            .collect();
        let spec = Spec {
            strategy: Strategy::PushPull { fanout: 1 },
            nodes: size.into(),
            loss,
            seed: 1,
        };
        let chain: Vec<f64> = (0..scaled_runs(8000))
            .map(|run| {
                simulate_chain(&spec, run)
                    .expect("a count")
                    .reached
                    .all
                    .expect("it ends")
            })
            .collect();

        let to_all = |sample: &[(u64, u64)]| -> Counts { counts(sample.iter().map(|rounds| rounds.1)) };
        let to_99_percent = |sample: &[(u64, u64)]| -> Counts { counts(sample.iter().map(|rounds| rounds.0)) };
        let mean_to_all =
            |sample: &[(u64, u64)]| mean_and_error(&sample.iter().map(|rounds| rounds.1 as f64).collect::<Vec<_>>());
        let (core_mean, core_error) = mean_to_all(&real_core);
        let (model_mean, model_error) = mean_to_all(&model);
        let (chain_mean, chain_error) = mean_and_error(&chain);
        println!(
            "N = {size}, p = {loss}: core {core_mean:.3} ± {core_error:.3}, model {model_mean:.3} ± {model_error:.3}, \
             synchronous chain {chain_mean:.3} ± {chain_error:.3}"
        );

        assert_p_value(
            &format!("N = {size}, p = {loss}: core and model, all"),
            two_sample_p(&to_all(&real_core), &to_all(&model)),
        );
        assert_p_value(
            &format!("N = {size}, p = {loss}: core and model, 99 %"),
            two_sample_p(&to_99_percent(&real_core), &to_99_percent(&model)),
        );

        let lead = chain_mean - core_mean;
        let error = 4.0 * (chain_error.powi(2) + core_error.powi(2)).sqrt();
        // The core's lead grows with N, and the comparison with the model above covers its size. This assertion checks
        // only that the core is never behind.
        assert!(
            lead > -error,
            "the core is {lead} rounds ahead of the synchronous model"
        );
    }
}
