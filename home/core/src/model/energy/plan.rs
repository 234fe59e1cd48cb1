//! Makes and undoes the owner's corrections of a meter, and recounts the quarter hours that they concern.
//!
//! A change has three steps. [`EnergySettings::plan_put`] or [`EnergySettings::plan_removal`] validates it. The caller
//! then passes the readings of [`CorrectionPlan::wanted_times`] to [`CorrectionPlan::handle_readings`], until none are
//! wanted. Finally, [`EnergySettings::apply`] stores the result.
//!
//! A discarded reading also changes what its neighbours have counted, so those are recounted with it.

use std::collections::BTreeMap;
use std::ops::Range;

use super::EnergySettings;
use super::corrections::{Correction, CorrectionKind, CorrectionRequest, CorrectionView, RecountedQuarter};
use crate::model::point::round_number;
use crate::model::summary::checked::{EXCURSION_LEVELS_MAX, STEPS_MAX};
use crate::model::summary::{Amounts, HOUR, QUARTER_HOUR, Sample, Summaries, quarter_of};
use crate::model::view::PointView;
use crate::model::{DAY, Error, check_id, invalid};

/// The spans of readings to fetch on each side of a correction. The next span is tried if one has too few.
const MARGINS: [i64; 6] = [HOUR, 6 * HOUR, DAY, 3 * DAY, 10 * DAY, 31 * DAY];

/// A change of one meter's corrections that is being prepared.
#[derive(Debug, Clone)]
pub struct CorrectionPlan {
    pub device: String,
    pub point: String,
    now: i64,
    /// The meter's corrections before the change.
    before: BTreeMap<String, Correction>,
    after: BTreeMap<String, Correction>,
    /// The corrections that wait for readings. The last one is served next.
    waiting: Vec<WaitingRecount>,
    /// The index in `MARGINS` for the readings before the next correction that waits.
    margin_before: usize,
    margin_after: usize,
}

#[derive(Debug, Clone)]
enum WaitingRecount {
    /// A reading whose value and repeats are not known yet.
    NewDiscard(String),
    /// A stored correction.
    Known(String),
    /// A discarded reading that is being brought back. Only its neighbours need a recount.
    Removed(Box<Correction>),
}

/// The reason why a correction cannot be made now, although the request is valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CorrectionError {
    #[error(transparent)]
    Invalid(#[from] Error),
    #[error("no correction has this name")]
    NoCorrection,
    #[error("another correction has this name: delete it, or choose a new name")]
    NameTaken,
    #[error("the correction {0} has discarded this reading already")]
    AlreadyDiscarded(String),
    #[error("the meter has not reported another value since: wait for that, or correct the period")]
    LatestReading,
    #[error(
        "the meter went on counting from this value, so discarding it would not help: set the period's amount instead"
    )]
    CountedOn,
    #[error(
        "the meter has just jumped and may still return, which would lose consumption: try again when this quarter \
         hour has ended, or when the meter has reported five more values"
    )]
    OpenJump,
    #[error(
        "the meter has not returned from its jump yet: try again when it has, or when it has reported five more \
         values, or correct the period"
    )]
    StillAway,
    #[error("the meter's corrections were changed at the same time: try again")]
    ChangedMeanwhile,
}

impl EnergySettings {
    /// Plans a new correction. A new amount replaces an earlier one for the same period. A repeated request plans no
    /// change.
    pub fn plan_put(
        &self,
        name: &str,
        request: &CorrectionRequest,
        point: Option<&PointView>,
        now: i64,
    ) -> Result<CorrectionPlan, CorrectionError> {
        check_id("name", name)?;
        let correction = request.to_correction(point, now)?;
        let mut plan = self.start_plan(&correction, now);

        match self.corrections.get(name) {
            Some(existing) if request.is_repeat_of(existing) => return Ok(plan),
            Some(_) => return Err(CorrectionError::NameTaken),
            None => {}
        }

        if request.discard.is_some() {
            if let Some((other, _)) = plan.before.iter().find(|(_, other)| request.is_repeat_of(other)) {
                return Err(CorrectionError::AlreadyDiscarded(other.clone()));
            }
            plan.waiting.push(WaitingRecount::NewDiscard(name.to_owned()));
        } else {
            let period = (correction.from, correction.to);
            plan.after
                .retain(|_, other| other.discarded_run().is_some() || (other.from, other.to) != period);
            if correction.core_times().is_some() {
                plan.waiting.push(WaitingRecount::Known(name.to_owned()));
            }
        }

        plan.after.insert(name.to_owned(), correction);
        Ok(plan)
    }

