//! Tests the comparison of two samples against small worked examples, and checks its error rates on random data.
//!
//! The number before the random generator in a call is the count of permutations or bootstrap replicates. It is 0 where
//! only the statistic matters.

use super::*;
use crate::stats::{rng, unit};

/// The time of an event that never arrived.
const NEVER: f64 = f64::INFINITY;

/// Returns the spread curve of an event that had to reach `expected` nodes, and reached nodes at these times in
/// milliseconds. No other node received it, so `all_ms`, which covers all nodes of the cluster, has the same times.
fn curve(expected: usize, reached: &[f64]) -> Curve {
    Curve {
        event: 0,
        expected,
        reached_ms: reached.to_vec(),
        all_ms: reached.to_vec(),
    }
}

/// Draws the spread curve of one event. Each node's time is the sum of `offset_ms`, a random part that all nodes
/// share (up to 20 ms), and a random part of its own (up to 100 ms).
fn random_curve(rng: &mut impl Rng, nodes: usize, offset_ms: f64) -> Curve {
    let common = 20.0 * unit(rng);
    let mut times: Vec<f64> = (0..nodes).map(|_| offset_ms + common + 100.0 * unit(rng)).collect();
    times.sort_unstable_by(f64::total_cmp);
    curve(nodes, &times)
}

/// Returns a sample that consists of one cluster, so that the permutation tests exchange single events.
fn one_cluster<T: Clone>(events: &[T]) -> [Vec<T>; 1] {
    [events.to_vec()]
}

/// For {1, 2} against {3} there are three ways to choose the single value. Two of them choose an end (distance 1), and
/// one chooses the middle (distance 1/2).
#[test]
fn the_permutation_p_value_of_kolmogorov_and_smirnov_by_hand() {
    let test = |a: &[f64], b: &[f64], permutations| {
        kolmogorov_smirnov(&one_cluster(a), &one_cluster(b), permutations, &mut rng(1, "test")).expect("samples")
    };

    assert_eq!(test(&[1.0, 2.0], &[3.0], 3), Test { statistic: 1.0, p: 2.0 / 3.0 });
    assert_eq!(test(&[1.0, 3.0], &[2.0], 3), Test { statistic: 0.5, p: 1.0 });

    // Two permutations are too few to cover all three ways. They are then drawn at random, and the observed division
    // counts as a third.
    assert!([1.0 / 3.0, 2.0 / 3.0, 1.0].contains(&test(&[1.0, 2.0], &[3.0], 2).p));
}

#[test]
fn samples_that_lie_far_apart_get_the_lowest_p_value() {
    for (a, b) in [(3, 3), (4, 4), (3, 5), (12, 12)] {
        let time = |cluster: usize| cluster as f64 + if cluster < a { 0.0 } else { 1000.0 };
        let curves: Vec<Vec<Curve>> = (0..a + b).map(|cluster| vec![curve(1, &[time(cluster)])]).collect();

        let test = energy(&curves[..a], &curves[a..], 999, &mut rng(1, "test")).expect("samples");
        assert_eq!(test.p, lowest_p(a, b, 999), "{a} against {b}");
    }
}

/// Two clusters are compared with one, and their values do not overlap. The events of a cluster stay together, so there
/// are three ways to choose the single cluster, instead of C(9, 3) ways to choose three events. Choosing the middle
/// cluster gives the smallest distance.
#[test]
fn clusters_are_exchanged_whole() {
    let [low, middle, high] = [[1.0, 2.0, 3.0], [4.0, 5.0, 6.0], [7.0, 8.0, 9.0]].map(|events| events.to_vec());
    let test = |a: &[Vec<f64>], b: &[Vec<f64>]| kolmogorov_smirnov(a, b, 9_999, &mut rng(1, "test")).expect("samples");

    assert_eq!(
        test(&[low.clone(), middle.clone()], std::slice::from_ref(&high)),
        Test { statistic: 1.0, p: 2.0 / 3.0 }
    );
    assert_eq!(
        test(&[low.clone(), high.clone()], std::slice::from_ref(&middle)),
        Test { statistic: 0.5, p: 1.0 }
    );

    // Here the same nine values are single events. In two of the C(9, 3) = 84 ways, the three chosen values are all at
    // one end.
    let events = test(&[[low, middle].concat()], std::slice::from_ref(&high));
    assert_eq!(events, Test { statistic: 1.0, p: 2.0 / 84.0 });
}

