//! Computes exact probability distributions ("laws") by dynamic programming, against which `laws.rs` checks the kernel.
//! The computation here uses whole transition matrices and no random draws, so it suits only small clusters.

/// Returns ln k! for each k from 0 to `k_max`.
fn ln_factorials(k_max: usize) -> Vec<f64> {
    let mut table = vec![0.0; k_max + 1];
    for k in 1..=k_max {
        table[k] = table[k - 1] + (k as f64).ln();
    }
    table
}

/// Returns P(Bin(n, p) = k) for each k from 0 to `n`.
fn binomial(n: usize, p: f64, ln_factorial: &[f64]) -> Vec<f64> {
    if p <= 0.0 || p >= 1.0 {
        let certain = if p >= 1.0 { n } else { 0 };
        return (0..=n).map(|k| f64::from(u8::from(k == certain))).collect();
    }

    let ln_choose = |k: usize| ln_factorial[n] - ln_factorial[k] - ln_factorial[n - k];
    (0..=n)
        .map(|k| (ln_choose(k) + k as f64 * p.ln() + (n - k) as f64 * (1.0 - p).ln()).exp())
        .collect()
}

/// Returns the distribution of the number of distinct bins that are hit when `balls` balls fall at random into `bins`
/// bins. The balls are added one at a time.
pub(crate) fn occupancy(balls: usize, bins: usize) -> Vec<f64> {
    let mut law = vec![0.0; bins.min(balls) + 1];
    law[0] = 1.0;

    for _ in 0..balls {
        for hit in (1..law.len()).rev() {
            law[hit] = law[hit] * hit as f64 / bins as f64 + law[hit - 1] * (bins - hit + 1) as f64 / bins as f64;
        }
        law[0] = 0.0;
    }

    law
}

/// Returns, for t = 0, 1, …, the probability that it takes exactly t rounds until all `n` nodes know, with fan-out `k`.
/// The list ends when the remaining probability is at most 10⁻¹², or at 2,000 entries.
///
/// Push is computed call by call, and not as balls in bins. With I informed nodes, U uninformed nodes and loss p, each
/// of the I·k calls hits a new uninformed node with probability (1−p)·(U−d)/(n−1), where d nodes were hit before.
pub(crate) fn rounds_to_all(n: usize, k: usize, loss: f64, push: bool, pull: bool) -> Vec<f64> {
    let ln_factorial = ln_factorials(n);
    let others = (n - 1) as f64;

    // `transitions[i][j]` is the probability that a round leads from i to j informed nodes.
    let transitions: Vec<Vec<f64>> = (0..=n)
        .map(|informed| {
            let uninformed = n - informed;

            // `hit[d]` is the probability that the pushes reach exactly d uninformed nodes.
            let mut hit = vec![0.0; uninformed + 1];
            hit[0] = 1.0;
            let pushes = if push { informed * k } else { 0 };
            for _ in 0..pushes {
                let hits_new = |d: usize| (1.0 - loss) * (uninformed - d) as f64 / others;
                for d in (0..=uninformed).rev() {
                    let from_fewer = if d > 0 { hit[d - 1] * hits_new(d - 1) } else { 0.0 };
                    hit[d] = hit[d] * (1.0 - hits_new(d)) + from_fewer;
                }
            }

            let pull_succeeds = (1.0 - loss).powi(2) * informed as f64 / others;
            let learns_by_pull = if pull {
                1.0 - (1.0 - pull_succeeds).powi(i32::try_from(k).expect("small"))
            } else {
                0.0
            };
            let mut row = vec![0.0; n + 1];
            for (d, probability) in hit
                .into_iter()
                .enumerate()
                .filter(|&(_, probability)| probability > 1e-18)
            {
                for (pulled, share) in binomial(uninformed - d, learns_by_pull, &ln_factorial)
                    .into_iter()
                    .enumerate()
                {
                    row[informed + d + pulled] += probability * share;
                }
            }
            row
        })
        .collect();

    for row in &transitions[1..] {
        assert!(
            (row.iter().sum::<f64>() - 1.0).abs() < 1e-9,
            "a row of a transition matrix sums to 1"
        );
    }

    let mut state = vec![0.0; n + 1];
    state[1] = 1.0;
    let mut law = vec![0.0];
    let mut done = 0.0;
    while done < 1.0 - 1e-12 && law.len() < 2000 {
        let mut next = vec![0.0; n + 1];
        for (informed, probability) in state
            .iter()
            .enumerate()
            .filter(|&(_, &probability)| probability > 1e-18)
        {
            for (to, share) in transitions[informed].iter().enumerate().skip(informed) {
                next[to] += probability * share;
            }
        }

        law.push(next[n] - done);
        done = next[n];
        state = next;
    }

    law
}

#[test]
fn the_law_of_two_nodes_is_geometric() {
    // With push and a fan-out of 1, the second node is informed with probability 1 − p in each round.
    // The arguments are the nodes, the fan-out, the loss p, and whether there is push and pull.
    let law = rounds_to_all(2, 1, 0.25, true, false);
    for (t, probability) in [(1, 0.75), (2, 0.1875), (3, 0.046_875)] {
        assert!((law[t] - probability).abs() < 1e-12);
    }

    // With push-pull, either the push or both a request and its answer must arrive. The probability is 1 − p·(1 −
    // (1−p)²).
    let law = rounds_to_all(2, 1, 0.25, true, true);
    assert!((law[1] - (1.0 - 0.25 * (1.0 - 0.5625))).abs() < 1e-12);
}

#[test]
fn occupancy_of_three_balls_in_three_bins() {
    let law = occupancy(3, 3);
    for (hit, probability) in [(1, 3.0 / 27.0), (2, 18.0 / 27.0), (3, 6.0 / 27.0)] {
        assert!((law[hit] - probability).abs() < 1e-15);
    }
}
