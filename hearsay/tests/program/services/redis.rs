//! Tests that the hosts protect the data of a service of the stack `redis`. Shell scripts stand in for Redis. The
//! service is called `q`, with its primary on h1 and its replica on h2.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use super::{Demo, ServiceCluster, stop_process, until};

/// The stand-in for `redis-server`. It keeps an append-only file as Redis does, and a replica copies the primary's file
/// when it starts.
const FAKE_REDIS_SERVER: &str = r#"#!/bin/sh
cd "$HEARSAY_STORAGE"
touch appendonly.aof
[ "$HEARSAY_ROLE" = primary ] || cp "$AT/primary/appendonly.aof" .
[ "$HEARSAY_ROLE" = replica ] || ln -sfn "$PWD" "$AT/primary"
echo $$ >"$AT/$HEARSAY_HOST.pid"
exec sleep 1000
"#;

/// The stand-in for `redis-cli`. It reports a healthy server while the member's process runs.
const FAKE_REDIS_CLI: &str = r#"#!/bin/sh
kill -0 "$(cat "$AT/$HEARSAY_HOST.pid")" && printf '%s\n' role:master "config_file:$HEARSAY_ROOT/redis.conf" loading:0 \
    aof_enabled:1 aof_last_write_status:ok master_link_status:up
"#;

/// Version 1 of the stack, which release 0.1.2 had built in. Its scripts ask so little of Redis that the stand-ins do.
const STACK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples/redis-stack-1.tar.gz");

/// The primary's storage folder, relative to the test's folder.
const PRIMARY_STORAGE: &str = "demo/h1/services/q/primary/storage";
/// The replica's storage folder, relative to the test's folder.
const REPLICA_STORAGE: &str = "demo/h2/services/q/replica/storage";

/// Returns the command `SET k <value>` as Redis writes it to its append-only file.
fn set_command(value: char) -> String {
    format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\n{value}\r\n")
}

impl ServiceCluster {
    /// Starts two hosts with the service, and gives both members the value `a`.
    fn with_redis() -> Self {
        let cluster = Self(Demo::up("2"));
        for (name, script) in [("redis-server", FAKE_REDIS_SERVER), ("redis-cli", FAKE_REDIS_CLI)] {
            fs::set_permissions(cluster.0.0.write(name, script), Permissions::from_mode(0o755)).unwrap();
        }
        // Through these variables, the members find the stand-ins, and the stand-ins find the test's folder (`$AT`).
        cluster.0.0.write(
            "secrets",
            &format!("AT={0}\nPATH={0}:/usr/bin:/bin\n", cluster.path("")),
        );

        cluster.0.run_ok(&["stack", "add", STACK]);
        cluster.add_redis(["primary=h1", "replica=h2"], 0);
        for storage in [PRIMARY_STORAGE, REPLICA_STORAGE] {
            cluster.write_append_only_file(storage, "a");
        }
        cluster
    }

    /// Runs `service add` with these roles, asserts that it exits with `code`, and returns its output.
    fn add_redis(&self, [primary, replica]: [&str; 2], code: i32) -> String {
        // Port 70000 does not exist, so nothing can reach a real Redis on this machine.
        let add = [
            "add",
            "q",
            "--stack",
            "redis=1",
            "--set",
            "port=70000",
            "--old-data",
            "keep",
            "--env-file",
            &self.path("secrets"),
        ];
        self.run_operation(
            &[&add[..], &["--role", primary, "--role", replica]].concat(),
            code,
            "add q",
        )
        .stdout
    }

    /// Replaces the append-only file in `storage` with one `SET` command for each character of `values`.
    fn write_append_only_file(&self, storage: &str, values: &str) {
        self.0.0.write(
            &format!("{storage}/appendonly.aof"),
            &values.chars().map(set_command).collect::<String>(),
        );
    }

    /// Returns the value that was set last in `storage`, or `None` if the append-only file is empty or missing.
    fn last_value(&self, storage: &str) -> Option<char> {
        self.read(&format!("{storage}/appendonly.aof")).pop()
    }

    /// Deletes everything in `storage`.
    fn clear_storage(&self, storage: &str) {
        fs::remove_dir_all(self.path(storage)).unwrap();
        fs::create_dir(self.path(storage)).unwrap();
    }

