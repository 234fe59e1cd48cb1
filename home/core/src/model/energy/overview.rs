//! Adds the energy meters of a home up to the whole house: grid, solar, use and cost per period, all in kWh.
//!
//! The caller passes the summaries of one meter after the other, so that only one meter's are in memory at a time.
//! The counting is always the checked one.

use serde::Serialize;

use super::counting::{Counting, MeterCount, PeriodSum};
use super::roles::{AssignedMeter, EnergySetup, HOUSE_UNIT, METERS_MAX, MeterRole, find_point};
use super::two_way::ReturnedEnergy;
use crate::model::Error;
use crate::model::point::{CounterKind, round_number};
#[cfg(feature = "schema")]
use crate::model::schema;
use crate::model::settings::Settings;
use crate::model::summary::Summaries;
use crate::model::summary::periods::{Period, PeriodQuery, Periods};
use crate::model::view::DeviceView;

/// The most periods of one overview, which has an amount for each of them and each meter.
const PERIODS_MAX: usize = 1000;

/// An overview that is being computed.
pub struct OverviewCount {
    periods: Periods,
    setup: EnergySetup,
    /// All meters, sorted by role. The first ones are counted.
    meters: Vec<AssignedMeter>,
    /// The counted meters, each after the counters of the energy that it returns.
    counts: Vec<MeterCount>,
    /// The number of `counts` whose summaries have been passed.
    passed_count: usize,
    /// The energy that the next meter has returned.
    returned: ReturnedEnergy,
    /// The consumption per period in kWh, for each meter that has been counted so far.
    sums: Vec<Vec<Option<PeriodSum>>>,
}

/// The energy of a house.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Energy", transform = schema::omit_nulls))]
pub struct EnergyOverview {
    zone: String,
    #[cfg_attr(feature = "schema", schemars(extend("enum" = [HOUSE_UNIT])))]
    unit: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    price: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    export_price: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    currency: Option<String>,
    /// The role of the meter without which the use is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<MeterRole>,
    total: Balance,
    periods: Vec<PeriodBalance>,
    /// Sorted by role, and the largest first.
    meters: Vec<MeterTotal>,
}

/// The flows of energy in some time. Each is null if its meters have no reading in that time.
#[derive(Debug, Clone, Copy, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct Balance {
    import: Option<f64>,
    export: Option<f64>,
    solar: Option<f64>,
    /// The house's consumption: import plus solar, minus export. It is null if a meter is missing.
    #[serde(rename = "use")]
    used: Option<f64>,
    /// The sum of the meters of consumers.
    consumers: Option<f64>,
    /// The price of the import, less the payment for the export.
    cost: Option<f64>,
}

/// The flows of energy in one period. Each is null if its meters have no reading in that time.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
struct PeriodBalance {
    #[serde(flatten)]
    period: Period,
    #[serde(flatten)]
    balance: Balance,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::omit_nulls))]
struct MeterTotal {
    #[serde(flatten)]
    meter: AssignedMeter,
    /// The kWh in one of the meter's own units.
    #[serde(skip_serializing_if = "Option::is_none")]
    scale: Option<f64>,
    total: Option<f64>,
    /// The amount of each period. It is empty for a meter that is not counted.
    amounts: Vec<Option<f64>>,
}

impl OverviewCount {
    /// Validates a query. `devices` are all devices of the home.
    pub fn new(query: &PeriodQuery, settings: &Settings, devices: &[DeviceView], now: i64) -> Result<Self, Error> {
        let periods = query.lay_out(settings.place.zone(), now, PERIODS_MAX)?;

        let energy = &settings.energy;
        let mut meters = energy.assign_roles(devices);
        for meter in meters.iter_mut().skip(METERS_MAX) {
            meter.role = MeterRole::Ignored;
        }

        let mut counts = Vec::new();
        for meter in meters.iter().take_while(|meter| meter.role != MeterRole::Ignored) {
            let AssignedMeter { device, point, counter, removed, .. } = meter;
            let count = MeterCount::new(device.clone(), point.clone(), *counter, energy, periods.range());
            let may_exist = |point: &str| *removed || find_point(devices, device, point).is_some();
            counts.extend(count.with_returns(energy, may_exist));
        }

        Ok(Self {
            periods,
            setup: energy.setup.clone(),
            meters,
            counts,
            passed_count: 0,
            returned: ReturnedEnergy::default(),
            sums: Vec::new(),
        })
    }

    /// Returns all meters whose summaries are needed, in the order in which they must be passed.
    pub fn meters(&self) -> &[MeterCount] {
        &self.counts
    }

    /// Takes the summaries of the next meter.
    pub fn add_summaries(&mut self, summaries: &Summaries) {
        let count = &self.counts[self.passed_count];
        self.passed_count += 1;
        if count.is_return {
            return count.add_returned(summaries, &mut self.returned);
        }

        let meter = &mut self.meters[self.sums.len()];
        // The unit of a removed meter may have changed after the owner chose it.
        if let Some(unit) = summaries.progress.units.latest_unit().filter(|_| meter.removed) {
            meter.unit = Some(unit.to_owned());
        }
        let factor = meter.scale();

        let in_house_unit = |sum: Option<PeriodSum>| {
            let (sum, factor) = sum.zip(factor)?;
            Some(PeriodSum {
                total: sum.total * factor,
                backwards: sum.backwards * factor,
            })
        };
        let returned = std::mem::take(&mut self.returned);
        let sums = count.sum_periods(summaries, &returned, Counting::Checked, &self.periods);
        self.sums.push(sums.into_iter().map(in_house_unit).collect());
    }

