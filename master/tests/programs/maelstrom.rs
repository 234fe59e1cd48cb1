//! Tests experiments whose nodes are programs for Maelstrom's broadcast workload.

use super::*;

/// The example program, which sends each new value to its neighbours. Several tests run a modified copy.
const FLOOD_SCRIPT: &str = include_str!("../../../experiments/plans/flood.py");

/// Returns a test folder with `flood.py` and a plan of eight events from n001, in a cluster of `size` nodes. `head` is
/// inserted among the plan's top-level keys, and `rest` is appended to its `[events]` table.
///
/// `quiet` is the time after an event's start in which the master collects no records, and `idle` the time before the
/// first event in which idle traffic is measured.
fn new_fixture(tag: &str, head: &str, size: u32, rest: &str) -> ExperimentFixture {
    let plan = format!(
        "name = \"own\"\n{head}\n[cluster]\nsizes = [{size}]\n[events]\ncount = 8\nevery = \"100ms\"\n\
         quiet = \"500ms\"\nidle = \"0s\"\norigin = \"n001\"\n{rest}"
    );

    let fixture = ExperimentFixture::new(tag, &plan);
    fs::write(fixture.folder.path().join("flood.py"), FLOOD_SCRIPT).unwrap();
    fixture
}

/// The lines of a plan that run `flood.py` on nodes that are connected in a line.
const FLOOD_ON_A_LINE: &str = "program = [\"python3\", \"flood.py\"]\ntopology = \"line\"";

/// Returns the number of informed nodes for each completed event of this run.
fn informed_counts(log: &Log, run: u32) -> Vec<u32> {
    let completed = log
        .lines
        .iter()
        .filter(|line| line.run == run)
        .filter_map(|line| match line.record.what {
            RecordBody::EventCompleted { informed, .. } => Some(informed),
            _ => None,
        });
    completed.collect()
}

/// Returns each node's last value of the counter `name`, in the order of the nodes' names.
fn counter_values(log: &Log, name: &str) -> Vec<u64> {
    let values = log.lines.iter().filter_map(|line| match &line.record.what {
        RecordBody::Counters { counts } => Some((&line.node, counts.get(name).copied().unwrap_or(0))),
        _ => None,
    });
    values.collect::<BTreeMap<_, _>>().into_values().collect()
}

#[test]
fn a_flood_passes_the_faults_hop_by_hop_and_is_counted() {
    if !require(&[need::PYTHON]) {
        return;
    }

    let fixture = new_fixture("fl", FLOOD_ON_A_LINE, 4, "[sweep]\ndelay = [\"20ms\"]");
    assert_succeeds(&mut fixture.master("local"));

    let log = fixture.read_log();
    assert_complete(&log, &[4], 8);
    assert_eq!(counter_values(&log, "messages_sent"), [8, 8, 8, 0]);
    assert_eq!(counter_values(&log, "messages_received"), [0, 8, 8, 8]);

    let mut started = BTreeMap::new();
    // The origin's records are read first, so that the start of each event is known before its receipts.
    for line in log.lines.iter().filter(|line| line.node == "n001").chain(&log.lines) {
        match &line.record.what {
            RecordBody::EventStarted { event, .. } => {
                started.insert(event, line.record.at_ns);
            }
            RecordBody::EventReceived { event, hops, from, via } => {
                assert_eq!(
                    (*hops, *from, *via),
                    (None, None, None),
                    "polling does not reveal the path"
                );

                // On a line that begins at the origin, a node's index is its number of hops. Each hop takes 20 ms.
                let hops = u64::from(gossip_plan::node_index(&line.node).unwrap());
                assert!(line.record.at_ns >= started[event] + hops * 20_000_000, "{line:?}");
            }
            _ => {}
        }
    }
}

#[test]
fn a_program_that_takes_one_buffered_line_for_each_select_is_not_declared_hung() {
    if !require(&[need::PYTHON]) {
        return;
    }

    let fixture = new_fixture("buf", FLOOD_ON_A_LINE, 3, "[sweep]\ndelay = [\"20ms\"]");
    let lines =
        "import select\nfor line in iter(lambda: select.select([sys.stdin], [], []) and sys.stdin.readline(), ''):";
    fs::write(
        fixture.folder.path().join("flood.py"),
        FLOOD_SCRIPT.replace("for line in sys.stdin:", lines),
    )
    .unwrap();

    assert_succeeds(&mut fixture.master("local"));
    assert_complete(&fixture.read_log(), &[3], 8);
    // This is the total time for which the adapter has waited for the program's responses to `read`.
    assert!(
        counter_values(&fixture.read_log(), "read_wait_ns")
            .iter()
            .all(|wait| *wait > 0)
    );
}

