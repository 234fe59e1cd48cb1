//! Orders the state changes and the output of a job into a sequence of items for one reader, such as a client of the
//! API that follows the job.
//!
//! Stages are emitted one after another. Within a stage, the output of all hosts is emitted as it arrives, and the
//! final state of a task follows all its output. The total cost is linear, because each call looks only at the tasks
//! that have changed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::time::{Duration, Instant};

use hearsay_control::engine::SavedJob;
use hearsay_control::model::job::{Job, Stage, State, Task};

use crate::feed::JobChanges;
use crate::logs::{LogChunk, TaskLog};

/// The maximum size of one item of output, in bytes.
const OUTPUT_ITEM_BYTES_MAX: u64 = 64 * 1024;

/// The number of output bytes after which one poll returns.
const POLL_BYTES_MAX: usize = 256 * 1024;

/// The timeout for the next part of a log to arrive after its task has ended. The missing rest then becomes a gap.
const LOG_ARRIVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// One entry of the sequence that the reader receives.
#[derive(Debug)]
pub(crate) enum FollowItem {
    Job(Job),
    /// The start of a stage, with the number of its hosts.
    Stage(Box<Stage>, usize),
    Task(Task),
    Output {
        stage: u32,
        host: String,
        offset: u64,
        data: Vec<u8>,
    },
    /// Output that the host or the server has dropped, or that did not arrive.
    Gap {
        stage: u32,
        host: String,
        offset: u64,
        bytes: u64,
    },
    End,
}

/// The point at which the sequence of items ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FollowUntil {
    /// After everything that exists now, without waiting.
    Now,
    /// When all followed tasks have ended.
    TasksEnd,
    /// When the whole job has ended.
    JobEnds,
}

/// Tracks how much of a job one reader has received.
#[derive(Debug)]
pub(crate) struct JobFollower {
    job: Job,
    /// True if the current row of the open job has been emitted.
    is_job_emitted: bool,
    /// The stages that have not been emitted completely.
    stages: VecDeque<StageProgress>,
    until: FollowUntil,
}

#[derive(Debug)]
struct StageProgress {
    row: Stage,
    /// True if the start of the stage has been emitted.
    is_start_emitted: bool,
    /// The offset in each log at which the output is cut off.
    output_limit: u64,
    /// The tasks that have not been emitted completely, by host.
    tasks: BTreeMap<String, TaskProgress>,
    /// The hosts that may have something new to emit.
    dirty: BTreeSet<String>,
    /// The host that was served last in the round robin.
    last_served: String,
    /// The hosts whose task has ended, but whose log has not fully arrived.
    incomplete: BTreeSet<String>,
}

/// Tracks how much of one task has been emitted.
#[derive(Debug)]
struct TaskProgress {
    row: Task,
    /// The open state (pending or running) that was emitted last.
    emitted_state: Option<State>,
    log: TaskLog,
    /// The offset in the log up to which output has been emitted.
    offset: u64,
    /// Time of the last change of the row or the log.
    changed_at: Instant,
}

impl JobFollower {
    /// Starts following the tasks in `saved`, which must be sorted by stage. At most `limit` bytes of each log are
    /// emitted. It blocks, because it lists the tasks' log files.
    pub(crate) fn open(data: &Path, saved: SavedJob, until: FollowUntil, limit: u64) -> io::Result<Self> {
        let SavedJob { job, stages: rows, tasks, .. } = saved;
        let mut stages = VecDeque::new();
        let now = Instant::now();
        for tasks in tasks.chunk_by(|a, b| a.stage == b.stage) {
            let Ok(index) = rows.binary_search_by_key(&tasks[0].stage, |row| row.number) else {
                continue;
            };

            let mut by_host = BTreeMap::new();
            for (row, log) in tasks.iter().zip(TaskLog::open_all(data, tasks)?) {
                let progress = TaskProgress {
                    row: row.clone(),
                    emitted_state: None,
                    log,
                    offset: 0,
                    changed_at: now,
                };
                by_host.insert(row.host.clone(), progress);
            }

            let dirty = by_host.keys().cloned().collect();
            stages.push_back(StageProgress {
                row: rows[index].clone(),
                is_start_emitted: false,
                output_limit: limit,
                tasks: by_host,
                dirty,
                last_served: String::new(),
                incomplete: BTreeSet::new(),
            });
        }

        Ok(Self { job, is_job_emitted: false, stages, until })
    }

