//! Tests services with real processes on the hosts of a demo.
//!
//! Most tests use the small stack `quorum` from this file, and name their service `q`. A member's folder is
//! `demo/HOST/services/SERVICE/ROLE`. Its data is in `storage` there, and saved copies are in `set-aside-N`.

mod api;
mod format_3;
mod format_4;
mod hadoop;
mod kafka;
mod maintenance;
mod membership;
mod page;
mod postgres;
mod real_redis;
mod redis;
mod secrets;
mod zookeeper;

use std::fs;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use hearsay_testing::{until, within};
use rustix::process::{Pid, kill_process};
use serde_json::{Value, json};

use crate::following::{spawn_hearsay, stop_process, wait_for_output};
use crate::jobs::Demo;
use crate::support::{CommandOutput, Signal};

const QUORUM_MANIFEST: &str =
    "name = 'quorum'\nversion = '1'\n[settings]\nword = 'one'\nspare = 0\n[[role]]\nname = 'node'\n";

/// The scripts of the stack `quorum`. A running member writes its process id to the file `HOST.pid`, and its setting
/// `word` to `HOST.word`. Two running members form a quorum.
///
/// `ServiceCluster::up` puts a preamble before each script, which defines `$at` (the test's folder), and the shell
/// functions "runs" and "count".
const QUORUM_SCRIPTS: [(&str, &str); 5] = [
    (
        "install.sh",
        r#"[ ! -e "$at/$HEARSAY_HOST.missing" ] || { echo no package; exit 1; }"#,
    ),
    (
        "init.sh",
        r#"echo "$HEARSAY_HOST" >>"$at/formats"; echo data >"$HEARSAY_STORAGE/data""#,
    ),
    (
        "run.sh",
        r#"[ "$WORD" != "fatal on $HEARSAY_HOST" ] || { echo cannot bear it >&2; exit 3; }
           echo INFO serving
           echo "$WORD$SECRET" >"$at/$HEARSAY_HOST.word"; echo $$ >"$at/$HEARSAY_HOST.pid"; exec env -i sleep 1000"#,
    ),
    (
        "check.sh",
        r#"while [ -e "$at/$HEARSAY_HOST.waits" ] && [ "$WORD" = slow ]; do sleep 0.05; done
           runs "$HEARSAY_HOST" && [ "$(count)" -ge 2 ] || { echo no quorum; exit 1; }; echo "says $WORD""#,
    ),
    (
        "safe.sh",
        r#"[ "$(count)" = 3 ] || { echo the quorum needs it; exit 1; }"#,
    ),
];

/// The flags that keep operations short: a member has 30 s to become healthy, and is not watched afterwards (no soak).
const QUICK_FLAGS: [&str; 4] = ["--soak", "0s", "--ready", "30s"];

/// Waits for what only the agent's regular health checks bring about. A busy machine makes a check slow, the agent then
/// pauses for up to a minute, and a failure counts only at the check after that.
#[track_caller]
fn until_checked(what: &str, is_so: impl FnMut() -> bool) {
    within(Duration::from_secs(120), what, is_so, |&is_so| is_so);
}

/// A demo on which a test runs services. `cluster.0` is the demo, which runs commands, and `cluster.0.0` is its
/// temporary folder.
struct ServiceCluster(Demo);

