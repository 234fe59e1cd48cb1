//! A server and its host continue from the folders that release a4a1164 stored.

#[allow(dead_code, reason = "the server's tests compare the responses")]
#[path = "../../../released/answers.rs"]
mod answers;
#[path = "../../../released/times.rs"]
mod times;

use std::fs::{self, File};
use std::process::Command;

use crate::jobs::Demo;
use crate::support::Place;

/// Unpacks the files of a part of the release into a new folder.
fn unpack(place: &Place, part: &str, folder: &str) {
    fs::create_dir_all(place.path(folder)).unwrap();
    let archive = format!("../released/a4a1164/{part}/files.tar.gz");
    assert!(Command::new("tar").args(["xozf", &archive, "-C"]).arg(place.path(folder)).status().unwrap().success());
}

/// Runs both as a demo, which ends their processes and creates no systemd unit.
fn restore() -> Demo {
    let demo = Demo::up("1");
    let place = &demo.0;
    for name in ["h1", "server"] {
        crate::following::stop(&demo, name);
    }
    let read = |name| fs::read_to_string(place.path(name)).unwrap();
    let enrolment: serde_json::Value = serde_json::from_str(&read("demo/h1/server")).unwrap();
    fs::remove_dir_all(place.path("demo/h1")).unwrap();
    for end in ["", "-wal", "-shm"] {
        let _ = fs::remove_file(place.path(&format!("demo/server/hearsay.db{end}")));
    }
    unpack(place, "server", "demo/server");
    answers::load("server/database.sql", &place.path("demo/server/hearsay.db"));
    unpack(place, "host", "demo/h1");
    place.write("demo/h1/server", &read("demo/h1/server").replace("TOKEN", enrolment["token"].as_str().unwrap()));
    fs::copy(place.path("demo/server/keyring"), place.path("demo/h1/keyring")).unwrap();

    // This starts the server, whose database does not know the demo's login.
    demo.run(&["demo", "up", "1"]);
    let url = format!("http://127.0.0.1:{}", read("demo/ports").split(' ').next().unwrap());
    let mut login = crate::support::hearsay(&["login", &url, "--name", "sample"]);
    login.env("HEARSAY_LOGIN", place.path("login.toml"));
    login.stdin(File::open(place.write("password", "sample-password-1")).unwrap());
    assert!(login.output().unwrap().status.success());
    demo.print(&["demo", "up", "1"]);
    demo
}

#[test]
fn an_update_of_a4a1164_rolls_back_its_job_is_retried_and_its_service_starts() {
    let demo = restore();
    let read = |name| fs::read_to_string(demo.0.path("demo/h1").join(name)).unwrap();
    assert_eq!(read("components/web/root/installed-version"), "2.0\n");
    demo.print(&["update", "rollback", "5"]);
    assert_eq!(read("components/web/root/installed-version"), "1.0\n");

    let retried = demo.run(&["job", "retry", "2", "--follow"]);
    assert!(retried.out.contains("h1  input blue\n"), "{retried:?}");

    let before = read("services/notes/keeper/storage/starts");
    demo.print(&["service", "start", "notes"]);
    assert_eq!(read("services/notes/keeper/storage/starts"), before + "grüezi\n");
}
