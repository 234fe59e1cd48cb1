//! The *checked* counting of a counter that only rises, such as an energy meter. Unlike the plain counting of `meter`,
//! it books nothing for false readings, and nothing for a total that the device has lost.
//!
//! A false reading can only be told from a reset by what follows it. Each change of the level is therefore booked at
//! once, and is *withdrawn* if the counter soon returns to where it was. The levels in between are an *excursion*.
//!
//! ```text
//!   549.70  549.73  1.2  549.80      an excursion: it jumps away and back
//!     11.8      12  0.2  6  12.1     a reset: the counter climbs back by itself
//!        0  8123.4  8123.5           a new meter: its first step is withdrawn, and 8123.4 is its baseline
//! ```

use serde::{Deserialize, Serialize};

use super::meter::RESET_FRACTION;
use super::{HOUR, QUARTER_HOUR, quarter_of};

/// The most levels that an excursion can have. A level that is reported many times in a row counts once.
pub(crate) const EXCURSION_LEVELS_MAX: usize = 5;

/// The number of steps that are remembered: an excursion, and enough before it to know the counter's usual pace.
pub(crate) const STEPS_MAX: usize = EXCURSION_LEVELS_MAX + 7;

/// A change is a jump if it is this many times as large as what the counter usually adds.
const JUMP_FACTOR: f64 = 4.0;

/// The same for a rise whose end looks like a reset, because the counter was near 0 before and after it.
const JUMP_FACTOR_NEAR_ZERO: f64 = 100.0;

/// Amounts that differ by less than this factor can come from the same counter.
const SIMILAR_FACTOR: f64 = 10.0;

/// Amounts that differ by more than this factor cannot come from the same counter.
const ABSURD_FACTOR: f64 = 1000.0;

/// A number *wanders* if this many of its last 64 changes were falls, as those of a temperature are.
const WANDERING_FALLS_MIN: u32 = 10;

/// A change of a counter's level. It is stored as an array, because every numeric point has several.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredStep", into = "StoredStep")]
pub(super) struct Step {
    pub(super) at: i64,
    /// The milliseconds since the previous reading.
    pause: i64,
    level: f64,
    /// The consumption that was booked for the step.
    pub(super) amount: f64,
    /// The consumption that the step's quarter hour had before. A withdrawal restores it, because subtracting an absurd
    /// amount would round the true ones away.
    pub(super) booked_before: Option<f64>,
}

type StoredStep = (i64, i64, f64, f64, Option<f64>);

impl From<StoredStep> for Step {
    fn from((at, pause, level, amount, booked_before): StoredStep) -> Self {
        Self { at, pause, level, amount, booked_before }
    }
}

impl From<Step> for StoredStep {
    fn from(step: Step) -> Self {
        (step.at, step.pause, step.level, step.amount, step.booked_before)
    }
}

/// The effect of a new level on the checked consumption.
#[derive(Debug, Default)]
pub(crate) struct CheckedChange {
    /// The earlier steps that have turned out to be false, oldest first.
    pub(super) withdrawn: Vec<Step>,
    /// The consumption to book now, or `None` if the reading is no step.
    pub(super) amount: Option<f64>,
}

impl CheckedChange {
    /// Returns the consumption that is booked, less that which is withdrawn.
    pub(crate) fn net_amount(&self) -> f64 {
        let withdrawn: f64 = self.withdrawn.iter().map(|step| step.amount).sum();
        self.amount.unwrap_or(0.0) - withdrawn
    }
}

/// A recent jump of a counter, which is withdrawn if the counter returns.
#[derive(Debug)]
pub(super) struct OpenJump {
    pub(super) at: i64,
    /// The difference between the counter and its level before the jump.
    pub(super) net_change: f64,
    /// The consumption that a withdrawal would take from the quarter hour in question.
    pub(super) at_stake: f64,
    /// The least amount that the counter cannot truly add within a quarter hour.
    pub(super) absurd_amount: f64,
}

/// The latest steps of a counter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RecentSteps {
    /// Oldest first.
    steps: Vec<Step>,
    /// A bit for each of the last changes, which is set for a fall. The lowest bit is the latest.
    falls: u64,
    /// True if the device has announced that the counter starts from 0, so that its first step is no baseline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_new_cycle: bool,
}

