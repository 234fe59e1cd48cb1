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

pub(super) use ended::EndedChecker;
pub(super) use exclusive::ExclusiveChecker;
pub(super) use final_states::{check_job_change, check_stage_change, check_task_change};
pub(super) use jobs::check_jobs_ended;
pub(super) use keep_going::{KEEP_GOING_JOB_NAME, check_keep_going};
pub(super) use logs::{LogChecker, output_byte};
pub(super) use once::OnceChecker;
pub(super) use options::{check_order_options, host_options};
pub(super) use recovery::{check_old_state_refusal, check_recovery};
pub(super) use saved::{check_answer_saved, check_message_saved};

/// Result of a check: an error describes the violation.
pub(super) type Verdict = Result<(), String>;

/// The checkers that keep state between calls, and the first violation of the run.
#[derive(Debug, Default)]
pub(super) struct Checkers {
    pub(super) ended: EndedChecker,
    pub(super) exclusive: ExclusiveChecker,
    pub(super) logs: LogChecker,
    pub(super) once: OnceChecker,
    pub(super) violation: Option<String>,
}

impl Checkers {
    /// Records the verdict of the checker with this name. Only the first violation is kept.
    pub(super) fn record(&mut self, checker: &str, verdict: Verdict) {
        if let Err(description) = verdict {
            self.violation
                .get_or_insert_with(|| format!("{checker}: {description}"));
        }
    }
}
