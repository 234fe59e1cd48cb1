//! Tests how valid plans are read, and the exact error for each mistake.

use gossip_plan::{Action, Backend, Nodes, Plan, PlanError};
use netem::spec::Span;
use proptest::prelude::*;

/// A minimal valid plan of four lines, to which the tests append their cases.
const BASE_PLAN: &str = "name = \"x\"\n[cluster]\nsizes = [8, 16]\n\n";

/// The start of a setting with one fault. After `BASE_PLAN` and this text, a case begins on line 8.
const FAULT_PREFIX: &str = "[[setting]]\nname = \"a\"\n[[setting.fault]]\n";

/// Returns the error for a plan that must be invalid.
fn parse_error(text: &str) -> String {
    Plan::parse("plan.toml", text).expect_err(text).to_string()
}

/// Checks the errors of invalid plans. Each row of `table` has a text that is appended to `BASE_PLAN` and `prefix`, and
/// the whole expected error.
fn assert_refused(prefix: &str, table: &[(&str, &str)]) {
    for (text, expected) in table {
        assert_eq!(parse_error(&format!("{BASE_PLAN}{prefix}{text}")), *expected, "{text}");
    }
}

#[test]
fn a_fault_that_makes_no_sense_is_refused_at_its_line() {
    assert_refused(
        FAULT_PREFIX,
        &[
            (
                "loss = { probability = 1.4 }",
                "plan.toml:8: loss = { probability = 1.4 }: 1.4 is not a probability (0 to 1)",
            ),
            (
                "loss = { probability = -0.1 }",
                "plan.toml:8: loss = { probability = -0.1 }: -0.1 is not a probability (0 to 1)",
            ),
            (
                "loss = { probability = nan }",
                "plan.toml:8: loss = { probability = nan }: NaN is not a probability (0 to 1)",
            ),
            (
                "loss = { probability = \"ten\" }",
                "plan.toml:8: loss = { probability = \"ten\" }: string \"ten\", expected a number",
            ),
            (
                "loss = { probabilty = 0.1 }",
                "plan.toml:8: loss = { probabilty = 0.1 }: unknown key `probabilty`, expected one of \
                 `probability`, `direction`, `burst`, `duration`",
            ),
            ("loss = {}", "plan.toml:8: loss = {}: the key `probability` is missing"),
            (
                "lose = { probability = 0.1 }",
                "plan.toml:8: lose = { probability = 0.1 }: unknown key `lose`, expected one of `loss`, `delay`, \
                 `bandwidth`, `drop_next`, `sleep`, `pause`, `partition`, `leave`, `crash`, `kill`, `churn`, `nodes`, \
                 `at`, `peers`, `repeat`, `place`",
            ),
            (
                "nodes = { random = 1 }\nsleep = { duration = \"3 parsecs\" }",
                "plan.toml:9: sleep = { duration = \"3 parsecs\" }: \"3 parsecs\" is not a time such as \"200ms\", \"1.5s\" or \
                 \"2m\": unknown time unit \"parsecs\", supported units: ns, us/µs, ms, sec, min, hours, days, weeks, months, \
                 years (and few variations)",
            ),
            (
                "nodes = { random = 1 }\nsleep = { duration = 3 }",
                "plan.toml:9: sleep = { duration = 3 }: integer `3`, expected a text in quotes such as \"200ms\"",
            ),
            (
                "nodes = { random = 1 }\nsleep = { duration = \"2d\" }",
                "plan.toml:9: sleep = { duration = \"2d\" }: 2days is longer than one day",
            ),
            (
                "nodes = { random = 1 }\nsleep = { duration = \"0s\" }",
                "plan.toml:9: setting \"a\": sleep 0s of 1 node: duration = \"0s\" does nothing",
            ),
            (
                "leave = true",
                "plan.toml:8: leave = true: boolean `true`, expected {}: a leave has no parameters",
            ),
            (
                "crash = { now = true }",
                "plan.toml:8: crash = { now = true }: unknown key `now`, expected `restart` or `snapshot`",
            ),
            (
                "at = \"1s\"",
                "plan.toml:7: setting \"a\": a fault needs one of loss, delay, bandwidth, drop_next, sleep, pause, \
                 partition, leave, crash, kill, churn",
            ),
            (
                "nodes = { random = 1 }\nleave = {}\ncrash = {}",
                "plan.toml:7: setting \"a\": a fault can do only one thing, this one has leave and crash",
            ),
            (
                "drop_next = { count = 0 }",
                "plan.toml:8: setting \"a\": drop the next 0 datagrams at all nodes: count = 0 does nothing",
            ),
            (
                "delay = { mean = \"20ms\", jitter = \"5ms\" }",
                "plan.toml:8: setting \"a\": delay 20ms ± 5ms at all nodes: jitter needs distribution = \"uniform\" or \"normal\"",
            ),
            (
                "delay = { mean = \"20ms\", jitter = \"30ms\", distribution = \"uniform\" }",
                "plan.toml:8: setting \"a\": delay 20ms ± 30ms at all nodes: a uniform jitter above the mean would need \
                 negative delays",
            ),
            (
                "delay = { mean = \"20ms\", distribution = \"gauss\" }",
                "plan.toml:8: delay = { mean = \"20ms\", distribution = \"gauss\" }: unknown value `gauss`, expected one of \
                 `fixed`, `uniform`, `normal`, `exponential`",
            ),
        ],
    );
}

