//! Runs whole experiments against the mock nodes of `support`, over real TCP. The tests check the orders that the
//! master sends to the nodes, what it waits for, and the records in its log.

use std::collections::BTreeSet;

use gossip_plan::node_name;
use gossip_records::control::{Impairment, Order};
use gossip_records::record::{MASTER, RecordBody};
use master::experiment::conductor::ExperimentError;

use crate::support::{self, MockCluster, Quirks, master_records, plan, run_plan, warnings};

/// Returns a tuple for each completed event: its run, the number of nodes that were expected to receive it, the number
/// that did, and the names of the missing nodes.
fn completed_events(log: &gossip_records::read::Log) -> Vec<(u32, u32, u32, Vec<String>)> {
    log.lines
        .iter()
        .filter_map(|line| match &line.record.what {
            RecordBody::EventCompleted { expected, informed, missing, .. } => {
                Some((line.run, *expected, *informed, missing.clone()))
            }
            _ => None,
        })
        .collect()
}

#[tokio::test]
async fn without_faults_every_event_settles_at_every_size() {
    let (result, log) = run_plan(&plan("[5, 3]", 4, ""), &MockCluster::new(Quirks::default())).await;
    result.expect("nothing goes wrong");

    let expected: Vec<_> = (0..4)
        .map(|_| (0, 3, 3, vec![]))
        .chain((0..4).map(|_| (1, 5, 5, vec![])))
        .collect();
    assert_eq!(completed_events(&log), expected);
    assert!(warnings(&log).is_empty(), "{:?}", warnings(&log));

    // The cluster grows: three nodes first, two more for the second run.
    let joined: Vec<(u32, u32)> = master_records(&log)
        .into_iter()
        .filter_map(|what| match what {
            RecordBody::Converged { size, joined, .. } => Some((*size, *joined)),
            _ => None,
        })
        .collect();
    assert_eq!(joined, [(3, 3), (5, 2)]);
    let added = master_records(&log)
        .into_iter()
        .filter(|what| matches!(what, RecordBody::NodeAdded { .. }))
        .count();
    assert_eq!(added, 5);
    assert_eq!(
        master_records(&log).last(),
        Some(&&RecordBody::RunEnded { complete: true })
    );

    // The first counters of every node come before the first event of its run.
    for (run, size) in [(0, 3), (1, 5)] {
        let lines: Vec<_> = log.lines.iter().filter(|line| line.run == run).collect();
        let first_event = lines
            .iter()
            .position(|line| matches!(line.record.what, RecordBody::EventStarted { .. }))
            .expect("events were started");
        let with_baseline: BTreeSet<&str> = lines[..first_event]
            .iter()
            .filter(|line| matches!(line.record.what, RecordBody::Traffic { .. }))
            .map(|line| line.node.as_str())
            .collect();
        assert_eq!(with_baseline.len(), size);
    }
}

#[tokio::test]
async fn new_nodes_join_through_earlier_ones_and_the_first_through_nobody() {
    let cluster = MockCluster::new(Quirks::default());
    let (result, _) = run_plan(&plan("[6]", 1, ""), &cluster).await;
    result.expect("nothing goes wrong");

    for index in 0..6 {
        let orders = cluster.orders(&node_name(index));
        let Some(Order::Join { seeds }) = orders.first() else {
            panic!("the first order is to join: {orders:?}")
        };
        // A node gets at most three seeds.
        assert_eq!(seeds.len(), 3.min(index as usize));
        // Node `index` has the address 127.99.0.(index + 1), so earlier nodes have addresses that sort before it.
        assert!(
            seeds
                .iter()
                .all(|seed| seed.to_string() < format!("127.99.0.{}", index + 1)),
            "{seeds:?}"
        );
        assert!(matches!(orders.last(), Some(Order::Stop)));
    }
}

