//! Tests that a server and its hosts continue from the folders of release 0.1.4.
//!
//! `checks/released/76bf420/server/README.md` describes the jobs, updates and patches that the tests name.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::Path;
use std::time::UNIX_EPOCH;

use hearsay_testing::need::{APT, ROOT, require};
use hearsay_testing::until_seen;
use rusqlite::Connection;
use serde_json::{Value, json};

use super::answers::{RELEASE_0_1_4, create_database};
use super::{STORED_FOLDER, replace_in_file, restore_demo, rewrite_stored_paths};
use crate::jobs::Demo;

/// The archive of version 1.0 of the component `app`.
const APP_ARCHIVE: &str = "server/artifacts/77dc60cb053da8e775d3629cad1daf3a459ad93049698f46f02bc2a95ae9f4c0";

#[test]
fn its_jobs_are_retried_with_their_options_and_steps_and_its_schedules_run() {
    let demo = restore_demo(&["h1", "h2"], unpack);
    // Both jobs have failed for lack of this file.
    demo.0.write("demo/repaired", "");

    // The script prints its argument, its input, a variable, a secret variable, the length of the named secret, that
    // secret, and its working directory.
    let retried = demo.run_ok(&["job", "retry", "2", "--follow"]);
    assert!(retried.contains("h1  first input blue *** 13 *** /usr\n"), "{retried}");

    let files = demo.0.path("demo/files");
    fs::create_dir_all(files.join("site")).unwrap();
    fs::write(files.join("site/surplus"), "").unwrap();
    let retried = demo.run_ok(&["job", "retry", "4", "--follow"]);
    for line in ["h1  changed (new file, mode 600)\n", "h1  sent 9 bytes\n"] {
        assert!(retried.contains(line), "{retried}");
    }
    assert_eq!(fs::read(files.join("bin/blob")).unwrap(), b"\x00\xffbinary\n");
    assert_eq!(read(&demo, "files/site/index.html"), "hello\n");
    assert!(!files.join("site/surplus").exists(), "the step has `delete`");
    assert!(!files.join("site/notes.tmp").exists(), "the step has `exclude`");

    // The job prints the given value, a saved value, the length of a saved secret value, and the named secret.
    let greeted = demo.run_ok(&["schedule", "run", "greet", "--param", "who=Größe"]);
    assert!(greeted.contains("h1  hello Größe OPS-1 8 ***\n"), "{greeted}");

    let synced = demo.run_ok(&["schedule", "run", "new-hosts"]);
    assert!(synced.contains("no host is lagging"), "{synced}");
}

#[test]
fn its_service_starts_with_its_secret_and_stops_with_its_signal() {
    let demo = restore_demo(&["h1", "h2"], unpack);

    // The old side of this difference comes from the stored rendered files.
    let preview = demo.run_ok(&["service", "set", "pair", "word=new", "--dry-run"]);
    assert_eq!(preview.matches("-größe\n+new\n").count(), 2, "{preview}");

    demo.run_ok(&["service", "start", "pair", "--soak", "0s"]);
    demo.run_ok(&["service", "stop", "pair"]);

    // The first line of each file is the release's.
    for (host, role, signal) in [
        ("h1", "keeper", "USR1\n"),
        ("h2", "keeper", "USR1\n"),
        ("h1", "helper", "TERM\n"),
    ] {
        let storage = format!("{host}/services/pair/{role}/storage");
        let start = format!("{role} größe grüezi-tiger\n");
        assert_eq!(read(&demo, &format!("{storage}/starts")), start.repeat(2));
        assert_eq!(read(&demo, &format!("{storage}/signals")), signal.repeat(2));
    }
}

#[test]
fn its_update_rolls_back_and_keeps_the_shared_data() {
    let demo = restore_demo(&["h1", "h2"], unpack);
    assert_eq!(read(&demo, "opt/current/version"), "2.0\n");
    demo.0.write("demo/opt/current/var/state", "written by 2.0");

    demo.run_ok(&["update", "rollback", "9"]);
    assert_eq!(read(&demo, "opt/current/version"), "1.0\n");
    assert_eq!(read(&demo, "opt/current/var/state"), "written by 2.0");
}

#[test]
fn its_list_of_installed_files_tells_them_from_a_stray_file() {
    let demo = restore_demo(&["h1", "h2"], |folder| {
        unpack(folder);
        adopt_current_release(folder);
    });
    // Without the list, the host would take a file that is older than its folder for an installed one.
    let stray = File::create(demo.0.path("demo/opt/current/notes")).unwrap();
    stray.set_modified(UNIX_EPOCH).unwrap();

    let archive = demo.0.path("demo").join(APP_ARCHIVE);
    let opt = demo.0.path("demo/opt");
    let mut update = vec!["update", "app=3.0", "--shared", "var", "--soak", "0s", "--on", "h1"];
    update.extend(["--archive", archive.to_str().unwrap(), "--into", opt.to_str().unwrap()]);

    let refused = demo.run(&update);
    assert!(
        refused.code == Some(1) && refused.stdout.contains("would lack notes, written into"),
        "{refused:?}"
    );

    fs::remove_file(demo.0.path("demo/opt/current/notes")).unwrap();
    demo.run_ok(&update);
}

