//! Tests the validation and rendering of stacks.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::Result;
use hearsay_control::model::host::Host;
use hearsay_control::model::time::Time;
use hearsay_control::services::draft::{Draft, Request};
use hearsay_control::services::member::Bundle;
use hearsay_control::services::stack::Stack;
use hearsay_control::services::{Script, Service};
use serde_json::json;

use super::builtin::{self, pack};
use super::digest;
use super::folder::StackFolder;
use super::render::{Templates, diff_bundles};

/// The `stack.toml` of a minimal stack with the single role `front`.
const MANIFEST: &str = "name = 'web'\nversion = '1'\n[settings]\nword = 'hi'\nloud = false\n[[role]]\nname = 'front'\n";

/// Returns three hosts. h1 and h2 share an IPv4 address, and h3 has an IPv6 address.
fn hosts() -> Vec<Host> {
    let host = |(name, address): (&str, &str)| Host {
        name: name.to_owned(),
        cluster: "c".to_owned(),
        machine: name.to_owned(),
        key_hash: name.to_owned(),
        labels: BTreeMap::new(),
        facts: String::new(),
        next_order: 1,
        seen_order: 0,
        gossip_address: format!("{address}:7400"),
        enrolled_at: Time(0),
        seen_at: Time(0),
        clone: None,
    };

    [("h1", "192.0.2.1"), ("h2", "192.0.2.1"), ("h3", "[2001:db8::3]")]
        .map(host)
        .into()
}

/// Plans a new service of the stack in `archive` on all three hosts, and renders its files. `uses` lists the services
/// that it depends on.
fn render(archive: &[u8], settings: serde_json::Value, uses: &[Service]) -> Result<(Draft, Bundle)> {
    let folder = StackFolder::read(archive)?;

    let mut request = Request {
        stack: Some(Stack::new(folder.manifest.clone(), digest(archive))),
        package: Some(digest(b"")),
        settings: serde_json::from_value(settings).unwrap(),
        uses: uses.iter().map(|service| service.name.clone()).collect(),
        ..Request::default()
    };
    request.placement.on = Some("all".to_owned().try_into().unwrap());

    // The new service is called `s`.
    let draft = Draft::add("s", &request, &hosts(), uses)?;
    Templates::new(&folder)?.render(&draft).map(|bundle| (draft, bundle))
}

/// Renders a built-in stack with its default settings. It also asserts that bash accepts each
/// member's `env` file.
fn render_builtin(name: &str, uses: &[Service]) -> (Draft, Bundle) {
    let (_, archive) = builtin::all()
        .iter()
        .find(|(stack, _)| stack.manifest.name == name)
        .unwrap();
    let (draft, bundle) = render(archive, json!({}), uses).unwrap();

    for member in &bundle.members {
        let output = Command::new("bash")
            .args(["-euc", &member.files["env"]])
            .output()
            .unwrap();
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{name}: {output:?}"
        );
    }

    (draft, bundle)
}

/// Asserts that a rendered file of the member with this index contains each of `lines`, apart from indentation.
fn assert_has_lines(bundle: &Bundle, member: usize, file: &str, lines: &[&str]) {
    let text = &bundle.members[member].files[file];
    for line in lines {
        assert!(text.lines().any(|found| found.trim() == *line), "{line}:\n{text}");
    }
}

/// Returns a line of a Hadoop configuration file.
fn property(name: &str, value: &str) -> String {
    format!("<property><name>{name}</name><value>{value}</value></property>")
}

/// Returns the archive of a minimal stack, with `files` added or replaced. The content `MISSING` leaves a file out.
fn web_stack(files: &[(&str, &str)]) -> Vec<u8> {
    let defaults = [
        ("stack.toml", MANIFEST),
        ("front/run.sh", "true"),
        ("front/check.sh", "true"),
    ];
    let merged: BTreeMap<&str, &str> = defaults.into_iter().chain(files.iter().copied()).collect();
    pack(&Vec::from_iter(
        merged.into_iter().filter(|(_, content)| *content != "MISSING"),
    ))
}

#[test]
fn the_stacks_that_have_met_only_stand_ins_say_so() {
    let current = builtin::all();
    let untested = current.iter().filter(|(stack, _)| stack.manifest.untested);
    assert_eq!(
        untested.map(|(stack, _)| &stack.manifest.name).collect::<Vec<_>>(),
        ["hdfs", "kafka", "yarn"]
    );
}

