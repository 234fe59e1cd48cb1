//! A few plans of random faults. CI runs many more.

use gossip_sim::chaos::{Outcome, Plan, plan_of, run};
use test_support::size;

#[test]
fn a_plan_and_its_text_give_the_same_run() {
    let plan = plan_of(107);
    let Outcome { violation, tally } = run(&plan, None);
    assert_eq!(violation, None);
    assert!(tally.datagrams > 1_000 && !tally.acts.is_empty());
    let again = run(&Plan::parse(&plan.to_text()).unwrap(), None);
    assert_eq!(again.tally, tally);
    // The acts have an effect.
    let calm = run(&Plan { acts: Vec::new(), ..plan }, None);
    assert_eq!(calm.violation, None);
    assert_ne!(calm.tally, tally);
}

#[test]
fn some_seeds_break_no_promise() {
    for seed in size(107..110, 106..112) {
        let Outcome { violation, tally } = run(&plan_of(seed), None);
        assert_eq!(violation.map(|violation| violation.to_string()), None, "gossip-sim replay {seed}");
        assert!(tally.acts.values().sum::<u64>() > 3, "faults happened");
    }
}

#[test]
fn without_faults_there_is_no_false_suspicion() {
    for seed in size(107..109, 107..111) {
        let plan = Plan { acts: Vec::new(), loss_per_mille: 0, ..plan_of(seed) };
        let Outcome { violation, tally } = run(&plan, None);
        assert_eq!(violation, None);
        // Only the crash in the calm causes suspicions.
        let false_alarms = tally.counted.get("refutations").copied().unwrap_or(0);
        assert_eq!(false_alarms, 0, "seed {seed}");
    }
}

/// Plans that random seeds found, from before the correction.
#[test]
fn plans_that_failed_once_break_no_promise() {
    for plan in [
        // Others at a bound used up the exchanges that would have brought an event.
        include_str!("plans/others-at-a-bound.toml"),
        // Events that had expired at only some members caused exchanges while the cluster counted as idle.
        include_str!("plans/unequal-lifetimes.toml"),
        // An event that a process received right after a pause counted as older by that pause.
        include_str!("plans/received-after-a-pause.toml"),
        // A newcomer took events that had waited at a paused member for ones of its own life, and reported their gaps.
        include_str!("plans/forwarded-after-a-pause.toml"),
        // A newcomer heard of itself after seconds, took that for a former life, and seemed restarted.
        include_str!("plans/newcomer-on-a-slow-path.toml"),
        // A restored node whose clock was set forward refused events that it had missed.
        include_str!("plans/clock-set-forward.toml"),
        // On a slow path each exchange was replaced by a new one before it had enough symbols.
        include_str!("plans/exchanges-on-a-slow-path.toml"),
        // A seed that left and returned before it had admitted anybody seemed restarted.
        include_str!("plans/seed-leaves-at-once.toml"),
    ] {
        let plan = Plan::parse(plan).unwrap();
        // After any change of the protocol, one run may pass by chance.
        std::thread::scope(|scope| {
            for seed in size(100..101, 100..110).chain([plan.seed]) {
                let plan = &plan;
                scope.spawn(move || {
                    let violation = run(&Plan { seed, ..plan.clone() }, None).violation;
                    assert_eq!(
                        violation.map(|violation| violation.to_string()),
                        None,
                        "plan {}, seed {seed}",
                        plan.seed
                    );
                });
            }
        });
    }
}
