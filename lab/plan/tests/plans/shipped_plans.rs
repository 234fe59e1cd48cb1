//! Tests the experiment plans in `experiments/plans`, and the example plan in `docs/lab/plans.md`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use gossip_plan::{Action, Plan};

/// Returns the plans directly in `experiments/plans`, each with its path.
fn top_level_plans() -> Vec<(PathBuf, Plan)> {
    plans_in("../../experiments/plans")
}

/// Loads all plans in `folder`, which is relative to this crate, sorted by path. Panics if a plan is invalid.
fn plans_in(folder: &str) -> Vec<(PathBuf, Plan)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let mut files: Vec<PathBuf> = std::fs::read_dir(&folder)
        .expect("the plans' folder")
        .map(|entry| entry.expect("an entry of the folder").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .collect();
    files.sort();

    files
        .into_iter()
        .map(|path| {
            let plan = Plan::load(&path).unwrap_or_else(|error| panic!("{error}"));
            (path, plan)
        })
        .collect()
}

#[test]
fn every_plan_of_the_repository_is_good_and_asks_a_question() {
    let plans = top_level_plans();
    let names: Vec<&str> = plans.iter().map(|(_, plan)| plan.name.as_str()).collect();
    assert_eq!(
        names,
        [
            "delay",
            "eager",
            "fanout",
            "flood",
            "kill",
            "large",
            "leave",
            "loss",
            "mixed",
            "network",
            "overview",
            "peers-crash",
            "peers-idle",
            "peers-join",
            "peers",
            "quick",
            "reality-eager",
            "reality",
            "regions",
            "scale",
            "sleep",
            "spread",
            "traffic",
            "worker"
        ]
    );

    for (path, plan) in &plans {
        assert_eq!(
            path.file_stem().and_then(|stem| stem.to_str()),
            Some(plan.name.as_str()),
            "{}",
            path.display()
        );
        assert!(
            plan.question.ends_with('?'),
            "{}: its question is {:?}",
            path.display(),
            plan.question
        );

        // Five plans may have few events. `overview` is the default plan and must be short. The other four measure
        // crashes, and the cost of joining and of idle nodes.
        let enough = plan.events.count >= 20
            || ["kill", "overview", "peers-crash", "peers-idle", "peers-join"].contains(&plan.name.as_str());
        assert!(enough, "{}: too few events for a band of 10 to 90 %", path.display());
    }
}

#[test]
fn each_plan_of_a_paper_states_what_the_paper_found() {
    let plans = plans_in("../../experiments/plans/papers");
    let names: Vec<&str> = plans.iter().map(|(_, plan)| plan.name.as_str()).collect();
    assert_eq!(names, ["plumtree", "swim", "threshold"]);

    for (path, _) in &plans {
        let plan = Plan::load(path).expect("it was loaded before");
        assert!(!plan.published.is_empty(), "{}", path.display());
    }
}

/// A sleeping node is suspected one protocol period after it fell asleep at the earliest. It is declared dead after the
/// shortest suspicion timeout (Lifeguard, LHA-Suspicion), which is α·max(1, log10 N)·T′ or `suspicion_min`, whichever
/// is longer. Once the node is awake, its refutation needs half a second to spread.
#[test]
fn no_sleeper_of_the_plans_can_be_declared_dead() {
    let mut sleeps = 0;
    for (path, plan) in top_level_plans() {
        let config = plan.protocol.config().expect("checked while it was read");
        let smallest = plan.cluster.sizes.iter().copied().min().expect("at least one size");
        // α is `suspicion_multiplier`, N is the cluster size, and T′ is `probe_interval`.
        let factor = f64::from(config.suspicion_multiplier) * f64::from(smallest).log10().max(1.0);
        let shortest_suspicion = config.probe_interval.mul_f64(factor).max(config.suspicion_min);
        let spread = Duration::from_millis(500);

        for fault in plan.settings.iter().flat_map(|setting| &setting.faults) {
            if let Action::Sleep(sleep) = fault.action {
                sleeps += 1;
                let refuted_after = sleep.duration.get() + spread;
                assert!(
                    refuted_after <= shortest_suspicion + config.probe_interval,
                    "{}: {fault} reaches {shortest_suspicion:?}",
                    path.display()
                );
            }
        }
    }

    assert!(sleeps >= 2, "sleep and mixed have sleepers");
}

/// The example in docs/lab/plans.md must be a valid plan, and the error that it quotes must be the real one.
#[test]
fn the_guide_tells_the_truth() {
    let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/lab/plans.md");
    let guide = std::fs::read_to_string(guide).expect("the guide");
    let (_, rest) = guide.split_once("```toml\n").expect("the block begins");
    let (example, _) = rest.split_once("```").expect("the block ends");

    let plan = Plan::parse("plan.toml", example).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!((plan.runs().len(), plan.settings[1].faults.len()), (4, 2));

    let mistaken = example.replace("probability = 0.1", "probability = 1.4");
    let error = Plan::parse("plan.toml", &mistaken).expect_err(&mistaken).to_string();
    assert!(
        guide.contains(&format!("{error}\n")),
        "the guide does not quote {error}"
    );
}

#[test]
fn the_files_of_a_released_scenario_never_change() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../experiments/plans/bench");
    for (name, start_of_hash) in [
        ("blackout-v1.part", "a93d73bf3473b54d"),
        ("blocks-v1.part", "b51509cd03277b4f"),
        ("churn-v1.part", "486563dd9b35eda3"),
        ("common-v1.part", "95398123781945a3"),
        ("map-v1.csv", "0831c73ec839b894"),
        ("silent-v1.part", "429fd9048053dc8d"),
        ("small-v1.part", "5028842ab07956f5"),
    ] {
        let hash = gossip_plan::file::sha256(&folder.join(name)).unwrap();
        assert!(
            hash.starts_with(start_of_hash),
            "papers cite {name}: add a new version instead"
        );
    }
}