#[test]
fn other_settings_pass_through_unless_the_stack_manages_them() {
    let render = |name: &str, settings| {
        let (_, archive) = builtin::all()
            .iter()
            .find(|(stack, _)| stack.manifest.name == name)
            .unwrap();
        render(archive, settings, &[]).map(|(_, bundle)| bundle)
    };

    assert_has_lines(
        &render("redis", json!({"conf.maxclients": 100, "conf.save": ""})).unwrap(),
        1,
        "redis.conf",
        &["maxclients 100", "save \"\""],
    );
    let zookeeper = render(
        "zookeeper",
        json!({"conf.snapCount": "5000", "conf.4lw.commands.whitelist": "stat"}),
    );
    assert_has_lines(
        &zookeeper.unwrap(),
        0,
        "zoo.cfg",
        &["snapCount=5000", "4lw.commands.whitelist=srvr,ruok,mntr,conf,stat"],
    );
    assert_has_lines(
        &render("kafka", json!({"conf.num.io.threads": 4})).unwrap(),
        3,
        "server.properties",
        &["num.io.threads=4"],
    );

    for (stack, settings, expected) in [
        ("redis", json!({"maxclients": 1}), "write conf.maxclients"),
        ("redis", json!({"conf.AppendOnly": "no"}), "is managed by the stack"),
        ("redis", json!({"conf.a b": "1"}), "is no name of a setting"),
        ("redis", json!({"conf.a": "1\ndir /"}), "line break"),
        ("zookeeper", json!({"conf.server.9": "x"}), "is managed by the stack"),
    ] {
        let error = render(stack, settings).unwrap_err();
        assert!(format!("{error:#}").contains(expected), "{error}");
    }
}

#[test]
fn optional_scripts_count_only_in_format_2() {
    let old = StackFolder::read(web_stack(&[("front/join.sh", "true"), ("front/leave.py", "")]).as_slice()).unwrap();
    assert!(old.manifest.roles[0].scripts.is_empty());
    assert_eq!(
        old.warnings(),
        ["front/join.sh runs only with `format = 2` in stack.toml"]
    );

    let read = |more: &str, script| {
        StackFolder::read(
            web_stack(&[
                ("stack.toml", &format!("format = 2\n{MANIFEST}{more}")),
                (script, "true"),
            ])
            .as_slice(),
        )
    };
    assert_eq!(
        read("shrink = true", "front/join.sh").unwrap().manifest.roles[0].scripts,
        [Script::Join]
    );

    // A role's `successor` is the role whose members can be promoted to it.
    for (more, script, expected) in [
        ("", "front/Leave.sh", "but no front/leave.sh"),
        ("scripts = ['join']", "front/join.sh", "follows from the files"),
        (
            "check_timeout = '1h'",
            "front/join.sh",
            "`check_timeout` must be 1s to 5m",
        ),
        ("successor = 'back'", "front/promote.sh", "has no role \"back\""),
        (
            "successor = 'front'",
            "front/promote.sh",
            "needs `max = 1` and promote.sh",
        ),
    ] {
        let error = read(more, script).unwrap_err();
        assert!(format!("{error:#}").contains(expected), "{error}");
    }
}

