//! Tests the hourly summaries of readings, and the charts and consumption that are computed from them, at a module and
//! at its provider.
//!
//! The results are compared with what `assert_chart` and `plain_consumption` compute directly from the readings.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use hearsay_testing::until_seen;
use jiff::Timestamp;
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use rusqlite::Connection;
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house};
use crate::support::http::{ApiClient, history_path};
use crate::support::module::{Module, module_command};
use crate::support::process::run;
use crate::support::provider::Provider;
use crate::support::{assert_json_matches, await_match, column, items};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// 31 October 2025. Two days later, daylight saving ends in St. John's, and at midnight in Havana.
const START: i64 = 1_761_868_800_000;
const END: i64 = START + 4 * DAY;
const ZONES: [&str; 4] = ["UTC", "America/St_Johns", "America/Havana", "Asia/Kathmandu"];

const KEEP_ALL: [&str; 1] = ["--keep=100y"];
/// The flags that delete readings almost at once, but keep their summaries.
const KEEP_SUMMARIES: [&str; 2] = ["--keep=1s", "--keep-summaries=100y"];
const KEEP_NOTHING: [&str; 2] = ["--keep=1s", "--keep-summaries=1s"];

/// Pairs of a time in Unix milliseconds and a value, in the order of their arrival.
type Readings = Vec<(i64, f64)>;

/// Returns the readings of a counter with resets, jitter, negative values, gaps and steps of the clock. The values are
/// multiples of 1/8, so that their sums are exact in floating point.
fn random_counter(seed: u64) -> Readings {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut readings = Vec::new();
    let mut used_times = BTreeSet::new();
    let mut at = START;
    let mut level = 500.0;
    while at < END {
        if used_times.insert(at) {
            let is_glitch = random.random_ratio(1, 200) && at % 2 == 1;
            readings.push((at, if is_glitch { -1.0 } else { level }));
        }

        let pause = random.random_range(1..2 * MINUTE);
        // The first four cases are a reset, jitter, a gap, and a step back of the clock.
        (at, level) = match random.random_range(0..1500) {
            0..10 => (at + pause, 0.75),
            10..90 => (at + pause, level - 0.125),
            90 => (at + 200 * pause, level + 30.0),
            91..94 => (START.max(at - 200 * pause) / 2 * 2, level + 1.0),
            _ => (at + pause, level + f64::from(random.random_range(0..8)) / 8.0),
        };
    }
    readings
}

/// Stops the module, changes its database in one transaction, and starts it again.
fn edit_database(module: &mut Module, change: impl FnOnce(&Connection)) {
    module.stop();
    let database = Connection::open(module.file("home.db")).unwrap();
    database.execute_batch("BEGIN").unwrap();
    change(&database);
    database.execute_batch("COMMIT").unwrap();
    database.close().unwrap();
    module.start_again();
}

/// Restarts a module with further readings of a meter, which are in no summary yet.
fn insert_readings(module: &mut Module, meter: &str, readings: &[(i64, f64)]) {
    edit_database(module, |database| {
        // 9 is an id that no other point of these tests has.
        database
            .execute(
                "INSERT OR IGNORE INTO points (id, device, point) VALUES (9, ?, ?)",
                [meter, LEVEL_POINT],
            )
            .unwrap();
        let mut insert = database
            .prepare("INSERT INTO readings (point, at, value) VALUES (9, ?, ?)")
            .unwrap();
        readings
            .iter()
            .for_each(|&reading| assert_eq!(insert.execute(reading), Ok(1)));
    });
}

/// Replaces the `--keep` and `--keep-summaries` flags for the module's next start.
fn set_keep_flags(module: &mut Module, flags: &[&str]) {
    module.flags.retain(|flag| !flag.starts_with("--keep"));
    module.flags.extend(flags.iter().map(|&flag| flag.to_owned()));
}

fn count_rows(database: &Path, table: &str) -> i64 {
    Connection::open(database)
        .unwrap()
        .query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get(0))
        .unwrap()
}