#[test]
fn check_counts_the_edges_names_the_backends_and_refuses_a_plan_that_no_backend_can_run() {
    let check = |fixture: &ExperimentFixture| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-master"));
        command.arg("check").arg(fixture.folder.path().join("plan.toml"));
        command
    };

    let with_edges = new_fixture(
        "edg",
        "program = [\"python3\", \"flood.py\"]\ntopology = \"edges.csv\"",
        3,
        "",
    );
    fs::write(with_edges.folder.path().join("edges.csv"), "0,1\n0,2\n1,2\n").unwrap();
    assert!(assert_succeeds(&mut check(&with_edges)).contains("edges.csv: 3 nodes and 3 edges"));

    let with_network = new_fixture("net", FLOOD_ON_A_LINE, 3, "[network]\nloss = 0.1");
    let verdicts = assert_succeeds(&mut check(&with_network));
    for verdict in ["docker  no: program", "netns   yes", "local   yes", "sim     yes, if"] {
        assert!(verdicts.contains(verdict), "{verdicts}");
    }

    // Without Python, `check` rightly warns that the plan's program is missing.
    if require(&[need::PYTHON]) {
        assert!(!verdicts.contains("warning"), "{verdicts}");
    }

    let mistaken = new_fixture("mis", "program = [\"python3\", \"flod.py\", \"{fanout}\"]", 3, "");
    let warnings = assert_succeeds(&mut check(&mistaken));
    for warning in ["flod.py is not in the folder of the plan", "{fanout} has no values"] {
        assert!(warnings.contains(warning), "{warnings}");
    }

    let too_large = new_fixture("big", "application = [\"a\"]", 5_000, "");
    assert_fails_with(&mut check(&too_large), "no backend can run this plan");
}

#[test]
fn under_loss_only_a_program_that_repeats_is_complete_and_hearsay_runs_beside_it() {
    if !require(&[need::PYTHON]) {
        return;
    }

    let settings = "limit = \"6s\"\n[sweep]\nloss = [0.3]\n[[setting]]\nname = \"once\"\n\
                    [[setting]]\nname = \"again\"\nprogram = [\"python3\", \"flood.py\", \"--repeat\"]\n\
                    [[setting]]\nname = \"Hearsay\"\nprotocol = { preset = \"local\" }";
    let fixture = new_fixture("lo", FLOOD_ON_A_LINE, 4, settings);

    assert_succeeds(&mut fixture.master("local"));
    let log = fixture.read_log();
    assert!(informed_counts(&log, 0).iter().any(|informed| *informed < 4));
    assert_eq!([informed_counts(&log, 1), informed_counts(&log, 2)], [[4; 8], [4; 8]]);

    // Only Hearsay, in the third run, records changes of membership.
    let has_members = |run| {
        log.lines
            .iter()
            .any(|line| line.run == run && matches!(line.record.what, RecordBody::MemberChanged { .. }))
    };
    assert_eq!([0, 1, 2].map(has_members), [false, false, true]);
}

#[test]
fn a_failing_program_is_named_with_its_node_and_cause() {
    if !require(&[need::PYTHON]) {
        return;
    }

    // Each case is a Python expression that the second node evaluates for each new value, and the expected error.
    for (expression, cause) in [
        (
            "1 / 0",
            "ended with exit status: 1; its last line on standard error: `ZeroDivisionError",
        ),
        ("time.sleep(60)", "did not respond to read within 5 s"),
        ("len(values) == 8 and values.remove(0)", "has lost the value 0"),
        ("print('got it', flush=True)", "printed `got it`, which is not JSON"),
        (
            "send('n0', text='x' * 70000)",
            "sent 70044 bytes to n0, and a datagram holds 65507",
        ),
    ] {
        // With this short limit, the master stops waiting for an event before a hang can be detected.
        let fixture = new_fixture("bad", FLOOD_ON_A_LINE, 3, "limit = \"1s\"");
        let script = FLOOD_SCRIPT.replace(
            "values.add(value)",
            &format!("values.add(value); me == 'n1' and ({expression})"),
        );
        fs::write(fixture.folder.path().join("flood.py"), script).unwrap();
        let expected = format!("error: n002: the program `python3 flood.py` (which calls this node n1) {cause}");

        assert_fails_with(&mut fixture.master("local"), &expected);
        assert_eq!(
            support::master_records(&fixture.read_log()).last(),
            Some(&&RecordBody::RunEnded { complete: false })
        );
        assert_eq!(fixture.running_agents(), Vec::<String>::new());
    }

    assert_fails_with(
        &mut new_fixture("none", "program = [\"./missing\"]", 2, "").master("local"),
        "`./missing` cannot be started",
    );
}

