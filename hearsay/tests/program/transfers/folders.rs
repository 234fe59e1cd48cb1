//! Tests `hearsay put` of a folder, which merges it into a folder on the host. The hosts are local processes, so the
//! tests can read the results directly.

use std::fs;
use std::os::unix::fs::symlink;

use rustix::process::{Pid, Signal, kill_process};
use test_support::until;

use super::shared::SharedDemo;
use super::{binary, mode, names, path, write};
use crate::jobs::Demo;
use crate::support::wait_for;

#[test]
fn a_folder_is_merged_as_a_whole_or_not_at_all() {
    let demo = Demo::up("1");
    write(&demo, "new/bin/run", &binary(300_000), 0o755);
    write(&demo, "new/app.conf", b"2", 0o644);
    write(&demo, "new/secret", b"s", 0o600);
    fs::create_dir(path(&demo, "new/empty")).unwrap();
    symlink("bin/run", path(&demo, "new/start")).unwrap();
    let conf = write(&demo, "app/app.conf", b"1", 0o640);
    let outside = write(&demo, "outside", b"o", 0o644);
    write(&demo, "app/data", b"d", 0o644);
    symlink(&outside, path(&demo, "app/secret")).unwrap();

    let local = path(&demo, "new");
    let remote = path(&demo, "app");
    let put = |to: &str, flags: &[&str]| demo.run(&[&["put", &local, to, "--on", "h1"], flags].concat());

    let dry_run = put(&remote, &["--dry-run"]).out;
    assert!(
        dry_run.contains("replace app.conf\nh1  create  bin/\n") && dry_run.contains("(4 new, 2 replaced)"),
        "{dry_run}"
    );
    let failed = put(
        &remote,
        &[
            "--check",
            &format!("grep -q 2 {conf} && test -x {remote}/start && exit 4"),
        ],
    );
    assert!(
        failed.out.contains(&format!("exit code 4: {remote} is as before")),
        "{failed:?}"
    );
    assert_eq!(names(&remote), ["app.conf", "data", "secret"]);
    assert_eq!(
        (fs::read(&conf).unwrap(), fs::read(format!("{remote}/secret")).unwrap()),
        (b"1".into(), b"o".into())
    );

    let failed = put(&remote, &["--check", &format!("touch {remote}/bin/mine; exit 4")]);
    assert!(
        failed
            .out
            .contains(&format!("{remote}/bin has other files now, and stays")),
        "{failed:?}"
    );
    fs::remove_dir_all(format!("{remote}/bin")).unwrap();

    assert!(
        put(&format!("{remote}/"), &[])
            .out
            .starts_with("h1  changed (4 new, 2 replaced)\n")
    );
    assert_eq!(names(&remote), ["app.conf", "bin", "data", "empty", "secret", "start"]);
    assert_eq!(
        ["app.conf", "start", "secret"].map(|name| mode(format!("{remote}/{name}"))),
        [0o640, 0o755, 0o600]
    );
    assert_eq!(
        (fs::read(&conf).unwrap(), fs::read(&outside).unwrap()),
        (b"2".into(), b"o".into())
    );

    assert!(put(&remote, &[]).out.starts_with("h1  unchanged\n"));
    assert_eq!((put(&remote, &["--preserve"]).code, mode(&conf)), (Some(0), 0o644));
    assert_eq!(
        demo.print(&["--json", "artifact", "ls"]).lines().count(),
        1,
        "equal folders are one artifact"
    );

    let fresh = path(&demo, "fresh");
    assert_eq!(
        (put(&fresh, &["--check", "false"]).code, fs::exists(&fresh).unwrap()),
        (Some(1), false)
    );
    assert!(
        put(&fresh, &[])
            .out
            .starts_with("h1  changed (new folder, 6 new, 0 replaced)\n")
    );

    fs::remove_dir_all(format!("{fresh}/bin")).unwrap();
    symlink(format!("{remote}/empty"), format!("{fresh}/bin")).unwrap();
    assert!(put(&fresh, &[]).out.contains("bin: it is a file or a link"));
    assert_eq!(names(format!("{remote}/empty")).len(), 0);

    symlink("../outside", path(&demo, "new/out")).unwrap();
    assert!(put(&remote, &[]).error.contains("may lead out of the folder"));
}

#[test]
fn the_old_files_come_back_if_the_runner_dies_during_the_check() {
    let demo = Demo::up("1");
    let file = write(&demo, "new/a", &binary(10), 0o644);
    write(&demo, "new/b/c", b"c", 0o644);
    let old = write(&demo, "app/a", b"old", 0o644);
    let surplus = write(&demo, "app/d/e", b"e", 0o644);
    let new = path(&demo, "new");
    let app = path(&demo, "app");

    for (flags, job) in [
        (&[&*new, &app][..], "1"),
        (&[&file, &old], "2"),
        (&[&new, &app, "--delete"], "3"),
    ] {
        let pid_file = demo.0.path(&format!("runner-{job}"));
        // The parent of the check is the runner, the process that carries out the task on the host.
        let check = format!("echo $PPID > {}; sleep 60", pid_file.display());
        demo.print(&[&["put", "--on", "h1", "--check", &check, "--detach"], flags].concat());
        wait_for(&pid_file, "\n");
        assert_eq!(fs::read(&old).unwrap(), binary(10));
        assert_eq!(fs::exists(&surplus).unwrap(), job != "3");

        let runner = fs::read_to_string(pid_file).unwrap().trim().parse().unwrap();
        kill_process(Pid::from_raw(runner).unwrap(), Signal::KILL).unwrap();
        until("the end of the job", || {
            demo.run(&["job", "show", job]).out.contains("FAILED by admin")
        });
        assert_eq!(
            (names(path(&demo, "app")), fs::read(&old).unwrap()),
            (vec!["a".into(), "d".into()], b"old".into())
        );
        assert_eq!(fs::read(&surplus).unwrap(), b"e");
    }
}

#[test]
fn a_private_file_that_replaces_a_public_one_draws_a_warning() {
    let demo = SharedDemo::join();
    let host = demo.host.as_str();
    write(&demo, "new/key", b"2", 0o600);
    write(&demo, "app/key", b"1", 0o644);

    let put = demo.print(&["put", &path(&demo, "new"), &path(&demo, "app"), "--on", host]);
    assert!(put.contains("warning: key is private (mode 600)"), "{put}");
}
