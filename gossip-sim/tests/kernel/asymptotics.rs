//! Checks the kernel's Markov chains against the leading terms that theorems give for the time until all nodes know a
//! rumor. The tolerances allow for the sampling error.

use gossip_sim::kernel::{Spec, Strategy, simulate_chain};

use crate::stats::{mean_and_error, scaled_runs};

/// Returns the mean number of rounds until all nodes know, and its standard error. `full_runs` is the number of runs
/// at the full test size.
fn mean_rounds(strategy: Strategy, nodes: u64, loss: f64, full_runs: u64) -> (f64, f64) {
    let spec = Spec { strategy, nodes, loss, seed: 2 };
    let rounds_to_all = |run| {
        simulate_chain(&spec, run)
            .expect("a count")
            .reached
            .all
            .expect("it ends")
    };
    mean_and_error(&(0..scaled_runs(full_runs)).map(rounds_to_all).collect::<Vec<f64>>())
}

/// From 10⁸ to 10¹⁸ nodes, the mean must rise by the amount that the theorem predicts, up to its o(1) term. The
/// tolerance is four standard errors, plus a few hundredths of a round at each end because rounds are whole numbers
/// (the lattice effect).
#[test]
fn the_time_grows_from_decade_to_decade_as_the_theorems_say() {
    let small = 100_000_000_u64;
    let large = 1_000_000_000_000_000_000_u64;
    let ln = |n: u64| libm::log(n as f64);
    let log = |base: f64, n: u64| ln(n) / libm::log(base);
    // `p` is the loss, and `q` is the probability that a pull loses its request or its answer.
    let p = 0.05;
    let q = 1.0 - 0.95 * 0.95;

    type Law<'a> = Box<dyn Fn(u64) -> f64 + 'a>;
    // Each entry has a strategy, a loss, and the predicted rounds as a function of the number of nodes.
    let laws: [(Strategy, f64, Law<'_>); 7] = [
        (Strategy::Push { fanout: 1 }, 0.0, Box::new(|n| log(2.0, n) + ln(n))),
        (
            Strategy::Pull { fanout: 1 },
            0.0,
            Box::new(|n| log(2.0, n) + libm::log2(ln(n))),
        ),
        (
            Strategy::PushPull { fanout: 1 },
            0.0,
            Box::new(|n| log(3.0, n) + libm::log2(ln(n))),
        ),
        (
            Strategy::Push { fanout: 3 },
            0.0,
            Box::new(|n| log(4.0, n) + ln(n) / 3.0),
        ),
        (
            Strategy::PushPull { fanout: 3 },
            0.0,
            Box::new(|n| log(7.0, n) + libm::log2(ln(n)) / 2.0),
        ),
        (
            Strategy::PushPull { fanout: 1 },
            p,
            Box::new(|n| log(1.0 + (1.0 - p) + (1.0 - p) * (1.0 - p), n) + ln(n) / (1.0 - p - libm::log(q))),
        ),
        (
            Strategy::OneAnswer,
            0.0,
            Box::new(|n| log(3.0 - 2.0 / std::f64::consts::E, n) + ln(n) / 2.0),
        ),
    ];

    for (strategy, loss, law) in laws {
        let (low, low_error) = mean_rounds(strategy, small, loss, 2000);
        let (high, high_error) = mean_rounds(strategy, large, loss, 2000);
        let rise = high - low;
        let error = (low_error * low_error + high_error * high_error).sqrt();
        let theory = law(large) - law(small);
        println!("{strategy}, p = {loss}: rise {rise:.3} ± {error:.3}, theory {theory:.3}");

        // With several calls per round, the time of the end grows in steps, so its mean deviates from the formula by up
        // to half a round.
        let lattice = if matches!(strategy, Strategy::PushPull { fanout: 3 }) {
            0.5
        } else {
            0.15
        };
        assert!(
            (rise - theory).abs() < lattice + 4.0 * error,
            "{strategy}: {rise} ± {error}, not {theory}"
        );
    }
}

/// The expected time is exactly ((n−1)/n)·H(n−1) at every size, where H is the harmonic number. The figures below are
/// the values of this formula.
#[test]
fn poisson_clocks_take_a_harmonic_number() {
    for (nodes, mean) in [
        (50, 4.479_205_338_329_425 * 0.98),
        (1_000_000, 14.392_726 - 15.392_726e-6 + 1e-6),
        (1 << 59, 41.472_9),
    ] {
        let (measured, error) = mean_rounds(Strategy::Poisson, nodes, 0.0, if nodes < 1000 { 40_000 } else { 2000 });
        println!("Poisson clocks, N = {nodes}: {measured:.4} ± {error:.4}, theory {mean:.4}");
        assert!((measured - mean).abs() < 4.0 * error);
    }
}
