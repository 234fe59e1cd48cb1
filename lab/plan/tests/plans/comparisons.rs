//! Tests the parts of a plan that serve comparisons: other programs as nodes, a protocol for each setting, sweeps over
//! a parameter, application traffic, and the options of faults.

use gossip_core::protocol::{Fanout, Preset, Strategy};
use gossip_plan::{Backend, Plan, Topology, node_name};

/// Parses a plan with clusters of 4 and 10 nodes, to which `rest` is appended from line 3 on.
fn parse(rest: &str) -> Result<Plan, String> {
    Plan::parse("p", &format!("name = \"p\"\ncluster = {{ sizes = [4, 10] }}\n{rest}"))
        .map_err(|error| error.to_string())
}

/// Parses a plan whose only setting, `a`, has these faults on line 5.
fn parse_with_faults(fault: &str) -> Result<Plan, String> {
    parse(&format!("[[setting]]\nname = \"a\"\nfault = [{fault}]"))
}

/// Returns the names of the plan's settings.
fn setting_names(plan: &Plan) -> Vec<&str> {
    plan.settings.iter().map(|setting| setting.name.as_str()).collect()
}

#[test]
fn a_setting_replaces_single_keys_of_the_protocol_or_runs_a_program() {
    let plan = parse(
        r#"program = ["a"]
topology = "Line"
protocol = { preset = "wan", fanout = 2, aligned_rounds = true }
setting = [
    { name = "plan's" },
    { name = "own", program = ["b", "-x"], topology = "tree" },
    { name = "none", program = [] },
    { name = "keys", protocol = { strategy = "push", synchronous_rounds = false } },
    { name = "preset", protocol = { preset = "lan" } },
]"#,
    )
    .unwrap();

    let programs: Vec<_> = setting_names(&plan)
        .iter()
        .map(|name| plan.program_of(name).map(|words| words.join(" ")))
        .collect();
    assert_eq!(
        programs,
        [Some("a".to_owned()), Some("b -x".to_owned()), None, None, None]
    );
    assert_eq!(
        [plan.topology_of("plan's"), plan.topology_of("own")],
        [&Topology::Line, &Topology::Tree]
    );

    let keys = plan.protocol_of("keys").config().unwrap();
    assert_eq!(
        (keys.strategy, keys.fanout, keys.synchronous_rounds),
        (Strategy::Push, Fanout::Fixed(2), false)
    );
    assert_eq!(
        [plan.protocol_of("keys").preset, plan.protocol_of("preset").preset],
        [Preset::Wan, Preset::Lan]
    );

    crate::stored::assert_survives_in_a_manifest(&plan);
}

#[test]
fn a_sweep_makes_a_setting_of_each_value() {
    let plan = parse("sweep = { fanout = [1, \"growing\", { heavy-tail = 2.5 }] }").unwrap();
    assert_eq!(
        setting_names(&plan),
        ["fanout 1", "fanout growing", "fanout heavy-tail 2.5"]
    );
    assert_eq!(
        plan.protocol_of("fanout growing").config().unwrap().fanout,
        Fanout::Growing
    );

    // A sweep point is a setting's swept value. As a number, a time is in milliseconds.
    let plan = parse("sweep = { gossip_interval = [\"1.5s\"] }").unwrap();
    assert_eq!(
        plan.sweep_point("gossip_interval 1s 500ms").unwrap().number,
        Some(1_500.0)
    );

    let settings = "setting = [{ name = \"a\", sizes = [4] }, { name = \"b\", program = [\"b\"] }]";
    let plan = parse(&format!("sweep = {{ loss = [0, 0.07] }}\n{settings}")).unwrap();
    assert_eq!(
        setting_names(&plan),
        ["a, loss 0 %", "a, loss 7 %", "b, loss 0 %", "b, loss 7 %"]
    );
    assert_eq!(
        [plan.describe_faults("a, loss 0 %"), plan.describe_faults("b, loss 7 %")].concat(),
        ["loss 7 % at all nodes"]
    );
    // The two settings from `a` run at one size, and the two from `b` at both.
    assert_eq!(plan.runs().len(), 6);

    assert_eq!(
        setting_names(&parse(&format!("sweep = {{ fanout = [1, 2] }}\n{settings}")).unwrap()),
        ["a, fanout 1", "a, fanout 2", "b"]
    );
}

