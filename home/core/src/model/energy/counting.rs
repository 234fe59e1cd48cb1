//! Computes the consumption of one meter per period, from its hourly summaries and the owner's corrections.
//!
//! The work is done on *quarters*: the start and the consumption of each quarter hour that has readings, in order of
//! time. Discarded readings are applied first, then returned energy, and then the corrected periods, oldest first.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::Deserialize;

use super::EnergySettings;
use super::corrections::{Correction, CorrectionKind, RecountedQuarter};
use super::two_way::{ReturnedEnergy, TwoWayTotal};
use crate::model::DAY;
use crate::model::point::CounterKind;
#[cfg(feature = "schema")]
use crate::model::schema;
use crate::model::summary::checked::EXCURSION_LEVELS_MAX;
use crate::model::summary::periods::{Period, Periods};
use crate::model::summary::units::UnitChanges;
use crate::model::summary::{Amounts, QUARTER_HOUR, Summaries, day_of, quarter_of};

/// A quarter of a net counter is false if it is this many times as large as those before it, and is soon cancelled.
const NET_JUMP_FACTOR: f64 = 20.0;

/// The number of earlier quarters with which a quarter of a net counter is compared.
const NET_NEIGHBOURS: usize = 8;

/// A way to turn readings into consumption.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum, extend("default" = "checked")))]
pub(crate) enum Counting {
    /// Every reading is taken as true.
    Plain,
    /// False readings book nothing.
    #[default]
    Checked,
}

/// The consumption of a period that has readings.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct PeriodSum {
    pub(crate) total: f64,
    /// The sum of the quarters in which the meter ran backwards, as a positive number.
    pub(crate) backwards: f64,
}

/// All that is needed to count one meter, apart from its summaries.
pub struct MeterCount {
    pub device: String,
    pub point: String,
    /// The time whose summaries are needed. It begins at the start of a UTC day.
    pub days: Range<i64>,
    pub(super) counter: CounterKind,
    /// The corrections that matter within `days`, oldest first.
    corrections: Vec<Correction>,
    /// Set if the meter's total contains returned energy, which must be taken out.
    two_way: Option<TwoWayTotal>,
    /// True if the point is only counted for the next meter, whose returned energy it has.
    pub(super) is_return: bool,
}

type Quarters = Vec<(i64, f64)>;

impl MeterCount {
    /// A point that does not say what kind of `counter` it is counts as an increasing one.
    pub(crate) fn new(
        device: String,
        point: String,
        counter: Option<CounterKind>,
        settings: &EnergySettings,
        mut range: Range<i64>,
    ) -> Self {
        let mut corrections = Vec::from_iter(settings.corrections_of(&device, &point).cloned());
        corrections.sort_by_key(|correction| correction.made_at);

        // A corrected amount is spread over all of its period, and depends on the earlier corrections there.
        for correction in corrections.iter().rev() {
            if matches!(correction.kind, CorrectionKind::Amount { .. }) && correction.overlaps(&range) {
                range = range.start.min(correction.from)..range.end.max(correction.to);
            }
        }

        // A false reading of a net counter may be cancelled just outside the range.
        let counter = counter.unwrap_or(CounterKind::Increasing);
        let margin = if counter == CounterKind::Net { DAY } else { 0 };
        let days = day_of(range.start - margin)..range.end + margin;
        corrections.retain(|correction| correction.overlaps(&days));

        Self {
            device,
            point,
            days,
            counter,
            corrections,
            two_way: None,
            is_return: false,
        }
    }

    /// Returns the counters of the energy that this meter returns, followed by the meter itself. `may_exist` says
    /// whether its device may have or have had a point.
    pub(crate) fn with_returns(mut self, settings: &EnergySettings, may_exist: impl Fn(&str) -> bool) -> Vec<Self> {
        let two_way = TwoWayTotal::of_point(&self.point).filter(|_| !settings.is_outflow(&self.device, &self.point));
        let Some((two_way, points)) = two_way else {
            return vec![self];
        };
        self.two_way = Some(two_way);

        let count_return = |point| Self {
            is_return: true,
            ..Self::new(self.device.clone(), point, None, settings, self.days.clone())
        };
        let mut meters = Vec::from_iter(points.into_iter().filter(|point| may_exist(point)).map(count_return));
        meters.push(self);
        meters
    }

    /// Adds the consumption of this counter to the energy that another meter has returned.
    pub(crate) fn add_returned(&self, summaries: &Summaries, returned: &mut ReturnedEnergy) {
        for (start, amount) in self.corrected_quarters(summaries, &ReturnedEnergy::default(), Counting::Checked) {
            returned.add(start, amount);
        }
    }

