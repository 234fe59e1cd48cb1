//! Tests the options of `hearsay put` and `hearsay get`: links that lead out of a folder, missing parent folders,
//! `--exclude` and `--delete`, and fetching folders and patterns. The hosts are local processes, so the tests can read
//! the results directly.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;

use super::shared::SharedDemo;
use super::{binary_content, demo_path, file_mode, sorted_names, write_file};
use crate::jobs::Demo;

#[test]
fn a_folder_with_an_absolute_link_goes_there_and_back() {
    let demo = SharedDemo::add_host();
    let host = demo.host.as_str();
    let local = demo_path(&demo, "nginx");
    let remote = demo_path(&demo, "etc/nginx");
    let downloads = demo_path(&demo, "got");
    let outside = write_file(&demo, "outside/site", b"mine", 0o644);
    // This path is too long for the name field of a plain tar header.
    let long_path = format!("nginx/{0}/{0}", "n".repeat(200));
    write_file(&demo, &long_path, &binary_content(2_000_000), 0o600);
    symlink(&outside, format!("{local}/default")).unwrap();

    let put = |flags: &[&str]| demo.run(&[&["put", &local, &remote, "--on", host], flags].concat());
    assert!(put(&[]).stderr.contains("allow that with --outside-links"));
    assert!(put(&["--outside-links"]).stdout.contains("or add --parents"));
    assert!(
        put(&["--outside-links", "--parents", "--dry-run"])
            .stdout
            .contains("would change (new folder, 3 new")
    );
    assert_eq!(put(&["--outside-links", "--parents", "--check", "false"]).code, Some(1));
    assert!(!fs::exists(demo_path(&demo, "etc")).unwrap());
    assert_eq!(
        (
            put(&["--outside-links", "--parents"]).code,
            file_mode(demo_path(&demo, "etc"))
        ),
        (Some(0), 0o755)
    );

    let _socket = UnixListener::bind(format!("{remote}/socket")).unwrap();
    let get =
        |flags: &[&str]| demo.run(&[&["get", "-r", &format!("{remote}/"), &downloads, "--on", host], flags].concat());
    let refused = get(&[]);
    assert!(
        refused.code == Some(1) && refused.stdout.contains("nginx/default: it is a link to"),
        "{refused:?}"
    );
    assert_eq!(sorted_names(format!("{downloads}/{host}")), [""; 0]);

    let ended = get(&["--outside-links"]);
    assert!(
        ended.stdout.contains(&format!("/{host}/nginx  2 files, ")) && ended.stderr.contains("socket: it is a socket"),
        "{ended:?}"
    );
    assert_eq!(
        fs::read_link(format!("{downloads}/{host}/nginx/default")).unwrap(),
        Path::new(&outside)
    );
    assert!(fs::read(format!("{downloads}/{host}/{long_path}")).unwrap() == binary_content(2_000_000));
    assert_eq!(file_mode(format!("{downloads}/{host}/{long_path}")), 0o600);

    // A second download replaces the link that the first one created, and does not write through it.
    fs::remove_file(format!("{remote}/default")).unwrap();
    write_file(&demo, "etc/nginx/default", b"theirs", 0o644);
    assert_eq!(get(&["--exclude", "/socket"]).stderr, "");
    assert_eq!(
        fs::read(format!("{downloads}/{host}/nginx/default")).unwrap(),
        b"theirs"
    );
    assert_eq!(fs::read(outside).unwrap(), b"mine");
}

#[test]
fn a_file_keeps_its_name_in_a_folder_that_may_be_new() {
    let demo = SharedDemo::add_host();
    let host = demo.host.as_str();

    for (name, content) in [("text", b"text".to_vec()), ("binary", binary_content(10))] {
        let local = write_file(&demo, name, &content, 0o644);
        let remote = demo_path(&demo, &format!("new-{name}/a/"));
        let put = |flags: &[&str]| demo.run(&[&["put", &local, &remote, "--on", host], flags].concat());
        assert!(
            put(&["--parents", "--dry-run"])
                .stdout
                .contains(&format!("create  {remote}\n"))
        );
        assert!(put(&[]).stdout.contains("there is no folder"));
        assert_eq!(put(&["--parents", "--delete"]).code, Some(2));
        assert_eq!(
            (put(&["--parents"]).code, fs::read(format!("{remote}{name}")).unwrap()),
            (Some(0), content)
        );
    }

    assert!(
        demo.run(&["put", "-", &demo_path(&demo, "new-text/"), "--on", host])
            .stderr
            .contains("has no name")
    );
}

