//! Checks that the simulation of every node, the Markov chain and the naive simulations in `brute.rs` agree.

use gossip_sim::kernel::{Detail, HeavyTail, Options, Outcome, Spec, Strategy, Stream, simulate_chain, simulate_nodes};

use crate::brute;
use crate::stats::{assert_p_value, counts, kolmogorov_p, scaled_runs, two_sample_p};

/// The strategies that have a Markov chain. The order matters, because some tests take only the first eight or nine.
const CHAIN_STRATEGIES: [Strategy; 10] = [
    Strategy::Push { fanout: 1 },
    Strategy::Push { fanout: 3 },
    Strategy::Pull { fanout: 1 },
    Strategy::PushPull { fanout: 1 },
    Strategy::PushPull { fanout: 3 },
    Strategy::PushPullGrow,
    Strategy::PushPullAging,
    Strategy::HeavyTail(HeavyTail::new(2.5)),
    Strategy::OneAnswer,
    Strategy::Poisson,
];

/// Simulates every node of one run, on one thread.
fn run_nodes(spec: &Spec, run: u64, detail: Detail) -> Outcome {
    let mut on_round = |_: u64, _: u64| {};
    simulate_nodes(spec, run, &Options { threads: 1, detail }, &mut on_round).expect("a sound spec")
}

/// Draws one run from the Markov chain.
fn run_chain(spec: &Spec, run: u64) -> Outcome {
    simulate_chain(spec, run).expect("a count")
}

/// Asserts that two samples of runs agree in the time until all nodes knew, the time until 99 % knew, and the traffic.
/// `continuous` says that the times are not whole rounds, as with Poisson clocks.
fn assert_samples_agree(name: &str, a: &[Outcome], b: &[Outcome], continuous: bool) {
    for (what, time) in [
        ("all", (|outcome| outcome.reached.all) as fn(&Outcome) -> Option<f64>),
        ("99 %", |outcome| outcome.reached.ninety_nine),
    ] {
        let times = |sample: &[Outcome]| {
            sample
                .iter()
                .map(|outcome| time(outcome).expect("it ends"))
                .collect::<Vec<f64>>()
        };
        let times_a = times(a);
        let times_b = times(b);
        let round_counts = |times: Vec<f64>| counts(times.into_iter().map(|time| time as u64));
        let p = if continuous {
            kolmogorov_p(times_a, times_b)
        } else {
            two_sample_p(&round_counts(times_a), &round_counts(times_b))
        };
        assert_p_value(&format!("{name}: rounds to {what}"), p);
    }

    for (what, cost) in [
        ("copies", (|outcome| outcome.traffic.rumor) as fn(&Outcome) -> u128),
        ("datagrams", |outcome| outcome.traffic.datagrams),
    ] {
        let costs = |sample: &[Outcome]| sample.iter().map(|outcome| cost(outcome) as f64).collect::<Vec<f64>>();
        // The chain of Poisson clocks counts expected datagrams, and so lacks their fluctuation of the order of 1/√N.
        // Its traffic is therefore not compared.
        if !continuous {
            assert_p_value(&format!("{name}: {what}"), kolmogorov_p(costs(a), costs(b)));
        }
    }
}

#[test]
#[ignore = "a long test of a frozen study: run it before a release"]
fn the_chain_agrees_with_every_node_from_a_hundred_to_a_million() {
    // The small test size would make only two of the forty runs, which can show no difference. It therefore makes more
    // runs of smaller clusters, which still span two of the kernel's chunks of 65,536 nodes.
    let largest = hearsay_testing::size((70_000, 500, 5000), (1_000_000, 40, 1000));

    // Each case has the cluster size, the number of runs that simulate every node, and the number of runs of the chain.
    for (size, node_runs, chain_runs) in [(100, 8000, 8000), (1000, 2000, 4000), (10_000, 400, 2000), largest] {
        for strategy in CHAIN_STRATEGIES {
            for loss in [0.0, 0.1] {
                let spec = Spec { strategy, nodes: size, loss, seed: size };
                let by_nodes: Vec<Outcome> = (0..scaled_runs(node_runs))
                    .map(|run| run_nodes(&spec, run, Detail::Fast))
                    .collect();
                let by_chain: Vec<Outcome> = (0..scaled_runs(chain_runs)).map(|run| run_chain(&spec, run)).collect();

                let name = format!("{strategy}, N = {size}, p = {loss}: nodes and chain");
                assert_samples_agree(&name, &by_nodes, &by_chain, strategy == Strategy::Poisson);
            }
        }
    }
}

