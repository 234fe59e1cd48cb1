//! Puts the changes and the output of a job in order for one reader.
//!
//! Stages come one after another. Within a stage all hosts are live, and the final state of a task follows all its
//! output. The cost is linear: each call looks only at the tasks that have changed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::time::{Duration, Instant};

use control::engine::SavedJob;
use control::model::job::{Job, Stage, State, Task};

use crate::feed::Changes;
use crate::logs::{Log, Part};

/// Longest piece of output, in bytes.
const PART: u64 = 64 * 1024;

/// Bytes of output after which a batch ends.
const BATCH: usize = 256 * 1024;

/// Time for the next part of a log to arrive after the end of its task.
const PATIENCE: Duration = Duration::from_secs(10);

/// Something that the reader is told.
#[derive(Debug)]
pub(crate) enum Item {
    Job(Job),
    /// A stage begins, on this many hosts.
    Stage(Stage, usize),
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

/// The moment at which the items end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until {
    /// With what there is now.
    Now,
    TasksEnd,
    JobEnds,
}

#[derive(Debug)]
pub(crate) struct Follower {
    job: Job,
    is_job_told: bool,
    /// The stages that have not been told completely.
    stages: VecDeque<StageProgress>,
    until: Until,
}

#[derive(Debug)]
struct StageProgress {
    row: Stage,
    is_told: bool,
    /// Offset in each log at which the output stops.
    limit: u64,
    /// The tasks that have not been told completely.
    tasks: BTreeMap<String, Progress>,
    /// Hosts about which there may be something to tell.
    dirty: BTreeSet<String>,
    /// The host that had the last turn.
    last: String,
    /// Hosts whose task has ended before its log has arrived.
    incomplete: BTreeSet<String>,
}

#[derive(Debug)]
struct Progress {
    row: Task,
    /// The open state that was told last.
    told: Option<State>,
    log: Log,
    offset: u64,
    /// Time of the last change of the row or the log.
    changed: Instant,
}

impl Follower {
    /// Begins with the tasks that `saved` has, which are sorted by stage. It lists their logs, so it blocks.
    pub(crate) fn open(data: &Path, saved: SavedJob, until: Until, limit: u64) -> io::Result<Self> {
        let SavedJob { job, stages: rows, tasks } = saved;
        let (mut stages, changed) = (VecDeque::new(), Instant::now());
        for tasks in tasks.chunk_by(|a, b| a.stage == b.stage) {
            let Ok(index) = rows.binary_search_by_key(&tasks[0].stage, |row| row.number) else { continue };
            let progress = |(row, log): (&Task, Log)| {
                (row.host.clone(), Progress { row: row.clone(), told: None, log, offset: 0, changed })
            };
            let tasks: BTreeMap<_, _> = tasks.iter().zip(Log::open_all(data, tasks)?).map(progress).collect();
            let (row, dirty) = (rows[index].clone(), tasks.keys().cloned().collect());
            let (last, incomplete) = (String::new(), BTreeSet::new());
            stages.push_back(StageProgress { row, is_told: false, limit, tasks, dirty, last, incomplete });
        }
        Ok(Self { job, is_job_told: false, stages, until })
    }

    /// Leaves out the output of the stages that fit.
    pub(crate) fn hide(&mut self, fits: impl Fn(&Stage) -> bool) {
        self.stages.iter_mut().filter(|stage| fits(&stage.row)).for_each(|stage| stage.limit = 0);
    }

    /// Lets the output of the first task begin at an offset, which counts from the end if it is negative. Returns it.
    pub(crate) fn seek(&mut self, offset: i64) -> u64 {
        let Some(task) = self.stages.front_mut().and_then(|stage| stage.tasks.values_mut().next()) else { return 0 };
        task.offset = u64::try_from(offset).unwrap_or_else(|_| task.log.end().saturating_sub(offset.unsigned_abs()));
        task.offset
    }

    /// Takes changes. They may be older than what `open` has read, so nothing that has ended opens again.
    pub(crate) fn apply(&mut self, changes: Changes, now: Instant) {
        if let Some(job) = changes.job.filter(|job| self.job.state.is_open() && *job != self.job) {
            (self.job, self.is_job_told) = (job, false);
        }
        for (number, state) in changes.stages {
            if let Some(stage) = self.stage(number).filter(|_| state != State::Pending) {
                stage.row.state = state;
            }
        }
        for ((stage, host), row) in changes.tasks {
            if let Some(task) = self.touch(stage, host, now).filter(|task| rank(&row) >= rank(&task.row)) {
                task.row = row;
            }
        }
        for ((stage, host), log) in changes.logs {
            if let Some(task) = self.touch(stage, host, now).filter(|task| log.end() > task.log.end()) {
                task.log = log;
            }
        }
    }

    fn stage(&mut self, number: u32) -> Option<&mut StageProgress> {
        let index = self.stages.binary_search_by_key(&number, |stage| stage.row.number).ok()?;
        self.stages.get_mut(index)
    }