#[test]
fn shared_scripts_count_only_in_format_3() {
    let shared = [
        ("front/check.sh", "MISSING"),
        ("scripts/check.sh", "true"),
        ("scripts/leader.sh", "true"),
    ];
    let archive = |format: u32, more: &str, files: &[(&str, &str)]| {
        let manifest = format!("format = {format}\n{MANIFEST}{more}");
        web_stack(&[&[("stack.toml", manifest.as_str())], files].concat())
    };

    let (_, bundle) = render(&archive(3, "", &shared), json!({}), &[]).unwrap();
    assert_eq!(bundle.members[0].release.scripts, [Script::Leader]);
    assert_eq!(bundle.format, 3);

    // Without a feature of format 3, the files keep version 1, and with it their digest.
    for older in [archive(2, "", &shared[1..]), archive(3, "", &[])] {
        let (_, bundle) = render(&older, json!({}), &[]).unwrap();
        assert_eq!(bundle.members[0].release.scripts, []);
        assert_eq!(bundle.format, 1);
    }

    let misnamed = [("front/Check.sh", "true"), shared[0], shared[1]];
    let successor = "max = 1\nsuccessor = 'back'\nstop_signal = 'SIGINT'\n[[role]]\nname = 'back'";
    for (format, more, files, expected) in [
        (2, "", &shared[..], "serves all roles only with `format = 3`"),
        (2, "stop_signal = 'SIGINT'", &[], "`stop_signal` needs `format = 3`"),
        (3, "stop_signal = 'INT'", &[], "stack.toml:9: unknown variant `INT`"),
        (3, "user_in_demo = true", &[], "needs a `user`"),
        (3, "shared_scripts = true", &[], "follows from the files"),
        (3, "[[role]]\nname = 'scripts'", &[], "rename the role"),
        (3, "", &[("scripts/save.sh", "")], "but no scripts/safe.sh"),
        (3, "", &misnamed, "but no front/check.sh"),
        (3, successor, &[("scripts/promote.sh", "")], "the same `stop_signal`"),
        (2, "min = 0\noptional = true", &[], "`optional` needs `format = 3`"),
        (3, "optional = true", &[], "needs `min = 0`"),
        (3, "leave_by = 'front'", &[("front/leave.sh", "")], "names another role"),
        (3, "when_empty = 'votes'", &[], "`when_empty` needs `format = 4`"),
        (4, "rescue_by = 'front'", &[], "is for a role that leads"),
        (5, "", &[], "must be 1 to 4"),
    ] {
        let error = StackFolder::read(archive(format, more, files).as_slice()).unwrap_err();
        assert!(format!("{error:#}").contains(expected), "{expected}: {error}");
    }
}

#[test]
fn a_plus_keeps_the_line_break_after_a_tag() {
    let line = |end| format!("{{% for it in roles.front %}}{{{{ it.id }}}}{{% endfor {end}\nnext\n");
    let (_, bundle) = render(
        &web_stack(&[("templates/a.j2", &line("%}")), ("templates/b.j2", &line("+%}"))]),
        json!({}),
        &[],
    )
    .unwrap();

    assert_eq!(
        [&bundle.members[0].files["a"], &bundle.members[0].files["b"]],
        ["123next\n", "123\nnext\n"]
    );
}

#[test]
fn zookeeper_and_redis_get_ports_of_their_own() {
    let (_, zookeeper) = render_builtin("zookeeper", &[]);
    let servers = [
        "server.1=192.0.2.1:2888:3888",
        "server.2=192.0.2.1:2889:3889",
        "server.3=[2001:db8::3]:2888:3888",
    ];
    assert_has_lines(
        &zookeeper,
        1,
        "zoo.cfg",
        &[&servers[..], &["clientPort=2182", "clientPortAddress=192.0.2.1"]].concat(),
    );

    let (_, redis) = render_builtin("redis", &[]);
    assert_eq!(
        redis.members.iter().map(|it| &it.role).collect::<Vec<_>>(),
        ["primary", "replica", "replica"]
    );
    assert!(!redis.members[0].files["redis.conf"].contains("replicaof"));
    assert_has_lines(
        &redis,
        1,
        "redis.conf",
        &["port 6380", "replicaof 192.0.2.1 6379", "appendonly yes"],
    );
}

#[test]
fn a_redis_replica_can_never_be_spared_if_writes_need_all_replicas() {
    let (_, archive) = builtin::all()
        .iter()
        .find(|(stack, _)| stack.manifest.name == "redis")
        .unwrap();
    let folder = tempfile::tempdir().unwrap();

    // The script pauses for the replicas' acknowledgements. The responses here are fixed, so `sleep` returns at once.
    for (name, script) in [
        ("redis-cli", "cat >/dev/null; cat \"$HEARSAY_CONFIG/response\""),
        ("sleep", "true"),
    ] {
        let program = folder.path().join(name);
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    }

    // The service has two replicas. The primary calls both good, and lists the second with this lag.
    for (needed, lag, code) in [(1, 0, 0), (1, 5, 1), (2, 0, 78), (2, 5, 1)] {
        let (_, bundle) = render(archive, json!({ "conf.min-replicas-to-write": needed }), &[]).unwrap();
        let response = format!(
            "min-replicas-to-write\n{needed}\nrole:master\nmin_slaves_good_slaves:2\n\
             slave0:port=6380,state=online,offset=1,lag=0\nslave1:port=6379,state=online,offset=1,lag={lag}\n"
        );
        fs::write(folder.path().join("response"), response).unwrap();
        fs::write(folder.path().join("env"), &bundle.members[1].files["env"]).unwrap();

        let stack = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks/redis");
        let output = Command::new("bash")
            .arg(format!("{stack}/replica/safe.sh"))
            .env("PATH", format!("{}:/usr/bin:/bin", folder.path().display()))
            .env("HEARSAY_STACK", stack)
            .envs(["CONFIG", "PACKAGE", "STORAGE", "ROOT"].map(|name| (format!("HEARSAY_{name}"), folder.path())))
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{needed}, {lag}: {output:?}");
    }
}

