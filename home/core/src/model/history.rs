//! Defines the API's queries for the history of a point, and their results. Times are Unix milliseconds.

use std::ops::Range;

use serde::{Deserialize, Serialize};

#[cfg(feature = "schema")]
use super::point::TEXT_BYTES_MAX;
use super::point::Value;
use super::summary::Sample;
use super::{DAY, Error, invalid};

/// The maximum number of readings or buckets in one response.
pub const PAGE_ITEMS_MAX: usize = 5000;

/// End of the year 9999.
const TIME_MAX: i64 = 253_402_300_800_000;

/// A query as the caller sends it.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub point: String,
    /// The start, which is included. By default it is a day before `to`.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = TIME_MAX)))]
    pub from: Option<i64>,
    /// The end, which is excluded. By default it is now.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = TIME_MAX)))]
    pub to: Option<i64>,
    /// The length of a bucket in milliseconds, for at most 5,000 buckets. From an hour on, buckets outlive their
    /// readings. Without a step, the query returns single readings.
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub step: Option<i64>,
}

/// A valid period, which includes `from` and excludes `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryPeriod {
    pub from: i64,
    pub to: i64,
    pub step: Option<i64>,
}

/// Successive readings with one value, which the owner has discarded.
#[derive(Debug, Clone, PartialEq)]
pub struct DiscardedRun {
    pub(crate) times: Range<i64>,
    pub(crate) value: f64,
}

/// The readings of a point, or their buckets.
// OpenAPI 3.0 has no tuples, so the description shows them as arrays of a fixed length.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum History {
    Readings {
        /// The time and value of each reading, oldest first. There are at most 5,000.
        #[cfg_attr(feature = "schema", schemars(with = "Vec<[Value; 2]>"))]
        readings: Vec<(i64, Value)>,
        /// The value of `from` that requests the next page, if there is one.
        next: Option<i64>,
    },
    Buckets {
        /// The start, minimum, mean over time and maximum of each bucket. Empty buckets are left out, bools count as 0
        /// and 1, and texts are ignored.
        #[cfg_attr(feature = "schema", schemars(with = "Vec<[f64; 4]>"))]
        buckets: Vec<(i64, f64, f64, f64)>,
        /// The start and the end of each outage.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[cfg_attr(feature = "schema", schemars(with = "Vec<[i64; 2]>"))]
        gaps: Vec<(i64, i64)>,
    },
}

impl History {
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Readings { readings, .. } => readings.is_empty(),
            Self::Buckets { buckets, .. } => buckets.is_empty(),
        }
    }

    /// Builds a page of readings. The caller passes up to `PAGE_ITEMS_MAX + 1`, and the extra one gives `next`.
    /// The page lacks the `discarded` readings, and the marks of new units and cycles.
    pub fn page(mut readings: Vec<(i64, Value)>, discarded: &[DiscardedRun]) -> Self {
        let next = readings.get(PAGE_ITEMS_MAX).map(|(at, _)| *at);
        readings.truncate(PAGE_ITEMS_MAX);

        readings.retain(|(at, value)| {
            let is_mark = matches!(value, Value::Text(text) if Sample::from_text(text).is_some());
            !is_mark && !discarded.iter().any(|run| run.times.contains(at))
        });
        Self::Readings { readings, next }
    }
}

impl HistoryQuery {
    /// Checks the query and fills in its defaults.
    pub fn period(&self, now: i64) -> Result<HistoryPeriod, Error> {
        for (field, time) in [("from", self.from), ("to", self.to)] {
            if time.is_some_and(|time| !(0..=TIME_MAX).contains(&time)) {
                return Err(invalid(field, "use Unix milliseconds between the years 1970 and 9999"));
            }
        }

        let end = self.to.unwrap_or(now);
        let from = self.from.unwrap_or((end - DAY).max(0));
        if self.to.is_some_and(|to| to < from) {
            return Err(invalid("to", "it is before `from`: use a later time"));
        }

        let Some(step) = self.step else {
            // A burst of readings can be dated slightly in the future, so the period has no end by default.
            return Ok(HistoryPeriod { from, to: self.to.unwrap_or(TIME_MAX), step: None });
        };

        let step_min = ((end - from + PAGE_ITEMS_MAX as i64 - 1) / PAGE_ITEMS_MAX as i64).max(1);
        if step < step_min {
            return Err(invalid(
                "step",
                format!("at most {PAGE_ITEMS_MAX} buckets fit: use at least {step_min} ms"),
            ));
        }
        Ok(HistoryPeriod { from, to: end, step: Some(step) })
    }
}
