//! Tests `hearsay-node` with an application beside it. The application is a shell script here, and the test calls the
//! agent's API in its place.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use hearsay_testing::http::Request;
use hearsay_testing::until;

use crate::played::Agent;

/// Starts an agent in `folder`, with `script` as its application. The agent's standard error goes to the file `log`
/// there. `number` is the last byte of its address.
fn start_agent(number: u8, folder: &Path, script: &str) -> Agent {
    // The process id keeps simultaneous runs of these tests apart.
    let ip = Ipv4Addr::new(127, 84, (std::process::id() % 251) as u8, number);
    // The agent has no seed to join, hence the `None`.
    Agent::start(SocketAddr::from((ip, 7400)), None, |command| {
        command
            .env("HEARSAY_LOG", "info")
            .env("TMPDIR", folder)
            .current_dir(folder);
        command
            .stderr(File::create(folder.join("log")).unwrap())
            .args(["--", "sh", "-c", script]);
    })
}

/// Returns the contents of a file, or an empty string if it cannot be read.
fn read_or_empty(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[test]
fn an_application_makes_notes_and_decides_about_the_faults_of_its_node() {
    let folder = tempfile::tempdir().unwrap();
    let _agent = start_agent(1, folder.path(), "echo $HEARSAY_API > place; sleep 60");
    until("the application starts", || {
        read_or_empty(&folder.path().join("place")).ends_with('\n')
    });
    let socket = read_or_empty(&folder.path().join("place"));

    let call = |method, path, body: &str| {
        Request::new(method, path)
            .body(body)
            .send(UnixStream::connect(socket.trim()).unwrap())
    };
    let log = || read_or_empty(&folder.path().join("log"));

    assert!(call("GET", "/api/self", "").body.contains(r#""alive":1"#));
    assert_eq!(call("POST", "/api/notes", r#"{"text": "ready"}"#).status, 204);

    assert_eq!(
        call(
            "POST",
            "/api/faults",
            r#"{"loss": 0.3, "delay": "20ms", "duration": "50ms"}"#
        )
        .status,
        204
    );
    until("both faults end", || log().matches("a fault ended").count() == 2);

    assert_eq!(call("POST", "/api/faults", r#"{"loss": 1}"#).status, 204);
    std::thread::sleep(Duration::from_millis(200));
    assert_eq!(log().matches("a fault ended").count(), 2, "this one has no end");
    assert_eq!(call("DELETE", "/api/faults", "").status, 204);
    until("it ends", || log().matches("a fault ended").count() == 3);
    assert!(log().contains("ready"), "{}", log());

    for (path, body, status, expected) in [
        ("/api/notes", r#"{"txt": "x"}"#.to_owned(), 400, "unknown field"),
        (
            "/api/notes",
            format!(r#"{{"text": "{}"}}"#, "x".repeat(257)),
            413,
            "257 bytes",
        ),
        ("/api/faults", "{}".to_owned(), 400, "name a loss or a delay"),
        (
            "/api/faults",
            r#"{"loss": 1.4}"#.to_owned(),
            400,
            "1.4 is not a probability",
        ),
        ("/api/faults", r#"{"delay": "soon"}"#.to_owned(), 400, "is not a time"),
    ] {
        let response = call("POST", path, &body);
        assert_eq!(
            (response.status, response.header("content-type")),
            (status, Some("application/problem+json"))
        );
        assert!(response.body.contains(expected), "{path}: {response:?}");
    }
}

#[test]
fn an_application_with_all_its_processes_ends_with_a_killed_agent() {
    let folder = tempfile::tempdir().unwrap();
    let pids = folder.path().join("pids");
    let agent = start_agent(2, folder.path(), "sleep 1000 & echo $$ $! > pids; wait");
    until("the application starts", || read_or_empty(&pids).ends_with('\n'));

    let pids = read_or_empty(&pids);
    let is_alive = |pid| !read_or_empty(&Path::new("/proc").join(pid).join("cmdline")).is_empty();
    assert!(pids.split_whitespace().all(is_alive));

    // Dropping the agent kills only the agent's own process.
    drop(agent);
    until("its processes are gone", || !pids.split_whitespace().any(is_alive));

    let file_count = || fs::read_dir(folder.path()).unwrap().count();
    assert_eq!(file_count(), 2, "the files log and pids: the socket is removed");
}

#[test]
fn a_node_ends_with_the_reason_if_its_application_fails_and_goes_on_if_that_has_finished() {
    let folder = tempfile::tempdir().unwrap();
    let log = || read_or_empty(&folder.path().join("log"));
    let mut agent = start_agent(3, folder.path(), "echo no such file >&2; exit 7");
    assert_eq!(agent.0.wait().unwrap().code(), Some(1));
    assert!(
        log().contains("no such file") && log().contains("\"sh\": it ended early with exit status: 7"),
        "{}",
        log()
    );

    let mut agent = start_agent(3, folder.path(), "exit 0");
    until("the application ends", || log().contains("ended"));
    assert_eq!(agent.0.try_wait().unwrap(), None);
    drop(agent);

    let mut agent = Agent::start("127.84.0.4:7400".parse().unwrap(), None, |command| {
        command
            .stderr(File::create(folder.path().join("log")).unwrap())
            .args(["--", "no-such-program"]);
    });
    assert_eq!(agent.0.wait().unwrap().code(), Some(1));
    assert!(
        log().contains("\"no-such-program\": it cannot be started") && log().contains("PATH"),
        "{}",
        log()
    );
}
