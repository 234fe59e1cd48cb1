//! Answers queries for the consumption of one counter, such as an energy meter, per local hour, day or month.

use serde::{Deserialize, Serialize};

use super::Summaries;
#[cfg(feature = "schema")]
use super::periods::TIME_MAX;
use super::periods::{Period, PeriodQuery, PeriodUnit, Periods};
use crate::model::energy::counting::{Counting, MeterCount};
use crate::model::energy::two_way::ReturnedEnergy;
#[cfg(feature = "schema")]
use crate::model::point::TEXT_BYTES_MAX;
use crate::model::point::{Description, PointKind, round_number};
use crate::model::settings::Settings;
use crate::model::{Error, invalid};

/// A query as the caller states it.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ConsumptionQuery {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub point: String,
    #[serde(default)]
    by: PeriodUnit,
    /// A time in the first period. By default there are 24 hours, 31 days or 12 months.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = TIME_MAX)))]
    from: Option<i64>,
    /// The last period starts before this time. By default it is now.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = TIME_MAX)))]
    to: Option<i64>,
    /// An IANA time zone. By default it is the home's, or else UTC.
    zone: Option<String>,
    #[serde(default)]
    counting: Counting,
}

/// A valid query.
pub struct PreparedConsumption {
    /// The meter, after the counters of the energy that it returns.
    meters: Vec<MeterCount>,
    periods: Periods,
    counting: Counting,
}

/// The consumption of a counter per period.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Consumption {
    zone: String,
    periods: Vec<ConsumptionPeriod>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
struct ConsumptionPeriod {
    #[serde(flatten)]
    period: Period,
    /// The consumption in the point's unit. It is null if the period has no reading.
    amount: Option<f64>,
    /// True if the other way of counting gives another amount.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    irregular: bool,
    /// True if a correction by the owner touches the period.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    corrected: bool,
}

impl ConsumptionQuery {
    /// Validates the query. `description` is `None` for a point that no longer exists.
    pub fn prepare(
        self,
        description: Option<&Description>,
        settings: &Settings,
        now: i64,
    ) -> Result<PreparedConsumption, Error> {
        if let Some(description) = description {
            require_number(description.kind)?;
        }

        let Self { device, point, by, from, to, zone, counting } = self;
        let periods = PeriodQuery { by, from, to, zone }.lay_out(
            settings.place.zone(),
            now,
            crate::model::history::PAGE_ITEMS_MAX,
        )?;
        let counter = description.and_then(|point| point.traits.counter);
        let counter = counter.or_else(|| settings.energy.former_counter(&device, &point));
        let meter = MeterCount::new(device, point, counter, &settings.energy, periods.range());
        let may_exist = |_: &str| true;
        let meters = meter.with_returns(&settings.energy, may_exist);
        Ok(PreparedConsumption { meters, periods, counting })
    }
}

/// Fails unless a point of this type can be read as a counter.
pub(crate) fn require_number(kind: PointKind) -> Result<(), Error> {
    if kind == PointKind::Number {
        return Ok(());
    }
    Err(invalid(
        "point",
        format!("it has the type {}: use a number that adds up", kind.name()),
    ))
}

impl PreparedConsumption {
    /// Returns the meter that the query names.
    pub fn meter(&self) -> &MeterCount {
        &self.meters[self.meters.len() - 1]
    }

    /// Returns all meters whose summaries are needed.
    pub fn meters(&self) -> &[MeterCount] {
        &self.meters
    }

    /// Returns the result. `summaries` must have the days of each of [`Self::meters`].
    pub fn answer(self, summaries: &[Summaries]) -> Consumption {
        let own_index = self.meters.len() - 1;
        let mut returned = ReturnedEnergy::default();
        for (meter, summaries) in self.meters[..own_index].iter().zip(summaries) {
            meter.add_returned(summaries, &mut returned);
        }

        let meter = &self.meters[own_index];
        let other_counting = match self.counting {
            Counting::Plain => Counting::Checked,
            Counting::Checked => Counting::Plain,
        };
        let [amounts, other_amounts] = [self.counting, other_counting].map(|counting| {
            let sums = meter.sum_periods(&summaries[own_index], &returned, counting, &self.periods);
            Vec::from_iter(sums.iter().map(|sum| sum.map(|sum| round_number(sum.total))))
        });

        let periods = self.periods.list.into_iter().enumerate();
        let periods = periods.map(|(index, period)| ConsumptionPeriod {
            amount: amounts[index],
            irregular: amounts[index] != other_amounts[index],
            corrected: meter.is_corrected(&period),
            period,
        });
        Consumption {
            zone: self.periods.zone,
            periods: periods.collect(),
        }
    }
}
