//! The command line reads the login files and job files of release 5318529.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use crate::jobs::Demo;
use crate::support::{Process, RELEASED_HOST, hearsay, until};

/// Runs a command with a stored login, and accepts its connection at the address in that login.
fn connect(name: &str) -> (Process, TcpStream, toml::Table) {
    let file = format!("{RELEASED_HOST}/{name}");
    let login: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
    let listener = TcpListener::bind(login["server"].as_str().unwrap()).unwrap();
    listener.set_nonblocking(true).unwrap();
    let process = Process(hearsay(&["host", "ls"]).env("HEARSAY_LOGIN", file).stderr(Stdio::null()).spawn().unwrap());
    let mut accepted = None;
    until("a connection", || {
        accepted = listener.accept().ok();
        accepted.is_some()
    });
    (process, accepted.unwrap().0, login)
}

#[test]
fn the_logins_of_5318529_are_used() {
    let (_process, stream, login) = connect("login.toml");
    let bearer = format!(": Bearer {}", login["token"].as_str().unwrap());
    let mut head = BufReader::new(stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty());
    assert!(head.any(|line| line.ends_with(&bearer)));

    let (_process, mut stream, _) = connect("login-https.toml");
    let mut record = [0; 2];
    stream.read_exact(&mut record).unwrap();
    assert_eq!(record, [0x16, 3], "a TLS handshake");
}

#[test]
fn the_job_files_of_5318529_are_accepted() {
    let demo = Demo::up("6");
    demo.print(&["host", "label", "h1", "role=front"]);
    demo.print(&["host", "label", "h2", "role=database"]);
    for (name, expected) in [
        ("backup", "1 exec h2"),
        ("configure", "1 file h1 2 exec h1"),
        ("primes", "1 exec h1 h2 h3 h4 h5 h6"),
        ("reboot", "1 reboot h1 h2 h3 h4 h5 h6 2 exec h1 h2 h3 h4 h5 h6"),
        ("restart", "1 exec h1"),
    ] {
        let plan = demo.print(&["job", "submit", "--dry-run", &format!("{RELEASED_HOST}/jobs/{name}.toml")]);
        assert_eq!(plan.split_whitespace().collect::<Vec<_>>().join(" "), expected, "{name}");
    }
}