    /// Omits the output of each stage for which `is_hidden` returns true.
    pub(crate) fn hide_output(&mut self, is_hidden: impl Fn(&Stage) -> bool) {
        self.stages
            .iter_mut()
            .filter(|stage| is_hidden(&stage.row))
            .for_each(|stage| stage.output_limit = 0);
    }

    /// Starts the output of the first task at `offset`, which counts from the end if it is negative. Returns the
    /// resulting absolute offset.
    pub(crate) fn seek(&mut self, offset: i64) -> u64 {
        let Some(task) = self
            .stages
            .front_mut()
            .and_then(|stage| stage.tasks.values_mut().next())
        else {
            return 0;
        };
        task.offset = u64::try_from(offset).unwrap_or_else(|_| task.log.end().saturating_sub(offset.unsigned_abs()));
        task.offset
    }

    /// Applies changes that have been saved in the database or the logs. They may be older than what `open` has read,
    /// so an ended job or task never reopens, a stage never returns to pending, and a log never shrinks.
    pub(crate) fn apply(&mut self, changes: JobChanges, now: Instant) {
        if let Some(job) = changes.job.filter(|job| self.job.state.is_open() && *job != self.job) {
            self.job = job;
            self.is_job_emitted = false;
        }

        for (number, state) in changes.stages {
            if state != State::Pending
                && let Some(stage) = self.stage_mut(number)
            {
                stage.row.state = state;
            }
        }

        for ((stage, host), row) in changes.tasks {
            if let Some(task) = self.touch_task(stage, host, now)
                && progress_rank(&row) >= progress_rank(&task.row)
            {
                task.row = row;
            }
        }

        for ((stage, host), log) in changes.logs {
            if let Some(task) = self.touch_task(stage, host, now)
                && log.end() > task.log.end()
            {
                task.log = log;
            }
        }
    }

    fn stage_mut(&mut self, number: u32) -> Option<&mut StageProgress> {
        let index = self
            .stages
            .binary_search_by_key(&number, |stage| stage.row.number)
            .ok()?;
        self.stages.get_mut(index)
    }

    /// Marks a task as changed and returns it. Returns `None` if the task is not followed, or no longer.
    fn touch_task(&mut self, stage: u32, host: String, now: Instant) -> Option<&mut TaskProgress> {
        let stage = self.stage_mut(stage)?;
        let task = stage.tasks.get_mut(&host)?;
        task.changed_at = now;
        stage.dirty.insert(host);
        Some(task)
    }

    /// Returns the time at which [`poll`](Self::poll) will have items even without a change, because the wait for a log
    /// times out.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let stage = self.stages.front()?;
        stage
            .incomplete
            .iter()
            .map(|host| stage.tasks[host].changed_at + LOG_ARRIVAL_TIMEOUT)
            .min()
    }

    /// Returns the next items. An empty list means that the caller has to wait. It blocks, because it reads logs.
    pub(crate) fn poll(&mut self, now: Instant) -> io::Result<Vec<FollowItem>> {
        let mut items = Vec::new();
        let is_open = self.job.state.is_open();
        if is_open && !self.is_job_emitted {
            self.is_job_emitted = true;
            items.push(FollowItem::Job(self.job.clone()));
        }

        let mut bytes_left = POLL_BYTES_MAX;
        while let Some(stage) = self.stages.front_mut() {
            let follow = self.until != FollowUntil::Now;
            let is_waiting =
                stage.row.state == State::Pending && stage.tasks.values().any(|task| task.row.state.is_open());
            if follow && is_waiting {
                return Ok(items);
            }

            let round_robin = follow && is_open;
            stage.poll(now, follow, round_robin, &mut bytes_left, &mut items)?;
            if !stage.tasks.is_empty() {
                return Ok(items);
            }
            self.stages.pop_front();
        }

        if !is_open {
            items.push(FollowItem::Job(self.job.clone()));
        }
        if !is_open || self.until != FollowUntil::JobEnds {
            items.push(FollowItem::End);
        }

        Ok(items)
    }
}

/// Returns a key that orders the versions of a task's row by the task's progress. `start_by`, the time until which the
/// task waits for its host, is set when the task becomes due. `reported_at` is set when the host reports its end.
fn progress_rank(task: &Task) -> (bool, bool, bool, bool) {
    (
        !task.state.is_open(),
        task.reported_at.is_some(),
        task.started_at.is_some(),
        task.start_by.is_some(),
    )
}

