//! Updates the hourly summaries of a point at a provider during a resynchronisation, in which a module sends all its
//! readings again from the start.
//!
//! Readings that the provider lacked are added, but consumption that has been counted must not be counted twice.

use serde::{Deserialize, Serialize};

use super::meter::Meter;
use super::{Sample, Summaries, SummaryProgress};

/// The position of the last resent reading, relative to the readings that the summaries already had.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ResyncState {
    /// No resent reading has arrived yet.
    Expected,
    /// The resent readings are older than the summarised ones, and have a meter of their own. The time is that of the
    /// oldest reading that the summaries had before.
    Before(Box<Meter>, i64),
    /// The resent readings lie among the summarised ones. A missing reading adds no consumption, because the reading
    /// after the gap has counted it already.
    Among,
}

impl SummaryProgress {
    /// Starts a resynchronisation of a point that has history. If an earlier one was still adding older readings, its
    /// state is kept.
    pub fn begin_resync(&mut self) {
        if !matches!(self.replay, Some(ResyncState::Before(..))) {
            self.replay = Some(ResyncState::Expected);
        }
    }
}

impl Summaries {
    /// Processes the next reading of a resynchronisation. `is_repeat` is true if the provider has the reading already.
    pub fn add_resent(&mut self, at: i64, sample: &Sample, is_repeat: bool) {
        let Some(number) = sample.number() else {
            // Among the summarised readings, consumption has been counted across the mark already.
            match (&mut self.progress.replay, sample) {
                (Some(ResyncState::Before(meter, end)), Sample::CycleMark) if at < *end => meter.begin_cycle(),
                (Some(ResyncState::Before(_, end)), _) if at < *end => self.add_sample(at, sample),
                _ if at >= self.progress.until => self.add_sample(at, sample),
                _ => {}
            }
            return;
        };

        let oldest = self.progress.oldest.unwrap_or(self.progress.until);
        let state = match self.progress.replay.take() {
            Some(ResyncState::Expected) if at < oldest && !is_repeat => {
                Some(ResyncState::Before(Box::default(), oldest))
            }
            state => state,
        };

        self.progress.replay = match state {
            Some(ResyncState::Before(mut meter, end)) if at < end => {
                if !is_repeat {
                    self.add_without_consumption(at, number);
                    self.book_consumption(&mut meter, at, number);
                }
                Some(ResyncState::Before(meter, end))
            }
            // The formerly oldest reading counted no consumption, because it had no predecessor. Now it has one. With
            // `is_cut`, it did have a predecessor, in an hour that has expired since.
            Some(ResyncState::Before(mut meter, end))
                if at == end && !self.progress.is_cut && self.hour(at).is_some() =>
            {
                self.book_consumption(&mut meter, at, number);
                Some(ResyncState::Among)
            }
            _ if is_repeat => Some(ResyncState::Among),
            Some(_) if at < self.progress.until => {
                self.add_without_consumption(at, number);
                Some(ResyncState::Among)
            }
            _ => return self.add(at, number),
        };
    }

    /// Adds a reading to the statistics of its hour, without advancing the point's own meter.
    fn add_without_consumption(&mut self, at: i64, number: f64) {
        self.progress.oldest = Some(self.progress.oldest.map_or(at, |oldest| oldest.min(at)));
        self.hour_mut(at).add(at, number);
    }
}

#[test]
fn the_total_is_right_whichever_readings_were_missing() {
    // Each bit of `present` says whether one of six readings was summarised before the resynchronisation.
    for present in 0..64 {
        let mut summaries = Summaries::default();
        let has = |at: i64| present & (1 << at) != 0;
        (0..6)
            .filter(|&at| has(at))
            .for_each(|at| summaries.add(at, 100.0 + at as f64));

        summaries.progress.begin_resync();
        (0..6).for_each(|at| summaries.add_resent(at, &Sample::Number(100.0 + at as f64), has(at)));
        (0..6).for_each(|at| summaries.add_resent(at, &Sample::Number(100.0 + at as f64), true));
        summaries.add(6, 106.0);

        let hour = summaries.hour(0).unwrap();
        assert_eq!(
            (hour.totals.count, hour.quarters().map(|it| it.1.plain).sum()),
            (7, 6.0),
            "{present:b}"
        );
    }
}
