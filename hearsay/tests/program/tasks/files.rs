//! Tests that the action `file` keeps the owner, mode and attributes of the file that it replaces, and that it is safe
//! in a folder that several hosts share.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use hearsay_control::session::{Order, Outcome, ToHost};
use hearsay_testing::{need, require, require_that, until};
use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::process::kill_process;
use serde_json::{Value, json};

use super::actions::{run_action, send_action, sorted_names};
use super::server::{Session, script_order};
use super::{AgentFixture, MountGuard, find_processes};
use crate::support::{Agent, Signal};

/// The name of the extended attribute in which Linux stores a file's ACL.
const ACL_ATTRIBUTE: &str = "system.posix_acl_access";

/// An agent with its session at the stand-in server, and a folder for the files that it writes.
struct FileHost {
    session: Session,
    agent: Agent,
    folder: PathBuf,
    /// The number of the last order that was sent.
    last_order: u64,
    fixture: AgentFixture,
}

impl FileHost {
    /// Starts a server and an agent on the addresses 127.0.`network`.x, which no other test may use.
    fn new(network: u8) -> Self {
        let fixture = AgentFixture::new(network);
        let folder = fixture.sandbox.path("etc");
        fs::create_dir(&folder).unwrap();
        Self {
            agent: fixture.start_agent(),
            session: fixture.server.accept_session(),
            folder,
            last_order: 0,
            fixture,
        }
    }

    /// Sends an order with the action `file`, and returns its number without waiting for the result.
    fn start_put(&mut self, file: &Value) -> u64 {
        self.last_order += 1;
        send_action(&self.session, self.last_order, &json!({ "file": file }));
        self.last_order
    }

    /// Runs the action `file`. Returns its log if it succeeds, and otherwise the reason for the failure.
    fn put(&mut self, file: &Value) -> Result<String, String> {
        self.last_order += 1;
        let report = run_action(&mut self.session, self.last_order, &json!({ "file": file }));
        if report.result.outcome == Outcome::Successful {
            Ok(report.log_text().to_owned())
        } else {
            Err(report.result.reason)
        }
    }

    /// Creates a file with the content `old` and this mode, and returns its path.
    fn write_old_file(&self, name: &str, mode: u32) -> PathBuf {
        let file = self.folder.join(name);
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
        file
    }

    /// Puts the content `unchecked` into a file, and kills the agent and the runner while the file's check is running.
    fn crash_during_check(&mut self, file: &Path) {
        let check = "echo ready; while kill -0 $PPID; do sleep 0.05; done";
        let number = self.start_put(&json!({ "to": file, "content": "unchecked", "check": check }));
        self.session.wait_for_log(number, "ready");

        self.agent.process.0.kill().unwrap();
        self.agent.process.wait_for_exit();
        let runner = format!("hearsay runner {}/orders/{number}", self.fixture.data_folder());
        kill_process(find_processes(&runner)[0], Signal::KILL).unwrap();
        until("the end of the runner", || find_processes(&runner).is_empty());
    }

    /// Starts the agent again, and returns the reason with which its last order has failed.
    fn restart_agent(&mut self) -> String {
        self.agent = self.fixture.start_agent();
        self.session = self.fixture.server.accept_session();
        self.session.wait_for_report(self.last_order).result.reason
    }
}

fn read_text(file: &Path) -> String {
    fs::read_to_string(file).unwrap()
}

/// Returns the value of an extended attribute, or `None` if it cannot be read.
fn read_attribute(file: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 256];
    getxattr(file, name, &mut value)
        .ok()
        .map(|length| value[..length].to_vec())
}

