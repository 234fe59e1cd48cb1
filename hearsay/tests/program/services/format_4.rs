//! Tests what format 4 of `stack.toml` adds, and how members come back, with real processes. The stack `files` has one
//! `index`, on which the members in the role `store` depend, and an optional `archive` with a copy of the index.

use std::time::{Duration, Instant};
use std::{fs, thread};

use hearsay_testing::until;
use serde_json::json;

use super::{Demo, ServiceCluster, until_checked};

const MANIFEST: &str = "format = 4\nname = 'files'\nversion = '1'\n[settings]\nword = 'one'\n\
    [[unsafe]]\nwhen = 'not roles.archive'\ntext = '{{ service.name }} has no archive'\n\
    [[role]]\nname = 'index'\nmax = 1\nrescue_by = 'archive'\n\
    [[role]]\nname = 'store'\ngrow = true\nshrink = true\n\
    [[role]]\nname = 'archive'\noptional = true\ngrow = true\nmin = 0\nmax = 1\n";

const ENV_TEMPLATE: &str = "{% if settings.word == 'never' %}{{ refuse('no such word') }}{% endif %}\n\
    WORD={{ settings.word }}\n";

/// `$at` is the test's folder. A store leaves its process id in `HOST.pid` there, and the index in `index.pid`.
const SCRIPTS: [(&str, &str); 9] = [
    (
        "scripts/init.sh",
        r#"echo "new in $HEARSAY_OPERATION" >"$HEARSAY_STORAGE/data""#,
    ),
    ("scripts/run.sh", r#"echo $$ >"$at/$HEARSAY_ROLE.pid"; exec sleep 1000"#),
    ("store/run.sh", r#"echo $$ >"$at/$HEARSAY_HOST.pid"; exec sleep 1000"#),
    (
        "scripts/check.sh",
        r#"[ ! -e "$at/slow" ] || { sleep 5; echo slow; }
           while [ -e "$at/stall" ] && [ -z "$HEARSAY_OPERATION" ]; do
               echo yes >"$at/$HEARSAY_HOST.stalled"; sleep 0.1
           done
           [ ! -e "$at/news" ] || echo news"#,
    ),
    (
        "index/check.sh",
        r#"[ "$HEARSAY_OPERATION" != restart ] || kill -0 "$(cat "$at/h2.pid")""#,
    ),
    (
        "store/safe.sh",
        r#"touch "$at/$HEARSAY_HOST.drained"; [ ! -e "$at/busy" ] || { echo it is busy; exit "$(cat "$at/busy")"; }"#,
    ),
    ("store/resume.sh", r#"rm -f "$at/$HEARSAY_HOST.drained""#),
    (
        "index/allow.sh",
        r#"[ "$WORD$HEARSAY_RESTARTS$HEARSAY_RUNNING" != refused11 ] || { echo not this word; exit 1; }
           [ -z "$HEARSAY_LEAVING" ] || { echo "cannot do without $HEARSAY_LEAVING"; exit 1; }"#,
    ),
    (
        "archive/rescue.sh",
        r#"mkdir "$HEARSAY_RESCUE/deep"; cp "$HEARSAY_STORAGE/data" "$HEARSAY_RESCUE/deep"; echo the copy of noon"#,
    ),
];

/// Adds the service `q` with the index on h1, and stores on h2 and h3.
fn cluster_with_files(flags: &[&str]) -> ServiceCluster {
    let cluster = ServiceCluster(Demo::up("3"));
    let write = |path: &str, content: &str| {
        let path = cluster.0.0.path(&format!("stack/{path}"));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    };

    write("stack.toml", MANIFEST);
    write("templates/env.j2", ENV_TEMPLATE);
    write("client/site/index.j2", "{{ roles.index[0].name }}\n");
    for (path, lines) in SCRIPTS {
        write(
            path,
            &format!("at='{}'; . \"$HEARSAY_CONFIG/env\"\n{lines}\n", cluster.path("")),
        );
    }

    cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]);
    let add = ["add", "q", "--stack", "files", "--on", "all"];
    cluster.run_operation(&[&add[..], flags].concat(), 0, "add q SUCCESSFUL");
    cluster
}

#[test]
fn a_lost_leader_comes_back_from_its_copy_on_another_host_once_the_loss_is_accepted() {
    let cluster = cluster_with_files(&[]);
    assert_eq!(
        cluster.member_values("role"),
        json!(["index", "store", "store", "archive"])
    );
    assert_eq!(cluster.member_values("host")[3], "h2");
    cluster
        .0
        .0
        .write("demo/h2/services/q/archive/storage/data", "all names");

    cluster.empty_storage("h1");
    let pids = cluster.read_host_files("pid");
    cluster.assert_fails_with(&["start", "q", "--force"], "can be restored from the copy of noon");
    assert_eq!(cluster.read_host_files("pid"), pids);

    cluster.run_operation(&["start", "q", "--accept-loss"], 0, "start q SUCCESSFUL");
    assert_eq!(cluster.read("demo/h1/services/q/index/storage/deep/data"), "all names");
    assert_eq!(cluster.read("demo/h1/services/q/index/storage/data"), "");
    assert_eq!(cluster.read("demo/h3/services/q/store/storage/data"), "new in add");
}

#[test]
fn without_its_copy_a_service_is_unsafe_and_its_leader_is_never_formatted() {
    let cluster = cluster_with_files(&["--without", "archive"]);
    assert!(
        cluster
            .0
            .run_ok(&["service", "status", "q"])
            .contains("unsafe: q has no archive\n")
    );
    assert!(cluster.0.run_ok(&["service", "ls"]).contains("unsafe"));

    cluster
        .0
        .run_ok(&["service", "client", "q", "--into", &cluster.path("conf")]);
    assert_eq!(cluster.read("conf/site/index"), "h1");

    cluster.empty_storage("h1");
    cluster.assert_fails_with(&["start", "q", "--force", "--accept-loss"], "No archive has a copy");
    assert_eq!(cluster.read("demo/h1/services/q/index/storage/data"), "");
}

#[test]
fn an_earlier_hdfs_is_not_repaired_at_the_cost_of_its_data() {
    let scripts = [
        ("scripts/init.sh", r#"echo new >"$HEARSAY_STORAGE/data""#),
        ("scripts/run.sh", "exec sleep 1000"),
        ("scripts/check.sh", "true"),
    ];
    let cluster = super::format_3::cluster_with_stack("[[role]]\nname = 'own'\n", &scripts);
    let roles = "[[role]]\nname = 'namenode'\nmax = 1\n[[role]]\nname = 'datanode'\n";
    cluster.0.0.write(
        "stack/stack.toml",
        &format!("format = 3\nname = 'hdfs'\nversion = '3'\n{roles}"),
    );
    cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]);
    let add = [
        "add",
        "q",
        "--stack",
        "hdfs",
        "--role",
        "namenode=h1",
        "--role",
        "datanode=h1",
    ];
    cluster.run_operation(&add, 0, "add q SUCCESSFUL");

    fs::remove_file(cluster.path("demo/h1/services/q/namenode/storage/data")).unwrap();
    cluster.assert_fails_with(
        &["start", "q", "--accept-loss"],
        "`hearsay service set q --stack hdfs=4`",
    );
    assert_eq!(cluster.read("demo/h1/services/q/datanode/storage/data"), "new");
}