#[test]
fn every_way_to_part_the_units_comes_once() {
    for (units, chosen) in [(1, 1), (5, 2), (7, 3), (6, 6)] {
        let mut labels: Vec<bool> = (0..units).map(|unit| unit >= units - chosen).collect();

        let mut seen = std::collections::BTreeSet::from([labels.clone()]);
        while next_permutation(&mut labels) {
            assert!(labels.iter().filter(|label| **label).count() == chosen && seen.insert(labels.clone()));
        }
        assert_eq!(seen.len() as f64, ways(units, chosen), "{chosen} of {units}");
    }
    assert_eq!((ways(23, 3), ways(40, 1), ways(240, 120) > 1e70), (1771.0, 40.0, true));
}

/// The clusters differ from each other by more than the events within a cluster do. A test that treats the events as
/// independent then raises false alarms. A test that exchanges whole clusters keeps its significance level.
#[test]
fn what_differs_between_clusters_raises_no_alarm_when_clusters_are_exchanged() {
    let mut rng = rng(8, "clusters");
    let trials = 200;
    // The first count is for exchanging whole clusters, and the second for exchanging single events.
    let mut alarms = [0; 2];

    for _ in 0..trials {
        let mut side = |clusters: usize| -> Vec<Vec<Curve>> {
            (0..clusters)
                .map(|_| {
                    let late = 60.0 * unit(&mut rng);
                    (0..6).map(|_| random_curve(&mut rng, 4, late)).collect()
                })
                .collect()
        };

        let (a, b) = (side(3), side(4));
        let mut p = |a: &[Vec<Curve>], b: &[Vec<Curve>]| energy(a, b, 99, &mut rng).expect("curves").p;
        alarms[0] += u32::from(p(&a, &b) <= 0.1);
        alarms[1] += u32::from(p(&[a.concat()], &[b.concat()]) <= 0.1);
    }

    // Three of the 35 ways to divide the clusters have a p-value of at most 0.1, so 17 alarms are expected, with a
    // standard deviation of 4. The range allows four standard deviations on either side.
    assert!((1..=33).contains(&alarms[0]), "{alarms:?}");
    assert!(alarms[1] > 60, "single events: {alarms:?}");
}

#[test]
fn equal_values_count_together_and_events_that_never_arrived_are_equal_and_last() {
    let distance = |a: &[f64], b: &[f64]| {
        kolmogorov_smirnov(&one_cluster(a), &one_cluster(b), 0, &mut rng(1, "test"))
            .expect("samples")
            .statistic
    };

    assert_eq!(distance(&[5.0; 4], &[5.0; 7]), 0.0);
    assert_eq!(distance(&[NEVER, 1.0], &[NEVER, 1.0, 1.0, NEVER]), 0.0);
    assert_eq!(distance(&[NEVER, NEVER], &[1.0, NEVER]), 0.5);

    let ours = distance(&[1.0, 2.0, 3.0], &[1.5, 2.5, 10.0]);
    let (theirs, _) = crate::stats::kolmogorov_smirnov(&[1.0, 2.0, 3.0], &[1.5, 2.5, 10.0]).expect("samples");
    assert!((ours - theirs).abs() < 1e-12, "{ours} {theirs}");
    assert_eq!(
        kolmogorov_smirnov(&one_cluster(&[]), &one_cluster(&[1.0]), 10, &mut rng(1, "test")),
        None
    );
}

/// Both curves are of two nodes, and rise to 1/2 at 0 ms. One reaches 1 at 4 ms, and the other at 6 ms. They differ by
/// 1/2 for 2 ms, so the area between them is 1, and the integral of their squared difference is 1/2.
#[test]
fn distances_of_curves_by_hand() {
    let early = curve(2, &[0.0, 4.0]);
    let late = curve(2, &[0.0, 6.0]);
    let area = |a: &[&Curve], b: &[&Curve]| {
        let owned =
            |curves: &[&Curve]| one_cluster(&curves.iter().map(|curve| (*curve).clone()).collect::<Vec<Curve>>());
        area_between(&owned(a), &owned(b), 0, &mut rng(1, "test")).map(|area| area.ms)
    };

    assert!((area(&[&early], &[&late]).expect("curves") - 1.0).abs() < 1e-12);
    assert!((curve_distance(&early, &late, 6.0) - 0.5_f64.sqrt()).abs() < 1e-12);
    assert!((curve_distance(&late, &early, 6.0) - 0.5_f64.sqrt()).abs() < 1e-12);
    assert!(
        (area(&[&curve(2, &[0.0])], &[&early, &late]).expect("curves") - 0.5).abs() < 1e-12,
        "1/4 from 4 to 6"
    );

    // A node that never receives the event is missing until the end at 10 ms, so the integral of the squared difference
    // is 1/4 · 6.
    assert!((curve_distance(&curve(2, &[0.0]), &early, 10.0) - 1.5_f64.sqrt()).abs() < 1e-12);
    assert_eq!(area(&[], &[&late]), None);
}

