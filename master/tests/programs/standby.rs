//! Tests clusters whose processes the master does not start itself (`--await-nodes`).

use std::net::TcpListener;

use super::*;

/// The secret that the master and its standbys share.
const TOKEN: &str = "0123456789abcdef";

/// Returns an address for the master whose port and the next port are free. Standbys connect to the first port, and
/// nodes to the second.
fn free_address(fixture: &ExperimentFixture) -> String {
    // The second octet is derived from the name of the test's instance, to keep the addresses of the tests apart.
    let host = format!("127.{}.0.1", fixture.octet());
    let port = (17_402..).step_by(2).find(|port| {
        [0, 1]
            .iter()
            .all(|next| TcpListener::bind((&*host, port + next)).is_ok())
    });
    format!("{host}:{}", port.unwrap())
}

/// Starts a standby for the master at the address `master`. `number` selects the address of its node, and `wrapper` is
/// a command such as `unshare` that runs the standby, or empty.
fn spawn_standby(fixture: &ExperimentFixture, master: &str, number: u8, token: &str, wrapper: &[&str]) -> Child {
    let mut command = Command::new("env");
    let bind = format!("127.{}.0.{}:7400", fixture.octet(), 10 + number);
    command.args(wrapper).args([
        MASTER_PROGRAM,
        "standby",
        "--master",
        master,
        "--bind",
        &bind,
        "--timeout",
        "60s",
    ]);
    command
        .arg("--node-binary")
        .arg(node_program())
        .env("HEARSAY_TOKEN", token);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Returns the command of a master that waits for standbys at `address`.
fn master_command(fixture: &ExperimentFixture, address: &str) -> Command {
    let mut command = fixture.master_without_backend();
    command
        .arg(format!("--await-nodes={address}"))
        .env("HEARSAY_TOKEN", TOKEN);
    command
}

#[test]
fn standbys_start_crash_and_restart_their_nodes_whatever_their_clocks_show() {
    let settings = "[[setting]]\nname = \"crash\"\nfault = [{ crash = {}, nodes = { named = [\"n002\"] } }]\n\
                    [[setting]]\nname = \"after\"\n";
    // `PLAN` has three events at each of the cluster sizes `3, 5`, which become the single size 4.
    let fixture = ExperimentFixture::new("sb", &(PLAN.replace("3, 5", "4") + settings));
    let address = free_address(&fixture);

    // If the machine allows it, the fourth standby runs with a boot clock that is 1,000 s ahead.
    let shifted = ["unshare", "--time", "--boottime", "1000", "--fork"];
    let has_time_namespaces = require(&[need::TIME_NAMESPACES]);
    let wrapper = |number| {
        if number == 4 && has_time_namespaces {
            &shifted[..]
        } else {
            &[]
        }
    };

    // Three standbys start before the master, because any order must work.
    let mut standbys: Vec<Child> = (1..=3)
        .map(|number| spawn_standby(&fixture, &address, number, TOKEN, wrapper(number)))
        .collect();
    let master = master_command(&fixture, &address).spawn().unwrap();

    // A standby with another token is refused, while the master still waits for its fourth standby.
    let stranger = spawn_standby(&fixture, &address, 9, "fedcba9876543210", &[])
        .wait_with_output()
        .unwrap();
    assert!(
        !stranger.status.success() && output_text(&stranger).contains("token differs"),
        "{}",
        output_text(&stranger)
    );
    standbys.push(spawn_standby(&fixture, &address, 4, TOKEN, wrapper(4)));

    for process in [master].into_iter().chain(standbys) {
        let output = process.wait_with_output().unwrap();
        assert!(output.status.success(), "{}", output_text(&output));
    }

    let log = fixture.read_log();
    let records = support::master_records(&log);
    assert!(support::warnings(&log).is_empty(), "{:?}", support::warnings(&log));
    assert!(records.contains(&&RecordBody::NodeKilled { name: "n002".to_owned() }));

    let informed = records.iter().filter_map(|what| match what {
        RecordBody::EventCompleted { informed, .. } => Some(*informed),
        _ => None,
    });
    assert_eq!(informed.collect::<Vec<_>>(), [3, 3, 3, 4, 4, 4]);

    for what in records {
        if let RecordBody::ClockOffset { name, offset_ns, error_ns } = what {
            let true_offset_ns = if name == "n004" && has_time_namespaces {
                -1_000_000_000_000
            } else {
                0
            };
            assert!(offset_ns.abs_diff(true_offset_ns) <= *error_ns, "{what:?}");
        }
    }

    let header = gossip_records::read::manifest_of(&fixture.folder.path().join("out/latest/records.jsonl")).unwrap();
    // `awaited` describes the nodes that the master has waited for.
    assert!(header.awaited.unwrap().ends_with("on 1 machine"));
}

#[test]
fn too_few_standbys_are_an_error_for_both_sides() {
    let fixture = ExperimentFixture::new("few", PLAN);
    let address = free_address(&fixture);
    assert_fails_with(
        master_command(&fixture, &address).env_remove("HEARSAY_TOKEN"),
        "--token-file",
    );

    // Both standbys ask for the same address, so the master accepts only one of them.
    let twins = [1, 1].map(|number| spawn_standby(&fixture, &address, number, TOKEN, &[]));
    assert_fails_with(
        master_command(&fixture, &address).args(["--await-timeout", "5s"]),
        "only 1 have connected",
    );

    let outputs = twins.map(|twin| twin.wait_with_output().unwrap());
    assert!(outputs.iter().all(|output| !output.status.success()));
    assert!(
        outputs
            .iter()
            .any(|output| output_text(output).contains("its own --port")),
        "{outputs:?}"
    );
}
