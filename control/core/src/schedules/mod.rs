//! Decides which due times of a schedule start a run, and which are skipped.
//!
//! A schedule is saved work that the server starts at set times or on request. This module knows neither the cron
//! syntax nor the work itself. Each run is submitted as an ordinary request of the schedule's owner.
//!
//! # How to drive it
//! 1. If [`Progress::claim`] returns a run, look for its key among the jobs, and call [`Progress::settle`].
//! 2. Call [`Progress::poll`]. Save the progress together with an event for each [`Skip`].
//! 3. If there is a claim now, submit the work under its key, call [`Progress::settle`], and save again.
//! 4. Repeat after [`Progress::poll_timeout`].
//!
//! A due time is saved as taken before its work is submitted, so a crash can lose a run, but never repeats one.

mod skip;
mod spans;
#[cfg(test)]
mod tests;

pub use skip::{Cause, Skip};

use std::iter::successors;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::job::JobId;
use crate::model::time::{Now, Time};
use spans::DueTimeSpans;

/// The maximum delay after its due time with which a run still starts.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The maximum interval between two polls of the wall clock, which may jump at any moment.
pub const POLL_INTERVAL: Duration = Duration::from_secs(20);

/// The maximum number of missed due times that are counted. It is limited because a clock may jump by decades.
pub const COUNTED_MAX: u32 = 10_000;

/// The due times of a schedule.
pub trait Calendar {
    /// Returns the first due time that is later than `time`.
    fn after(&self, time: Time) -> Option<Time>;
}

/// Everything that a schedule remembers of its runs. Its JSON is a stored format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The time up to which all due times have been handled. If the clock goes back, the cursor goes back with it.
    cursor: Time,
    /// The due times that have had their turn. Missed times are not among them, so they still start if the clock
    /// returns to them.
    taken: DueTimeSpans,
    claim: Option<Claim>,
    last_run: Option<Run>,
    last_skip: Option<Skip>,
}

/// A run that has been decided on, but whose outcome is not yet known. Its work may or may not have been submitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The due time, or `None` if somebody requested the run.
    pub due: Option<Time>,
    /// The account in whose name the work is submitted.
    pub author: String,
    /// The idempotency key of the request that submits the work.
    pub key: String,
    /// The request for the run. It is `None` for a due time, and in a claim that release 0.1.3 has saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<RunRequest>,
}

/// The details of a request for a run, which the history records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRequest {
    /// The account that has asked for the run.
    pub account: String,
    /// The values that it gave to parameters, as far as they may be shown.
    pub values: String,
}

/// A run that was not skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Time of its start.
    pub at: Time,
    /// The run's job, or `None` if the run found nothing to do.
    pub job: Option<JobId>,
}

/// The facts about a schedule that a poll needs.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    /// An id that distinguishes the schedule from all others, including earlier schedules with the same name.
    pub id: &'a str,
    /// The account in whose name the schedule runs.
    pub owner: &'a str,
    /// The job of an earlier run that has not ended.
    pub open: Option<JobId>,
    /// Set if the schedule starts a run that it has missed.
    pub catch_up: Option<CatchUp>,
}

/// The limits within which a schedule starts a run that it has missed.
#[derive(Debug, Clone, Copy)]
pub struct CatchUp {
    /// The maximum delay after the due time.
    pub delay: Duration,
    /// The time at which the database was last restored. An earlier due time may have had a run that the backup lacks.
    pub restored_at: Option<Time>,
}

impl CatchUp {
    /// Returns the time after which a due time must lie to be caught up on.
    fn horizon(self, now: Time) -> Time {
        time_before(now, self.delay).max(self.restored_at.unwrap_or_default())
    }
}

impl Situation<'_> {
    fn claim_for(self, due: Time) -> Claim {
        let due_unix_seconds = due.0 / 1000;
        Claim {
            due: Some(due),
            author: self.owner.to_owned(),
            key: format!("schedule-{}-{due_unix_seconds}", self.id),
            request: None,
        }
    }
}

