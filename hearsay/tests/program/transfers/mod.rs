//! Tests file transfers: artifacts, `put` of any file or folder, and `get`. The tests run on the hosts of
//! `hearsay demo`, which are local processes and share this machine's file system.

mod folders;
mod interruptions;
mod options;
mod shared;

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;

use self::shared::SharedDemo;
use crate::following::{spawn_hearsay, wait_for_output};
use crate::jobs::Demo;
use crate::support::hearsay;

/// Returns `length` bytes that are not text. They repeat every 251 bytes, a prime, so that consecutive chunks of a
/// transfer differ.
fn binary_content(length: usize) -> Vec<u8> {
    let block: Vec<u8> = (0..=250).collect();
    let mut bytes = block.repeat(length / block.len() + 1);
    bytes.truncate(length);
    bytes
}

fn demo_path(demo: &Demo, name: &str) -> String {
    demo.0.path(name).display().to_string()
}

/// Writes a file with this mode below the demo's folder, creating its parent folders, and returns its path.
fn write_file(demo: &Demo, name: &str, content: &[u8], mode: u32) -> String {
    let path = demo_path(demo, name);
    fs::create_dir_all(Path::new(&path).parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    path
}

fn file_mode(path: impl AsRef<Path>) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

/// Returns the sorted names of the entries in a folder. The list is empty if the folder cannot be read.
fn sorted_names(folder: impl AsRef<Path>) -> Vec<String> {
    let names = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<String> = names
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    names
}

#[test]
fn artifacts_are_added_listed_and_removed() {
    /// The SHA-256 of `abc`.
    const ABC_SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let demo = Demo::up("1");

    let mut add = spawn_hearsay(&demo, &["artifact", "add", "-"]);
    add.stdin.take().unwrap().write_all(b"abc").unwrap();
    assert_eq!(wait_for_output(add).stdout, format!("{ABC_SHA256}\n"));

    // A file named `-` does not take the place of standard input.
    write_file(&demo, "here/-", b"another content", 0o600);
    let added = hearsay(&["artifact", "add", "-"])
        .env("HEARSAY_LOGIN", demo.0.path("login.toml"))
        .current_dir(demo.0.path("here"))
        .stdin(fs::File::open(demo.0.write("abc", "abc")).unwrap())
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&added.stdout), format!("{ABC_SHA256}\n"));

    assert_eq!(
        demo.run_ok(&["artifact", "add", &demo.0.write("abc", "abc")]),
        format!("{ABC_SHA256}\n")
    );
    assert!(
        demo.run_ok(&["artifact", "ls"])
            .contains(&format!("\n{ABC_SHA256}  3 B"))
    );

    demo.run_ok(&["artifact", "rm", &ABC_SHA256.to_uppercase()]);
    assert_eq!(demo.run_ok(&["--json", "artifact", "ls"]), "");
    assert!(
        demo.run(&["artifact", "rm", ABC_SHA256])
            .stderr
            .contains("admin has no artifact")
    );

    for (file, expected) in [
        ("/dev/zero", "is a device"),
        ("/", "is a folder"),
        ("/none", "cannot read /none"),
    ] {
        let ended = demo.run(&["artifact", "add", file]);
        assert!(ended.code == Some(2) && ended.stderr.contains(expected), "{ended:?}");
    }
}

#[test]
fn a_binary_file_is_put_with_a_dry_run_and_a_check() {
    let demo = Demo::up("2");
    let content = binary_content(3_000_000);
    let local = write_file(&demo, "new", &content, 0o755);
    let remote = write_file(&demo, "there/app", b"old", 0o640);
    let put = |flags: &[&str]| demo.run(&[&["put", &local, &remote], flags].concat());

    assert_eq!(put(&["--on", "h9"]).code, Some(1));
    assert_eq!(
        demo.run_ok(&["--json", "artifact", "ls"]),
        "",
        "a wrong job costs no upload"
    );

    let dry_run = put(&["--on", "h1", "--dry-run"]);
    assert!(
        dry_run
            .stdout
            .contains("the content differs: 3 bytes become 3000000 bytes\n"),
        "{dry_run:?}"
    );

    let failed = put(&["--on", "h1", "--check", &format!("cmp {local} {remote} && exit 4")]);
    assert!(
        failed.stdout.contains(&format!("exit code 4: {remote} is as before")),
        "{failed:?}"
    );

    let empty = demo.run(&["put", "-", &remote, "--on", "h1"]);
    assert!(
        empty.code == Some(1) && empty.stderr.contains("standard input gave no content"),
        "{empty:?}"
    );
    assert_eq!(fs::read(&remote).unwrap(), b"old");

    // Both hosts write to the same path, so the second one finds the file already in place.
    let ended = put(&["--on", "all"]);
    assert!(
        ended.stdout.contains("  changed (mode 640)\n") && ended.stdout.contains("  unchanged (mode 640)\n"),
        "{ended:?}"
    );
    assert!(fs::read(&remote).unwrap() == content);

    assert_eq!(
        (put(&["--on", "h1", "--preserve"]).code, file_mode(&remote)),
        (Some(0), 0o755)
    );
    assert_eq!(sorted_names(demo_path(&demo, "there")), ["app"]);

    let shown = demo.run_ok(&["job", "show", "4"]);
    assert!(
        shown.contains(&format!("put {remote}\n")) && shown.contains("1 file") && !shown.contains("/proc"),
        "{shown}"
    );

    // This overwrites the server's copy of the file with zeros.
    let artifact = demo
        .0
        .path("demo/server/artifacts")
        .join(demo.run_ok(&["artifact", "add", &local]).trim());
    fs::write(artifact, vec![0; content.len()]).unwrap();
    fs::write(&remote, "old").unwrap();
    assert!(put(&["--on", "h1"]).stdout.contains("the server's copy is damaged"));
    assert_eq!(fs::read(&remote).unwrap(), b"old");
}

