//! Tests that the built-in stack `redis` protects the data of its members. Shell scripts stand in for Redis. The
//! service is called `q`, with its primary on h1 and its replica on h2.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use super::{Cluster, Demo, stop, until};

/// The stand-in for `redis-server`. It keeps an append-only file as Redis does, and a replica copies the primary's file
/// when it starts.
const SERVER: &str = r#"#!/bin/sh
cd "$HEARSAY_STORAGE"
touch appendonly.aof
[ "$HEARSAY_ROLE" = primary ] || cp "$AT/primary/appendonly.aof" .
[ "$HEARSAY_ROLE" = replica ] || ln -sfn "$PWD" "$AT/primary"
echo $$ >"$AT/$HEARSAY_HOST.pid"
exec sleep 1000
"#;

/// The stand-in for `redis-cli`. It reports a healthy server while the member's process runs.
const CLIENT: &str = r#"#!/bin/sh
kill -0 "$(cat "$AT/$HEARSAY_HOST.pid")" && printf '%s\n' role:master "config_file:$HEARSAY_ROOT/redis.conf" loading:0 \
    aof_enabled:1 aof_last_write_status:ok master_link_status:up
"#;

/// The primary's storage folder, relative to the test's folder.
const PRIMARY: &str = "demo/h1/services/q/primary/storage";
/// The replica's storage folder, relative to the test's folder.
const REPLICA: &str = "demo/h2/services/q/replica/storage";

/// Returns the command `SET k <value>` as Redis writes it to its append-only file.
fn set(value: char) -> String {
    format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\n{value}\r\n")
}

impl Cluster {
    /// Starts two hosts with the service, and gives both members the value `a`.
    fn with_redis() -> Self {
        let cluster = Self(Demo::up("2"));
        for (name, script) in [("redis-server", SERVER), ("redis-cli", CLIENT)] {
            fs::set_permissions(cluster.0.0.write(name, script), Permissions::from_mode(0o755)).unwrap();
        }
        cluster.0.0.write(
            "secrets",
            &format!("AT={0}\nPATH={0}:/usr/bin:/bin\n", cluster.path("")),
        );

        cluster.add_redis(["primary=h1", "replica=h2"], 0);
        for storage in [PRIMARY, REPLICA] {
            cluster.log(storage, "a");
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
            "--env-file",
            &self.path("secrets"),
        ];
        self.ends(
            &[&add[..], &["--role", primary, "--role", replica]].concat(),
            code,
            "add q",
        )
        .out
    }

    /// Replaces the append-only file in `storage` with one `SET` command for each character of `values`.
    fn log(&self, storage: &str, values: &str) {
        self.0.0.write(
            &format!("{storage}/appendonly.aof"),
            &values.chars().map(set).collect::<String>(),
        );
    }

    /// Returns the value that was set last in `storage`, or `None` if the append-only file is empty or missing.
    fn value(&self, storage: &str) -> Option<char> {
        self.read(&format!("{storage}/appendonly.aof")).pop()
    }

    /// Deletes everything in `storage`.
    fn empty(&self, storage: &str) {
        fs::remove_dir_all(self.path(storage)).unwrap();
        fs::create_dir(self.path(storage)).unwrap();
    }

    /// Asserts that an operation on the service fails, and that its output contains `text`.
    fn refuses(&self, arguments: &[&str], text: &str) {
        let ended = self.ends(arguments, 1, &format!("{} q FAILED", arguments[0]));
        assert!(ended.out.contains(text), "{ended:?}");
    }
}

#[test]
fn an_empty_primary_needs_force_which_sets_the_data_aside() {
    let cluster = Cluster::with_redis();
    for value in ["a", "b"] {
        cluster.log(REPLICA, value);
        cluster.ends(&["stop", "q"], 0, "stop q SUCCESSFUL");
        cluster.empty(PRIMARY);

        cluster.refuses(&["start", "q"], "the replica on h2 has data");
        cluster.ends(&["start", "q", "--force"], 0, "start q SUCCESSFUL");
    }
    let values = ["", "/set-aside-1", "/set-aside-2"].map(|folder| cluster.value(&format!("{REPLICA}{folder}")));
    assert_eq!(values, [None, Some('a'), Some('b')]);

    cluster.kill("h1");
    cluster.empty(PRIMARY);
    // systemd runs this step before it restarts a member.
    let guard = cluster
        .0
        .run(&["step", "guard-member", &cluster.path("demo/h1/services/q/primary")]);
    assert!(guard.code == Some(1) && guard.error.contains("is lost"), "{guard:?}");

    stop(&cluster.0, "h2");
    until("h2 is absent", || cluster.each("detail")[1] == "not connected");
    cluster.refuses(
        &["start", "q", "--force", "--skip-absent"],
        "the replica on h2 may have newer data",
    );
}

#[test]
fn neither_an_older_primary_nor_new_roles_erase_a_replica() {
    let cluster = Cluster::with_redis();
    cluster.ends(&["restart", "q"], 0, "restart q SUCCESSFUL");

    cluster.kill("h1");
    cluster.log(REPLICA, "ab");
    for arguments in [&["set", "q", "maxmemory=200mb"][..], &["restart", "q"], &["start", "q"]] {
        cluster.refuses(arguments, "the replica on h2 has newer");
    }

    cluster.ends(&["rm", "q"], 0, "remove q SUCCESSFUL");
    assert!(
        cluster
            .add_redis(["primary=h2", "replica=h1"], 1)
            .contains("the former replica on h2 has data")
    );
    assert_eq!(cluster.value(REPLICA), Some('b'));
}

#[test]
fn after_a_refused_add_an_empty_primary_waits_for_an_absent_replica() {
    let cluster = Cluster::with_redis();
    cluster.ends(&["rm", "q"], 0, "remove q SUCCESSFUL");

    cluster.empty(PRIMARY);
    assert!(
        cluster
            .add_redis(["primary=h1", "replica=h2"], 1)
            .contains("move the primary's files to a safe place")
    );

    stop(&cluster.0, "h2");
    until("h2 is absent", || {
        cluster
            .0
            .print(&["--json", "host", "ls"])
            .contains(r#""connected":false"#)
    });
    cluster.refuses(
        &["start", "q", "--skip-absent"],
        "the replica on h2 may have newer data",
    );
}

#[test]
fn a_restored_snapshot_is_loaded_or_refused() {
    let cluster = Cluster::with_redis();
    // The last character of this snapshot is what `value` returns once the snapshot has become the append-only file.
    let restore = || cluster.0.0.write(&format!("{PRIMARY}/dump.rdb"), "REDIS0010 s");

    cluster.ends(&["stop", "q"], 0, "stop q SUCCESSFUL");
    restore();
    cluster.refuses(&["start", "q", "--force"], "would ignore and overwrite dump.rdb");

    cluster.empty(PRIMARY);
    restore();
    cluster.refuses(&["start", "q"], "the replica on h2 has newer");

    cluster.ends(&["start", "q", "--force"], 0, "start q SUCCESSFUL");
    assert_eq!([PRIMARY, REPLICA].map(|storage| cluster.value(storage)), [Some('s'); 2]);
}