/// There are two early and two late curves. Two of the six ways to divide them into pairs separate the early from the
/// late curves, with an area of 1. The other four give 0. `by_chance_ms` is the 95th percentile of these areas.
#[test]
fn the_area_that_chance_makes_by_hand() {
    let early = curve(2, &[0.0, 4.0]);
    let late = curve(2, &[0.0, 6.0]);
    let both = |curve: Curve| one_cluster(&[curve.clone(), curve]);
    let found = area_between(&both(early), &both(late), 6, &mut rng(1, "test")).expect("curves");
    assert!(
        (found.ms - 1.0).abs() < 1e-12 && (found.by_chance_ms - 1.0).abs() < 1e-12,
        "{found:?}"
    );
    assert_eq!(found.p, 2.0 / 6.0);
}

/// The first sample has an early and a late curve, and the second has two late curves. The distance between an early
/// and a late curve is d = 1/√2. The mean distance is then d/2 between the samples, d/2 within the first (two of four
/// ordered pairs) and 0 within the second. So the statistic is d − d/2.
#[test]
fn the_energy_of_two_samples_by_hand() {
    let early = curve(2, &[0.0, 4.0]);
    let late = curve(2, &[0.0, 6.0]);
    let test = energy(
        &one_cluster(&[early.clone(), late.clone()]),
        &one_cluster(&[late.clone(), late.clone()]),
        0,
        &mut rng(1, "test"),
    )
    .expect("curves");
    assert!((test.statistic - 0.5_f64.sqrt() / 2.0).abs() < 1e-12, "{test:?}");

    // With two early and two late curves, two of the six ways to divide them separate the early from the late ones, as
    // this division does. The other four give 0.
    let early = [early.clone(), early];
    let late = [late.clone(), late];
    let apart = energy(&one_cluster(&early), &one_cluster(&late), 6, &mut rng(2, "test")).expect("curves");
    assert!((apart.statistic - 2.0 * 0.5_f64.sqrt()).abs() < 1e-12, "{apart:?}");
    assert_eq!(apart.p, 2.0 / 6.0);

    // The distance does not depend on how the curves are grouped into clusters.
    let clusters = energy(
        &early.map(|curve| vec![curve]),
        &one_cluster(&late),
        0,
        &mut rng(2, "test"),
    )
    .expect("curves");
    assert!((clusters.statistic - apart.statistic).abs() < 1e-12, "{clusters:?}");
}

/// Both samples come from the same distribution, so a test at the level of 5 % may reject 5 % of the pairs, and
/// likewise at other levels.
#[test]
fn under_the_null_each_test_rejects_as_often_as_its_level_says() {
    let mut rng = rng(3, "null");
    let trials = 400;
    let mut ks = Vec::new();
    let mut energies = Vec::new();

    for _ in 0..trials {
        let a: Vec<Curve> = (0..12).map(|_| random_curve(&mut rng, 6, 0.0)).collect();
        let b: Vec<Curve> = (0..15).map(|_| random_curve(&mut rng, 6, 0.0)).collect();
        let times = |curves: &[Curve]| curves.iter().map(|curve| curve.time_to(0.5)).collect::<Vec<f64>>();
        ks.push(
            kolmogorov_smirnov(&one_cluster(&times(&a)), &one_cluster(&times(&b)), 99, &mut rng)
                .expect("samples")
                .p,
        );
        energies.push(
            energy(&one_cluster(&a), &one_cluster(&b), 99, &mut rng)
                .expect("curves")
                .p,
        );
    }

    for level in [0.05, 0.2, 0.5] {
        let expected = level * f64::from(trials);
        let bound = 4.0 * (expected * (1.0 - level)).sqrt();
        let rejected = |p: &[f64]| p.iter().filter(|p| **p <= level + 1e-9).count() as f64;
        assert!(
            (rejected(&energies) - expected).abs() < bound,
            "energy at {level}: {}",
            rejected(&energies)
        );
        // The Kolmogorov-Smirnov distance has few possible values, so many permutations tie with the observed one. That
        // test may therefore reject less often than its level says, but never more often.
        let ks_rejected = rejected(&ks);
        assert!(
            ks_rejected < expected + bound && ks_rejected > 0.3 * expected - bound,
            "Kolmogorov and Smirnov at {level}: {ks_rejected}"
        );
    }
}

#[test]
fn a_shift_of_one_and_a_half_standard_deviations_is_found() {
    let mut rng = rng(4, "power");
    let sample = |rng: &mut _, late| (0..40).map(|_| random_curve(rng, 20, late)).collect::<Vec<Curve>>();
    let mut found = [0; 2];

    for _ in 0..20 {
        let a = sample(&mut rng, 0.0);
        let b = sample(&mut rng, 14.0);
        found[0] += u32::from(
            energy(&one_cluster(&a), &one_cluster(&b), 99, &mut rng)
                .expect("curves")
                .p
                <= 0.05,
        );
        let times = |curves: &[Curve]| curves.iter().map(|curve| curve.time_to(0.5)).collect::<Vec<f64>>();
        found[1] += u32::from(
            kolmogorov_smirnov(&one_cluster(&times(&a)), &one_cluster(&times(&b)), 99, &mut rng)
                .expect("samples")
                .p
                <= 0.05,
        );
    }

    assert!(found[0] >= 18 && found[1] >= 18, "{found:?} of 20");
}

