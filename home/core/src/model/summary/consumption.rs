//! Answers queries for the consumption of a counter, such as an energy meter, per local day or month.
//!
//! `ConsumptionQuery::prepare` validates a query and lays out its periods, and `Consumption::fill` takes their amounts
//! from the hourly summaries of the counter's *point*, which is one value of a device. Times are Unix milliseconds.

use std::ops::Range;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ToSpan as _};
use serde::{Deserialize, Serialize};

use super::{HourSummary, Summaries, day_of};
use crate::model::history::PAGE_ITEMS_MAX;
use crate::model::point::{CounterKind, Description, PointKind};
use crate::model::{Error, invalid};

/// The latest time that a query may name: the start of the year 9999, whose last days not every time zone can express.
const TIME_MAX: i64 = 253_370_764_800_000;

/// A query as the caller states it.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsumptionQuery {
    pub device: String,
    pub point: String,
    #[serde(default)]
    by: PeriodUnit,
    from: Option<i64>,
    to: Option<i64>,
    zone: Option<String>,
}

/// The length of each period.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum PeriodUnit {
    #[default]
    Day,
    Month,
}

/// The result of a query.
#[derive(Debug, Serialize)]
pub struct Consumption {
    zone: String,
    periods: Vec<ConsumptionPeriod>,
    #[serde(skip)]
    counter: CounterKind,
}

#[derive(Debug, Serialize)]
struct ConsumptionPeriod {
    date: String,
    from: i64,
    to: i64,
    /// The consumption in the point's unit, or `None` if the period has no reading.
    amount: Option<f64>,
}

impl ConsumptionQuery {
    /// Validates the query, and returns its periods without amounts. `description` is `None` for a point that no longer
    /// exists.
    pub fn prepare(
        &self,
        description: Option<&Description>,
        home_zone: Option<TimeZone>,
        now: i64,
    ) -> Result<Consumption, Error> {
        if let Some(kind) = description
            .map(|point| point.kind)
            .filter(|&kind| kind != PointKind::Number)
        {
            return Err(invalid(
                "point",
                format!("it has the type {}: use a number that adds up", kind.name()),
            ));
        }
        for (field, time) in [("from", self.from), ("to", self.to)] {
            if time.is_some_and(|time| !(0..=TIME_MAX).contains(&time)) {
                return Err(invalid(field, "use Unix milliseconds between the years 1970 and 9998"));
            }
        }
        if self.from.zip(self.to).is_some_and(|(from, to)| to < from) {
            return Err(invalid("to", "it is before `from`: use a later time"));
        }

        let unknown_zone = || invalid("zone", "it is unknown: use an IANA name, such as Europe/Berlin");
        let named_zone = self
            .zone
            .as_ref()
            .map(|name| TimeZone::get(name.trim()).map_err(|_| unknown_zone()));
        let zone = named_zone.transpose()?.or(home_zone).unwrap_or(TimeZone::UTC);

        let periods = self
            .periods(&zone, self.to.unwrap_or(now + 1))
            .map_err(|error| invalid("to", error))?;
        if periods.len() > PAGE_ITEMS_MAX {
            return Err(invalid(
                "from",
                format!("at most {PAGE_ITEMS_MAX} periods fit: use a later time"),
            ));
        }

        let counter = description
            .and_then(|point| point.traits.counter)
            .unwrap_or(CounterKind::Increasing);
        Ok(Consumption {
            zone: zone.iana_name().ok_or_else(unknown_zone)?.to_owned(),
            periods,
            counter,
        })
    }

    /// Returns the whole periods that overlap the query's range, which ends at `end`. Stops at one period more than
    /// `PAGE_ITEMS_MAX`, so that the caller can detect a range that is too long.
    fn periods(&self, zone: &TimeZone, end: i64) -> Result<Vec<ConsumptionPeriod>, jiff::Error> {
        let (length, default_span, format, period_start): (Span, Span, _, fn(Date) -> Date) = match self.by {
            PeriodUnit::Day => (1.day(), 30.days(), "%Y-%m-%d", |date| date),
            PeriodUnit::Month => (1.month(), 11.months(), "%Y-%m", Date::first_of_month),
        };
        let date_at = |time| Timestamp::from_millisecond(time).map(|time| period_start(zone.to_datetime(time).date()));
        let start_of = |date: Date| zone.to_timestamp(date.into()).map(Timestamp::as_millisecond);

        let mut date = match self.from {
            Some(from) if from >= end => return Ok(Vec::new()),
            Some(from) => date_at(from)?,
            // The default is the last 31 days or 12 months, including the current one.
            None => date_at(end - 1)?.checked_sub(default_span)?,
        };

        let mut periods = Vec::new();
        let mut from = start_of(date)?;
        while from < end && periods.len() <= PAGE_ITEMS_MAX {
            let next = date.checked_add(length)?;
            let to = start_of(next)?;
            periods.push(ConsumptionPeriod {
                date: date.strftime(format).to_string(),
                from,
                to,
                amount: None,
            });
            date = next;
            from = to;
        }

        Ok(periods)
    }
}

impl Consumption {
    /// Returns the range of time whose summaries `fill` needs. It begins at the start of a UTC day.
    pub fn days(&self) -> Range<i64> {
        self.periods
            .first()
            .zip(self.periods.last())
            .map_or(0..0, |(first, last)| day_of(first.from)..last.to)
    }

    /// Sets the amount of each period from the quarter hours in `summaries`.
    pub fn fill(mut self, summaries: &Summaries) -> Self {
        for (start, change) in summaries.hours().flat_map(HourSummary::quarters) {
            let index = self.periods.partition_point(|period| period.to <= start);
            if let Some(period) = self.periods.get_mut(index).filter(|period| period.from <= start) {
                // A `Net` counter can also count backwards. An `Increasing` one falls only when its meter is reset.
                let amount = if self.counter == CounterKind::Net {
                    change.net
                } else {
                    change.increase
                };
                *period.amount.get_or_insert(0.0) += amount;
            }
        }

        for amount in self.periods.iter_mut().filter_map(|period| period.amount.as_mut()) {
            // Round to six decimals, because differences of decimal fractions are not exact. Adding 0 turns -0 into 0.
            *amount = (*amount * 1e6).round() / 1e6 + 0.0;
        }

        self
    }
}
