//! Tests `hearsay request`, which asks one member and waits for its response, and the handlers that answer requests.
//! The last test covers the state that a new member sees after `--sync`.

use std::fs;
use std::process::Stdio;

use hearsay_testing::until;

use crate::support::{Agent, Process, Sandbox, Signal};

/// Starts a handler that runs `script` for the query `job`, and waits until it responds. The agent must be n2. The
/// script finds the request's payload in `$word`.
fn spawn_job_handler(agent: &Agent, flags: &[&str], script: &str) -> Process {
    let script = format!(r#"read -r word; [ "$word" != ready ] || exit 0; {script}"#);
    let mut command = agent.command(&[&["on", "query:job"], flags, &["--", "sh", "-c", &script]].concat());
    let process = Process(command.stderr(Stdio::null()).spawn().unwrap());
    until("the handler runs", || {
        agent.run(&["request", "n2", "job", "ready", "--timeout", "1s"]).code == Some(0)
    });
    process
}

#[test]
fn a_request_prints_a_long_response_or_fails_with_the_handlers_error() {
    let sandbox = Sandbox::new(231);
    let [n1, n2, _n3] = sandbox.start_three_agents();
    let script = r#"case $word in
        long) seq 100000 ;; huge) seq 1000000 ;; who) echo "$HEARSAY_FROM $HEARSAY_GENERATION" ;;
        *) echo 'disk full' >&2; exit 3 ;; esac"#;
    let _handler = spawn_job_handler(&n2, &[], script);

    let request = |payload| n1.run(&["request", "n2", "job", payload, "--timeout", "50s"]);
    assert!(
        request("long")
            .stdout
            .split('\n')
            .eq((1..=100_000).map(|number| number.to_string()))
    );
    assert_eq!(request("who").stdout, format!("{} 0", sandbox.address(1)));

    for (ended, text) in [
        (
            request("other"),
            "the request failed at n2: handler: ended with exit status: 3; it printed: disk full",
        ),
        (request("huge"), "more than the 1048576 bytes"),
        (
            n1.run(&["request", "n3", "job", "--timeout", "2s"]),
            "not delivered to n3: no handler has taken",
        ),
        (n1.run(&["request", "n9", "job"]), "there is no member n9"),
    ] {
        assert!(
            ended.code == Some(1) && ended.stdout.is_empty() && ended.stderr.contains(text),
            "{ended:?}"
        );
    }
}

#[test]
fn two_handlers_run_each_request_once() {
    let sandbox = Sandbox::new(238);
    let n2 = sandbox.start_agent(2, &[]);
    let runs = sandbox.path("runs");
    // Each handler waits for the other's first request, so both must get one.
    let script = format!(
        "echo $word >>{0}; until [ $(wc -l <{0}) -ge 2 ]; do sleep 0.05; done",
        runs.display()
    );
    let _handlers = [(); 2].map(|()| spawn_job_handler(&n2, &[], &script));

    // The second handler may not follow the agent yet.
    let request = |word| {
        Process(
            n2.command(&["request", "n2", "job", word, "--timeout", "50s"])
                .spawn()
                .unwrap(),
        )
    };
    let _first = request("a");
    until("both run", || {
        n2.run(&["request", "n2", "job", "b", "--timeout", "1s"]).code == Some(0)
    });

    for word in ["c", "d", "e"] {
        assert_eq!(request(word).wait_for_exit(), Some(0));
    }
    let mut words: Vec<_> = fs::read_to_string(runs).unwrap().lines().map(str::to_owned).collect();
    words.retain(|word| word != "b");
    assert_eq!(words, ["a", "c", "d", "e"]);
}

#[test]
fn a_handler_gets_a_long_payload() {
    let sandbox = Sandbox::new(237);
    let [n1, n2, _n3] = sandbox.start_three_agents();
    let _handler = spawn_job_handler(&n2, &[], "wc -c");

    // JSON escapes this character as six bytes, so no request is longer on its way to the handler.
    let payload = sandbox.write("payload", &format!("\n{}\n", "\u{1}".repeat((1 << 20) - 2)));
    let mut command = n1.command(&["request", "n2", "job", "-", "--timeout", "50s"]);
    let counted = command.stdin(fs::File::open(&payload).unwrap()).output().unwrap();
    assert_eq!(
        String::from_utf8_lossy(&counted.stdout).trim(),
        "1048575",
        "{counted:?}"
    );
}

