//! Tests that a server and its hosts continue from the folders that an earlier release stored. The commit a4a1164 is
//! release 0.1.2.
//!
//! The numbers of jobs, updates and patches in the commands are those of the samples.

#[path = "../../../checks/released/answers.rs"]
mod answers;
mod release_0_1_4;
#[path = "../../../checks/released/times.rs"]
mod times;

use std::fs::{self, File};
use std::path::Path;

use hearsay_testing::need::{APT, require};

use self::answers::{RELEASE_0_1_2, RELEASE_0_1_3, create_database};
use crate::following::stop_process;
use crate::jobs::Demo;
use crate::support::{CommandOutput, hearsay};

/// The folder in which release 0.1.3 had its server, its hosts, `opt` and the package root `apt`.
const STORED_FOLDER: &str = "/srv/sample";

#[test]
fn an_update_of_a4a1164_rolls_back_its_job_is_retried_and_its_service_starts() {
    let demo = restore_demo(&["h1"], |folder| {
        RELEASE_0_1_2.unpack("server/files.tar.gz", &folder.join("server"));
        RELEASE_0_1_2.load("server/database.sql", &folder.join("server/hearsay.db"));
        RELEASE_0_1_2.unpack("host/files.tar.gz", &folder.join("h1"));
    });
    let read = |name| fs::read_to_string(demo.0.path("demo/h1").join(name)).unwrap();

    assert_eq!(read("components/web/root/installed-version"), "2.0\n");
    demo.run_ok(&["update", "rollback", "5"]);
    assert_eq!(read("components/web/root/installed-version"), "1.0\n");

    let retried = demo.run(&["job", "retry", "2", "--follow"]);
    assert!(retried.stdout.contains("h1  input blue\n"), "{retried:?}");

    let before = read("services/notes/keeper/storage/starts");
    demo.run_ok(&["service", "start", "notes", "--soak", "0s"]);
    assert_eq!(read("services/notes/keeper/storage/starts"), before + "grüezi\n");
}

#[test]
fn the_hosts_of_0_1_3_run_its_job_schedule_and_service_and_roll_back_its_update_and_patch() {
    let demo = restore_demo(&["h1", "h2"], unpack_0_1_3);
    let read = |name| fs::read_to_string(demo.0.path("demo").join(name)).unwrap();

    // The script prints its input, a variable, a secret and the length of that. All were stored encrypted.
    let retried = demo.run(&["job", "retry", "1", "--follow"]);
    assert!(
        retried.code == Some(0) && retried.stdout.contains("h1  input blue *** 15\n"),
        "{retried:?}"
    );

    let scheduled = demo.run_ok(&["schedule", "run", "nightly"]);
    assert!(scheduled.contains("h1  saved red\n"), "{scheduled}");

    assert_eq!(read("opt/current/version"), "2.0\n");
    demo.run_ok(&["update", "rollback", "4"]);
    assert_eq!(read("opt/current/version"), "1.0\n");

    if require(&[APT]) {
        // No test may go on with an agent that sees this machine's packages. The file `lock` has its process ID.
        let variables = fs::read_to_string(format!("/proc/{}/environ", read("h1/lock").trim())).unwrap();
        assert!(variables.contains(&format!("DPKG_ROOT={}\0", demo.0.path("demo/apt").display())));

        assert!(read("apt/var/lib/dpkg/status").contains("Version: 1.1\n"));
        // That release has saved no copy of `/etc`, so the rollback is incomplete.
        assert_eq!(demo.run(&["patch", "rollback", "6"]).code, Some(4));

        // Both packages now have this version.
        assert_eq!(read("apt/var/lib/dpkg/status").matches("Version: 1.0\n").count(), 2);
    }

    // The promotion has exchanged the members' roles, but their folders keep the names of the first ones.
    demo.run_ok(&["service", "start", "pair", "--soak", "0s"]);
    assert_eq!(
        read("h1/services/pair/primary/storage/starts"),
        "primary word=grüezi\nspare word=grüezi\n"
    );
    assert_eq!(
        read("h2/services/pair/spare/storage/starts"),
        "spare word=grüezi\npromoted\nprimary word=grüezi\n"
    );
}

#[test]
fn an_own_stack_of_0_1_3_keeps_its_name_although_a_built_in_stack_has_it_now() {
    // Version 4 is that of the built-in `postgres`.
    for version in ["1", "4"] {
        let demo = restore_demo(&["h1", "h2"], |folder| {
            unpack_edited_0_1_3(folder, |dump| rename_stack(&dump, version));
        });

        demo.run_ok(&["service", "set", "pair", "--stack", "postgres", "conf.word=own"]);
        demo.run_ok(&["service", "start", "pair", "--soak", "0s"]);
        let starts = fs::read_to_string(demo.0.path("demo/h2/services/pair/spare/storage/starts")).unwrap();
        assert!(starts.ends_with("primary word=own\n"), "{starts}");

        for name in ["postgres".to_owned(), format!("postgres={version}")] {
            let shown = demo.run_ok(&["stack", "show", &name]);
            assert!(shown.contains("a spare can be promoted"), "{shown}");
        }

        // Unless the own stack has its version, the built-in one is still available under that.
        let built_in = demo.run_ok(&["stack", "show", "postgres=4"]);
        assert_eq!(built_in.contains("standby"), version == "1", "{built_in}");
    }
}