impl RecentSteps {
    /// Forgets the steps unless they end at `level`, which the counter had at the time `at`.
    pub(super) fn continue_from(&mut self, at: i64, level: Option<f64>) {
        if self.steps.last().map(|step| step.level) == level {
            return;
        }

        let first_step = level.map(|level| Step::from((at, 0, level, 0.0, None)));
        self.steps = Vec::from_iter(first_step);
    }

    /// Starts again from 0 at the time `at`, which no later level can show to be false.
    pub(super) fn begin_cycle(&mut self, at: i64) {
        *self = Self { is_new_cycle: true, ..Self::default() };
        self.continue_from(at, Some(0.0));
    }

    /// Records a level that is not negative. `pause` is the time since the previous reading.
    pub(crate) fn add_level(&mut self, at: i64, pause: i64, level: f64) -> CheckedChange {
        let Some(last) = self.steps.last().filter(|last| last.level != level) else {
            self.continue_from(at, Some(level));
            return CheckedChange::default();
        };
        self.falls = self.falls << 1 | u64::from(level < last.level);

        let mut step = Step::from((at, pause, level, 0.0, None));
        let mut withdrawn = self.take_false_steps(&step);
        let former = self.steps[self.steps.len() - 1].level;
        if former == level {
            return CheckedChange { withdrawn, amount: None };
        }
        withdrawn.splice(..0, self.take_baseline(&step));

        step.amount = if level < RESET_FRACTION * former {
            level
        } else if self.is_wandering() {
            level - former
        } else {
            // After a small fall, the device has lost the part of its total that it had not saved.
            (level - former).max(0.0)
        };

        if self.steps.len() == STEPS_MAX {
            self.steps.remove(0);
        }
        self.steps.push(step);
        CheckedChange { withdrawn, amount: Some(step.amount) }
    }

    /// Notes the consumption that the quarter hour of the latest step had before that step.
    pub(super) fn set_booked_before(&mut self, amount: f64) {
        if let Some(step) = self.steps.last_mut() {
            step.booked_before = Some(amount);
        }
    }

    /// Returns the latest levels, newest first.
    pub(super) fn levels(&self) -> impl Iterator<Item = f64> {
        self.steps.iter().rev().map(|step| step.level)
    }

    /// Returns the jumps that can still be withdrawn, with what that would take from the quarter hour `quarter`.
    pub(super) fn open_jumps(&self, quarter: i64) -> Vec<OpenJump> {
        let mut jumps = Vec::new();
        let earliest_start = self.steps.len().saturating_sub(EXCURSION_LEVELS_MAX).max(1);
        for start in earliest_start..self.steps.len() {
            let (history, away) = self.steps.split_at(start);
            let former = history[start - 1].level;

            // While the counter's pace is unknown, its level is the only measure.
            let usual = usual_rise(history, away[0].pause);
            let (jump_min, absurd_amount) = if usual > 0.0 {
                (JUMP_FACTOR * usual, ABSURD_FACTOR * usual_rise(history, QUARTER_HOUR))
            } else {
                ((1.0 - RESET_FRACTION) * former, former)
            };
            if away.iter().any(|step| (step.level - former).abs() <= jump_min) {
                continue;
            }

            let in_quarter = away.iter().filter(|step| quarter_of(step.at) == quarter);
            jumps.push(OpenJump {
                at: away[0].at,
                net_change: away[away.len() - 1].level - former,
                at_stake: in_quarter.map(|step| step.amount).sum(),
                absurd_amount,
            });
        }
        jumps
    }

    /// Converts the steps to another unit, in which consumption is booked from the quarter hour `since` on.
    pub(super) fn convert(&mut self, factor: f64, since: i64) {
        for step in &mut self.steps {
            step.level *= factor;
            step.amount *= factor;
            if quarter_of(step.at) >= since {
                step.booked_before = step.booked_before.map(|amount| amount * factor);
            }
        }
    }

    /// Returns whether small falls are the number's habit. They then count as they do in the plain counting, which
    /// keeps noise from adding up, and keeps the summaries of points that are no counters small.
    fn is_wandering(&self) -> bool {
        self.falls.count_ones() >= WANDERING_FALLS_MIN
    }

    /// Returns the counter's first step if `next`, its second, shows that it only led from a placeholder near 0 to the
    /// lifetime total. The step stays, without an amount, because it may yet turn out to begin an excursion.
    fn take_baseline(&mut self, next: &Step) -> Option<Step> {
        let [start, first] = &mut self.steps[..] else {
            return None;
        };

        let second_change = (next.level - first.level).abs();
        let plausible_rise = second_change * (first.pause as f64 / next.pause.max(HOUR) as f64).max(1.0);
        let is_impossible = first.amount > JUMP_FACTOR_NEAR_ZERO * plausible_rise.max(start.level);
        if self.is_new_cycle || !is_impossible {
            return None;
        }

        let withdrawn = *first;
        first.amount = 0.0;
        Some(withdrawn)
    }