    pub fn finish(self) -> EnergyOverview {
        let mut balances = Vec::from_iter((0..self.periods.list.len()).map(|index| self.balance(index)));
        let missing = self.missing_role(&balances);
        if missing.is_some() {
            balances.iter_mut().for_each(|balance| balance.used = None);
        }

        let total_of = |flow: fn(&Balance) -> Option<f64>| sum_known(balances.iter().map(flow));
        let total = Balance {
            import: total_of(|balance| balance.import),
            export: total_of(|balance| balance.export),
            solar: total_of(|balance| balance.solar),
            used: total_of(|balance| balance.used),
            consumers: total_of(|balance| balance.consumers),
            cost: total_of(|balance| balance.cost),
        };

        let mut sums = self.sums.into_iter();
        let mut meters = Vec::new();
        for meter in self.meters {
            let totals = sums.next().unwrap_or_default().into_iter();
            let amounts = Vec::from_iter(totals.map(|sum| sum.map(|sum| round_number(sum.total))));
            meters.push(MeterTotal {
                scale: meter.scale(),
                meter,
                total: sum_known(amounts.iter().copied()),
                amounts,
            });
        }
        meters.sort_by(|one, other| {
            let by_size = other.total.unwrap_or(0.0).total_cmp(&one.total.unwrap_or(0.0));
            one.meter.role.cmp(&other.meter.role).then(by_size)
        });

        let periods = self.periods.list.into_iter().zip(balances);
        EnergyOverview {
            zone: self.periods.zone,
            unit: HOUSE_UNIT,
            price: self.setup.price,
            export_price: self.setup.export_price,
            currency: self.setup.currency,
            missing,
            total,
            periods: periods
                .map(|(period, balance)| PeriodBalance { period, balance })
                .collect(),
            meters,
        }
    }

    /// Returns the balance of the period with this index.
    fn balance(&self, index: usize) -> Balance {
        let sum_of = |role: MeterRole, part: fn(PeriodSum, CounterKind) -> Option<f64>| {
            let meters = self
                .meters
                .iter()
                .zip(self.counts.iter().filter(|count| !count.is_return))
                .zip(&self.sums);
            let of_role = meters.filter(|((meter, _), _)| meter.role == role);
            sum_known(of_role.map(|((_, count), sums)| part(sums[index]?, count.counter)))
        };
        let whole = |sum: PeriodSum, _| Some(sum.total);

        // One net counter measures both directions. Its export counts unless another meter measures that.
        let import = sum_of(MeterRole::Import, |sum, counter| match counter {
            CounterKind::Net => Some(sum.total + sum.backwards),
            CounterKind::Increasing => Some(sum.total),
        });
        let export = if self.has_role(MeterRole::Export) {
            sum_of(MeterRole::Export, whole)
        } else {
            sum_of(MeterRole::Import, |sum, counter| {
                (counter == CounterKind::Net).then_some(sum.backwards)
            })
        };
        let solar = sum_of(MeterRole::Solar, whole);

        // Many meters are silent while they count nothing, as that of the import is on a sunny day.
        let is_known = self.has_role(MeterRole::Import) && import.or(export).or(solar).is_some();
        let [imported, exported, produced] = [import, export, solar].map(Option::unwrap_or_default);
        let payment = exported * self.setup.export_price.unwrap_or(0.0);
        let price = self.setup.price.filter(|_| is_known);
        Balance {
            import,
            export,
            solar,
            used: is_known.then(|| round_number(imported + produced - exported)),
            consumers: sum_of(MeterRole::Consumer, whole),
            cost: price.map(|price| round_number(imported * price - payment)),
        }
    }

    /// Returns the role of the meter without which the use is unknown. A house that exports has a source of its own.
    fn missing_role(&self, balances: &[Balance]) -> Option<MeterRole> {
        if !self.has_role(MeterRole::Import) {
            return Some(MeterRole::Import);
        }

        let total_of = |flow: fn(&Balance) -> Option<f64>| sum_known(balances.iter().map(flow));
        let has_exported = total_of(|balance| balance.export).is_some_and(|export| export > 0.0);
        let is_unexplained = total_of(|balance| balance.used).is_some_and(|used| used < 0.0);
        (has_exported && (is_unexplained || !self.has_role(MeterRole::Solar))).then_some(MeterRole::Solar)
    }

    fn has_role(&self, role: MeterRole) -> bool {
        self.meters.iter().any(|meter| meter.role == role)
    }
}

/// Returns the rounded sum of the known amounts, or `None` if there are none.
fn sum_known(amounts: impl Iterator<Item = Option<f64>>) -> Option<f64> {
    amounts.flatten().reduce(|sum, amount| sum + amount).map(round_number)
}
