//! Chooses the *origin* of each event of an experiment, which is the node that starts it, and the time at which it
//! starts. Real and simulated runs share these functions, and all choices are derived from the seed.

use std::collections::BTreeSet;
use std::time::Duration;

use rand_core::Rng as _;

use super::RunKey;
use super::schedule::{Strike, seed_for, stream};

/// Chooses the origin of event `index` among the `eligible` node names. Returns `None` if the list is empty.
///
/// Each node draws a rank for the event, and the least wins. So two settings get the same origin unless a fault has
/// taken that very node.
#[must_use]
pub fn choose<'a>(seed: u64, key: &RunKey, index: u32, eligible: &[&'a str]) -> Option<&'a str> {
    let event_seed = seed_for(seed, key, &format!("origin/{index}"));
    eligible
        .iter()
        .copied()
        .min_by_key(|name| netem::seed::child(event_seed, name))
}

/// Returns the warning for an event that could not start because it had no origin. `chosen` is the origin that the plan
/// names, if any.
#[must_use]
pub fn not_started(index: u32, chosen: Option<&str>) -> String {
    let reason = chosen.map_or("no node is awake".to_owned(), |name| {
        format!("its origin {name} is not a member now")
    });
    format!("event {index} was not started: {reason}")
}

/// Returns a uniformly random offset within an interval of length `stretch`, for event `index`.
#[must_use]
pub fn phase(seed: u64, key: &RunKey, index: u32, stretch: Duration) -> Duration {
    let mut rng = stream(seed, key, &format!("phase/{index}"));
    // The random number, divided by 2^64, is the fraction of the interval.
    let nanos = (u128::from(rng.next_u64()) * stretch.as_nanos()) >> 64;
    Duration::from_nanos(u64::try_from(nanos).expect("a part of a time that a plan can hold"))
}

/// Returns the start time of event `index`, measured from the beginning of the run. This is for plans that start one
/// event in each interval of length `every`, without waiting for earlier events.
#[must_use]
pub fn start(seed: u64, key: &RunKey, index: u32, every: Duration) -> Duration {
    every * index + phase(seed, key, index, every)
}

/// Returns the nodes for which a sleep, a leave, a crash or a partition begins between the times `since` and `until` of
/// the run, both included.
///
/// Callers do not choose these nodes as origins. If an origin vanished before it had sent its event, the run would say
/// nothing about the spread.
#[must_use]
pub fn struck_between(strikes: &[Strike], since: Duration, until: Duration) -> BTreeSet<&str> {
    strikes
        .iter()
        .filter(|strike| strike.action.outage().is_some() && (since..=until).contains(&strike.at))
        .flat_map(|strike| strike.victims.iter().map(String::as_str))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Action, Crash};

    fn key() -> RunKey {
        RunKey { size: 4, setting: "s".to_owned() }
    }

    #[test]
    fn all_eligible_nodes_get_their_turn_and_nobody_else_does() {
        let eligible = ["n001", "n003", "n004"];
        let chosen: BTreeSet<&str> = (0..60)
            .map(|index| choose(1, &key(), index, &eligible).expect("somebody is eligible"))
            .collect();
        assert_eq!(chosen, BTreeSet::from(eligible));
        assert_eq!(choose(1, &key(), 0, &[]), None);
    }

    #[test]
    fn another_setting_with_fewer_nodes_has_the_same_origin_wherever_it_can() {
        let other_key = RunKey { setting: "other".to_owned(), ..key() };
        for index in 0..40 {
            let origin = choose(1, &key(), index, &["n001", "n002", "n003", "n004"]);
            let other = choose(1, &other_key, index, &["n002", "n003", "n004"]);
            assert!(origin == other || origin == Some("n001"), "{origin:?} {other:?}");
        }
    }

    #[test]
    fn the_choice_depends_on_nothing_but_its_arguments() {
        let eligible = ["n001", "n002", "n003", "n004"];
        let sequence = |seed| {
            (0..20)
                .map(|index| choose(seed, &key(), index, &eligible))
                .collect::<Vec<_>>()
        };
        assert_eq!(sequence(5), sequence(5));
        assert_ne!(sequence(5), sequence(6));
    }

    #[test]
    fn each_event_starts_within_its_own_stretch_at_any_moment_of_it() {
        let every = Duration::from_millis(100);
        let offsets: Vec<Duration> = (0..1_000)
            .map(|index| start(1, &key(), index, every) - every * index)
            .collect();
        assert!(offsets.iter().all(|&offset| offset < every));

        // The mean of 1,000 uniform draws is 50 ms, and four standard deviations are 3.7 ms.
        // The sum of 1,000 values in seconds equals their mean in milliseconds.
        let mean = offsets.iter().sum::<Duration>().as_secs_f64();
        assert!((mean - 50.0).abs() < 3.7, "{mean}");

        assert_eq!(start(1, &key(), 7, every), start(1, &key(), 7, every));
        assert_ne!(phase(1, &key(), 7, every), phase(2, &key(), 7, every));
    }

    #[test]
    fn a_node_about_to_vanish_is_told_apart_at_both_ends_of_the_window() {
        let strike = |at, action, victim: &str| Strike {
            fault: 0,
            text: String::new(),
            at: Duration::from_millis(at),
            action,
            victims: vec![victim.to_owned()],
        };
        let loss = Action::Loss(
            netem::spec::Loss {
                probability: netem::spec::Probability::new(0.5).expect("in range"),
                direction: netem::spec::Direction::Out,
            },
            None,
        );

        let strikes = [
            strike(99, Action::Crash(Crash::default()), "n001"),
            strike(100, Action::Crash(Crash::default()), "n002"),
            strike(200, Action::Leave, "n003"),
            strike(201, Action::Leave, "n004"),
            strike(150, loss, "n005"),
        ];

        let struck = struck_between(&strikes, Duration::from_millis(100), Duration::from_millis(200));
        assert_eq!(struck, BTreeSet::from(["n002", "n003"]));
    }
}