    /// Removes and returns the steps that `next` shows to be false. The longest excursion wins.
    fn take_false_steps(&mut self, next: &Step) -> Vec<Step> {
        // Every excursion has a fall, at its start or at its end.
        if self.falls.trailing_zeros() as usize > EXCURSION_LEVELS_MAX {
            return Vec::new();
        }

        let earliest_start = self.steps.len().saturating_sub(EXCURSION_LEVELS_MAX).max(1);
        for start in earliest_start..self.steps.len() {
            let (history, away) = self.steps.split_at(start);
            let former = history[start - 1].level;
            let is_far = |step: &Step| (step.level - former).abs() > (1.0 - RESET_FRACTION) * former;

            if !away.iter().any(is_far) {
                let is_false = || is_dip(former, away, next.level) || is_excursion(history, away, next);
                if !self.is_wandering() && is_false() {
                    return self.steps.split_off(start);
                }
            } else if is_excursion(history, away, next) {
                // A meter that often reports nonsense does not wander, so these falls are forgotten.
                self.falls = (self.falls >> away.len()) & !1 | u64::from(next.level < former);
                return self.steps.split_off(start);
            }
        }
        Vec::new()
    }
}

/// Returns whether the counter has jumped `away` from the last level of its `history`, and jumps back with `next`.
fn is_excursion(history: &[Step], away: &[Step], next: &Step) -> bool {
    let former = history[history.len() - 1].level;
    let progress = (next.level - former).abs();
    let distance = away
        .iter()
        .map(|step| (step.level - former).abs())
        .fold(f64::INFINITY, f64::min);
    if distance <= JUMP_FACTOR * progress {
        return false;
    }

    let longest_pause = away.iter().map(|step| step.pause).fold(next.pause, i64::max);
    let usual = usual_rise(history, longest_pause);
    let progress_max = ((1.0 - RESET_FRACTION) * former)
        .max(JUMP_FACTOR * usual * (away.len() + 1) as f64)
        .max(distance / ABSURD_FACTOR);
    if distance <= JUMP_FACTOR * usual || progress > progress_max {
        return false;
    }

    // A counter that starts at 0 each day also rises and comes back.
    let may_be_reset = next.level <= JUMP_FACTOR * usual && next.level < away[away.len() - 1].level;
    if may_be_reset && (usual == 0.0 || distance <= JUMP_FACTOR_NEAR_ZERO * usual) {
        return false;
    }

    // Levels that climb in strides as large as the jump are a counter at work.
    let is_stride = |pair: &[Step]| {
        let rise = pair[1].level - pair[0].level;
        let is_on_one_side = (pair[0].level < former) == (pair[1].level < former);
        let is_absurd = usual > 0.0 && rise > ABSURD_FACTOR * usual;
        is_on_one_side && !is_absurd && (distance / SIMILAR_FACTOR..=distance * SIMILAR_FACTOR).contains(&rise)
    };
    !away.windows(2).any(is_stride)
}

/// Returns whether the levels in `away` were a little below `former`, and `level` makes up for that in one step.
fn is_dip(former: f64, away: &[Step], level: f64) -> bool {
    let last_rise = level - away[away.len() - 1].level;
    let is_shallow =
        |step: &Step| (RESET_FRACTION * former..former).contains(&step.level) && former - step.level <= last_rise;

    // A level far above the former one may itself be false.
    (former..=former / RESET_FRACTION).contains(&level) && away.iter().all(is_shallow)
}

/// Returns what the counter usually adds with a reading that follows a pause of this length, or 0 if that is unknown.
fn usual_rise(history: &[Step], pause: i64) -> f64 {
    let mut amounts = Vec::from_iter(history.iter().map(|step| step.amount).filter(|&amount| amount > 0.0));
    amounts.sort_by(f64::total_cmp);
    let Some(&median) = amounts.get(amounts.len() / 2) else {
        return 0.0;
    };

    // A burst of readings says nothing about the pace, so the steps count as taking at least an hour.
    let duration = (history[history.len() - 1].at - history[0].at).max(HOUR);
    let pace = median * amounts.len() as f64 / duration as f64;
    median.max(pace * pause as f64)
}