#[test]
#[ignore = "a long test of a frozen study: run it before a release"]
fn calls_that_are_left_out_would_have_changed_nothing() {
    for strategy in &CHAIN_STRATEGIES[..8] {
        for loss in [0.0, 0.2] {
            let spec = Spec { strategy: *strategy, nodes: 1000, loss, seed: 5 };
            let fast: Vec<Outcome> = (0..scaled_runs(2000))
                .map(|run| run_nodes(&spec, run, Detail::Fast))
                .collect();
            let every: Vec<Outcome> = (2000..2000 + scaled_runs(2000))
                .map(|run| run_nodes(&spec, run, Detail::EveryCall))
                .collect();

            assert_samples_agree(
                &format!("{strategy}, p = {loss}: fast and every call"),
                &fast,
                &every,
                false,
            );
        }
    }
}

/// Makes one run of `strategy` with its naive simulation.
fn run_naive(strategy: Strategy, n: usize, loss: f64, stream: &mut Stream) -> brute::NaiveOutcome {
    let uniform = |fanout: u32| vec![fanout as usize; n];
    match strategy {
        Strategy::Push { fanout } => brute::calls(&uniform(fanout), true, false, loss, stream),
        Strategy::Pull { fanout } => brute::calls(&uniform(fanout), false, true, loss, stream),
        Strategy::PushPull { fanout } => brute::calls(&uniform(fanout), true, true, loss, stream),
        // The fan-out is worked out by hand for 100 nodes: (100^(1/log2 log2 100) − 1)/2 = 2.2, which is rounded up
        // to 3.
        Strategy::PushPullGrow => brute::calls(&uniform(3), true, true, loss, stream),
        Strategy::PushPullAging => brute::aging(n, loss, stream),
        Strategy::HeavyTail(tail) => {
            let fanouts = brute::heavy_tail(n, tail.beta, stream);
            brute::calls(&fanouts, true, true, loss, stream)
        }
        Strategy::OneAnswer => brute::one_answer(n, loss, stream),
        Strategy::MedianCounter => brute::median_counter(n, loss, stream),
        Strategy::SqrtTree { split_max, .. } => {
            brute::sqrt_tree(n, loss, split_max.map_or(usize::MAX, |split| split as usize), stream)
        }
        Strategy::Poisson | Strategy::Cluster => panic!("has a test of its own"),
    }
}

#[test]
#[ignore = "a long test of a frozen study: run it before a release"]
fn every_strategy_does_what_its_naive_simulation_does() {
    let more = [
        Strategy::MedianCounter,
        Strategy::SqrtTree { split_max: None, repair: true },
        Strategy::SqrtTree { split_max: Some(4), repair: true },
    ];

    for strategy in CHAIN_STRATEGIES[..9].iter().chain(&more).copied() {
        for loss in [0.0, 0.15] {
            let spec = Spec { strategy, nodes: 100, loss, seed: 3 };
            let kernel_runs: Vec<Outcome> = (0..scaled_runs(5000))
                .map(|run| run_nodes(&spec, run, Detail::Loads))
                .collect();
            let mut stream = Stream::new(17);
            let naive_runs: Vec<brute::NaiveOutcome> = (0..scaled_runs(5000))
                .map(|_| run_naive(strategy, 100, loss, &mut stream))
                .collect();

            let all = counts(kernel_runs.iter().map(|o| o.reached.all.map_or(0, |all| all as u64)));
            let name = format!("{strategy}, p = {loss}: nodes and naive");
            assert_p_value(
                &format!("{name}: rounds"),
                two_sample_p(&all, &counts(naive_runs.iter().map(|result| result.rounds_to_all))),
            );

            let costs = kernel_runs.iter().map(|o| o.traffic.rumor as f64).collect();
            assert_p_value(
                &format!("{name}: copies"),
                kolmogorov_p(
                    costs,
                    naive_runs.iter().map(|result| result.rumor_copies as f64).collect(),
                ),
            );

            let costs = kernel_runs.iter().map(|o| o.traffic.datagrams as f64).collect();
            assert_p_value(
                &format!("{name}: datagrams"),
                kolmogorov_p(costs, naive_runs.iter().map(|result| result.datagrams as f64).collect()),
            );
        }
    }
}

