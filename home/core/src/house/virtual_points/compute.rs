//! The arithmetic of the built-in computations of virtual points.

use crate::model::Now;
use crate::model::point::{Value, round_number};
use crate::model::virtual_point::Computation;

/// The time between two reports of a total of energy, in milliseconds. A plug may report its power every second, and
/// a reading for each of those reports would only fill the disk.
const ENERGY_REPORT_INTERVAL: i64 = 60_000;

/// The number of watt-milliseconds in a kilowatt-hour.
const WATT_MILLISECONDS_PER_KWH: f64 = 3.6e9;

/// Combines the values of the inputs. Returns `None` if the result is not finite, and for `Energy`, which needs time.
pub(super) fn combine(computation: Computation, inputs: &[Value]) -> Option<Value> {
    let is_true = |input: &Value| *input == Value::Bool(true);
    let mut numbers = inputs.iter().filter_map(|input| match input {
        Value::Number(number) => Some(*number),
        _ => None,
    });

    let number = match computation {
        Computation::Any => return Some(Value::Bool(inputs.iter().any(is_true))),
        Computation::All => return Some(Value::Bool(inputs.iter().all(is_true))),
        Computation::Energy => return None,
        Computation::Difference => numbers.next()? - numbers.next()?,
        Computation::Sum => numbers.sum(),
        Computation::Mean => numbers.sum::<f64>() / inputs.len() as f64,
        Computation::Min => numbers.reduce(f64::min)?,
        Computation::Max => numbers.reduce(f64::max)?,
    };
    number.is_finite().then_some(Value::Number(number))
}

/// Rounds a number, so that 61.3 − 51.3 is exactly 10, and not slightly above or below a rule's limit of 10.
pub(super) fn without_rounding_noise(value: Value) -> Value {
    match value {
        Value::Number(number) => Value::Number(round_number(number)),
        other => other,
    }
}

/// Adds up energy from power. Devices report a power when it changes, so each power holds until the next report.
#[derive(Default)]
pub(super) struct EnergyIntegral {
    /// The total in kWh, including what has not been reported yet. It is `None` until the power is first known.
    total: Option<f64>,
    /// The present power in W, with the monotonic time up to which it is in the total.
    power: Option<(f64, i64)>,
    /// The monotonic time of the last report of the total.
    reported_at: Option<i64>,
}

impl EnergyIntegral {
    pub(super) fn is_report_due(&self, now: Now) -> bool {
        let is_old = |reported_at: i64| now.ticks - reported_at >= ENERGY_REPORT_INTERVAL;
        self.power.is_some() && self.reported_at.is_none_or(is_old)
    }

    /// Adds the energy up to `now`, and goes on with the power `watts`. While that is unknown, nothing is added.
    /// `saved_total` is the total from which to begin. Returns the new total if it must be reported.
    pub(super) fn advance(&mut self, saved_total: f64, watts: Option<f64>, now: Now) -> Option<f64> {
        // A meter only counts upwards, so power that is fed back adds nothing.
        let next_power = watts.map(|watts| (watts.max(0.0), now.ticks));
        let former_power = std::mem::replace(&mut self.power, next_power);

        let mut total = self.total.unwrap_or(saved_total);
        if let Some((watts, since)) = former_power {
            let sum = total + watts * (now.ticks - since) as f64 / WATT_MILLISECONDS_PER_KWH;
            total = if sum.is_finite() { sum } else { total };
        }
        self.total = Some(total);

        let has_just_ended = former_power.is_some() && watts.is_none();
        if !(has_just_ended || self.is_report_due(now)) {
            return None;
        }
        self.reported_at = Some(now.ticks);
        Some(round_number(total))
    }
}