/// Returns the path of a meter's consumption, with further parameters such as `&by=month`.
fn consumption_path(meter: &str, parameters: &str) -> String {
    format!("/api/consumption?device={meter}&point={LEVEL_POINT}{parameters}")
}

/// Returns a meter's consumption over the default range, the last 31 days.
fn total_consumption(api: &ApiClient, meter: &str) -> f64 {
    items(&api.get(&consumption_path(meter, ""))["periods"])
        .iter()
        .filter_map(|period| period["amount"].as_f64())
        .sum()
}

fn query_buckets(api: &ApiClient, meter: &str, (from, to, step): (i64, i64, i64)) -> Value {
    api.get(&history_path(
        meter,
        LEVEL_POINT,
        &format!("&from={from}&to={to}&step={step}"),
    ))["buckets"]
        .take()
}

/// Asserts that a chart has a bucket for each step with readings, and the statistics of the numbers that held in it.
#[track_caller]
fn assert_chart(api: &ApiClient, meter: &str, readings: &Readings, query @ (from, to, step): (i64, i64, i64)) {
    let chart = api.get(&history_path(
        meter,
        LEVEL_POINT,
        &format!("&from={from}&to={to}&step={step}"),
    ));
    let buckets: Vec<(i64, f64, f64, f64)> = serde_json::from_value(chart["buckets"].clone()).unwrap();
    let gaps: Vec<(i64, i64)> = serde_json::from_value(chart["gaps"].clone()).unwrap_or_default();
    assert_eq!(
        column(&chart["buckets"], 0),
        bucket_starts(readings, query),
        "{query:?}"
    );

    // The summary of an hour whose readings came out of order does not know their course.
    let mut latest_of_hour = BTreeMap::new();
    let mut disordered_hours = BTreeSet::new();
    for &(at, _) in readings {
        if latest_of_hour.insert(at / HOUR, at).is_some_and(|latest| at < latest) {
            disordered_hours.insert(at / HOUR);
        }
    }

    let mut sorted = readings.clone();
    sorted.sort_by_key(|&(at, _)| at);
    for (start, min, mean, max) in buckets {
        let end = to.min(start + step);
        let first = sorted.partition_point(|&(at, _)| at <= start).saturating_sub(1);
        let mut numbers = Vec::new();
        let mut area = 0.0;
        let mut duration = 0;
        let mut is_ordered = true;

        for (index, &(at, number)) in sorted.iter().enumerate().skip(first).take_while(|(_, it)| it.0 < end) {
            let held_from = at.max(start);
            let is_gap = gaps.iter().any(|gap| (gap.0..gap.1).contains(&held_from));
            let next_at = sorted.get(index + 1).map_or(end, |next| next.0.min(end));
            let held = if is_gap { 0 } else { next_at - held_from };

            assert!(at < start || (min..=max).contains(&number), "{query:?} at {start}");
            numbers.extend((held > 0 || at >= start).then_some(number));
            area += number * held as f64;
            duration += held;
            is_ordered &= !disordered_hours.contains(&(at / HOUR));
        }

        if is_ordered && duration > 0 {
            numbers.sort_by(f64::total_cmp);
            assert_eq!(
                [min, max],
                [numbers[0], numbers[numbers.len() - 1]],
                "{query:?} at {start}"
            );
            assert!(
                (mean - area / duration as f64).abs() < 1e-6,
                "{query:?} at {start}: {mean}"
            );
        }
    }
}

fn bucket_starts(readings: &Readings, (from, to, step): (i64, i64, i64)) -> Value {
    let times = readings.iter().map(|&(at, _)| at).filter(|at| (from..to).contains(at));
    json!(BTreeSet::from_iter(times.map(|at| at - (at - from) % step)))
}

