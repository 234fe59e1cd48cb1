//! Tests schedules (saved work that runs on request or at set times) from the command line. The tests run on a demo: a
//! server and its hosts as local processes. `Demo::up("2")` starts one with the hosts h1 and h2, and `demo.0` is its
//! temporary folder.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::{Pid, kill_process};
use serde_json::Value;
use test_support::until;

use crate::jobs::Demo;
use crate::support::Signal;

/// Splits a command line into arguments at each space.
fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn saved_work_runs_on_request_and_keeps_its_files() {
    let demo = Demo::up("2");
    let big = demo.0.write("big", &"x".repeat(200_000));
    let copy = demo.0.path("copy");
    let job = format!(
        "parameters.word = {{}}\n[[stage]]\non = 'h1'\nfile = {{ from = 'big', to = '{}' }}\n\
         [[stage]]\non = 'all'\nparallel = '50%'\n\
         exec.script = 'echo $A; cat; echo $B'\nexec.stdin = 'in'\n\
         exec.env.A = '{{{{word}}}}'\nexec.secret_env.B = 'tiger-12'",
        copy.display()
    );
    let file = demo.0.write("job.toml", &job.replace('\n', "\r\n"));

    let added = demo.run_ok(&["schedule", "add", "patch", "--job", &file, "--param", "word=hidden"]);
    assert_eq!(added, "schedule patch: job as admin, on request\n");

    fs::remove_file(big).unwrap();
    // The file `big` was uploaded as an artifact. Each row of the list begins with a SHA-256 in 64 hexadecimal digits.
    let artifact = demo.run_ok(&words("artifact ls")).lines().nth(1).unwrap()[..64].to_owned();
    let refused = demo.run(&["artifact", "rm", &artifact]);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("the schedule patch uses the artifact"),
        "{refused:?}"
    );

    let run_output = demo.run_ok(&words("schedule run patch"));
    assert!(
        run_output.contains("h2  hidden\nh2  in***\n") && fs::metadata(copy).unwrap().len() == 200_000,
        "{run_output}"
    );

    let shown = demo.run_ok(&words("schedule show patch"));
    let parts = [
        "last      job 1 SUCCESSFUL",
        "env       A",
        "parallel  50%",
        "on        all",
        "started job 1",
    ];
    assert!(
        parts.iter().all(|part| shown.contains(part)) && !shown.contains("tiger"),
        "{shown}"
    );

    let file = demo.0.write("job.toml", "[[stage]]\non = 'h1'\nexec.shell = 'exit 3'");
    assert_eq!(demo.run(&["schedule", "add", "patch", "--job", &file]).code, Some(1));
    demo.run_ok(&["schedule", "add", "patch", "--job", &file, "--replace"]);
    demo.run_ok(&["artifact", "rm", &artifact]);
    assert_ne!(demo.run(&words("schedule run patch")).code, Some(0));
    assert!(demo.run_ok(&words("schedule ls")).ends_with("job 2 FAILED\n"));

    demo.run_ok(&words("schedule rm patch"));
    assert!(
        demo.run(&words("schedule run patch"))
            .stderr
            .contains("there is no schedule patch")
    );
}

#[test]
fn flags_that_the_work_would_ignore_are_refused() {
    let demo = Demo::up("1");
    for wrong_flags in [
        "",
        " --job f --on all",
        " --job f --security",
        " --job f openssl",
        " --job f --cron @daily",
        " --job f --patch --on all",
        " --sync web",
        " --sync web --on all --force",
        " --patch --on all --detach",
        " --patch --on all --param a=b",
    ] {
        let ended = demo.run(&words(&format!("schedule add a{wrong_flags}")));
        assert!(
            ended.code == Some(2) && ended.stderr.contains("Usage:"),
            "{wrong_flags}: {ended:?}"
        );
    }

    let line = "schedule add a --patch lib* --security --on all --canary 0 --cron @yearly --zone asia/tokyo";
    // A dry run prints the next ten times.
    assert_eq!(
        demo.run(&words(&format!("{line} --dry-run")))
            .stdout
            .matches("-01-01 00:00:00 JST\n")
            .count(),
        10
    );
    assert_eq!(demo.run_ok(&words("schedule ls --json")), "");

    assert_eq!(demo.run(&words(line)).code, Some(0));
    let shown = demo.run_ok(&words("schedule show a"));
    assert!(
        ["@yearly Asia/Tokyo", "packages  lib*", "security  true", "canary    0"]
            .iter()
            .all(|part| shown.contains(part)),
        "{shown}"
    );
}

#[test]
fn each_due_time_runs_at_most_once_although_the_server_is_killed() {
    let demo = Demo::up("1");
    let runs = demo.0.write("runs", "");
    let file = demo.0.write(
        "job.toml",
        &format!("[[stage]]\non = 'h1'\nexec.shell = 'echo >>{runs}'"),
    );
    // A cron expression with six fields includes seconds, so this schedule is due every second.
    demo.run_ok(&[
        "schedule",
        "add",
        "tick",
        "--job",
        &file,
        "--cron",
        "* * * * * *",
        "--zone",
        "UTC",
    ]);
    // Each run appends one byte to the file.
    let run_count = || fs::read_to_string(&runs).unwrap().len();

    for _ in 0..2 {
        let before = run_count();
        until("a run", || run_count() > before);
        let pid = fs::read_to_string(demo.0.path("demo/server/lock"))
            .unwrap()
            .trim()
            .parse()
            .unwrap();
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
        until("its exit", || {
            fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty()
        });
        demo.run_ok(&words("demo up 1"));
    }

    assert!(demo.run_ok(&words("schedule pause tick")).ends_with(", paused\n"));
    let jobs = || {
        demo.run_ok(&words("job ls --json --limit 0"))
            .lines()
            .map(|line| line.parse().unwrap())
            .collect::<Vec<Value>>()
    };
    until("the last run", || jobs().iter().all(|job| job["state"] == "SUCCESSFUL"));

    // The idempotency key of a scheduled job ends with the time at which the run was due.
    let due_time = |job: &Value| {
        job["request_key"]
            .as_str()
            .unwrap()
            .rsplit('-')
            .next()
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    let times = BTreeSet::from_iter(jobs().iter().map(due_time));
    assert_eq!((times.len(), jobs().len()), (run_count(), run_count()));
}

#[test]
fn the_skips_that_a_long_run_causes_do_not_hide_its_failure() {
    let demo = Demo::up("1");
    let end_marker = demo.0.path("end");
    let line = format!("until [ -e {} ]; do sleep 0.05; done; false", end_marker.display());
    let job = demo.0.write(
        "job.toml",
        &format!("[[stage]]\non = 'h1'\nexec.command = ['sh', '-c', '{line}']\n"),
    );
    demo.run_ok(&[
        "schedule",
        "add",
        "slow",
        "--job",
        &job,
        "--cron",
        "* * * * * *",
        "--zone",
        "UTC",
    ]);

    let wait_for_last_run = |last: &str| {
        test_support::until_seen(
            last,
            || demo.run_ok(&["schedule", "ls"]),
            |table| table.trim_end().ends_with(last),
        );
    };
    wait_for_last_run("skipped");

    demo.run_ok(&["schedule", "pause", "slow"]);
    std::fs::write(end_marker, "").unwrap();
    wait_for_last_run("job 1 FAILED");
}
