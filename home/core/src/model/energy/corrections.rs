//! The owner's corrections of a meter: a discarded reading, or the true amount of a period.
//!
//! A correction must outlive the readings, so it holds all that it needs from them. A discarded reading holds the
//! consumption of the quarter hours that it has spoilt, *recounted* without it. A quarter that has not ended yet is
//! *open*. A correction then also notes what it has *seen* of that quarter, so that later consumption still counts.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::EnergySettings;
use crate::model::history::DiscardedRun;
use crate::model::point::CounterKind;
use crate::model::summary::consumption::require_number;
use crate::model::summary::{Amounts, QUARTER_HOUR, quarter_of};
use crate::model::view::PointView;
use crate::model::{DAY, Error, check_text, invalid};
#[cfg(feature = "schema")]
use crate::model::{point::TEXT_BYTES_MAX, schema};

/// The most corrections of one home. They share the size limit of the settings.
const CORRECTIONS_MAX: usize = 200;

/// The longest period that can be corrected.
const PERIOD_LENGTH_MAX: i64 = 366 * DAY;

/// The latest time of a correction: the start of the year 9999.
const TIME_MAX: i64 = 253_370_764_800_000;

/// The largest amount of a period, in any unit.
const AMOUNT_MAX: f64 = 1e15;

/// A request for a correction. It has either `discard`, or `from`, `to` and `amount`. It applies to both countings,
/// follows a change of unit, and leaves the stored history as it is. A home may have 200.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "NewCorrection"))]
pub struct CorrectionRequest {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub point: String,
    /// The time of a reading to discard, from `/api/history`. Consumption and charts are then as if it had not come,
    /// nor the repeats of its value next to it.
    ///
    /// It is refused if the meter has reported no other value since, or went on counting from this one: set the amount
    /// then. After a jump, it is refused until the total has returned or five more values have come. A reading that has
    /// expired cannot be discarded.
    pub(super) discard: Option<i64>,
    /// The start of the period in Unix milliseconds, at a whole quarter hour.
    from: Option<i64>,
    /// The end of the period, at a whole quarter hour, and at most 366 days after `from`.
    to: Option<i64>,
    /// The true consumption of the period up to now, in the point's unit. To lower it, the largest quarter hours are
    /// cut. To raise it, all grow in proportion. It replaces an earlier amount for the same period.
    ///
    /// If the period has not ended, later consumption is added. It is then refused right after a small jump that may
    /// still prove false: try again in the next quarter hour.
    amount: Option<f64>,
}

