//! Tests the optional scripts of stacks, and the operations that use them: rotating secrets, adding and removing
//! members, and promotion.
//!
//! The test stack `pair` has two roles. There is one `head`, like a primary, and any number of `hand` members, like
//! replicas, one of which can be promoted to head.
//!
//! A service is *stale* if a restart would change the files of a member.
//!
//! A member's folder is `demo/HOST/services/SERVICE/ROLE`, named after the role in which it joined. Its data is in
//! `storage`, and data that must no longer be used is moved to `storage/set-aside-N`.

use std::fs;

use hearsay_testing::until;
use serde_json::json;

use super::{Demo, ServiceCluster, stop_process, until_checked};

const PAIR_MANIFEST: &str = "format = 2\nname = 'pair'\nversion = '1'\n[settings]\nword = 'one'\n[conf]\n\
    [[role]]\nname = 'head'\nmax = 1\nsuccessor = 'hand'\n\
    [[role]]\nname = 'hand'\nmin = 0\ngrow = true\nshrink = true\ncheck_timeout = '1s'\n";

const ENV_TEMPLATE: &str = "WORD={{ settings.word }}{{ conf | length or '' }}\nOFFSET={{ host.offset }}\n\
    HEAD={{ roles.head[0].name }}\nHANDS='{{ roles.hand | map(attribute='name') | join(' ') }}'\n";