#[test]
fn nodes_that_do_not_exist_or_would_be_too_many_are_refused() {
    assert_refused(
        &format!("{FAULT_PREFIX}sleep = {{ duration = \"3s\" }}\n"),
        &[
            (
                "",
                "plan.toml:7: setting \"a\": sleep 3s at all nodes: this would affect all nodes: give nodes = { random = n }",
            ),
            (
                "nodes = \"all\"",
                "plan.toml:9: setting \"a\": sleep 3s at all nodes: this would affect all nodes: give nodes = { random = n }",
            ),
            (
                "nodes = { named = [\"n001\", \"n009\"] }",
                "plan.toml:9: setting \"a\": sleep 3s of n001, n009: \"n009\" is not a node of every cluster (n001 to n008)",
            ),
            (
                "nodes = { named = [\"n1\"] }",
                "plan.toml:9: setting \"a\": sleep 3s of n1: \"n1\" is not a node of every cluster (n001 to n008)",
            ),
            (
                "nodes = { named = [\"n002\", \"n002\"] }",
                "plan.toml:9: setting \"a\": sleep 3s of n002, n002: \"n002\" is named twice",
            ),
            (
                "nodes = { named = [] }",
                "plan.toml:9: setting \"a\": sleep 3s of : nodes = { named = [] } affects no node",
            ),
            (
                "nodes = { random = 0 }",
                "plan.toml:9: setting \"a\": sleep 3s of 0 nodes: nodes = { random = 0 } affects no node",
            ),
            (
                "nodes = { random = 7 }",
                "plan.toml:9: setting \"a\": sleep 3s of 7 nodes: together with the earlier faults this affects 7 of the smallest \
                 cluster's 8 nodes: two must stay",
            ),
            (
                "nodes = { random = 3 }\n[[setting.fault]]\ncrash = {}\nnodes = { random = 4 }",
                "plan.toml:12: setting \"a\": crash of 4 nodes: together with the earlier faults this affects 7 of the smallest \
                 cluster's 8 nodes: two must stay",
            ),
            (
                "nodes = { named = [\"n002\"] }\n[[setting.fault]]\ncrash = {}\nnodes = { named = [\"n002\"] }",
                "plan.toml:12: setting \"a\": crash of n002: \"n002\" already has another fault of the setting at that \
                 time: a sleep, partition, leave or crash must begin after the one before has ended",
            ),
            (
                "nodes = { random = 4294967295 }",
                "plan.toml:9: setting \"a\": sleep 3s of 4294967295 nodes: together with the earlier faults this affects 4294967295 of \
                 the smallest cluster's 8 nodes: two must stay",
            ),
            (
                "nodes = { random = -4 }",
                "plan.toml:9: nodes = { random = -4 }: integer `-4`, expected a whole number from 0 to 4294967295",
            ),
            (
                "nodes = \"some\"",
                "plan.toml:9: nodes = \"some\": unknown value `some`, expected one of \
                 `all`, `random`, `named`, `share`",
            ),
            (
                "nodes = 4",
                "plan.toml:9: nodes = 4: expected \"all\", { random = 4 } or { named = [\"n001\", \"n002\"] }",
            ),
            (
                "nodes = { random = 1, named = [\"n001\"] }",
                "plan.toml:9: nodes = { random = 1, named = [\"n001\"] }: expected \"all\", { random = 4 } or { named = [\"n001\", \"n002\"] }",
            ),
        ],
    );

    assert_refused(
        &format!("{FAULT_PREFIX}loss = {{ probability = 0.1 }}\n"),
        &[(
            "nodes = { random = 9 }",
            "plan.toml:9: setting \"a\": loss 10 % of 9 nodes: 9 nodes do not fit into the smallest cluster of 8",
        )],
    );

    assert!(
        Plan::parse(
            "p",
            &format!("{BASE_PLAN}{FAULT_PREFIX}crash = {{}}\nnodes = {{ random = 6 }}")
        )
        .is_ok(),
        "two stay"
    );
}

