//! Lays out the local hours, days or months for which consumption is queried. Times are Unix milliseconds.

use std::ops::Range;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ToSpan as _};
use serde::{Deserialize, Serialize};

use super::HOUR;
use crate::model::history::PAGE_ITEMS_MAX;
use crate::model::{Error, invalid};

/// The latest time that a query may name: the start of the year 9999, whose last days not every time zone can express.
pub(super) const TIME_MAX: i64 = 253_370_764_800_000;

/// The periods that a caller asks for.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PeriodQuery {
    #[serde(default)]
    pub(crate) by: PeriodUnit,
    /// A time in the first period. By default there are 24 hours, 31 days or 12 months.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = TIME_MAX)))]
    pub(crate) from: Option<i64>,
    /// The last period starts before this time. By default it is now.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = TIME_MAX)))]
    pub(crate) to: Option<i64>,
    /// An IANA time zone. By default it is the home's, or else UTC.
    pub(crate) zone: Option<String>,
}

/// The length of each period.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, extend("default" = "day")))]
pub(crate) enum PeriodUnit {
    Hour,
    #[default]
    Day,
    Month,
}

/// Successive periods in one time zone.
#[derive(Debug, Clone)]
pub(crate) struct Periods {
    pub(crate) zone: String,
    pub(crate) list: Vec<Period>,
}

#[derive(Debug, Clone, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct Period {
    /// The local start, such as `2026-12-31T23:00`, `2026-12-31` or `2026-12`.
    date: String,
    pub(crate) from: i64,
    pub(crate) to: i64,
}

impl Periods {
    /// Returns the time that the periods cover.
    pub(crate) fn range(&self) -> Range<i64> {
        let ends = self.list.first().zip(self.list.last());
        ends.map_or(0..0, |(first, last)| first.from..last.to)
    }
}

impl PeriodQuery {
    /// Validates the query, and returns the whole periods that overlap its range. Refuses more than `most`, which
    /// may be up to `PAGE_ITEMS_MAX`.
    pub(crate) fn lay_out(&self, home_zone: Option<TimeZone>, now: i64, most: usize) -> Result<Periods, Error> {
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

        let end = self.to.unwrap_or(now + 1);
        let list = match self.by {
            _ if self.from.is_some_and(|from| from >= end) => Ok(Vec::new()),
            PeriodUnit::Hour => self.hours(&zone, end),
            PeriodUnit::Day | PeriodUnit::Month => self.dates(&zone, end),
        };
        let list = list.map_err(|error| invalid("to", error))?;
        if list.len() > most {
            return Err(invalid("from", format!("at most {most} periods fit: use a later time")));
        }

        let zone = zone.iana_name().ok_or_else(unknown_zone)?.to_owned();
        Ok(Periods { zone, list })
    }

    /// Returns the local hours up to `end`, by default the last 24. Stops at one more than `PAGE_ITEMS_MAX`, so that
    /// the caller can detect a range that is too long.
    fn hours(&self, zone: &TimeZone, end: i64) -> Result<Vec<Period>, jiff::Error> {
        let since_full_hour = |time: i64| {
            let offset = zone.to_offset(Timestamp::from_millisecond(time)?);
            Ok::<_, jiff::Error>((time + i64::from(offset.seconds()) * 1000).rem_euclid(HOUR))
        };

        let first = self.from.unwrap_or(end - 1 - 23 * HOUR);
        let mut from = first - since_full_hour(first)?;
        let mut periods = Vec::new();
        while from < end && periods.len() <= PAGE_ITEMS_MAX {
            // Where the clock changes by half an hour, one period is shorter.
            let to = from + HOUR - since_full_hour(from)?;
            let start = zone.to_datetime(Timestamp::from_millisecond(from)?);
            let date = start.strftime("%Y-%m-%dT%H:%M").to_string();
            periods.push(Period { date, from, to });
            from = to;
        }

        Ok(periods)
    }

    /// Works like `hours` for days or months, by default the last 31 or 12.
    fn dates(&self, zone: &TimeZone, end: i64) -> Result<Vec<Period>, jiff::Error> {
        let (length, default_span, format, period_start): (Span, Span, _, fn(Date) -> Date) =
            if matches!(self.by, PeriodUnit::Month) {
                (1.month(), 11.months(), "%Y-%m", Date::first_of_month)
            } else {
                (1.day(), 30.days(), "%Y-%m-%d", |date| date)
            };
        let date_at = |time| Timestamp::from_millisecond(time).map(|time| period_start(zone.to_datetime(time).date()));
        let start_of = |date: Date| zone.to_timestamp(date.into()).map(Timestamp::as_millisecond);

        let mut date = match self.from {
            Some(from) => date_at(from)?,
            None => date_at(end - 1)?.checked_sub(default_span)?,
        };

        let mut periods = Vec::new();
        let mut from = start_of(date)?;
        while from < end && periods.len() <= PAGE_ITEMS_MAX {
            let next = date.checked_add(length)?;
            let to = start_of(next)?;
            periods.push(Period { date: date.strftime(format).to_string(), from, to });
            date = next;
            from = to;
        }

        Ok(periods)
    }
}
