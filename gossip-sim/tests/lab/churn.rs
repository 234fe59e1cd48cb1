//! Tests churn by sessions, and kills, in simulated runs.

use gossip_records::record::{MemberState, RecordBody};

use super::*;
use crate::programs::with_programs;

/// Returns the crashes and starts of nodes after the run has started, each as its second and a text.
fn changes(log: &Log, run: u32) -> Vec<(u64, String)> {
    let lines = log.lines.iter().filter(|line| line.run == run);
    let lines: Vec<_> = lines
        .skip_while(|line| !matches!(line.record.what, RecordBody::EventStarted { .. }))
        .collect();
    let second = |at_ns: u64| (at_ns - lines[0].record.at_ns + 500_000_000) / 1_000_000_000;

    let change = |what: &RecordBody| match what {
        RecordBody::NodeKilled { name } => Some(format!("-{name}")),
        RecordBody::NodeAdded { name, .. } => Some(format!("+{name}")),
        RecordBody::RunEnded { .. } => Some("end".to_owned()),
        _ => None,
    };
    let changes = lines
        .iter()
        .filter_map(|line| Some((second(line.record.at_ns), change(&line.record.what)?)));
    changes.collect()
}

#[test]
fn programs_and_hearsay_follow_a_trace_for_as_long_as_the_events_last() {
    let Some(workdir) = with_programs(
        "name = 'p'\ncluster.sizes = [5]\nevents = { count = 1, quiet = '8s', idle = '0s' }\n\
         setting = [{ name = 'eager', program = ['python3', 'eager.py'] }, { name = 'hearsay' }]\n\
         scenario = [{ name = 'trace', fault = [{ churn = { trace = 't.csv' } }] }]",
    ) else {
        return;
    };
    workdir.write("t.csv", "n002,0s,1s\nn002,3s,5s\nn002,20s,25s\nn004,0s,15s\n");
    workdir.run("run p.toml --out r", 0);
    assert_contains(&workdir.run("verify r/latest", 0), "is the plan of the manifest");

    let expected = [(1, "-n002"), (3, "+n002"), (5, "-n002"), (8, "end")].map(|(at, text)| (at, text.to_owned()));
    for run in 0..2 {
        assert_eq!(changes(&workdir.log("r/latest"), run), expected);
    }
}

#[test]
fn a_kill_is_known_at_once_and_a_crash_after_seconds() {
    let workdir = Workdir::with_plan(
        "name = 'p'\ncluster.sizes = [8]\nevents = { count = 1, idle = '0s' }\n\
         setting = [{ name = 'kill', fault = [{ kill = {}, nodes = { random = 1 } }] },\
                    { name = 'crash', fault = [{ crash = {}, nodes = { random = 1 } }] }]",
    );
    workdir.run("run p.toml --out r", 0);
    let log = workdir.log("r/latest");

    let known_after_ms = |run| {
        let records = Vec::from_iter(log.lines.iter().filter(|line| line.run == run).map(|line| &line.record));
        let end = records
            .iter()
            .find(|record| matches!(record.what, RecordBody::NodeKilled { .. }));
        let deaths = records
            .iter()
            .filter(|record| matches!(record.what, RecordBody::MemberChanged { state: MemberState::Dead, .. }));
        Vec::from_iter(deaths.map(|death| (death.at_ns - end.unwrap().at_ns) / 1_000_000))
    };
    let [kill, crash] = [0, 1].map(known_after_ms);
    assert!(kill.len() == 7 && kill.iter().all(|&ms| ms < 100), "{kill:?}");
    assert!(crash.len() == 7 && crash.iter().all(|&ms| ms > 3_000), "{crash:?}");
}
