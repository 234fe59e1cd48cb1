//! Tests the built-in stack `redis` with real servers: its password, its promotions, and the repair of lost storage.
//! The service is called `q`, and h1 is its first primary. `checks/services/redis-daily.py` has the slow cases.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use hearsay_testing::{need, require, until};
use rustix::process::{Pid, kill_process};
use serde_json::json;

use super::{Demo, ServiceCluster, Signal, free_ports, is_running};
use crate::support::CommandOutput;
use crate::updates::backup::restore_backup;

/// Version 3 of the stack, which release 0.1.4 had built in.
const STACK_3: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples/redis-stack-3.tar.gz");

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

struct Redis {
    cluster: ServiceCluster,
    /// The port of h1, which those of h2 and h3 follow.
    port: u16,
    password: Option<String>,
}

impl Redis {
    /// Adds the service on three hosts, with the stack in an archive or else the built-in one. All members get a key.
    fn up(archive: Option<&str>) -> Self {
        let cluster = ServiceCluster(Demo::up("3"));
        fs::create_dir(cluster.path("bin")).unwrap();
        symlink("/usr/bin/redis-check-rdb", cluster.path("bin/redis-server")).unwrap();
        symlink("/usr/bin/redis-cli", cluster.path("bin/redis-cli")).unwrap();
        if let Some(archive) = archive {
            cluster.0.run_ok(&["stack", "add", archive]);
        }

        let mut redis = Self { cluster, port: free_ports(3), password: None };
        redis.add(&[], 0);
        redis.read_password();
        assert_eq!(redis.send("h1", &["SET", "key", "kept"]), "OK");
        redis.await_key("kept");
        redis
    }

    fn add(&self, flags: &[&str], code: i32) -> CommandOutput {
        let (port, home) = (
            format!("port={}", self.port),
            format!("home={}", self.cluster.path("bin")),
        );
        let add = [
            "add", "q", "--stack", "redis", "--on", "all", "--set", &port, "--set", &home,
        ];
        self.cluster.run_operation(&[&add[..], flags].concat(), code, "add q")
    }

    fn read_password(&mut self) {
        let ended = self.cluster.0.run(&["service", "password", "q"]);
        self.password = (ended.code == Some(0)).then(|| ended.stdout.trim().to_owned());
    }

    fn send(&self, host: &str, words: &[&str]) -> String {
        let offset: u16 = host[1..].parse().unwrap();
        let output = Command::new("/usr/bin/redis-cli")
            .args(["-p", &(self.port + offset - 1).to_string()])
            .args(words)
            .envs(self.password.iter().map(|password| ("REDISCLI_AUTH", password)))
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap().trim().to_owned()
    }

    /// Waits until each member has this value for the key.
    fn await_key(&self, value: &str) {
        until("all members have the value", || {
            HOSTS.iter().all(|host| self.send(host, &["GET", "key"]) == value)
        });
    }

    fn pid(&self, host: &str) -> String {
        let info = self.send(host, &["INFO", "server"]);
        let pid = info.lines().find_map(|line| line.strip_prefix("process_id:"));
        pid.unwrap().to_owned()
    }

    fn kill(&self, host: &str) {
        let pid = self.pid(host);
        kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
        until("the server has ended", || !is_running(&pid));
    }

    fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.cluster
            .run_operation(arguments, 0, &format!("{} q SUCCESSFUL", arguments[0]))
    }
}

#[test]
fn a_bad_setting_is_named_before_a_server_stops() {
    if !require(&[need::REDIS]) {
        return;
    }
    let redis = Redis::up(None);
    let processes = || HOSTS.map(|host| redis.pid(host));
    let before = processes();

    for (setting, reason) in [
        ("maxmemory=2gib", "'maxmemory 2gib': argument must be a memory value"),
        ("maxmemory_policy=wrong", "'maxmemory-policy wrong'"),
        ("conf.maxclients=many", "'maxclients many'"),
    ] {
        let ended = redis.cluster.run_operation(&["set", "q", setting], 1, "set q FAILED");
        assert!(ended.stdout.lines().last().unwrap().contains(reason), "{ended:?}");
        assert_eq!(processes(), before);
    }
}

#[test]
fn a_new_redis_has_a_password_and_old_data_only_if_asked() {
    if !require(&[need::REDIS]) {
        return;
    }
    let mut redis = Redis::up(None);
    let password = redis.password.take();
    assert!(redis.send("h1", &["GET", "key"]).starts_with("NOAUTH"));
    redis.password = password;
    assert_eq!(redis.cluster.status()["unsafe"], json!([]));

    let client = redis.cluster.0.run_ok(&["service", "client", "q"]);
    let members = Vec::from_iter((0..3).map(|offset| format!("127.0.0.1:{}", redis.port + offset))).join(",");
    assert!(client.contains(&format!("REDIS_PORT={}\n", redis.port)), "{client}");
    assert!(client.ends_with(&format!("REDIS_MEMBERS='{members}'\n")), "{client}");

    redis.cluster.run_operation(&["rm", "q"], 0, "");
    assert!(redis.add(&[], 1).stdout.contains("a removed service q has left data"));
    let added = redis.add(&["--old-data", "keep"], 0);
    assert!(added.stderr.contains("`hearsay service password q`"), "{added:?}");
    redis.await_key("kept");

    redis.cluster.run_operation(&["rm", "q"], 0, "");
    redis.add(&["--old-data", "set-aside"], 0);
    redis.await_key("");
}

