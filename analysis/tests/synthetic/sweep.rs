//! Builds logs of one or more clusters in which the test chooses every delivery time, and runs `gossip-analysis` on
//! them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use gossip_plan::{Backend, Part, Plan, node_name};
use gossip_records::manifest::{Manifest, NodeProgram};
use gossip_records::record::{EventKey, RecordBody, Via};
use tempfile::TempDir;

use super::{MS, START, Script, addr, manifest};

/// A log under construction, with its plan and a temporary result folder.
///
/// Each cluster in the log is new, but reuses the node names, addresses, event keys and timestamps of the previous
/// cluster, whose nodes never record a stop. A real log looks like this after a reboot.
pub struct Sweep {
    pub plan: Plan,
    /// The part of the plan's runs that this log covers, if the plan was split with `--part`.
    pub part: Option<Part>,
    pub backend: Backend,
    /// The foreign program that the manifest names as the nodes, if any.
    pub node_program: Option<NodeProgram>,
    /// The lines of the log so far.
    pub script: Script,
    pub folder: TempDir,
}

/// The time at which each run begins, after five idle seconds.
pub const BEGIN: u64 = START + 5_000 * MS;
/// The time at which each run ends.
pub const END: u64 = BEGIN + 20_000 * MS;

/// Returns the start time of an event. The events of a run are two seconds apart.
pub fn event_start(event: u32) -> u64 {
    BEGIN + (100 + 2_000 * u64::from(event)) * MS
}

/// Returns a node's traffic counters, with 50 bytes for each datagram sent.
pub fn traffic(datagrams_sent: u64) -> RecordBody {
    RecordBody::Traffic {
        datagrams_sent,
        bytes_sent: 50 * datagrams_sent,
        datagrams_received: 0,
        bytes_received: 0,
        receive_buffer_overflows: 0,
        cpu_ns: None,
        resident_bytes: None,
    }
}

impl Sweep {
    /// Creates an empty log for a plan with one cluster size and a time limit of 1.5 s for each event. `head` is
    /// inserted among the plan's top-level keys, and `rest` is appended to its `[events]` table.
    pub fn new(head: &str, size: u32, events: u32, rest: &str) -> Self {
        let text = format!(
            "name = \"p\"\n{head}\n[cluster]\nsizes = [{size}]\n[events]\ncount = {events}\nlimit = \"1500ms\"\n{rest}"
        );
        let plan = Plan::parse("plan.toml", &text).expect("a plan");
        Self {
            plan,
            part: None,
            backend: Backend::Sim,
            node_program: None,
            script: Script::default(),
            folder: TempDir::new().expect("a folder"),
        }
    }

    /// Adds a cluster for the plan's run `run`. Node 0 starts all events, and each other node receives an event after
    /// `ms(event, node)` milliseconds. Each node sends 1,000 datagrams to join, 3 per idle second, and 10 per second of
    /// the run. `more` adds further records before the run ends.
    pub fn add_cluster(&mut self, run: u32, ms: impl Fn(u32, u32) -> u64, more: impl Fn(&mut Script)) {
        let key = self.plan.runs()[run as usize].key.clone();
        let script = &mut self.script;
        let size = key.size;

        for node in 0..size {
            // The node's records are numbered from 0 again.
            script.restart(node);
            script.record_master(
                run,
                START,
                RecordBody::NodeAdded { name: node_name(node), addr: addr(node) },
            );
        }
        script.record_master(run, START, RecordBody::Converged { size, took_ns: MS, joined: size });
        (0..size).for_each(|node| script.record_node(run, node, START, traffic(1_000)));

        script.record_master(run, BEGIN, RecordBody::RunStarted { key, faults: Vec::new() });
        (0..size).for_each(|node| script.record_node(run, node, BEGIN, traffic(1_015)));

        for index in 0..self.plan.events.count {
            let event = EventKey::new(addr(0), index.into());
            script.record_node(
                run,
                0,
                event_start(index),
                RecordBody::EventStarted { event: event.clone(), index, payload_bytes: 1 },
            );
            for node in 1..size {
                let what = RecordBody::EventReceived {
                    event: event.clone(),
                    hops: Some(1),
                    from: Some(addr(0)),
                    via: Some(Via::Push),
                };
                script.record_node(run, node, event_start(index) + ms(index, node) * MS, what);
            }

            let missing: Vec<String> = (1..size)
                .filter(|node| ms(index, *node) > 1_500)
                .map(node_name)
                .collect();
            let informed = size - missing.len() as u32;
            script.record_master(
                run,
                event_start(index) + 1_500 * MS,
                RecordBody::EventCompleted { event, expected: size, informed, missing },
            );
        }

        more(script);
        (0..size).for_each(|node| script.record_node(run, node, END, traffic(1_215)));
        script.record_master(run, END, RecordBody::RunEnded { complete: true });
    }

    /// Returns a log with one cluster of four nodes for each entry of `medians`. A cluster's three events reach the
    /// last node after that many milliseconds, 20 ms less, and 20 ms more.
    pub fn from_medians(medians: &[u64]) -> Self {
        let mut sweep = Self::new(&format!("repeat = {}", medians.len()), 4, 3, "");
        for (run, median) in (0..).zip(medians) {
            sweep.add_cluster(
                run,
                |event, node| {
                    if node < 3 {
                        1
                    } else {
                        median + 20 * u64::from(event) - 20
                    }
                },
                |_| {},
            );
        }
        sweep
    }

    /// Takes out the records that are to have never happened, and numbers the others without a gap.
    pub fn retain(&mut self, is_kept: impl Fn(&gossip_records::record::Line) -> bool) {
        let mut removed = std::collections::BTreeMap::<(u32, String), u64>::new();
        self.script.lines.retain_mut(|line| {
            let removed = removed.entry((line.run, line.node.clone())).or_default();
            line.record.number -= *removed;
            *removed += u64::from(!is_kept(line));
            is_kept(line)
        });
    }

    /// Writes the log as `records.jsonl`, and returns the result folder.
    pub fn write(&self) -> PathBuf {
        let manifest = Manifest {
            backend: self.backend,
            part: self.part,
            node_program: self.node_program.clone(),
            ..manifest(self.plan.clone())
        };

        let lines = self
            .script
            .lines
            .iter()
            .map(|line| serde_json::to_string(line).expect("JSON") + "\n");
        let text = serde_json::to_string(&manifest).expect("JSON") + "\n" + &lines.collect::<String>();
        fs::write(self.folder.path().join("records.jsonl"), text).expect("written");
        self.folder.path().to_owned()
    }

    /// Writes and analyses the log. Returns the command's output, with runs of spaces collapsed, and the Markdown
    /// report.
    pub fn analyse(&self) -> (String, String) {
        let (code, output) = run_analysis(&[&self.write()]);
        assert_eq!(code, 0, "{output}");
        (output, self.read_file("report.md"))
    }

    /// Reads a file in the result folder.
    pub fn read_file(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).expect("the file")
    }
}

/// Runs `gossip-analysis`. Returns its exit code, and its standard output and standard error with runs of spaces
/// collapsed.
pub fn run_analysis(arguments: &[&Path]) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_gossip-analysis"))
        .args(arguments)
        .output()
        .expect("it starts");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    let words: Vec<&str> = text.split(' ').filter(|word| !word.is_empty()).collect();

    (output.status.code().expect("a code"), words.join(" "))
}

/// Asserts that `text` contains `part`.
#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}