#[test]
fn wrong_sections_are_refused_at_their_line() {
    assert_refused(
        "",
        &[
            (
                "[events]\n\ncuont = 3",
                "plan.toml:7: cuont = 3: unknown key `cuont`, expected one of `count`, `payload_bytes`, `quiet`, \
                 `limit`, `every`, `idle`, `origin`, `warm_up`, `must_carry`",
            ),
            ("[events]\ncount = 0", "plan.toml:6: count = 0 must be 1 to 100000"),
            (
                "[events]\nevery = \"0s\"",
                "plan.toml:6: every = 0s starts all events at once",
            ),
            (
                "[events]\ncount = 100001",
                "plan.toml:6: count = 100001 must be 1 to 100000",
            ),
            (
                "[events]\nlimit = \"0s\"",
                "plan.toml:6: limit = 0s gives up before an event can spread",
            ),
            (
                "[events]\nlimit = \"1s\"\nquiet = \"2s\"",
                "plan.toml:7: quiet = 2s is longer than limit = 1s",
            ),
            (
                "[events]\nlimit = \"1s\"",
                "plan.toml:5: quiet = 1s 500ms is longer than limit = 1s",
            ),
            (
                "[protocol]\npreset = \"lan\"\nfanout = 65",
                "plan.toml:7: protocol: fanout must be 0 to 64, or the exponent of a heavy tail 1.5 to 10",
            ),
            (
                "[protocol]\nfanout = 300",
                "plan.toml:6: fanout = 300: integer `300`, expected a whole number from 0 to 64, \"growing\", \"logarithmic\" or { heavy-tail = 2.5 }",
            ),
            (
                "[protocol]\ngossip_interval = \"0s\"",
                "plan.toml:6: protocol: gossip_interval must be 1 ms to 1 day",
            ),
            (
                "[protocol]\nstrategy = \"shout\"",
                "plan.toml:6: strategy = \"shout\": unknown value `shout`, expected one of `push`, `pull`, `push-pull`, `eager`",
            ),
            (
                "[protocol]\nstrategy = \"sqrt-tree\"",
                "plan.toml:6: strategy = \"sqrt-tree\" was removed after release 0.1.0: see the upgrade steps in \
                 docs/upgrading.md",
            ),
            (
                "[[setting]]\nname = \"a\"\n\n[[setting]]\nname = \"a\"",
                "plan.toml:9: name = \"a\" appears twice: settings need distinct names",
            ),
            (
                "[[setting]]\nname = \"\"",
                "plan.toml:6: name = \"\": a setting's name has 1 to 40 printable characters",
            ),
            (
                "[[setting]]\nfault = []",
                "plan.toml:5: [[setting]]: the key `name` is missing",
            ),
            (
                "[record]\ninputs_max_mib = 0",
                "plan.toml:6: inputs_max_mib = 0 leaves no room for a recording",
            ),
            (
                "[record]\ninput = true",
                "plan.toml:6: input = true: unknown key `input`, expected `inputs` or `inputs_max_mib`",
            ),
            (
                "[setting]\nname = \"a\"",
                "plan.toml:5: [setting]: expected a list: write [[…]] with double brackets",
            ),
            (
                "[experiment]\nx = 1",
                "plan.toml:5: [experiment]: unknown key `experiment`, expected one of \
                 `name`, `question`, `seed`, `cluster`, \
                 `network`, `placement`, `protocol`, `events`, `application`, `record`, `setting`, `repeat`, `place`, `image`, \
                 `program`, `topology`, `transport`, `peer_timeout`, `group`, `scenario`, `traffic`, \
                 `sweep`, `judge`, `published`",
            ),
        ],
    );

    let too_large = parse_error(&format!("{BASE_PLAN}[events]\npayload_bytes = 60000"));
    let start = "plan.toml:6: payload_bytes = 60000 is more than one datagram carries (";
    assert!(too_large.starts_with(start), "{too_large}");
}