/// Returns the consumption in each period of `zone`, by its date in `format`. A negative value is ignored, and a fall
/// of over 10 % is a reset to 0.
fn plain_consumption(readings: &Readings, zone: &str, format: &str) -> BTreeMap<String, f64> {
    let mut amounts = BTreeMap::new();
    let mut previous = None;
    for &(at, level) in readings {
        let date = Timestamp::from_millisecond(at)
            .unwrap()
            .in_tz(zone)
            .unwrap()
            .strftime(format)
            .to_string();
        let amount = amounts.entry(date).or_default();
        if level >= 0.0
            && let Some(previous) = previous.replace(level)
        {
            *amount += if level < 0.9 * previous {
                level
            } else {
                level - previous
            };
        }
    }
    amounts
}

/// Checks the results that summaries alone can supply, even after the readings have been deleted.
fn assert_summaries(api: &ApiClient, meter: &str, readings: &Readings) {
    for zone in ZONES {
        for (by, format) in [("day", "%Y-%m-%d"), ("month", "%Y-%m")] {
            let shown = api.get(&consumption_path(
                meter,
                &format!("&counting=plain&by={by}&zone={zone}&from={START}&to={END}"),
            ));
            let amount = |period: &Value| Some((period["date"].as_str()?.to_owned(), period["amount"].as_f64()?));
            let amounts: BTreeMap<_, _> = items(&shown["periods"]).iter().filter_map(amount).collect();
            assert_eq!(amounts, plain_consumption(readings, zone, format), "{zone}");
        }
    }

    for query in [
        (START, END, HOUR),
        (START + 5 * HOUR, END - HOUR, 7 * HOUR),
        (START - 7, END + 7, 9 * DAY + 1),
    ] {
        assert_chart(api, meter, readings, query);
    }

    // These buckets cut through hours, which summaries cannot split, so only their start times are compared.
    let unaligned = (START - 20 * MINUTE, END - HOUR, DAY + 1);
    assert_eq!(
        column(&query_buckets(api, meter, unaligned), 0),
        bucket_starts(readings, unaligned)
    );
}

/// Checks that buckets of any step and alignment from the time `from` onwards match the readings, which must still be
/// stored.
fn assert_buckets(api: &ApiClient, meter: &str, readings: &Readings, from: i64) {
    for step in [10 * MINUTE, HOUR, HOUR + 1, 150 * MINUTE, DAY] {
        for query in [
            (from, END, step),
            (from + 1_234_567, END - 7_654_321, step),
            (from, from + MINUTE, step),
        ] {
            assert_chart(api, meter, readings, query);
        }
    }
}

#[test]
fn summaries_agree_with_seeded_readings_and_outlive_them() {
    for seed in 1..=2 {
        let (mut module, _) = start_house();
        let readings = random_counter(seed);
        assert!(!readings.is_sorted_by_key(|(at, _)| at), "the clock steps back");
        set_keep_flags(&mut module, &KEEP_ALL);
        readings
            .chunks(3000)
            .for_each(|part| insert_readings(&mut module, "meter", part));

        // All these readings have expired, but a pass deletes only the oldest day, and each start runs one pass.
        set_keep_flags(&mut module, &["--keep=90d", "--keep-summaries=100y"]);
        while let Some(oldest) = module.api.readings("meter", LEVEL_POINT)[0][0].as_i64() {
            assert_summaries(&module.api, "meter", &readings);
            if oldest < END - 3 * HOUR {
                assert_buckets(&module.api, "meter", &readings, oldest);
            }

            module.restart();
            let day = history_path("meter", LEVEL_POINT, &format!("&from=0&to={}", oldest + DAY));
            await_match(&json!({ "readings": [] }), || module.api.get(&day));
        }

        assert_summaries(&module.api, "meter", &readings);
    }
}

