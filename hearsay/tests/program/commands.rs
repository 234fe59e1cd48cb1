//! Tests the commands that talk to a local gossip agent, such as `members`, `event` and `watch`, against real agent
//! processes.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::net::UnixListener;
use std::process::Stdio;

use hearsay_testing::until;

use crate::support::{Agent, CommandOutput, Sandbox, run};

/// Splits output into lines, and removes the timestamp at the start of each.
fn without_time(lines: &str) -> Vec<&str> {
    lines.lines().map(|line| line.split_once("  ").unwrap().1).collect()
}

/// Asserts that a command fails with exit code 1, one line of error and no other output. Returns the error.
fn run_refused(agent: &Agent, arguments: &[&str]) -> String {
    let CommandOutput { code, stdout: out, stderr: error } = agent.run(arguments);
    assert_eq!((code, out.as_str()), (Some(1), ""), "{arguments:?}: {error}");
    assert_eq!(error.lines().count(), 1, "{error}");
    error
}

#[test]
fn all_members_see_an_event() {
    let sandbox = Sandbox::new(60);
    let agents = sandbox.start_three_agents();

    let table = "NAME  ADDRESS          STATE  TAGS\n\
                 n1    127.0.60.1:7400  alive\n\
                 n2    127.0.60.2:7400  alive\n\
                 n3    127.0.60.3:7400  alive\n";
    assert_eq!(agents[0].run_ok(&["members"]), table);
    let versions = agents[0].run_ok(&["members", "--versions", "--state", "alive"]);
    assert_eq!(
        versions
            .matches(concat!("alive  ", env!("CARGO_PKG_VERSION"), "\n"))
            .count(),
        3,
        "{versions}"
    );

    assert_eq!(agents[0].run_ok(&["event", "deploy", "v2"]), "");
    for agent in &agents {
        let line = agent.run_ok(&["watch", "--after", "0", "--count", "1", "event"]);
        assert_eq!(without_time(&line), ["n1  event  deploy v2"]);
    }

    let json = agents[1].run_ok(&["watch", "--json", "--after", "0", "--count", "1", "event:deploy"]);
    assert!(
        json.contains(r#""who":"n1","what":"event","name":"deploy","payload":"v2""#),
        "{json}"
    );
    let json = agents[1].run_ok(&["members", "--json"]);
    assert_eq!(json.lines().count(), 3);
    assert!(
        json.starts_with(r#"{"name":"n1","address":"127.0.60.1:7400","state":"alive""#),
        "{json}"
    );
}

#[test]
fn payloads_are_bytes_and_messages_reach_one_member() {
    let sandbox = Sandbox::new(61);
    let [n1, n2, _n3] = sandbox.start_three_agents();

    let bytes = b"\xff\x00\n\x1b";
    let mut event = n1
        .command(&["event", "raw", "-"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    event.stdin.take().unwrap().write_all(bytes).unwrap();
    assert!(event.wait().unwrap().success());
    let line = n2.run_ok(&["watch", "--after", "0", "--count", "1", "event"]);
    assert_eq!(without_time(&line), ["n1  event  raw \u{fffd}\\u{0}\\n\\u{1b}"]);

    assert_eq!(n1.run_ok(&["send", "n2", "hello"]), "");
    let line = n2.run_ok(&["watch", "--after", "0", "--count", "1", "message"]);
    assert_eq!(without_time(&line), ["n1  message  hello"]);

    assert!(run_refused(&n1, &["send", "n9", "hello"]).contains("there is no member n9"));
    assert!(run_refused(&n1, &["event", "long", &"x".repeat(5000)]).contains("5000"));
}

#[test]
fn tags_change_and_vanish() {
    let sandbox = Sandbox::new(62);
    let [n1, n2, _n3] = sandbox.start_three_agents();

    assert_eq!(n1.run_ok(&["tags"]), "");
    assert_eq!(n1.run_ok(&["tags", "rack=9", "zone=b"]), "rack=9\nzone=b\n");
    until("the tags at n2", || {
        n2.run_ok(&["members"])
            .contains("n1    127.0.62.1:7400  alive  rack=9,zone=b\n")
    });

    assert_eq!(n1.run_ok(&["tags", "zone="]), "rack=9\n");
    assert_eq!(n1.run_ok(&["reload"]), "", "a reload leaves them");
    assert_eq!(n1.run_ok(&["tags"]), "rack=9\n");
    assert_eq!(n1.run(&["tags", "rack"]).code, Some(2));

    let info = n1.run_ok(&["info"]);
    assert!(
        info.contains("name  n1\n") && info.contains("address  127.0.62.1:7400\n"),
        "{info}"
    );
    assert!(
        n1.run_ok(&["counters"])
            .lines()
            .any(|line| line.starts_with("datagrams_sent  "))
    );
}

#[test]
fn members_join_leave_and_are_removed() {
    let sandbox = Sandbox::new(63);
    let [n1, mut n2, mut n3] = sandbox.start_three_agents();

    let mut n4 = sandbox.start_agent(4, &["--join", ""]);
    n4.run_ok(&["members", "--wait", "1"]);
    assert_eq!(n4.run_ok(&["join", &sandbox.address(2)]), "");
    n1.run_ok(&["members", "--wait", "4"]);
    assert!(run_refused(&n4, &["join", "127.0.63.99"]).contains("no seed has answered"));

    assert_eq!(n4.run_ok(&["leave"]), "");
    assert_eq!(n4.process.wait_for_exit(), Some(0));
    assert_eq!(n2.run_ok(&["leave"]), "");
    assert_eq!(n2.process.wait_for_exit(), Some(0));

    assert!(run_refused(&n1, &["remove", "n3"]).contains("dead"));
    n3.process.0.kill().unwrap();
    until("the death of n3", || {
        n1.run_ok(&["members", "--state", "dead"]).contains("n3")
    });
    assert_eq!(n1.run_ok(&["remove", "n3"]), "");

    let left = n1.run_ok(&["members", "--state", "left"]);
    assert!(["n2", "n3", "n4"].iter().all(|name| left.contains(name)), "{left}");
}

#[test]
fn a_join_names_the_seeds_that_it_did_not_reach() {
    let sandbox = Sandbox::new(182);
    let [n1, n2] = [1, 2].map(|number| sandbox.start_agent(number, &["--join", ""]));
    n1.run_ok(&["members", "--wait", "1"]);
    n2.run_ok(&["members", "--wait", "1"]);

    let ended = n2.run(&["join", &sandbox.address(1), &sandbox.address(2), &sandbox.address(9)]);
    assert_eq!((ended.code, ended.stderr.lines().count()), (Some(0), 1), "{ended:?}");
    assert!(
        ended
            .stderr
            .contains(&format!("not through all seeds: no answer from {}", sandbox.address(9))),
        "{ended:?}"
    );

    assert_eq!(n2.run_ok(&["join", &sandbox.address(1), &sandbox.address(2)]), "");
}

#[test]
fn members_waits_for_late_names_but_not_for_ever() {
    let address = "127.0.0.1:7400";
    for (responses_without_name, expected) in [(3, "n1"), (usize::MAX, address)] {
        let sandbox = Sandbox::new(0);
        let api = sandbox.path("api.sock");
        let listener = UnixListener::bind(&api).unwrap();

        // This mock agent shows the member's address in place of its name in the first responses.
        std::thread::spawn(move || {
            for (index, stream) in listener.incoming().enumerate() {
                let mut stream = stream.unwrap();
                // Read the request up to the empty line that ends its head.
                BufReader::new(&stream)
                    .lines()
                    .map(Result::unwrap)
                    .find(String::is_empty);
                let name = if index < responses_without_name { address } else { "n1" };
                let body = format!(r#"[{{"name":"{name}","address":"{address}","state":"alive","tags":{{}}}}]"#);
                write!(
                    stream,
                    "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                )
                .unwrap();
            }
        });

        let ended = run(&["members", "--api", api.to_str().unwrap(), "--wait", "1"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert!(ended.stdout.lines().nth(1).unwrap().starts_with(expected), "{ended:?}");
    }
}

#[test]
fn without_an_agent_a_command_says_how_to_start_one() {
    let sandbox = Sandbox::new(64);
    for arguments in [
        &["members"][..],
        &["event", "x"],
        &["watch"],
        &["on", "--wait=0s", "event", "--", "true"],
        &["leave"],
    ] {
        let ended = run(&[&["--api", "/none"], arguments].concat());
        let expected =
            "hearsay: no agent answers at /none: start one with \"hearsay agent\", or name its socket with --api\n";
        assert_eq!(
            (ended.code, ended.stderr.as_str()),
            (Some(3), expected),
            "{arguments:?}"
        );
    }

    let n1 = sandbox.start_agent(1, &[]);
    n1.run_ok(&["members", "--wait", "1"]);
    let api = n1.api.to_str().unwrap();
    let second = run(&["agent", "--bind", &sandbox.address(2), "--api", api]);
    assert_eq!(second.code, Some(1), "{second:?}");
    assert!(second.stderr.contains(api), "{second:?}");
    n1.run_ok(&["members"]);
}

#[test]
fn output_that_nobody_takes() {
    let sandbox = Sandbox::new(65);
    let n1 = sandbox.start_agent(1, &[]);
    n1.run_ok(&["members", "--wait", "1"]);

    let full = n1
        .command(&["members"])
        .stdout(File::options().write(true).open("/dev/full").unwrap())
        .output()
        .unwrap();
    let full = CommandOutput::from(full);
    assert_eq!(
        (full.code, full.stderr.as_str()),
        (
            Some(1),
            "hearsay: cannot write to standard output: No space left on device (os error 28)\n"
        )
    );

    let mut watch = n1
        .command(&["watch", "event"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut reader = BufReader::new(watch.stdout.take().unwrap());
    let mut line = String::new();

    std::thread::scope(|scope| {
        let events = scope.spawn(|| {
            // `watch` may miss the first events, so they are sent until it notices the closed pipe and exits.
            until("the first line", || {
                n1.run_ok(&["event", "tick"]);
                watch.try_wait().unwrap().is_some()
            });
        });
        reader.read_line(&mut line).unwrap();
        drop(reader);
        events.join().unwrap();
    });

    assert!(line.ends_with("  n1  event  tick\n"));
    let mut error = String::new();
    watch.stderr.take().unwrap().read_to_string(&mut error).unwrap();
    assert_eq!((watch.wait().unwrap().code(), error.as_str()), (Some(0), ""));
}

#[test]
fn browsers_and_clients_of_serf_reach_an_agent_that_wants_them() {
    let sandbox = Sandbox::new(66);
    let n1 = sandbox.start_agent(
        1,
        &[
            "--http",
            "127.0.66.1:7402",
            "--token",
            "secret",
            "--serf-rpc",
            "127.0.66.1:7373",
        ],
    );
    n1.run_ok(&["members", "--wait", "1"]);
    assert_eq!(n1.run_ok(&["page"]), "http://127.0.66.1:7402/#secret\n");
    until("Serf's port", || TcpStream::connect("127.0.66.1:7373").is_ok());

    let n2 = sandbox.start_agent(2, &[]);
    n2.run_ok(&["members", "--wait", "1"]);
    assert_eq!(
        run_refused(&n2, &["page"]),
        "hearsay: the agent has no page: start it with --http 127.0.0.1:7402\n"
    );

    let n3_socket = sandbox.path("n3.sock");
    let public_rpc_flags = [
        "agent",
        "--bind",
        "127.0.66.3",
        "--serf-rpc",
        "0.0.0.0:7373",
        "--log",
        "error",
        "--api",
    ];
    let ended = run(&[&public_rpc_flags[..], &[n3_socket.to_str().unwrap()]].concat());
    assert!(
        ended.code == Some(2) && ended.stderr.starts_with("hearsay: serf_rpc: other machines reach"),
        "{ended:?}"
    );
}

#[test]
fn keys_and_completions_need_no_agent() {
    let key = run(&["keygen", "2"]).stdout;
    // The line is the key's id, a space and 64 digits.
    assert!(key.starts_with("2 ") && key.trim_end().len() == 66, "{key}");
    assert_ne!(key, run(&["keygen", "2"]).stdout);
    assert_eq!(run(&["keygen", "256"]).code, Some(2));
    assert!(run(&["completions", "bash"]).stdout.contains("complete -F"));
}