impl ServiceCluster {
    /// Starts three hosts, and uploads the stack `quorum`.
    fn up() -> Self {
        let cluster = Self(Demo::up("3"));
        let sandbox = &cluster.0.0;
        fs::create_dir_all(sandbox.path("stack/node/templates")).unwrap();
        sandbox.write("stack/stack.toml", QUORUM_MANIFEST);
        sandbox.write("stack/node/templates/env.j2", "WORD={{ settings.word | quote }}\n");

        let preamble = format!(
            r#"at='{}'; . "$HEARSAY_CONFIG/env"
               runs() {{ grep -qs '^State:.[RSD]' "/proc/$(cat "$at/$1.pid" 2>/dev/null || echo 0)/status"; }}
               count() {{ for host in h1 h2 h3; do runs $host && echo; done | wc -l; }}"#,
            sandbox.path("").display()
        );
        for (name, lines) in QUORUM_SCRIPTS {
            sandbox.write(&format!("stack/node/{name}"), &format!("{preamble}\n{lines}\n"));
        }

        assert_eq!(
            cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]),
            "stack quorum 1\n"
        );
        cluster
    }

    /// Starts three hosts, and runs the stack `quorum` on all of them as the service `q`.
    fn with_service() -> Self {
        let cluster = Self::up();
        cluster.run_operation(
            &["add", "q", "--stack", "quorum", "--on", "all"],
            0,
            "add q SUCCESSFUL (job 1)",
        );
        cluster
    }

    fn path(&self, name: &str) -> String {
        self.0.0.path(name).display().to_string()
    }

    /// Returns the trimmed text of a file in the test's folder, or an empty string if it cannot be read.
    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name))
            .unwrap_or_default()
            .trim()
            .to_owned()
    }

    /// Runs `hearsay service` with these arguments and `QUICK_FLAGS`. Asserts that it exits with `code`, and
    /// that its last line of output begins with `line`.
    fn run_operation(&self, arguments: &[&str], code: i32, line: &str) -> CommandOutput {
        let quick = if arguments.contains(&"--ready") {
            &QUICK_FLAGS[..2]
        } else {
            &QUICK_FLAGS[..]
        };
        let ended = self.0.run(&[&["service"], arguments, quick].concat());
        assert!(
            ended.code == Some(code) && ended.stdout.lines().last().unwrap_or("").starts_with(line),
            "{ended:?}"
        );
        ended
    }

    /// Returns the status of the service `q` as JSON.
    fn status(&self) -> Value {
        serde_json::from_str(&self.0.run(&["service", "status", "q", "--json"]).stdout).unwrap()
    }

    /// Returns an array with the field `key` from the status of each member.
    fn member_values(&self, key: &str) -> Value {
        self.status()["members"]
            .as_array()
            .unwrap()
            .iter()
            .map(|member| member[key].clone())
            .collect()
    }

    /// Returns the contents of the files `HOST.extension` of the three hosts.
    fn read_host_files(&self, extension: &str) -> [String; 3] {
        ["h1", "h2", "h3"].map(|host| self.read(&format!("{host}.{extension}")))
    }

    /// Deletes everything in the storage of a host's members, as the loss of a disk does.
    fn empty_storage(&self, host: &str) {
        let status = self.status();
        let members = status["members"].as_array().unwrap().iter();
        for member in members.filter(|member| member["host"] == host) {
            let storage = self.path(&format!("demo/{host}/{}", member["storage"].as_str().unwrap()));
            // One rename takes all files at once, also from a server that is writing.
            let lost = tempfile::tempdir_in(self.path("")).unwrap().keep();
            fs::rename(&storage, lost).unwrap();
            fs::create_dir(&storage).unwrap();
        }
    }

    /// Asserts that an operation ends without success, and that its output contains `text`.
    fn assert_fails_with(&self, arguments: &[&str], text: &str) {
        let ended = self.run_operation(arguments, 1, "");
        assert!(ended.stdout.contains(text) || ended.stderr.contains(text), "{ended:?}");
    }

    /// Kills the process whose id is in the file `HOST.pid`.
    fn kill_member(&self, host: &str) {
        let pid = self.read(&format!("{host}.pid")).parse().unwrap();
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
    }
}

/// Returns the first of `count` free ports in a row. They lie below the ports that Linux gives to other tests.
///
/// No port is given twice, because it also looks free while its member is stopped.
fn free_ports(count: u16) -> u16 {
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    // Demos draw their ports from 20,000 on.
    let first = 10_000 + u16::try_from(std::process::id() % 40).unwrap() * 200;

    let mut candidates = std::iter::repeat_with(|| first + TAKEN.fetch_add(count, Ordering::Relaxed));
    candidates.find(|&port| (port..port + count).all(is_free)).unwrap()
}