#[tokio::test]
async fn the_same_seed_starts_the_same_events_at_the_same_nodes() {
    let origins = |log: &gossip_records::read::Log| -> Vec<String> {
        let started =
            |line: &&gossip_records::record::Line| matches!(line.record.what, RecordBody::EventStarted { .. });
        log.lines.iter().filter(started).map(|line| line.node.clone()).collect()
    };

    let (_, one) = run_plan(&plan("[4]", 6, ""), &MockCluster::new(Quirks::default())).await;
    let (_, two) = run_plan(&plan("[4]", 6, ""), &MockCluster::new(Quirks::default())).await;

    assert_eq!(origins(&one), origins(&two));
    assert!(
        origins(&one).iter().collect::<BTreeSet<_>>().len() > 1,
        "all events start at one node"
    );
}

/// Two settings for a plan: one with four kinds of faults, and then one without any.
const MIXED_SETTINGS: &str = r#"
[[setting]]
name = "mixed"
[[setting.fault]]
loss = { probability = 0.1 }
[[setting.fault]]
sleep = { duration = "400ms" }
nodes = { random = 2 }
at = "100ms"
[[setting.fault]]
leave = {}
nodes = { random = 1 }
at = "150ms"
[[setting.fault]]
crash = {}
nodes = { random = 1 }
at = "200ms"
[[setting]]
name = "afterwards"
"#;

#[tokio::test]
async fn sleepers_are_waited_for_and_the_gone_are_not_and_come_back_for_the_next_run() {
    let cluster = MockCluster::new(Quirks::default());
    let (result, log) = run_plan(&plan("[8]", 6, MIXED_SETTINGS), &cluster).await;
    result.expect("nothing goes wrong");
    assert!(warnings(&log).is_empty(), "{:?}", warnings(&log));

    let settled = completed_events(&log);
    let expected_in_first_run: Vec<u32> = settled
        .iter()
        .filter(|event| event.0 == 0)
        .map(|event| event.1)
        .collect();
    assert_eq!(
        expected_in_first_run.last(),
        Some(&6),
        "two of eight are gone at the end: {expected_in_first_run:?}"
    );
    assert!(
        settled.iter().all(|(_, expected, informed, _)| expected == informed),
        "{settled:?}"
    );
    assert!(settled.iter().filter(|event| event.0 == 1).all(|event| event.1 == 8));

    let ordered: Vec<(u32, &str)> = master_records(&log)
        .into_iter()
        .filter_map(|what| match what {
            RecordBody::FaultOrdered { fault, target, .. } => Some((*fault, target.as_str())),
            _ => None,
        })
        .collect();
    let by_fault = |fault| {
        ordered
            .iter()
            .filter(|(index, _)| *index == fault)
            .map(|(_, target)| *target)
            .collect::<Vec<_>>()
    };
    // The loss applies to all eight nodes. Two nodes sleep, one leaves and one crashes.
    assert_eq!([0, 1, 2, 3].map(|fault| by_fault(fault).len()), [8, 2, 1, 1]);

    let killed: Vec<&str> = master_records(&log)
        .into_iter()
        .filter_map(|what| match what {
            RecordBody::NodeKilled { name } => Some(name.as_str()),
            _ => None,
        })
        .collect();
    assert_eq!(killed, by_fault(3));

    // The last records of the node that left have arrived, although it exited at once.
    let stopped: Vec<&str> = log
        .lines
        .iter()
        .filter(|line| matches!(line.record.what, RecordBody::NodeStopped))
        .map(|line| line.node.as_str())
        .collect();
    assert_eq!(stopped, by_fault(2));

    // Only the two nodes that left or crashed are started again for the second run, under their old names.
    let convergences = master_records(&log).into_iter().filter_map(|what| match what {
        RecordBody::Converged { size, joined, .. } => Some((*size, *joined)),
        _ => None,
    });
    assert_eq!(convergences.collect::<Vec<_>>(), [(8, 8), (8, 2)]);

    // All survivors had declared the crashed node dead before the run ended.
    let end = log
        .lines
        .iter()
        .position(|line| matches!(line.record.what, RecordBody::RunEnded { .. }))
        .expect("it ended");
    let declarers: BTreeSet<&str> = log.lines[..end]
        .iter()
        .filter(|line| matches!(line.record.what, RecordBody::MemberChanged { .. }))
        .map(|line| line.node.as_str())
        .collect();
    assert_eq!(declarers.len(), 6);
}