#[test]
fn a_provider_has_the_same_summaries_after_repeats_and_erases_them_with_their_home() {
    let mut provider = Provider::open_with_flags(tempfile::tempdir().unwrap(), &KEEP_ALL);
    let readings = random_counter(3);
    let mut module = provider.add_household("a").module;
    let database = provider.folder.path().join("provider.db");
    let await_upload = |module: &Module| {
        until_seen(
            "the upload",
            || module.api.metric("hearsay_home_uplink_backlog"),
            |&backlog| backlog == 0.0,
        )
    };

    set_keep_flags(&mut module, &KEEP_ALL);
    insert_readings(&mut module, "a-meter", &readings);
    await_upload(&module);

    assert_summaries(&provider.api(&module), "a-meter", &readings);
    assert_buckets(&provider.api(&module), "a-meter", &readings, START);

    provider.restart(&KEEP_SUMMARIES);
    until_seen(
        "no readings",
        || count_rows(&database, "home_readings"),
        |&count| count == 0,
    );
    assert_summaries(&provider.api(&module), "a-meter", &readings);

    // Without the rows of its table `journal`, the module acts as if restored from a backup, and sends everything
    // again. In the first round the provider has deleted these readings, and in the second it has them.
    provider.restart(&KEEP_ALL);
    for _ in 0..2 {
        edit_database(&mut module, |database| {
            database.execute_batch("DELETE FROM journal").unwrap();
        });
        await_upload(&module);
        assert_eq!(count_rows(&database, "home_readings"), readings.len() as i64);
        assert_summaries(&provider.api(&module), "a-meter", &readings);
    }

    assert_eq!(provider.operator.status("DELETE", "/api/homes/a"), 204);
    assert_eq!(
        ["home_summaries", "home_progress"].map(|table| count_rows(&database, table)),
        [0, 0]
    );
}

#[test]
fn many_old_readings_are_summarised_before_they_are_deleted() {
    let (mut module, _) = start_house();
    let readings: Readings = (0..120_000).map(|n| (START + n * 700, n as f64)).collect();
    set_keep_flags(&mut module, &KEEP_SUMMARIES);
    insert_readings(&mut module, "meter", &readings);

    let day = consumption_path("meter", &format!("&from={START}&to={}", START + 1));
    let query = (START, END, HOUR);
    let observe = || {
        let remaining = count_rows(&module.file("home.db"), "readings");
        assert_eq!(module.api.get(&day)["periods"][0]["amount"], 119_999.0);
        assert_chart(&module.api, "meter", &readings, query);
        remaining
    };

    until_seen("a deletion", observe, |&remaining| remaining < 110_000);
}

#[test]
fn only_their_own_flag_deletes_summaries() {
    let mut provider = Provider::open_with_flags(tempfile::tempdir().unwrap(), &["--keep=1s"]);
    let mut home = provider.add_household("a");
    let database = provider.folder.path().join("provider.db");

    home.devices.report_levels("a-meter", [10, 12, 3]);
    // From 10 to 12, and then 3 after a reset.
    until_seen(
        "the consumption",
        || total_consumption(&provider.api(&home.module), "a-meter"),
        |&total| total == 5.0,
    );

    set_keep_flags(&mut home.module, &["--keep=1s"]);
    home.module.restart();
    for api in [&home.module.api, &provider.api(&home.module)] {
        await_match(&json!([]), || api.history("a-meter", LEVEL_POINT));
        assert_eq!(total_consumption(api, "a-meter"), 5.0);
    }

    set_keep_flags(&mut home.module, &KEEP_NOTHING);
    home.module.restart();
    provider.restart(&KEEP_NOTHING);
    let rows = || count_rows(&database, "home_summaries") + count_rows(&home.module.file("home.db"), "summaries");
    until_seen("no summaries", rows, |&rows| rows == 0);
    assert_eq!(
        [&home.module.api, &provider.api(&home.module)].map(|api| total_consumption(api, "a-meter")),
        [0.0; 2]
    );

    let folder = tempfile::tempdir().unwrap();
    run(&mut module_command(folder.path(), &["--keep-summaries=30d".to_owned()]))
        .assert_failure(2, "shorter than --keep");
    for flag in ["--keep=6m", "--keep-summaries=1y 6m"] {
        run(&mut module_command(folder.path(), &[flag.to_owned()])).assert_failure(2, "write 6months");
    }
}