#[test]
fn kafka_has_one_quorum_and_distinct_nodes() {
    let (_, kafka) = render_builtin("kafka", &[]);
    let voters = "controller.quorum.voters=1@192.0.2.1:9193,2@192.0.2.1:9194,3@[2001:db8::3]:9193";
    assert_has_lines(
        &kafka,
        0,
        "server.properties",
        &[
            voters,
            "process.roles=controller",
            "listeners=CONTROLLER://192.0.2.1:9193",
        ],
    );
    let broker = [
        voters,
        "node.id=4",
        "listeners=PLAINTEXT://192.0.2.1:9094",
        "min.insync.replicas=2",
    ];
    assert_has_lines(&kafka, 3, "server.properties", &broker);

    // A Kafka cluster id is a UUID of 16 bytes, in base64.
    let id = kafka.members[0].files["env"]
        .lines()
        .find_map(|line| line.strip_prefix("CLUSTER_ID="))
        .unwrap();
    assert_eq!(
        base64::Engine::decode(&base64::engine::general_purpose::URL_SAFE_NO_PAD, id)
            .unwrap()
            .len(),
        16
    );
}

#[test]
fn share_consumers_work_with_few_brokers_unless_a_setting_says_otherwise() {
    let (_, archive) = builtin::all()
        .iter()
        .find(|(stack, _)| stack.manifest.name == "kafka")
        .unwrap();
    let last_value = |settings, key: &str| {
        let (_, bundle) = render(archive, settings, &[]).unwrap();
        let prefix = format!("share.coordinator.state.topic.{key}=");
        bundle.members[3].files["server.properties"]
            .lines()
            .rev()
            .find_map(|it| it.strip_prefix(&prefix)?.parse().ok())
    };

    assert_eq!(
        last_value(json!({"replication_factor": 1}), "replication.factor"),
        Some(1)
    );
    assert_eq!(last_value(json!({"replication_factor": 1}), "min.isr"), Some(1));
    assert_eq!(last_value(json!({}), "min.isr"), Some(2));
    assert_eq!(
        last_value(json!({"conf.share.coordinator.state.topic.min.isr": 3}), "min.isr"),
        Some(3)
    );
}

#[test]
fn yarn_finds_the_namenode_of_its_hdfs() {
    let (draft, hdfs) = render_builtin("hdfs", &[]);
    // The optional role takes no host away from the datanodes.
    let roles: Vec<&str> = draft.members.iter().map(|member| member.role.as_str()).collect();
    assert_eq!(roles, ["namenode", "datanode", "datanode", "secondarynamenode"]);
    assert_eq!(hdfs.format, 4);

    let default_fs = property("fs.defaultFS", "hdfs://192.0.2.1:8020");
    assert_has_lines(&hdfs, 1, "core-site.xml", &[&default_fs]);
    let properties = [
        property("dfs.datanode.address", "192.0.2.1:9876"),
        property("dfs.replication", "2"),
    ];
    assert_has_lines(&hdfs, 1, "hdfs-site.xml", &[&properties[0], &properties[1]]);
    assert_has_lines(
        &hdfs,
        0,
        "hdfs-site.xml",
        &[&property(
            "dfs.namenode.datanode.registration.ip-hostname-check",
            "false",
        )],
    );

    let service = json!({
        "cluster": "c", "name": "fs", "wanted": "running", "members": draft.members, "uses": {}, "last_version": 1,
        "deployment": draft.deployment(digest(b""), BTreeMap::new()), "revision": 1, "operation": 1,
        "first_operation": 1, "established": true,
    });

    let (_, yarn) = render_builtin("yarn", &[serde_json::from_value(service).unwrap()]);
    assert_has_lines(&yarn, 2, "core-site.xml", &[&default_fs]);
    let properties = [
        property("yarn.resourcemanager.resource-tracker.address", "192.0.2.1:8031"),
        property("yarn.nodemanager.webapp.address", "[2001:db8::3]:8042"),
    ];
    assert_has_lines(&yarn, 2, "yarn-site.xml", &[&properties[0], &properties[1]]);
}