#[test]
fn clocks_that_ring_by_themselves_give_the_same_times() {
    for loss in [0.0, 0.3] {
        let spec = Spec {
            strategy: Strategy::Poisson,
            nodes: 50,
            loss,
            seed: 3,
        };
        let time = |o: Outcome| o.reached.all.expect("it ends");
        let kernel_times = (0..scaled_runs(5000))
            .map(|run| time(run_nodes(&spec, run, Detail::Fast)))
            .collect();
        let mut stream = Stream::new(1);
        let naive_times = (0..scaled_runs(5000))
            .map(|_| brute::poisson(50, loss, &mut stream))
            .collect();

        assert_p_value(
            &format!("Poisson clocks, p = {loss}: nodes and naive"),
            kolmogorov_p(kernel_times, naive_times),
        );
    }
}

#[test]
fn a_run_is_the_same_on_any_number_of_threads() {
    let more = [
        Strategy::MedianCounter,
        Strategy::SqrtTree { split_max: Some(32), repair: true },
    ];

    // Poisson clocks and the cluster strategy are left out, because they always run on one thread.
    for strategy in CHAIN_STRATEGIES
        .into_iter()
        .filter(|strategy| *strategy != Strategy::Poisson)
        .chain(more)
    {
        for detail in [Detail::Fast, Detail::Loads] {
            // These sizes make two or three of the kernel's chunks of 65,536 nodes, and the last chunk is not full.
            let nodes = hearsay_testing::size(70_000, 140_000);
            let spec = Spec { strategy, nodes, loss: 0.05, seed: 9 };
            let run =
                |threads| simulate_nodes(&spec, 1, &Options { threads, detail }, &mut |_, _| {}).expect("a sound spec");

            let alone = run(1);
            assert_eq!(run(2), alone, "{strategy}");
            assert_eq!(run(5), alone, "{strategy}");
        }
    }
}

/// The expected hashes were recorded on one machine. Every other machine and build must produce the same runs.
#[test]
fn a_run_is_a_function_of_its_seed() {
    let spec = Spec {
        strategy: Strategy::PushPull { fanout: 1 },
        nodes: 100_000,
        loss: 0.05,
        seed: 1,
    };
    let by_nodes = run_nodes(&spec, 0, Detail::Fast);
    let by_chain = run_chain(&Spec { nodes: 1_000_000_000_000_000_000, ..spec }, 0);
    assert_eq!(run_nodes(&spec, 0, Detail::Fast), by_nodes);

    let hash = |outcome: &Outcome| {
        outcome.curve.iter().fold(0_u64, |hash, &informed| {
            (hash ^ informed).wrapping_mul(0x0100_0000_01b3).rotate_left(23)
        })
    };
    assert_eq!(
        (hash(&by_nodes), hash(&by_chain)),
        (14_570_593_502_049_027_362, 18_001_490_529_760_933_783)
    );
}

/// The cluster strategy has no second implementation, so this test asserts what its authors promise: the rounds hardly
/// grow with N, the datagrams per node do not grow, and every node is informed even under loss.
#[test]
fn clusters_inform_all_in_rounds_that_hardly_grow() {
    const RUNS: u64 = 4;
    for loss in [0.0, 0.05] {
        for size in [1_000, 10_000, 100_000] {
            let spec = Spec {
                strategy: Strategy::Cluster,
                nodes: size,
                loss,
                seed: 3,
            };
            let runs: Vec<Outcome> = (0..RUNS).map(|run| run_nodes(&spec, run, Detail::Fast)).collect();

            let times: Vec<f64> = runs.iter().map(|o| o.reached.all.expect("it ends")).collect();
            let (rounds, _) = crate::stats::mean_and_error(&times);
            let datagrams = runs.iter().map(|o| o.traffic.datagrams).sum::<u128>() as f64 / (RUNS * size) as f64;

            println!("clusters, N = {size}, p = {loss}: {rounds:.1} rounds, {datagrams:.1} datagrams per node");
            assert!((30.0..60.0).contains(&rounds) && (10.0..25.0).contains(&datagrams));
        }
    }
}