#[test]
fn without_older_summaries_buckets_have_exactly_the_remaining_readings() {
    let (mut module, _) = start_house();
    let now = module.api.now();
    let inserted: Readings = (0..600).map(|n| (now - 10 * HOUR + n * MINUTE, n as f64)).collect();
    set_keep_flags(&mut module, &["--keep=5h", "--keep-summaries=5h"]);
    insert_readings(&mut module, "meter", &inserted);

    let remaining: Readings = serde_json::from_value(module.api.readings("meter", LEVEL_POINT)).unwrap();
    assert!((200..=300).contains(&remaining.len()));

    let query = (now / HOUR * HOUR - DAY, now, HOUR);
    assert_chart(&module.api, "meter", &remaining, query);
}

#[test]
fn the_kind_of_counter_decides_what_a_fall_means() {
    let (mut module, mut devices) = start_house();
    devices.report_levels("meter", [100, 108, 0]);
    module.restart();
    let mut devices = FakeDevices::connect(&module);
    devices.report_levels("meter", [110, 40, 45]);
    // 8 up to 108, 2 because the return from 0 is no reset, 40 after a reset, and 5 more.
    assert_eq!(total_consumption(&module.api, "meter"), 55.0);

    // These are Home Assistant's abbreviations of `unit_of_measurement`, `device_class` and `state_class`.
    devices.describe(
        "meter",
        LEVEL_POINT,
        json!({ "unit_of_meas": "kWh", "dev_cla": "energy", "stat_cla": "total" }),
    );
    module
        .api
        .await_point("meter", LEVEL_POINT, &json!({ "counter": "net" }));
    // A net counter has no resets, so it has gone from 100 to 45.
    assert_eq!(total_consumption(&module.api, "meter"), -55.0);
}

#[test]
fn periods_are_whole_and_bad_queries_name_their_parameter() {
    let provider = Provider::start();
    let home = provider.add_household("a");
    let remote = provider.api(&home.module);
    let guest = remote.create_key(&json!({ "name": "guest", "role": "guest", "devices": ["a-meter"] }));

    for api in [&home.module.api, &remote] {
        let get = |parameters: &str| api.get(&consumption_path("a-meter", parameters));
        assert_eq!(column(&get("")["periods"], "amount"), json!(vec![Value::Null; 31]));
        assert_json_matches(
            &get("&by=month"),
            &json!({ "zone": "UTC", "periods": vec![json!({}); 12] }),
        );

        // Daylight saving ends in Havana on this day, which has 25 hours.
        let noon = START + 60 * HOUR;
        let midnight = START + 52 * HOUR;
        let long = json!({ "date": "2025-11-02", "from": midnight, "to": midnight + 25 * HOUR });
        let shown = get(&format!("&zone=america/havana&from={noon}&to={}", noon + 1));
        assert_json_matches(&shown, &json!({ "zone": "America/Havana", "periods": [long] }));
        // The two edges are the start of 1970 and the start of the year 9999.
        for edge in ["&to=0", "&to=253370764800000&zone=Pacific/Kiritimati"] {
            assert_eq!(items(&get(edge)["periods"]).len(), 31);
        }

        for (field, parameters) in [
            ("by", "&by=week"),
            ("zone", "&zone=Mars"),
            ("from", "&from=0"),
            ("from", "&from=-1"),
            ("to", "&from=2&to=1"),
        ] {
            api.assert_refuses(field, "GET", &consumption_path("a-meter", parameters), &Value::Null);
        }

        api.assert_refuses(
            "point",
            "GET",
            &format!("/api/consumption?device=a-lamp&point={POWER_POINT}"),
            &Value::Null,
        );
        assert_eq!(api.status("GET", &consumption_path("absent", "")), 404);

        let status = || {
            api.with_key(guest.key.as_deref())
                .status("GET", &consumption_path("a-meter", ""))
        };
        until_seen("a guest's refusal", status, |&status| status == 403);
    }
}

