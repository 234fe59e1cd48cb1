//! Tests that a sweep gives the same records when it is interrupted and resumed, or when it is run in parts that are
//! then merged.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use gossip_records::record::RecordBody;
use gossip_records::sweep::merge;

use crate::{Workdir, assert_contains, run_command};

/// A plan of 30 runs: ten repetitions of three combinations of size and setting.
const PLAN: &str = r#"
name = "sweep"
repeat = 10
cluster.sizes = [12, 24]
events = { count = 6, idle = "1s" }
[[setting]]
name = "none"
[[setting]]
name = "bursts"
sizes = [24]
fault = [{ loss = { probability = 0.1, burst = 3 } }, { leave = {}, nodes = { random = 1 }, at = "2s" }]
"#;

/// Returns a log without its manifest.
fn records(workdir: &Workdir, result: &str) -> String {
    workdir
        .read(&format!("{result}/records.jsonl"))
        .split_once('\n')
        .unwrap()
        .1
        .to_owned()
}

fn complete_runs(workdir: &Workdir, result: &str) -> usize {
    workdir
        .log(result)
        .lines
        .iter()
        .filter(|line| line.record.what == RecordBody::RunEnded { complete: true })
        .count()
}

/// Starts the program, and waits until it has reported two runs. The pipe of its standard error stays open.
fn spawn_until_two_runs(workdir: &Workdir, arguments: &str) -> Child {
    let mut child = workdir
        .command(arguments)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stderr.as_mut().unwrap())
        .lines()
        .map(Result::unwrap);
    // The report of a run begins with the size of its cluster.
    assert_eq!(lines.filter(|line| line.starts_with("N = ")).take(2).count(), 2);
    child
}

/// Sends the signal `name`, such as `TERM`, to the child process.
fn send_signal(child: &Child, name: &str) {
    run_command(
        Command::new("sh").args(["-c", &format!("kill -{name} {}", child.id())]),
        0,
    );
}

#[test]
fn killed_five_times_a_sweep_gives_the_records_of_an_undisturbed_one() {
    let workdir = Workdir::with_plan(PLAN);
    workdir.run("run p.toml --out whole", 0);

    let mut saved = 0;
    for (attempt, signal_name) in ["KILL", "TERM", "KILL", "KILL", "TERM"].into_iter().enumerate() {
        let destination = if attempt == 0 {
            "--out cut"
        } else {
            "--resume cut/latest"
        };
        let mut child = spawn_until_two_runs(&workdir, &format!("run p.toml --threads 1 {destination}"));
        send_signal(&child, signal_name);
        assert!(!child.wait().unwrap().success(), "the sweep ended before the signal");

        let complete = complete_runs(&workdir, "cut/latest");
        assert!(complete >= saved + 2, "{complete} runs after {saved}");
        // The last run may be in the log although it is not yet confirmed as finished, so it does not count as saved.
        saved = complete - 1;
    }

    assert_contains(
        &workdir.run("run --resume cut/latest --threads 2", 0),
        "runs are saved already",
    );
    assert!(records(&workdir, "cut/latest") == records(&workdir, "whole/latest"));
    assert_contains(&workdir.run("verify cut/latest", 0), "30 of 30 runs");
    assert_eq!(
        std::fs::read_dir(workdir.path("cut/latest")).unwrap().count(),
        2,
        "only the plan and the records"
    );

    // Resuming a finished sweep changes nothing.
    let finished = workdir.read("cut/latest/records.jsonl");
    workdir.run("run p.toml --resume cut/latest", 0);
    assert!(workdir.read("cut/latest/records.jsonl") == finished);

    workdir.write(
        "cut/latest/records.jsonl",
        finished.split_inclusive('\n').take(20).collect::<String>(),
    );
    assert_contains(&workdir.run("run --resume cut/latest", 1), "were cut or changed");
}