impl StageProgress {
    /// Emits the stage's available items, until `bytes_left` is used up by output. With `follow` it keeps waiting for
    /// open tasks. With `round_robin` the hosts take turns, so that no host's output delays that of the others.
    fn poll(
        &mut self,
        now: Instant,
        follow: bool,
        round_robin: bool,
        bytes_left: &mut usize,
        items: &mut Vec<FollowItem>,
    ) -> io::Result<()> {
        if !self.is_start_emitted {
            self.is_start_emitted = true;
            items.push(FollowItem::Stage(Box::new(self.row.clone()), self.tasks.len()));
        }

        // Revisit the tasks whose log has not arrived within the timeout.
        self.dirty.extend(
            self.incomplete
                .extract_if(.., |host| now >= self.tasks[host].changed_at + LOG_ARRIVAL_TIMEOUT),
        );

        while *bytes_left > 0 {
            let next_in_turn = self
                .dirty
                .range::<str, _>((Bound::Excluded(self.last_served.as_str()), Bound::Unbounded))
                .next();
            let Some(host) = next_in_turn.filter(|_| round_robin).or(self.dirty.first()).cloned() else {
                break;
            };
            self.last_served.clone_from(&host);
            let Some(task) = self.tasks.get_mut(&host) else { break };

            task.emit_open_state(follow, items);
            if task.offset < task.log.end().min(self.output_limit) {
                *bytes_left = bytes_left.saturating_sub(task.emit_output(self.output_limit, items)?);
                continue;
            }

            self.dirty.remove(&host);
            let is_complete = task.row.state.is_open() || task.log.end() >= task.row.log_bytes;
            if !is_complete && now < task.changed_at + LOG_ARRIVAL_TIMEOUT {
                self.incomplete.insert(host);
            } else if !task.row.state.is_open() || !follow {
                task.emit_end(self.output_limit, items);
                self.incomplete.remove(&host);
                self.tasks.remove(&host);
            }
        }

        Ok(())
    }
}

impl TaskProgress {
    /// Emits the task's row if it is open and its state has changed. When following, a task is not emitted before it is
    /// due.
    fn emit_open_state(&mut self, follow: bool, items: &mut Vec<FollowItem>) {
        let is_due = self.row.start_by.is_some();
        if self.row.state.is_open() && (is_due || !follow) && self.emitted_state != Some(self.row.state) {
            self.emitted_state = Some(self.row.state);
            items.push(FollowItem::Task(self.row.clone()));
        }
    }

    /// Emits the final row of an ended task, preceded by a gap for any output that is missing.
    fn emit_end(&mut self, limit: u64, items: &mut Vec<FollowItem>) {
        if !self.row.state.is_open() {
            self.emit_gap_to(self.row.log_bytes.min(limit), items);
            items.push(FollowItem::Task(self.row.clone()));
        }
    }

    /// Emits a gap up to the offset `end`, unless the output has already reached it.
    fn emit_gap_to(&mut self, end: u64, items: &mut Vec<FollowItem>) {
        if end > self.offset {
            items.push(FollowItem::Gap {
                stage: self.row.stage,
                host: self.row.host.clone(),
                offset: self.offset,
                bytes: end - self.offset,
            });
            self.offset = end;
        }
    }

    /// Emits the next part of the log, and returns its length in bytes.
    fn emit_output(&mut self, limit: u64, items: &mut Vec<FollowItem>) -> io::Result<usize> {
        let LogChunk { offset, mut data } = self.log.read(self.offset, OUTPUT_ITEM_BYTES_MAX as usize)?;
        self.emit_gap_to(offset.min(limit), items);
        data.truncate(usize::try_from(limit.saturating_sub(offset)).unwrap_or(usize::MAX));

        // Leave an incomplete UTF-8 character for the next part, so that each part of a text is valid text.
        if let Err(error) = str::from_utf8(&data)
            && error.error_len().is_none()
            && error.valid_up_to() > 0
        {
            data.truncate(error.valid_up_to());
        }

        let length = data.len();
        if length > 0 {
            self.offset += length as u64;
            items.push(FollowItem::Output {
                stage: self.row.stage,
                host: self.row.host.clone(),
                offset,
                data,
            });
        }
        Ok(length)
    }
}