#[test]
fn faults_are_described_with_their_options() {
    for (fault, text) in [
        (
            "loss = { probability = 0.1, duration = \"3s\" }, at = \"1s\"",
            "loss 10 % for 3s at all nodes after 1s",
        ),
        (
            "delay = { mean = \"5ms\" }, nodes = { share = 0.25 }",
            "delay 5ms at 25 % of the nodes",
        ),
        (
            "loss = { probability = 1, direction = \"in\" }, nodes = { random = 1 }, peers = { named = [\"n002\"] }",
            "loss 100 % at 1 node from n002",
        ),
        (
            "partition = { duration = \"1s\", direction = \"out\" }, nodes = { random = 2 }",
            "partition for 1s at 2 nodes, outgoing",
        ),
        (
            "bandwidth = { rate = \"2 Mbps\", duration = \"1s\" }, repeat = { every = \"5s\", count = 3 }",
            "bandwidth 2Mbit/s with a queue of 1000 for 1s at all nodes, 3 times, every 5s",
        ),
    ] {
        assert_eq!(
            parse_with_faults(&format!("{{ {fault} }}"))
                .unwrap()
                .describe_faults("a"),
            [text]
        );
    }
}

#[test]
fn a_share_follows_the_size_and_random_outages_spare_the_origin() {
    let fault = "{ crash = {}, nodes = { share = 0.5 } }";
    let plan = parse(&format!(
        "repeat = 20\nevents = {{ origin = \"n002\" }}\nsetting = [{{ name = \"a\", fault = [{fault}] }}]"
    ));
    let plan = plan.unwrap();

    for run in plan.runs() {
        let node_names = Vec::from_iter((0..run.key.size).map(node_name));
        let strikes = plan.strikes(&run, &node_names).unwrap();
        let victims = &strikes[0].victims;
        assert!(
            victims.len() as u32 == run.key.size / 2 && !victims.contains(&"n002".to_owned()),
            "{victims:?}"
        );
    }
}