/// Returns the ACL `user::rw-, user:33:rw-, group::---, mask::MASK, other::---` in the kernel's binary format. That
/// format is the version number 2, followed by a tag, the rights and an id for each entry.
fn encode_acl(mask: u16) -> Vec<u8> {
    let entries = [
        (1u16, 6, u32::MAX),
        (2, 6, 33),
        (4, 0, u32::MAX),
        (0x10, mask, u32::MAX),
        (0x20, 0, u32::MAX),
    ];
    let encode_entry = |(tag, rights, id): (u16, u16, u32)| {
        [&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat()
    };
    2u32.to_le_bytes()
        .into_iter()
        .chain(entries.into_iter().flat_map(encode_entry))
        .collect()
}

#[test]
fn an_equal_file_is_left_alone_and_still_checked() {
    let mut host = FileHost::new(200);
    // The name has the greatest length that Linux allows.
    let file = host.folder.join("n".repeat(255));
    let identity = || {
        fs::metadata(&file)
            .map(|metadata| (metadata.ino(), metadata.modified().unwrap()))
            .unwrap()
    };

    assert_eq!(
        host.put(&json!({ "to": file, "content": "a" })).unwrap(),
        "changed (new file, mode 644)\n"
    );
    let first_identity = identity();

    assert_eq!(
        host.put(&json!({ "to": file, "content": "a" })).unwrap(),
        "unchanged (mode 644)\n"
    );
    let checked = json!({ "to": file, "content": "a", "mode": "644", "check": "printf ok" });
    assert_eq!(host.put(&checked).unwrap(), "ok\nunchanged (mode 644)\n");

    let reason = host
        .put(&json!({ "to": file, "content": "a", "check": "false" }))
        .unwrap_err();
    assert!(reason.starts_with("the check ended with exit code 1"), "{reason}");
    assert_eq!(identity(), first_identity);

    assert_eq!(
        host.put(&json!({ "to": file, "content": "a", "mode": "40" })).unwrap(),
        "changed (mode 040)\n"
    );
    assert_eq!(sorted_names(&host.folder).len(), 1);

    let file = host.write_old_file("a", 0o600);
    let link = host.folder.join("b");
    fs::hard_link(&file, &link).unwrap();
    let warning = format!(
        "hearsay: warning: the other hard links of {} keep the old file",
        file.display()
    );
    assert_eq!(
        host.put(&json!({ "to": file, "content": "new" })).unwrap(),
        format!("{warning}\nchanged (mode 600)\n")
    );
    assert_eq!([read_text(&file), read_text(&link)], ["new", "old"]);
}

#[test]
fn a_file_keeps_its_acl_and_attributes_and_gains_none() {
    let mut host = FileHost::new(201);
    let file = host.write_old_file("a", 0o600);
    let plain = host.write_old_file("plain", 0o640);
    let set_attribute = |path: &Path, name: &str, value: &[u8]| setxattr(path, name, value, XattrFlags::empty());
    let has_attributes = set_attribute(&file, "user.origin", b"x\0y")
        .and_then(|()| set_attribute(&file, ACL_ATTRIBUTE, &encode_acl(6)))
        .is_ok();
    if !require_that(has_attributes, "a temporary folder with ACLs and extended attributes") {
        return;
    }

    if require(&[need::ROOT]) {
        // These bytes encode the file capability `cap_net_bind_service=ep`.
        set_attribute(
            &file,
            "security.capability",
            &[1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
        )
        .unwrap();
    }
    set_attribute(&host.folder, "system.posix_acl_default", &encode_acl(7)).unwrap();
    let attributes = || [ACL_ATTRIBUTE, "user.origin", "security.capability"].map(|name| read_attribute(&file, name));
    let before = attributes();

    assert_eq!(
        host.put(&json!({ "to": file, "content": "1" })).unwrap(),
        "changed (mode 660)\n"
    );
    assert_eq!(attributes(), before);

    host.put(&json!({ "to": file, "content": "2", "mode": "600", "check": "false" }))
        .unwrap_err();
    assert_eq!((attributes(), read_text(&file).as_str()), (before, "1"));

    assert_eq!(
        host.put(&json!({ "to": file, "content": "1", "mode": "640" })).unwrap(),
        "changed (mode 640)\n"
    );
    assert_eq!(read_attribute(&file, ACL_ATTRIBUTE), Some(encode_acl(4)));

    assert_eq!(
        host.put(&json!({ "to": plain, "content": "1" })).unwrap(),
        "changed (mode 640)\n"
    );
    assert_eq!(read_attribute(&plain, ACL_ATTRIBUTE), None);

    // A new file gets mode 640 rather than 644, because the folder's default ACL gives other users no rights.
    let new = host.folder.join("new");
    assert_eq!(
        host.put(&json!({ "to": new, "content": "1" })).unwrap(),
        "changed (new file, mode 640)\n"
    );
    assert!(read_attribute(&new, ACL_ATTRIBUTE).is_some());
}

#[test]
fn a_file_gets_its_owner() {
    let mut host = FileHost::new(202);
    let file = host.write_old_file("a", 0o644);
    let reason = host
        .put(&json!({ "to": file, "content": "x", "owner": ":no-such-group" }))
        .unwrap_err();
    assert_eq!(
        reason,
        "this host has no group no-such-group: create it, or name another one"
    );

    if !require(&[need::ROOT]) {
        return;
    }

    chown(&file, Some(54321), Some(54322)).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o4755)).unwrap();
    let owner = |file: &Path| {
        fs::metadata(file)
            .map(|metadata| (metadata.uid(), metadata.gid()))
            .unwrap()
    };

    let log = host
        .put(&json!({ "to": file, "content": "old", "owner": "root", "dry_run": true }))
        .unwrap();
    assert_eq!(log, "mode 4755 becomes 755\nowner 54321:54322 becomes root:54322\n");
    for (new_owner, log, expected) in [
        (":54323", "changed (mode 4755)\n", (54321, 54323)),
        ("root", "changed (mode 755)\n", (0, 54323)),
        ("0:54323", "unchanged (mode 755)\n", (0, 54323)),
    ] {
        assert_eq!(
            host.put(&json!({ "to": file, "content": "old", "owner": new_owner }))
                .unwrap(),
            log
        );
        assert_eq!(owner(&file), expected);
    }

    let new = host.folder.join("new");
    let log = host
        .put(&json!({ "to": new, "content": "", "owner": "54321:root", "dry_run": true }))
        .unwrap();
    assert_eq!(
        log,
        "a new file without content\nowner becomes 54321:root\nwould create (mode 644)\n"
    );
    host.put(&json!({ "to": new, "content": "", "owner": "54321:root" }))
        .unwrap();
    assert_eq!(owner(&new), (54321, 0));
}

