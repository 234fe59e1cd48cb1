//! Tests `hearsay agent --serf-config`, which reads the JSON configuration files of HashiCorp's Serf.
//! `.ci/long agent/serf` compares more of this behaviour with Serf itself.

use std::fs::{self, File};

use hearsay_testing::until;
use serde_json::{Value, json};

use crate::support::{Agent, Process, Sandbox, Signal, hearsay, run, wait_for_text};

/// An encryption key in Serf's format: the 16 bytes 0 to 15 in Base64.
const ENCRYPT_KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";

/// Starts the agent `n<number>` in the test's folder, and waits until it knows `number` members.
///
/// The agent reads a configuration folder, in which `1.json` has its name and addresses, `2.json` has `config`, and a
/// third file must be ignored.
fn start_serf_agent(sandbox: &Sandbox, number: u8, config: &Value, flags: &[&str]) -> Agent {
    let name = format!("n{number}");
    let ip = |number| sandbox.address(number).replace(":7400", "");
    let identity = json!({ "node_name": name, "bind": ip(number), "rpc_addr": ip(number), "retry_join": [ip(1)] });
    fs::create_dir_all(sandbox.path(&name)).unwrap();
    sandbox.write(&format!("{name}/1.json"), &format!("\u{feff}{identity}"));
    sandbox.write_with_mode(&format!("{name}/2.json"), &config.to_string(), 0o600);
    sandbox.write(&format!("{name}/README"), "This is no JSON.");

    let api = sandbox.path(&format!("{name}.sock"));
    let log = sandbox.path(&format!("{name}.log"));
    let mut command = hearsay(&["agent", "--serf-config", &name]);
    command
        .args(flags)
        .env("HEARSAY_API", &api)
        .env("HEARSAY_TOKEN", "secret")
        .current_dir(sandbox.path(""));
    let agent = Agent {
        process: Process(command.stderr(File::create(&log).unwrap()).spawn().unwrap()),
        api,
        log,
    };

    agent.run_ok(&["members", "--wait", &number.to_string()]);
    agent
}

#[test]
fn files_are_merged_and_each_key_without_effect_gets_one_warning() {
    let sandbox = Sandbox::new(170);
    let last_file = sandbox.write(
        "last",
        r#"{"Tags": {"b": 1.10}, "node_name": "", "discover": "b", "colour": 1}"#,
    );
    let config = json!({ "tags": { "a": "1", "b": "1" }, "role": "web", "discover": "a", "log_level": "ERR" });
    let mut n1 = start_serf_agent(
        &sandbox,
        1,
        &config,
        &["--serf-config", &last_file, "--tags", "a=flag", "--log", "info"],
    );

    n1.run_ok(&["tags", "passing=1"]);
    assert!(!n1.run_ok(&["reload"]).contains("tags"));
    assert!(
        n1.run_ok(&["members"])
            .ends_with("n1    127.0.170.1:7946  alive  a=flag,b=1.10,passing=1,role=web\n")
    );

    n1.process.terminate();
    // As with Serf, SIGTERM by default ends the agent without leaving the cluster.
    n1.wait_for_log("goodbye=false");
    let log = fs::read_to_string(&n1.log).unwrap();
    let warned_keys = log
        .lines()
        .filter_map(|line| line.split_once(" has no effect")?.0.rsplit(' ').next());
    assert_eq!(warned_keys.collect::<Vec<_>>(), ["log_level", "colour", "discover"]);
}

#[test]
fn handlers_begin_with_the_members_and_follow_a_reload() {
    let sandbox = Sandbox::new(171);
    let n1 = start_serf_agent(&sandbox, 1, &json!({ "encrypt_key": ENCRYPT_KEY }), &[]);
    let member_handler = "member-join,member-leave=echo $SERF_EVENT $(cut -f1) >> out";
    let handlers = [member_handler, "query=echo a$HEARSAY_TOKEN; echo b >&2"];
    let mut n2 = start_serf_agent(
        &sandbox,
        2,
        &json!({ "encrypt_key": ENCRYPT_KEY, "role": "db", "event_handlers": handlers }),
        &[],
    );
    n1.wait_for_log("member joined name=\"n2\"");

    assert_eq!(n1.run_ok(&["query", "q", "--tag", "role=db"]), "n2  a\\nb\\n\n");
    assert!(
        n1.run(&["query", "q", "--tag", "role=d"])
            .stderr
            .contains("no live member has these tags")
    );

    sandbox.write(
        "n2/2.json",
        &json!({ "event_handlers": [member_handler, "member-join=cut -f1 >> new"] }).to_string(),
    );
    n2.process.signal(Signal::HUP);
    n2.wait_for_log("changed=\"tags,event_handlers\" restart=\"encrypt_key\"");
    wait_for_text(&sandbox.path("new"), "n1\nn2\n");

    n2.run_ok(&["leave"]);
    assert_eq!(n2.process.wait_for_exit(), Some(0));
    n1.wait_for_log("member left name=\"n2\"");

    let out = fs::read_to_string(sandbox.path("out")).unwrap();
    let mut lines: Vec<_> = out.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["member-join n1", "member-join n2", "member-leave n2"]);
}

