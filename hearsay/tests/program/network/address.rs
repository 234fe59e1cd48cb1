//! Tests the addresses of the control server: which address it advertises to hosts, when its API is encrypted, and how
//! hosts follow it to a new address.

use std::fs;
use std::io::Write as _;
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::Duration;

use hearsay_control::session::token::JoinToken;
use hearsay_testing::http::Request;
use hearsay_testing::{until, within};
use serde_json::Value;

use super::ServerSite;
use crate::support::{Process, Signal, hearsay, wait_for_text};

impl ServerSite {
    /// Runs `host add`, and returns the join token with which a machine can enrol at the server.
    fn join_token(&self) -> JoinToken {
        let answer: Value = serde_json::from_str(&self.run_ok("login", &["--json", "host", "add"])).unwrap();
        answer["token"].as_str().unwrap().parse().unwrap()
    }

    /// Waits until the only host has a session with the server, and is alive in the server's gossip network.
    fn wait_for_host(&self) {
        until("the host", || {
            let host: Value =
                serde_json::from_str(&self.run_ok("login", &["--json", "host", "ls"])).unwrap_or_default();
            host["connected"] == true && host["alive"] == true
        });
    }
}

#[test]
fn a_server_moves_and_its_host_is_not_enrolled_again() {
    let site = ServerSite::new(191);
    let http = site.sandbox.address(200);
    let old_address = site.sandbox.address(201);
    let mut server = site.start_server(&["--http", &http, "--listen", &old_address]);
    site.wait_for_log("which only this machine can reach", 1);
    site.run_ok("login", &["login", &http]);

    let token = site.join_token().to_string();
    let data = site.path("host");
    let mut agent = site
        .sandbox
        .start_agent(1, &["--data", &data, "--join", "", "--server", &token]);
    site.wait_for_host();
    let enrolment = site.read("host/server");

    // The server first moves to another address and port, and the agent gets the changed token as a flag.
    agent.process.terminate();
    server.terminate();
    let new_address = "127.0.191.202:7411";
    let mut server = site.start_server(&["--http", &http, "--listen", new_address]);
    let mut agent = site.sandbox.start_agent(
        1,
        &[
            "--data",
            &data,
            "--join",
            "",
            "--server",
            &token.replace(&old_address, new_address),
        ],
    );
    site.wait_for_host();
    assert!(
        site.run_ok("login", &["exec", "--on", "n1", "--", "echo", "moved"])
            .contains("n1  moved")
    );

    // The server then advertises a name, and the agent gets the changed token on standard input.
    agent.process.terminate();
    server.terminate();
    let _server = site.start_server(&[
        "--http",
        &http,
        "--listen",
        "127.0.0.1:7191",
        "--advertise",
        "localhost",
    ]);
    assert_eq!(site.join_token().server, "localhost:7191");

    let mut command = hearsay(&[
        "agent",
        "--name",
        "n1",
        "--bind",
        &site.sandbox.address(1),
        "--server",
        "-",
    ]);
    command
        .args(["--data", &data, "--api", &site.path("n1.sock")])
        .stdin(Stdio::piped())
        .stderr(Stdio::null());
    let mut agent = Process(command.spawn().unwrap());
    writeln!(
        agent.0.stdin.take().unwrap(),
        "{}",
        token.replace(&old_address, "localhost:7191")
    )
    .unwrap();

    site.wait_for_host();
    assert_eq!(site.read("host/server"), enrolment);
}