#[test]
fn a_damaged_tail_is_run_again_and_a_running_sweep_is_not_shared() {
    let workdir = Workdir::with_plan(PLAN);
    workdir.run("run p.toml --out whole", 0);

    let mut child = spawn_until_two_runs(&workdir, "run p.toml --threads 1 --out cut");
    send_signal(&child, "STOP");
    let second = workdir.command("run --resume cut/latest").output().unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert_contains(
        &String::from_utf8_lossy(&second.stderr),
        "another process works on this result",
    );

    let log = workdir.read("cut/latest/records.jsonl");
    // Damage the records of run 2, and append half a line.
    workdir.write(
        "cut/latest/records.jsonl",
        log.replace("\"run\":2,", "\"run\":7,") + "{\"run\":",
    );
    assert_contains(&workdir.run("run --resume cut/latest", 0), "1 runs are saved already");
    assert!(records(&workdir, "cut/latest") == records(&workdir, "whole/latest"));
}

#[test]
fn a_failed_run_is_tried_once_more_and_another_sweep_is_refused_by_name() {
    let plan = "name = 'p'\ncluster = { sizes = [4], convergence_limit = '5s' }\nevents.count = 1\n\
                setting = [{ name = 'deaf', network.loss = 1.0 }, { name = 'fine' }]\n";
    let workdir = Workdir::with_plan(plan);
    workdir.run("run p.toml --out .", 1);
    let first = records(&workdir, "latest");

    let again = workdir.run("run p.toml --resume latest", 1);
    assert_eq!(
        (again.matches("deaf: failed").count(), again.matches("fine:").count()),
        (1, 0),
        "{again}"
    );
    assert!(records(&workdir, "latest") == first);

    assert_contains(
        &workdir.run("run p.toml --resume latest --seed 7", 1),
        "seed 1 instead of 7",
    );
    assert_contains(
        &workdir.run("run p.toml --resume latest --part 1/2", 1),
        "all runs instead of part 1/2",
    );
    let other = run_command(workdir.command("run --resume latest").env("HEARSAY_COMMIT", "def"), 1);
    assert_contains(&other, "commit abc instead of def");
    workdir.write("p.toml", plan.replace("count = 1", "count = 2"));
    assert_contains(
        &workdir.run("run p.toml --resume latest", 1),
        "another plan (events.count = 1 instead of 2)",
    );

    assert_contains(
        &workdir.run("run --resume nowhere", 1),
        "--resume needs a result folder",
    );
    std::fs::remove_file(workdir.path("latest/finished-runs.jsonl")).unwrap();
    assert_contains(&workdir.run("run --resume latest", 1), "finished-runs.jsonl is missing");
    assert!(records(&workdir, "latest") == first);
}

/// Runs all `count` parts of the plan at the same time, with their results in the folder `out`. Returns the entries of
/// that folder.
fn run_parts(workdir: &Workdir, count: u32, out: &str) -> Vec<PathBuf> {
    let start = |number| {
        let mut command = workdir.command(&format!("run p.toml --part {number}/{count} --out {out}"));
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    };
    for mut child in (1..=count).map(start).collect::<Vec<Child>>() {
        assert!(child.wait().unwrap().success());
    }

    std::fs::read_dir(workdir.path(out))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect()
}

#[test]
fn four_merged_parts_give_the_records_of_the_whole() {
    let workdir = Workdir::with_plan(PLAN);
    workdir.run("run p.toml --out whole", 0);

    let parts = run_parts(&workdir, 4, "parts");
    merge(&parts, &workdir.path("merged")).unwrap();
    assert!(records(&workdir, "merged/latest") == records(&workdir, "whole/latest"));
    assert_contains(&workdir.run("verify merged/latest", 0), "30 of 30 runs");
    workdir.run("verify parts/latest", 0);
    assert_contains(&workdir.run("rerun parts/latest", 0), "the same");

    workdir.write(
        "parts/latest/records.jsonl",
        workdir
            .read("parts/latest/records.jsonl")
            .replacen("hops\":1", "hops\":2", 1),
    );
    assert_contains(
        &merge(&parts, &workdir.path("merged")).unwrap_err().to_string(),
        "do not have their hash",
    );
}

#[test]
fn a_part_may_have_no_runs() {
    let workdir = Workdir::with_plan("name = 'p'\ncluster.sizes = [2]\nevents.count = 1\n");
    workdir.run("run p.toml --out whole", 0);
    merge(&run_parts(&workdir, 3, "parts"), &workdir.path("merged")).unwrap();
    assert!(records(&workdir, "merged/latest") == records(&workdir, "whole/latest"));
}
