//! Checks the property `ended` of the control plane's simulation: once the server has saved a host's report that a task
//! has ended, the task's command is not running and does not start later.
//!
//! A command may still start after the server has given up its task, if its host was cut off or only seemed dead. The
//! host then reports it late.

use std::collections::BTreeSet;

use super::Verdict;

/// The names of the tasks whose end was reported.
#[derive(Debug, Default)]
pub(in super::super) struct EndedChecker(BTreeSet<String>);

impl EndedChecker {
    /// Records that the end of `task` was reported. Fails if its command is still running (`is_alive`).
    pub(in super::super) fn on_report(&mut self, task: &str, is_alive: bool) -> Verdict {
        self.0.insert(task.to_owned());
        if is_alive {
            Err(format!("the end of task {task} was reported, and its command runs"))
        } else {
            Ok(())
        }
    }

    /// Forgets all reports. This is called when the database is restored from a backup, which lacks the later reports.
    pub(in super::super) fn reset(&mut self) {
        self.0.clear();
    }

    /// Checks a command that is starting. Fails if the end of its task has already been reported.
    pub(in super::super) fn on_start(&self, task: &str) -> Verdict {
        if self.0.contains(task) {
            Err(format!("the command of task {task} starts after its end was reported"))
        } else {
            Ok(())
        }
    }
}