#[test]
fn by_default_summaries_stay_for_years() {
    let (mut module, _) = start_house();
    let then = (module.api.now() / HOUR - 3000 * 24) * HOUR;
    insert_readings(&mut module, "meter", &[(then, 1.0), (then + DAY / 2, 3.0)]);
    await_match(&json!([]), || module.api.history("meter", LEVEL_POINT));
    assert_json_matches(
        &query_buckets(&module.api, "meter", (then, then + DAY, DAY)),
        &json!([[then, 1, 2, 3]]),
    );
}

#[test]
fn a_retyped_meter_counts_in_the_zone_of_its_home() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let local = &home.module.api;
    let remote = &provider.api(&home.module);

    home.devices.describe("gas", LEVEL_POINT, json!({}));
    remote.await_point("gas", LEVEL_POINT, &json!({ "type": "text" }));

    remote.expect(200, "PUT", "/api/place", &json!({ "zone": "Asia/Kolkata" }));
    remote.expect(
        200,
        "PATCH",
        "/api/devices/gas",
        &json!({ "points": { LEVEL_POINT: { "type": "number" } } }),
    );
    local.await_point("gas", LEVEL_POINT, &json!({ "type": "number" }));

    home.devices.report_levels("gas", [140, 142, 1]);
    for api in [local, remote] {
        api.await_point("gas", LEVEL_POINT, &json!({ "value": 1 }));
        // From 140 to 142, and then 1 after a reset.
        until_seen(
            "the consumption",
            || total_consumption(api, "gas"),
            |&total| total == 3.0,
        );
        assert_eq!(api.get(&consumption_path("gas", ""))["zone"], "Asia/Kolkata");
    }
}

/// Waits until both the module and the provider have `rows[0]` readings and `rows[1]` days with summaries.
#[track_caller]
fn await_rows(module: &Module, provider: &Provider, rows: [i64; 2]) {
    for (file, prefix) in [
        (module.file("home.db"), ""),
        (provider.folder.path().join("provider.db"), "home_"),
    ] {
        await_match(&json!(rows), || {
            json!(["readings", "summaries"].map(|table| count_rows(&file, &format!("{prefix}{table}"))))
        });
    }
}

/// Returns a provider and a module that both have these readings of `meter`.
fn start_with_readings(readings: &[(i64, f64)]) -> (Provider, Module) {
    let provider = Provider::open_with_flags(tempfile::tempdir().unwrap(), &KEEP_ALL);
    let mut module = provider.add_household("a").module;
    set_keep_flags(&mut module, &KEEP_ALL);
    insert_readings(&mut module, "meter", readings);
    await_match(&json!(readings.len()), || {
        json!(count_rows(&provider.folder.path().join("provider.db"), "home_readings"))
    });
    (provider, module)
}

fn restart_both(module: &mut Module, provider: &mut Provider, flags: &[&str]) {
    provider.restart(flags);
    set_keep_flags(module, flags);
    module.restart();
}

#[test]
fn a_mean_is_weighted_by_time_and_outlives_its_readings() {
    // A kettle draws 2 kW for three minutes of an hour, and reports only then.
    let boiling = (0..18).map(|n| (START + 80 * MINUTE + n * 10_000, 2000.0));
    let readings = Vec::from_iter(
        [(START, 0.0)]
            .into_iter()
            .chain(boiling)
            .chain([(START + 83 * MINUTE, 0.0)]),
    );
    let (mut provider, mut module) = start_with_readings(&readings);

    let assert_mean = |api: &ApiClient, from: i64, step: i64, mean: f64| {
        let shown = query_buckets(api, "meter", (from, from + step, step));
        assert_json_matches(&shown, &json!([[from, 0, mean, 2000]]));
    };
    for api in [&module.api, &provider.api(&module)] {
        assert_mean(api, START + HOUR, HOUR, 100.0);
        assert_mean(api, START + HOUR, 30 * MINUTE, 200.0);
    }

    restart_both(&mut module, &mut provider, &["--keep=1s", "--keep-summaries=100y"]);
    await_rows(&module, &provider, [0, 1]);
    for api in [&module.api, &provider.api(&module)] {
        assert_mean(api, START + HOUR, HOUR, 100.0);
        assert_mean(api, START, 10 * HOUR, 10.0);
    }
}

