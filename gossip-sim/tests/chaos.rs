//! Runs a few chaos tests; CI runs many more.

use gossip_sim::chaos::{Outcome, Plan, plan_of, run};
use hearsay_testing::size;

#[test]
fn a_plan_and_its_text_give_the_same_run() {
    let plan = plan_of(107);
    let Outcome { violation, tally } = run(&plan, None);
    assert_eq!(violation, None);
    assert!(tally.datagrams > 1_000 && !tally.acts.is_empty());

    let again = run(&Plan::parse(&plan.to_text()).unwrap(), None);
    assert_eq!(again.tally, tally);

    // Without its acts the plan gives another run, so the acts have an effect.
    let calm = run(&Plan { acts: Vec::new(), ..plan }, None);
    assert_eq!(calm.violation, None);
    assert_ne!(calm.tally, tally);
}

#[test]
fn some_seeds_break_no_promise() {
    for seed in size(107..110, 106..112) {
        let Outcome { violation, tally } = run(&plan_of(seed), None);
        assert_eq!(
            violation.map(|violation| violation.to_string()),
            None,
            "gossip-sim replay {seed}"
        );
        assert!(tally.acts.values().sum::<u64>() > 3, "faults happened");
    }
}

#[test]
fn without_faults_there_is_no_false_suspicion() {
    for seed in size(107..109, 107..111) {
        let plan = Plan {
            acts: Vec::new(),
            loss_per_mille: 0,
            ..plan_of(seed)
        };
        let Outcome { violation, tally } = run(&plan, None);
        assert_eq!(violation, None);
        // The only suspicions come from the crash that every run has in the calm, and a crashed node refutes none.
        let false_alarms = tally.counted.get("refutations").copied().unwrap_or(0);
        assert_eq!(false_alarms, 0, "seed {seed}");
    }
}

/// These are regression tests. Random seeds found each plan, and the comment above it names the defect that it guards
/// against.
#[test]
fn plans_that_failed_once_break_no_promise() {
    for plan in [
        // Other members that had reached a limit used up the anti-entropy exchanges that would have delivered an event.
        include_str!("plans/others-at-a-bound.toml"),
        // Events that had expired at only some members caused anti-entropy exchanges while the cluster counted as idle.
        include_str!("plans/unequal-lifetimes.toml"),
        // An event that a process received right after a pause was treated as older by the length of that pause.
        include_str!("plans/received-after-a-pause.toml"),
        // A new member mistook events that had waited at a paused member for events since its own start, and reported
        // gaps in them.
        include_str!("plans/forwarded-after-a-pause.toml"),
        // A new member heard of itself only after seconds, mistook that for news of an earlier run, and appeared to
        // have restarted.
        include_str!("plans/newcomer-on-a-slow-path.toml"),
        // A restored node whose clock was set forward refused events that it had missed.
        include_str!("plans/clock-set-forward.toml"),
        // On a slow path, each anti-entropy exchange was replaced by a new one before it had received enough coded
        // symbols.
        include_str!("plans/exchanges-on-a-slow-path.toml"),
        // A seed node that left and returned before it had admitted any member appeared to have restarted.
        include_str!("plans/seed-leaves-at-once.toml"),
        // The checker of names forgot the lives of a name if the last process with that name had never joined.
        include_str!("plans/last-process-never-joined.toml"),
        // The checker of spreading set a new member's report of a missed event against an event from before its start.
        include_str!("plans/newcomer-misses-an-event.toml"),
    ] {
        let plan = Plan::parse(plan).unwrap();

        // Each plan runs with several seeds, because after any change of the protocol a single run may pass by chance.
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
