//! Runs plans in the simulator and checks the timing in their records. The tests cover faults that end, repeat or
//! affect single links, limits on bandwidth, sweeps over a parameter, and traffic of applications.

use std::collections::BTreeMap;

use gossip_records::record::{MemberState, RecordBody, Via};

use super::*;

/// Simulates `size` nodes that know each other from the start, with `rest` as the remainder of the plan. Checks that
/// the result can be verified and repeated, and returns its log.
fn simulate(size: u32, rest: &str) -> Log {
    let workdir = Workdir::with_plan(&format!(
        "name = \"p\"\n[cluster]\nsizes = [{size}]\nstart = \"preloaded\"\n{rest}"
    ));
    workdir.run("run p.toml --out r", 0);
    workdir.run("verify r/latest", 0);
    workdir.run("rerun r/latest", 0);
    workdir.log("r/latest")
}

/// Returns the events that each node received in a run. Each receipt has the microseconds since the event's start, and
/// the kind of message that brought it.
fn receipts(log: &Log, run: u32) -> BTreeMap<&str, Vec<(u64, Via)>> {
    let mut started = BTreeMap::new();
    let mut receipts = BTreeMap::<_, Vec<_>>::new();
    for line in log.lines.iter().filter(|line| line.run == run) {
        match &line.record.what {
            RecordBody::EventStarted { event, .. } => {
                started.insert(event, line.record.at_ns);
            }
            RecordBody::EventReceived { event, via: Some(via), .. } => {
                let took = (line.record.at_ns - started[event]) / 1_000;
                receipts.entry(line.node.as_str()).or_default().push((took, *via));
            }
            _ => {}
        }
    }
    receipts
}

/// Returns how many microseconds each event of a run took to reach `node`.
fn delays_us(log: &Log, run: u32, node: &str) -> Vec<u64> {
    receipts(log, run)[node].iter().map(|(took, ..)| *took).collect()
}

const FOUR_EVENTS: &str = "[events]\ncount = 4\nquiet = \"1s\"\nidle = \"0s\"\norigin = \"n001\"\n";

#[test]
fn a_fault_of_one_link_has_one_direction_and_ends() {
    let fault = |name: &str, fault: &str| {
        let link = "nodes = { named = [\"n001\"] }, peers = { named = [\"n002\"] }";
        format!("[[setting]]\nname = {name:?}\nfault = [{{ {fault}, {link} }}]\n")
    };
    let settings = [
        fault("out", "loss = { probability = 1, duration = \"1500ms\" }"),
        fault("in", "loss = { probability = 1, direction = \"in\" }"),
        fault("cut", "partition = { duration = \"1500ms\" }"),
        fault("slow", "delay = { mean = \"400us\" }"),
    ];

    let log = simulate(3, &format!("{FOUR_EVENTS}{}", settings.concat()));

    // The times are in microseconds, and a hop takes 1 ms. Each row belongs to one of the settings.
    let expected = [
        [2_000, 2_000, 1_000, 1_000],
        [1_000; 4],
        [2_000, 2_000, 1_000, 1_000],
        [1_400; 4],
    ];
    assert_eq!(
        [0, 1, 2, 3].map(|run| delays_us(&log, run, "n002")),
        expected,
        "the detour takes two hops"
    );
    assert_eq!([0, 1, 2, 3].map(|run| delays_us(&log, run, "n003")), [[1_000; 4]; 4]);
}

#[test]
fn a_one_way_partition_lets_the_other_direction_pass() {
    let setting = |direction: &str| {
        let fault = format!("partition = {{ duration = \"800ms\", direction = {direction:?} }}");
        format!("[[setting]]\nname = {direction:?}\nfault = [{{ {fault}, nodes = {{ named = [\"n002\"] }} }}]\n")
    };

    let log = simulate(4, &format!("{FOUR_EVENTS}{}{}", setting("out"), setting("in")));
    assert_eq!(delays_us(&log, 0, "n002")[0], 1_000);
    assert!(delays_us(&log, 1, "n002")[0] > 800_000);
}