#[test]
fn a_promotion_after_a_death_says_what_is_at_stake_and_force_does_not_accept_it() {
    if !require(&[need::REDIS]) {
        return;
    }
    let redis = Redis::up(None);
    assert!(redis.run(&["promote", "q", "h2"]).stderr.contains("no write was lost"));

    redis.kill("h2");
    for arguments in [&["promote", "q", "h3"][..], &["promote", "q", "h3", "--force"]] {
        redis
            .cluster
            .assert_fails_with(arguments, "writes that h2 acknowledged after offset");
        assert!(redis.send("h3", &["ROLE"]).starts_with("slave"));
    }
    redis.run(&["promote", "q", "h3", "--accept-loss"]);
    redis.await_key("kept");

    // The flag overrides no other guard.
    crate::following::stop_process(&redis.cluster.0, "h3");
    until("h3 is absent", || {
        redis.cluster.member_values("detail")[2] == "not connected"
    });
    redis
        .cluster
        .assert_fails_with(&["promote", "q", "h1", "--accept-loss"], "still serves");
}

#[test]
fn a_restored_server_does_not_undo_a_later_promotion() {
    if !require(&[need::REDIS]) {
        return;
    }
    let redis = Redis::up(None);
    let demo = &redis.cluster.0;
    let backup = demo.0.write("server.tar.gz", "");
    demo.run_ok(&[
        "server",
        "backup",
        &backup,
        "--data",
        &redis.cluster.path("demo/server"),
    ]);

    redis.run(&["promote", "q", "h2"]);
    assert_eq!(restore_backup(demo, &backup).code, Some(0));
    assert_eq!(demo.run(&["demo", "up", "3"]).code, Some(0));
    assert_eq!(redis.send("h2", &["SET", "key", "later"]), "OK");

    let remedy = "repeat it with `hearsay service promote q h2`";
    let status = || demo.run(&["service", "status", "q"]).stdout;
    until("the hosts' reports", || status().contains(remedy));
    assert!(!status().contains("service restart"), "{}", status());
    for arguments in [&["restart", "q"][..], &["start", "q"], &["promote", "q", "h3"]] {
        redis.cluster.assert_fails_with(arguments, remedy);
    }

    redis.run(&["promote", "q", "h2"]);
    redis.run(&["restart", "q"]);
    redis.await_key("later");
}

#[test]
fn the_data_outlives_the_storage_of_the_primary_and_of_a_majority() {
    if !require(&[need::REDIS]) {
        return;
    }
    let redis = Redis::up(None);
    let cluster = &redis.cluster;

    // Each case begins with the survivor of the one before it as the primary.
    for (is_stopped, emptied, survivor) in [
        (false, &["h1"][..], "h2"),
        (false, &["h2", "h1"], "h3"),
        (true, &["h3"], "h1"),
        (true, &["h1", "h3"], "h2"),
    ] {
        if is_stopped {
            redis.run(&["stop", "q"]);
        }
        emptied.iter().for_each(|host| cluster.empty_storage(host));

        cluster.assert_fails_with(
            &["start", "q", "--force"],
            &format!("`hearsay service promote q {survivor}`"),
        );
        let promote = ["promote", "q", survivor, "--accept-loss"];
        if is_stopped {
            assert_eq!(cluster.member_values("state"), json!(["stopped", "stopped", "stopped"]));
            cluster.assert_fails_with(&promote[..3], "accept that with --accept-loss");
        }
        // A primary that still runs has its data in memory, and hands over.
        redis.run(&promote[..if is_stopped { 4 } else { 3 }]);
        redis.await_key("kept");
    }

    // Empty replicas only have to copy.
    ["h1", "h3"].into_iter().for_each(|host| cluster.empty_storage(host));
    until("the loss shows", || {
        cluster.member_values("state") == json!(["unhealthy", "healthy", "unhealthy"])
    });
    redis.run(&["start", "q", "--force"]);
    redis.await_key("kept");
}

#[test]
fn a_service_of_version_3_is_named_unsafe_and_protected_until_it_moves_on() {
    if !require(&[need::REDIS]) {
        return;
    }
    let mut redis = Redis::up(Some(STACK_3));
    let status = redis.cluster.0.run_ok(&["service", "status", "q"]);
    assert!(status.contains("unsafe: it has no password"), "{status}");
    assert!(
        redis
            .cluster
            .0
            .run_ok(&["service", "client", "q"])
            .contains("REDIS_HOST=")
    );

    redis.kill("h1");
    redis
        .cluster
        .assert_fails_with(&["promote", "q", "h2"], "accept that with --accept-loss");
    redis.cluster.empty_storage("h1");
    redis
        .cluster
        .assert_fails_with(&["start", "q", "--force"], "`hearsay service promote q h2`");
    redis.run(&["promote", "q", "h2", "--accept-loss"]);
    redis.await_key("kept");

    redis.run(&["set", "q", "--stack", "redis=4"]);
    assert!(redis.send("h2", &["GET", "key"]).starts_with("NOAUTH"));
    redis.read_password();
    redis.await_key("kept");
    assert_eq!(redis.cluster.status()["unsafe"], json!([]));
}