#[test]
fn a_setting_stays_text() {
    let template = "{{ settings.word | quote }} {{ settings.word | xml }} {{ settings.loud }}\n";
    let archive = web_stack(&[("templates/a.j2", template)]);

    let (_, old) = render(&archive, json!({}), &[]).unwrap();
    let (_, new) = render(&archive, json!({"word": "it's <{{ 1 }}>", "loud": "TRUE"}), &[]).unwrap();

    assert_eq!(
        new.members[0].files["a"],
        "'it'\\''s <{{ 1 }}>' it's &lt;{{ 1 }}&gt; true\n"
    );
    let diffs = json!(diff_bundles(&old, &new));
    assert_eq!(
        (diffs.as_array().unwrap().len(), &diffs[0]["hosts"]),
        (1, &json!(["h1", "h2", "h3"]))
    );

    assert!(format!("{:#}", render(&archive, json!({"word": "a\nb=c"}), &[]).unwrap_err()).contains("line break"));
}

#[test]
fn files_from_windows_give_the_same_result() {
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let archive = web_stack(&[
        ("stack.toml", &windows(MANIFEST)),
        ("front/templates/a.j2", &windows("{{ host.id }}\n")),
    ]);
    assert_eq!(render(&archive, json!({}), &[]).unwrap().1.members[1].files["a"], "2\n");
}

#[test]
fn an_archive_from_macos_gives_the_same_result() {
    // For a file with extended attributes, the tar of macOS adds an AppleDouble file whose name begins with `._`.
    let attributes = "\0\u{5}\u{16}\u{7}Mac OS X\r\n";
    let files = [
        ("front/._run.sh", attributes),
        ("templates/._a.j2", attributes),
        ("templates/a.j2", "text"),
    ];

    let (_, bundle) = render(&web_stack(&files), json!({}), &[]).unwrap();
    assert_eq!(Vec::from_iter(bundle.members[0].files.keys()), ["a"]);
}

#[test]
fn each_mistake_is_named_with_its_place() {
    let endless = "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}";
    let typo = MANIFEST.replace("[[role]]", "[[roles]]");
    let list = MANIFEST.replace("'hi'", "[1]");

    for (files, expected) in [
        (&[("front/run.sh", "MISSING")][..], "has no front/run.sh"),
        (&[("front/Safe.sh", "true")], "has front/Safe.sh, but no front/safe.sh"),
        (&[("front/save.sh", "true")], "has front/save.sh, but no front/safe.sh"),
        (
            &[("front/init.sh.txt", "true")],
            "has front/init.sh.txt, but no front/init.sh",
        ),
        (&[("init.sh", "true")], "has init.sh, but no front/init.sh"),
        (&[("front/Templates/a.j2", "")], "templates belong in front/templates/"),
        (
            &[("stack.toml", "MISSING"), ("web/stack.toml", MANIFEST)],
            "has web/stack.toml, but no stack.toml",
        ),
        (
            &[("front/run.sh", "#!/bin/sh\r\n")],
            "front/run.sh has Windows line endings",
        ),
        (&[("stack.toml", &typo)], "stack.toml:6: unknown field `roles`"),
        (
            &[("stack.toml", &list)],
            "the setting word must be a string, a number or a boolean",
        ),
        (&[("front/templates/a.conf", "")], "a.conf is no template"),
        (
            &[("front/templates/a.j2", "\n{% if %}")],
            "front/templates/a.j2:2: syntax error",
        ),
        (
            &[("front/templates/a.j2", "\n\n{{ settings.wrod }}")],
            "front/templates/a.j2:3: undefined value",
        ),
        (
            &[("front/templates/a.j2", "{{ settings.wrod | quote }}")],
            "front/templates/a.j2:1: undefined value",
        ),
        (&[("front/templates/a.j2", endless)], "fuel"),
        (
            &[("front/templates/a.j2", "{{ 'x' * 2000000 }}")],
            "renders more than 1 MiB",
        ),
    ] {
        let error = render(&web_stack(files), json!({}), &[]).unwrap_err();
        assert!(format!("{error:#}").contains(expected), "{expected}: {error}");
    }

    assert!(format!("{:#}", StackFolder::read(&[b'x'; 1024][..]).unwrap_err()).contains("no tar archive"));
}
