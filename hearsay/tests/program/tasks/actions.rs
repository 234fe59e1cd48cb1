//! Tests the actions `file` and `reboot`, and commands that read secrets from a file on their host.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;
use std::process::Stdio;

use hearsay_control::session::{Order, Outcome, ToHost};
use hearsay_testing::{need, require, require_that, until};
use rustix::process::kill_process;
use serde_json::{Value, json};

use super::server::{OrderReport, Session, script_order};
use super::{AgentFixture, find_processes};
use crate::support::{Process, Signal, clean_command};

/// Sends `action` to the agent as the order with this number, without waiting for its result.
pub(super) fn send_action(session: &Session, number: u64, action: &Value) {
    session.send(ToHost::Order(Order {
        action: action.to_string(),
        ..script_order(number, "")
    }));
}

/// Sends `action` to the agent, and waits for its result and its log.
pub(super) fn run_action(session: &mut Session, number: u64, action: &Value) -> OrderReport {
    send_action(session, number, action);
    session.wait_for_report(number)
}

/// Returns the sorted names of the entries in a folder.
pub(super) fn sorted_names(folder: &Path) -> Vec<String> {
    let names = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

#[test]
fn a_file_that_fails_its_check_is_replaced_by_the_old_one() {
    let fixture = AgentFixture::new(110);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let folder = fixture.sandbox.path("etc");
    fs::create_dir(&folder).unwrap();
    let file = folder.join("a.conf");
    let link = folder.join("link");
    fs::write(&file, "old\n").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
    // This fails unless the test runs as root. The file then keeps its owner, which is compared all the same.
    let _ = chown(&file, Some(1234), Some(1235));
    std::os::unix::fs::symlink("a.conf", &link).unwrap();
    let mode_and_owner = |file: &Path| {
        fs::metadata(file)
            .map(|metadata| (metadata.mode(), metadata.uid(), metadata.gid()))
            .unwrap()
    };
    let before = mode_and_owner(&file);

    let check = format!("grep good {}", file.display());
    let action = |content: &str| json!({ "file": { "to": link, "content": content, "check": check } });
    let report = run_action(&mut session, 1, &action("good\n"));
    assert_eq!(
        (report.result.outcome, report.log_text()),
        (Outcome::Successful, "good\nchanged (mode 640)\n")
    );
    assert_eq!(
        (fs::read_to_string(&file).unwrap().as_str(), mode_and_owner(&file)),
        ("good\n", before)
    );
    assert!(link.is_symlink());

    let report = run_action(&mut session, 2, &action("bad\n"));
    let expected = format!("the check ended with exit code 1: {} is as before", link.display());
    assert_eq!(
        (report.result.outcome, report.result.reason),
        (Outcome::Failed, expected)
    );
    assert_eq!(
        (fs::read_to_string(&file).unwrap().as_str(), mode_and_owner(&file)),
        ("good\n", before)
    );

    // If the file did not exist before, a failed check removes it again.
    let new = folder.join("new");
    let mut action = json!({ "file": { "to": new, "content": "x", "check": "false" } });
    assert_eq!(run_action(&mut session, 3, &action).result.outcome, Outcome::Failed);
    assert_eq!(sorted_names(&folder), ["a.conf", "link"]);

    action["file"] = json!({ "to": new, "content": "x", "mode": "755" });
    assert_eq!(run_action(&mut session, 4, &action).result.outcome, Outcome::Successful);
    assert_eq!(
        (
            fs::read_to_string(&new).unwrap().as_str(),
            mode_and_owner(&new).0 & 0o7777
        ),
        ("x", 0o755)
    );
    assert_eq!(sorted_names(&folder), ["a.conf", "link", "new"]);

    action["file"]["to"] = json!(folder.join("none/x"));
    let expected = format!(
        "there is no folder {}: create it first, or add --parents",
        folder.join("none").display()
    );
    assert_eq!(run_action(&mut session, 5, &action).result.reason, expected);

    action["file"]["to"] = json!(folder);
    let expected = format!("{} is no regular file: name another path", folder.display());
    assert_eq!(run_action(&mut session, 6, &action).result.reason, expected);

    let link = folder.join("lost");
    std::os::unix::fs::symlink("nothing", &link).unwrap();
    action["file"]["to"] = json!(link);
    let expected = format!(
        "{} is a symbolic link to nothing: remove it, or name another path",
        link.display()
    );
    assert_eq!(run_action(&mut session, 7, &action).result.reason, expected);
}

#[test]
fn a_file_whose_runner_was_killed_is_as_before() {
    let fixture = AgentFixture::new(111);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let old = fixture.sandbox.write("old", "old\n");
    let new = fixture.sandbox.path("new");
    for (number, to) in (1..).zip([Path::new(&old), &new]) {
        let file = json!({ "to": to, "content": "new\n", "check": "echo ready; exec sleep 67.67" });
        send_action(&session, number, &json!({ "file": file }));
        session.wait_for_log(number, "ready");
        assert_eq!(fs::read_to_string(to).unwrap(), "new\n");
        let runner = format!("hearsay runner {}/orders/{number}", fixture.data_folder());
        kill_process(find_processes(&runner)[0], Signal::KILL).unwrap();
        assert_eq!(session.wait_for_report(number).result.reason, "interrupted");
    }

    assert_eq!(
        (fs::read_to_string(&old).unwrap().as_str(), new.exists()),
        ("old\n", false)
    );
    assert!(
        sorted_names(&fixture.sandbox.path(""))
            .iter()
            .all(|name| !name.starts_with('.'))
    );
    assert_eq!(find_processes("sleep 67.67"), []);
}

#[test]
fn a_dry_run_prints_the_difference_and_changes_nothing() {
    let fixture = AgentFixture::new(112);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let old = fixture.sandbox.write("a.conf", "a\nb\nc\n");
    fs::set_permissions(&old, Permissions::from_mode(0o600)).unwrap();
    let action = |content, mode| json!({ "file": { "to": old, "content": content, "mode": mode, "dry_run": true } });

    let report = run_action(&mut session, 1, &action("a\nB\nc\n", "644"));
    let expected = format!("--- {old}\n+++ {old}\n@@ -1,3 +1,3 @@\n a\n-b\n+B\n c\nmode 600 becomes 644\n");
    assert_eq!(
        (report.result.outcome, report.log_text()),
        (Outcome::Successful, expected.as_str())
    );
    assert_eq!(
        run_action(&mut session, 2, &action("a\nb\nc\n", "600")).log_text(),
        "no change\n"
    );
    assert_eq!(fs::read_to_string(&old).unwrap(), "a\nb\nc\n");

    let new = fixture.sandbox.path("new");
    let report = run_action(
        &mut session,
        3,
        &json!({ "file": { "to": new, "content": "x\n", "dry_run": true } }),
    );
    assert_eq!(
        report.log_text(),
        format!(
            "--- /dev/null\n+++ {}\n@@ -0,0 +1 @@\n+x\nwould create (mode 644)\n",
            new.display()
        )
    );
    assert!(!new.exists());
}

#[test]
fn a_command_gets_secrets_from_a_file_of_its_host() {
    let fixture = AgentFixture::new(113);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let file = fixture.sandbox.write("secrets", "PASSWORD='a b'\n");
    let action = json!({ "exec": { "command": ["sh", "-c", "echo \"$PASSWORD\""], "env_file": file } });
    assert_eq!(run_action(&mut session, 1, &action).log_text(), "a b\n");

    fixture.sandbox.write("secrets", "PASSWORD=x\nsecret\n");
    assert_eq!(
        run_action(&mut session, 2, &action).result.reason,
        format!("{file}:2: this is no line NAME=value")
    );

    let action = json!({ "exec": { "command": ["true"], "env_file": "/dev/zero" } });
    let expected = "/dev/zero is no regular file, or has more than 1048576 bytes: name another one";
    assert_eq!(run_action(&mut session, 3, &action).result.reason, expected);
}

/// Starts a simulated machine with an agent, in its own mount and PID namespaces. Its `reboot` is a script that stops
/// process 1, and with it the machine. `/run` is empty, so the real service manager cannot be reached.
fn start_machine(fixture: &AgentFixture) -> Process {
    let script = r#"
        set -e
        mount -t tmpfs tmpfs /run
        mount -t tmpfs tmpfs /usr/local/sbin
        printf '#!/bin/sh\nkill -TERM 1\n' > /usr/local/sbin/reboot
        chmod 755 /usr/local/sbin/reboot
        mount --bind "$1/machine-id" /etc/machine-id
        trap 'exit 0' TERM
        "$2" agent --name n1 --bind "$3" --api "$1/n1.sock" --data "$1/data" --server "$4" &
        wait"#;

    let log = fs::File::options()
        .create(true)
        .append(true)
        .open(fixture.sandbox.path("log"))
        .unwrap();
    let mut command = clean_command("unshare");
    command.args([
        "--mount",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
        "sh",
        "-c",
        script,
        "machine",
    ]);
    command.arg(fixture.sandbox.path("")).arg(env!("CARGO_BIN_EXE_hearsay"));
    command.args([&fixture.sandbox.address(1), &fixture.server.token]);
    Process(
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap(),
    )
}

#[test]
fn a_restart_succeeds_when_the_machine_is_back() {
    if !require(&[need::PID_NAMESPACES]) || !require_that(Path::new("/etc/machine-id").exists(), "/etc/machine-id") {
        return;
    }

    let fixture = AgentFixture::new(114);
    let reboot = json!({ "reboot": {} });
    fixture.sandbox.write("machine-id", "another\n");
    let mut first = start_machine(&fixture);
    let mut session = fixture.server.accept_session();

    // The agent refuses because its machine id, which the fixture has set to `m1`, differs from `/etc/machine-id`.
    // Without this rule, a host of `hearsay demo` could restart the machine of the person who tries it.
    let reason = run_action(&mut session, 1, &reboot).result.reason;
    assert!(
        reason.starts_with("this agent shares its machine with others"),
        "{reason}"
    );

    fixture.sandbox.write("machine-id", "m1\n");
    send_action(&session, 2, &reboot);
    assert_eq!(first.wait_for_exit(), Some(0));
    assert!(!fixture.sandbox.path("data/orders/2/result").exists());

    let _second = start_machine(&fixture);
    let mut session = fixture.server.accept_session();
    assert_eq!(session.hello.open_orders, [2]);
    assert_eq!(session.wait_for_report(2).result.outcome, Outcome::Successful);
    until("the order to be forgotten", || {
        !fixture.sandbox.path("data/orders/2/order").exists()
    });
}
