//! Tests `hearsay put` of a folder, which merges it into a folder on the host. The hosts are local processes, so the
//! tests can read the results directly.

use std::fs;
use std::os::unix::fs::symlink;

use hearsay_testing::until;
use rustix::process::{Pid, Signal, kill_process};

use super::shared::SharedDemo;
use super::{binary_content, demo_path, file_mode, sorted_names, write_file};
use crate::jobs::Demo;
use crate::support::wait_for_text;

#[test]
fn a_folder_is_merged_as_a_whole_or_not_at_all() {
    let demo = Demo::up("1");
    write_file(&demo, "new/bin/run", &binary_content(300_000), 0o755);
    write_file(&demo, "new/app.conf", b"2", 0o644);
    write_file(&demo, "new/secret", b"s", 0o600);
    fs::create_dir(demo_path(&demo, "new/empty")).unwrap();
    symlink("bin/run", demo_path(&demo, "new/start")).unwrap();
    let conf = write_file(&demo, "app/app.conf", b"1", 0o640);
    let outside = write_file(&demo, "outside", b"o", 0o644);
    write_file(&demo, "app/data", b"d", 0o644);
    symlink(&outside, demo_path(&demo, "app/secret")).unwrap();

    let local = demo_path(&demo, "new");
    let remote = demo_path(&demo, "app");
    let put = |to: &str, flags: &[&str]| demo.run(&[&["put", &local, to, "--on", "h1"], flags].concat());

    let dry_run = put(&remote, &["--dry-run"]).stdout;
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
        failed.stdout.contains(&format!("exit code 4: {remote} is as before")),
        "{failed:?}"
    );
    assert_eq!(sorted_names(&remote), ["app.conf", "data", "secret"]);
    assert_eq!(
        (fs::read(&conf).unwrap(), fs::read(format!("{remote}/secret")).unwrap()),
        (b"1".into(), b"o".into())
    );

    let failed = put(&remote, &["--check", &format!("touch {remote}/bin/mine; exit 4")]);
    assert!(
        failed
            .stdout
            .contains(&format!("{remote}/bin has other files now, and stays")),
        "{failed:?}"
    );
    fs::remove_dir_all(format!("{remote}/bin")).unwrap();

    assert!(
        put(&format!("{remote}/"), &[])
            .stdout
            .starts_with("h1  changed (4 new, 2 replaced)\n")
    );
    assert_eq!(
        sorted_names(&remote),
        ["app.conf", "bin", "data", "empty", "secret", "start"]
    );
    assert_eq!(
        ["app.conf", "start", "secret"].map(|name| file_mode(format!("{remote}/{name}"))),
        [0o640, 0o755, 0o600]
    );
    assert_eq!(
        (fs::read(&conf).unwrap(), fs::read(&outside).unwrap()),
        (b"2".into(), b"o".into())
    );

    assert!(put(&remote, &[]).stdout.starts_with("h1  unchanged\n"));
    assert_eq!((put(&remote, &["--preserve"]).code, file_mode(&conf)), (Some(0), 0o644));
    assert_eq!(
        demo.run_ok(&["--json", "artifact", "ls"]).lines().count(),
        1,
        "equal folders are one artifact"
    );

    let fresh = demo_path(&demo, "fresh");
    assert_eq!(
        (put(&fresh, &["--check", "false"]).code, fs::exists(&fresh).unwrap()),
        (Some(1), false)
    );
    assert!(
        put(&fresh, &[])
            .stdout
            .starts_with("h1  changed (new folder, 6 new, 0 replaced)\n")
    );

    fs::remove_dir_all(format!("{fresh}/bin")).unwrap();
    symlink(format!("{remote}/empty"), format!("{fresh}/bin")).unwrap();
    assert!(put(&fresh, &[]).stdout.contains("bin: it is a file or a link"));
    assert_eq!(sorted_names(format!("{remote}/empty")).len(), 0);

    symlink("../outside", demo_path(&demo, "new/out")).unwrap();
    assert!(put(&remote, &[]).stderr.contains("may lead out of the folder"));
}

#[test]
fn the_old_files_come_back_if_the_runner_dies_during_the_check() {
    let demo = Demo::up("1");
    let file = write_file(&demo, "new/a", &binary_content(10), 0o644);
    write_file(&demo, "new/b/c", b"c", 0o644);
    let old = write_file(&demo, "app/a", b"old", 0o644);
    let surplus = write_file(&demo, "app/d/e", b"e", 0o644);
    let new = demo_path(&demo, "new");
    let app = demo_path(&demo, "app");

    for (flags, job) in [
        (&[&*new, &app][..], "1"),
        (&[&file, &old], "2"),
        (&[&new, &app, "--delete"], "3"),
    ] {
        let pid_file = demo.0.path(&format!("runner-{job}"));
        // The parent of the check is the runner, the process that carries out the task on the host.
        let check = format!("echo $PPID > {}; sleep 60", pid_file.display());
        demo.run_ok(&[&["put", "--on", "h1", "--check", &check, "--detach"], flags].concat());
        wait_for_text(&pid_file, "\n");
        assert_eq!(fs::read(&old).unwrap(), binary_content(10));
        assert_eq!(fs::exists(&surplus).unwrap(), job != "3");

        let runner = fs::read_to_string(pid_file).unwrap().trim().parse().unwrap();
        kill_process(Pid::from_raw(runner).unwrap(), Signal::KILL).unwrap();
        until("the end of the job", || {
            demo.run(&["job", "show", job]).stdout.contains("FAILED by admin")
        });
        assert_eq!(
            (sorted_names(demo_path(&demo, "app")), fs::read(&old).unwrap()),
            (vec!["a".into(), "d".into()], b"old".into())
        );
        assert_eq!(fs::read(&surplus).unwrap(), b"e");
    }
}

#[test]
fn a_private_file_does_not_replace_a_public_one() {
    let demo = SharedDemo::add_host();
    let host = demo.host.as_str();
    write_file(&demo, "new/key", b"2", 0o600);
    write_file(&demo, "app/key", b"1", 0o644);

    let put = demo.run(&["put", &demo_path(&demo, "new"), &demo_path(&demo, "app"), "--on", host]);
    assert!(
        put.code == Some(1) && put.stdout.contains("key: it has the mode 644"),
        "{put:?}"
    );
}