/// Calls the sample's stack `postgres` in a dump of its database, and gives it this version.
fn rename_stack(dump: &str, version: &str) -> String {
    let manifest = format!(r#"{{"name":"postgres","version":"{version}""#);
    let row = format!(r#""stack" VALUES('postgres','{version}'"#);

    dump.replace(r#"{"name":"pair","version":"1""#, &manifest)
        .replace(r#""stack" VALUES('pair','1'"#, &row)
}

/// Runs a release's server and hosts as a demo, which ends their processes and creates no systemd unit.
///
/// `unpack` puts the release's files into the demo's folder.
fn restore_demo(hosts: &[&str], unpack: impl FnOnce(&Path)) -> Demo {
    // The samples have no identity, gossip key or join token, so a new demo provides them.
    let demo = Demo::up("1");
    let folder = demo.0.path("demo");
    stop_process(&demo, "h1");
    stop_process(&demo, "server");
    // A host's file `server` has its join token, for which the samples have the placeholder `TOKEN`.
    let enrolment: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("h1/server")).unwrap()).unwrap();

    fs::remove_dir_all(folder.join("h1")).unwrap();
    for suffix in ["", "-wal", "-shm"] {
        let _ = fs::remove_file(folder.join(format!("server/hearsay.db{suffix}")));
    }
    unpack(&folder);
    for host in hosts {
        replace_in_file(
            &folder.join(host).join("server"),
            "TOKEN",
            enrolment["token"].as_str().unwrap(),
        );
        fs::copy(folder.join("server/keyring"), folder.join(host).join("keyring")).unwrap();
    }

    // The first call starts the processes and then fails, since the release's database does not know the demo's login.
    start_processes(&demo, hosts.len());
    log_in(&demo);
    let started = start_processes(&demo, hosts.len());
    assert_eq!(started.code, Some(0), "{started:?}");

    demo
}

/// Starts what does not run, and waits for the hosts. They see the packages in the demo's `apt`, never this machine's.
fn start_processes(demo: &Demo, host_count: usize) -> CommandOutput {
    let mut command = hearsay(&["demo", "up", &host_count.to_string()]);
    command.env("HEARSAY_LOGIN", demo.0.path("login.toml"));
    command.env("APT_CONFIG", demo.0.path("demo/apt/apt.conf"));
    command.env("DPKG_ROOT", demo.0.path("demo/apt"));
    command.output().unwrap().into()
}

fn log_in(demo: &Demo) {
    // The first port in this file is that of the HTTP API.
    let ports = fs::read_to_string(demo.0.path("demo/ports")).unwrap();
    let url = format!("http://127.0.0.1:{}", ports.split(' ').next().unwrap());
    let password = File::open(demo.0.write("password", "sample-password-1")).unwrap();

    let mut command = hearsay(&["login", &url, "--name", "sample"]);
    let output = command
        .env("HEARSAY_LOGIN", demo.0.path("login.toml"))
        .stdin(password)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn unpack_0_1_3(folder: &Path) {
    unpack_edited_0_1_3(folder, |dump| dump);
}

/// Unpacks the sample of release 0.1.3. `edit` may change the dump of its database.
fn unpack_edited_0_1_3(folder: &Path, edit: impl FnOnce(String) -> String) {
    let new_folder = folder.to_str().unwrap();
    RELEASE_0_1_3.unpack("hosts/files.tar.gz", folder);
    rewrite_stored_paths(folder, new_folder);

    RELEASE_0_1_3.unpack("server/files.tar.gz", folder);
    // The stored times are shifted, as if the release had written its database just now.
    let dump = RELEASE_0_1_3
        .shift_to_present()
        .apply(&RELEASE_0_1_3.read("server/database.sql"));
    // The webhook has a fixed address, at which the server's own test of this sample may be waiting for it.
    let dump = dump.replace(STORED_FOLDER, new_folder) + "DELETE FROM webhook;";
    create_database(&edit(dump), &folder.join("server/hearsay.db"));
}

/// Replaces [`STORED_FOLDER`] in all files below a folder.
fn rewrite_stored_paths(folder: &Path, new_folder: &str) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            rewrite_stored_paths(&path, new_folder);
        } else if fs::read_to_string(&path).is_ok_and(|text| text.contains(STORED_FOLDER)) {
            replace_in_file(&path, STORED_FOLDER, new_folder);
        }
    }
}

fn replace_in_file(file: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(file).unwrap();
    fs::write(file, text.replace(old, new)).unwrap();
}
