//! Tests the command line with the login files and job files of release 0.1.1 (commit 5318529), and with a server that
//! is too old for a request.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use hearsay_testing::until;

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

#[test]
fn a_server_that_lacks_a_route_is_to_be_upgraded() {
    let sandbox = Sandbox::new(0);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let login = sandbox.write(
        "login",
        &format!(
            "server = '{}'\naccount = 'a'\ntoken = 't'",
            listener.local_addr().unwrap()
        ),
    );

    // This mock responds to each request as to an unknown route.
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut head = BufReader::new(&stream).lines().map(Result::unwrap);
            head.find(String::is_empty);
            let body = r#"{"title":"no such route","detail":"GET /api/openapi.json lists them"}"#;
            write!(stream, "HTTP/1.1 404 Not Found\r\nconnection: close\r\n\r\n{body}").unwrap();
        }
    });

    let mut command = hearsay(&["schedule", "ls"]);
    let ended: CommandOutput = command.env("HEARSAY_LOGIN", &login).output().unwrap().into();
    assert!(
        ended.code == Some(1) && ended.stderr.contains("runs an older release: upgrade it"),
        "{ended:?}"
    );
}