/// A stored correction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Correction {
    pub(super) device: String,
    pub(super) point: String,
    /// The point's unit at `made_at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
    pub(super) made_at: i64,
    /// The start of the period, or the time of the first discarded reading.
    pub(super) from: i64,
    /// The end of the period, or the time just after the last discarded reading.
    pub(super) to: i64,
    pub(super) kind: CorrectionKind,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum CorrectionKind {
    /// A reading is discarded, together with its repeats right before and after it.
    Discard {
        value: f64,
        quarters: Vec<RecountedQuarter>,
        /// The time of the last reading of the recount. The quarters are in the unit of that time.
        counted_until: i64,
    },
    Amount {
        amount: f64,
        /// The consumption from the start of the quarter hour until `made_at`. Set if the period had not ended.
        #[serde(skip_serializing_if = "Option::is_none")]
        seen: Option<Amounts>,
        /// For each jump that could still turn out to be false, the value of `seen` without it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        before_jumps: Vec<Amounts>,
    },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RecountedQuarter {
    pub(super) start: i64,
    /// The consumption without the discarded readings.
    pub(super) amounts: Amounts,
    /// The consumption with them, if the quarter was open, or had a jump that could still turn out to be false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) seen: Option<Amounts>,
}

/// A correction of a meter.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Correction", transform = schema::omit_nulls))]
pub struct CorrectionView {
    name: String,
    device: String,
    point: String,
    made_at: i64,
    /// The start of the period, or of the discarded readings.
    from: i64,
    to: i64,
    /// The value of the discarded readings.
    #[serde(skip_serializing_if = "Option::is_none")]
    discarded: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    amount: Option<f64>,
    /// The point's unit at `made_at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
}

impl Correction {
    /// Returns whether the correction concerns any of these times.
    pub(super) fn overlaps(&self, times: &Range<i64>) -> bool {
        let is_inside = |start: i64, end: i64| start < times.end && times.start < end;
        let mut quarters = self.quarter_starts();
        is_inside(self.from, self.to) || quarters.any(|start| is_inside(start, start + QUARTER_HOUR))
    }

    pub(super) fn quarter_starts(&self) -> impl Iterator<Item = i64> {
        let quarters = match &self.kind {
            CorrectionKind::Discard { quarters, .. } => quarters.as_slice(),
            CorrectionKind::Amount { .. } => &[],
        };
        quarters.iter().map(|quarter| quarter.start)
    }

    pub(super) fn discarded_run(&self) -> Option<DiscardedRun> {
        match self.kind {
            CorrectionKind::Discard { value, .. } => Some(DiscardedRun { times: self.from..self.to, value }),
            CorrectionKind::Amount { .. } => None,
        }
    }

    /// Returns the times of the readings on which the correction depends most, or `None` if it depends on none.
    pub(super) fn core_times(&self) -> Option<Range<i64>> {
        match self.kind {
            CorrectionKind::Discard { .. } => Some(self.from..self.to),
            CorrectionKind::Amount { seen, .. } => seen.map(|_| self.made_at..self.made_at + 1),
        }
    }

    pub(super) fn check_form(&self) -> Result<(), Error> {
        check_text("device", &self.device)?;
        check_text("point", &self.point)?;
        check_text("unit", self.unit.as_deref().unwrap_or_default())?;

        let is_time = |time: i64| (0..=TIME_MAX).contains(&time);
        let CorrectionKind::Amount { amount, seen, .. } = self.kind else {
            let mut times = self.quarter_starts().chain([self.from, self.to]);
            let detail = "use the time of a reading, in Unix milliseconds";
            return times
                .all(is_time)
                .then_some(())
                .ok_or_else(|| invalid("discard", detail));
        };

        for (field, time) in [("from", self.from), ("to", self.to)] {
            if !is_time(time) || time != quarter_of(time) {
                return Err(invalid(field, "use the start of a quarter hour, in Unix milliseconds"));
            }
        }
        if !(1..=PERIOD_LENGTH_MAX).contains(&(self.to - self.from)) {
            return Err(invalid("to", "use a time after `from`, by at most 366 days"));
        }
        if self.made_at < self.from || seen.is_some() != (self.made_at < self.to) {
            return Err(invalid("from", "the period has not begun: use an earlier time"));
        }
        if amount.abs() > AMOUNT_MAX {
            return Err(invalid("amount", format!("use at most {AMOUNT_MAX:e}")));
        }
        Ok(())
    }

    pub(super) fn view(&self, name: &str) -> CorrectionView {
        let (discarded, amount) = match self.kind {
            CorrectionKind::Discard { value, .. } => (Some(value), None),
            CorrectionKind::Amount { amount, .. } => (None, Some(amount)),
        };
        CorrectionView {
            name: name.to_owned(),
            device: self.device.clone(),
            point: self.point.clone(),
            made_at: self.made_at,
            from: self.from,
            to: self.to,
            discarded,
            amount,
            unit: self.unit.clone(),
        }
    }
}

impl CorrectionRequest {
    /// Returns the correction, without what it needs from the readings. `point` is `None` if it no longer exists.
    pub(super) fn to_correction(&self, point: Option<&PointView>, now: i64) -> Result<Correction, Error> {
        if let Some(point) = point {
            require_number(point.kind)?;
        }

        let (from, to, kind) = match (self.discard, self.from, self.to, self.amount) {
            (Some(at), None, None, None) => {
                let kind = CorrectionKind::Discard {
                    value: 0.0,
                    quarters: Vec::new(),
                    counted_until: at,
                };
                (at, at.saturating_add(1), kind)
            }
            (None, Some(from), Some(to), Some(amount)) => {
                if amount < 0.0 && point.and_then(|point| point.traits.counter) != Some(CounterKind::Net) {
                    return Err(invalid("amount", "this meter does not run backwards: use 0 or more"));
                }
                let seen = (now < to).then(Amounts::default);
                (
                    from,
                    to,
                    CorrectionKind::Amount { amount, seen, before_jumps: Vec::new() },
                )
            }
            _ => {
                return Err(invalid(
                    "discard",
                    "give either the time of a reading here, or `from`, `to` and `amount`",
                ));
            }
        };

        let correction = Correction {
            device: self.device.clone(),
            point: self.point.clone(),
            unit: point.and_then(|point| point.unit.clone()),
            made_at: now,
            from,
            to,
            kind,
        };
        correction.check_form().map(|()| correction)
    }

    /// Returns whether this request would make `correction` again.
    pub(super) fn is_repeat_of(&self, correction: &Correction) -> bool {
        let is_same_change = match correction.kind {
            CorrectionKind::Discard { .. } => self
                .discard
                .is_some_and(|at| (correction.from..correction.to).contains(&at)),
            CorrectionKind::Amount { amount, .. } => {
                (self.from, self.to, self.amount) == (Some(correction.from), Some(correction.to), Some(amount))
            }
        };
        is_same_change && self.device == correction.device && self.point == correction.point
    }
}

impl EnergySettings {
    /// Returns the corrections of a point that count.
    ///
    /// A provider stores a module's settings as they arrive. Counting needs memory for each quarter hour of a period,
    /// so corrections beyond the limits, which no real module sends, are left out.
    pub(super) fn corrections_of(&self, device: &str, point: &str) -> impl Iterator<Item = &Correction> {
        self.corrections
            .values()
            .take(CORRECTIONS_MAX)
            .filter(move |correction| correction.device == device && correction.point == point)
            .filter(|correction| correction.check_form().is_ok())
    }

    /// Returns the readings of a point that the owner has discarded.
    pub fn discarded_runs(&self, device: &str, point: &str) -> Vec<DiscardedRun> {
        let corrections = self.corrections_of(device, point);
        corrections.filter_map(Correction::discarded_run).collect()
    }

    /// Returns all corrections, newest first.
    pub fn list_corrections(&self) -> Vec<CorrectionView> {
        let mut views = Vec::from_iter(self.corrections.iter().map(|(name, correction)| correction.view(name)));
        views.sort_by_key(|view| std::cmp::Reverse(view.made_at));
        views
    }

    pub(super) fn check_correction_count(&self) -> Result<(), Error> {
        if self.corrections.len() <= CORRECTIONS_MAX {
            return Ok(());
        }
        let detail = format!("a home may have {CORRECTIONS_MAX} corrections: undo some, and correct their whole month");
        Err(invalid("name", detail))
    }
}