#[test]
fn invented_values_and_a_way_around_the_adapter_fail() {
    if !require(&[need::PYTHON]) {
        return;
    }

    let fixture = new_fixture("inv", FLOOD_ON_A_LINE, 2, "");
    let script = fixture.folder.path().join("flood.py");
    fs::write(&script, FLOOD_SCRIPT.replace("list(values)", "list(range(99))")).unwrap();
    assert_fails_with(
        &mut fixture.master("local"),
        "n001, n002: the program returned values that nobody broadcast",
    );
    assert!(informed_counts(&fixture.read_log(), 0).is_empty());

    // This version shares its values through the file system instead of sending messages.
    let shared = FLOOD_SCRIPT.replace("values.add(value)", "os.mkdir(f'v{value}'); neighbours = []");
    let shared = shared.replace("list(values)", "[int(it[1:]) for it in os.listdir() if it[0] == 'v']");
    fs::write(&script, format!("import os\n{shared}")).unwrap();

    let latest = fixture.folder.path().join("out/latest");
    assert_fails_with(
        fixture.master("local").arg("--resume").arg(latest),
        "another version of flood.py",
    );
    assert_fails_with(
        &mut fixture.master("local"),
        "n002: the program returned values that no message has brought",
    );
}

/// A node written as a shell script, so that its image is small. It floods a cluster of two by sending each value to
/// the second node. That node announces each receipt to the adapter with a message to `lab`.
const SHELL_NODE: &str = r#"
while read -r line; do
    field() { rest=${line#*\"$1\":}; rest=${rest%%[,\}]*}; echo "$rest"; }
    say() { echo "{\"src\":$me,\"dest\":$1,\"body\":{$2}}"; }
    kind=$(field type | tr -d '"'); me=$(field dest); more=
    case $kind in
        broadcast) say '"n1"' "\"type\":\"flood\",\"message\":$(field message)" ;;
        flood) values=${values:+$values,}$(field message)
            say '"lab"' "\"type\":\"received\",\"message\":$(field message)"; continue ;;
        read) more=",\"messages\":[$values]" ;;
    esac
    say "$(field src)" "\"type\":\"${kind}_ok\",\"in_reply_to\":$(field msg_id)$more"
done
"#;

#[test]
fn a_program_runs_in_its_image_behind_the_reflector_with_a_file_of_edges() {
    if !require(&[need::INTERFACES, need::DOCKER_ENGINE]) {
        return;
    }

    let image = format!("hearsay-program:t{}", std::process::id());
    let head =
        format!("program = [\"sh\", \"node.sh\"]\ntopology = \"edges.csv\"\nimage = {image:?}\nplace = \"network\"");
    let fault = "[[setting]]\nname = \"a\"\nfault = [{ bandwidth = { rate = \"1Mbit/s\", direction = \"in\" } }]";
    let fixture = new_fixture("pim", &head, 2, fault);
    fs::write(fixture.folder.path().join("node.sh"), SHELL_NODE).unwrap();
    // The file has a byte order mark, a header, semicolons and CRLF, and numbers its nodes from 1.
    fs::write(fixture.folder.path().join("edges.csv"), "\u{feff}from;to\r\n1;2\r\n").unwrap();
    let _images = ImageGuard::new(&fixture, &[&image]);
    // The image has only `sh` and `tr`.
    import_image(&image, "tr");

    let output = fixture.master("auto").output().unwrap();
    assert!(
        output.status.success() && output_text(&output).contains("backend: docker"),
        "{}",
        output_text(&output)
    );
    assert_complete(&fixture.read_log(), &[2], 8);
    assert_eq!(
        counter_values(&fixture.read_log(), "bandwidth_passed")
            .iter()
            .sum::<u64>(),
        8
    );
    // This counts the packets between nodes that passed the reflector without faults, because they were not UDP.
    assert_eq!(
        counter_values(&fixture.read_log(), "unjudged_packets")
            .iter()
            .sum::<u64>(),
        0,
        "the master's TCP does not count"
    );
}

#[test]
fn a_foreign_node_is_named_in_the_manifest_and_refused_what_it_cannot_do() {
    use std::os::unix::fs::PermissionsExt as _;
    // Runs `plan` with a script around the real node that prints `version` as its program name. Returns the name and
    // the length of the hash that the manifest has for a foreign program, or the master's output if there is no
    // manifest.
    let run = |plan: &str, version: &str| {
        let fixture = ExperimentFixture::new("for", plan);
        let script = fixture.folder.path().join("mine.sh");
        let node = node_program().display().to_string();
        fs::write(
            &script,
            format!("#!/bin/sh\n[ $1 != --version ] || exec echo {version} 1\nexec {node} \"$@\"\n"),
        )
        .unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();

        let output = output_text(
            &fixture
                .master_with(&script)
                .args(["--backend", "local"])
                .output()
                .unwrap(),
        );
        let header = gossip_records::read::manifest_of(&fixture.folder.path().join("out/latest/records.jsonl"));
        header
            .map(|header| header.node_program.map(|program| (program.name, program.sha256.len())))
            .map_err(|_| output)
    };

    let plan = PLAN.replace("3, 5", "2");
    assert_eq!(run(&plan, "mine"), Ok(Some(("mine.sh".to_owned(), 64))));
    assert_eq!(run(&plan, "hearsay-node"), Ok(None));

    let plan = plan + "[[setting]]\nname = \"a\"\nfault = [{ loss = { probability = 0.1, duration = \"1s\" } }]";
    assert!(run(&plan, "mine").is_err_and(|error| error.contains("give this fault place = \"network\"")));
}
