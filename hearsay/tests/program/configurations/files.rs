//! Tests what an apply and its rollback do with files: modes, links, removals and secrets.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::Fleet;

#[test]
fn files_and_links_return_as_they_were() {
    let fleet = Fleet::with_hosts(1);
    fleet.write("h1/kept", "by hand");
    fleet.write("h1/gone", "by hand too");
    fleet.write("h1/target", "behind the link");
    fs::set_permissions(fleet.path("h1/kept"), Permissions::from_mode(0o640)).unwrap();
    symlink("target", fleet.path("h1/link")).unwrap();
    symlink("nowhere", fleet.path("h1/dangling")).unwrap();
    fs::write(fleet.path("fleet/binary"), b"\xff\0\r\n").unwrap();
    fleet.declare(
        r#"file."DIR/kept".content = "new"
           file."DIR/gone".absent = true
           file."DIR/dangling".absent = true
           file."DIR/link".content = "a file"
           file."DIR/new/deep/binary" = { source = "binary", mode = "755" }"#,
    );

    // The file `kept` is private, so its content is not shown.
    let plan = fleet.assert_exit(
        "plan FOLDER",
        4,
        "file h1/kept: content differs\n  file h1/link: is a symbolic link",
    );
    assert!(!plan.contains("by hand"), "{plan}");

    fleet.apply("1 updated");
    let contents = || ["kept", "gone", "link", "target"].map(|name| fleet.read(&format!("h1/{name}")));
    assert_eq!(contents(), ["new", "missing", "a file", "behind the link"]);
    assert_eq!(fs::read(fleet.path("h1/new/deep/binary")).unwrap(), b"\xff\0\r\n");
    assert_eq!(
        [fleet.mode("h1/kept"), fleet.mode("h1/new/deep/binary")],
        [0o640, 0o755]
    );
    assert!(!fleet.path("h1/dangling").is_symlink());

    fleet.write("h1/kept", "an edit after the apply");
    fleet.roll_back(fleet.last_update());
    assert_eq!(
        contents(),
        ["by hand", "by hand too", "behind the link", "behind the link"]
    );
    assert_eq!(fleet.mode("h1/kept"), 0o640);
    assert!(fleet.path("h1/dangling").is_symlink());
    assert_eq!(fs::read_dir(fleet.path("h1")).unwrap().count(), 5);

    let overwritten = "demo/h1/components/fleet/overwritten";
    assert_eq!(fleet.mode(overwritten), 0o700);
    assert_eq!(fleet.files_with(overwritten, "by hand").len(), 2);
    assert_eq!(fleet.files_with(overwritten, "an edit after").len(), 1);
}

#[test]
fn what_leaves_the_folder_stays_and_is_no_longer_watched() {
    let fleet = Fleet::with_hosts(2);
    fleet.apply("2 updated");

    fs::remove_file(fleet.path("fleet/h2.toml")).unwrap();
    fleet.assert_exit(
        "plan FOLDER",
        4,
        "h2\n  file h2/app.conf: has left the folder, and stays unmanaged\n",
    );
    fleet.apply("1 updated, 1 unchanged");
    fleet.assert_exit("plan FOLDER", 0, ": 2 unchanged");
    fleet.write("h2/app.conf", "port = 1");
    fleet.assert_exit("drift", 0, "nothing has drifted");
    assert!(!fleet.run("health").stdout.contains("h2"));
    assert_eq!(fleet.ports(), "80 1");
}

#[test]
fn two_configurations_cannot_fight_over_a_file() {
    let fleet = Fleet::with_hosts(1);
    fleet.apply("1 updated");
    fleet.set_port("81");
    fleet.assert_exit(
        "apply FOLDER --name other",
        1,
        "the configuration fleet manages the file h1/app.conf differently",
    );
    assert_eq!(fleet.ports(), "80");
}

#[test]
fn a_secret_reaches_only_its_file() {
    let fleet = Fleet::with_hosts(1);
    fleet.write("fleet/db.j2", "password = {{ secrets.pw }} # variable-{{ port }}\n");
    let file = r#"file."DIR/db" = { template = "db.j2", secrets = "pw", mode = "644", check = "cat DIR/db; CHECK" }"#;
    fleet.declare(&file.replace("CHECK", "true"));
    fleet.assert_exit("apply FOLDER", 1, "there is no secret pw");

    fleet.set_secret("first-value");
    fleet.apply("1 updated");
    assert_eq!(fleet.read("h1/db"), "password = first-value # variable-80\n");

    fleet.set_secret("second-value");
    fleet.assert_exit("drift", 4, "hosts, variables or secrets have changed");
    fleet.assert_exit("plan FOLDER", 4, "file h1/db: content differs\nfleet ");
    fleet.declare(&file.replace("CHECK", "false"));
    fleet.assert_exit("apply FOLDER", 1, "exited with code 1: password = *** #");

    // The file no longer has a secret, but its old content does.
    fleet.declare(r#"file."DIR/db".content = "open""#);
    fleet.assert_exit("plan FOLDER", 4, "file h1/db: content differs\nfleet ");

    for text in ["first-value", "second-value", "secrets.pw"] {
        assert_eq!(
            fleet.files_with("demo/server", text),
            [""; 0].map(std::path::PathBuf::from),
            "{text}"
        );
    }
}

#[test]
fn a_viewer_sees_what_has_changed_but_no_content() {
    let fleet = Fleet::with_hosts(1);
    fleet.assert_exit("plan FOLDER", 4, "+port = 80");
    fleet.apply("1 updated");
    fleet.write("h1/app.conf", "port = 1");
    fleet.assert_exit("drift", 4, "content differs");

    fleet
        .demo
        .run_ok(&["account", "add", "eye", "--role", "viewer", "--no-password"]);
    let token = fleet.demo.run_ok(&["token", "add", "--account", "eye"]);
    let admin = fleet.read("login.toml");
    fleet.write("login.toml", &token);

    fleet.assert_exit("drift", 4, "h1/app.conf  content differs");
    fleet.assert_exit("update show 2", 0, "file h1/app.conf: is missing");
    fleet.assert_exit("plan FOLDER", 1, "operator");
    fleet.assert_exit("apply FOLDER", 1, "operator");
    for job in ["job log 1", "job log 2"] {
        assert!(!fleet.run(job).stdout.contains("port = 80"), "{job}");
    }
    fleet.write("login.toml", &admin);
}
