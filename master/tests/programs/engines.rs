//! Tests how the master chooses its Docker engine from `DOCKER_HOST` or a Docker context, and that it says why it
//! refuses an engine.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;

use super::*;

/// Starts a mock of a rootless Docker engine on a Unix socket in `folder`, and returns its address for `DOCKER_HOST`.
fn start_rootless_engine(folder: &Path) -> String {
    let socket = folder.join("engine.sock");
    let listener = UnixListener::bind(&socket).unwrap();

    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head: Vec<String> = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            let body = match head.first().and_then(|line| line.split(' ').nth(1)) {
                Some("/version") => r#"{"ApiVersion": "1.52", "MinAPIVersion": "1.44"}"#,
                Some("/v1.44/info") => r#"{"SecurityOptions": ["name=seccomp,profile=builtin", "name=rootless"]}"#,
                _ => "[]",
            };
            let _ = write!(stream, "HTTP/1.0 200 OK\r\n\r\n{body}");
        }
    });

    format!("unix://{}", socket.display())
}

#[test]
fn docker_host_is_honoured_or_refused_by_name() {
    let fixture = ExperimentFixture::new("host", PLAN);
    for host in ["tcp://127.0.0.1:1", "ssh://nobody@127.0.0.1:1"] {
        assert_fails_with(
            fixture.master("docker").env("DOCKER_HOST", host),
            &format!("DOCKER_HOST names {host}"),
        );
    }
    // Only the mock can have said that it is rootless, so this refusal shows that the master has used its address.
    assert_fails_with(
        fixture
            .master("docker")
            .env("DOCKER_HOST", start_rootless_engine(fixture.folder.path())),
        "it is rootless",
    );
}

#[test]
fn a_context_is_honoured_or_refused_by_name() {
    if !require(&[need::DOCKER_CLIENT]) {
        return;
    }

    let fixture = ExperimentFixture::new("ctx", PLAN);
    let configure = |command: &mut Command| {
        command
            .env("DOCKER_CONFIG", fixture.folder.path())
            .env_remove("DOCKER_HOST")
            .env_remove("DOCKER_CONTEXT");
    };
    let docker = |arguments: &[&str]| {
        let mut command = Command::new("docker");
        configure(&mut command);
        assert_succeeds(command.arg("context").args(arguments));
    };
    let master = || {
        let mut command = fixture.master("docker");
        configure(&mut command);
        command
    };

    docker(&["create", "far", "--docker", "host=tcp://127.0.0.1:1"]);
    docker(&[
        "create",
        "own",
        "--docker",
        &format!("host={}", start_rootless_engine(fixture.folder.path())),
    ]);
    docker(&["use", "own"]);

    assert_fails_with(&mut master(), "it is rootless");
    assert_fails_with(
        master().env("DOCKER_CONTEXT", "far"),
        "the Docker context \"far\" names tcp://127.0.0.1:1",
    );
    assert_fails_with(master().env("DOCKER_CONTEXT", "gone"), "gone");
}
