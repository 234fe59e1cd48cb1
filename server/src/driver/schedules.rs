//! The driver's handling of changes to schedules. Each change is saved in one transaction with the events that describe
//! it.

use control::engine::Answer;

use super::{Driver, Reply};
use crate::schedules::{Note, Schedule};
use crate::store::Write;
use crate::store::schedules::Change;

impl Driver {
    pub(super) fn change_schedule(&mut self, change: Box<(Schedule, Change)>, notes: Vec<Note>, reply: Reply<Answer>) {
        let now = self.now();
        let name = &change.0.name;
        let record_event =
            |Note { who, what, job, detail }| self.fleet.note(now, &who, what, job, format!("{name}: {detail}"));
        let events = notes.into_iter().map(record_event).collect();
        self.writes.push((Write::Schedule(change, events), reply));
    }
}
