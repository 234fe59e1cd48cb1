//! Tests that commands fail, and that the agent refuses, where success would be wrong.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::{fs, thread};

use hearsay_testing::http::Request;
use hearsay_testing::{need, require, until};
use rustix::process::Signal;

use crate::support::{CommandOutput, Process, Sandbox, clean_command, run};

const LOCAL: [&str; 2] = ["--protocol", "local"];
const NOBODY: u32 = 65_534;

#[track_caller]
fn assert_fails(ended: &CommandOutput, code: i32, part: &str) {
    assert!(ended.code == Some(code) && ended.stderr.contains(part), "{ended:?}");
}

#[test]
fn an_agent_beyond_loopback_is_refused_without_a_key_also_with_serfs_files() {
    let sandbox = Sandbox::new(248);
    let api = sandbox.path("api").display().to_string();
    let serf = sandbox.write("serf.json", r#"{"bind": "127.0.248.1", "advertise": "192.0.2.1"}"#);

    for flags in [["--bind", "0.0.0.0:0"], ["--serf-config", &serf]] {
        let ended = run(&[&["agent", "--api", &api], &flags[..]].concat());
        for part in ["hearsay keygen", "encrypt_key", "HEARSAY_OPEN=true"] {
            assert_fails(&ended, 2, part);
        }
    }
    sandbox
        .start_agent(1, &["--advertise", "192.0.2.1", "--open"])
        .wait_for_log("serving");
}

#[test]
fn a_file_of_settings_with_a_secret_is_refused_if_every_user_can_read_it() {
    let sandbox = Sandbox::new(247);
    let api = sandbox.path("api").display().to_string();
    let key = r#"{"encrypt_key": "AAECAwQFBgcICQoLDA0ODw=="}"#;

    for (flag, text) in [
        ("--config", "token = 's3cret'"),
        ("--serf-config", r#"{"RPC_Auth": "s3cret"}"#),
        ("--serf-config", key),
    ] {
        let file = sandbox.write_with_mode("public", text, 0o644);
        let ended = run(&["agent", "--api", &api, "--bind", &sandbox.address(1), flag, &file]);
        assert_fails(&ended, 2, &file);
        assert_fails(&ended, 2, "every user can read this file. Run chmod 600");
    }

    let private = sandbox.write_with_mode("private", "token = 's3cret'", 0o640);
    let without_secret = sandbox.write_with_mode("public", r#"{"rpc_auth": ""}"#, 0o644);
    let rpc = sandbox.address(1);
    sandbox
        .start_agent(
            1,
            &[
                "--config",
                &private,
                "--serf-config",
                &without_secret,
                "--serf-rpc",
                &rpc,
            ],
        )
        .wait_for_log("serving");
}

#[test]
fn reads_fail_at_an_agent_whose_seed_has_never_responded() {
    let sandbox = Sandbox::new(249);
    let n2 = sandbox.start_agent(2, &LOCAL);
    n2.wait_for_log("serving");

    thread::scope(|scope| {
        for arguments in [&["owner", "user:42"][..], &["state", "ls"], &["state", "get", "k"]] {
            scope.spawn(|| assert_fails(&n2.run(arguments), 1, "not synced yet: not joined: no answer from"));
        }
    });

    assert_fails(&n2.run(&["owner", "user:42", "--no-sync"]), 1, "not synced yet");
    n2.run_ok(&["state", "set", "k", "v"]);
    assert_eq!(n2.run_ok(&["state", "get", "k", "--no-sync"]), "n2  v\n");
    assert_eq!(n2.run_ok(&["state", "get", "k", "--member", "n2"]), "v");
}

#[test]
fn a_tag_that_looks_like_a_list_is_refused_unless_it_is_literal() {
    let sandbox = Sandbox::new(250);
    let n1 = sandbox.start_agent(1, &LOCAL);
    let http = |path: &str| Request::new("GET", path).send(UnixStream::connect(&n1.api).unwrap());

    for list in ["a=b,c=d", "a=,c=", "a,c=", "a=b,"] {
        assert_fails(&n1.run(&["tags", list]), 2, "\"a=b c=d\", or add --literal");
        for command in ["owner", "query"] {
            assert_fails(&n1.run(&[command, "k", "--tag", list]), 2, "--tag a=b --tag c=d");
        }
        assert_eq!(http(&format!("/api/owners?tag={list}")).status, 400);
    }
    assert_eq!(n1.run_ok(&["tags", "zones=a,b"]), "zones=a,b\n");

    n1.run_ok(&["tags", "--literal", "a=b,c=d"]);
    assert!(n1.run_ok(&["members"]).contains("a=\"b,c=d\",zones=a,b\n"));
    for flags in [&["--tag", "zones=a,b"][..], &["--tag", "a=b,c=d", "--literal"]] {
        assert!(n1.run_ok(&[&["owner", "k"], flags].concat()).starts_with("n1"));
        assert_eq!(n1.run_ok(&[&["query", "_serf_ping"], flags].concat()), "n1\n");
    }
}

#[test]
fn a_query_names_the_members_that_it_cannot_ask() {
    let sandbox = Sandbox::new(251);
    let n1 = sandbox.start_agent(1, &["--protocol", "local", "--tags", "role=web"]);
    let n2 = sandbox.start_agent(2, &["--protocol", "local", "--tags", "role=db"]);
    n1.run_ok(&["members", "--wait", "2", "--sync"]);
    // Every agent answers this query without a handler.
    let query = |flags: &str| {
        n1.run(&Vec::from_iter(
            ["query", "_serf_ping"].into_iter().chain(flags.split(' ')),
        ))
    };

    assert_fails(
        &query("--to n1 --tag role=db"),
        1,
        "no member of --to (n1) has these tags",
    );
    assert_fails(&query("--tag role=x"), 1, "no live member has these tags");

    n2.process.signal(Signal::STOP);
    until("n2 is dead", || {
        n1.run_ok(&["members", "--state", "dead"]).contains("n2")
    });
    let dead = "n2 is dead or has left";
    for flags in ["--to n1,n2 --partial", "--to n1,n2,n2 --partial --tag role=web"] {
        let partial = query(flags);
        assert_eq!((partial.code, partial.stdout.as_str()), (Some(0), "n1\n"));
        assert!(partial.stderr.contains("1 of 2 members answered; n2 is dead"));
    }
    for flags in ["--to n1,n2", "--to n2 --partial", "--to n1,n2 --partial --tag role=db"] {
        assert_fails(&query(flags), 1, dead);
    }
    assert_fails(&query("--to n1,n9 --partial"), 1, "there is no member n9");
    assert_fails(&n1.run(&["request", "n2", "load"]), 1, dead);

    let post = |partial: bool| {
        let body = format!(r#"{{"name":"_serf_ping","to":["n1","n2"],"partial":{partial}}}"#);
        Request::new("POST", "/api/queries")
            .body(body)
            .send(UnixStream::connect(&n1.api).unwrap())
    };
    assert_eq!(post(false).status, 404);
    let partial = post(true).json();
    assert!(
        partial["not_alive"][0] == "n2" && partial["answers"][0]["who"] == "n1",
        "{partial}"
    );
}

#[test]
fn calls_that_a_member_misses_fail_and_a_survivor_is_not_synced() {
    let sandbox = Sandbox::new(252);
    let [n1, n2] = [1, 2].map(|number| sandbox.start_agent(number, &["--protocol", "local", "--tags", "role=web"]));
    n1.run_ok(&["members", "--wait", "2", "--sync"]);
    let http = |request: Request| request.send(UnixStream::connect(&n1.api).unwrap());

    let mut owner = n1.command(&["owner"]);
    assert!(owner.arg(OsStr::from_bytes(b"\x80")).output().unwrap().status.success());

    let _handler = Process(
        n1.command(&["on", "query:flush", "--", "echo", "done"])
            .spawn()
            .unwrap(),
    );
    let query = |flags: &[&str]| n1.run(&[&["query", "flush", "--timeout", "500ms"], flags].concat());
    until("n1 answers", || query(&["--to", "n1"]).code == Some(0));
    until("n2 is named", || {
        query(&["--to", "n1,n2"])
            .stderr
            .contains("1 of 2 members answered, but not n2")
    });
    for flags in [["--to", "n1,n2"], ["--tag", "role=web"]] {
        assert_eq!(query(&flags).code, Some(1));
    }
    until("a part is enough", || {
        query(&["--to", "n1,n2", "--partial"]).code == Some(0)
    });
    let body = r#"{"name":"flush","to":["n1","n2"],"timeout":"200ms"}"#;
    let response = http(Request::new("POST", "/api/queries").body(body));
    assert_eq!((response.status, &response.json()["members"]), (409, &2.into()));

    n2.process.signal(Signal::STOP);
    assert_ne!(n1.run(&["send", "n2", "hello"]).code, Some(0));
    assert_fails(&n1.run(&["state", "set", "k", "v", "--wait"]), 1, "dead or cut off");
    assert_eq!(http(Request::new("GET", "/readyz?synced=true")).status, 503);
    assert_eq!(http(Request::new("GET", "/readyz")).status, 200);
    assert!(n1.run_ok(&["owner", "user:42"]).starts_with("n1"));
    assert_eq!(n1.run_ok(&["state", "get", "k"]), "n1  v\n");
}

#[test]
fn serfs_rpc_admits_another_user_only_if_the_socket_does() {
    if !require(&[need::ROOT]) {
        return;
    }
    let sandbox = Sandbox::new(253);
    let n1 = sandbox.start_agent(1, &["--serf-rpc", "127.0.253.1:7373"]);
    n1.wait_for_log("serving");

    // This sends a handshake in MessagePack, and returns whether the response admits the user.
    let handshake_as = |user| {
        let script = r"exec 3<>/dev/tcp/127.0.253.1/7373
            printf '\x82\xa7Command\xa9handshake\xa3Seq\x00\x81\xa7Version\x01' >&3
            dd bs=200 count=1 <&3";
        let output = clean_command("bash")
            .args(["-c", script])
            .uid(user)
            .gid(user)
            .output()
            .unwrap();
        let response = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(response.contains("Error"), "{output:?}");
        !response.contains("this user may not use the agent")
    };
    assert!(handshake_as(0) && !handshake_as(NOBODY));

    fs::set_permissions(sandbox.path(""), PermissionsExt::from_mode(0o755)).unwrap();
    assert!(!handshake_as(NOBODY));
    std::os::unix::fs::chown(&n1.api, None, Some(NOBODY)).unwrap();
    assert!(handshake_as(NOBODY));
}

#[test]
#[cfg(feature = "postgres")]
fn a_damaged_certificate_in_sslrootcert_is_refused() {
    let sandbox = Sandbox::new(240);
    let damaged = "-----BEGIN CERTIFICATE-----\nAQ==\n-----END CERTIFICATE-----\n";
    let file = sandbox.write("ca.pem", damaged);
    let url = format!(
        "postgres://user@{}/name?sslmode=verify-ca&sslrootcert={file}",
        sandbox.address(1)
    );
    let data = sandbox.path("data").display().to_string();

    let ended = run(&["server", "--data", &data, "--database", &url]);
    assert_fails(&ended, 1, "its certificate number 1 is damaged");
}