#[test]
fn a_wrong_head_or_cluster_is_refused_at_its_line() {
    for (text, expected) in [
        (
            "",
            "plan.toml:1: the key `name` is missing; it stands above the first section: name = \"my-plan\"",
        ),
        (
            "[cluster]\nsizes = [8]",
            "plan.toml:1: the key `name` is missing; it stands above the first section: name = \"my-plan\"",
        ),
        (
            "name = \"x\"",
            "plan.toml:1: the section [cluster] is missing; it says how many nodes there are: sizes = [8, 16]",
        ),
        (
            "seed = 1\nname = \"x y\"\n[cluster]\nsizes = [8]",
            "plan.toml:2: name = \"x y\" must be 1 to 40 letters, digits, '-' or '_'",
        ),
        (
            "name = \"x\"\nname = \"y\"\n[cluster]\nsizes = [8]",
            "plan.toml:2: name = \"y\": duplicate key",
        ),
        (
            "name = \"x\"\nseed = -1\n[cluster]\nsizes = [8]",
            "plan.toml:2: seed = -1: integer `-1`, expected a whole number, not negative",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = []",
            "plan.toml:3: sizes = [] names no cluster: give at least one number of nodes",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = [8, 0]",
            "plan.toml:3: sizes: 0 is not a number of nodes (2 to 4096, simulated to 1000000)",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = [\n8,\n2000000]",
            "plan.toml:5: sizes: 2000000 is not a number of nodes (2 to 4096, simulated to 1000000)",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = [8, 16, 8]",
            "plan.toml:3: sizes: 8 appears twice",
        ),
        (
            "name = \"x\"\napplication = \"worker\"\n[cluster]\nsizes = [8]",
            "plan.toml:2: application = \"worker\": expected a list of texts such as [\"python3\", \"worker.py\"]",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = 8",
            "plan.toml:3: sizes = 8: integer `8`, expected a list such as [8, 16]",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = [8]\nconvergence_limit = \"0s\"",
            "plan.toml:4: convergence_limit = 0s gives up before the cluster can form",
        ),
        (
            "setting = []\nname = \"x\"\n[cluster]\nsizes = [8]",
            "plan.toml:1: an empty list of settings runs nothing: leave it out",
        ),
        (
            "hello world",
            "plan.toml:1: hello world: key with no value, expected `=`",
        ),
        (
            "name = \"x\"\n\n[cluster\nsizes = [8]",
            "plan.toml:3: [cluster: unclosed table, expected `]`",
        ),
    ] {
        assert_eq!(parse_error(text), expected, "{text:?}");
    }
}

#[test]
fn a_file_that_is_no_text_or_not_there_is_named() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("plan.toml");
    assert!(matches!(Plan::load(&path), Err(PlanError::Io { .. })));

    std::fs::write(&path, b"name = \"x\"\n\xff\xfe\x00garbage").expect("written");
    let error = Plan::load(&path).expect_err("garbage").to_string();
    assert_eq!(error, format!("{}:2: this is not text (UTF-8)", path.display()));

    std::fs::write(&path, BASE_PLAN).expect("written");
    assert_eq!(Plan::load(&path).expect("a plan").cluster.sizes, [8, 16]);
}

proptest! {
    #[test]
    fn no_text_makes_the_reader_panic(text in "\\PC*", lines in proptest::collection::vec("[a-z\\[\\]{}=\"0-9., ]{0,30}", 0..8)) {
        let _ = Plan::parse("p", &text);
        let _ = Plan::parse("p", &format!("{BASE_PLAN}{}", lines.join("\n")));
    }
}

#[test]
fn defaults_are_filled_in_and_written_out() {
    let plan = Plan::parse("p", BASE_PLAN).expect("a plan");
    assert_eq!((plan.seed, plan.events.count, plan.events.payload_bytes), (1, 20, 64));
    assert_eq!(
        (plan.events.quiet, plan.events.limit),
        (Span::from_millis(1_500), Span::from_millis(30_000))
    );
    assert_eq!((plan.settings.len(), plan.settings[0].name.as_str()), (1, "no faults"));

    let written = crate::stored::assert_survives_in_a_manifest(&plan);
    for entry in [
        r#""seed":1"#,
        r#""convergence_limit":"1m""#,
        r#""quiet":"1s 500ms""#,
        r#""name":"no faults""#,
    ] {
        assert!(written.contains(entry), "{entry} is not in\n{written}");
    }
}

