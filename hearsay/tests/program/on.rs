//! Tests `hearsay on`, which runs a command for each event, query or change of membership that an agent sees.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use hearsay_testing::until;

use crate::support::{Agent, CommandOutput, Process, Sandbox, Signal, hearsay, wait_for_text};

/// Starts `hearsay on` for an agent in the background.
fn spawn_handler(agent: &Agent, arguments: &[&str]) -> Process {
    Process(
        agent
            .command(&[&["on"], arguments].concat())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    )
}

/// Sends an event repeatedly until `file` contains `text`. One event would not do, because `hearsay on` may not be
/// watching yet.
fn send_events_until(agent: &Agent, event: &[&str], file: &Path, text: &str) {
    until(&format!("{text:?} in {}", file.display()), || {
        agent.run_ok(&[&["event"], event].concat());
        fs::read_to_string(file).is_ok_and(|contents| contents.contains(text))
    });
}

#[test]
fn a_command_has_the_variables_and_the_input_of_serf() {
    let sandbox = Sandbox::new(70);
    let n1 = sandbox.start_agent(1, &["--tags", "role=web,data-center=x"]);
    n1.run_ok(&["members", "--wait", "1"]);

    let out = sandbox.path("out");
    let script = format!(
        "{{ env | grep ^SERF | sort; cat; }} > {0}.new; mv {0}.new {0}",
        out.display()
    );
    let mut handler = spawn_handler(&n1, &["event:deploy,member", "--", "sh", "-c", &script]);

    send_events_until(&n1, &["deploy", "v2"], &out, "v2\n");
    n1.run_ok(&["event", "other"]);

    let text = fs::read_to_string(&out).unwrap();
    let text: Vec<_> = text
        .lines()
        .filter(|line| !line.starts_with("SERF_USER_LTIME="))
        .collect();
    let common = [
        "SERF_SELF_NAME=n1",
        "SERF_SELF_ROLE=web",
        "SERF_TAG_DATA_CENTER=x",
        "SERF_TAG_ROLE=web",
    ];
    assert_eq!(
        text,
        [&["SERF_EVENT=user"], &common[..], &["SERF_USER_EVENT=deploy", "v2"]].concat()
    );

    let _n2 = sandbox.start_agent(2, &["--tags", "role=db"]);
    wait_for_text(&out, "n2\t127.0.70.2\tdb\trole=db\n");
    assert!(
        fs::read_to_string(&out)
            .unwrap()
            .starts_with("SERF_EVENT=member-join\n")
    );

    handler.terminate();
}

#[test]
fn what_a_command_prints_answers_a_query() {
    let sandbox = Sandbox::new(71);
    let [n1, n2, n3] = sandbox.start_three_agents();
    let mut handlers = [
        spawn_handler(&n2, &["query:load", "--", "echo", "0.3"]),
        spawn_handler(&n3, &["query:load", "--", "false"]),
    ];
    let ask = |to, timeout| {
        let CommandOutput { code, stdout: out, stderr: error } =
            n1.run(&["query", "load", "--to", to, "--timeout", timeout]);
        (code, out, error)
    };

    until("the first answer", || ask("n2", "500ms").0 == Some(0));
    assert_eq!(ask("n2", "5s"), (Some(0), "n2  0.3\n".to_owned(), String::new()));
    let one_of_two = (
        Some(1),
        "n2  0.3\n".to_owned(),
        "hearsay: 1 of 2 members answered, but not n3\n".to_owned(),
    );
    assert_eq!(ask("n2,n3", "1s"), one_of_two);
    assert_eq!(
        ask("n3", "1s"),
        (Some(1), String::new(), "hearsay: 0 of 1 members answered\n".to_owned())
    );
    assert!(ask("n9", "1s").2.contains("there is no member n9"));

    for handler in &mut handlers {
        handler.terminate();
    }
}

