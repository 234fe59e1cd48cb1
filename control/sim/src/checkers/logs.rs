//! Checks the property `logs` of the control plane's simulation: the server's log of a task has each byte of the output
//! once and in order. By the time the server lets the host forget the task, the log is complete, unless the host itself
//! lost a part.

use std::collections::BTreeSet;

use super::Verdict;
use crate::store::TaskLog;

/// The tasks whose output the host has partly lost, because its disk was full or it lost power.
#[derive(Debug, Default)]
pub(in super::super) struct LogChecker(BTreeSet<String>);

/// Returns the byte that a task's simulated command writes at `offset`.
pub(in super::super) fn output_byte(task: &str, offset: usize) -> u8 {
    let task_hash = task
        .bytes()
        .fold(0_u8, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte));
    task_hash.wrapping_add((offset as u8).wrapping_mul(7))
}

impl LogChecker {
    /// Records that the host may have lost a part of this task's output.
    pub(in super::super) fn allow_loss(&mut self, task: &str) {
        self.0.insert(task.to_owned());
    }

    /// Checks the server's log of a task at the moment when the host is allowed to forget the task. `length` is the
    /// length of the output as the host reported it.
    pub(in super::super) fn check_complete(&self, task: &str, log: &TaskLog, length: u64) -> Verdict {
        let may_be_lost = self.0.contains(task);
        // `None` stands for a byte that the server's log lacks.
        for (offset, &byte) in log.bytes.iter().enumerate() {
            match byte {
                None if may_be_lost => {}
                None => return Err(format!("the log of task {task} has a gap at {offset}")),
                Some(byte) if byte == output_byte(task, offset) => {}
                Some(_) => return Err(format!("the log of task {task} has a wrong byte at {offset}")),
            }
        }

        if !may_be_lost && (log.bytes.len() as u64) < length {
            return Err(format!(
                "the log of task {task} has {} of {length} bytes",
                log.bytes.len()
            ));
        }
        Ok(())
    }
}