#[test]
fn a_job_file_copies_a_long_text_and_a_dry_run_compares_it() {
    let demo = SharedDemo::add_host();
    let host = demo.host.as_str();
    let text: String = (0..40_000).map(|number| format!("{number}\n")).collect();
    let remote = demo.0.write("old", &text.replace("\n777\n", "\nseven\n"));
    let local = write_file(&demo, "new", text.as_bytes(), 0o644);

    let change = demo.run_ok(&["put", &local, &remote, "--on", host, "--dry-run"]);
    assert!(
        change.contains(&format!("\n{host}  -seven\n{host}  +777\n")),
        "{change}"
    );

    let owner = fs::metadata(&remote).unwrap().uid();
    let stage = format!("[[stage]]\non = '{host}'\nfile = {{ from = 'new', to = '{remote}', owner = '{owner}' }}\n");
    let out = demo.run_ok(&["job", "submit", &demo.0.write("job.toml", &stage.repeat(2))]);
    assert!(
        out.contains(&format!("stage 2 of 2: put {remote}\n{host}  unchanged")),
        "{out}"
    );
    assert_eq!(fs::read_to_string(remote).unwrap(), text);
}

#[test]
fn get_saves_each_hosts_file_below_its_own_folder() {
    let demo = Demo::up("3");
    let content = binary_content(1_000_000);
    let remote = write_file(&demo, "there/key", &content, 0o4600);
    let folder = demo_path(&demo, "got");
    // The download folders of h2 and h3 contain links that lead outside. `get` must not write through either of them.
    let outside = write_file(&demo, "outside/key", b"mine", 0o644);
    fs::create_dir_all(format!("{folder}/h2")).unwrap();
    symlink(&outside, format!("{folder}/h2/key")).unwrap();
    symlink(demo_path(&demo, "outside"), format!("{folder}/h3")).unwrap();

    let ended = demo.run(&["get", &remote, &folder, "--on", "all"]);
    assert_eq!(
        (ended.code, &*ended.stderr),
        (Some(1), "hearsay: job 1: saved the file of 2 of 3 hosts\n"),
        "{ended:?}"
    );
    assert!(
        ended.stdout.contains("h3  FAILED  cannot write") && ended.stdout.contains("h3 is a link"),
        "{ended:?}"
    );

    for host in ["h1", "h2"] {
        assert!(fs::read(format!("{folder}/{host}/key")).unwrap() == content);
        assert_eq!(
            (
                file_mode(format!("{folder}/{host}/key")),
                sorted_names(format!("{folder}/{host}")).len()
            ),
            (0o600, 1)
        );
    }
    assert_eq!(
        (
            fs::read(&outside).unwrap(),
            sorted_names(demo_path(&demo, "outside")).len()
        ),
        (b"mine".to_vec(), 1)
    );
    // The server keeps a fetched file in `fetched/JOB/STAGE-HOST`. Only the one that could not be saved is left.
    assert_eq!(sorted_names(demo_path(&demo, "demo/server/fetched/1")), ["1-h3"]);

    demo.run_ok(&["get", "/proc/version", &folder, "--on", "h1"]);
    assert_eq!(
        fs::read(format!("{folder}/h1/version")).unwrap(),
        fs::read("/proc/version").unwrap()
    );

    for (remote, expected) in [
        ("/none", "cannot read /none"),
        ("/etc", "is a folder"),
        ("/dev/zero", "no regular"),
    ] {
        let ended = demo.run(&["get", remote, &folder, "--on", "h1,h2", "--parallel", "1"]);
        assert_eq!(
            (ended.code, ended.stdout.matches(expected).count()),
            (Some(1), 2),
            "{ended:?}"
        );
    }

    let tolerated = demo.run(&["get", "/none", &folder, "--on", "h1", "--tolerate", "1"]);
    assert!(
        tolerated.code == Some(0) && tolerated.stderr.contains("no file was saved for 1 of 1"),
        "{tolerated:?}"
    );
    assert_eq!(demo.run(&["get", "/etc/..", &folder, "--on", "h1"]).code, Some(2));
}