/// The outcome of the attempt to submit a claimed run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The work was accepted. It has no job if there was nothing to do.
    Accepted(Option<JobId>),
    /// The work was refused for this reason.
    Refused(String),
    /// The attempt was interrupted, and no job has its key.
    Lost,
}

impl Progress {
    /// Passes over all due times up to `now`, without reporting them as skipped. Call this when a schedule is new or is
    /// resumed.
    pub fn begin(&mut self, now: Time) {
        self.cursor = now;
    }

    /// Prepares for another calendar, whose due times count after `since`. Take that time first, then poll the old
    /// calendar a last time, and then call this. So no moment is left out between the two calendars, and none counts
    /// for both.
    pub fn change_calendar(&mut self, since: Time) {
        self.cursor = self.cursor.max(since);
    }

    /// Handles the due times up to now. Returns the times that are skipped, and [claims](Self::claim) the time that
    /// starts a run, if there is one.
    ///
    /// `now.steady` counts from the start of the server. Nothing that was due before then starts, since the database
    /// may come from a backup that lacks the run. The exception is the latest due time that [`CatchUp`] admits.
    pub fn poll(&mut self, now: Now, calendar: &impl Calendar, situation: Situation<'_>) -> Vec<Skip> {
        if self.claim.is_some() || !self.is_due(now.wall, calendar) {
            return Vec::new();
        }

        if now.wall < self.cursor {
            // The clock went back at some moment since the last poll, so due times within one poll interval may just
            // have passed.
            self.cursor = time_before(now.wall, POLL_INTERVAL);
        }

        let in_time = time_before(now.wall, DELAY_MAX.min(now.steady));
        let horizon = situation
            .catch_up
            .map_or(in_time, |catch_up| catch_up.horizon(now.wall).min(in_time));
        let due = latest_due_time(calendar, self.cursor.max(horizon), now.wall);
        let mut skips = Vec::from_iter(self.skip_for_missed(now.wall, due, calendar));
        self.cursor = now.wall;

        if let Some(due) = due {
            // A due time is skipped if the last run's job has not ended (`Overlap`), or if the clock went back and the
            // time has had its turn (`Repeated`).
            let is_first_turn = self.taken.insert(due, calendar);
            let cause = if is_first_turn {
                situation.open.map(Cause::Overlap)
            } else {
                Some(Cause::Repeated)
            };
            match cause {
                Some(cause) => skips.push(Skip { at: now.wall, due, cause }),
                None => self.claim = Some(situation.claim_for(due)),
            }
        }

        if let Some(skip) = skips.last() {
            self.last_skip = Some(skip.clone());
        }
        skips
    }

    /// Claims a run that somebody has requested. Requests with the same `key` mean the same run. Any earlier claim must
    /// have been settled first.
    pub fn request(&mut self, owner: &str, key: String, request: RunRequest) {
        self.claim = Some(Claim {
            due: None,
            author: owner.to_owned(),
            key,
            request: Some(request),
        });
    }

    /// Claims the last due time again if its work was refused, no run has started since, and [`CatchUp`] admits it.
    /// Call this when the cause of the refusal may be gone, for example because the schedule has a new owner.
    pub fn claim_refused(&mut self, now: Time, situation: Situation<'_>) {
        let (Some(Skip { at, due, cause: Cause::Refused(_) }), Some(catch_up)) = (&self.last_skip, situation.catch_up)
        else {
            return;
        };

        let has_run_since = self.last_run.is_some_and(|run| run.at >= *at);
        if self.claim.is_none() && situation.open.is_none() && !has_run_since && *due > catch_up.horizon(now) {
            self.claim = Some(situation.claim_for(*due));
            // Forgetting the skip makes sure that the time is claimed only once, even if the clock goes back.
            self.last_skip = None;
        }
    }

