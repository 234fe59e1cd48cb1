//! Follows a counter through changes of its unit, such as from kWh to Wh.
//!
//! Readings have no unit of their own. When a device describes a point in another unit, the module therefore stores a
//! *mark* among the point's readings. A mark is a text, so every release of a provider stores it in the right order,
//! and those that do not know marks leave it out of the summaries.
//!
//! The consumption of a quarter hour stays in the unit of its time, and is converted when it is queried.

use serde::{Deserialize, Serialize};

use super::meter::Meter;
use crate::model::point::Value;
use crate::model::unit::{ENERGY_UNITS, VOLUME_UNITS, factor_within};

/// The start of a mark. The former and the new unit follow, separated by a space.
const MARK_PREFIX: &str = "hearsay:unit ";

/// The mark that a counter has begun a new cycle, and counts from 0 again.
pub(crate) const CYCLE_MARK: &str = "hearsay:reset";

/// The most changes that are remembered for one point. Beyond that, the two oldest are combined.
const CHANGES_MAX: usize = 64;

/// The number of latest levels with which the first reading after a mark is compared. One of them may be false.
const COMPARED_LEVELS: usize = 3;

/// Returns the number by which an amount in the unit `from` is multiplied to give it in `to`, or `None` if the two are
/// not known units of one quantity.
pub(crate) fn conversion_factor(from: &str, to: &str) -> Option<f64> {
    factor_within(&[ENERGY_UNITS, VOLUME_UNITS], from, to)
}

/// Returns the mark for a change of unit, or `None` if there is nothing to convert.
pub(crate) fn unit_mark(from: &str, to: &str) -> Option<Value> {
    conversion_factor(from, to)
        .filter(|&factor| factor != 1.0)
        .map(|_| Value::Text(format!("{MARK_PREFIX}{from} {to}")))
}

/// A reading that the summaries use.
#[derive(Debug, Clone, PartialEq)]
pub enum Sample {
    /// A number, or a bool as 0 or 1.
    Number(f64),
    UnitMark {
        factor: f64,
        unit: String,
    },
    CycleMark,
}

impl Sample {
    /// Returns `None` for a text that is no mark.
    pub fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::Bool(flag) => Some(Self::Number(f64::from(*flag))),
            Value::Number(number) => Some(Self::Number(*number)),
            Value::Text(text) => Self::from_text(text),
        }
    }

    /// Returns `None` for a text that is no mark.
    pub fn from_text(text: &str) -> Option<Self> {
        if text == CYCLE_MARK {
            return Some(Self::CycleMark);
        }

        let (from, to) = text.strip_prefix(MARK_PREFIX)?.split_once(' ')?;
        let factor = conversion_factor(from, to)?;
        Some(Self::UnitMark { factor, unit: to.to_owned() })
    }

    pub fn number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::UnitMark { .. } | Self::CycleMark => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct UnitChange {
    /// The time of the mark.
    at: i64,
    /// The new unit.
    unit: String,
    factor: f64,
    /// The first quarter hour whose consumption is in the new unit, or `None` until a reading follows the mark.
    since: Option<i64>,
}

/// The changes of a point's unit, in the order of their arrival.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct UnitChanges(Vec<UnitChange>);

impl UnitChanges {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records a mark, unless it is a repeat.
    pub(super) fn add_mark(&mut self, at: i64, factor: f64, unit: &str) {
        if self.0.iter().any(|change| change.at == at) {
            return;
        }

        if self.0.len() == CHANGES_MAX {
            let oldest = self.0.remove(0);
            self.0[0].factor *= oldest.factor;
        }
        self.0
            .push(UnitChange { at, unit: unit.to_owned(), factor, since: None });
    }

    /// Settles the marks that no reading had followed, with the first `number` after them, which is in the quarter hour
    /// `quarter`. Converts the meter, and returns the factor, if the numbers have really changed their scale.
    pub(super) fn settle(&mut self, meter: &mut Meter, quarter: i64, number: f64) -> Option<f64> {
        let settled_count = self.0.iter().rposition(|change| change.since.is_some());
        let open = &mut self.0[settled_count.map_or(0, |index| index + 1)..];
        if open.is_empty() {
            return None;
        }

        // A device often only corrects a wrong label. Its numbers then go on as they were, and were always in the new
        // unit.
        let factor: f64 = open.iter().map(|change| change.factor).product();
        let continues = |scale: f64| {
            let mut levels = meter.recent.levels().take(COMPARED_LEVELS);
            levels.any(|level| level > 0.0 && (0.9..=1.5).contains(&(number / (level * scale))))
        };
        let is_relabelled = continues(1.0) && !continues(factor);

        for change in open {
            change.since = Some(quarter);
            if is_relabelled {
                change.factor = 1.0;
            }
        }
        if is_relabelled {
            return None;
        }

        meter.convert(factor, quarter);
        Some(factor)
    }

    /// Returns the factor that converts the stored consumption of a quarter hour to the present unit.
    pub(super) fn factor_of_quarter(&self, quarter: i64) -> f64 {
        let later = self
            .0
            .iter()
            .filter(|change| change.since.is_none_or(|since| quarter < since));
        later.map(|change| change.factor).product()
    }

    /// Returns the factor that converts from the unit at the time `at` to the present unit.
    pub(crate) fn factor_since(&self, at: i64) -> f64 {
        let later = self.0.iter().filter(|change| at < change.at);
        later.map(|change| change.factor).product()
    }

    /// Returns the unit of the latest mark.
    pub(crate) fn latest_unit(&self) -> Option<&str> {
        let latest = self.0.iter().max_by_key(|change| change.at)?;
        Some(&latest.unit)
    }
}