    /// Asserts that an operation on the service fails, and that its output contains `text`.
    fn assert_refused(&self, arguments: &[&str], text: &str) {
        let ended = self.run_operation(arguments, 1, &format!("{} q FAILED", arguments[0]));
        assert!(ended.stdout.contains(text), "{ended:?}");
    }
}

#[test]
fn an_empty_primary_starts_only_if_the_loss_is_accepted_and_the_data_is_set_aside() {
    let cluster = ServiceCluster::with_redis();
    for value in ["a", "b"] {
        cluster.write_append_only_file(REPLICA_STORAGE, value);
        cluster.run_operation(&["stop", "q"], 0, "stop q SUCCESSFUL");
        cluster.clear_storage(PRIMARY_STORAGE);

        cluster.assert_refused(&["start", "q"], "the replica on h2 has data");
        cluster.assert_refused(&["start", "q", "--force"], "would overrule the data on h2");
        cluster.run_operation(&["start", "q", "--accept-loss"], 0, "start q SUCCESSFUL");
    }
    let values =
        ["", "/set-aside-1", "/set-aside-2"].map(|folder| cluster.last_value(&format!("{REPLICA_STORAGE}{folder}")));
    assert_eq!(values, [None, Some('a'), Some('b')]);

    cluster.kill_member("h1");
    cluster.clear_storage(PRIMARY_STORAGE);
    // systemd runs this step before it restarts a member.
    let guard = cluster
        .0
        .run(&["step", "guard-member", &cluster.path("demo/h1/services/q/primary")]);
    assert!(guard.code == Some(1) && guard.stderr.contains("is lost"), "{guard:?}");

    stop_process(&cluster.0, "h2");
    until("h2 is absent", || cluster.member_values("detail")[1] == "not connected");
    cluster.assert_refused(
        &["start", "q", "--force", "--accept-loss", "--skip-absent"],
        "could overrule data on h2",
    );
}

#[test]
fn neither_an_older_primary_nor_new_roles_erase_a_replica() {
    let cluster = ServiceCluster::with_redis();
    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");

    cluster.kill_member("h1");
    cluster.write_append_only_file(REPLICA_STORAGE, "ab");
    for arguments in [&["set", "q", "maxmemory=200mb"][..], &["restart", "q"], &["start", "q"]] {
        cluster.assert_refused(arguments, "the replica on h2 has newer");
    }

    cluster.run_operation(&["rm", "q"], 0, "remove q SUCCESSFUL");
    assert!(
        cluster
            .add_redis(["primary=h2", "replica=h1"], 1)
            .contains("the former replica on h2 has data")
    );
    assert_eq!(cluster.last_value(REPLICA_STORAGE), Some('b'));
}

#[test]
fn after_a_refused_add_an_empty_primary_waits_for_an_absent_replica() {
    let cluster = ServiceCluster::with_redis();
    cluster.run_operation(&["rm", "q"], 0, "remove q SUCCESSFUL");

    cluster.clear_storage(PRIMARY_STORAGE);
    assert!(
        cluster
            .add_redis(["primary=h1", "replica=h2"], 1)
            .contains("would overrule the data on h2")
    );

    stop_process(&cluster.0, "h2");
    until("h2 is absent", || {
        cluster
            .0
            .run_ok(&["--json", "host", "ls"])
            .contains(r#""connected":false"#)
    });
    cluster.assert_refused(&["start", "q", "--skip-absent"], "could overrule data on h2");
}

#[test]
fn a_restored_snapshot_is_loaded_or_refused() {
    let cluster = ServiceCluster::with_redis();
    // `last_value` returns the last character of this snapshot once the snapshot has become the append-only file.
    let restore = || cluster.0.0.write(&format!("{PRIMARY_STORAGE}/dump.rdb"), "REDIS0010 s");

    cluster.run_operation(&["stop", "q"], 0, "stop q SUCCESSFUL");
    restore();
    cluster.assert_refused(&["start", "q", "--force"], "would ignore and overwrite dump.rdb");

    cluster.clear_storage(PRIMARY_STORAGE);
    restore();
    cluster.assert_refused(&["start", "q"], "the replica on h2 has newer");
    cluster.assert_refused(&["start", "q", "--force"], "the replica on h2 has newer");

    cluster.run_operation(&["start", "q", "--accept-loss"], 0, "start q SUCCESSFUL");
    assert_eq!(
        [PRIMARY_STORAGE, REPLICA_STORAGE].map(|storage| cluster.last_value(storage)),
        [Some('s'); 2]
    );
}
