//! Benchmarks the round model of `gossip-sim`, which spreads a rumor in rounds without running the protocol. It
//! measures one run of the exact Markov chain at 10¹⁸ nodes, and the time per node and round when every node is
//! simulated.

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use gossip_sim::kernel::{Detail, HeavyTail, Options, Spec, Strategy, simulate_chain, simulate_nodes};

/// The measured strategies. The fan-out of `PushPullGrow` grows with the cluster, and the fan-outs of `HeavyTail`
/// follow a power law with the given exponent.
const STRATEGIES: [(&str, Strategy); 6] = [
    ("push", Strategy::Push { fanout: 1 }),
    ("push-pull", Strategy::PushPull { fanout: 1 }),
    ("push-pull-3", Strategy::PushPull { fanout: 3 }),
    ("grow", Strategy::PushPullGrow),
    ("heavy-tail", Strategy::HeavyTail(HeavyTail::new(2.5))),
    ("one-answer", Strategy::OneAnswer),
];

fn bench_chain(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("kernel/chain/1e18");
    for (name, strategy) in STRATEGIES {
        let spec = Spec {
            strategy,
            nodes: 1_000_000_000_000_000_000,
            loss: 0.05,
            seed: 1,
        };
        let mut run = 0;
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                run += 1;
                simulate_chain(&spec, run).expect("a count")
            });
        });
    }
}

/// Measures the simulation of every node, on one thread. The throughput counts nodes times rounds.
fn bench_nodes(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("kernel/nodes/1e6");
    group.sample_size(10);

    for (name, strategy) in STRATEGIES {
        // `Fast` only counts the calls that can have no effect, and `EveryCall` draws them too.
        for detail in [Detail::Fast, Detail::EveryCall] {
            let spec = Spec { strategy, nodes: 1_000_000, loss: 0.0, seed: 1 };
            let options = Options { threads: 1, detail };
            let run_number = 0;
            let run =
                || simulate_nodes(&spec, run_number, &options, &mut |_round, _informed| {}).expect("a sound spec");
            // The curve has the number of informed nodes at the start and after each round.
            let rounds = run().curve.len() as u64 - 1;

            group.throughput(Throughput::Elements(spec.nodes * rounds));
            group.bench_function(format!("{name}/{detail:?}"), |bencher| bencher.iter(run));
        }
    }
}

criterion_group!(benches, bench_chain, bench_nodes);
criterion_main!(benches);