#[test]
fn the_interval_of_the_difference_holds_the_true_one_as_often_as_it_says() {
    let mut rng = rng(5, "coverage");
    // Of 300 intervals at 95 %, 285 should contain the true shift, and four standard errors are 15. For 100 trials
    // these numbers are 95 and 9. There is no upper bound, because the percentile interval of a median tends to be too
    // wide.
    let (trials, covered_min) = hearsay_testing::size((100, 86), (300, 270));
    let shift = 3.0;
    let mut covered = 0;

    for _ in 0..trials {
        let a: Vec<f64> = (0..60).map(|_| 20.0 + 10.0 * unit(&mut rng)).collect();
        let b: Vec<f64> = (0..60).map(|_| 20.0 + shift + 10.0 * unit(&mut rng)).collect();
        let found = distance(&one_cluster(&a), &one_cluster(&b), median_of, 200, &mut rng).expect("samples");
        covered += u32::from(found.interval.low <= shift && shift <= found.interval.high);
    }

    assert!((covered_min..=trials).contains(&covered), "{covered} of {trials}");
}

#[test]
fn a_difference_is_told_as_such_and_as_a_share() {
    let found = distance(
        &one_cluster(&[2.0; 5]),
        &one_cluster(&[3.0; 9]),
        mean_of,
        20,
        &mut rng(6, "test"),
    )
    .expect("samples");
    let point = |value| Interval { low: value, high: value };
    assert_eq!(
        (found.difference, found.interval, found.relative),
        (1.0, point(1.0), 0.5)
    );
    assert_eq!(found.relative_interval, point(0.5));

    assert_eq!(
        distance(
            &one_cluster(&[NEVER; 3]),
            &one_cluster(&[1.0; 3]),
            median_of,
            20,
            &mut rng(6, "test")
        ),
        None
    );
    assert_eq!(
        distance::<f64>(
            &one_cluster(&[]),
            &one_cluster(&[1.0; 3]),
            median_of,
            20,
            &mut rng(6, "test")
        ),
        None
    );
}

/// All events of a cluster have the same value, so the precision of the mean depends on the number of clusters, not on
/// the number of events.
#[test]
fn intervals_are_those_of_clusters_where_there_are_several() {
    let wide: Vec<Vec<f64>> = (0..8).map(|cluster| vec![f64::from(cluster); 100]).collect();
    let ones = [vec![1.0; 10], vec![1.0; 10]];
    let found = |b: &[Vec<f64>]| {
        distance(&ones, b, mean_of, 4_000, &mut rng(9, "test"))
            .expect("samples")
            .interval
    };
    let clusters = found(&wide);
    let events = found(&[wide.concat()]);

    // The values 0 to 7 have a standard deviation of 2.29. The interval is therefore ±1.96·2.29/√8 = ±1.59 for eight
    // clusters, and ±0.16 for 800 independent events.
    assert!((clusters.high - clusters.low - 3.17).abs() < 0.3, "{clusters:?}");
    assert!((events.high - events.low - 0.317).abs() < 0.03, "{events:?}");
}

/// The values 1, 2, 3 and 4 deviate from their mean by −1.5, −0.5, 0.5 and 1.5. The products of neighbours add up to
/// 0.75 − 0.25 + 0.75 = 1.25, and the squares to 5.
#[test]
fn the_correlation_with_the_next_value_by_hand() {
    assert!((lag_one(&[1.0, 2.0, 3.0, 4.0]).expect("four values") - 0.25).abs() < 1e-12);
    assert!((lag_one(&[1.0, -1.0, 1.0, -1.0]).expect("four values") + 0.75).abs() < 1e-12);
    assert_eq!(
        (lag_one(&[1.0; 9]), lag_one(&[1.0, 2.0]), lag_one(&[1.0, NEVER, 2.0])),
        (None, None, None)
    );
}

/// Holm's method multiplies the smallest p-value by the number of tests, the next by one less, and so on. An adjusted
/// value is never smaller than the one before it.
#[test]
fn adjusted_p_values_by_hand() {
    assert_eq!(holm(&[0.01, 0.04, 0.03]), [0.03, 0.06, 0.06]);
    assert_eq!(holm(&[0.5, 0.9]), [1.0, 1.0]);
    assert_eq!(holm(&[]), [0.0; 0]);
}
