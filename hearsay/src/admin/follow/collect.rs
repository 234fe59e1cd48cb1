//! Reads the whole output of a job from the control server into memory, for grouped and JSON output. Identical outputs
//! of several hosts are stored only once.

use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_base::log_lines;
use hearsay_control::model::job::{JobId, State};
use serde_json::Value;

use super::progress::JobProgress;
use super::stream::{JobFrame, JobStream, StreamFilter};
use crate::admin::view::{Stage, Task};
use crate::client::Client;
use crate::error::Error;

/// The largest number of bytes of output that are held in memory.
const OUTPUT_BYTES_MAX: usize = 256 << 20;

/// A task with its output.
#[derive(Debug)]
pub(in crate::admin) struct TaskOutcome {
    pub(in crate::admin) task: Task,
    /// The output, with a note in place of each gap. Identical outputs share one allocation.
    pub(in crate::admin) output: Rc<[u8]>,
    /// The number of bytes that are missing from the output.
    pub(in crate::admin) missing_bytes: u64,
}

/// Reads a job's output, and returns each stage with the outcomes of its tasks, which are sorted by host.
pub(in crate::admin) async fn read_outcomes(
    client: &Client,
    id: JobId,
    filter: &StreamFilter,
) -> Result<Vec<(Stage, Vec<TaskOutcome>)>, Error> {
    let mut stream = JobStream::new(client, id, filter);
    let mut collector = OutcomeCollector::default();
    let mut stages = Vec::new();
    loop {
        let frame = stream.next().await?;
        // A stage is complete when the next stage begins or the stream ends.
        if let (None | Some(JobFrame::Stage(_)), Some((_, outcomes))) = (&frame, stages.last_mut()) {
            *outcomes = collector.end_stage();
        }

        match frame {
            None => return Ok(stages),
            Some(JobFrame::Stage(stage)) => stages.push((*stage, Vec::new())),
            Some(frame) => collector.add(frame),
        }

        if collector.held_bytes > OUTPUT_BYTES_MAX {
            return Err(too_much_output_error(id));
        }
    }
}

fn too_much_output_error(id: JobId) -> Error {
    Error::Failed(format!(
        "job {id} has more than {} MiB of output: read it with `hearsay job log {id}`",
        OUTPUT_BYTES_MAX >> 20
    ))
}

/// Assembles the frames of a job's stream into outcomes, one stage at a time.
#[derive(Default)]
struct OutcomeCollector {
    /// The tasks that have not ended, by host.
    open_tasks: BTreeMap<String, Task>,
    /// The output so far and the number of missing bytes of each task that has not ended, by host.
    open_outputs: BTreeMap<String, (Vec<u8>, u64)>,
    ended: Vec<TaskOutcome>,
    /// Each different output, so that identical ones can share it.
    distinct_outputs: HashSet<Rc<[u8]>>,
    /// The number of bytes of output held, counting shared output once.
    held_bytes: usize,
}

impl OutcomeCollector {
    fn add(&mut self, frame: JobFrame) {
        match frame {
            JobFrame::Output { host, data } => self.append(host, &data, 0),
            JobFrame::Gap { host, bytes } => {
                self.append(host, format!("\n[{bytes} bytes are missing]\n").as_bytes(), bytes);
            }
            JobFrame::Task(task) if task.state.is_open() => drop(self.open_tasks.insert(task.host.clone(), task)),
            JobFrame::Task(task) => self.end_task(task),
            JobFrame::Job(_) | JobFrame::Stage(_) => {}
        }
    }

    fn append(&mut self, host: String, data: &[u8], missing: u64) {
        let (output, total_missing) = self.open_outputs.entry(host).or_default();
        output.extend_from_slice(data);
        *total_missing += missing;
        self.held_bytes += data.len();
    }

    /// Turns a task and its output into an outcome.
    fn end_task(&mut self, task: Task) {
        self.open_tasks.remove(&task.host);
        let (output, missing) = self.open_outputs.remove(&task.host).unwrap_or_default();
        let output: Rc<[u8]> = match self.distinct_outputs.get(output.as_slice()) {
            Some(shared) => {
                self.held_bytes -= shared.len();
                Rc::clone(shared)
            }
            None => output.into(),
        };

        self.distinct_outputs.insert(Rc::clone(&output));
        self.ended.push(TaskOutcome { task, output, missing_bytes: missing });
    }

    /// Returns the outcomes of the current stage, including its unfinished tasks, sorted by host.
    fn end_stage(&mut self) -> Vec<TaskOutcome> {
        for task in std::mem::take(&mut self.open_tasks).into_values() {
            self.end_task(task);
        }
        self.ended.sort_by(|a, b| a.task.host.cmp(&b.task.host));
        std::mem::take(&mut self.ended)
    }
}

/// Returns a job as the API shows it, with `output` in each task, and `changed` in those that have copied a file.
/// `progress` learns of missing output.
pub(in crate::admin) async fn job_with_output(
    client: &Client,
    id: JobId,
    filter: &StreamFilter,
    progress: &mut JobProgress,
) -> Result<Value, Error> {
    let mut job: Value = client.get_json(&format!("/api/jobs/{id}")).await?;
    let stages = read_outcomes(client, id, filter).await?;

    // In JSON, every task has its own copy of the output, so shared output counts once for each task.
    let total_bytes: usize = stages
        .iter()
        .flat_map(|(_, outcomes)| outcomes)
        .map(|outcome| outcome.output.len())
        .sum();
    if total_bytes > OUTPUT_BYTES_MAX {
        return Err(too_much_output_error(id));
    }

    // The output of a stage is hidden if the account may not see it.
    for (stage, outcomes) in stages.iter().filter(|(stage, _)| !stage.output_hidden) {
        let tasks = job
            .pointer_mut(&format!("/stages/{}/tasks", stage.number - 1))
            .and_then(Value::as_array_mut);
        for task in tasks.into_iter().flatten() {
            let host = task["host"].as_str().unwrap_or_default();
            let Ok(index) = outcomes.binary_search_by(|outcome| outcome.task.host.as_str().cmp(host)) else {
                continue;
            };
            let TaskOutcome { task: row, output, missing_bytes: missing } = &outcomes[index];
            if *missing > 0 {
                progress.note_gap(host);
            }
            task["output"] = String::from_utf8_lossy(output).into();
            task["output_missing_bytes"] = (*missing).into();
            if let Some(file) = stage.action.file() {
                let is_told = row.state == State::Successful && *missing == 0;
                let changed = log_lines::has_copy_changed(&String::from_utf8_lossy(output), file.dry_run);
                task["changed"] = changed.filter(|_| is_told).into();
            }
            if str::from_utf8(output).is_err() {
                task["output_base64"] = STANDARD.encode(output).into();
            }
        }
    }
    Ok(job)
}