    /// Ends the claim with its outcome. Returns a skip if a due time did not start. A requested run yields no skip,
    /// because the requester gets the refusal directly.
    pub fn settle(&mut self, at: Time, outcome: Outcome) -> Option<Skip> {
        let due = self.claim.take()?.due;
        let cause = match outcome {
            Outcome::Accepted(job) => {
                self.last_run = Some(Run { at, job });
                return None;
            }
            Outcome::Refused(reason) => Cause::Refused(reason),
            Outcome::Lost => Cause::Interrupted,
        };

        let skip = Skip { at, due: due?, cause };
        self.last_skip = Some(skip.clone());
        Some(skip)
    }

    /// Returns whether a poll would change anything.
    pub fn is_due(&self, now: Time, calendar: &impl Calendar) -> bool {
        now < self.cursor || calendar.after(self.cursor).is_some_and(|due| due <= now)
    }

    /// Returns the time until the next poll.
    pub fn poll_timeout(&self, now: Time, calendar: &impl Calendar) -> Duration {
        calendar
            .after(self.cursor)
            .map_or(POLL_INTERVAL, |due| due.since(now).min(POLL_INTERVAL))
    }

    /// Returns the due times after `time` that have not had their turn.
    pub fn upcoming(&self, time: Time, calendar: &impl Calendar) -> impl Iterator<Item = Time> {
        let next = move |mut time| loop {
            let due = calendar.after(time)?;
            let Some(end) = self.taken.span_end(due) else {
                return Some(due);
            };
            time = end;
        };
        successors(next(time), move |&time| next(time))
    }

    /// Returns the run whose outcome is not known yet.
    #[must_use]
    pub fn claim(&self) -> Option<&Claim> {
        self.claim.as_ref()
    }

    /// Returns the last run that was not skipped.
    #[must_use]
    pub fn last_run(&self) -> Option<Run> {
        self.last_run
    }

    /// Returns the last skip.
    #[must_use]
    pub fn last_skip(&self) -> Option<&Skip> {
        self.last_skip.as_ref()
    }

    /// Returns one skip for all due times that were missed since the cursor, or `None` if there are none. `in_time` is
    /// the due time that can still start, which does not count as missed.
    fn skip_for_missed(&self, now: Time, in_time: Option<Time>, calendar: &impl Calendar) -> Option<Skip> {
        let mut missed = self
            .upcoming(self.cursor, calendar)
            .take_while(|&time| time <= now && Some(time) != in_time);
        let due = missed.next()?;

        let counted = missed.by_ref().take(COUNTED_MAX as usize - 1);
        let (count, last) = counted.fold((1, due), |(count, _), time| (count + 1, time));
        let has_more = count == COUNTED_MAX && missed.next().is_some();
        Some(Skip {
            at: now,
            due,
            cause: Cause::Missed { count, last: (!has_more).then_some(last) },
        })
    }
}

/// Returns the latest due time that is later than `after`, and not later than `now`.
///
/// A calendar only leads forwards, and may have millions of due times in between. So the search begins shortly before
/// `now`, and looks back twice as far each time.
fn latest_due_time(calendar: &impl Calendar, after: Time, now: Time) -> Option<Time> {
    let mut reach = DELAY_MAX;
    loop {
        let start = time_before(now, reach).max(after);
        let latest = due_times_after(calendar, start).take_while(|&time| time <= now).last();
        if latest.is_some() || start == after {
            return latest;
        }
        reach *= 2;
    }
}

/// Returns all due times that are later than `after`, in order.
fn due_times_after(calendar: &impl Calendar, after: Time) -> impl Iterator<Item = Time> {
    successors(calendar.after(after), |&time| calendar.after(time))
}

/// Returns the time that is `duration` earlier than `time`, but not before the Unix epoch. A `Time` wraps the
/// milliseconds since that epoch.
fn time_before(time: Time, duration: Duration) -> Time {
    Time(time.0.saturating_sub(Time(0).after(duration).0))
}
