//! Tests the commands that an administrator meets first: choosing hosts, labels, scripts with input and variables, and
//! copying files.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use hearsay_testing::until;

use crate::following::{spawn_hearsay, wait_for_output};
use crate::jobs::Demo;

#[test]
fn labels_are_merged_and_choose_hosts() {
    let demo = Demo::up("4");
    for host in ["h1", "h2", "h3"] {
        demo.run_ok(&["host", "label", host, "--add", "role=web,rack=3"]);
        demo.run_ok(&["host", "label", host, "--add", "env=test", "--remove", "rack"]);
    }

    demo.run_ok(&["host", "label", "h2", "--replace", "role=web"]);

    let table = demo.run_ok(&["host", "ls", "--on", "h1"]);
    assert!(table.ends_with("  env=test,role=web\n"), "{table}");
    assert!(
        table.contains(concat!("  ", env!("CARGO_PKG_VERSION"), "  ")),
        "{table}"
    );

    let list = format!("@{},!h1", demo.0.write("hosts", "\u{feff}h1\r\nh4 # spare\r\n"));
    for (selector, expected) in [("role=web,&env=test,!h3", "h1"), ("h[2-3]", "h2 h3"), (&list, "h4")] {
        assert_eq!(
            demo.run_ok(&["exec", "--on", selector, "--dry-run", "--", "false"]),
            format!("1 exec  {expected}\n")
        );
    }
    assert_eq!(demo.run_ok(&["--json", "job", "ls"]), "");

    let commands = demo.run_ok(&["host", "add", "h9"]);
    assert!(
        commands.contains("\necho 'HEARSAY_NAME=h9' >> /etc/hearsay/host.env\n"),
        "{commands}"
    );
    assert!(!commands.contains(" > "), "no settings are overwritten: {commands}");
}

#[test]
fn a_script_gets_input_and_variables_that_no_process_list_shows() {
    let demo = Demo::up("1");
    let ready = demo.0.path("ready");
    let go = demo.0.path("go");
    // The script creates the file `ready` and then waits for `go`, so that the process list can be read while it runs.
    let script =
        "#!/bin/sh\r\n# hidden-7f3a\r\ntouch $1\r\nuntil [ -e $2 ]; do sleep 0.1; done\r\ncat; echo \"$A $PWD\"\r\n";
    let script = demo.0.write("run.sh", script);

    let flags = [
        "exec",
        "--on",
        "h1",
        "--script",
        &script,
        "--stdin",
        "--env",
        "A=hidden-7f3a",
        "--cwd",
        "/etc",
        "--",
    ];
    let mut exec = spawn_hearsay(
        &demo,
        &[&flags[..], &[ready.to_str().unwrap(), go.to_str().unwrap()]].concat(),
    );
    exec.stdin.take().unwrap().write_all(b"hidden-7f3a\n").unwrap();

    until("the script", || ready.exists());
    for process in fs::read_dir("/proc").unwrap() {
        let arguments = fs::read(process.unwrap().path().join("cmdline")).unwrap_or_default();
        assert!(!String::from_utf8_lossy(&arguments).contains("hidden-7f3a"));
    }

    fs::write(go, "").unwrap();
    let ended = wait_for_output(exec);
    let expected = "h1  hidden-7f3a\nh1  hidden-7f3a /etc\njob 1 SUCCESSFUL: 1 of 1 hosts succeeded\n";
    assert_eq!((ended.stdout.as_str(), ended.stderr.as_str()), (expected, ""));

    let shown = demo.run_ok(&["job", "show", "1"]);
    assert!(
        shown.contains("\n  env       A\n  stdin     12 bytes, hidden\n"),
        "{shown}"
    );

    assert!(
        demo.run_ok(&["exec", "--on", "h1", "--shell", "--", "seq 3 |", "tail -1"])
            .starts_with("h1  3\n")
    );
}

#[test]
fn put_says_what_it_has_done_to_a_private_file() {
    let demo = Demo::up("3");
    let key = demo.0.write("key", "secret\n");
    let copy = demo.0.path("copy").display().to_string();
    fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    let put = ["put", &key, &copy, "--on", "h1"];

    let planned = demo.run(&[&put[..], &["--dry-run"]].concat());
    assert!(planned.stdout.contains("would create (mode 600)"), "{planned:?}");
    assert!(demo.run_ok(&["job", "ls"]).ends_with(" (dry run)\n"));

    demo.run_ok(&[&put[..], &["--mode", "644"]].concat());
    assert!(
        demo.run_ok(&[&put[..], &["--preserve"]].concat())
            .starts_with("h1  changed (mode 600)\n")
    );
    assert_eq!(
        demo.run_ok(&["put", &key, &copy, "--on", "all"])
            .matches("  unchanged (mode 600)\n")
            .count(),
        3
    );
}