#[test]
fn an_outage_is_a_gap_and_counts_in_no_mean() {
    let every_ten_minutes = |from: i64, number: f64| (0..=12).map(move |n| (from + n * 10 * MINUTE, number));
    let readings = Vec::from_iter(every_ten_minutes(START, 10.0).chain(every_ten_minutes(START + 8 * HOUR, 20.0)));
    let (provider, module) = start_with_readings(&readings);

    let query = format!("&from={START}&to={}&step={}", START + 10 * HOUR, 10 * HOUR);
    let expected = json!({ "buckets": [[START, 10, 15, 20]], "gaps": [[START + 2 * HOUR, START + 8 * HOUR]] });
    for api in [&module.api, &provider.api(&module)] {
        assert_json_matches(&api.get(&history_path("meter", LEVEL_POINT, &query)), &expected);
    }
}

#[test]
fn stored_summaries_of_version_3_open_whole() {
    let (mut module, _) = start_house();
    set_keep_flags(&mut module, &["--keep-summaries=100y"]);
    edit_database(&mut module, |database| {
        database
            .execute_batch(include_str!("../samples/summaries-3.sql"))
            .unwrap();
    });

    // The readings were 100, 1.2, 101 and 104, at the minutes 0, 6, 12 and 30.
    let mean = (100.0 * 6.0 + 1.2 * 6.0 + 101.0 * 18.0 + 104.0 * 30.0) / 60.0;
    let shown = query_buckets(&module.api, "meter", (START, START + HOUR, HOUR));
    assert!((shown[0][2].as_f64().unwrap() - mean).abs() < 1e-9, "{shown}");

    let day = module
        .api
        .get(&consumption_path("meter", &format!("&from={START}&to={}", START + 1)));
    assert_eq!(day["periods"][0]["amount"], 4.0);
}

#[test]
fn history_that_is_dated_far_ahead_expires_too() {
    let (mut provider, mut module) = start_with_readings(&[(START, 1.0), (4 * START, 2.0), (5 * START, 3.0)]);
    restart_both(&mut module, &mut provider, &KEEP_SUMMARIES);
    await_rows(&module, &provider, [0, 3]);
    restart_both(&mut module, &mut provider, &KEEP_NOTHING);
    await_rows(&module, &provider, [0, 0]);
}

#[test]
fn damaged_summaries_are_set_aside_and_stop_no_deletion() {
    // The third reading is out of order, which makes the provider summarise at once.
    let readings = vec![(START, 1.0), (START + 2, 2.0), (START + 1, 3.0), (START + HOUR, 4.0)];
    // Each pair has the damage for the module's database, and then the damage for the provider's.
    for damages in [
        ["summaries SET hours = 'x'"; 2],
        ["progress SET json = '{'", "progress SET progress = '{'"],
    ] {
        let (mut provider, mut module) = start_with_readings(&readings[..3]);
        await_rows(&module, &provider, [3, 1]);

        let database = Connection::open(provider.folder.path().join("provider.db")).unwrap();
        database.execute_batch(&format!("UPDATE home_{}", damages[1])).unwrap();
        edit_database(&mut module, |database| {
            database.execute_batch(&format!("UPDATE {}", damages[0])).unwrap();
        });

        insert_readings(&mut module, "meter", &readings[3..]);
        await_rows(&module, &provider, [4, 1]);

        restart_both(&mut module, &mut provider, &KEEP_SUMMARIES);
        await_rows(&module, &provider, [0, 1]);

        // The provider keeps the damaged data in its table of secrets, and the module keeps it in a file.
        assert_eq!(
            count_rows(
                &provider.folder.path().join("provider.db"),
                "home_secrets WHERE name LIKE 'damaged/%'"
            ),
            1
        );
        assert!(module.file("summary.replaced-1").exists());
        for api in [&module.api, &provider.api(&module)] {
            assert_chart(api, "meter", &readings, (START, END, HOUR));
        }
    }
}
