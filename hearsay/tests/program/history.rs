//! Tests how people find out what has happened: the history of a host, the search for jobs, and what a copy reports.

use std::fs;

use serde_json::{Value, json};

use crate::jobs::Demo;

/// Returns the lines about jobs in the history of a host, without their times.
pub(crate) fn job_lines(demo: &Demo, host: &str, flags: &[&str]) -> Vec<String> {
    let history = demo.run_ok(&[&["history", "--host", host], flags].concat());
    let lines = history.lines().filter_map(|line| line.split_once(" UTC  "));
    let of_jobs = lines.filter(|(_, line)| line.split("  ").nth(1).is_some_and(|part| part.starts_with("job ")));
    of_jobs.map(|(_, line)| line.to_owned()).collect()
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_copy_tells_whether_it_has_changed_the_host_or_would() {
    let demo = Demo::up("1");
    fs::create_dir(demo.0.path("site")).unwrap();
    let file = demo.0.write("site/index.html", "hello\n");
    let folder = demo.0.path("site").display().to_string();

    for (source, name) in [(file, "file"), (folder, "folder")] {
        let target = demo.0.path(name).display().to_string();
        let put = |flags: &[&str]| {
            let printed = demo.run_ok(&[&["put", &source, &target, "--on", "h1", "--json"], flags].concat());
            json_lines(&printed)[0]["stages"][0]["tasks"][0]["changed"].clone()
        };
        let dry_run = &["--dry-run"][..];
        assert_eq!(
            [dry_run, &[], &[], dry_run].map(put),
            [true, true, false, false],
            "{name}"
        );

        let lines = job_lines(&demo, "h1", &["--search", &target]);
        let results = lines.iter().map(|line| line.split("  ").nth(3).unwrap());
        let expected = ["would change", "changed", "unchanged", "unchanged"];
        assert!(
            results.eq(expected.map(|effect| format!("SUCCESSFUL, {effect}"))),
            "{lines:?}"
        );
    }

    let command = json_lines(&demo.run_ok(&["exec", "--on", "h1", "--json", "--", "echo", "changed (mode 644)"]));
    assert_eq!(command[0]["stages"][0]["tasks"][0].get("changed"), None);
    assert!(job_lines(&demo, "h1", &["--limit", "100"])[8].ends_with("  SUCCESSFUL"));
}

#[test]
fn the_history_of_a_host_has_one_line_for_each_job() {
    let demo = Demo::up("2");
    let path = demo.0.path("site.conf").display().to_string();
    let job = format!(
        "name = 'deploy'\n[[stage]]\non = 'h1'\nfile = {{ to = '{path}', content = 'a' }}\n\
         [[stage]]\non = 'all'\nexec.shell = 'true'"
    );
    demo.run_ok(&["schedule", "add", "site", "--job", &demo.0.write("job.toml", &job)]);
    let password = demo.0.write("password", "correct horse");
    let run_script = |line: &str| {
        let mut shell = crate::support::clean_command("sh");
        shell.args(["-ec", line, "sh", env!("CARGO_BIN_EXE_hearsay"), &password]);
        let output = shell
            .current_dir(demo.0.path(""))
            .env("HEARSAY_LOGIN", demo.0.path("login.toml"))
            .output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    };
    run_script(
        r#"umask 077; "$1" account add desk --role none <"$2"; "$1" schedule allow site desk
           "$1" token add --account desk >desk.toml; HEARSAY_LOGIN=desk.toml "$1" schedule run site"#,
    );
    demo.run_ok(&["schedule", "run", "site"]);
    demo.run(&["exec", "--on", "h1", "--", "false"]);

    // After an unchanged file, the command may still have changed something.
    let expected = [
        format!("desk  job 1  deploy (schedule site)  SUCCESSFUL, changed  {path}: changed"),
        format!("admin  job 2  deploy (schedule site)  SUCCESSFUL  {path}: unchanged"),
        "admin  job 3  false  FAILED: exit code 1".to_owned(),
    ];
    assert_eq!(job_lines(&demo, "h1", &[]), expected);
    assert_eq!(
        job_lines(&demo, "h1", &["--since", "1h", "--search", "SITE.conf"]),
        expected[..2]
    );
    assert_eq!(job_lines(&demo, "h1", &["--who", "desk"]), expected[..1]);
    assert_eq!(job_lines(&demo, "h1", &["--since", "2999-01-01"]), [""; 0]);
    assert_eq!(job_lines(&demo, "h2", &["--search", "site.conf"]), [""; 0]);

    let history = demo.run_ok(&["history", "--host", "h1"]);
    assert!(
        history.contains("host.connected") && !history.contains("task."),
        "{history}"
    );
    assert_eq!(
        demo.run_ok(&["history", "--host", "h1", "--job", "1"])
            .matches("task.")
            .count(),
        4
    );

    let found = demo.run_ok(&["job", "ls", "--search", "site.conf"]);
    let who = found
        .lines()
        .skip(1)
        .map(|line| line.split_whitespace().nth(2).unwrap());
    assert!(who.eq(["admin", "desk"]), "{found}");
}

#[test]
fn only_the_same_work_on_the_failed_hosts_resolves_a_failure() {
    let demo = Demo::up("2");
    let line = format!("test -e {}$HEARSAY_HOST", demo.0.path("").display());
    let run = |on, line: &str| demo.run(&["exec", "--on", on, "--", "sh", "-c", line]).code;
    let resolved = || {
        let failed = json_lines(&demo.run_ok(&["job", "ls", "--state", "failed", "--json"]));
        Value::from_iter(failed.iter().map(|job| job["resolved"].clone()))
    };

    assert_eq!(run("all", &line), Some(1));
    demo.0.write("h1", "");
    assert_eq!([run("h1", &line), run("all", "true")], [Some(0); 2]);
    assert_eq!(resolved(), json!([false]));

    demo.0.write("h2", "");
    assert_eq!(run("h2", &line), Some(0));
    fs::remove_file(demo.0.path("h2")).unwrap();
    assert_eq!(run("h2", &line), Some(1));
    assert_eq!(resolved(), json!([false, true]));
}