#[test]
fn a_command_that_takes_too_long_ends_with_all_that_it_started() {
    let sandbox = Sandbox::new(72);
    let n1 = sandbox.start_agent(1, &[]);
    n1.run_ok(&["members", "--wait", "1"]);

    for (timeout, stop_signal) in [("300ms", None), ("1h", Some(Signal::TERM)), ("1h", Some(Signal::INT))] {
        let pid = sandbox.path(&format!("{stop_signal:?}"));
        let script = format!(
            "sleep 1000 & echo $! > '{0}.new'; mv '{0}.new' '{0}'; wait",
            pid.display()
        );
        let is_gone = || {
            let pid = fs::read_to_string(&pid).unwrap();
            let state = fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
            // A zombie process (state Z) counts as gone.
            state.is_empty() || state.contains(") Z ")
        };

        let mut handler = spawn_handler(&n1, &["event", "--timeout", timeout, "--", "sh", "-c", &script]);
        send_events_until(&n1, &["go"], &pid, "\n");
        if stop_signal.is_none() {
            until("the time limit", is_gone);
        } else {
            assert!(!is_gone());
        }

        // After the time limit, the command may already be running again for a later event, so its end is awaited once
        // more.
        handler.signal(stop_signal.unwrap_or(Signal::TERM));
        assert_eq!(handler.wait_for_exit(), Some(0));
        until("the end of the command", is_gone);
    }
}

#[test]
fn it_goes_on_after_a_restart_of_the_agent() {
    let sandbox = Sandbox::new(73);
    let mut n1 = sandbox.start_agent(1, &[]);
    n1.run_ok(&["members", "--wait", "1"]);

    let out = sandbox.path("out");
    let script = format!("cat >> {}", out.display());
    let mut handler = spawn_handler(&n1, &["event", "--", "sh", "-c", &script]);
    send_events_until(&n1, &["one", "1"], &out, "1\n");

    n1.process.signal(Signal::TERM);
    n1.process.wait_for_exit();
    let n1 = sandbox.start_agent(1, &[]);
    n1.run_ok(&["members", "--wait", "1"]);

    n1.run_ok(&["event", "two", "2"]);
    wait_for_text(&out, "1\n2\n");
    handler.terminate();
}

#[test]
fn a_script_without_an_interpreter_line_responds_as_under_serf() {
    let sandbox = Sandbox::new(175);
    let n1 = sandbox.start_agent(1, &[]);
    let script = sandbox.write(
        "script",
        "[ $SERF_QUERY_NAME = silent ] || { echo \"$1\"; echo error >&2; echo; }\n",
    );
    fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let _child = spawn_handler(&n1, &["query", "--", &script, "$HOME  *"]);

    let ask = |name| n1.run(&["query", name, "--timeout", "1s"]);
    until("a response", || ask("loud").code == Some(0));
    assert_eq!(ask("loud").stdout, "n1  $HOME  *\\nerror\n");
    assert_eq!(ask("silent").stderr, "hearsay: 0 of 1 members answered\n");
}

#[test]
fn it_waits_for_the_agent_and_tells_each_membership_change_once() {
    let sandbox = Sandbox::new(176);
    let out = sandbox.path("out");
    let script = format!("echo $SERF_EVENT $(cut -f1) >> {}", out.display());
    let mut command = hearsay(&[
        "on",
        "--current",
        "member-join,member-leave,member-failed",
        "--",
        "sh",
        "-c",
        &script,
    ]);
    let _child = Process(
        command
            .env("HEARSAY_API", sandbox.path("n2.sock"))
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );

    let [_n1, mut n2, mut n3] = sandbox.start_three_agents();
    let lines = || {
        fs::read_to_string(&out)
            .unwrap_or_default()
            .lines()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    until("three joins", || lines().len() == 3);

    n2.process.terminate();
    n3.process.terminate();
    let _n2 = sandbox.start_agent(2, &[]);
    until("the end of n3", || lines().len() > 3);

    let mut lines = lines();
    assert!(
        ["member-leave n3", "member-failed n3"].contains(&&*lines.pop().unwrap()),
        "{lines:?}"
    );
    lines.sort();
    assert_eq!(lines, ["member-join n1", "member-join n2", "member-join n3"]);
}

#[test]
fn only_handlers_skip_coalesced_events_and_all_see_one_time() {
    let sandbox = Sandbox::new(177);
    let agents = sandbox.start_three_agents();
    let script = format!(
        "echo $SERF_USER_LTIME $(cut -f1) >> {}$SERF_SELF_NAME",
        sandbox.path("").display()
    );
    let _children = agents
        .each_ref()
        .map(|agent| spawn_handler(agent, &["*", "--current", "--", "sh", "-c", &script]));
    let files = ["n1", "n2", "n3"].map(|name| sandbox.path(name));
    files.iter().for_each(|file| wait_for_text(file, "n1\nn2\nn3\n"));

    for version in ["v1", "v2"] {
        agents[0].run_ok(&["event", "--coalesce", "deploy", version]);
    }
    // Handlers get only the newest of the coalesced events, whereas `watch` gets all of them.
    files.iter().for_each(|file| wait_for_text(file, " v2\n"));
    let [a, b, c] = files.map(|file| fs::read_to_string(file).unwrap());
    assert!(a == b && b == c && !a.contains("v1"), "{a}{b}{c}");

    assert!(
        agents[1]
            .run_ok(&["watch", "--after", "0", "--count", "2", "event"])
            .contains("deploy v1")
    );
}

#[test]
fn a_script_without_its_interpreter_is_not_called_missing() {
    use std::os::unix::fs::PermissionsExt as _;

    let sandbox = Sandbox::new(184);
    let n1 = sandbox.start_agent(1, &[]);

    for (name, text, expected) in [
        ("windows", "#!/bin/sh\r\ntrue\r\n", "Windows line endings"),
        (
            "other",
            "#!/no/shell\ntrue\n",
            "its interpreter \"/no/shell\" does not exist",
        ),
    ] {
        let script = sandbox.write(name, text);
        let log = sandbox.path("log");
        fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).unwrap();
        let mut command = n1.command(&["on", "--current", "member-join", "--", &script]);
        let _child = Process(command.stderr(fs::File::create(&log).unwrap()).spawn().unwrap());
        wait_for_text(&log, expected);
    }
}

