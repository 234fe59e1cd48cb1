//! Keeps jobs apart from package transactions. A rollback undoes all that has changed below `/etc` during a
//! transaction, so it would also undo the work of a job that ran at the same time.
//!
//! A transaction waits for the running jobs, and new jobs wait for the transaction. Neither waits for ever, since a job
//! may run for hours, or be the repair of a transaction that hangs. If the two meet, the rollback leaves `/etc` alone.
//!
//! Each running job holds a shared lock on the folder `orders`. The length of the file `components/.transaction` is the
//! [`TransactionState`], which can therefore change on a full disk, and outlasts a step that is killed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use hearsay_control::model::action::Action;
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::step::Step;

use super::component::ComponentFolder;
use super::kind::StepContext;
use super::lock;
use crate::task::{Task, TaskStop};

/// The longest time for which a transaction waits for the running jobs.
const TRANSACTION_WAIT_MAX: Duration = Duration::from_secs(60);

/// The longest time for which a job waits for a transaction. It also waits for at most half of its own time limit.
const JOB_WAIT_MAX: Duration = Duration::from_secs(600);

/// The time for which a job waits while no step is at work. The agent restores an interrupted one within this time.
const UNATTENDED_WAIT_MAX: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq)]
enum TransactionState {
    Absent = 0,
    /// A transaction is about to begin, or its changes are not known yet. No job has run since.
    Undisturbed = 1,
    /// A job has run during the transaction.
    MetJob = 2,
}

impl TransactionState {
    fn read(data: &Path) -> Self {
        match fs::metadata(state_file(data)).map_or(0, |file| file.len()) {
            0 => Self::Absent,
            1 => Self::Undisturbed,
            _ => Self::MetJob,
        }
    }

    /// An error is ignored, because it must prevent neither a restore nor a job.
    fn write(self, data: &Path) {
        let _ = lock::open(&state_file(data)).map(|file| file.set_len(self as u64));
    }
}

fn state_file(data: &Path) -> PathBuf {
    data.join("components/.transaction")
}

/// Keeps new jobs waiting until it is dropped.
pub(super) struct TransactionGuard {
    data: PathBuf,
    /// True while packages may have changed `/etc` in ways that are not recorded. Jobs then wait even after the drop.
    pub(super) has_unknown_changes: bool,
}

impl TransactionGuard {
    /// Makes new jobs wait, and waits for the running ones.
    pub(super) fn begin(context: &mut StepContext) -> Self {
        let data = context.component.data_folder().to_owned();
        // Any other state is that of an interrupted transaction, whose restore has to know it.
        let has_unknown_changes = TransactionState::read(&data) != TransactionState::Absent;
        if !has_unknown_changes {
            TransactionState::Undisturbed.write(&data);
        }

        if has_running_job(&data) {
            context.shell.log("waiting for the jobs that run on this host");
            let deadline = Instant::now() + TRANSACTION_WAIT_MAX.min(context.shell.time_left() / 4);
            while has_running_job(&data) {
                if Instant::now() >= deadline {
                    TransactionState::MetJob.write(&data);
                    break;
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Self { data, has_unknown_changes }
    }

    /// Forgets the jobs that have ended. This is right just before a new copy of `/etc`, which includes their work.
    pub(super) fn start_afresh(&self) {
        TransactionState::Undisturbed.write(&self.data);
        if has_running_job(&self.data) {
            TransactionState::MetJob.write(&self.data);
        }
    }

    pub(super) fn has_met_job(&self) -> bool {
        TransactionState::read(&self.data) == TransactionState::MetJob
    }
}

impl Drop for TransactionGuard {
    fn drop(&mut self) {
        if !self.has_unknown_changes {
            TransactionState::Absent.write(&self.data);
        }
    }
}

fn has_running_job(data: &Path) -> bool {
    File::open(data.join("orders")).is_ok_and(|orders| matches!(orders.try_lock(), Err(fs::TryLockError::WouldBlock)))
}

/// Waits until an action may run, if it can change `/etc`. Returns the lock that its runner holds until it ends.
pub(crate) fn admit(action: &Action, options: &HostOptions, task: &mut Task<'_>) -> Result<Option<File>, TaskStop> {
    let may_change_etc = matches!(action.step(), None | Some(Step::Put(_) | Step::Service(_)));
    let orders = task.folder.path().parent().filter(|_| may_change_etc);
    let Some((orders, data)) = orders.and_then(|orders| Some((File::open(orders).ok()?, orders.parent()?))) else {
        return Ok(None);
    };

    let deadline = Instant::now() + JOB_WAIT_MAX.min(task.time_left() / 2);
    let agent_lock = ComponentFolder::new(data, "any").agent_lock();
    let mut attended_at = Instant::now();
    // With `stdout_only`, the log must be exactly the command's output.
    let mut should_log = !options.stdout_only;
    loop {
        // A transaction writes its state before it tests the lock, so one of the two always notices the other.
        let _ = orders.lock_shared();
        if TransactionState::read(data) != TransactionState::Undisturbed {
            return Ok(Some(orders));
        }

        if lock::is_held(&agent_lock) {
            attended_at = Instant::now();
        }
        if Instant::now() >= deadline.min(attended_at + UNATTENDED_WAIT_MAX) {
            TransactionState::MetJob.write(data);
            return Ok(Some(orders));
        }
        let _ = orders.unlock();

        if std::mem::take(&mut should_log) {
            task.warn("waiting until this host has changed its packages");
        }
        task.check_cancel("cancelled before it started")?;
        task.wait(POLL_INTERVAL, []);
    }
}
