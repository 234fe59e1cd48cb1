//! Reads the output of a job into memory. Equal outputs are kept once.

use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use control::model::job::JobId;
use serde_json::Value;

use super::stream::{Filter, Frame, Stream};
use crate::admin::view::{Stage, Task};
use crate::client::Client;
use crate::error::Error;

/// Most bytes of output in memory.
const MEMORY_MAX: usize = 256 << 20;

/// A task with its output.
#[derive(Debug)]
pub(in crate::admin) struct Outcome {
    pub(in crate::admin) task: Task,
    /// It has a note in place of each gap.
    pub(in crate::admin) output: Rc<[u8]>,
    /// Bytes of output that were dropped.
    pub(in crate::admin) missing: u64,
}

/// Returns the stages with their tasks, which are sorted by host.
pub(in crate::admin) async fn read(
    client: &Client,
    id: JobId,
    filter: &Filter,
) -> Result<Vec<(Stage, Vec<Outcome>)>, Error> {
    let (mut stream, mut collector, mut stages) = (Stream::new(client, id, filter), Collector::default(), Vec::new());
    loop {
        let frame = stream.next().await?;
        if let (None | Some(Frame::Stage(_)), Some((_, outcomes))) = (&frame, stages.last_mut()) {
            *outcomes = collector.end_stage();
        }
        match frame {
            None => return Ok(stages),
            Some(Frame::Stage(stage)) => stages.push((*stage, Vec::new())),
            Some(frame) => collector.add(frame),
        }
        if collector.memory > MEMORY_MAX {
            return Err(too_much(id));
        }
    }
}

fn too_much(id: JobId) -> Error {
    Error::Failed(format!(
        "job {id} has more than {} MiB of output: read it with `hearsay job log {id}`",
        MEMORY_MAX >> 20
    ))
}

#[derive(Default)]
struct Collector {
    tasks: BTreeMap<String, Task>,
    /// Output and missing bytes of the tasks that have not ended.
    open: BTreeMap<String, (Vec<u8>, u64)>,
    ended: Vec<Outcome>,
    distinct: HashSet<Rc<[u8]>>,
    memory: usize,
}

impl Collector {
    fn add(&mut self, frame: Frame) {
        match frame {
            Frame::Output { host, data } => self.append(host, &data, 0),
            Frame::Gap { host, bytes } => {
                self.append(host, format!("\n[{bytes} bytes are missing]\n").as_bytes(), bytes);
            }
            Frame::Task(task) if task.state.is_open() => drop(self.tasks.insert(task.host.clone(), task)),
            Frame::Task(task) => self.end(task),
            Frame::Job(_) | Frame::Stage(_) => {}
        }
    }

    fn append(&mut self, host: String, data: &[u8], missing: u64) {
        let open = self.open.entry(host).or_default();
        open.0.extend_from_slice(data);
        open.1 += missing;
        self.memory += data.len();
    }

    fn end(&mut self, task: Task) {
        self.tasks.remove(&task.host);
        let (output, missing) = self.open.remove(&task.host).unwrap_or_default();
        let known = self.distinct.get(&*output).cloned().inspect(|known| self.memory -= known.len());
        let output = known.unwrap_or_else(|| output.into());
        self.distinct.insert(Rc::clone(&output));
        self.ended.push(Outcome { task, output, missing });
    }

    fn end_stage(&mut self) -> Vec<Outcome> {
        std::mem::take(&mut self.tasks).into_values().for_each(|task| self.end(task));
        self.ended.sort_by(|a, b| a.task.host.cmp(&b.task.host));
        std::mem::take(&mut self.ended)
    }
}

/// Returns a job as the API shows it, with `output` in each task.
pub(in crate::admin) async fn json(client: &Client, id: JobId, filter: &Filter) -> Result<Value, Error> {
    let mut job: Value = client.read(&format!("/api/jobs/{id}")).await?;
    let stages = read(client, id, filter).await?;
    if stages.iter().flat_map(|(_, outcomes)| outcomes).map(|it| it.output.len()).sum::<usize>() > MEMORY_MAX {
        return Err(too_much(id));
    }
    for (stage, outcomes) in stages.iter().filter(|(stage, _)| !stage.output_hidden) {
        let tasks = job.pointer_mut(&format!("/stages/{}/tasks", stage.number - 1)).and_then(Value::as_array_mut);
        for task in tasks.into_iter().flatten() {
            let host = task["host"].as_str().unwrap_or_default();
            let Ok(index) = outcomes.binary_search_by(|outcome| outcome.task.host.as_str().cmp(host)) else { continue };
            let Outcome { output, missing, .. } = &outcomes[index];
            task["output"] = String::from_utf8_lossy(output).into();
            task["output_missing_bytes"] = (*missing).into();
            if str::from_utf8(output).is_err() {
                task["output_base64"] = STANDARD.encode(output).into();
            }
        }
    }
    Ok(job)
}
