//! Saved and scheduled work. [`control::schedules`] decides when it runs, and `api::schedules` has its routes.

mod calendar;
mod runs;
#[cfg(test)]
mod simulation;
mod work;

pub(crate) use calendar::CronCalendar;
pub(crate) use runs::{Started, run};
pub(crate) use work::{Kind, Sync, Work};

use std::collections::BTreeSet;
use std::time::Instant;

use control::model::job::JobId;
use control::model::time::Time;
use control::schedules::{Progress, Skip};
use gossip_node::http::Problem;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Notify};

/// Kind of the event for due times that did not start.
pub(crate) const SKIPPED: &str = "schedule.skipped";

/// What the routes share with the task that starts due runs.
pub(crate) struct Scheduler {
    /// Held from reading a schedule until its change is saved.
    pub(crate) lock: Mutex<()>,
    /// Tells the task that due times may have changed.
    pub(crate) changed: Notify,
    started: Instant,
}

/// A schedule without its work. Its JSON is a stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Schedule {
    pub(crate) name: String,
    /// Random. It outlasts a replacement, and no later schedule of this name has it.
    pub(crate) id: String,
    pub(crate) kind: Kind,
    pub(crate) owner: String,
    /// Creation of the owner's account. A later account of that name is somebody else.
    pub(crate) owner_since: Time,
    /// Those of its hosts, when they were last selected. They decide who sees it.
    pub(crate) clusters: BTreeSet<String>,
    /// Without one it runs only on request.
    pub(crate) timing: Option<Timing>,
    pub(crate) paused: bool,
    pub(crate) saved_at: Time,
    pub(crate) progress: Progress,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timing {
    pub(crate) cron: String,
    pub(crate) zone: String,
}

/// An event about a schedule. Its detail gets the schedule's name in front.
#[derive(Debug)]
pub(crate) struct Note {
    pub(crate) who: String,
    pub(crate) what: &'static str,
    pub(crate) job: Option<JobId>,
    pub(crate) detail: String,
}

impl Default for Scheduler {
    fn default() -> Self {
        Self { lock: Mutex::default(), changed: Notify::new(), started: Instant::now() }
    }
}

impl Schedule {
    /// Returns whether this is the request key of one of its runs, whether that was due or asked for.
    pub(crate) fn has_run_with_key(&self, key: &str) -> bool {
        key.starts_with(&format!("schedule-{}-", self.id))
    }

    /// Returns its calendar, unless it is paused or has none.
    pub(crate) fn calendar(&self) -> Result<Option<CronCalendar>, Problem> {
        self.timing.as_ref().filter(|_| !self.paused).map(|it| CronCalendar::new(&it.cron, &it.zone)).transpose()
    }
}

impl Note {
    pub(crate) fn new(who: &str, what: &'static str, detail: impl Into<String>) -> Self {
        Self { who: who.to_owned(), what, job: None, detail: detail.into() }
    }
}

impl From<Skip> for Note {
    fn from(skip: Skip) -> Self {
        Self::new("server", SKIPPED, skip.to_string())
    }
}
