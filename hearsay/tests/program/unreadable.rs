//! Tests that `hearsay login` and `hearsay demo` neither overwrite nor delete a file that they cannot read.

use std::fs::{self, File};

use crate::jobs::Demo;
use crate::support::{CommandOutput, Sandbox, hearsay};

/// Runs `command` with `content` in the file `name`, and asserts that it fails with an error about that file and leaves
/// the file unchanged. The file's former content is restored afterwards.
fn assert_refused(demo: &Demo, name: &str, content: &[u8], command: impl Fn() -> CommandOutput) {
    let file = demo.0.path(name);
    let former = fs::read(&file).unwrap();

    fs::write(&file, content).unwrap();
    let ended = command();
    let kept = fs::read(&file);
    fs::write(&file, former).unwrap();

    let expected = format!("hearsay: cannot read {}: ", file.display());
    assert!(
        ended.code == Some(1) && ended.stderr.starts_with(&expected),
        "{ended:?}"
    );
    assert_eq!(kept.unwrap(), content);
}

#[test]
fn login_replaces_only_a_login_or_a_blank_file() {
    let demo = Demo::up("1");
    let file = demo.0.path("login.toml");
    let valid_login = fs::read_to_string(&file).unwrap();
    let fields: toml::Table = valid_login.parse().unwrap();

    let log_in = || {
        let password = File::open(demo.0.path("demo/server/first-password")).unwrap();
        let mut command = hearsay(&["login", fields["server"].as_str().unwrap()]);
        CommandOutput::from(command.env("HEARSAY_LOGIN", &file).stdin(password).output().unwrap())
    };

    let newer = format!("{valid_login}future = 1\n");
    let bad_certificate = format!("{valid_login}certificate = '?'\n");
    for content in [b"\xff\xfe", newer.as_bytes(), bad_certificate.as_bytes()] {
        assert_refused(&demo, "login.toml", content, log_in);
    }

    let neighbour = demo.0.write("login.new", "another file");
    for content in [valid_login.as_str(), ""] {
        fs::write(&file, content).unwrap();
        assert_eq!(log_in().code, Some(0));
        demo.run_ok(&["host", "ls"]);
    }
    assert_eq!(fs::read_to_string(neighbour).unwrap(), "another file");
}

#[test]
fn a_demo_keeps_its_unreadable_files() {
    let demo = Demo::up("1");
    for name in ["login.toml", "demo/ports"] {
        for command in ["down", "up"] {
            assert_refused(&demo, name, b"garbage", || demo.run(&["demo", command]));
        }
    }
    // This file holds the join token with which the host `h1` enrols.
    assert_refused(&demo, "demo/h1/server", b"garbage", || demo.run(&["demo", "up", "1"]));

    demo.run_ok(&["demo", "up", "1"]);
    demo.run_ok(&["demo", "down"]);
    assert!(!demo.0.path("demo").exists() && !demo.0.path("login.toml").exists());
}

#[test]
fn a_foreign_folder_named_demo_stays() {
    let unused_network = 0;
    let demo = Demo(Sandbox::new(unused_network));
    fs::create_dir(demo.0.path("demo")).unwrap();
    let file = demo.0.write("demo/slides", "text");

    for command in ["up", "down"] {
        let ended = demo.run(&["demo", command]);
        assert!(
            ended.code == Some(1) && ended.stderr.contains("not a demo"),
            "{ended:?}"
        );
    }
    assert_eq!(fs::read_to_string(file).unwrap(), "text");
}