#[test]
fn deleting_spares_what_is_excluded_and_is_undone_by_a_failed_check() {
    let host_count = "1";
    let demo = Demo::up(host_count);
    for name in [
        "new/a",
        "new/b/c",
        "new/.git/HEAD",
        "app/a",
        "app/b/old",
        "app/gone/x/y",
        "app/logs/1.log",
        "app/logs/z",
    ] {
        write_file(&demo, name, name.as_bytes(), 0o644);
    }
    let outside = write_file(&demo, "outside/file", b"mine", 0o644);
    symlink(demo_path(&demo, "outside"), demo_path(&demo, "app/link")).unwrap();

    let local = demo_path(&demo, "new");
    let remote = demo_path(&demo, "app");
    let flags = [
        "put",
        &local,
        &remote,
        "--on",
        "h1",
        "--delete",
        "--exclude",
        ".git",
        "--exclude",
        "*.log",
    ];
    let put = |extra_flags: &[&str]| demo.run(&[&flags, extra_flags].concat()).stdout;

    let dry_run = put(&["--dry-run"]);
    assert!(
        dry_run.starts_with("h1  delete  b/old\nh1  delete  gone/\nh1  delete  link\nh1  delete  logs/z\nh1  replace"),
        "{dry_run}"
    );

    assert!(put(&["--check", &format!("test -e {remote}/gone || exit 4")]).contains("exit code 4"));
    assert_eq!(sorted_names(&remote), ["a", "b", "gone", "link", "logs"]);
    assert_eq!(
        (
            sorted_names(format!("{remote}/b")),
            sorted_names(format!("{remote}/gone/x"))
        ),
        (vec!["old".into()], vec!["y".into()])
    );

    assert!(put(&[]).contains("changed (1 new, 1 replaced, 4 deleted)"));
    assert_eq!(
        ["", "b", "logs"].map(|name| sorted_names(format!("{remote}/{name}")).join(" ")),
        ["a b logs", "c", "1.log"]
    );
    assert!(put(&[]).starts_with("h1  unchanged") && fs::exists(outside).unwrap());

    let stage =
        format!("[[stage]]\non = 'h1'\nfile = {{ from = 'new', to = '{remote}', delete = true, exclude = ['.git'] }}");
    assert!(
        demo.run_ok(&["job", "submit", &demo.0.write("job.toml", &stage)])
            .contains("deleted logs/")
    );
    assert_eq!(sorted_names(&remote), ["a", "b"]);

    let over_agent_data = demo.run(&[
        "put",
        &local,
        &demo_path(&demo, "demo"),
        "--on",
        "h1",
        "--delete",
        "--dry-run",
    ]);
    assert!(
        over_agent_data.stdout.contains("has the agent's own data"),
        "{over_agent_data:?}"
    );
}

#[test]
fn a_pattern_selects_files_on_each_host() {
    let demo = SharedDemo::add_host();
    let host = demo.host.as_str();
    for name in ["a.log", ".b.log", "c.txt", "d.log/in", "web/error.log", "db/error.log"] {
        write_file(&demo, &format!("log/{name}"), name.as_bytes(), 0o644);
    }

    // Returns the names that were saved for the host, and all that the command has printed.
    let get = |pattern: &str, to: &str, flags: &[&str]| {
        let ended = demo.run(
            &[
                &["get", &demo_path(&demo, pattern), &demo_path(&demo, to), "--on", host],
                flags,
            ]
            .concat(),
        );
        (
            sorted_names(demo_path(&demo, &format!("{to}/{host}"))).join(" "),
            ended.stdout + &ended.stderr,
        )
    };

    assert!(get("log/*.log", "0", &[]).1.contains("add --glob"));
    let (saved, printed) = get("log/*.log", "1", &["--glob"]);
    assert!(
        saved == "a.log" && printed.contains("d.log: a folder needs --recursive"),
        "{printed}"
    );
    assert_eq!(get("log/*.log", "2", &["--glob", "-r"]).0, "a.log d.log");
    assert_eq!(get("log/*/error.log", "3", &["--glob", "--exclude", "db"]).0, "web");
    assert_eq!(
        fs::read(demo_path(&demo, &format!("3/{host}/web/error.log"))).unwrap(),
        b"web/error.log"
    );
    assert!(get("log/*.none", "4", &["--glob"]).1.contains("no file matches"));
}