/// Returns whether a process exists and is not a zombie.
fn is_running(pid: &str) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
fn a_service_from_its_addition_to_its_removal() {
    let cluster = ServiceCluster::up();
    let add = ["add", "q", "--stack", "quorum", "--on", "all"];

    cluster.0.0.write("h2.missing", "");
    cluster.run_operation(
        &add,
        1,
        "add q FAILED (job 1): h2: install.sh exited with code 1: no package",
    );
    fs::remove_file(cluster.path("h2.missing")).unwrap();

    cluster.run_operation(&add, 0, "add q SUCCESSFUL (job 2): settings version 1");
    assert!(
        cluster
            .0
            .run_ok(&["service", "status", "q"])
            .contains("h2    node  healthy  1         says one")
    );

    let plan = cluster.0.run_ok(&["service", "set", "q", "word=it's two", "--dry-run"]);
    assert!(
        plan.contains("-WORD='one'\n+WORD='it'\\''s two'\n") && plan.ends_with("3 of 3 members\n"),
        "{plan}"
    );
    let secrets = cluster.0.0.write("secrets", "\u{feff}SECRET='!'\r\n");
    cluster.run_operation(
        &["set", "q", "word=it's two", "--env-file", &secrets],
        0,
        "set q SUCCESSFUL",
    );
    assert_eq!(cluster.read_host_files("word"), ["it's two!"; 3]);

    // No template uses the setting `spare`, so changing it must not restart any member.
    let pids = cluster.read_host_files("pid");
    cluster.run_operation(&["set", "q", "spare=1"], 0, "set q SUCCESSFUL");
    assert_eq!(
        (
            cluster.read_host_files("pid"),
            cluster.member_values("settings_version")
        ),
        (pids.clone(), json!([3, 3, 3]))
    );

    cluster.run_operation(&["stop", "q"], 0, "stop q SUCCESSFUL");
    cluster.run_operation(&["revert", "q", "1"], 0, "revert q SUCCESSFUL");
    assert!(!pids.iter().any(|pid| is_running(pid)) && cluster.read_host_files("pid") == pids);
    assert_eq!(cluster.member_values("state"), json!(["stopped", "stopped", "stopped"]));

    cluster.run_operation(&["start", "q"], 0, "start q SUCCESSFUL (job 7): settings version 4");
    assert_eq!(cluster.read_host_files("word"), ["one"; 3]);
    assert!(cluster.0.run_ok(&["service", "history", "q"]).contains("spare 0 -> 1"));
    assert!(
        cluster
            .0
            .run(&["job", "retry", "1"])
            .stderr
            .contains("belongs to a service")
    );

    cluster.run_operation(&["rm", "q"], 0, "remove q SUCCESSFUL");
    assert_eq!(
        fs::read_dir(cluster.path("demo/h1/services/q/node")).unwrap().count(),
        1
    );

    cluster.run_operation(&[&add[..], &["--old-data", "keep"]].concat(), 0, "add q SUCCESSFUL");
    assert_eq!(
        cluster.0.run_ok(&["service", "history", "q", "--json"]).lines().count(),
        1
    );
    assert_eq!(
        (
            cluster.read("formats").lines().count(),
            cluster.read("demo/h1/services/q/node/storage/data")
        ),
        (3, "data".into())
    );

    let pids = cluster.read_host_files("pid");
    drop(cluster);
    assert!(
        !pids.iter().any(|pid| is_running(pid)),
        "the demo has left members behind"
    );
}

