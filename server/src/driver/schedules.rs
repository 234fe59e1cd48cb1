//! The driver's handling of changes to schedules. Each change is saved in one transaction with the events that describe
//! it. The driver is the thread that writes the database and owns the *fleet*, the server's state machine, whose method
//! `note` records an event.

use control::engine::Answer;

use super::{Driver, Reply};
use crate::schedules::{Schedule, ScheduleNote};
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
}