#[test]
fn a_node_has_outage_after_outage() {
    let log = simulate(
        8,
        r#"[[setting]]
name = "a"
fault = [
    { sleep = { duration = "1s" }, nodes = { named = ["n002"] }, at = "1s", repeat = { every = "2s", count = 3 } },
    { crash = { restart = "1s" }, nodes = { named = ["n002"] }, at = "10s", repeat = { every = "5s", count = 2 } },
    { drop_next = { count = 1 }, nodes = { share = 0.5 } },
]"#,
    );

    let order_times = |index| {
        let times_ns = log.lines.iter().filter_map(|line| match &line.record.what {
            RecordBody::FaultOrdered { fault, .. } if *fault == index => Some(line.record.at_ns),
            _ => None,
        });
        times_ns.collect::<Vec<u64>>()
    };
    let seconds = |index| {
        Vec::from_iter(
            order_times(index)
                .iter()
                .map(|at| (at - order_times(2)[0]) as f64 / 1e9),
        )
    };

    assert_eq!(
        [0, 1, 2].map(seconds),
        [vec![1.0, 3.0, 5.0], vec![10.0, 15.0], vec![0.0; 4]]
    );

    let starts = log
        .lines
        .iter()
        .filter(|line| line.node == "n002" && matches!(line.record.what, RecordBody::NodeStarted { .. }));
    assert_eq!(starts.count(), 3);
}

#[test]
fn a_hub_pays_for_each_copy_and_its_queue_is_bounded() {
    let setting = |queue: u32| {
        format!(
            "[[setting]]\nname = \"{queue}\"\nfault = [{{ bandwidth = {{ rate = \"1Mbit/s\", queue = {queue} }} }}]\n"
        )
    };

    // Only the copies that the origin sends should count, so the latency is high: a path through another node then
    // takes much longer.
    let plan = "[network]\nlatency = \"100ms\"\n[protocol]\npreset = \"lab\"\nstrategy = \"eager\"\nfanout = 8\n\
                idle_calls = false\n[events]\ncount = 1\npayload_bytes = 1000\nidle = \"0s\"\n";
    let log = simulate(9, &format!("{plan}{}{}", setting(100), setting(2)));

    // Returns how long the origin's copies took beyond the latency of 100 ms, in microseconds and in ascending order.
    let direct = |run| {
        let mut times: Vec<u64> = receipts(&log, run)
            .values()
            .map(|of_node| of_node[0].0 - 100_000)
            .collect();
        times.sort_unstable();
        Vec::from_iter(times.into_iter().filter(|time| *time < 100_000))
    };

    let copy = direct(0)[0];
    // At 1 Mbit/s a byte takes 8 µs. A datagram has the payload, 28 bytes of UDP and IP headers, and a few bytes of the
    // protocol.
    assert!(copy % 8 == 0 && (1_028..1_070).contains(&(copy / 8)), "{copy}");
    assert_eq!(direct(0), Vec::from_iter((1..=8).map(|copies| copies * copy)));
    assert_eq!(direct(1), [copy, 2 * copy, 3 * copy]);
}

#[test]
fn each_value_of_a_sweep_runs_its_own_protocol() {
    let plan = "[protocol]\nstrategy = \"push\"\n[events]\ncount = 5\nidle = \"0s\"\n[sweep]\nfanout = [1, 8]\n\
                [[setting]]\nname = \"rounds\"\n[[setting]]\nname = \"at once\"\nprotocol = { strategy = \"eager\" }";
    let log = simulate(9, plan);

    let slowest = [0, 1, 2, 3].map(|run| {
        receipts(&log, run)
            .values()
            .flatten()
            .map(|&(took, _)| took)
            .max()
            .unwrap()
    });
    assert!(
        slowest[0] > 2 * slowest[1] && slowest[1] > 10_000 && slowest[2] > 10_000,
        "{slowest:?}"
    );
    assert!(slowest[3] <= 3_000, "{slowest:?}");
}

