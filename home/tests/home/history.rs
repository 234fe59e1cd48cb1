//! Tests the history of a module: which readings it stores, how it returns them in pages and in buckets
//! (`[start, minimum, mean, maximum]`), and when it deletes them.

use rumqttc::QoS;
use rusqlite::Connection;
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house};
use crate::support::http::history_path;
use crate::support::module::Module;
use crate::support::process::run;
use crate::support::{assert_json_matches, await_match, column, items};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;

/// Restarts the module after replacing the times of all its readings with `times`, which follow the order of their
/// arrival.
fn backdate(module: &mut Module, times: &[i64]) {
    module.stop();

    let database = Connection::open(module.file("home.db")).unwrap();
    let mut select = database.prepare("SELECT n FROM readings ORDER BY n").unwrap();
    let numbers: Vec<i64> = select
        .query_map([], |row| row.get(0))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert_eq!(numbers.len(), times.len());
    for (n, at) in numbers.into_iter().zip(times) {
        database
            .execute("UPDATE readings SET at = ? WHERE n = ?", (at, n))
            .unwrap();
    }

    drop(select);
    database.close().unwrap();
    module.start_again();
}

#[test]
fn only_changes_are_stored() {
    let (module, mut devices) = start_house();
    devices.report_levels("meter", [1, 1, 2, 2, 2, -1]);
    devices.0.publish("meter/level", "0.25");
    for state in ["ON", "ON", "OFF"] {
        devices.0.publish("lamp/power", state);
    }
    devices.describe("meter", "sensor.mode", json!({}));
    for mode in ["idle", "idle", "1", "Spülen"] {
        devices.0.publish("meter/mode", mode);
    }

    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([1, 2, -1, 0.25]));
    assert_eq!(module.api.history("lamp", POWER_POINT), json!([true, false]));
    assert_eq!(
        module.api.history("meter", "sensor.mode"),
        json!(["idle", "1", "Spülen"])
    );
    assert_eq!(
        module.api.get(&history_path("meter", "sensor.mode", "&step=3600000"))["buckets"],
        json!([])
    );
}

#[test]
fn more_than_5000_readings_come_in_pages() {
    let (module, mut devices) = start_house();
    let retain = false;
    for level in 1..=5003 {
        assert!(
            devices
                .0
                .try_publish("meter/level", &level.to_string(), QoS::AtMostOnce, retain)
        );
    }
    // This report uses QoS 1, so its acknowledgement shows that the earlier ones have been handled.
    devices.report_levels("meter", [5004]);

    let readings = module.api.readings("meter", LEVEL_POINT);
    assert_eq!(column(&readings, 1), (1..=5004).collect::<Value>());
    let times: Vec<i64> = items(&readings)
        .iter()
        .map(|reading| reading[0].as_i64().unwrap())
        .collect();
    assert!(
        times.is_sorted_by(|earlier, later| earlier < later),
        "each reading has its own millisecond"
    );

    let page = |from: i64| {
        module.api.get(&history_path(
            "meter",
            LEVEL_POINT,
            &format!("&from={from}&to={}", times[5003] + 1),
        ))
    };
    let first = page(0);
    assert_eq!(items(&first["readings"]), &items(&readings)[..5000]);
    assert_eq!(
        page(first["next"].as_i64().unwrap()),
        json!({ "readings": items(&readings)[5000..], "next": null })
    );

    // Exactly 5000 readings remain from here, which must not announce a further page.
    let full = page(times[4]);
    assert_eq!((items(&full["readings"]).len(), &full["next"]), (5000, &Value::Null));

    // The client follows the pages.
    let printed = run(&mut module.client_command(&["history", "meter", LEVEL_POINT, "--json"])).assert_success();
    assert_eq!(serde_json::from_str::<Value>(&printed).unwrap()["readings"], readings);
}

