//! Gives a new demo a month of history and a few settings, so that its pages have something to show at once.
//!
//! The simulated devices report to a `House` whose clock is set back. The history thus takes the same way as real
//! readings.

use hearsay_home_core::house::{House, SavedHouse, UnsavedChanges};
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::Settings;
use hearsay_home_core::model::{Error, Now};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::house::{DemoHouse, DemoMessage};
use super::meters::DAY_SECONDS;

/// The length of the history, in seconds.
const PAST_SECONDS: u64 = 31 * DAY_SECONDS;

/// The time between two reports of the past, in seconds.
const STEP_SECONDS: u64 = 900;

/// Simulates the month before the Unix time `wall`, in milliseconds. Returns what an empty database must save.
pub(crate) fn simulate_past(wall: i64) -> UnsavedChanges {
    let end = wall.max(0) as u64 / 1000;
    let start = end.saturating_sub(PAST_SECONDS) / STEP_SECONDS * STEP_SECONDS;
    let now_at = |seconds: u64| Now {
        wall: seconds as i64 * 1000,
        ticks: (seconds - start) as i64 * 1000,
    };

    let boot = 0;
    let mut house = House::new(SavedHouse::default(), boot, now_at(start));
    let mut deliver = |messages: Vec<DemoMessage>, seconds: u64| {
        for DemoMessage { topic, payload, .. } in messages {
            let is_fresh = true;
            house.receive(&topic, payload.as_bytes(), is_fresh, now_at(seconds));
        }
    };

    let mut devices = DemoHouse::new(&[], start);
    deliver(devices.initial_messages(), start);
    for seconds in (start + STEP_SECONDS..end).step_by(STEP_SECONDS as usize) {
        deliver(devices.live_through(seconds), seconds);
    }

    house.collect_unsaved();
    house.on_saved(now_at(end))
}

/// Marks two favourites, and sets the meters and prices of energy.
pub(crate) fn add_first_settings(settings: &mut Settings, points: &dyn PointDescriptions) -> Result<(), Error> {
    for device in ["demo-lamp", "demo-leak"] {
        settings.patch_device(device, parse(json!({ "favourite": true }))?, points)?;
    }

    let meters = json!([
        { "device": "demo-grid", "point": "sensor.import", "role": "import" },
        { "device": "demo-grid", "point": "sensor.export", "role": "export" },
        { "device": "demo-solar", "point": "sensor.energy", "role": "solar" },
    ]);
    let setup = parse(json!({ "meters": meters, "price": 0.3, "export_price": 0.08, "currency": "EUR" }))?;
    settings.set_energy_setup(setup, points).map(drop)
}

/// Reads a setting from the JSON that the API would take for it.
fn parse<T: DeserializeOwned>(json: serde_json::Value) -> Result<T, Error> {
    serde_json::from_value(json).map_err(|error| Error::Internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use hearsay_home_core::house::SavedPoint;
    use hearsay_home_core::model::point::Value;

    use super::*;

    #[test]
    fn each_meter_has_a_month_of_rising_readings_and_goes_on_from_the_last() {
        let end = 1_800_000_000;
        let past = simulate_past(end * 1000);

        // The running demo starts from the saved totals.
        let saved: Vec<SavedPoint> = past.points.values().cloned().collect();
        let mut house = House::new(SavedHouse::default(), 0, Now { wall: end * 1000, ticks: 0 });
        for DemoMessage { topic, payload, .. } in DemoHouse::new(&saved, end as u64).initial_messages() {
            house.receive(&topic, payload.as_bytes(), true, Now { wall: end * 1000, ticks: 0 });
        }
        let continued = Vec::from_iter(house.collect_unsaved().points.values());

        let is_meter = |point: &&SavedPoint| {
            ["energy", "port", "Total"]
                .iter()
                .any(|ending| point.point.ends_with(ending))
        };
        assert_eq!(saved.iter().filter(is_meter).count(), 7);

        for meter in saved.iter().filter(is_meter) {
            let readings = past
                .readings
                .iter()
                .filter(|(series, ..)| Some(*series) == meter.series.id);
            let totals = Vec::from_iter(readings.filter_map(|(.., value)| match value {
                Value::Number(total) => Some(*total),
                _ => None,
            }));
            assert!(
                totals.len() > 31 * 90 && totals.is_sorted() && totals.first() < totals.last(),
                "{meter:?}"
            );

            let present = continued
                .iter()
                .find(|it| (&it.device, &it.point) == (&meter.device, &meter.point));
            assert_eq!(present.unwrap().series.value, meter.series.value);
        }
    }
}