    pub(crate) fn is_corrected(&self, period: &Period) -> bool {
        let times = period.from..period.to;
        self.corrections.iter().any(|correction| correction.overlaps(&times))
    }

    /// Returns the consumption of each period in the meter's present unit, or `None` for a period without readings.
    pub(crate) fn sum_periods(
        &self,
        summaries: &Summaries,
        returned: &ReturnedEnergy,
        counting: Counting,
        periods: &Periods,
    ) -> Vec<Option<PeriodSum>> {
        let mut sums = vec![None; periods.list.len()];
        let mut index = 0;
        for (start, amount) in self.corrected_quarters(summaries, returned, counting) {
            while periods.list.get(index).is_some_and(|period| period.to <= start) {
                index += 1;
            }

            if periods.list.get(index).is_some_and(|period| period.from <= start) {
                let sum: &mut PeriodSum = sums[index].get_or_insert_default();
                sum.total += amount;
                sum.backwards -= amount.min(0.0);
            }
        }
        sums
    }

    fn corrected_quarters(&self, summaries: &Summaries, returned: &ReturnedEnergy, counting: Counting) -> Quarters {
        let units = &summaries.progress.units;
        let stored = Vec::from_iter(summaries.quarters());
        let net_days = match self.two_way {
            Some(TwoWayTotal::MaybeSubtracted) => returned.net_days(summaries),
            Some(TwoWayTotal::Added) | None => BTreeSet::new(),
        };
        let is_net = |start: i64| self.counter == CounterKind::Net || net_days.contains(&day_of(start));
        let pick = |start: i64, amounts: Amounts| match counting {
            _ if is_net(start) => amounts.net,
            Counting::Plain => amounts.plain,
            Counting::Checked => amounts.checked,
        };

        let mut quarters = Vec::from_iter(stored.iter().map(|&(start, amounts)| (start, pick(start, amounts))));
        for (recounted, factor) in self.recounted_quarters(units) {
            // A server that lacks the quarter's readings has booked their consumption later, or not at all.
            let Ok(index) = stored.binary_search_by_key(&recounted.start, |&(start, _)| start) else {
                continue;
            };

            let (start, present) = stored[index];
            let added_since = recounted.seen.map_or(0.0, |mut seen| {
                // Release 0.1.3 has summarised such a quarter, and has booked the plain amount as the checked one.
                if present.checked == present.plain {
                    seen.checked = seen.plain;
                }
                pick(start, present) - pick(start, seen) * factor
            });
            quarters[index].1 = pick(start, recounted.amounts) * factor + added_since;
        }

        if counting == Counting::Checked && (self.counter == CounterKind::Net || !net_days.is_empty()) {
            cancel_net_excursions(&mut quarters);
            cancel_net_baseline(&mut quarters, summaries.first_change(self.days.start));
        }

        // Turns the change of a two-way total into what was consumed.
        let consumed = |start: i64, amount: f64| match self.two_way {
            Some(TwoWayTotal::Added) if returned.in_quarter(start) > 0.0 => {
                (amount - returned.in_quarter(start)).max(0.0)
            }
            Some(TwoWayTotal::MaybeSubtracted) if is_net(start) => (amount + returned.in_quarter(start)).max(0.0),
            _ => amount,
        };
        for (start, amount) in &mut quarters {
            *amount = consumed(*start, *amount);
        }

        for correction in &self.corrections {
            if let CorrectionKind::Amount { amount, seen, before_jumps } = &correction.kind {
                let factor = units.factor_since(correction.made_at);
                let start = quarter_of(correction.made_at);
                let seen = seen.iter().chain(before_jumps);
                let seen = Vec::from_iter(seen.map(|&seen| consumed(start, pick(start, seen) * factor)));
                self.set_amount(&mut quarters, correction, amount * factor, &seen);
            }
        }
        quarters
    }

    /// Returns the quarters that discarded readings change, each with the factor that gives it in the present unit.
    fn recounted_quarters(&self, units: &UnitChanges) -> Vec<(&RecountedQuarter, f64)> {
        let mut all = Vec::new();
        for correction in &self.corrections {
            if let CorrectionKind::Discard { quarters, counted_until, .. } = &correction.kind {
                let factor = units.factor_since(*counted_until);
                all.extend(quarters.iter().map(|quarter| (quarter, factor)));
            }
        }
        all
    }