    /// Plans to undo a correction.
    pub fn plan_removal(&self, name: &str, now: i64) -> Result<CorrectionPlan, CorrectionError> {
        let correction = self.corrections.get(name).ok_or(CorrectionError::NoCorrection)?;
        let mut plan = self.start_plan(correction, now);

        plan.after.remove(name);
        if correction.discarded_run().is_some() && !plan.after.is_empty() {
            plan.waiting.push(WaitingRecount::Removed(Box::new(correction.clone())));
        }
        Ok(plan)
    }

    fn start_plan(&self, Correction { device, point, .. }: &Correction, now: i64) -> CorrectionPlan {
        let before = self.named_corrections_of(device, point);
        CorrectionPlan {
            device: device.clone(),
            point: point.clone(),
            now,
            after: before.clone(),
            before,
            waiting: Vec::new(),
            margin_before: 0,
            margin_after: 0,
        }
    }

    fn named_corrections_of(&self, device: &str, point: &str) -> BTreeMap<String, Correction> {
        let mut corrections = self.corrections.clone();
        corrections.retain(|_, correction| correction.device == device && correction.point == point);
        corrections
    }

    /// Stores the result of a plan that wants no more readings. Nothing changes if it fails.
    pub fn apply(&mut self, plan: &CorrectionPlan) -> Result<(), CorrectionError> {
        if self.named_corrections_of(&plan.device, &plan.point) != plan.before {
            return Err(CorrectionError::ChangedMeanwhile);
        }

        let mut changed = self.clone();
        changed.corrections.retain(|name, _| !plan.before.contains_key(name));
        if plan.after.keys().any(|name| changed.corrections.contains_key(name)) {
            return Err(CorrectionError::NameTaken);
        }
        changed.corrections.extend(plan.after.clone());
        if plan.after.len() > plan.before.len() {
            changed.check_correction_count()?;
        }

        *self = changed;
        Ok(())
    }
}

impl CorrectionPlan {
    /// The most readings that a plan takes at a time.
    pub const READINGS_MAX: usize = 200_000;

    /// Returns one of the meter's corrections as it is after the change.
    pub fn correction(&self, name: &str) -> Option<CorrectionView> {
        Some(self.after.get(name)?.view(name))
    }

    /// Returns whether the plan changes anything.
    pub fn has_changes(&self) -> bool {
        self.before != self.after
    }

    /// Returns the times of the readings that the plan needs next, or `None` if it is complete.
    pub fn wanted_times(&self) -> Option<Range<i64>> {
        let core = self.subject(self.waiting.last()?).core_times()?;
        let start = quarter_of(core.start) - MARGINS[self.margin_before];
        let end = quarter_of(core.end) + QUARTER_HOUR + MARGINS[self.margin_after];
        Some(start.max(0)..end)
    }

    fn subject<'a>(&'a self, recount: &'a WaitingRecount) -> &'a Correction {
        match recount {
            WaitingRecount::NewDiscard(name) | WaitingRecount::Known(name) => &self.after[name],
            WaitingRecount::Removed(correction) => correction,
        }
    }

    /// Takes all readings within [`Self::wanted_times`], in order of time.
    pub fn handle_readings(&mut self, readings: &[(i64, Sample)]) -> Result<(), CorrectionError> {
        let (Some(fetched), Some(recount)) = (self.wanted_times(), self.waiting.pop()) else {
            return Ok(());
        };
        if readings.len() > Self::READINGS_MAX {
            let detail = "it has too many readings around this time: correct a period that has ended";
            return Err(invalid("point", detail).into());
        }

        let mut subject = self.subject(&recount).clone();
        if matches!(recount, WaitingRecount::NewDiscard(_)) {
            extend_to_run(&mut subject, readings)?;
        }

        // A recount is the same as the original count only if it starts early enough to know the meter's pace.
        let core = subject.core_times().unwrap_or_default();
        let changes = times_of_changes(readings);
        let earlier = &changes[..changes.partition_point(|&at| at < core.start)];
        let later = &changes[changes.partition_point(|&at| at < core.end)..];
        let reach_start = earlier.iter().nth_back(EXCURSION_LEVELS_MAX).copied();
        let reach_end = later.get(EXCURSION_LEVELS_MAX).copied();

        let has_enough_before =
            reach_start.is_some_and(|start| earlier.partition_point(|&at| at < quarter_of(start)) >= STEPS_MAX);
        let has_enough_after = reach_end.is_some() || fetched.end > self.now;
        let widens_before = !has_enough_before && self.margin_before + 1 < MARGINS.len();
        let widens_after = !has_enough_after && self.margin_after + 1 < MARGINS.len();
        if widens_before || widens_after {
            self.margin_before += usize::from(widens_before);
            self.margin_after += usize::from(widens_after);
            self.waiting.push(recount);
            return Ok(());
        }
        self.margin_before = 0;
        self.margin_after = 0;

        let reach = quarter_of(reach_start.unwrap_or(fetched.start))..reach_end.map_or(fetched.end, |end| end + 1);
        match recount {
            WaitingRecount::NewDiscard(_) if later.is_empty() => return Err(CorrectionError::LatestReading),
            WaitingRecount::NewDiscard(name) => {
                self.require_effect(&subject, readings)?;
                self.queue_neighbours(Some(&name), &reach);
                self.after.insert(name.clone(), subject);
                if reach_end.is_none() {
                    self.require_settled(readings, later[0])?;
                }
                self.recount(&name, readings, &reach)?;
            }
            WaitingRecount::Known(name) => self.recount(&name, readings, &reach)?,
            WaitingRecount::Removed(_) if has_reading(readings, core.start) => self.queue_neighbours(None, &reach),
            // Without the readings, a quarter that was recounted for several of them cannot be taken apart again.
            WaitingRecount::Removed(_) => self.after.retain(|_, other| {
                let mut quarters = other.quarter_starts();
                !quarters.any(|start| subject.quarter_starts().any(|own| own == start))
            }),
        }
        Ok(())
    }

