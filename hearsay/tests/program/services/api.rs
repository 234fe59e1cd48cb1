//! Tests the errors for wrong requests about services, the rights that accounts need, and the records that hosts store
//! about their members. The fixture's service is called `q`, and runs the test stack `quorum` on three hosts.

use std::fs;

use hearsay_testing::until;
use serde_json::json;

use super::{QUORUM_MANIFEST, ServiceCluster};
use crate::support::hearsay;

#[test]
fn bad_input_names_its_place_and_starts_nothing() {
    let cluster = ServiceCluster::with_service();
    let stack = cluster.path("stack");
    assert_eq!(cluster.0.run_ok(&["stack", "add", &stack]), "stack quorum 1\n");

    cluster.0.0.write("stack/node/templates/more.j2", "{{ host.nmae }}");
    for (arguments, expected) in [
        (
            &["stack", "add", &stack][..],
            "quorum 1 exists with other content: raise `version`",
        ),
        (
            &["service", "set", "q", "wrod=1"],
            "no setting \"wrod\". Its settings: spare, word",
        ),
        (&["service", "set", "q", "spare=many"], "spare must be an integer"),
        (
            &["service", "set", "q", "--stack", "redis"],
            "cannot become one of redis",
        ),
        (
            &["service", "revert", "q", "9"],
            "has the settings versions 1 to 1, and no 9",
        ),
        (&["service", "grow", "q", "--role", "node=h1"], "cannot grow"),
        (&["service", "start", "x"], "there is no service x"),
        (
            &["service", "add", "q", "--stack", "quorum", "--on", "all"],
            "has a service q already",
        ),
        (
            &["service", "add", "r", "--stack", "redis", "--role", "primary=all"],
            "has 3 hosts, and needs at most 1",
        ),
        (
            &["service", "add", "k", "--stack", "kafka", "--on", "all"],
            "use --package",
        ),
    ] {
        let ended = cluster.0.run(arguments);
        assert!(
            ended.code == Some(1) && ended.stderr.contains(expected),
            "{arguments:?}: {ended:?}"
        );
    }

    cluster
        .0
        .0
        .write("stack/stack.toml", &QUORUM_MANIFEST.replace("'1'", "'2'"));
    cluster.0.run_ok(&["stack", "add", &stack]);
    let ended = cluster.0.run(&["service", "set", "q", "--stack", "quorum"]);
    assert!(
        ended.stderr.contains("node/templates/more.j2:1: undefined value"),
        "{ended:?}"
    );

    assert_eq!(cluster.0.run_ok(&["job", "ls", "--json"]).lines().count(), 1);
    assert!(
        cluster
            .0
            .run_ok(&["stack", "ls"])
            .lines()
            .any(|row| row.starts_with("kafka") && row.contains("untested"))
    );

    // The server refuses to remove an artifact that a stack or a service uses.
    for line in cluster.0.run_ok(&["artifact", "ls"]).lines().skip(1) {
        // Each row begins with the artifact's SHA-256 in 64 hexadecimal digits.
        let removed = cluster.0.run(&["artifact", "rm", &line[..64]]);
        assert!(
            removed.code == Some(0) || removed.stderr.contains("uses the artifact"),
            "{removed:?}"
        );
    }
    assert_eq!(cluster.0.run_ok(&["artifact", "ls", "--json"]).lines().count(), 3);

    // A request that is repeated with the same idempotency key returns the same job.
    for _ in 0..2 {
        cluster.run_operation(&["restart", "q", "--key", "once"], 0, "restart q SUCCESSFUL (job 2)");
    }
}

#[test]
fn a_viewer_changes_nothing_and_a_stranger_sees_nothing() {
    let cluster = ServiceCluster::with_service();
    let run_as = |account: &str, arguments: &[&str]| {
        let output = hearsay(arguments)
            .env("HEARSAY_LOGIN", cluster.path(account))
            .output()
            .unwrap();
        crate::support::CommandOutput::from(output)
    };

    for (account, role, cluster_name) in [("vera", "viewer", "demo"), ("otto", "operator", "other")] {
        // The command warns that the cluster `other` has no host.
        let added = cluster.0.run(&[
            "account",
            "add",
            account,
            "--role",
            role,
            "--cluster",
            cluster_name,
            "--no-password",
        ]);
        assert_eq!(added.code, Some(0), "{added:?}");

        cluster
            .0
            .0
            .write(account, &cluster.0.run_ok(&["token", "add", "--account", account]));
    }

    assert_eq!(run_as("vera", &["service", "status", "q"]).code, Some(0));
    assert!(
        run_as("vera", &["service", "stop", "q"])
            .stderr
            .contains("needs the role operator")
    );
    assert!(
        run_as("otto", &["service", "stop", "q", "--cluster", "demo"])
            .stderr
            .contains("demo has no service q")
    );
    assert_eq!(run_as("otto", &["service", "ls", "--json"]).stdout, "");
    assert!(
        run_as("otto", &["stack", "add", &cluster.path("stack")])
            .stderr
            .contains("needs the role admin")
    );
}

#[test]
fn stored_records_of_formats_3_and_4_open_whole() {
    for sample in [
        include_str!("../../samples/member-3.json"),
        include_str!("../../samples/member-4.json"),
    ] {
        let record: hearsay_control::services::member::Record = serde_json::from_str(sample).unwrap();
        assert_eq!(
            json!(record),
            serde_json::from_str::<serde_json::Value>(sample).unwrap()
        );
    }
}

#[test]
fn a_stored_record_of_format_2_opens() {
    let record: hearsay_control::services::member::Record =
        serde_json::from_str(include_str!("../../samples/member-2.json")).unwrap();
    // A release is a set of files, software and secrets for the member. It names a role only if the member's folder is
    // named after another one, as after a promotion.
    let roles: Vec<_> = record.releases().map(|release| release.role.as_deref()).collect();
    assert!(
        roles.contains(&Some("primary")) && roles.last() == Some(&None),
        "{roles:?}"
    );

    let cluster = ServiceCluster::with_service();
    crate::following::stop_process(&cluster.0, "h1");
    cluster
        .0
        .0
        .write("demo/h1/services/q/node/state/record.json", &json!(record).to_string());
    cluster.0.run_ok(&["demo", "up", "3"]);

    // The sample has settings version 8.
    until("h1 reports its record", || {
        cluster.member_values("settings_version") == json!([8, 1, 1])
    });
}

#[test]
fn a_stored_record_of_format_1_opens() {
    let cluster = ServiceCluster::with_service();
    let state = cluster.path("demo/h1/services/q/node/state");

    crate::following::stop_process(&cluster.0, "h1");
    fs::copy(
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples/member-1.json"),
        format!("{state}/record.json"),
    )
    .unwrap();
    cluster.0.run_ok(&["demo", "up", "3"]);

    // The sample has settings version 7.
    until("h1 reports its record", || {
        cluster.member_values("settings_version") == json!([7, 1, 1])
    });
    // A service is stale if a restart would change the files of a member.
    assert_eq!(cluster.status()["stale"], true);

    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");
    assert_eq!(
        (
            cluster.status()["stale"].as_bool(),
            cluster.member_values("settings_version")
        ),
        (Some(false), json!([1, 1, 1]))
    );
}
