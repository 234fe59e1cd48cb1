//! The driver's handling of changes to schedules. Each change is saved in one transaction with the events that describe
//! it.

use hearsay_control::engine::Answer;
use hearsay_control::model::job::JobId;
use tokio::sync::oneshot;

use super::{Driver, Reply};
use crate::schedules::{SCHEDULE_RETRIED, Schedule, ScheduleNote};
use crate::store::StoreWrite;
use crate::store::schedules::ScheduleChange;

impl Driver {
    pub(super) fn change_schedule(
        &mut self,
        change: Box<(Schedule, ScheduleChange)>,
        notes: Vec<ScheduleNote>,
        reply: Reply<Answer>,
    ) {
        let now = self.now();
        let (schedule, _) = &*change;
        let name = &schedule.name;
        let record_event = |note: ScheduleNote| {
            self.fleet
                .note(now, &note.who, note.what, note.job, note.event_detail(name))
        };
        let events = notes.into_iter().map(record_event).collect();
        self.pending_writes.push((StoreWrite::Schedule(change, events), reply));
    }

    /// Records the retry of `job` as a run of the schedule, if the fleet has just accepted it. The event is saved in
    /// the same transaction as the retry, so no crash can leave a retry out of the schedule's runs.
    pub(super) fn record_retry_as_run(&mut self, schedule: Schedule, who: &str, job: JobId) {
        let Some(retry) = self.fleet.loaded_retry_of(job) else {
            return;
        };
        let note = ScheduleNote {
            job: Some(retry),
            ..ScheduleNote::new(who, SCHEDULE_RETRIED, format!("retried job {job} as job {retry}"))
        };

        // The answer to the retry already tells the caller that the transaction was saved.
        let (unread_reply, _) = oneshot::channel();
        self.change_schedule(Box::new((schedule, ScheduleChange::Progress)), vec![note], unread_reply);
    }
}
