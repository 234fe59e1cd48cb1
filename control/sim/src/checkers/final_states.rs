//! Checks the property `final_states` of the control plane's simulation: a job, stage or task that has ended stays as
//! it is. The only exception is a host's late report, which may add details to a task but not change how it ended.

use hearsay_control::model::job::{Job, Stage, Task};

use super::Verdict;

pub(in super::super) fn check_job_change(old: &Job, new: &Job) -> Verdict {
    if old.state.is_open() || old == new {
        Ok(())
    } else {
        Err(format!("an ended job changed: {old:?} became {new:?}"))
    }
}

pub(in super::super) fn check_stage_change(old: &Stage, new: &Stage) -> Verdict {
    if old.state.is_open() || old == new {
        Ok(())
    } else {
        Err(format!("an ended stage changed: {old:?} became {new:?}"))
    }
}

pub(in super::super) fn check_task_change(old: &Task, new: &Task) -> Verdict {
    let end = |task: &Task| (task.state, task.reason.clone(), task.ended_at, task.order_number);
    if old.state.is_open() || end(old) == end(new) {
        Ok(())
    } else {
        Err(format!("an ended task changed: {old:?} became {new:?}"))
    }
}
