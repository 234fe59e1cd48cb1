//! Checks the property `once` of the control plane's simulation: the command of a task starts at most once, counted
//! over all hosts.

use std::collections::BTreeSet;

use super::Verdict;

/// Tasks whose command has started.
#[derive(Debug, Default)]
pub(in super::super) struct OnceChecker(BTreeSet<String>);

impl OnceChecker {
    /// Records that the command of `task` starts. Fails if it has started before.
    pub(in super::super) fn on_start(&mut self, task: &str) -> Verdict {
        if self.0.insert(task.to_owned()) {
            Ok(())
        } else {
            Err(format!("task {task} runs again"))
        }
    }
}