#[test]
fn a_request_may_have_run_if_its_own_agent_dies() {
    let sandbox = Sandbox::new(239);
    let [n1, n2, _n3] = sandbox.start_three_agents();
    let began = sandbox.path("began");
    let _handler = spawn_job_handler(&n2, &[], &format!("touch {began:?}; sleep 5"));

    let mut command = n1.command(&["request", "n2", "job", "work"]);
    let mut request = Process(command.stderr(Stdio::null()).spawn().unwrap());
    until("the handler begins", || began.exists());
    n1.process.signal(Signal::KILL);

    assert_eq!(request.0.wait().unwrap().code(), Some(4));
}

#[test]
fn an_observer_does_not_respond_to_a_request() {
    let sandbox = Sandbox::new(234);
    // An observer is a handler for all events or all queries. It runs beside the handler for the query `load`.
    let [n1, n2] = [(1, "true"), (2, "query=false")].map(|(number, observer)| {
        let rpc = sandbox.address(number).replace(":7400", "");
        let handler = format!("query:load=echo 0.{number}");
        let text = serde_json::json!({ "rpc_addr": rpc, "event_handlers": [observer, handler] }).to_string();
        sandbox.start_agent(
            number,
            &["--serf-config", &sandbox.write(&format!("{number}.json"), &text)],
        )
    });
    n1.run_ok(&["members", "--wait", "2"]);

    for (member, load) in [("n1", "0.1"), ("n2", "0.2")] {
        until("it responds", || {
            n2.run(&["request", member, "load", "--timeout", "5s"]).stdout.trim() == load
        });
    }

    let misspelt = n2.run(&["request", "n1", "laod", "--timeout", "1s"]);
    assert!(
        misspelt.code == Some(4) && misspelt.stderr.contains("did not respond"),
        "{misspelt:?}"
    );
}

#[test]
fn parallel_handlers_run_at_once_and_end_with_their_runner() {
    let sandbox = Sandbox::new(232);
    let [n1, n2, _n3] = sandbox.start_three_agents();
    let started = sandbox.path("started");
    // Each handler waits until as many handlers have started as its payload says. Five requests for "5" therefore
    // finish only if they run in parallel, and requests for "99" never finish.
    let script = format!(
        "echo $$ >>{0}; until [ $(wc -l <{0}) -ge $word ]; do sleep 0.05; done",
        started.display()
    );
    let mut handler = spawn_job_handler(&n2, &["--parallel", "5"], &script);
    let request = |count| {
        Process(
            n1.command(&["request", "n2", "job", count, "--timeout", "50s"])
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        )
    };

    assert_eq!(
        ["5"; 5].map(request).each_mut().map(Process::wait_for_exit),
        [Some(0); 5]
    );

    let _endless = ["99"; 2].map(request);
    let pids = || fs::read_to_string(&started).unwrap();
    until("two more run", || pids().lines().count() == 7);

    handler.terminate();
    let is_running =
        |pid: &str| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    until("all have ended", || !pids().lines().any(is_running));
}

#[test]
fn a_synced_newcomer_has_the_initial_state_and_keeps_it_when_its_owner_leaves() {
    let sandbox = Sandbox::new(233);
    let value = "v".repeat(100_000);
    let settings = format!("state_max = \"128KiB\"\n[initial_state]\nlarge = \"{value}\"\n\"a/b\" = 1.10\n");
    let n1 = sandbox.start_agent(1, &["--config", &sandbox.write("n1.toml", &settings)]);
    n1.run_ok(&["members", "--wait", "1"]);

    let n2 = sandbox.start_agent(2, &["--keep-departed-state", "--initial-state", "pos=7"]);
    n2.run_ok(&["members", "--wait", "1"]);
    assert_eq!(n2.run_ok(&["state", "get", "large", "--member", "n1", "--sync"]), value);

    n1.run_ok(&["state", "set", "a/c", "last"]);
    n1.run_ok(&["leave"]);
    let list = n2.run_ok(&["state", "ls", "a/"]);
    assert_eq!(
        list,
        "MEMBER         KEY  VALUE\nn1 (departed)  a/b  1.10\nn1 (departed)  a/c  last\n"
    );
    assert_eq!(n2.run_ok(&["state", "get", "pos"]), "n2  7\n");
}