#[test]
fn a_query_runs_only_at_the_addressed_one_of_two_namesakes() {
    let sandbox = Sandbox::new(74);
    let n1 = sandbox.start_agent(1, &[]);

    let twins = [2, 3].map(|number| {
        let api = sandbox.path(&format!("{number}.sock"));
        let log = sandbox.path(&format!("{number}.log"));
        let mut command = hearsay(&[
            "agent",
            "--name=db",
            "--bind",
            &sandbox.address(number),
            "--join",
            &sandbox.address(1),
        ]);
        command
            .arg(format!("--tags=role=db,twin={number}"))
            .arg("--api")
            .arg(&api)
            .stderr(Stdio::null());
        let agent = Agent {
            process: Process(command.spawn().unwrap()),
            api,
            log,
        };
        // Each handler answers with the query's payload, and appends it to a file.
        let handler = spawn_handler(&agent, &["query", "--", "tee", "-a", agent.log.to_str().unwrap()]);
        (agent, handler)
    });

    for agent in [&n1, &twins[0].0] {
        until("the tags of both", || {
            agent.run(&["members"]).stdout.matches("twin=").count() == 2
        });
    }

    let ask_both = |text| {
        n1.run(&["query", "wipe", text, "--tag", "role=db", "--timeout", "1s"])
            .stdout
            .lines()
            .count()
            == 2
    };
    until("both handlers", || ask_both("both"));

    assert_eq!(
        n1.run_ok(&["query", "wipe", "address", "--to", &sandbox.address(3)]),
        "db  address\n"
    );
    assert_eq!(
        twins[0]
            .0
            .run_ok(&["query", "wipe", "itself", "--to", &sandbox.address(2)]),
        "db  itself\n"
    );
    assert_eq!(n1.run_ok(&["query", "wipe", "tag", "--tag", "twin=2"]), "db  tag\n");

    until("both handlers", || ask_both("both"));
    let runs = twins.map(|(agent, _)| fs::read_to_string(agent.log).unwrap().replace("both\n", ""));
    assert_eq!(runs, ["itself\ntag\n", "address\n"]);
}

#[test]
fn an_option_brings_the_responses_of_5318529() {
    let sandbox = Sandbox::new(75);
    let n1 = sandbox.start_agent(1, &[]);

    let noisy = "echo warning >&2; echo 42";
    // `--stdout-response` restores the responses of release 0.1.1 (commit 5318529). The last case only needs a harmless
    // flag in its place.
    for (name, flag, script, expected) in [
        ("silent", "--stdout-response", "true", ""),
        ("noisy", "--stdout-response", noisy, "42"),
        ("default", "--timeout=1m", noisy, "warning\n42"),
    ] {
        let _handler = spawn_handler(&n1, &[&format!("query:{name}"), flag, "--", "sh", "-c", script]);
        until("a response", || {
            n1.run(&["query", name, "--timeout", "500ms"]).code == Some(0)
        });
        let response: serde_json::Value = serde_json::from_str(&n1.run_ok(&["--json", "query", name])).unwrap();
        assert_eq!(response["payload"], expected);
    }
}
