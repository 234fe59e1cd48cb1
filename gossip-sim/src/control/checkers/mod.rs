//! The checkers of the control plane's simulation. Each file verifies one property that users rely on.

mod ended;
mod exclusive;
mod final_states;
mod jobs;
mod keep_going;
mod logs;
mod once;
mod options;
mod recovery;
mod saved;

pub(super) use ended::Ended;
pub(super) use exclusive::Exclusive;
pub(super) use final_states::{job_stays, stage_stays, task_stays};
pub(super) use jobs::all_ended;
pub(super) use keep_going::{KEEP_GOING, kept_going};
pub(super) use logs::{Logs, content};
pub(super) use once::Once;
pub(super) use options::{has_options, host_options};
pub(super) use recovery::{all_work, is_rightly_old};
pub(super) use saved::{answer_is_saved, message_is_saved};

/// Result of a check: an error describes the violation.
pub(super) type Verdict = Result<(), String>;

/// The checkers that keep state between calls, and the first violation of the run.
#[derive(Debug, Default)]
pub(super) struct Checkers {
    pub(super) ended: Ended,
    pub(super) exclusive: Exclusive,
    pub(super) logs: Logs,
    pub(super) once: Once,
    pub(super) violation: Option<String>,
}

impl Checkers {
    /// Records the verdict of the checker with this name. Only the first violation is kept.
    pub(super) fn note(&mut self, checker: &str, verdict: Verdict) {
        if let Err(description) = verdict {
            self.violation
                .get_or_insert_with(|| format!("{checker}: {description}"));
        }
    }
}
