//! Tests the program's integrations with mocks: the drop folder, Redis and Kafka as sources of jobs, and the adviser,
//! which asks a language model. `.ci/long integrations` tests them with real servers.

#![cfg(all(feature = "advice", feature = "ftp", feature = "kafka", feature = "redis"))]

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;

use serde_json::json;

use crate::jobs::Demo;
use crate::support::{Sandbox, run, wait_for_text};

/// Starts a demo with one host in the folder of `sandbox`, and passes `flags` to its server.
fn start_demo(sandbox: Sandbox, flags: &[&str]) -> Demo {
    let demo = Demo(sandbox);
    demo.run_ok(&[&["demo", "up", "1", "--"], flags].concat());
    demo
}

#[test]
fn services_that_never_respond_delay_no_job() {
    let sandbox = Sandbox::new(0);
    let silent_listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent_listener.local_addr().unwrap();
    let folder = sandbox.path("drop");
    let kafka = format!("kafka://ci:secret@{address}?sasl=plain");
    let redis = format!("redis://:secret@{address}");
    let flags =
        format!("--kafka {kafka} --kafka-account admin --redis {redis} --redis-account admin --drop-account admin");
    let demo = start_demo(
        sandbox,
        &flags
            .split(' ')
            .chain(["--drop", folder.to_str().unwrap()])
            .collect::<Vec<_>>(),
    );

    assert!(
        demo.run_ok(&["exec", "--on", "all", "--", "echo", "rest"])
            .starts_with("h1  rest\n")
    );

    demo.0.write(
        "drop/in/a.toml",
        "stage = [{ on = 'h1', exec.command = ['echo', 'dropped'] }]",
    );
    demo.0.write("drop/in/a.ready", "");
    wait_for_text(&folder.join("out/a.json"), "\"SUCCESSFUL\"");
    assert_eq!(fs::read_to_string(folder.join("out/a.h1.log")).unwrap(), "dropped\n");

    drop(silent_listener);
    let log = demo.0.path("demo/server.log");
    wait_for_text(&log, &format!("cannot use Kafka at {address}"));
    wait_for_text(&log, &format!("cannot read hearsay:tasks in Redis at {address}"));
    assert!(!fs::read_to_string(log).unwrap().contains("secret"));
}

/// With `--via`, a command follows a job through Kafka.
#[test]
fn via_needs_no_login_and_tells_what_is_wrong() {
    let broker = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("kafka://ci:secret@{}?sasl=plain", broker.local_addr().unwrap());
    std::thread::spawn(move || broker.incoming().for_each(drop));

    for (arguments, code, error) in [
        (
            &["exec", "--via", &url, "--on", "all", "--", "true"][..],
            3,
            "cannot use Kafka at 127.0.0.1:",
        ),
        (&["job", "log", "7", "--via", &url], 3, "cannot use Kafka at 127.0.0.1:"),
        (
            &["job", "log", "7", "--via", "http://ci:secret@b1"],
            2,
            "must begin with kafka://",
        ),
        (
            &["exec", "--via", &url, "--dry-run", "--on", "all", "--", "true"],
            2,
            "cannot be used with",
        ),
    ] {
        let ended = run(arguments);
        assert!(
            ended.code == Some(code) && ended.stderr.contains(error) && !ended.stderr.contains("secret"),
            "{ended:?}"
        );
    }
}

/// Plays the language model for one chat completion request, and proposes a job on `host`.
fn serve_chat_completion(listener: &TcpListener, host: &str) {
    let mut stream = BufReader::new(listener.accept().unwrap().0);
    let head: Vec<String> = (&mut stream)
        .lines()
        .map(Result::unwrap)
        .take_while(|line| !line.is_empty())
        .collect();
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())
        .unwrap();
    stream.read_exact(&mut vec![0; length]).unwrap();

    let job = json!({ "exclusive": null, "stage": [{ "on": host, "exec": { "command": ["echo", "advised"] } }] });
    let content = json!({ "answer": "Look.\nThen act.", "job": job }).to_string();
    let body = json!({ "choices": [{ "message": { "content": content } }] }).to_string();
    write!(
        stream.get_mut(),
        "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
}

#[test]
fn a_proposed_job_is_saved_and_starts_only_when_it_is_submitted() {
    let model = TcpListener::bind("127.0.0.1:0").unwrap();
    let demo = start_demo(
        Sandbox::new(0),
        &[
            "--llm",
            &format!("http://{}/v1", model.local_addr().unwrap()),
            "--llm-model",
            "m",
        ],
    );
    assert!(
        demo.run_ok(&["ask", "why?", "--dry-run"])
            .contains("\n- h1 in cluster demo\n\nQuestion: why?\n")
    );

    std::thread::spawn(move || ["h1", "h9"].map(|host| serve_chat_completion(&model, host)));
    let file = demo.0.path("job.toml").display().to_string();
    let asked = demo.run(&["ask", "why?", "--save", &file]);
    assert!(
        asked.code == Some(0) && asked.stdout.starts_with("Look.\nThen act.\n\nProposed job"),
        "{asked:?}"
    );

    // `--save` refuses to overwrite the file.
    assert_eq!(demo.run(&["ask", "why?", "--save", &file]).code, Some(2));
    assert_eq!(
        demo.run_ok(&["job", "submit", &file]),
        "h1  advised\njob 1 SUCCESSFUL: 1 of 1 hosts succeeded\n"
    );

    let advice = demo.run_ok(&["ask", "why?"]);
    assert!(
        advice.contains("\n\nThe proposed job was dropped: it fails a dry run: ") && advice.contains("h9"),
        "{advice}"
    );
}

#[test]
fn the_model_is_told_why_a_service_is_down() {
    // A dry run only prints the prompt, so no model has to listen at this address.
    let demo = start_demo(Sandbox::new(0), &["--llm", "http://127.0.0.1:1/v1", "--llm-model", "m"]);

    fs::create_dir_all(demo.0.path("stack/node")).unwrap();
    demo.0.write(
        "stack/stack.toml",
        "name = 'broken'\nversion = '1'\n[[role]]\nname = 'node'\n",
    );
    demo.0.write("stack/node/run.sh", "exit 3\n");
    demo.0.write("stack/node/check.sh", "false\n");
    demo.run_ok(&["stack", "add", demo.0.path("stack").to_str().unwrap()]);

    assert_eq!(
        demo.run(&[
            "service", "add", "zk", "--stack", "broken", "--on", "h1", "--ready", "1s"
        ])
        .code,
        Some(1)
    );

    let prompt = demo.run_ok(&["ask", "why is zk down?", "--dry-run"]);
    assert!(
        prompt.contains("0 of 1 members healthy\n- zk, node on h1: "),
        "{prompt}"
    );
}