#[test]
fn what_can_never_finish_is_refused_at_once_and_a_drain_is_undone() {
    let cluster = cluster_with_files(&[]);
    let pids = (cluster.read("index.pid"), cluster.read_host_files("pid"));
    cluster.assert_fails_with(&["set", "q", "word=never"], "no such word");
    cluster.assert_fails_with(&["set", "q", "word=refused"], "set q FAILED (job 2): h1: not this word");
    cluster.assert_fails_with(&["shrink", "q", "--on", "h3"], "cannot do without h3/store");

    for (code, ready, reason) in [("1", "1s", "not safe to stop"), ("78", "1h", "never safe to stop")] {
        cluster.0.0.write("busy", code);
        cluster.assert_fails_with(&["stop", "q", "--on", "h3", "--ready", ready], reason);
        assert!(!cluster.0.0.path("h3.drained").exists());
    }
    assert_eq!((cluster.read("index.pid"), cluster.read_host_files("pid")), pids);
}

#[test]
fn a_restart_first_starts_the_members_that_another_one_needs() {
    let cluster = cluster_with_files(&[]);
    ["index", "archive", "h2", "h3"]
        .into_iter()
        .for_each(|name| cluster.kill_member(name));
    until("all have ended", || {
        cluster.member_values("state") == json!(vec!["unhealthy"; 4])
    });

    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");
}