#[test]
fn hosts_that_share_a_folder_take_turns() {
    let mut hosts = [203, 204, 205].map(FileHost::new);
    let folder = hosts[0].folder.clone();
    let old = hosts[0].write_old_file("old", 0o644);
    let new = folder.join("new");

    // Sends the same action to all hosts at once. Returns each host's log followed by its reason, in sorted order.
    let mut put_on_all = |file: Value| {
        let numbers = hosts.each_mut().map(|host| host.start_put(&file));
        let reports = hosts
            .iter_mut()
            .zip(numbers)
            .map(|(host, number)| host.session.wait_for_report(number));
        let mut outcomes: Vec<String> = reports
            .map(|report| report.log_text().to_owned() + &report.result.reason)
            .collect();
        outcomes.sort();
        outcomes
    };

    for file in [&old, &new] {
        let check = format!("sleep 0.05; cat {}; false", file.display());
        let expected = format!("badthe check ended with exit code 1: {} is as before", file.display());
        assert_eq!(
            put_on_all(json!({ "to": file, "content": "bad", "check": check })),
            [expected.as_str(); 3]
        );
    }
    assert_eq!(
        (read_text(&old).as_str(), sorted_names(&folder)),
        ("old", vec!["old".to_owned()])
    );

    for round in 0..10 {
        let changed = if round == 0 {
            "changed (new file, mode 644)\n"
        } else {
            "changed (mode 644)\n"
        };
        let outcomes = put_on_all(json!({ "to": new, "content": round.to_string() }));
        assert_eq!(outcomes, [changed, "unchanged (mode 644)\n", "unchanged (mode 644)\n"]);
    }
    assert_eq!(sorted_names(&folder), ["new", "old"]);
}