    /// Makes the quarters of a corrected period add up to `amount`. If the period had not ended, `seen` has what the
    /// quarter of the correction had by then, with and without its open jumps, and all later consumption comes on top.
    fn set_amount(&self, quarters: &mut Quarters, correction: &Correction, amount: f64, seen: &[f64]) {
        let end = match seen.first() {
            Some(_) => quarter_of(correction.made_at) + QUARTER_HOUR,
            None => correction.to,
        };
        let first = quarters.partition_point(|&(start, _)| start < correction.from);
        let after = quarters.partition_point(|&(start, _)| start < end);

        let mut amounts = vec![0.0; ((end - correction.from) / QUARTER_HOUR) as usize];
        for &(start, amount) in &quarters[first..after] {
            amounts[((start - correction.from) / QUARTER_HOUR) as usize] = amount;
        }

        // An open jump is far larger than a quarter's consumption, so the nearest amount tells if it was withdrawn.
        let last = amounts.len() - 1;
        let distance = |seen: &f64| (amounts[last] - seen).abs();
        let seen = seen
            .iter()
            .copied()
            .min_by(|one, other| distance(one).total_cmp(&distance(other)));

        let mut added_since = seen.map_or(0.0, |seen| std::mem::replace(&mut amounts[last], seen) - seen);
        if self.counter == CounterKind::Increasing {
            // The summaries may not have all the readings yet that had been seen.
            added_since = added_since.max(0.0);
        }

        fit_to_total(&mut amounts, amount);
        amounts[last] += added_since;

        let starts = (correction.from..end).step_by(QUARTER_HOUR as usize);
        quarters.splice(first..after, starts.zip(amounts));
    }
}

/// Changes `amounts` so that they add up to `total`, and keeps as much of their shape as it can.
///
/// The amounts that lie furthest in the wrong direction give way first, because a false reading spoils few quarters.
/// If that is not enough, the others grow in proportion, or evenly if they are all 0.
fn fit_to_total(amounts: &mut [f64], total: f64) {
    // Raising the sum is the mirror image of lowering it.
    let sign = if amounts.iter().sum::<f64>() >= total {
        1.0
    } else {
        -1.0
    };
    let total = sign * total;
    let mut positive = Vec::from_iter(
        amounts
            .iter()
            .map(|amount| sign * amount)
            .filter(|&amount| amount > 0.0),
    );
    let negative_sum: f64 = amounts.iter().map(|amount| (sign * amount).min(0.0)).sum();

    if total < negative_sum {
        let even_share = total / amounts.len() as f64;
        for amount in amounts {
            let proportional_share = total * (sign * *amount).min(0.0) / negative_sum;
            *amount = sign
                * if negative_sum < 0.0 {
                    proportional_share
                } else {
                    even_share
                };
        }
        return;
    }

    // The cap is found from the smallest amount upwards, so that an absurd one enters no sum.
    positive.sort_by(f64::total_cmp);
    let mut remainder = total - negative_sum;
    let mut cap = f64::INFINITY;
    for (index, &amount) in positive.iter().enumerate() {
        let even_share = remainder / (positive.len() - index) as f64;
        if amount > even_share {
            cap = even_share;
            break;
        }
        remainder -= amount;
    }

    for amount in amounts {
        *amount = sign * (sign * *amount).min(cap);
    }
}

/// Removes the false readings of a net counter. Within one quarter they cancel by themselves. Otherwise they leave a
/// huge amount that one of the next few takes back, and only the rest is booked, with the return.
fn cancel_net_excursions(quarters: &mut Quarters) {
    let mut changes = Vec::from_iter(
        quarters
            .iter_mut()
            .map(|(_, amount)| amount)
            .filter(|amount| **amount != 0.0),
    );

    for first in 0..changes.len() {
        let limit = changes[first].abs() / NET_JUMP_FACTOR;
        let is_calm = |others: &[&mut f64]| others.iter().all(|amount| amount.abs() < limit);
        if !is_calm(&changes[first.saturating_sub(NET_NEIGHBOURS)..first]) {
            continue;
        }

        let mut rest = *changes[first];
        for last in first + 1..changes.len().min(first + 1 + EXCURSION_LEVELS_MAX) {
            rest += *changes[last];
            if rest.abs() < limit {
                changes[first..last].iter_mut().for_each(|amount| **amount = 0.0);
                *changes[last] = rest;
                break;
            }
        }
    }
}

/// Removes a new net counter's step from a placeholder to its lifetime total. The counter has only risen in the
/// quarter of its `first_change`, so the checked amount, which leaves that step out, holds for it too.
fn cancel_net_baseline(quarters: &mut Quarters, first_change: Option<(i64, Amounts)>) {
    let Some((start, Amounts { net, plain, checked })) = first_change else {
        return;
    };

    let is_baseline = net == plain && checked < net / 2.0;
    if let Some(quarter) = quarters
        .iter_mut()
        .find(|quarter| is_baseline && **quarter == (start, net))
    {
        quarter.1 = checked;
    }
}
