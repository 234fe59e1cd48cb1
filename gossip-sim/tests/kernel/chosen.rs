//! Tests the strategies whose partners are not uniformly random: skewed partners and the √-tree. Their fast
//! computations must agree with a simulation of every node.

use gossip_sim::kernel::skewed::Skewed;
use gossip_sim::kernel::tree::tree_rounds;
use gossip_sim::kernel::{Options, Outcome, Spec, Strategy, simulate_nodes};

use crate::stats::{assert_p_value, counts, scaled_runs, two_sample_p};

#[test]
fn the_chain_of_ranks_has_the_rounds_of_every_node() {
    let largest = hearsay_testing::size(20_000, 100_000);

    for (nodes, count) in [(30, 40_000), (300, 20_000), (3_000, 5_000), (largest, 400)] {
        for loss in [0.0, 0.2] {
            let seed = 5;
            let skewed = Skewed::new(nodes, loss, seed).unwrap();
            let by_nodes: Vec<Outcome> = (0..scaled_runs(count)).map(|run| skewed.node_by_node(run)).collect();
            let by_chain: Vec<Outcome> = (0..scaled_runs(40_000)).map(|run| skewed.chain(run)).collect();

            let rounds_to_half = |sample: &[Outcome]| counts(sample.iter().map(|run| run.reached.half.unwrap() as u64));
            let rounds_to_all = |sample: &[Outcome]| counts(sample.iter().map(|run| run.reached.all.unwrap() as u64));
            assert_p_value(
                &format!("skewed, {nodes} nodes, loss {loss}, half"),
                two_sample_p(&rounds_to_half(&by_nodes), &rounds_to_half(&by_chain)),
            );
            assert_p_value(
                &format!("skewed, {nodes} nodes, loss {loss}, all"),
                two_sample_p(&rounds_to_all(&by_nodes), &rounds_to_all(&by_chain)),
            );
        }
    }
}

#[test]
fn the_first_rank_receives_n_to_the_power_of_four_fifths() {
    let nodes = 100_000;
    let loss = 0.0;
    let seed = 1;
    let most_received = Skewed::new(nodes, loss, seed)
        .unwrap()
        .node_by_node(0)
        .traffic
        .in_max
        .unwrap();
    // 100,000^(4/5) is 10,000.
    assert!((9_900..10_400).contains(&most_received), "{most_received}");
}

#[test]
fn the_recursion_has_the_rounds_of_the_tree() {
    for nodes in (2..700).chain((5_000..5_500).step_by(7)).chain([100_000, 1_000_000]) {
        let spec = Spec {
            strategy: Strategy::SqrtTree { split_max: None, repair: false },
            nodes,
            loss: 0.0,
            seed: 1,
        };
        let outcome = simulate_nodes(&spec, 0, &Options::default(), &mut |_, _| {}).unwrap();
        assert_eq!(outcome.reached.all, Some(tree_rounds(nodes).into()), "{nodes} nodes");
    }
}
