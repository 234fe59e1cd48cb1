//! Tests the model of loss in bursts.

use std::time::Duration;

use netem::spec::{Direction, Loss, Probability};
use netem::{Burst, Effect, Endpoint, Fate, Fault, Impairment, Netem};

/// Returns a loss of outgoing datagrams with this probability.
fn outgoing_loss(probability: f64) -> Loss {
    Loss {
        probability: Probability::new(probability).unwrap(),
        direction: Direction::Out,
    }
}

/// Judges `count` datagrams on the links with seven peers in turn. Returns true for each datagram that was lost.
fn judge_losses(netem: &mut Netem, direction: Direction, count: u64) -> Vec<bool> {
    let datagram_len = 100;
    let fate = |index| netem.judge(Duration::ZERO, direction, Endpoint(index % 7), datagram_len);
    (0..count).map(fate).map(|fate| matches!(fate, Fate::Drop(_))).collect()
}

/// Returns fault models that lose this share of the outgoing datagrams, in bursts with the mean length `length`.
fn bursty_netem(seed: u64, probability: f64, length: f64) -> Netem {
    let mut netem = Netem::new(seed, Endpoint(9));
    let fault_id = 0;
    let effect = Effect::Loss(outgoing_loss(probability), Some(Burst::new(length).unwrap()));
    netem.start(Duration::ZERO, fault_id, &Fault::new(effect));
    netem
}

#[test]
fn the_share_and_the_mean_length_are_those_asked_for() {
    for (probability, length) in [(0.1, 5.0), (0.5, 1.0), (0.8, 4.0), (0.02, 2.5)] {
        let mut netem = bursty_netem(1, probability, length);
        let lost = judge_losses(&mut netem, Direction::Out, 400_000);

        let lost_count = lost.iter().filter(|lost| **lost).count() as f64;
        let burst_count = lost.split(|lost| !lost).filter(|run| !run.is_empty()).count() as f64;
        assert!(
            (lost_count / 400_000.0 / probability - 1.0).abs() < 0.06,
            "{probability}: {lost_count}"
        );
        assert!(
            (lost_count / burst_count / length - 1.0).abs() < 0.05,
            "{length}: {}",
            lost_count / burst_count
        );
        assert!((netem.counts().loss_expected / 400_000.0 - probability).abs() < 1e-9);
    }
}

#[test]
fn the_first_datagram_is_lost_as_often_as_any_other() {
    let lost = (0..10_000)
        .filter(|seed| judge_losses(&mut bursty_netem(*seed, 0.1, 20.0), Direction::Out, 1)[0])
        .count();
    // The expected number is 1,000 with a standard deviation of 30, so the bound is four standard deviations.
    assert!(lost.abs_diff(1_000) < 120, "{lost}");
}

#[test]
fn bursts_leave_the_other_direction_and_independent_losses_alone() {
    assert!(!judge_losses(&mut bursty_netem(1, 0.5, 5.0), Direction::In, 1_000).contains(&true));

    let mut plain = Netem::new(1, Endpoint(9));
    let mut both = bursty_netem(1, 0.1, 5.0);
    let second_fault_id = 1;
    for netem in [&mut plain, &mut both] {
        netem.impair(Duration::ZERO, second_fault_id, Impairment::Loss(outgoing_loss(0.2)));
    }

    let plain = judge_losses(&mut plain, Direction::Out, 10_000);
    let both = judge_losses(&mut both, Direction::Out, 10_000);
    // Adding the bursts must keep every independent loss, and add further losses.
    assert!(plain.iter().zip(&both).all(|(plain, both)| !plain || *both) && plain != both);
}