/// A plan with many kinds of faults, and with values other than the defaults.
const FULL_PLAN: &str = r#"
name = "full"
question = "Does everything survive?"
seed = 18446744073709551615

[cluster]
sizes = [16, 8]
convergence_limit = "90s"

[protocol]
preset = "wan"
cluster = "blue"
strategy = "push"
fanout = 2
idle_calls = false
gossip_interval = "1.5s"

[events]
count = 7
payload_bytes = 100
quiet = "1s"
limit = "10s"

[[setting]]
name = "none"

[[setting]]
name = "all kinds, 10 % & more"
[[setting.fault]]
loss = { probability = 0.1, direction = "in" }
nodes = "all"
[[setting.fault]]
loss = { probability = 1 }
nodes = { named = ["n001", "n008"] }
[[setting.fault]]
delay = { mean = "20ms", jitter = "5ms", distribution = "normal" }
at = "0.5ms"
[[setting.fault]]
drop_next = { count = 1 }
nodes = { random = 3 }
[[setting.fault]]
sleep = { duration = "3s" }
nodes = { random = 2 }
at = "2s"
[[setting.fault]]
partition = { duration = "1m" }
nodes = { named = ["n002"] }
[[setting.fault]]
leave = {}
nodes = { random = 1 }
[[setting.fault]]
crash = {}
nodes = { random = 1 }
"#;

#[test]
fn a_plan_survives_being_stored() {
    crate::stored::assert_survives_in_a_manifest(&Plan::parse("p", FULL_PLAN).expect("a plan"));
}

#[test]
fn nodes_and_actions_are_read_as_they_are_written() {
    let plan = Plan::parse("p", FULL_PLAN).expect("a plan");
    let faults = &plan
        .setting("all kinds, 10 % & more")
        .expect("the second setting")
        .faults;

    let nodes: Vec<&Nodes> = faults.iter().map(|fault| &fault.nodes).collect();
    let named = |names: &[&str]| Nodes::Named(names.iter().map(ToString::to_string).collect());
    assert_eq!(
        nodes,
        [
            &Nodes::All,
            &named(&["n001", "n008"]),
            &Nodes::All,
            &Nodes::Random(3),
            &Nodes::Random(2),
            &named(&["n002"]),
            &Nodes::Random(1),
            &Nodes::Random(1),
        ]
    );

    let descriptions: Vec<String> = faults.iter().map(ToString::to_string).collect();
    assert_eq!(
        descriptions,
        [
            "loss 10 % at all nodes",
            "loss 100 % of n001, n008",
            "delay 20ms ± 5ms at all nodes after 500us",
            "drop the next 1 datagrams of 3 nodes",
            "sleep 3s of 2 nodes after 2s",
            "partition for 1m of n002",
            "leave of 1 node",
            "crash of 1 node",
        ]
    );
    assert!(matches!(faults[7].action, Action::Crash(_)));
}

#[test]
fn the_hash_tells_plans_apart_and_ignores_how_they_are_written() {
    let hash = |text: &str| Plan::parse("p", text).expect("a plan").sha256();
    assert_eq!(
        hash(BASE_PLAN),
        hash(&format!("# a comment\n{BASE_PLAN}[events]\ncount = 20\n"))
    );
    assert_ne!(hash(BASE_PLAN), hash(&format!("{BASE_PLAN}[events]\ncount = 21\n")));
    assert_eq!(hash(BASE_PLAN).len(), 64);
}

#[test]
fn runs_go_from_small_to_large_with_every_setting_at_each_size() {
    let runs = Plan::parse("p", FULL_PLAN).expect("a plan").runs();
    let keys: Vec<(u32, &str)> = runs
        .iter()
        .map(|run| (run.key.size, run.key.setting.as_str()))
        .collect();
    let none = "none";
    let kinds = "all kinds, 10 % & more";
    assert_eq!(keys, [(8, none), (8, kinds), (16, none), (16, kinds)]);
}

#[test]
fn backends_print_as_they_are_written() {
    for backend in [Backend::Docker, Backend::Netns, Backend::Local, Backend::Sim] {
        assert_eq!(
            serde_json::to_string(&backend).expect("plain data"),
            format!("\"{backend}\"")
        );
    }
}