#[test]
fn ranges_and_buckets_include_their_start_and_exclude_their_end() {
    let (mut module, mut devices) = start_house();
    devices.report_levels("meter", [99, 1, 2, 6, 10, -4]);
    for state in ["ON", "OFF", "ON"] {
        devices.0.publish("lamp/power", state);
    }

    let start = module.api.now() - 5 * HOUR;
    // The first six times are those of the meter, and the last three those of the lamp.
    let offsets = [-20 * HOUR, 0, 1, HOUR - 1, HOUR, 3 * HOUR + 5, 0, 1, 2 * HOUR];
    backdate(&mut module, &offsets.map(|offset| start + offset));

    let get = |device, point, parameters: &str| module.api.get(&history_path(device, point, parameters));
    let levels = |parameters: &str| column(&get("meter", LEVEL_POINT, parameters)["readings"], 1);

    assert_eq!(levels(""), json!([1, 2, 6, 10, -4]), "the default is the last day");
    assert_eq!(levels("&from=0"), json!([99, 1, 2, 6, 10, -4]));
    assert_eq!(
        levels(&format!("&from={}&to={}", start + 1, start + HOUR)),
        json!([2, 6])
    );
    assert_eq!(levels("&from=0&to=1"), json!([]));

    let hourly = format!("&from={start}&to={}&step={HOUR}", start + 4 * HOUR);
    let buckets = |device, point, parameters: &str| get(device, point, parameters)["buckets"].take();
    let millisecond = 1.0 / HOUR as f64;
    let first_mean = (2 * HOUR + 3) as f64 / HOUR as f64;
    let last_mean = (70 - 4 * HOUR) as f64 / HOUR as f64;
    assert_json_matches(
        &buckets("meter", LEVEL_POINT, &hourly),
        &json!([
            [start, 1, first_mean, 6],
            [start + HOUR, 10, 10, 10],
            [start + 3 * HOUR, -4, last_mean, 10]
        ]),
    );
    assert_json_matches(
        &buckets("lamp", POWER_POINT, &hourly),
        &json!([[start, 0, millisecond, 1], [start + 2 * HOUR, 1, 1, 1]]),
    );

    let cut = format!("&from={}&to={}&step={}", start + 1, start + HOUR, 2 * HOUR);
    let cut_mean = (2 * HOUR + 2) as f64 / (HOUR - 1) as f64;
    assert_json_matches(
        &buckets("meter", LEVEL_POINT, &cut),
        &json!([[start + 1, 2, cut_mean, 6]]),
    );
}

#[test]
fn bad_ranges_name_their_parameter() {
    let (module, mut devices) = start_house();
    devices.report_levels("meter", [1]);
    let api = &module.api;

    let wrong = [
        ("from", "&from=yesterday"),
        ("to", "&to=1.5"),
        ("to", "&from=2000&to=1000"),
        ("step", "&step=0"),
        ("step", "&step=-1000"),
        ("step", "&step=1h"),
        // One bucket more than the limit of 5000.
        ("step", "&from=0&to=5001&step=1"),
    ];
    for (field, parameters) in wrong {
        api.assert_refuses(
            field,
            "GET",
            &history_path("meter", LEVEL_POINT, parameters),
            &Value::Null,
        );
    }

    api.assert_refuses("point", "GET", "/api/history?device=meter", &Value::Null);
    api.assert_refuses("device", "GET", "/api/history?point=p", &Value::Null);
    assert_eq!(
        api.get(&history_path("meter", LEVEL_POINT, "&from=0&to=5000&step=1"))["buckets"],
        json!([])
    );
    assert_eq!(api.status("GET", &history_path("meter", "sensor.absent", "")), 404);
    assert_eq!(api.status("GET", &history_path("absent", LEVEL_POINT, "")), 404);

    let min = i64::MIN;
    let max = i64::MAX;
    let extremes = [
        format!("&to={min}"),
        format!("&from={max}"),
        format!("&from={min}&to={max}"),
        format!("&from={min}&to={max}&step=1"),
        format!("&from={min}&to={max}&step={max}"),
        format!("&step={max}"),
    ];

    for parameters in extremes {
        let status = api.status("GET", &history_path("meter", LEVEL_POINT, &parameters));
        assert!(status == 200 || status == 400, "{parameters}: {status}");
    }
    assert_eq!(api.history("meter", LEVEL_POINT), json!([1]));
}

#[test]
fn readings_older_than_keep_are_deleted() {
    let (mut module, mut devices) = start_house();
    devices.report_levels("meter", [1, 2, 3]);
    let now = module.api.now();
    backdate(&mut module, &[now - 50 * HOUR, now - 49 * HOUR, now - 47 * HOUR]);
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([1, 2, 3]));

    module.flags = vec!["--keep".into(), "2d".into()];
    module.restart();
    await_match(&json!([3]), || module.api.history("meter", LEVEL_POINT));

    FakeDevices::connect(&module).report_levels("meter", [4]);
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([3, 4]));
}

#[test]
fn a_clock_that_jumps_ahead_costs_a_day_of_readings_at_first() {
    let (mut module, mut devices) = start_house();
    devices.report_levels("meter", [1, 2, 3, 4]);
    // Readings that are 1000 days old look as if the clock had jumped ahead. At most a day of them is deleted each
    // hour.
    let oldest = module.api.now() - 1000 * 24 * HOUR;
    backdate(
        &mut module,
        &[oldest, oldest + 23 * HOUR, oldest + 26 * HOUR, oldest + 100 * HOUR],
    );
    await_match(&json!([3, 4]), || module.api.history("meter", LEVEL_POINT));

    FakeDevices::connect(&module).report_levels("meter", [5]);
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([3, 4, 5]));
}