#[test]
fn what_makes_no_sense_is_refused_with_its_line() {
    let sleep = "sleep = { duration = \"2s\" }, nodes = { named = [\"n001\"] }";
    let repeated = format!("{{ {sleep}, repeat = {{ every = \"9s\", count = 2 }} }}");

    for (fault, part) in [
        (
            format!("{{ {sleep} }}, {{ {sleep}, at = \"2s\" }}"),
            "already has another fault",
        ),
        (
            format!("{repeated}, {{ {sleep}, at = \"8s\" }}"),
            "already has another fault",
        ),
        (
            format!("{{ {sleep}, repeat = {{ every = \"2s\", count = 2 }} }}"),
            "every must be longer",
        ),
        (format!("{{ {sleep}, repeat = 3 }}"), "{ every = \"10s\", count = 3 }"),
        (format!("{{ {sleep}, peers = {{ random = 1 }} }}"), "remove peers"),
        (
            format!("{{ {sleep}, bandwidth = {{ rate = \"1Mbps\" }} }}"),
            "only one thing",
        ),
        (
            "{ loss = { probability = 1 }, repeat = { every = \"2s\", count = 2 } }".to_owned(),
            "with a duration",
        ),
        (
            "{ loss = { probability = 1 }, duration = \"2s\" }".to_owned(),
            "a duration stands in the action",
        ),
        (
            "{ loss = { probability = 1, duration = \"0s\" } }".to_owned(),
            "does nothing",
        ),
        (
            "{ loss = { probability = 1 }, peers = { named = [\"n005\"] } }".to_owned(),
            "n001 to n004",
        ),
        (
            "{ loss = { probability = 1 }, nodes = { share = 25 } }".to_owned(),
            "such as 0.25",
        ),
        ("{ crash = {}, nodes = { share = 0.7 } }".to_owned(), "two must stay"),
        (
            "{ loss = { probability = 1 }, nodes = { named = [\"n001\"] }, peers = { named = [\"n001\"] } }".to_owned(),
            "no link to itself",
        ),
        ("{ bandwidth = { rate = \"fast\" } }".to_owned(), "is not a rate"),
    ] {
        let error = parse_with_faults(&fault).unwrap_err();
        assert!(error.starts_with("p:5: ") && error.contains(part), "{error}");
    }

    // A sleep between the two periods of a repeated sleep is allowed.
    parse_with_faults(&format!("{repeated}, {{ {sleep}, at = \"5s\" }}")).unwrap();

    let leave = "[{ name = \"a\", program = [\"a\"], fault = [{ leave = {}, nodes = { random = 1 } }] }]";
    for (rest, part) in [
        ("program = \"python3 node.py\"", "expected a list of texts"),
        ("program = []", "names nothing"),
        ("topology = \"grid\"", "is for a program"),
        ("topology = \"ring\"", "\"total\", \"grid\""),
        ("topology = \"none.csv\"", "none.csv: "),
        ("events = { origin = \"n005\" }", "origin: \"n005\" is not a node"),
        ("traffic = { rate = -1 }", "not a number of requests"),
        ("traffic = { rate = 1, request_bytes = 5000 }", "to fit into a datagram"),
        (
            "sweep = { fanout = [1], loss = [0], delay = [\"0s\"] }",
            "one or two keys",
        ),
        (
            "sweep = { fanout = [1] }\nsetting = [{ name = \"a\", protocol = { fanout = 3 } }]",
            "a fanout of its own",
        ),
        ("sweep = { fanout = [] }", "has 0 values"),
        ("sweep = { fanout = [1, 1] }", "appears twice"),
        ("sweep = { fanout = [65] }", "fanout"),
        ("sweep = { fan = [1] }", "expected a key of [protocol]"),
        ("sweep = { loss = [10] }", "not a probability"),
        ("sweep = { delay = [10] }", "a time in quotes"),
        ("sweep = { members_max = [5] }", "less than the 10 nodes"),
        ("setting = [{ name = \"a\", protocol = { fanout = 65 } }]", "fanout"),
        (
            "setting = [{ name = \"a\", protocol = {}, program = [\"a\"] }]",
            "this setting runs a program",
        ),
        (&format!("setting = {leave}"), "cannot be told to leave"),
    ] {
        let error = parse(rest).unwrap_err();
        assert!(error.starts_with("p:3: ") && error.contains(part), "{rest}: {error}");
    }
}

#[test]
fn a_file_of_edges_must_connect_each_cluster_and_backends_refuse_what_they_cannot_run() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("p.toml");
    let load = |edges: &str| {
        std::fs::write(folder.path().join("e.txt"), edges).unwrap();
        let plan = "name = \"p\"\ncluster = { sizes = [3, 4] }\nsweep = { loss = [0, 0.1] }\n\
                    [[setting]]\nname = \"a\"\n\
                    [[setting]]\nname = \"b\"\nprogram = [\"b\"]\ntopology = { file = \"e.txt\" }";
        std::fs::write(&path, plan).unwrap();
        Plan::load(&path).map_err(|error| error.to_string())
    };

    assert!(
        load("0 1\n1 3\n2 3")
            .unwrap_err()
            .contains("in a cluster of 3, e.txt has no path from n001 to n003")
    );
    assert!(load("0 1\n1 2\n2 3\n3 4").unwrap_err().contains("add 5 to the sizes"));

    let plan = load("0 1\n0 2\n2 3").unwrap();
    assert_eq!(
        plan.topology_of("b, loss 0 %").neighbours(3),
        [vec![1, 2], vec![0], vec![0]]
    );

    crate::stored::assert_survives_in_a_manifest(&plan);

    let error = plan.check_backend(&path, Backend::Docker).unwrap_err().to_string();
    assert!(
        error.contains("p.toml:8: program") && error.contains("image = "),
        "{error}"
    );
    plan.check_backend(&path, Backend::Sim).unwrap();
    plan.check_backend(&path, Backend::Netns).unwrap();
}