#[tokio::test]
async fn a_fault_at_the_start_holds_before_the_first_event_starts() {
    let setting = "[[setting]]\nname = \"loss\"\n[[setting.fault]]\nloss = { probability = 0.5 }\n";
    let (result, log) = run_plan(&plan("[4]", 1, setting), &MockCluster::new(Quirks::default())).await;
    result.expect("nothing goes wrong");

    let stamps = |wanted: fn(&RecordBody) -> bool| -> Vec<u64> {
        let lines = log
            .lines
            .iter()
            .filter(|line| line.node != MASTER && wanted(&line.record.what));
        lines.map(|line| line.record.at_ns).collect()
    };

    let applied = stamps(|what| matches!(what, RecordBody::FaultApplied { .. }));
    let started = stamps(|what| matches!(what, RecordBody::EventStarted { .. }));
    assert_eq!((applied.len(), started.len()), (4, 1));
    assert!(applied.iter().all(|at| at < &started[0]));
}

#[tokio::test]
async fn a_partition_is_ordered_from_one_side_against_all_of_the_other() {
    let setting = "[[setting]]\nname = \"split\"\n[[setting.fault]]\npartition = { duration = \"200ms\" }\n\
                   nodes = { named = [\"n001\", \"n003\"] }\n";
    let cluster = MockCluster::new(Quirks::default());
    let (result, log) = run_plan(&plan("[5]", 3, setting), &cluster).await;
    result.expect("nothing goes wrong");

    for (name, is_named) in [("n001", true), ("n002", false), ("n003", true), ("n004", false)] {
        let blocks: Vec<usize> = cluster
            .orders(name)
            .iter()
            .filter_map(|order| match order {
                Order::Impair { impairment: Impairment::Block { peers, .. }, .. } => Some(peers.len()),
                _ => None,
            })
            .collect();
        // Each of the two named nodes blocks the three nodes on the other side.
        assert_eq!(blocks, if is_named { vec![3] } else { vec![] }, "{name}");
    }

    let healed = cluster.orders("n001").contains(&Order::Heal);
    assert!(healed, "faults end with the run");
    assert!(
        completed_events(&log)
            .iter()
            .all(|(_, expected, informed, _)| (*expected, *informed) == (5, 5))
    );
}

#[tokio::test]
async fn an_event_that_a_node_never_learns_settles_at_the_limit_and_names_it() {
    let quirks = Quirks {
        ignoring_events: BTreeSet::from(["n002".to_owned()]),
        ..Quirks::default()
    };
    let mut short_plan = plan("[3]", 1, "");
    short_plan.events.limit = netem::spec::Span::from_millis(300);

    // The seed chooses the origin. Seeds are tried until two events have run into the time limit.
    let mut timeouts = 0;
    for seed in 0..8 {
        short_plan.seed = seed;
        let (result, log) = run_plan(&short_plan, &MockCluster::new(quirks.clone())).await;
        result.expect("a lost event is a result, not an error");

        match completed_events(&log).as_slice() {
            [(0, 3, 2, missing)] => {
                assert_eq!(missing, &["n002"]);
                timeouts += 1;
            }
            // The node that receives no events was itself the origin.
            [(0, 3, 3, missing)] => assert!(missing.is_empty()),
            other => panic!("{other:?}"),
        }

        if timeouts == 2 {
            return;
        }
    }

    panic!("in eight runs the deaf node was hardly ever told of an event");
}

#[tokio::test]
async fn a_cluster_that_does_not_converge_says_who_misses_whom() {
    let blind = std::collections::BTreeMap::from([("n003".to_owned(), BTreeSet::from(["n001".to_owned()]))]);
    let mut short_plan = plan("[4]", 1, "");
    short_plan.cluster.convergence_limit = netem::spec::Span::from_millis(400);
    let (result, log) = run_plan(
        &short_plan,
        &MockCluster::new(Quirks { hidden_members: blind, ..Quirks::default() }),
    )
    .await;

    let error = result.expect_err("n003 never sees n001").to_string();
    assert_eq!(
        error,
        "the cluster of 4 did not converge within 400ms: n003 misses n001"
    );
    assert!(
        !master_records(&log)
            .iter()
            .any(|what| matches!(what, RecordBody::RunStarted { .. }))
    );
}

