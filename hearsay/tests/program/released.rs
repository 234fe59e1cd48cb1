//! Tests the command line with the login files, job files and server of release 0.1.1 (commit 5318529).
//!
//! `Demo::up("6")` starts a server and the hosts h1 to h6 as local processes. A `Sandbox` is a temporary folder, and
//! its number selects the loopback addresses 127.0.N.x.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use test_support::until;

use crate::jobs::Demo;
use crate::support::{CommandOutput, Process, RELEASED_HOST_FOLDER, Sandbox, hearsay};

/// Runs a command with a stored login, and accepts its connection at the address in that login.
fn accept_connection(name: &str) -> (Process, TcpStream, toml::Table) {
    let file = format!("{RELEASED_HOST_FOLDER}/{name}");
    let login: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
    let listener = TcpListener::bind(login["server"].as_str().unwrap()).unwrap();
    listener.set_nonblocking(true).unwrap();

    let process = Process(
        hearsay(&["host", "ls"])
            .env("HEARSAY_LOGIN", file)
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );

    let mut accepted = None;
    until("a connection", || {
        accepted = listener.accept().ok();
        accepted.is_some()
    });
    (process, accepted.unwrap().0, login)
}

#[test]
fn the_logins_of_5318529_are_used() {
    let (_process, stream, login) = accept_connection("login.toml");
    let bearer = format!(": Bearer {}", login["token"].as_str().unwrap());
    let mut head = BufReader::new(stream)
        .lines()
        .map(Result::unwrap)
        .take_while(|line| !line.is_empty());
    assert!(head.any(|line| line.ends_with(&bearer)));

    let (_process, mut stream, _) = accept_connection("login-https.toml");
    let mut record = [0; 2];
    stream.read_exact(&mut record).unwrap();
    assert_eq!(record, [0x16, 3], "a TLS handshake");
}

#[test]
fn the_job_files_of_5318529_are_accepted() {
    let demo = Demo::up("6");
    demo.run_ok(&["host", "label", "h1", "role=front"]);
    demo.run_ok(&["host", "label", "h2", "role=database"]);

    for (name, expected) in [
        ("backup", "1 exec h2"),
        ("configure", "1 file h1 2 exec h1"),
        ("primes", "1 exec h1 h2 h3 h4 h5 h6"),
        ("reboot", "1 reboot h1 h2 h3 h4 h5 h6 2 exec h1 h2 h3 h4 h5 h6"),
        ("restart", "1 exec h1"),
    ] {
        let plan = demo.run_ok(&[
            "job",
            "submit",
            "--dry-run",
            &format!("{RELEASED_HOST_FOLDER}/jobs/{name}.toml"),
        ]);
        assert_eq!(
            plan.split_whitespace().collect::<Vec<_>>().join(" "),
            expected,
            "{name}"
        );
    }
}

/// `.ci/mixed-versions` tries the same with the real server.
#[test]
fn nothing_is_submitted_to_a_server_whose_jobs_cannot_be_followed() {
    let sandbox = Sandbox::new(0);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let login = sandbox.write(
        "login",
        &format!(
            "server = '{}'\naccount = 'a'\ntoken = 't'",
            listener.local_addr().unwrap()
        ),
    );

    // This mock reports the first line of each request, and responds as to an unknown route.
    let (sender, requests) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head: Vec<_> = BufReader::new(&stream)
                .lines()
                .map(Result::unwrap)
                .take_while(|line| !line.is_empty())
                .collect();
            sender.send(head[0].clone()).unwrap();
            let body = r#"{"title":"no such route","detail":"GET /api/openapi.json lists them"}"#;
            write!(stream, "HTTP/1.1 404 Not Found\r\nconnection: close\r\n\r\n{body}").unwrap();
        }
    });

    sandbox.write("job.toml", "[[stage]]\non = 'h1'\nexec.command = ['true']");
    for command in [
        "exec --on h1 -- true",
        "put job.toml /a --on h1",
        "get /a . --on h1",
        "job submit job.toml",
        "job retry 1 --follow",
    ] {
        let mut process = hearsay(&command.split(' ').collect::<Vec<_>>());
        let ended: CommandOutput = process
            .env("HEARSAY_LOGIN", &login)
            .current_dir(sandbox.path(""))
            .output()
            .unwrap()
            .into();
        assert_eq!(
            requests.try_iter().find(|request| !request.starts_with("GET ")),
            None,
            "{command}"
        );
        assert!(
            ended.code == Some(1) && ended.stderr.contains("Nothing was started"),
            "{command}: {ended:?}"
        );
    }
}