#[test]
fn the_history_tells_which_operations_have_changed_a_member() {
    let cluster = ServiceCluster::with_service();
    for verb in ["start", "stop", "stop", "start"] {
        cluster.run_operation(&[verb, "q"], 0, &format!("{verb} q SUCCESSFUL"));
    }
    let expected = [
        "admin  job 1  service add q  SUCCESSFUL, changed  q node: started",
        "admin  job 2  service start q  SUCCESSFUL, unchanged",
        "admin  job 3  service stop q  SUCCESSFUL, changed  q node: stopped",
        "admin  job 4  service stop q  SUCCESSFUL, unchanged",
        "admin  job 5  service start q  SUCCESSFUL, changed  q node: started",
    ];
    assert_eq!(crate::history::job_lines(&cluster.0, "h1", &[]), expected);

    let failed_jobs = || cluster.0.run_ok(&["job", "ls", "--state", "failed", "--json"]);
    cluster.run_operation(&["set", "q", "word=fatal on h3"], 1, "set q ROLLED_BACK");
    assert!(failed_jobs().contains(r#""resolved":false"#));
    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");
    assert!(failed_jobs().contains(r#""resolved":true"#));
}

#[test]
fn a_bad_setting_is_rolled_back_and_a_needed_member_stays() {
    let cluster = ServiceCluster::with_service();
    let line = "set q ROLLED_BACK (job 2): h3: not healthy: run.sh exited with code 3: cannot bear it";
    cluster.run_operation(&["set", "q", "word=fatal on h3"], 1, line);

    assert_eq!(
        (
            cluster.read_host_files("word"),
            cluster.status()["settings_version"].as_u64()
        ),
        (["one"; 3].map(String::from), Some(1))
    );

    cluster.kill_member("h3");
    until("h3 is unhealthy", || {
        cluster.member_values("state") == json!(["healthy", "healthy", "unhealthy"])
    });
    assert_eq!(cluster.member_values("detail")[2], "run.sh was ended by signal 9");
    assert_eq!(cluster.0.run(&["service", "status", "q"]).code, Some(1));
    assert!(
        cluster
            .0
            .run_ok(&["history", "--host", "h3"])
            .contains("service.unhealthy")
    );

    stop_process(&cluster.0, "h3");
    until("h3 is absent", || cluster.member_values("state")[2] == "unknown");
    assert!(
        cluster
            .0
            .run(&["service", "restart", "q"])
            .stderr
            .contains("no connection to h3")
    );

    let pids = cluster.read_host_files("pid");
    let ended = cluster.run_operation(
        &["restart", "q", "--skip-absent", "--ready", "1s"],
        1,
        "restart q ROLLED_BACK",
    );
    assert!(
        ended.stdout.contains("not safe to stop: the quorum needs it") && cluster.read_host_files("pid") == pids,
        "{ended:?}"
    );

    // With all members down there is no quorum, so members that were started one at a time could never become healthy.
    cluster.0.run_ok(&["demo", "up", "3"]);
    ["h1", "h2"].into_iter().for_each(|host| cluster.kill_member(host));
    cluster.run_operation(&["set", "q", "word=again"], 0, "set q SUCCESSFUL");
    assert_eq!(
        cluster.member_values("detail"),
        json!(["says again", "says again", "says again"])
    );
}

#[test]
fn a_member_that_passes_a_check_and_exits_fails_its_start() {
    let cluster = ServiceCluster::up();
    cluster
        .0
        .0
        .write("stack/stack.toml", &QUORUM_MANIFEST.replace("'1'", "'2'"));
    // The check passes at once, and the member exits as soon as an operation has checked it.
    cluster.0.0.write(
        "stack/node/check.sh",
        r#"[ -z "$HEARSAY_TASK" ] || touch "$HEARSAY_ROOT/checked""#,
    );
    cluster.0.0.write(
        "stack/node/run.sh",
        r#"until [ -e "$HEARSAY_ROOT/checked" ]; do sleep 0.05; done; exit 7"#,
    );
    cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]);

    let ended = cluster
        .0
        .run(&["service", "add", "q", "--stack", "quorum", "--on", "h1", "--soak", "1m"]);
    assert!(
        ended.code == Some(1) && ended.stdout.contains("did not stay healthy: run.sh exited with code 7"),
        "{ended:?}"
    );
}

#[test]
fn a_change_outlasts_the_server_and_an_agent() {
    let cluster = ServiceCluster::with_service();
    // While this file exists, the health check of h2 blocks for the word `slow`.
    cluster.0.0.write("h2.waits", "");
    let set = spawn_hearsay(
        &cluster.0,
        &[
            &["service", "set", "q", "word=slow", "--ready", "5m"],
            &QUICK_FLAGS[..2],
        ]
        .concat(),
    );
    until("h2 is changing", || {
        cluster.read_host_files("word") == ["slow", "slow", "one"]
    });

    assert!(
        cluster
            .0
            .run(&["service", "stop", "q"])
            .stderr
            .contains("q is busy with `set`, job 2")
    );
    ["server", "h2"]
        .into_iter()
        .for_each(|name| stop_process(&cluster.0, name));
    cluster.0.run_ok(&["demo", "up", "3"]);

    fs::remove_file(cluster.path("h2.waits")).unwrap();
    let ended = wait_for_output(set);
    assert!(
        ended.code == Some(0) && cluster.read_host_files("word") == ["slow"; 3],
        "{ended:?}"
    );
}