    /// Fails if the meter went on counting from a newly discarded reading, so that the next one would take its amount.
    fn require_effect(&self, discard: &Correction, readings: &[(i64, Sample)]) -> Result<(), CorrectionError> {
        let Some(run) = discard.discarded_run() else {
            return Ok(());
        };
        let is_other = |(at, sample): &&(i64, Sample)| sample.number().is_none() || !run.times.contains(at);
        let with = kept_readings(readings, &self.before);

        let numbers = || with.iter().filter_map(|(at, sample)| Some((*at, sample.number()?)));
        let previous = numbers().rfind(|&(at, _)| at < run.times.start);
        let next = numbers().find(|&(at, _)| at >= run.times.end);
        let (Some((_, previous)), Some((_, next))) = (previous, next) else {
            return Ok(());
        };

        // A reading from which the meter came back spoils at least a chart.
        let next_step = (next - run.value).abs();
        if (next - previous).abs() < next_step {
            return Ok(());
        }

        let before = count_quarters(with.iter().copied())?;
        let after = count_quarters(with.iter().copied().filter(is_other))?;
        let is_changed = |pick: fn(&Amounts) -> f64| {
            let change = after.values().map(pick).sum::<f64>() - before.values().map(pick).sum::<f64>();
            round_number(change.abs() - next_step) > 0.0
        };
        if is_changed(|amounts| amounts.plain) || is_changed(|amounts| amounts.checked) {
            return Ok(());
        }
        Err(CorrectionError::CountedOn)
    }

    /// Fails if a jump around a newly discarded reading can still be withdrawn. The summaries would withdraw other
    /// amounts than the recount has, which would then be wrong for good. `next_at` is the time of the next value.
    fn require_settled(&self, readings: &[(i64, Sample)], next_at: i64) -> Result<(), CorrectionError> {
        let with = summarise(readings.iter()).first_open_jump();
        let without = summarise(kept_readings(readings, &self.after).into_iter()).first_open_jump();

        // A jump that begins after the reading, whether that counts or not, has nothing to do with it.
        let is_later = |jump_at: Option<i64>| jump_at.is_none_or(|at| at > next_at);
        let begins_with_next = with == Some(next_at) && without == with;
        if begins_with_next || (is_later(with) && is_later(without)) {
            return Ok(());
        }
        Err(CorrectionError::StillAway)
    }

    /// Lets the corrections near a changed one wait for a recount, except for the one called `changed`.
    fn queue_neighbours(&mut self, changed: Option<&String>, reach: &Range<i64>) {
        let quarters = reach.start..quarter_of(reach.end) + QUARTER_HOUR;
        for (name, other) in &self.after {
            let is_near = other.core_times().is_some() && other.overlaps(&quarters);
            if is_near && Some(name) != changed {
                self.waiting.push(WaitingRecount::Known(name.clone()));
            }
        }
    }

