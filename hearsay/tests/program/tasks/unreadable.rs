//! Tests that the agent of a managed host neither overwrites nor deletes a file that it cannot read, and that it
//! recovers from the half-written files that a crash leaves. The folder `data/orders` is the agent's journal, with a
//! subfolder for each order.
//!
//! The file `data/server` holds the host's credentials, and is called `server.new` until the server has granted them.
//! `data/machine` identifies the machine, and `data/keyring` has the key of the gossip network.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Stdio;

use hearsay_control::session::{Order, Outcome, ToHost};

use super::AgentFixture;
use super::server::script_order;
use crate::support::{Process, hearsay_bound_by_permissions, run};

/// File content that is not even valid UTF-8.
const GARBAGE: &[u8] = b"\xff\xfe garbage";

/// Returns the arguments that start the host's agent.
fn agent_arguments(fixture: &AgentFixture) -> [String; 6] {
    [
        "agent".to_owned(),
        "--name=n1".to_owned(),
        format!("--bind={}", fixture.sandbox.address(1)),
        format!("--api={}", fixture.sandbox.path("n1.sock").display()),
        format!("--data={}", fixture.data_folder()),
        format!("--server={}", fixture.server.token),
    ]
}

/// Asserts that the agent exits with an error that names the file `name`, and leaves that file unchanged.
fn assert_refused(fixture: &AgentFixture, name: &str) {
    let file = fixture.sandbox.path(name);
    let state = || (fs::read(&file).ok(), fs::read_link(&file).ok());
    let before = state();

    let ended = run(&agent_arguments(fixture).each_ref().map(String::as_str));
    assert!(
        matches!(ended.code, Some(1 | 2)) && ended.stderr.contains(&format!("{name}:")),
        "{name}: {ended:?}"
    );
    assert_eq!(state(), before, "{name}");
}

/// Asserts that the agent refuses to start with each of `contents` in the file `name`, and with a dangling link in its
/// place. Removes the file afterwards.
fn assert_damage_refused(fixture: &AgentFixture, name: &str, contents: &[&[u8]]) {
    let file = fixture.sandbox.path(name);
    for content in contents {
        fs::write(&file, content).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        assert_refused(fixture, name);
    }

    fs::remove_file(&file).unwrap();
    symlink("unmounted/file", &file).unwrap();
    assert_refused(fixture, name);
    fs::remove_file(&file).unwrap();
}

#[test]
fn a_damaged_identity_stays() {
    let fixture = AgentFixture::new(121);
    assert_damage_refused(&fixture, "data/server", &[GARBAGE, b"", br#"{"token":"x","key":"y"}"#]);
    assert_damage_refused(&fixture, "data/server.new", &[GARBAGE, b"{}"]);
    assert_damage_refused(&fixture, "data/keyring", &[GARBAGE, b"1 0f"]);
    assert_damage_refused(&fixture, "data/machine", &[GARBAGE]);
    assert!(fixture.server.enrol_requests.try_recv().is_err());

    let mut agent = fixture.start_agent();
    fixture.server.accept_session();
    agent.process.terminate();
    assert_damage_refused(&fixture, "n1.sock", &[GARBAGE]);
    assert_damage_refused(&fixture, "data/keyring", &[GARBAGE, b"1 0f"]);
}

#[test]
fn interrupted_writes_do_not_stop_the_agent() {
    let fixture = AgentFixture::new(122);
    // An order is first written to `orders/new`, and a file to `NAME.hearsay-new`. Both are then renamed.
    fs::create_dir_all(fixture.sandbox.path("data/orders/new")).unwrap();
    for name in ["data/server.new", "data/keyring.hearsay-new", "data/orders/new/order"] {
        fixture.sandbox.write(name, "{\"tok\0\0");
    }
    fixture.sandbox.write("data/keyring", "\0\0");
    fixture.sandbox.write("data/machine", "");

    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();
    session.send_script(1, "echo works");
    assert_eq!(session.wait_for_report(1).log_text(), "works\n");
}

#[test]
fn a_damaged_journal_stays() {
    let fixture = AgentFixture::new(123);
    fs::create_dir_all(fixture.sandbox.path("data/orders/7")).unwrap();
    fixture.sandbox.write(
        "data/orders/7/order",
        &serde_json::to_string(&script_order(7, "true")).unwrap(),
    );
    // `log.0` has the order's output from byte 0 on.
    let log = fixture.sandbox.write("data/orders/7/log.0", "output");

    for name in ["data/orders/7/result", "data/orders/7/order"] {
        assert_damage_refused(&fixture, name, &[GARBAGE, b"", b"{}"]);
    }
    assert_eq!(fs::read_to_string(&log).unwrap(), "output");

    // This is the remedy that the error message suggests. The order's empty folder keeps it from running again.
    fs::remove_file(log).unwrap();
    let _agent = fixture.start_agent();
    let hello = fixture.server.accept_session().hello;
    assert_eq!((hello.last_order, hello.open_orders.len()), (7, 0));
}

#[test]
fn an_order_that_is_damaged_while_it_runs_stays() {
    let fixture = AgentFixture::new(124);
    let mut agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    // `HEARSAY_TASK` is the folder of the running order.
    session.send_script(1, "echo damaged > \"$HEARSAY_TASK/order\"");
    session.wait_for_report(1);
    agent.wait_for_log("cannot delete the order");

    session.send_script(2, "true");
    session.wait_for_report(2);
    agent.process.terminate();
    assert_refused(&fixture, "data/orders/1/order");
}

#[test]
fn put_does_not_replace_an_unreadable_file() {
    let fixture = AgentFixture::new(125);
    let target = fixture.sandbox.write("target", "old");
    fs::set_permissions(&target, Permissions::from_mode(0o200)).unwrap();

    let mut command = hearsay_bound_by_permissions();
    command.args(agent_arguments(&fixture)).stderr(Stdio::null());
    let _agent = Process(command.spawn().unwrap());
    let mut session = fixture.server.accept_session();

    let action = serde_json::json!({ "file": { "to": target, "content": "new" } }).to_string();
    session.send(ToHost::Order(Order { action, ..script_order(1, "") }));
    let result = session.wait_for_report(1).result;
    assert!(
        result.outcome == Outcome::Failed && result.reason.starts_with("cannot read "),
        "{result:?}"
    );

    fs::set_permissions(&target, Permissions::from_mode(0o600)).unwrap();
    assert_eq!(fs::read_to_string(target).unwrap(), "old");
}