#[test]
fn a_grow_beside_old_data_of_another_role_names_the_command_that_uses_it() {
    let cluster = cluster_with_files(&["--without", "archive"]);
    cluster.run_operation(&["rm", "q"], 0, "");
    let add = [
        "add",
        "q",
        "--stack=files",
        "--on=h1,h2",
        "--without=archive",
        "--old-data=keep",
    ];
    cluster.run_operation(&add, 0, "add q SUCCESSFUL");

    let remedy = "grow q --role store=h3 --old-data keep";
    cluster.assert_fails_with(&["grow", "q", "--role", "archive=h3", "--old-data", "keep"], remedy);
    cluster.run_operation(&Vec::from_iter(remedy.split(' ')), 0, "grow q SUCCESSFUL");
    assert_eq!(cluster.read("demo/h3/services/q/store/storage/data"), "new in add");
}

#[test]
fn an_exit_shows_long_before_the_next_check() {
    let cluster = cluster_with_files(&["--without", "archive"]);
    // After a check of 5 s, the agent waits 50 s for the next one.
    cluster.0.0.write("slow", "");
    until_checked("a slow check has passed", || {
        cluster.member_values("detail")[2] == "slow"
    });

    let killed_at = Instant::now();
    cluster.kill_member("h3");
    until("the exit shows", || cluster.member_values("state")[2] == "unhealthy");
    assert!(killed_at.elapsed().as_secs() < 30, "{:?}", killed_at.elapsed());
}

#[test]
fn a_check_that_an_operation_has_overtaken_does_not_delay_the_next_one() {
    let cluster = cluster_with_files(&["--without", "archive"]);
    cluster.0.0.write("stall", "");
    until_checked("a check stalls", || cluster.read("h3.stalled") == "yes");
    // If its time counted, a check of this length would earn a pause of 40 s.
    thread::sleep(Duration::from_secs(4));
    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");

    cluster.0.0.write("news", "");
    fs::remove_file(cluster.path("stall")).unwrap();
    until("the next check", || cluster.member_values("detail")[2] == "news");
}

#[test]
fn a_kafka_of_an_earlier_format_is_not_repaired_beside_surviving_data() {
    // The server recognises that stack by its name and its role, so the scripts of `quorum` can stand in.
    let cluster = ServiceCluster::up();
    let manifest = super::QUORUM_MANIFEST
        .replace("quorum", "kafka")
        .replace("node", "broker");
    cluster.0.0.write("stack/stack.toml", &manifest);
    fs::rename(cluster.path("stack/node"), cluster.path("stack/broker")).unwrap();
    cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]);
    cluster.run_operation(
        &["add", "q", "--stack", "kafka=1", "--on", "all"],
        0,
        "add q SUCCESSFUL",
    );

    cluster.run_operation(&["stop", "q"], 0, "stop q SUCCESSFUL");
    cluster.empty_storage("h3");
    for flags in [&["--force"][..], &["--force", "--accept-loss"]] {
        let start = [&["start", "q"], flags].concat();
        cluster.assert_fails_with(&start, "`hearsay service set q --stack kafka=4`");
    }
    assert_eq!(cluster.read("formats").lines().count(), 3);
    assert_eq!(cluster.member_values("state"), json!(["stopped", "stopped", "stopped"]));
}