/// Makes `h1` recognise the copy of `opt/releases/2.0`. It knows a folder by its inode and its time of creation.
fn adopt_current_release(folder: &Path) {
    let release = fs::metadata(folder.join("opt/releases/2.0")).unwrap();
    let state = folder.join("h1/components/app/state");

    let folders = json!([[release.ino(), release.created().ok()]]);
    fs::write(state.join("folders"), folders.to_string()).unwrap();
    let list = state.join(format!("files-{}", release.ino()));
    fs::rename(state.join("files-853078"), list).unwrap();
}

#[test]
fn its_hosts_send_their_stored_reports_and_pending_updates() {
    let demo = restore_demo(&["h1", "h2"], unpack);

    let report = stored_report(&demo, "h1");
    assert_eq!(report, json!({ "ticket": "bb73a395f5d93f88", "stays_up": true }));
    let expected = json!({
        "ticket": "79ce4a69ef0d3143",
        "warnings": ["lib stays, since somebody has installed, changed or held it after the update"],
        "kept": ["lib"],
        "different_files": [{ "path": "/etc/site.conf", "reason": "somebody has changed it after the update" }],
        "leads": ["pair"],
    });
    assert_eq!(stored_report(&demo, "h2"), expected);

    // The command fails, because the copy of dpkg's database has another time than that which the search saw.
    let pending = demo.run(&["patch", "ls", "--cached", "--on", "h2"]);
    for row in [
        "lib      2     3   kept back            h2\n",
        "site     1     2                        h2\n",
        "tool     1     2   phased, no old file  h2\n",
    ] {
        assert!(pending.stdout.contains(row), "{pending:?}");
    }
}

/// Waits until the server's database has a host's report, which no route shows, and returns it.
fn stored_report(demo: &Demo, host: &str) -> Value {
    let database = Connection::open(demo.0.path("demo/server/hearsay.db")).unwrap();
    let read_report = || {
        let select = "SELECT facts FROM host WHERE name = ?1";
        let facts: String = database.query_row(select, [host], |row| row.get(0)).unwrap();
        let mut facts: Value = serde_json::from_str(&facts).unwrap();
        facts["report"].take()
    };
    until_seen("the host's report", read_report, Value::is_object)
}

#[test]
fn its_scheduled_patch_runs_and_its_patches_roll_back_with_their_changes_to_etc() {
    // The journals of `/etc` name root as the owner of the files.
    if !require(&[APT, ROOT]) {
        return;
    }
    let demo = restore_demo(&["h1", "h2"], unpack);
    let status = demo.0.path("demo/apt/var/lib/dpkg/status");
    let count_old_packages = || fs::read_to_string(&status).unwrap().matches("Version: 1\n").count();

    // No test may go on with an agent that sees this machine's packages. The file `lock` has its process ID.
    for lock in ["h1/lock", "h2/lock"] {
        let variables = fs::read_to_string(format!("/proc/{}/environ", read(&demo, lock).trim())).unwrap();
        assert!(variables.contains(&format!("DPKG_ROOT={}\0", demo.0.path("demo/apt").display())));
    }

    // The schedule asks for the versions that patch 13 has installed on the same host.
    let scheduled = demo.run_ok(&["schedule", "run", "tested"]);
    assert!(scheduled.contains("SUCCESSFUL: 1 unchanged"), "{scheduled}");

    assert_eq!(count_old_packages(), 2);
    assert_eq!(read(&demo, "apt/etc/web.conf"), "new\n");
    demo.run_ok(&["patch", "rollback", "13"]);
    assert_eq!(count_old_packages(), 3);
    assert_eq!(read(&demo, "apt/etc/web.conf"), "old\n");
    assert_eq!(read(&demo, "apt/etc/dropped"), "dropped\n");
    assert!(!demo.0.path("demo/apt/etc/added").exists());

    // The release's rollback has left out a package that was held, and a file that somebody had edited.
    replace_in_file(&status, "Status: hold", "Status: install");
    let repeated = demo.run_ok(&["patch", "rollback", "15"]);
    assert_eq!(count_old_packages(), 4);
    assert!(repeated.contains("after the update: /etc/site.conf\n"), "{repeated}");
    assert_eq!(read(&demo, "apt/etc/site.conf"), "mine\n");
}

fn read(demo: &Demo, file: &str) -> String {
    fs::read_to_string(demo.0.path("demo").join(file)).unwrap()
}

fn unpack(folder: &Path) {
    let new_folder = folder.to_str().unwrap();
    RELEASE_0_1_4.unpack("hosts/files.tar.gz", folder);
    for link in ["opt/releases/1.0/var", "opt/releases/2.0/var"] {
        fs::remove_file(folder.join(link)).unwrap();
        symlink(folder.join("opt/shared/var"), folder.join(link)).unwrap();
    }
    rewrite_stored_paths(folder, new_folder);

    RELEASE_0_1_4.unpack("server/files.tar.gz", folder);
    let dump = RELEASE_0_1_4.read("server/database.sql");
    let dump = RELEASE_0_1_4.shift_to_present().apply(&dump);
    // The server forgets the hosts' facts, so that all which it then has come from the hosts' own files.
    let dump = dump.replace(STORED_FOLDER, new_folder) + "UPDATE host SET facts = '{}';";
    create_database(&dump, &folder.join("server/hearsay.db"));
}