    /// Renews what a correction holds of the readings. A discarded reading can change the quarters within `reach`.
    fn recount(&mut self, name: &str, readings: &[(i64, Sample)], reach: &Range<i64>) -> Result<(), CorrectionError> {
        let kept = kept_readings(readings, &self.after).into_iter();
        let is_new = !self.before.contains_key(name);
        let now = self.now;
        let Some(Correction { kind, from, made_at, .. }) = self.after.get_mut(name) else {
            return Ok(());
        };

        match kind {
            CorrectionKind::Amount { seen, before_jumps, .. } => {
                let summaries = summarise(kept.filter(|(at, _)| at <= made_at));
                let quarter = quarter_of(*made_at);
                let Some(&amounts) = finite_quarters(&summaries)?.get(&quarter) else {
                    return Ok(());
                };

                *seen = Some(amounts);
                match summaries.amounts_before_open_jumps(quarter, amounts) {
                    Some(alternatives) => *before_jumps = alternatives,
                    None if is_new => return Err(CorrectionError::OpenJump),
                    None => before_jumps.clear(),
                }
            }
            CorrectionKind::Discard { quarters, counted_until, .. } if has_reading(readings, *from) => {
                *counted_until = readings.last().map_or(*from, |(at, _)| *at);
                let without = count_quarters(kept)?;
                let summaries = summarise(readings.iter());
                let with = finite_quarters(&summaries)?;

                // A provider can be a little behind its module, so a quarter stays open for an hour after its end.
                let is_open = |start: i64| start == quarter_of(*counted_until) && now < start + QUARTER_HOUR + HOUR;
                let first_open_jump = summaries.first_open_jump();
                let can_be_withdrawn = |start: i64| first_open_jump.is_some_and(|at| quarter_of(at) <= start);

                let recounted = with.range(reach.clone()).filter_map(|(&start, &original)| {
                    let amounts = without.get(&start).copied().unwrap_or_default();
                    let seen = (is_open(start) || can_be_withdrawn(start)).then_some(original);
                    (amounts != original).then_some(RecountedQuarter { start, amounts, seen })
                });
                *quarters = recounted.collect();
            }
            // The readings have been deleted, so the former recount stays.
            CorrectionKind::Discard { .. } => {}
        }
        Ok(())
    }
}

/// Returns the readings that none of `corrections` discards.
fn kept_readings<'a>(
    readings: &'a [(i64, Sample)],
    corrections: &BTreeMap<String, Correction>,
) -> Vec<&'a (i64, Sample)> {
    let discarded = Vec::from_iter(corrections.values().filter_map(Correction::discarded_run));
    readings
        .iter()
        .filter(|(at, sample)| sample.number().is_none() || !discarded.iter().any(|run| run.times.contains(at)))
        .collect()
}

fn has_reading(readings: &[(i64, Sample)], at: i64) -> bool {
    readings.binary_search_by_key(&at, |&(at, _)| at).is_ok()
}

/// Gives a new discard the value of its reading, and extends it to the repeats of that value on both sides.
fn extend_to_run(discard: &mut Correction, readings: &[(i64, Sample)]) -> Result<(), Error> {
    let mut runs = readings.chunk_by(|(_, one), (_, next)| one == next);
    let run = runs.find(|run| has_reading(run, discard.from));
    let Some(run @ [(first_at, Sample::Number(number)), ..]) = run else {
        return Err(invalid(
            "discard",
            "no reading is stored for this time: use a time from /api/history, or correct the period",
        ));
    };

    discard.from = *first_at;
    discard.to = run[run.len() - 1].0 + 1;
    if let CorrectionKind::Discard { value, .. } = &mut discard.kind {
        *value = *number;
    }
    Ok(())
}

/// Returns the times of the readings whose number differs from the one before.
fn times_of_changes(readings: &[(i64, Sample)]) -> Vec<i64> {
    let mut numbers = Vec::from_iter(readings.iter().filter_map(|(at, sample)| Some((*at, sample.number()?))));
    numbers.dedup_by_key(|&mut (_, number)| number);
    numbers.into_iter().map(|(at, _)| at).collect()
}

/// Returns the consumption of each quarter hour, in the unit of the last reading.
fn count_quarters<'a>(readings: impl Iterator<Item = &'a (i64, Sample)>) -> Result<BTreeMap<i64, Amounts>, Error> {
    finite_quarters(&summarise(readings))
}

fn summarise<'a>(readings: impl Iterator<Item = &'a (i64, Sample)>) -> Summaries {
    let mut summaries = Summaries::default();
    for (at, sample) in readings {
        summaries.add_sample(*at, sample);
    }
    summaries
}

fn finite_quarters(summaries: &Summaries) -> Result<BTreeMap<i64, Amounts>, Error> {
    // JSON has no infinite numbers, so the settings could not be read again.
    let quarters = BTreeMap::from_iter(summaries.quarters());
    let is_finite = |amounts: &Amounts| (amounts.net + amounts.plain + amounts.checked).is_finite();
    if !quarters.values().all(is_finite) {
        let detail = "its readings around this time are too large to count: correct the period once it has ended";
        return Err(invalid("point", detail));
    }
    Ok(quarters)
}
