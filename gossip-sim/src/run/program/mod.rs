//! Runs a user's clocked program in virtual time. A single process hosts all nodes of a run.
//!
//! All inputs of one virtual instant are written, and time advances only after the program has handled each of them.

mod causes;
mod links;
mod nodes;
mod process;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use gossip_plan::{Plan, Run, node_name};
use gossip_records::program::clocked::{INPUT_TIMEOUT, declares_clock};
use gossip_records::program::{START_TIMEOUT, describe_bad_line, excerpt, node_id};
use serde_json::{Value, json};

pub(super) use self::nodes::ProgramNodes;
use self::process::{PipeError, ProgramProcess};
use super::recorder::Recorder;

/// The nodes of a program, together with the process that hosts them.
pub(super) struct ProgramCluster {
    pub(super) nodes: ProgramNodes,
    process: ProgramProcess,
    /// The program with its arguments, for error messages.
    command: String,
}

impl ProgramCluster {
    /// Starts the program of a run, and tells it the names of all nodes. `seed` is for the network and the faults. The
    /// program's standard error goes to the file `log`, if one is given.
    pub(super) fn start(
        plan: &Plan,
        run: &Run,
        seed: u64,
        recorder: Recorder,
        log: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let words = plan.program_of(&run.key.setting).expect("the setting runs a program");
        let command = words.join(" ");
        let folder = plan
            .folder
            .as_deref()
            .with_context(|| format!("the program `{command}` runs in the folder of its plan: name the plan's file"))?;

        let describe = |failure: anyhow::Error| anyhow!("the program `{command}` {failure:#}");
        let mut process = ProgramProcess::start(words, folder, log).map_err(describe)?;
        let response = initialise(&mut process, run.key.size).map_err(describe)?;
        check_clock(&response).map_err(describe)?;

        let nodes = ProgramNodes::new(plan, run, seed, recorder)?;
        Ok(Self { nodes, process, command })
    }

    /// Runs up to the time `end`, including the inputs at exactly that time. An error says how the program has failed.
    pub(super) fn run_to(&mut self, end: Duration) -> anyhow::Result<()> {
        while self.nodes.begin_instant(end, self.process.input()) {
            self.process.set_time_limit(INPUT_TIMEOUT);

            while let Some(node) = self.nodes.busy_node() {
                self.handle_next_line().map_err(|failure| {
                    anyhow!(
                        "{} at {:?} of virtual time: the program `{}` (which calls this node {}) {failure:#}",
                        node_name(node),
                        self.nodes.now(),
                        self.command,
                        node_id(node)
                    )
                })?;
            }
        }
        Ok(())
    }

    fn handle_next_line(&mut self) -> anyhow::Result<()> {
        let line = self.process.next_line().map_err(|error| match error {
            PipeError::TimedOut => anyhow!(
                "did not finish an input within {} s: it hangs, omits done, or does not flush its output",
                INPUT_TIMEOUT.as_secs()
            ),
            PipeError::Failed(failure) => anyhow!(failure),
        })?;

        let has_finished_input = self.nodes.handle_line(line)?;
        if has_finished_input {
            self.process.set_time_limit(INPUT_TIMEOUT);
        }
        Ok(())
    }
}

/// Refuses `runs` if one of their programs is not clocked, before any of them has taken its time. Other failures are
/// left to the runs, whose result keeps the program's log.
pub(super) fn refuse_unclocked(plan: &Plan, runs: &[Run]) -> anyhow::Result<()> {
    let Some(folder) = &plan.folder else { return Ok(()) };
    let mut asked = BTreeSet::new();

    for run in runs {
        let Some(words) = plan.program_of(&run.key.setting).filter(|words| asked.insert(*words)) else {
            continue;
        };
        let response =
            ProgramProcess::start(words, folder, None).and_then(|mut process| initialise(&mut process, run.key.size));
        if let Ok(response) = response {
            check_clock(&response).map_err(|failure| {
                anyhow!(
                    "setting {:?}: the program `{}` {failure:#}",
                    run.key.setting,
                    words.join(" ")
                )
            })?;
        }
    }
    Ok(())
}

/// Sends Maelstrom's `init` with the names of all nodes, and returns the response.
fn initialise(process: &mut ProgramProcess, size: u32) -> anyhow::Result<Value> {
    let node_ids = Vec::from_iter((0..size).map(node_id));
    let body = json!({ "type": "init", "msg_id": 1, "node_id": "n0", "node_ids": node_ids });
    let init = json!({ "id": 0, "src": "c1", "dest": "n0", "body": body });
    process.input().extend(format!("{init}\n").into_bytes());

    process.set_time_limit(START_TIMEOUT);
    let line = process.next_line().map_err(|error| match error {
        PipeError::TimedOut => anyhow!(
            "did not respond to init within {} s: it hangs, or does not flush its output",
            START_TIMEOUT.as_secs()
        ),
        PipeError::Failed(failure) => anyhow!("did not respond to init: it {failure}"),
    })?;

    serde_json::from_slice(line).map_err(|error| describe_bad_line(line, &error))
}

/// Checks that a program has declared itself clocked in its `response` to `init`.
fn check_clock(response: &Value) -> anyhow::Result<()> {
    if declares_clock(&response["body"]) {
        return Ok(());
    }
    Err(anyhow!(
        "cannot run in virtual time, because its response to init lacks \"clock\": \"lab\": {}. Let it take its clock \
         from the laboratory as docs/lab/programs.md describes, or choose --backend local or netns",
        excerpt(response.to_string().as_bytes())
    ))
}