#[tokio::test]
async fn a_node_that_vanishes_ends_the_experiment_and_what_was_recorded_stays() {
    let quirks = Quirks {
        die_at_collect: [("n002".to_owned(), 3)].into(),
        ..Quirks::default()
    };
    let (result, log) = run_plan(&plan("[4]", 5, ""), &MockCluster::new(quirks)).await;

    let error = result.expect_err("a node is missing");
    assert!(
        matches!(&error, ExperimentError::Vanished { name, .. } if name == "n002"),
        "{error}"
    );
    assert!(!completed_events(&log).is_empty(), "what settled before is in the log");
    assert_eq!(
        master_records(&log).last(),
        Some(&&RecordBody::RunEnded { complete: false })
    );
}

#[tokio::test]
async fn a_lost_connection_loses_and_repeats_no_record() {
    let quirks = Quirks {
        drop_at_collect: [("n001".to_owned(), 2), ("n003".to_owned(), 3)].into(),
        ..Quirks::default()
    };
    let (result, log) = run_plan(&plan("[4]", 4, ""), &MockCluster::new(quirks)).await;
    result.expect("the nodes come back");

    // `support::read_log` has already checked for duplicate records, so this loop looks for gaps.
    for name in ["n001", "n002", "n003", "n004"] {
        let numbers: Vec<u64> = log
            .lines
            .iter()
            .filter(|line| line.node == name)
            .map(|line| line.record.number)
            .collect();
        assert_eq!(numbers, (0..numbers.len() as u64).collect::<Vec<_>>(), "{name}");
    }
    assert!(
        completed_events(&log)
            .iter()
            .all(|(_, expected, informed, _)| expected == informed)
    );
}

#[tokio::test]
async fn the_clock_of_another_kernel_is_estimated_within_the_stated_bound() {
    let skews = [("n001", 3_600_000_000_000_i64), ("n002", -1_234_567)];
    let skew_ns = skews.iter().map(|(name, skew)| ((*name).to_owned(), *skew)).collect();
    let (result, log) = run_plan(
        &plan("[3]", 1, ""),
        &MockCluster::new(Quirks { skew_ns, ..Quirks::default() }),
    )
    .await;
    result.expect("nothing goes wrong");

    let offset = |wanted: &str| {
        let offsets = master_records(&log).into_iter().filter_map(|what| match what {
            RecordBody::ClockOffset { name, offset_ns, error_ns } if name == wanted => Some((*offset_ns, *error_ns)),
            _ => None,
        });
        offsets.collect::<Vec<_>>()
    };

    for (name, skew) in skews {
        let offsets = offset(name);
        assert_eq!(offsets.len(), 1, "{name}");
        let (offset_ns, error_ns) = offsets[0];
        assert!(error_ns > 0 && error_ns < 100_000_000, "{name}: ± {error_ns} ns");
        assert!(
            (offset_ns + skew).unsigned_abs() <= error_ns,
            "{name}: {offset_ns} ± {error_ns} for {skew}"
        );
    }
    assert_eq!(offset("n003"), [(0, 0)], "one kernel, one clock");
}

#[tokio::test]
async fn a_refused_event_fails_the_run() {
    let refusing = (0..3).map(node_name).collect();
    let mut short_plan = plan("[3]", 2, "");
    short_plan.events.limit = netem::spec::Span::from_millis(100);

    let (result, log) = run_plan(&short_plan, &MockCluster::new(Quirks { refusing, ..Quirks::default() })).await;
    assert!(matches!(result, Err(ExperimentError::Deviated(_))), "{result:?}");
    assert!(support::failure(&log).contains("I would rather not"));
}

#[tokio::test]
async fn nodes_that_never_connect_are_named() {
    let mute = BTreeSet::from(["n002".to_owned()]);
    let plan = plan("[3]", 1, "");
    let out = tempfile::tempdir().expect("a temporary folder");
    let cluster = MockCluster::new(Quirks { never_connecting: mute, ..Quirks::default() });
    let (mut conductor, _) = support::new_conductor(&plan, &cluster, out.path()).await;

    let error = conductor.run_plan().await.expect_err("n002 is mute").to_string();
    assert!(error.contains("n002") && !error.contains("n001"), "{error}");
    conductor.shut_down().await.expect("pretended nodes can be stopped");
}
