//! Checks the property `keep_going` of the control plane's simulation. In a job with this option, the other hosts
//! continue after one has failed, the failed host starts no later stage, and any failure fails the job.

use hearsay_control::engine::SavedJob;
use hearsay_control::model::job::{State, Task};

use super::Verdict;

/// The name of the jobs that are submitted with `keep_going`. Their retries have the same name.
pub(in super::super) const KEEP_GOING_JOB_NAME: &str = "keep going";

/// Checks a job with `keep_going` that has ended. All other jobs pass.
pub(in super::super) fn check_keep_going(saved: &SavedJob) -> Verdict {
    let SavedJob { job, stages, tasks, .. } = saved;
    if job.name != KEEP_GOING_JOB_NAME || job.state.is_open() {
        return Ok(());
    }

    let failed_before = |task: &Task| {
        tasks
            .iter()
            .any(|other| other.host == task.host && other.stage < task.stage && other.state != State::Successful)
    };
    // A task has an order number once the server has told its host to run it.
    if let Some(task) = tasks
        .iter()
        .find(|task| task.order_number.is_some() && failed_before(task))
    {
        return Err(format!("a host went on after a failure: {task:?}"));
    }

    if job.cancelled_at.is_some() {
        return Ok(());
    }

    let is_complete = tasks.iter().all(|task| task.state == State::Successful);
    let expected = if is_complete { State::Successful } else { State::Failed };
    if job.state != expected {
        return Err(format!(
            "job {} is {}, and has these tasks: {tasks:?}",
            job.id,
            job.state.name()
        ));
    }

    // A task gets its start deadline `start_by` when its turn comes, so a cancelled task without one was left out.
    let is_left_out = |task: &Task| task.state == State::Canceled && task.start_by.is_none();
    let failures = |stage: u32| {
        tasks
            .iter()
            .filter(|task| task.stage == stage && task.state != State::Successful && !is_left_out(task))
            .count()
    };
    // Only a stage with more failures than its `tolerate` stops the other hosts.
    let is_stopped = stages
        .iter()
        .any(|stage| stage.tolerate > 0 && failures(stage.number) > stage.tolerate as usize);
    match tasks.iter().find(|task| is_left_out(task) && !failed_before(task)) {
        Some(task) if !is_stopped => Err(format!("a host that had not failed was left out: {task:?}")),
        _ => Ok(()),
    }
}