#[test]
fn tokens_and_gossip_have_the_advertised_address() {
    let site = ServerSite::new(192);
    let http = site.sandbox.address(200);
    let listen = site.sandbox.address(201);
    let mut server = site.start_server(&["--http", &http, "--listen", &listen, "--advertise", "127.0.192.9:17481"]);
    site.run_ok("login", &["login", &http]);

    let token = site.join_token();
    assert_eq!(
        (token.server.as_str(), token.gossip_port),
        ("127.0.192.9:17481", Some(17481))
    );
    site.wait_for_log("started address=127.0.192.9:17481", 1);
    assert!(!site.read("log").contains("only this machine"));

    // SIGHUP must not stop the server, even if it has no certificate to reload.
    server.signal(Signal::HUP);
    site.wait_for_log("there is no --certificate to reload", 1);
    server.terminate();

    let flags = [
        "server",
        "--data",
        &site.path("server"),
        "--http",
        &http,
        "--listen",
        &listen,
        "--advertise",
    ];
    site.assert_exit(
        "login",
        &[&flags[..], &["https://h1"]].concat(),
        1,
        "cannot advertise \"https://h1\": ",
    );
    site.assert_exit("login", &[&flags[..], &["::1"]].concat(), 1, "advertise: ::1 is IPv6");
}

#[test]
fn the_api_is_plain_for_other_machines_only_on_request() {
    let site = ServerSite::new(193);
    let _server = site.start_server(&["--http", "0.0.0.0:0", "--listen", "127.0.0.1:0", "--plain-http"]);
    site.wait_for_log("is not encrypted: let only the proxy reach it", 1);

    let log = site.read("log");
    let port = log
        .split("api=http://0.0.0.0:")
        .nth(1)
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    site.run_ok("login", &["login", &format!("http://127.0.0.1:{port}")]);
    site.assert_exit(
        "other",
        &["login", &format!("https://127.0.0.1:{port}")],
        1,
        "it does not speak HTTPS",
    );

    let flags = [
        "server",
        "--data",
        &site.path("other"),
        "--plain-http",
        "--certificate=a",
        "--certificate-key=b",
    ];
    site.assert_exit("login", &flags, 1, "exclude each other");
}

#[test]
fn an_agent_dials_again_if_the_other_side_is_silent() {
    let site = ServerSite::new(194);
    // The listeners stand in for servers that accept a connection and never answer.
    let addresses = [201, 202].map(|number| site.sandbox.address(number));
    let listeners = addresses.each_ref().map(|address| TcpListener::bind(address).unwrap());

    let certificate = rcgen::generate_simple_self_signed(["hearsay".to_owned()])
        .unwrap()
        .cert
        .der()
        .to_vec();
    let [new_token, enrolled_token] = addresses.map(|server| {
        JoinToken {
            server,
            secret: vec![7; 16],
            certificate: certificate.clone(),
            gossip_port: None,
        }
        .to_string()
    });

    // This stored enrolment makes the second agent start as a host that has already enrolled.
    fs::create_dir(site.path("enrolled")).unwrap();
    site.sandbox.write("enrolled/keyring", "");
    site.sandbox.write(
        "enrolled/server",
        &serde_json::json!({ "token": enrolled_token, "key": "0f" }).to_string(),
    );
    let agents = [(1, "new", new_token), (2, "enrolled", enrolled_token)].map(|(number, data, token)| {
        site.sandbox
            .start_agent(number, &["--data", &site.path(data), "--server", &token])
    });

    for (listener, agent) in listeners.iter().zip(&agents) {
        listener.set_nonblocking(true).unwrap();
        let mut connections = Vec::new();
        let count = || {
            // The connections are kept open, so that the agent sees silence rather than a closed connection.
            connections.extend(listener.accept());
            connections.len()
        };

        within(Duration::from_secs(60), "a second connection", count, |&count| {
            count == 2
        });
        wait_for_text(&agent.log, "no answer within 15 s");
    }
}

#[test]
fn the_event_stream_of_an_agent_asks_proxies_not_to_buffer() {
    let site = ServerSite::new(197);
    let agent = site.sandbox.start_agent(1, &[]);
    agent.wait_for_log("serving");

    let request = Request::new("GET", "/api/events").headers(&["Accept: text/event-stream"]);
    let (response, _) = request.open(UnixStream::connect(&agent.api).unwrap());
    assert_eq!(response.header("x-accel-buffering"), Some("no"), "{response:?}");
}
