//! Schedules: saved jobs, patches and syncs that the control server runs on request or at set times.
//!
//! [`hearsay_control::schedules`] decides when schedules run, and `service::schedules` starts their runs.

mod calendar;
mod saved;
#[cfg(test)]
mod simulation;
mod work;

pub(crate) use calendar::CronCalendar;
pub(crate) use saved::{ExportedWork, SavedWork, WorkFields, template_problem};
#[cfg(test)]
pub(crate) use work::RequestedJob;
pub(crate) use work::{ScheduledWork, SyncOptions, WorkKind};

use std::collections::BTreeSet;
use std::time::Duration;

use hearsay_control::model::duration;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Time;
use hearsay_control::schedules::{Progress, Skip};
use hearsay_web::Problem;
use serde::{Deserialize, Serialize};

/// The kind of the event that reports due times for which no run started.
pub(crate) const SCHEDULE_SKIPPED: &str = "schedule.skipped";

/// The kind of the event that reports the start of a run. It links the run's job to its schedule.
pub(crate) const SCHEDULE_STARTED: &str = "schedule.started";

/// The kind of the event that reports the retry of a run. It links the retry's job to the schedule.
pub(crate) const SCHEDULE_RETRIED: &str = "schedule.retried";

/// A schedule, without the `SavedWork` that it runs. Its JSON is a stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Schedule {
    pub(crate) name: String,
    /// A random ID. It is kept when the schedule is replaced, but differs if the schedule is removed and added again.
    pub(crate) id: String,
    pub(crate) kind: WorkKind,
    /// True if the work is a job with parameters. It is repeated here, so that a list need not decrypt the work.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) takes_parameters: bool,
    pub(crate) owner: String,
    /// The creation time of the owner's account. A later account with the same name is not the owner.
    pub(crate) owner_since: Time,
    /// The clusters of the hosts that the schedule last selected. They decide who may see the schedule.
    pub(crate) clusters: BTreeSet<String>,
    /// The times at which the schedule runs. With `None`, it runs only on request.
    pub(crate) timing: Option<Timing>,
    /// The maximum delay with which a missed due time still starts its run. With `None`, a missed run is lost.
    #[serde(default, with = "duration::option", skip_serializing_if = "Option::is_none")]
    pub(crate) catch_up: Option<Duration>,
    pub(crate) paused: bool,
    pub(crate) saved_at: Time,
    /// The record of which due times have been handled, and of the latest runs.
    pub(crate) progress: Progress,
}

/// A cron expression, and the time zone in which it applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timing {
    pub(crate) cron: String,
    pub(crate) zone: String,
}

/// An event about a schedule. When it is saved, the schedule's name is put in front of `detail`.
#[derive(Debug)]
pub(crate) struct ScheduleNote {
    pub(crate) who: String,
    /// The kind of the event, such as `schedule.skipped`.
    pub(crate) what: &'static str,
    pub(crate) job: Option<JobId>,
    pub(crate) detail: String,
}

impl Schedule {
    /// Returns whether `key` is the idempotency key of one of this schedule's runs, either a due or a requested run.
    pub(crate) fn has_run_with_key(&self, key: &str) -> bool {
        key.starts_with(&format!("schedule-{}-", self.id))
    }

    /// Returns the calendar of due times, or `None` if the schedule is paused or has no timing.
    pub(crate) fn calendar(&self) -> Result<Option<CronCalendar>, Problem> {
        self.timing
            .as_ref()
            .filter(|_| !self.paused)
            .map(|timing| CronCalendar::new(&timing.cron, &timing.zone))
            .transpose()
    }
}

impl ScheduleNote {
    /// Returns the `detail` of the saved event. The table of events has no column for the schedule, so this text is a
    /// stored format.
    pub(crate) fn event_detail(&self, schedule: &str) -> String {
        format!("{schedule}: {}", self.detail)
    }

    /// Returns the name of the schedule in a text from [`Self::event_detail`].
    pub(crate) fn schedule_name(event_detail: &str) -> &str {
        event_detail.split_once(':').map_or(event_detail, |(name, _)| name)
    }

    /// Returns a text from [`Self::event_detail`] without the name of the schedule.
    pub(crate) fn without_name(event_detail: &str) -> &str {
        event_detail.split_once(": ").map_or(event_detail, |(_, detail)| detail)
    }

    pub(crate) fn new(who: &str, what: &'static str, detail: impl Into<String>) -> Self {
        Self {
            who: who.to_owned(),
            what,
            job: None,
            detail: detail.into(),
        }
    }
}

impl From<Skip> for ScheduleNote {
    fn from(skip: Skip) -> Self {
        Self::new("server", SCHEDULE_SKIPPED, skip.to_string())
    }
}
