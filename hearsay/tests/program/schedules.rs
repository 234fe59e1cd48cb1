//! Tests schedules from the command line.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use hearsay_testing::until;
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, kill_process};
use serde_json::Value;

use crate::jobs::Demo;
use crate::support::{CommandOutput, Signal, hearsay};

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
        // A dying process loses its command line before it closes its files, so the lock is what to wait for.
        until("the release of its lock", || {
            let lock = fs::File::open(demo.0.path("demo/server/lock")).unwrap();
            flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok()
                && flock(&lock, FlockOperation::Unlock).is_ok()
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
        hearsay_testing::until_seen(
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

/// Adds an account with a role in all clusters, and returns a function that runs commands as that account.
fn add_account(demo: &Demo, name: &str, role: &str) -> impl Fn(&[&str]) -> CommandOutput + use<> {
    let password = demo.0.write("password", "correct horse");
    let run_with_password = |login: &Path, line: &str| {
        let mut command = hearsay(&words(line));
        command
            .env("HEARSAY_LOGIN", login)
            .stdin(fs::File::open(&password).unwrap());
        let ended = command.output().unwrap();
        assert!(ended.status.success(), "{line}: {ended:?}");
    };

    let admin_login = demo.0.path("login.toml");
    run_with_password(&admin_login, &format!("account add {name} --role {role}"));

    let saved: toml::Table = fs::read_to_string(admin_login).unwrap().parse().unwrap();
    let login = demo.0.path(&format!("{name}.toml"));
    run_with_password(
        &login,
        &format!("login {} --name {name}", saved["server"].as_str().unwrap()),
    );
    move |arguments| hearsay(arguments).env("HEARSAY_LOGIN", &login).output().unwrap().into()
}

#[test]
fn a_help_desk_runs_a_saved_job_with_values_that_arrive_unchanged() {
    let demo = Demo::up("1");
    let desk = add_account(&demo, "desk", "none");
    let file = demo.0.write(
        "job.toml",
        r#"
        [parameters]
        service = { choices = ["nginx", "redis", "cron"], description = "what to restart" }
        note = { default = "none" }

        [[stage]]
        on = "h1"
        exec.command = ["printf", '[%s]\n', "{{service}}", "{{note}}"]
        "#,
    );
    demo.run_ok(&["schedule", "add", "restart", "--job", &file]);
    demo.run_ok(&words("schedule allow restart desk"));

    let shown = desk(&words("schedule show restart")).stdout;
    let parameters = "  parameter service, required, one of nginx redis cron: what to restart\n  parameter note=none\n";
    assert!(shown.contains(parameters) && !shown.contains("printf"), "{shown}");

    let note = "it's \"$(id)\"; `id` * {{service}} é";
    let run = desk(&[
        "schedule",
        "run",
        "restart",
        "--param",
        "service=redis",
        "--param",
        &format!("note={note}"),
    ]);
    assert!(
        run.code == Some(0) && run.stdout.contains(&format!("h1  [redis]\nh1  [{note}]\n")),
        "{run:?}"
    );
    assert_eq!(desk(&words("job log 1")).stdout, format!("[redis]\n[{note}]\n"));
    assert!(
        demo.run_ok(&words("job show 1"))
            .contains("a run of the schedule restart, started by desk")
    );

    for (line, expected) in [
        ("schedule run restart", "`service` is required"),
        (
            "schedule run restart --param service=sshd",
            "must be one of: nginx, redis, cron",
        ),
        (
            "schedule run restart --param service=cron --param note=--help",
            "would make it an option",
        ),
        ("schedule export restart", "desk may only run the schedule restart"),
        ("job retry 1", "desk may only run"),
        ("exec --on h1 -- id", "needs the role operator"),
    ] {
        let refused = desk(&words(line));
        assert!(
            refused.code != Some(0) && refused.stderr.contains(expected),
            "{line}: {refused:?}"
        );
    }
    assert_eq!(demo.run_ok(&words("job ls --json")).lines().count(), 1);
}

#[test]
fn a_colleague_takes_over_and_changes_the_password_without_the_original_files() {
    let demo = Demo::up("2");
    let author = add_account(&demo, "author", "operator");
    let heir = add_account(&demo, "heir", "operator");

    let target = demo.0.path("target");
    fs::create_dir_all(demo.0.path("files/folder")).unwrap();
    fs::create_dir(&target).unwrap();
    demo.0.write("files/folder/inner", "in a folder");
    demo.0.write("files/test.conf", "braces {{password}} stay");
    demo.0.write("files/hosts", "h1\r\n");
    demo.0
        .write("files/dump.sh", "echo \"$PASSWORD $LEVEL {{braces}}\" >\"$1\"\n");
    let job = format!(
        r#"
        parameters = {{ password = {{}}, site = "test", to = "{}" }}
        [[stage]]
        on = "@hosts"
        file = {{ from = "{{{{site}}}}.conf", to = "{{{{to}}}}/" }}
        [[stage]]
        on = "h1"
        file = {{ from = "folder", to = "{{{{to}}}}/folder/", delete = true }}
        [[stage]]
        on = "h1"
        exec.script_file = "dump.sh"
        exec.args = ["{{{{to}}}}/dump"]
        exec.env.LEVEL = "full"
        exec.secret_env.PASSWORD = "{{{{password}}}}"
        "#,
        target.display()
    );
    let file = demo.0.write("files/job.toml", &job);
    let added = author(&[
        "schedule",
        "add",
        "backup",
        "--job",
        &file,
        "--param",
        "password=tiger-12",
    ]);
    assert_eq!((added.code, added.stderr.as_str()), (Some(0), ""));

    fs::remove_dir_all(demo.0.path("files")).unwrap();
    let removed = demo.run(&words("account rm author"));
    assert!(
        removed
            .stderr
            .contains("warning: the schedule backup cannot run now: the owner author"),
        "{removed:?}"
    );
    assert!(
        heir(&words("schedule show backup"))
            .stdout
            .contains("broken    the owner author was removed")
    );

    assert!(heir(&words("schedule ls")).stdout.contains(" broken "));

    let run_and_read = || {
        let run = heir(&words("schedule run backup"));
        assert_eq!(run.code, Some(0), "{run:?}");
        ["dump", "test.conf", "folder/inner"].map(|name| fs::read_to_string(target.join(name)).unwrap())
    };
    let edited = heir(&words("schedule edit backup --param password=lion-345"));
    let expected = "schedule backup: job as heir, on request\n  on        h1\n  parameter password=***, fixed\n";
    assert!(edited.stdout.starts_with(expected), "{edited:?}");
    assert_eq!(
        run_and_read(),
        ["lion-345 full {{braces}}\n", "braces {{password}} stay", "in a folder"]
    );

    // An edited export keeps the values that it has withheld, and the folder that somebody else has uploaded.
    let export = heir(&words("schedule export backup")).stdout;
    assert!(
        !export.contains("lion") && export.contains("--param password=<VALUE>"),
        "{export}"
    );
    let file = demo.0.write("export.toml", &export.replace("$LEVEL", "$LEVEL again"));
    let refused = heir(&["job", "submit", &file]);
    assert!(
        refused.stderr.contains("export.toml:") && refused.stderr.contains("is withheld"),
        "{refused:?}"
    );
    let edited = heir(&["schedule", "edit", "backup", "--job", &file]);
    assert_eq!((edited.code, edited.stderr.as_str()), (Some(0), ""), "{export}");
    fs::remove_file(target.join("test.conf")).unwrap();
    assert_eq!(
        run_and_read(),
        [
            "lion-345 full again {{braces}}\n",
            "braces {{password}} stay",
            "in a folder"
        ]
    );

    // The parameter `site` has chosen a local file, which the server cannot choose anew.
    assert!(
        heir(&words("schedule edit backup --param site=prod"))
            .stderr
            .contains("no parameter `site`")
    );
}

#[test]
fn a_saved_job_keeps_its_order_and_an_identical_edit_does_nothing() {
    let demo = Demo::up("2");
    demo.0.write("big", &"x".repeat(200_000));
    let stages = format!(
        "[[stage]]\non = 'h2'\nfile = {{ from = 'big', to = '{}' }}\n[[stage]]\non = 'h1'\nexec.shell = 'true'\n",
        demo.0.path("copy").display()
    );
    let parameters = "[parameters]\nuser = {}\npassword = { secret = true }\nticket = ''\n";

    for (name, parameters) in [("plain", ""), ("reset", parameters)] {
        let job = format!("description = 'Sets a password.'\n{parameters}{stages}");
        let file = demo.0.write("job.toml", &job);
        demo.run_ok(&["schedule", "add", name, "--job", &file]);
        let shown = demo.run_ok(&["schedule", "show", name]);
        assert!(
            shown.contains("  about     Sets a password.\n  hosts     h1, h2\n"),
            "{shown}"
        );

        let exported = demo
            .0
            .write("exported.toml", &demo.run_ok(&["schedule", "export", name]));
        let edit = |flags: &[&str]| demo.run_ok(&[&["schedule", "edit", name, "--job"], flags].concat());
        for flags in [&[&*file][..], &[&file, "--dry-run"], &[&exported]] {
            assert_eq!(edit(flags), format!("schedule {name} is unchanged\n"), "{flags:?}");
        }

        demo.0.write("job.toml", &job.replace("'true'", "'false'"));
        let difference = edit(&[&file, "--dry-run"]);
        let changed = Vec::from_iter(difference.lines().filter(|line| line.starts_with(['-', '+'])));
        assert_eq!(
            changed,
            [
                "--- saved",
                "+++ new",
                "-exec.shell = \"true\"",
                "+exec.shell = \"false\""
            ]
        );
        assert_eq!(demo.run_ok(&["schedule", "show", name]), shown);

        edit(&[&file]);
        assert!(demo.run_ok(&["schedule", "show", name]).contains("with new work"));
    }

    for command in ["show", "export"] {
        let text = demo.run_ok(&["schedule", command, "reset"]);
        let lines = text.lines().map(|line| line.trim_start_matches("  parameter "));
        let names = lines.filter_map(|line| {
            ["user", "password", "ticket"]
                .into_iter()
                .find(|name| line.starts_with(name))
        });
        assert!(names.eq(["user", "password", "ticket"]), "{text}");
    }
}