#[test]
fn waiting_for_the_lock_ends_with_a_timeout_or_a_cancellation() {
    let mut host = FileHost::new(206);
    let file = host.write_old_file("a", 0o644);
    let holder = host.start_put(&json!({ "to": file, "content": "new", "check": "echo ready; exec sleep 60" }));
    host.session.wait_for_log(holder, "ready");

    // The file already has this content, but these orders must wait, because the first order's check may still fail.
    let action = json!({ "file": { "to": file, "content": "new" } }).to_string();
    host.session
        .send(ToHost::Order(Order { action: action.clone(), ..script_order(2, "") }));
    host.session.send(ToHost::Order(Order {
        action,
        timeout_seconds: 1,
        ..script_order(3, "")
    }));
    let expected = format!(
        "another task still holds {}/.a.hearsay-lock after 1 s",
        host.folder.display()
    );
    assert_eq!(
        host.session.wait_for_report(3).result.reason,
        expected + ": try again later"
    );

    for number in [2, holder] {
        host.session.send(ToHost::Cancel(number));
        assert_eq!(host.session.wait_for_report(number).result.outcome, Outcome::Canceled);
    }
    assert_eq!(
        (read_text(&file).as_str(), sorted_names(&host.folder).len()),
        ("old", 1)
    );
}

#[test]
fn another_host_undoes_the_change_of_a_dead_one() {
    let [mut dying, mut other] = [207, 208].map(FileHost::new);
    let file = dying.write_old_file("a", 0o644);
    dying.crash_during_check(&file);

    other
        .put(&json!({ "to": file, "content": "unchecked", "check": "false" }))
        .unwrap_err();
    assert_eq!(read_text(&file), "old");

    other.put(&json!({ "to": file, "content": "good" })).unwrap();
    assert_eq!(
        (dying.restart_agent().as_str(), read_text(&file).as_str()),
        ("interrupted", "good")
    );
    assert_eq!(sorted_names(&dying.folder), ["a"]);

    // If somebody edits the file before the agent recovers, the edit stays, and the old file is kept under another
    // name.
    dying.crash_during_check(&file);
    fs::write(&file, "by hand").unwrap();
    let reason = dying.restart_agent();
    let kept = reason.split_once("and stays: the former file is ").expect(&reason).1;
    assert_eq!([read_text(&file), read_text(Path::new(kept))], ["by hand", "good"]);
}

#[test]
fn a_mounted_file_and_a_read_only_folder_are_not_damaged() {
    if !require(&[need::MOUNTS]) {
        return;
    }

    let mut host = FileHost::new(210);
    let source = host.write_old_file("source", 0o644);
    let file = host.write_old_file("a", 0o644);
    let mounted = MountGuard::new(&["--bind"], &source, &file);

    for check in [json!(null), json!("true")] {
        let reason = host
            .put(&json!({ "to": file, "content": "new", "check": check }))
            .unwrap_err();
        assert!(
            reason.contains("it is a mount point") && reason.ends_with("is as before"),
            "{reason}"
        );
        assert_eq!(
            (read_text(&file).as_str(), sorted_names(&host.folder).len()),
            ("old", 2)
        );
    }

    drop(mounted);
    let _mounted = MountGuard::new(&["--bind", "-r"], &host.folder, &host.folder);
    assert_eq!(
        host.put(&json!({ "to": file, "content": "old", "check": "true" }))
            .unwrap(),
        "unchanged (mode 644)\n"
    );
    let reason = host.put(&json!({ "to": file, "content": "new" })).unwrap_err();
    assert!(reason.contains("Read-only file system"), "{reason}");
}
