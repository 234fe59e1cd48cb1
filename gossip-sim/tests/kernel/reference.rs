//! Checks that the kernel reproduces the mean rounds of an independent prototype, written in another language. The
//! prototype's figures are known to a tenth of a round.

use gossip_sim::kernel::{HeavyTail, Options, Outcome, Spec, Strategy, simulate_chain, simulate_nodes};

use crate::stats::{mean_and_error, scaled_runs};

/// The cluster sizes of the table's columns.
const SIZES: [f64; 8] = [1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e12, 1e18];

/// A strategy, its mean rounds until all nodes know at each of `SIZES`, and its mean rounds until 99 % know at the
/// sizes up to 10⁷.
type PrototypeRow = (Strategy, [f64; 8], [f64; 6]);

const PROTOTYPE_TABLE: [PrototypeRow; 7] = [
    (
        Strategy::Push { fanout: 1 },
        [12.3, 18.0, 23.8, 29.3, 34.9, 40.7, 68.7, 102.4],
        [11.3, 15.1, 18.5, 22.0, 25.0, 28.0],
    ),
    (
        Strategy::Pull { fanout: 1 },
        [9.9, 13.8, 17.6, 21.3, 24.6, 28.3, 45.6, 66.2],
        [9.6, 13.1, 16.5, 19.8, 23.0, 26.4],
    ),
    (
        Strategy::PushPull { fanout: 1 },
        [6.5, 9.1, 11.6, 14.0, 16.3, 18.6, 29.8, 43.0],
        [6.3, 8.5, 10.7, 12.8, 15.0, 17.0],
    ),
    (
        Strategy::Push { fanout: 3 },
        [5.7, 8.2, 10.6, 13.1, 15.4, 17.9, 30.1, 44.6],
        [5.3, 7.0, 9.0, 10.9, 12.0, 14.0],
    ),
    (
        Strategy::PushPull { fanout: 3 },
        [3.9, 5.1, 6.7, 8.0, 9.0, 10.5, 17.0, 24.0],
        [3.8, 5.0, 6.0, 7.1, 8.4, 9.9],
    ),
    (
        Strategy::HeavyTail(HeavyTail::new(2.5)),
        [4.6, 5.9, 6.9, 7.9, 8.8, 9.5, 12.6, 15.2],
        [4.4, 5.4, 6.1, 6.9, 7.5, 8.1],
    ),
    (
        Strategy::PushPullGrow,
        [4.0, 4.9, 5.0, 5.0, 6.0, 6.0, 6.0, 7.0],
        [3.8, 4.2, 5.0, 5.0, 5.0, 5.2],
    ),
];

/// The assumed number of runs behind each of the prototype's figures, which gives their standard errors. The real
/// number is not known.
const PROTOTYPE_RUNS: f64 = 100.0;

/// Returns whether the mean of `times` agrees with the prototype's figure `reference`, and prints both.
fn agrees_with_prototype(name: &str, times: &[f64], reference: f64) -> bool {
    let (measured, error) = mean_and_error(times);
    let reference_error = error * (times.len() as f64 / PROTOTYPE_RUNS).sqrt();
    // The bound allows for the rounding of the prototype's figure, and for 3.5 standard errors of the difference.
    let bound = 0.05 + 3.5 * (error * error + reference_error * reference_error).sqrt();

    println!("{name}: {measured:.3} ± {error:.3}, there {reference}, bound ±{bound:.2}");
    (measured - reference).abs() <= bound
}

#[test]
fn the_table_of_the_prototype_is_reproduced() {
    let mut wrong = Vec::new();
    for (strategy, all, ninety_nine) in PROTOTYPE_TABLE {
        for (column, nodes) in SIZES.into_iter().enumerate() {
            let spec = Spec { strategy, nodes: nodes as u64, loss: 0.0, seed: 4 };
            let outcomes: Vec<Outcome> = (0..scaled_runs(2000))
                .map(|run| simulate_chain(&spec, run).expect("a count"))
                .collect();
            let times =
                |time: fn(&Outcome) -> Option<f64>| outcomes.iter().map(|o| time(o).expect("ends")).collect::<Vec<_>>();

            let name = format!("{strategy}, N = {nodes:e}");
            if !agrees_with_prototype(&format!("{name}, all"), &times(|o| o.reached.all), all[column]) {
                wrong.push(format!("{name}, all"));
            }
            if let Some(&reference) = ninety_nine.get(column)
                && !agrees_with_prototype(&format!("{name}, 99 %"), &times(|o| o.reached.ninety_nine), reference)
            {
                wrong.push(format!("{name}, 99 %"));
            }
        }
    }

    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_trees_of_the_prototype_are_reproduced() {
    let sizes = [100, 1000, 10_000, 100_000];
    for (loss, repair, rounds) in [(0.0, false, [3.0, 3.0, 4.0, 4.0]), (0.05, true, [4.0, 5.1, 6.6, 7.5])] {
        for (nodes, reference) in sizes.into_iter().zip(rounds) {
            let spec = Spec {
                strategy: Strategy::SqrtTree { split_max: None, repair },
                nodes,
                loss,
                seed: 4,
            };
            let rounds_to_all = |run| {
                let options = Options::default();
                simulate_nodes(&spec, run, &options, &mut |_, _| {})
                    .expect("sound")
                    .reached
                    .all
                    .expect("it ends")
            };
            let count = if nodes < 100_000 {
                scaled_runs(1200)
            } else {
                scaled_runs(160)
            };
            let times: Vec<f64> = (0..count).map(rounds_to_all).collect();

            let agrees = agrees_with_prototype(&format!("√-tree, N = {nodes}, p = {loss}"), &times, reference);
            // The kernel replaces a subtree's head that was not reached in a better way than the prototype. Under loss
            // it may therefore be faster, but not slower.
            let mean = times.iter().sum::<f64>() / times.len() as f64;
            assert!(
                agrees || (repair && mean < reference),
                "√-tree, N = {nodes}, p = {loss}: {mean} rounds, there {reference}"
            );
        }
    }
}
