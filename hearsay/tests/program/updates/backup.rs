//! An update can still be rolled back after `job rm` and a restore.

use super::*;

#[test]
fn an_update_is_rolled_back_after_a_restore() {
    let fleet = Fleet::up(2);
    let demo = &fleet.demo;
    assert_eq!(demo.run(&fleet.update("web=2", &[])).code, Some(0));
    assert!(demo.run(&["job", "rm", "2"]).error.contains("update 2, which can still be rolled back"));
    demo.print(&["job", "rm", "1"]);
    let (data, file) = (demo.0.path("demo/server"), demo.0.write("server.tar.gz", ""));
    let written = demo.print(&["server", "backup", &file, "--data", data.to_str().unwrap()]);
    assert!(written.contains("(hosts: 2, last job: 2, "), "{written}");

    let server = fs::read_to_string(data.join("lock")).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(server).unwrap(), Signal::KILL).unwrap();
    until("the end of the server", || fs::File::open(data.join("lock")).unwrap().try_lock().is_ok());
    fs::remove_dir_all(&data).unwrap();
    let restored = demo.print(&["server", "--data", data.to_str().unwrap(), "restore", &file]);
    assert!(restored.starts_with("restored the state of "), "{restored}");
    assert_eq!(demo.run(&["demo", "up", "2"]).code, Some(0));
    let undone = demo.run(&["update", "rollback", "2"]);
    assert_eq!(last_line(&undone), (Some(0), "update 2 ROLLED_BACK: 2 restored; requested by admin"));
    assert_eq!(fleet.versions(), "1 1");
    demo.print(&["job", "rm", "2", "3"]);
}
