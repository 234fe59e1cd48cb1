//! Simulates the electricity of the demo's house: a meter at the grid, a solar roof, and two appliances with meters of
//! their own. They report as ESPHome devices do.
//!
//! Each power is a function of the time. The house's day is that of UTC.

use std::f64::consts::PI;

use serde_json::json;

use super::house::{DemoMessage, message, retained, rounded};

pub(super) const HOUR_SECONDS: u64 = 3600;
pub(super) const DAY_SECONDS: u64 = 24 * HOUR_SECONDS;

/// The number of watt-seconds in a kilowatt-hour.
pub(super) const WATT_SECONDS_PER_KWH: f64 = 3.6e6;

/// The id and the name of each device.
const DEVICES: [(&str, &str); 4] = [
    ("demo-grid", "Grid meter"),
    ("demo-solar", "Solar roof"),
    ("demo-fridge", "Fridge"),
    ("demo-boiler", "Water heater"),
];

/// A total of energy.
struct Counter {
    /// The position of its device in `DEVICES`.
    device: usize,
    object: &'static str,
    name: &'static str,
    kwh: f64,
}

/// The totals of all meters.
pub(super) struct DemoMeters {
    counters: [Counter; 5],
}

/// Returns a number from 0 to 1 that looks random, but is always the same for the same `key`.
pub(super) fn scatter(key: u64) -> f64 {
    // The factor is 2^64 divided by the golden ratio, which spreads consecutive keys well.
    let mixed = key
        .wrapping_mul(key ^ 0x9e37_79b9_7f4a_7c15)
        .wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed >> 40) as f64 / f64::from(1 << 24)
}

/// Returns the hour of the day with its fraction.
pub(super) fn hour_of(seconds: u64) -> f64 {
    (seconds % DAY_SECONDS) as f64 / HOUR_SECONDS as f64
}

/// Returns the power of each of the `DEVICES` in watts. That of the grid is negative while the house exports.
/// `other_watts` is the power of the appliances that are simulated elsewhere.
fn device_watts(seconds: u64, other_watts: f64) -> [f64; 4] {
    let hour = hour_of(seconds);
    let day = seconds / DAY_SECONDS;

    let clear_sky = 0.2 + 0.8 * scatter(day);
    let clouds = 0.75 + 0.25 * scatter(seconds / 900);
    let solar = 2400.0 * ((hour - 7.0) / 10.0 * PI).sin().max(0.0) * clear_sky * clouds;

    // The fridge's compressor runs for 20 of every 50 minutes.
    let fridge = if seconds % 3000 < 1200 { 85.0 } else { 2.0 };
    let heats_water = (5.5..6.5).contains(&hour) || (20.0..20.25 + scatter(day + 7)).contains(&hour);
    let boiler = if heats_water { 1800.0 } else { 0.0 };
    let is_busy = (6.5..8.0).contains(&hour) || (17.0..22.5).contains(&hour);
    let unmetered = 110.0 + scatter(seconds / 600) * if is_busy { 700.0 } else { 90.0 };

    let grid = unmetered + fridge + boiler + other_watts - solar;
    [grid, solar, fridge, boiler]
}

impl DemoMeters {
    /// Returns meters that continue from the totals that `saved_total` gives for the ids of a device and a point.
    pub(super) fn new(saved_total: impl Fn(&str, &str) -> Option<f64>) -> Self {
        let counter = |device: usize, object: &'static str, name, first_kwh| Counter {
            device,
            object,
            name,
            kwh: saved_total(DEVICES[device].0, &format!("sensor.{object}")).unwrap_or(first_kwh),
        };

        Self {
            counters: [
                counter(0, "import", "Import", 8412.0),
                counter(0, "export", "Export", 2650.0),
                counter(1, "energy", "Energy", 5230.0),
                counter(2, "energy", "Energy", 310.0),
                counter(3, "energy", "Energy", 1490.0),
            ],
        }
    }

    /// Adds the energy of `duration` seconds at the powers of the Unix time `seconds`.
    pub(super) fn advance(&mut self, seconds: u64, duration: u64, other_watts: f64) {
        let watts = device_watts(seconds, other_watts);

        for counter in &mut self.counters {
            let direction = if counter.object == "export" { -1.0 } else { 1.0 };
            let counted_watts = (direction * watts[counter.device]).max(0.0);
            counter.kwh += counted_watts * duration as f64 / WATT_SECONDS_PER_KWH;
        }
    }

    pub(super) fn descriptions(&self) -> Vec<DemoMessage> {
        let describe = |device: usize, object: &str, name: &str, [class, unit, state_class]: [&str; 3]| {
            let (id, device_name) = DEVICES[device];
            let options = json!({
                "name": name, "stat_t": state_topic(id, object), "dev_cla": class, "unit_of_meas": unit,
                "stat_cla": state_class, "dev": { "ids": id, "name": device_name },
            });
            retained(&format!("homeassistant/sensor/{id}/{object}/config"), &options)
        };

        let powers = (0..DEVICES.len()).map(|device| describe(device, "power", "Power", ["power", "W", "measurement"]));
        let totals = self.counters.iter().map(|counter| {
            describe(
                counter.device,
                counter.object,
                counter.name,
                ["energy", "kWh", "total_increasing"],
            )
        });
        powers.chain(totals).collect()
    }

    /// Returns the reports of all powers and totals at the Unix time `seconds`.
    pub(super) fn reports(&self, seconds: u64, other_watts: f64) -> Vec<DemoMessage> {
        let powers = DEVICES.iter().zip(device_watts(seconds, other_watts));
        let powers = powers.map(|((id, _), watts)| message(&state_topic(id, "power"), &(watts.round() + 0.0)));

        let totals = self.counters.iter().map(|counter| {
            let (id, _) = DEVICES[counter.device];
            message(&state_topic(id, counter.object), &rounded(counter.kwh, 3))
        });
        powers.chain(totals).collect()
    }
}

fn state_topic(device: &str, object: &str) -> String {
    format!("{device}/sensor/{object}/state")
}