/// The scripts of both roles. Most of them use the shell function `called`, which appends the host, the script's name
/// and its own arguments to the file `calls`. It fails instead while a file such as `h2.admit` (`HOST.SCRIPT`) exists.
const PAIR_SCRIPTS: [(&str, &str); 12] = [
    (
        "run.sh",
        r#"rm -f "$at/$HEARSAY_HOST.hangs"; called "$WORD$SECRET"; echo "$SECRET" >"$HEARSAY_STORAGE/secret"
           [ "$WORD" != "fatal_$HEARSAY_ROLE" ] || exit 3
           echo "running as $HEARSAY_ROLE"; echo $$ >"$at/$HEARSAY_HOST.pid"; exec sleep 1000"#,
    ),
    (
        "check.sh",
        r#"[ ! -e "$at/$HEARSAY_HOST.hangs" ] || exit 124
           kill -0 "$(cat "$at/$HEARSAY_HOST.pid")" && [ "$(cat "$HEARSAY_STORAGE/secret")" = "$SECRET" ] &&
               echo "$HEARSAY_ROLE $OFFSET of $HEAD""#,
    ),
    ("safe.sh", "called"),
    ("leader.sh", r#"[ "$HEARSAY_ROLE" = head ]"#),
    (
        "rotate.sh",
        r#"called "$HEARSAY_ROTATION" $HEARSAY_OLD_SECRET $HEARSAY_NEW_SECRET"#,
    ),
    ("join.sh", "called"),
    ("admit.sh", "called"),
    ("leave.sh", r#"called "$HEARSAY_MEMBER_HOST" "$HEARSAY_MEMBER_ID""#),
    ("reload.sh", r#"called "$HEAD" $HANDS"#),
    (
        "promote.sh",
        r#"called "$HEARSAY_MEMBER_HOST"; echo "took over from $HEARSAY_MEMBER_HOST""#,
    ),
    (
        "guard.sh",
        r#"[ ! -e "$at/deposed" ] || { echo "$HEARSAY_ROLE is deposed"; exit 1; }"#,
    ),
    ("init.sh", r#"touch "$HEARSAY_STORAGE/data""#),
];

impl ServiceCluster {
    /// Starts four hosts, and adds the service `q` with h1 as its head, and h2 and h3 as its hands.
    fn with_pair() -> Self {
        let cluster = Self(Demo::up("4"));
        let sandbox = &cluster.0.0;
        let preamble = format!(
            r#"at='{}'; . "$HEARSAY_CONFIG/env"; name=$(basename "$0" .sh)
               called() {{
                   [ ! -e "$at/$HEARSAY_HOST.$name" ] || {{ echo "no $name"; exit 1; }}
                   echo "$HEARSAY_HOST" "$name" "$@" >>"$at/calls"
               }}"#,
            cluster.path("")
        );

        for folder in ["head", "hand", "templates"] {
            fs::create_dir_all(sandbox.path(&format!("stack/{folder}"))).unwrap();
        }
        for role in ["head", "hand"] {
            for (name, lines) in PAIR_SCRIPTS {
                sandbox.write(&format!("stack/{role}/{name}"), &format!("{preamble}\n{lines}\n"));
            }
        }

        sandbox.write("stack/stack.toml", PAIR_MANIFEST);
        sandbox.write("stack/templates/env.j2", ENV_TEMPLATE);
        cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]);

        let secrets = sandbox.write("secrets", "SECRET=A\n");
        cluster.run_operation(
            &[
                "add",
                "q",
                "--stack",
                "pair",
                "--on",
                "h1,h2,h3",
                "--env-file",
                &secrets,
            ],
            0,
            "add q SUCC",
        );
        // This discards the calls that the addition has recorded.
        cluster.take_calls(&[]);
        cluster
    }

    /// Returns the recorded calls of the scripts in `names`, and clears the record of all calls.
    fn take_calls(&self, names: &[&str]) -> Vec<String> {
        let calls = self.read("calls");
        self.0.0.write("calls", "");
        calls
            .lines()
            .filter(|line| names.contains(&line.split(' ').nth(1).unwrap()))
            .map(str::to_owned)
            .collect()
    }

    fn take_sorted_calls(&self, names: &[&str]) -> Vec<String> {
        let mut calls = self.take_calls(names);
        calls.sort();
        calls
    }

    /// Stops the agent of a host, and waits until the server lists the host as not connected.
    fn disconnect_host(&self, host: &str) {
        stop_process(&self.0, host);
        let is_absent =
            |line: &str| line.contains(&format!(r#""name":"{host}""#)) && line.contains(r#""connected":false"#);
        until("the host is absent", || {
            self.0.run_ok(&["--json", "host", "ls"]).lines().any(is_absent)
        });
    }
}

#[test]
fn new_secrets_roll_like_any_change_and_are_rolled_back() {
    let cluster = ServiceCluster::with_pair();
    cluster.0.0.write("secrets", "SECRET=B\n");
    cluster.run_operation(&["set", "q", "word=fatal_head"], 1, "set q ROLLED_BACK");
    // `run.sh` records the setting `word` and the secret without a separator. The word `fatal_head` makes the head
    // exit.
    let starts = [
        "h2 run fatal_headB",
        "h3 run fatal_headB",
        "h1 run fatal_headB",
        "h1 run oneA",
        "h2 run oneA",
        "h3 run oneA",
    ];
    assert_eq!(cluster.take_calls(&["run"]), starts);

    cluster.run_operation(&["restart", "q", "--on", "h3"], 0, "restart q SUCCESSFUL");
    let begun = [
        "h1 rotate begin A B",
        "h2 rotate begin A B",
        "h3 rotate begin A B",
        "h3 run oneB",
    ];
    assert_eq!(cluster.take_sorted_calls(&["rotate", "run"]), begun);

    cluster.run_operation(&["set", "q", "word=one"], 0, "set q SUCCESSFUL");
    let calls = cluster.take_calls(&["rotate", "safe", "run"]);
    assert_eq!(
        calls[2..7],
        ["h2 safe", "h2 run oneB", "h1 safe", "h1 run oneB", "h1 rotate end"]
    );

    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");
    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");
    assert_eq!(
        fs::read_dir(cluster.path("demo/h1/services/q/head/state/secrets"))
            .unwrap()
            .count(),
        1
    );
}

#[test]
fn members_whose_checks_time_out_change_first_but_one_at_a_time() {
    let cluster = ServiceCluster::with_pair();
    for host in ["h1", "h3"] {
        cluster.0.0.write(&format!("{host}.hangs"), "");
    }

    cluster.run_operation(&["set", "q", "conf.any=1"], 0, "set q SUCCESSFUL");
    // The template appends the number of entries in `conf` to the word, so `one` becomes `one1`.
    let calls = [
        "h1 safe",
        "h1 run one1A",
        "h3 safe",
        "h3 run one1A",
        "h2 safe",
        "h2 run one1A",
    ];
    assert_eq!(cluster.take_calls(&["safe", "run"]), calls);
}

#[test]
fn members_come_and_go_while_the_others_keep_running() {
    let cluster = ServiceCluster::with_pair();
    let scripts = ["run", "safe", "join", "admit", "leave"];
    cluster.run_operation(
        &["replace", "q", "h2", "h4"],
        0,
        "replace q SUCCESSFUL (job 2): h2 leaves, h4 joins as hand",
    );

    let mut calls = cluster.take_calls(&scripts);
    calls.retain(|call| call != "h4 run oneA");
    assert_eq!(calls, ["h4 join", "h4 admit", "h2 safe", "h3 leave h2 2"]);
    // Each detail has the member's role, its offset, and the host that it takes for the head.
    assert_eq!(
        cluster.member_values("detail"),
        json!(["head 0 of h1", "hand 2 of h1", "hand 3 of h1"])
    );
    assert!(cluster.status()["stale"] == false && !super::is_running(&cluster.read("h2.pid")));
    assert_eq!(cluster.read("demo/h2/services/q/hand/storage/set-aside-1/secret"), "A");

    cluster.0.0.write("h2.admit", "");
    let ended = cluster.run_operation(&["grow", "q", "--role", "hand=h2", "--ready", "1s"], 1, "grow q FAILED");
    assert!(
        ended.stderr.contains("`hearsay service shrink q --on HOSTS`"),
        "{ended:?}"
    );
    assert_eq!(
        (cluster.member_values("id"), &cluster.member_values("joining")[3]),
        (json!([1, 3, 4, 5]), &json!(true))
    );

    cluster.0.0.write("h3.leave", "");
    cluster.run_operation(
        &["shrink", "q", "--on", "h2"],
        1,
        "shrink q FAILED (job 4): h3: no leave",
    );
    fs::remove_file(cluster.path("h3.leave")).unwrap();
    cluster.run_operation(&["shrink", "q", "--on", "h2"], 0, "shrink q SUCCESSFUL");

    cluster.disconnect_host("h4");
    let ended = cluster.run_operation(&["shrink", "q", "--on", "h4"], 0, "shrink q SUCCESSFUL");
    assert!(
        ended.stderr.contains("it is stopped when that host connects"),
        "{ended:?}"
    );

    assert_eq!(cluster.0.run(&["service", "status", "q"]).code, Some(0));
    cluster.0.run_ok(&["demo", "up", "4"]);
    until("h4 has stopped its member", || {
        !super::is_running(&cluster.read("h4.pid"))
    });
}

#[test]
fn a_promotion_restarts_nobody_and_an_absent_member_catches_up() {
    let cluster = ServiceCluster::with_pair();
    cluster.0.0.write("h2.promote", "");
    cluster.run_operation(
        &["promote", "q", "h2"],
        1,
        "promote q ROLLED_BACK (job 2): h2: no promote",
    );

    // systemd runs this step before it starts a member, and the exit code 1 refuses the start.
    let guard = |host: &str, role| {
        cluster.0.run(&[
            "step",
            "guard-member",
            &cluster.path(&format!("demo/{host}/services/q/{role}")),
        ])
    };
    assert_eq!((guard("h1", "head").code, guard("h2", "hand").code), (Some(0), Some(0)));

    cluster.0.0.write("deposed", "");
    let refused = guard("h1", "head");
    assert!(
        refused.code == Some(1) && format!("{refused:?}").contains("head is deposed"),
        "{refused:?}"
    );

    let ended = cluster.run_operation(&["promote", "q", "h3"], 0, "promote q SUCCESSFUL");
    assert!(ended.stderr.contains("took over from h1"), "{ended:?}");
    let calls = ["h1 reload h3 h1 h2", "h2 reload h3 h1 h2", "h3 promote h1"];
    assert_eq!(cluster.take_sorted_calls(&["run", "reload", "promote"]), calls);
    assert_eq!(
        cluster.member_values("detail"),
        json!(["hand 0 of h3", "hand 1 of h3", "head 2 of h3"])
    );
    assert_eq!(cluster.member_values("storage")[2], "services/q/hand/storage");

    cluster.run_operation(&["promote", "q", "h3"], 0, "promote q SUCCESSFUL");
    cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");
    assert_eq!(
        cluster.take_calls(&["run", "promote"]),
        ["h1 run oneA", "h2 run oneA", "h3 run oneA"]
    );

    cluster.disconnect_host("h3");
    cluster.kill_member("h3");
    // A stack of format 2 cannot tell what would be lost, and --force does not accept that.
    for flags in [&[][..], &["--force"]] {
        let refused = cluster.0.run(&[&["service", "promote", "q", "h1"], flags].concat());
        assert!(refused.stderr.contains("accept that with --accept-loss"), "{refused:?}");
    }
    cluster.run_operation(&["promote", "q", "h1", "--accept-loss"], 0, "promote q SUCCESSFUL");

    stop_process(&cluster.0, "server");
    cluster.0.run_ok(&["demo", "up", "4"]);
    until_checked("h3 follows", || {
        cluster.member_values("detail") == json!(["head 0 of h1", "hand 1 of h1", "hand 2 of h1"])
    });
    assert_eq!(cluster.read("demo/h3/services/q/hand/storage/set-aside-1/secret"), "A");
    assert_eq!(cluster.status()["stale"], false);
}

#[test]
fn a_member_that_is_kept_down_gets_what_it_has_missed_only_at_its_start() {
    let cluster = ServiceCluster::with_pair();
    cluster.0.0.write("h1.safe", "");
    let refusal = "stop q FAILED (job 2): h1: not safe to stop: no safe";
    cluster.run_operation(&["stop", "q", "--on", "h1", "--ready", "1s"], 1, refusal);
    assert_eq!(cluster.member_values("kept_down"), json!([false, false, false]));

    let stop = ["stop", "q", "--on", "h1", "--force"];
    cluster.run_operation(&stop, 0, "stop q SUCCESSFUL (job 3): h1 kept down");
    until("h1 reports its stop", || cluster.member_values("state")[0] == "stopped");
    let status = cluster.0.run_ok(&["service", "status", "q"]);
    assert!(status.contains("h1    head  stopped (kept down)"), "{status}");

    // The former head misses a promotion, a new member, a setting, a secret, and a restart of its agent and the server.
    cluster.run_operation(&["promote", "q", "h2", "--accept-loss"], 0, "promote q SUCCESSFUL");
    cluster.disconnect_host("h1");
    cluster.run_operation(&["grow", "q", "--role", "hand=h4"], 0, "grow q SUCCESSFUL");
    cluster.0.0.write("secrets", "SECRET=B\n");
    let set = cluster.run_operation(&["set", "q", "word=two"], 0, "set q SUCCESSFUL");
    assert!(
        set.stderr.contains("until `hearsay service start q --on h1`"),
        "{set:?}"
    );
    stop_process(&cluster.0, "server");
    cluster.0.run_ok(&["demo", "up", "4"]);
    cluster.run_operation(&["start", "q"], 0, "start q SUCCESSFUL");

    let refused = cluster.0.run(&["service", "promote", "q", "h1"]);
    assert!(refused.stderr.contains("h1 is kept down"), "{refused:?}");
    let calls = cluster.take_calls(&["run", "join", "rotate", "reload"]);
    assert!(!calls.iter().any(|call| call.starts_with("h1")), "{calls:?}");
    assert_eq!(cluster.read("demo/h1/services/q/head/storage/secret"), "A");

    cluster.run_operation(&["start", "q", "--on", "h1"], 0, "start q SUCCESSFUL");
    assert_eq!(
        cluster.take_calls(&["run", "join", "rotate"]),
        ["h1 join", "h1 rotate begin A B", "h1 run twoB", "h1 rotate end"]
    );
    until_checked("h1 follows", || cluster.member_values("detail")[0] == "hand 0 of h2");
    assert_eq!(cluster.read("demo/h1/services/q/head/storage/set-aside-1/secret"), "A");
    assert_eq!(cluster.status()["stale"], false);

    // A member may also leave while it is kept down.
    cluster.run_operation(&["stop", "q", "--on", "h3"], 0, "stop q SUCCESSFUL");
    cluster.run_operation(&["shrink", "q", "--on", "h3"], 0, "shrink q SUCCESSFUL");
    assert_eq!(cluster.member_values("kept_down"), json!([false, false, false]));
}

#[test]
fn an_own_stack_wins_over_the_built_in_postgres_in_any_version() {
    let cluster = ServiceCluster::up();
    let is_built_in = || cluster.0.run_ok(&["stack", "show", "postgres"]).contains("standby");
    assert!(is_built_in());

    for version in ["1", "3", "2"] {
        let manifest = format!("name = 'postgres'\nversion = '{version}'\n[[role]]\nname = 'node'\n");
        cluster
            .0
            .0
            .write("stack/stack.toml", &format!("{manifest}[settings]\nword = ''\n"));
        let added = cluster.0.run(&["stack", "add", &cluster.path("stack")]);

        assert_eq!(added.stdout, format!("stack postgres {version}\n"), "{added:?}");
        assert!(!is_built_in());
    }
}

#[test]
fn logs_and_exports_are_at_hand_and_wrong_requests_start_nothing() {
    let cluster = ServiceCluster::with_pair();
    let logs = cluster.0.run_ok(&["service", "logs", "q", "--on", "h1,h2", "-n", "1"]);
    assert!(
        logs.contains("running as head") && logs.matches("running as hand").count() == 1,
        "{logs}"
    );

    let copy = cluster.path("copy");
    cluster.0.run_ok(&["stack", "export", "redis", &copy]);
    cluster.0.0.write(
        "copy/stack.toml",
        &cluster
            .read("copy/stack.toml")
            .replace("\"redis\"\nversion", "\"own\"\nversion"),
    );
    assert_eq!(cluster.0.run_ok(&["stack", "add", &copy]), "stack own 4\n");

    cluster.0.0.write(
        "copy/stack.toml",
        &cluster.read("copy/stack.toml").replace("\"own\"", "\"redis\""),
    );
    assert!(
        cluster
            .0
            .run(&["stack", "add", &copy])
            .stderr
            .contains("hides the built-in redis 4")
    );
    assert_eq!(cluster.0.run_ok(&["stack", "add", &copy]), "stack redis 4\n");

    cluster.0.0.write("copy/notes", "");
    for (arguments, expected) in [
        (&["stack", "export", "pair", &copy][..], "is no empty folder"),
        (&["stack", "add", &copy], "exists with other content"),
        (
            &["stack", "export", "pair=7", &cluster.path("none")],
            "there is no stack",
        ),
        (&["service", "logs", "q", "--on", "h4"], "does not fit the hosts of q"),
        (
            &["service", "restart", "q", "--on", "h4"],
            "does not fit the members of q",
        ),
        (
            &["service", "shrink", "q", "--on", "h1"],
            "first give its role to a hand",
        ),
        (
            &["service", "replace", "q", "h1", "h4"],
            "first give its role to a hand",
        ),
        (&["service", "replace", "q", "h2", "h3"], "h3 is a hand of q already"),
        (&["service", "replace", "q", "h2", "h2"], "cannot replace itself"),
        (&["service", "replace", "q", "h2", "h9"], "has no host h9"),
        (&["service", "promote", "q", "h4"], "q has no member on h4"),
    ] {
        let ended = cluster.0.run(arguments);
        assert!(
            ended.code != Some(0) && ended.stderr.contains(expected),
            "{arguments:?}: {ended:?}"
        );
    }

    assert_eq!(cluster.0.run_ok(&["job", "ls", "--json"]).lines().count(), 2);
    assert!(
        cluster
            .0
            .run(&["host", "rm", "h3"])
            .stderr
            .contains("hearsay service shrink q --on h3")
    );
    cluster.run_operation(&["shrink", "q", "--on", "h3"], 0, "shrink q SUCCESSFUL");
}

#[test]
fn an_add_after_a_promotion_does_not_start_empty_beside_the_data() {
    let cluster = ServiceCluster::with_pair();
    cluster.run_operation(&["promote", "q", "h2"], 0, "promote q SUCC");
    assert!(
        cluster
            .0
            .run(&["host", "move", "h2", "--cluster", "db"])
            .stderr
            .contains("a member of the service q")
    );
    cluster.run_operation(&["rm", "q"], 0, "");

    let secrets = cluster.path("secrets");
    let add = [
        "add",
        "q",
        "--stack",
        "pair",
        "--env-file",
        &secrets,
        "--old-data",
        "keep",
    ];
    let refused = cluster.run_operation(&[&add[..], &["--on", "h1,h2,h3"]].concat(), 1, "add q FAILED");

    // Both h1 and h2 have the data of the other role. The first that refuses may cancel the other one's step.
    let names_a_role = |output: &str| {
        let remedy = |role| format!("service rm q`, and add it again with --role {role}");
        output.contains(&remedy("head=h2")) || output.contains(&remedy("hand=h1"))
    };
    assert!(names_a_role(&refused.stdout), "{refused:?}");
    let refused = cluster.run_operation(&["start", "q", "--old-data", "keep"], 1, "start q FAILED");
    assert!(names_a_role(&refused.stdout), "{refused:?}");

    let refused = cluster.run_operation(&["start", "q"], 1, "start q FAILED");
    assert!(
        refused.stdout.contains("a removed service q has left data"),
        "{refused:?}"
    );

    cluster.run_operation(&["rm", "q"], 0, "");
    cluster.run_operation(
        &[&add[..], &["--role", "head=h2", "--role", "hand=h1,h3"]].concat(),
        0,
        "add q SUCC",
    );
}

#[test]
fn a_new_member_takes_over_old_data_only_when_told_to() {
    let cluster = ServiceCluster::with_pair();
    cluster.run_operation(&["rm", "q"], 0, "");
    cluster.take_calls(&[]);

    let secrets = cluster.0.0.write("secrets", "SECRET=B\n");
    let add = [
        "add",
        "q",
        "--stack",
        "pair",
        "--env-file",
        &secrets,
        "--role",
        "head=h4",
        "--role",
        "hand=h2",
    ];
    let with = |flags: &[&'static str]| [&add[..], flags].concat();

    for (arguments, reason) in [
        (with(&[]), "h2: a removed service q has left data in"),
        (with(&["--force", "--accept-loss"]), "use it with --old-data keep"),
        (vec!["start", "q"], "h2: a removed service q has left data in"),
        (
            with(&["--old-data", "keep", "--force"]),
            "the head on h4 is empty, and would overrule the data on h2",
        ),
        // The choice of a failed attempt does not hold for the next one.
        (with(&[]), "use it with --old-data keep"),
    ] {
        let refused = cluster.run_operation(&arguments, 1, "");
        assert!(refused.stdout.contains(reason), "{refused:?}");
    }
    assert_eq!(cluster.take_calls(&["run"]), [""; 0]);

    cluster.run_operation(&with(&["--old-data", "set-aside"]), 0, "add q SUCC");
    let stored =
        ["secret", "set-aside-1/secret"].map(|name| cluster.read(&format!("demo/h2/services/q/hand/storage/{name}")));
    assert_eq!(stored, ["B", "A"]);
}

#[test]
fn a_removal_sets_older_data_of_the_last_role_aside() {
    let cluster = ServiceCluster::with_pair();
    let folder = cluster.0.0.path("demo/h2/services/q");
    fs::write(folder.join("hand/storage/newest"), "").unwrap();
    fs::create_dir_all(folder.join("head/storage")).unwrap();
    fs::write(folder.join("head/storage/stale"), "").unwrap();

    cluster.run_operation(&["promote", "q", "h2"], 0, "promote q SUCC");
    cluster.run_operation(&["rm", "q"], 0, "");
    assert!(folder.join("head/storage/newest").exists());
    assert!(folder.join("head/storage/set-aside-1/head/storage/stale").exists());
}