#[test]
fn what_a_backend_cannot_do_is_refused_before_it_starts() {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    let path = file.path();
    for (text, line, words) in [
        (
            "name = \"x\"\n[cluster]\nsizes = [8, 5000]\n",
            3,
            "5000 nodes are possible only in the simulator: local has at most 4096",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = [8]\nstart = \"preloaded\"\n",
            4,
            "the nodes of local join",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = [8]\n[[setting]]\nname = \"a\"\n[[setting.fault]]\nnodes = { random = 1 }\n\
             crash = { restart = \"5s\", snapshot = true }\n",
            8,
            "setting \"a\": crash and restart from a snapshot 5s later of 1 node: local cannot do this",
        ),
        (
            "name = \"x\"\n[cluster]\nsizes = [8]\n[[setting]]\nname = \"a\"\n[[setting.fault]]\n\
             churn = { joins = 1.5, leaves = 1.0, duration = \"9s\" }\n",
            7,
            "setting \"a\": churn for 9s: 1.5 joins/s, 1 leaves/s: local cannot do this",
        ),
    ] {
        std::fs::write(path, text).expect("written");
        let plan = Plan::load(path).unwrap_or_else(|error| panic!("{error}"));
        plan.check_backend(path, Backend::Sim).expect("the simulator can");
        let error = plan.check_backend(path, Backend::Local).expect_err(text).to_string();
        assert!(
            error.contains(&format!(":{line}: ")) && error.contains(words),
            "{error}"
        );
    }

    std::fs::write(path, "name = \"x\"\napplication = [\"a\"]\n[cluster]\nsizes = [8]\n").expect("written");
    for (backend, reason) in [
        (Backend::Docker, Some("nothing but the agent")),
        (Backend::Sim, Some("virtual time")),
        (Backend::Netns, None),
        (Backend::Local, None),
    ] {
        let result = Plan::load(path).expect("a plan").check_backend(path, backend);
        match (result, reason) {
            (Err(error), Some(reason)) => {
                let error = error.to_string();
                assert!(
                    [":2: application", reason, "--backend local"]
                        .iter()
                        .all(|part| error.contains(part)),
                    "{error}"
                );
            }
            (result, reason) => assert_eq!((result.is_ok(), reason), (true, None), "{backend}"),
        }
    }

    std::fs::write(path, "name = \"x\"\n[cluster]\nsizes = [8]\n").expect("written");
    for backend in [Backend::Docker, Backend::Netns, Backend::Local, Backend::Sim] {
        Plan::load(path)
            .expect("a plan")
            .check_backend(path, backend)
            .expect("all can");
    }
}

#[test]
fn churn_and_restarts_that_make_no_sense_are_refused_at_their_line() {
    assert_refused(
        FAULT_PREFIX,
        &[
            (
                "churn = { joins = -1.0, duration = \"9s\" }",
                "plan.toml:8: setting \"a\": churn for 9s: joins = -1 is not a rate per second (0 to 10000)",
            ),
            (
                "churn = { duration = \"9s\" }",
                "plan.toml:8: setting \"a\": churn for 9s: this does nothing: give joins, leaves or crashes per second, and a \
                 duration",
            ),
            (
                "nodes = { random = 1 }\nchurn = { joins = 1.0, duration = \"9s\" }",
                "plan.toml:8: setting \"a\": churn for 9s: 1 joins/s: the nodes are drawn each time: remove the key nodes",
            ),
            (
                "nodes = { random = 1 }\ncrash = { snapshot = true }",
                "plan.toml:9: setting \"a\": crash of 1 node: snapshot = true is for a node that comes back: give restart = \
                 \"5s\" as well",
            ),
        ],
    );
}

#[test]
fn a_member_table_that_is_too_small_for_the_cluster_is_refused() {
    let text = "name = \"x\"\n[cluster]\nsizes = [100000]\n[protocol]\nmembers_max = 70000\n";
    assert_eq!(
        parse_error(text),
        "plan.toml:5: protocol: members_max = 70000 is less than the 100000 nodes of the largest cluster: raise it in \
         [protocol]"
    );
}

#[test]
fn what_is_new_in_plans_does_not_change_the_hash_of_those_that_do_without() {
    // A plan's hash is computed from this JSON. Keys that a plan does not use must stay out of it, so that the hash
    // still matches the manifests of older results.
    let plan = Plan::parse("plan.toml", BASE_PLAN).expect("a plan");
    let manifest: serde_json::Value =
        serde_json::from_str(&crate::stored::assert_survives_in_a_manifest(&plan)).unwrap();
    let json = manifest["plan"].to_string();
    for new in ["application", "network", "start", "churn", "restart", "snapshot"] {
        assert!(!json.contains(new), "{new}: {json}");
    }
}