#[test]
fn tags_are_saved_before_they_change() {
    let sandbox = Sandbox::new(172);
    let config = json!({ "tags_file": "state/tags" });
    let n1 = start_serf_agent(&sandbox, 1, &config, &[]);

    assert!(n1.run(&["tags", "lost=1"]).stderr.contains("cannot write state/tags"));
    fs::create_dir(sandbox.path("state")).unwrap();
    n1.run_ok(&["tags", "kept=1"]);

    // Dropping the agent kills it, so it cannot save anything on its way out.
    drop(n1);
    let n1 = start_serf_agent(&sandbox, 1, &config, &[]);
    assert_eq!(n1.run_ok(&["tags"]), "kept=1\n");

    n1.run_ok(&["tags", "kept=2"]);
    sandbox.write("state/tags", r#"{"kept":"1"}"#);
    n1.run_ok(&["reload"]);
    assert_eq!(n1.run_ok(&["tags"]), "kept=1\n", "a restored file applies");
    sandbox.write("state/tags", "\u{feff}{\"kept\": 3}\r\n");
    n1.run_ok(&["reload"]);
    assert!(
        !sandbox.path("state/tags.replaced-1").exists(),
        "nothing was lost so far"
    );

    // If the file was edited and not reloaded, the agent keeps it as `tags.replaced-N` before it saves new tags.
    let edited = r#"{"kept":"3","by-hand":"1"}"#;
    sandbox.write("state/tags", edited);
    n1.run_ok(&["tags", "kept=4"]);
    n1.wait_for_log("state/tags.replaced-1");
    assert_eq!(
        fs::read_to_string(sandbox.path("state/tags.replaced-1")).unwrap(),
        edited
    );
    n1.run_ok(&["tags", "kept=5"]);
    assert!(!sandbox.path("state/tags.replaced-2").exists());
}

#[test]
fn a_handler_that_hangs_does_not_outlive_the_agent() {
    let sandbox = Sandbox::new(173);
    let mut n1 = start_serf_agent(
        &sandbox,
        1,
        &json!({ "event_handlers": ["sleep 1000 & echo $! > pid"] }),
        &[],
    );
    wait_for_text(&sandbox.path("pid"), "\n");

    for name in ["a", "b", "c"] {
        n1.run_ok(&["event", name]);
    }

    n1.process.terminate();
    n1.wait_for_log("the running one is killed, and 3 further entries are skipped");
    let stat = format!("/proc/{}/stat", fs::read_to_string(sandbox.path("pid")).unwrap().trim());
    until("the end of the handler", || {
        fs::read_to_string(&stat).map_or(true, |stat| stat.contains(") Z "))
    });
}

#[test]
fn a_crash_with_waiting_handlers_is_reported_at_the_next_start() {
    let sandbox = Sandbox::new(183);
    // The handler for the event `crash` kills its own agent.
    let config = json!({ "snapshot_path": "snapshot", "event_handlers": ["user:crash=kill -9 $PPID"] });
    let mut n1 = start_serf_agent(&sandbox, 1, &config, &[]);

    n1.run(&["event", "crash"]);
    assert_eq!(n1.process.wait_for_exit(), None);

    let mut n1 = start_serf_agent(&sandbox, 1, &config, &[]);
    n1.wait_for_log("killed while its handlers had work");
    n1.process.terminate();

    let n1 = start_serf_agent(&sandbox, 1, &config, &[]);
    n1.wait_for_log("serving");
    assert!(!fs::read_to_string(&n1.log).unwrap().contains("killed"));
}

#[test]
fn protection_takes_effect_or_the_agent_does_not_start() {
    let sandbox = Sandbox::new(174);
    let settings = sandbox.write("agent.toml", &format!("serf_config = {:?}", sandbox.path("serf.json")));

    for (config, expected) in [
        (
            json!({ "encrypt_key": "AAECAwQF" }),
            "serf.json: encrypt_key: a key has 16, 24 or 32 bytes, not 6",
        ),
        (
            json!({ "encrypt_key": [ENCRYPT_KEY] }),
            "encrypt_key: it must be a string",
        ),
        (json!({ "encryptKey": ENCRYPT_KEY }), "write encrypt_key"),
        (json!({ "tags": { "encrypt_key": ENCRYPT_KEY } }), "is inside \"tags\""),
        (
            json!({ "encrypt_key": ENCRYPT_KEY, "keyring_file": "keys" }),
            "keyring_file is set as well",
        ),
        (json!({ "keyring_file": "/none" }), "/none: cannot be read"),
        (json!({ "rpc_addr": ":7373" }), "set rpc_auth"),
        (json!({ "event_handlers": ["A=1 ./script"] }), "Put *= before"),
        (json!([ENCRYPT_KEY]), "serf.json:1: expected a JSON object"),
    ] {
        sandbox.write_with_mode("serf.json", &config.to_string(), 0o600);
        let api = sandbox.path("api");
        let ended = run(&[
            "agent",
            "--config",
            &settings,
            "--bind",
            &sandbox.address(1),
            "--api",
            api.to_str().unwrap(),
        ]);
        assert!(
            ended.code == Some(2) && ended.stderr.contains(expected),
            "{config}: {ended:?}"
        );
        // No error message may reveal the key.
        assert!(!ended.stderr.contains("AAECAwQF"), "{ended:?}");
    }
}

#[test]
fn a_new_member_handles_old_events_only_on_request() {
    let sandbox = Sandbox::new(181);
    let n1 = start_serf_agent(&sandbox, 1, &json!({}), &[]);
    n1.run_ok(&["event", "deploy", "old"]);

    // The handler of each agent appends to a file that is named after its setting: `true` or `false`.
    let config =
        |replay: bool| json!({ "replay_on_join": replay, "event_handlers": [format!("user=cat >> {replay}")] });
    let n2 = start_serf_agent(&sandbox, 2, &config(false), &[]);
    let _n3 = start_serf_agent(&sandbox, 3, &config(true), &[]);

    n2.wait_for_log("handlers skip the event");
    wait_for_text(&sandbox.path("true"), "old\n");

    n1.run_ok(&["event", "deploy", "new"]);
    wait_for_text(&sandbox.path("false"), "new\n");
    assert_eq!(fs::read_to_string(sandbox.path("false")).unwrap(), "new\n");
}
