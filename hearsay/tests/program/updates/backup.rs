//! Tests what survives when the server is restored from a backup: updates can still be rolled back, and running
//! commands continue or fail with a clear error.
//!
//! An update has the number of its job.

use super::*;

#[test]
fn an_update_is_rolled_back_after_a_restore() {
    let fleet = Fleet::with_hosts(2);
    let demo = &fleet.demo;
    assert_eq!(demo.run(&fleet.update_arguments("web=2", &[])).code, Some(0));
    assert!(
        demo.run(&["job", "rm", "2"])
            .stderr
            .contains("update 2, which can still be rolled back")
    );
    assert_eq!(demo.run(&["job", "rm", "1"]).code, Some(0));

    let data = demo.0.path("demo/server");
    let file = demo.0.write("server.tar.gz", "");
    let written = demo.run_ok(&["server", "backup", &file, "--data", data.to_str().unwrap()]);
    assert!(written.contains("(hosts: 2, last job: 2, "), "{written}");

    let restored = restore_backup(demo, &file).stdout;
    assert!(restored.starts_with("restored the state of "), "{restored}");
    assert_eq!(demo.run(&["demo", "up", "2"]).code, Some(0));
    let undone = demo.run(&["update", "rollback", "2"]);
    assert_eq!(
        code_and_last_line(&undone),
        (Some(0), "update 2 ROLLED_BACK: 2 restored; requested by admin")
    );
    assert_eq!(fleet.versions(), "1 1");
    assert_eq!(demo.run(&["job", "rm", "2", "3"]).code, Some(0));
}

#[test]
fn a_command_that_the_backup_knows_outlives_a_restore() {
    let demo = Demo::up("1");
    let [began, go_on] = ["began", "go-on"].map(|name| demo.0.path(name));
    let script = format!("echo one; touch {began:?}; until [ -e {go_on:?} ]; do sleep 0.05; done; echo two");
    demo.run_ok(&["exec", "--on", "h1", "--detach", "--shell", &script]);
    until("the command's start", || began.exists());

    let data = demo.0.path("demo/server");
    let file = demo.0.write("server.tar.gz", "");
    demo.run_ok(&["server", "backup", &file, "--data", data.to_str().unwrap()]);
    // This job is newer than the backup, so the restored server does not know it.
    demo.run_ok(&["exec", "--on", "h1", "--shell", "true"]);

    let restored = restore_backup(&demo, &file);
    assert!(restored.stderr.contains("the backup has open jobs: 1."), "{restored:?}");
    assert!(
        restored
            .stdout
            .contains("cancels all running commands of jobs after number 1"),
        "{restored:?}"
    );

    assert_eq!(demo.run(&["demo", "up", "1"]).code, Some(0));
    demo.0.write("go-on", "");
    let followed = demo.run(&["job", "follow", "1"]);
    assert!(
        followed.code == Some(0) && followed.stdout.contains("one") && followed.stdout.contains("two"),
        "{followed:?}"
    );
}

#[test]
fn a_waiting_command_does_not_take_another_job_with_its_number_for_its_own() {
    let demo = Demo::up("1");
    let data = demo.0.path("demo/server");
    let file = demo.0.write("server.tar.gz", "");
    demo.run_ok(&["server", "backup", &file, "--data", data.to_str().unwrap()]);

    let began = demo.0.path("began");
    let waiting = spawn_hearsay(
        &demo,
        &["exec", "--on", "h1", "--shell", &format!("touch {began:?}; sleep 60")],
    );
    until("the command's start", || began.exists());
    // The client is paused, so that it notices nothing until another job has taken its job's number.
    kill_process(Pid::from_child(&waiting), Signal::STOP).unwrap();

    // Otherwise the end of its login would stop the client.
    restore_backup_with(&demo, &["--keep-access", &file]);
    assert_eq!(demo.run(&["demo", "up", "1"]).code, Some(0));
    assert!(
        demo.run_ok(&["exec", "--on", "h1", "--", "true"])
            .contains("job 1 SUCCESSFUL")
    );

    kill_process(Pid::from_child(&waiting), Signal::CONT).unwrap();
    let ended = wait_for_output(waiting);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("job 1 is another one now"),
        "{ended:?}"
    );
}

/// Kills the demo's server, and replaces its data folder with the backup in `file`. Returns the output of the restore.
pub(crate) fn restore_backup(demo: &Demo, file: &str) -> CommandOutput {
    restore_backup_with(demo, &[file])
}

fn restore_backup_with(demo: &Demo, arguments: &[&str]) -> CommandOutput {
    let data = demo.0.path("demo/server");
    // The server writes its process id into the file `lock`, and keeps that file locked while it runs.
    let server = fs::read_to_string(data.join("lock")).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(server).unwrap(), Signal::KILL).unwrap();
    until("the end of the server", || {
        fs::File::open(data.join("lock")).unwrap().try_lock().is_ok()
    });

    fs::remove_dir_all(&data).unwrap();
    demo.run(&[&["server", "--data", data.to_str().unwrap(), "restore"], arguments].concat())
}