    fn touch(&mut self, stage: u32, host: String, now: Instant) -> Option<&mut Progress> {
        let stage = self.stage(stage)?;
        let task = stage.tasks.get_mut(&host)?;
        task.changed = now;
        stage.dirty.insert(host);
        Some(task)
    }

    /// Returns the time at which [`poll`](Self::poll) has something to tell without a change.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let stage = self.stages.front()?;
        stage.incomplete.iter().map(|host| stage.tasks[host].changed + PATIENCE).min()
    }

    /// Returns the next items, or none if it has to wait. It reads logs, so it blocks.
    pub(crate) fn poll(&mut self, now: Instant) -> io::Result<Vec<Item>> {
        let mut items = Vec::new();
        let is_open = self.job.state.is_open();
        if is_open && !std::mem::replace(&mut self.is_job_told, true) {
            items.push(Item::Job(self.job.clone()));
        }
        let mut room = BATCH;
        while let Some(stage) = self.stages.front_mut() {
            let follow = self.until != Until::Now;
            if follow && stage.row.state == State::Pending && stage.tasks.values().any(|it| it.row.state.is_open()) {
                return Ok(items);
            }
            stage.poll(now, follow, follow && is_open, &mut room, &mut items)?;
            if !stage.tasks.is_empty() {
                return Ok(items);
            }
            self.stages.pop_front();
        }
        if !is_open {
            items.push(Item::Job(self.job.clone()));
        }
        if !is_open || self.until != Until::JobEnds {
            items.push(Item::End);
        }
        Ok(items)
    }
}

/// Returns how far a task has come.
fn rank(task: &Task) -> (bool, bool, bool, bool) {
    (!task.state.is_open(), task.reported_at.is_some(), task.started_at.is_some(), task.start_by.is_some())
}

impl StageProgress {
    /// Tells what there is until `room` is used up. With `take_turns` no host's output holds up that of the others.
    fn poll(
        &mut self,
        now: Instant,
        follow: bool,
        take_turns: bool,
        room: &mut usize,
        items: &mut Vec<Item>,
    ) -> io::Result<()> {
        if !std::mem::replace(&mut self.is_told, true) {
            items.push(Item::Stage(self.row.clone(), self.tasks.len()));
        }
        self.dirty.extend(self.incomplete.extract_if(.., |host| now >= self.tasks[host].changed + PATIENCE));
        while *room > 0 {
            let later = self.dirty.range::<str, _>((Bound::Excluded(self.last.as_str()), Bound::Unbounded)).next();
            let Some(host) = later.filter(|_| take_turns).or(self.dirty.first()).cloned() else { break };
            self.last.clone_from(&host);
            let Some(task) = self.tasks.get_mut(&host) else { break };
            task.tell_open_state(follow, items);
            if task.offset < task.log.end().min(self.limit) {
                *room = room.saturating_sub(task.read(self.limit, items)?);
                continue;
            }
            self.dirty.remove(&host);
            let is_complete = task.row.state.is_open() || task.log.end() >= task.row.log_bytes;
            if !is_complete && now < task.changed + PATIENCE {
                self.incomplete.insert(host);
            } else if !task.row.state.is_open() || !follow {
                task.tell_end(self.limit, items);
                self.incomplete.remove(&host);
                self.tasks.remove(&host);
            }
        }
        Ok(())
    }
}

impl Progress {
    fn tell_open_state(&mut self, follow: bool, items: &mut Vec<Item>) {
        let has_turn = self.row.start_by.is_some();
        if self.row.state.is_open()
            && (has_turn || !follow)
            && self.told.replace(self.row.state) != Some(self.row.state)
        {
            items.push(Item::Task(self.row.clone()));
        }
    }

    fn tell_end(&mut self, limit: u64, items: &mut Vec<Item>) {
        if !self.row.state.is_open() {
            self.skip_to(self.row.log_bytes.min(limit), items);
            items.push(Item::Task(self.row.clone()));
        }
    }

    fn skip_to(&mut self, end: u64, items: &mut Vec<Item>) {
        if end > self.offset {
            let (stage, host) = (self.row.stage, self.row.host.clone());
            items.push(Item::Gap { stage, host, offset: self.offset, bytes: end - self.offset });
            self.offset = end;
        }
    }

    /// Tells the next part of the log, and returns its length.
    fn read(&mut self, limit: u64, items: &mut Vec<Item>) -> io::Result<usize> {
        let Part { offset, mut data } = self.log.read(self.offset, PART as usize)?;
        self.skip_to(offset.min(limit), items);
        data.truncate(usize::try_from(limit.saturating_sub(offset)).unwrap_or(usize::MAX));
        // A character that is cut in two goes with the next part, so that text stays text.
        if let Err(error) = str::from_utf8(&data)
            && error.error_len().is_none()
            && error.valid_up_to() > 0
        {
            data.truncate(error.valid_up_to());
        }
        let length = data.len();
        if length > 0 {
            self.offset += length as u64;
            items.push(Item::Output { stage: self.row.stage, host: self.row.host.clone(), offset, data });
        }
        Ok(length)
    }
}