/// `[traffic]` makes the nodes exchange messages of an application. If it is `exclusive`, events travel only on these
/// messages, and are received `Via::Message`.
#[test]
fn exclusive_traffic_is_all_that_is_sent() {
    let plan = "[events]\ncount = 20\n[traffic]\nrate = 5\nexclusive = true\n[[setting]]\nname = \"alone\"\n\
                [[setting]]\nname = \"beside\"\ntraffic = { rate = 5, partners = \"skewed\" }\n\
                [[setting]]\nname = \"leave\"\nfault = [{ leave = {}, nodes = { random = 1 } }]";
    let log = simulate(32, plan);

    let by_message = |run| {
        receipts(&log, run)
            .values()
            .flatten()
            .filter(|(_, via)| *via == Via::Message)
            .count()
    };
    // Each of the 20 events reaches the 31 nodes other than its origin.
    assert_eq!(by_message(0), 31 * 20);
    assert!(by_message(1) < 20, "forwarding is quicker");

    let sent = log
        .lines
        .iter()
        .filter(|line| line.run == 0)
        .filter_map(|line| match line.record.what {
            RecordBody::Traffic { datagrams_sent, .. } => Some((line.record.at_ns as f64 / 1e9, datagrams_sent as f64)),
            _ => None,
        });
    let sent: Vec<(f64, f64)> = sent.collect();
    let last = &sent[sent.len() - 32..];
    let rate = last.iter().map(|&(_, datagrams)| datagrams).sum::<f64>() / 32.0 / (last[0].0 - sent[0].0);
    assert!(
        (rate / 10.0 - 1.0).abs() < 0.05,
        "five requests and five responses, not {rate}"
    );

    let reports_leave = |line: &&gossip_records::record::Line| {
        matches!(
            line.record.what,
            RecordBody::MemberChanged {
                state: gossip_records::record::MemberState::Left,
                ..
            }
        )
    };
    assert_eq!(log.lines.iter().filter(reports_leave).count(), 31);
}

#[test]
fn a_paused_node_reads_its_datagrams_when_the_pause_ends() {
    let fault = "{ pause = { duration = \"300ms\" }, nodes = { named = [\"n003\"] } }";
    let log = simulate(3, &format!("{FOUR_EVENTS}[[setting]]\nname = \"a\"\nfault = [{fault}]"));
    assert_eq!(delays_us(&log, 0, "n003"), [300_000, 1_000, 1_000, 1_000]);
}

#[test]
fn exponential_delays_have_their_mean_and_their_long_tail() {
    let events = "[events]\ncount = 400\nquiet = \"1s\"\nidle = \"0s\"\norigin = \"n001\"\n";
    let fault = "{ delay = { mean = \"1ms\", distribution = \"exponential\" } }";
    let network = "[network]\nlatency = \"0s\"\n";
    let log = simulate(
        2,
        &format!("{events}{network}[[setting]]\nname = \"a\"\nfault = [{fault}]"),
    );

    // The tolerances are three standard errors. A share of exp(−2), or 54 of 400 delays, exceeds twice the mean.
    let delays = delays_us(&log, 0, "n002");
    assert!((delays.iter().sum::<u64>() / 400).abs_diff(1_000) < 150);
    assert!(delays.iter().filter(|delay| **delay > 2_000).count().abs_diff(54) < 21);
}

#[test]
fn an_event_does_not_wait_for_a_round_that_comes_once_a_day() {
    let log = simulate(3, &format!("{FOUR_EVENTS}[protocol]\ngossip_interval = \"24h\""));
    let end = log.lines.last().unwrap().record.at_ns;
    assert!(end < 10_000_000_000, "the run took {end} ns");
}

#[test]
fn a_run_lasts_until_all_know_of_a_leave_after_the_last_event() {
    let log = simulate(
        6,
        "[events]\ncount = 1\n[[setting]]\nname = \"a\"\n\
         fault = [{ leave = {}, nodes = { random = 1 }, at = \"20s\" }]",
    );

    let is_leave = |body: &RecordBody| matches!(body, RecordBody::MemberChanged { state: MemberState::Left, .. });
    assert_eq!(log.lines.iter().filter(|line| is_leave(&line.record.what)).count(), 5);
}

#[test]
fn an_event_that_its_origin_refuses_fails_the_run() {
    let workdir = Workdir::with_plan(
        "name = 'p'\ncluster.sizes = [2]\n\
         events = { count = 10000, every = '1us', origin = 'n001', payload_bytes = 1000 }",
    );
    assert_contains(&workdir.run("run p.toml --out r", 1), "n001 did not start it");
}
