//! Tests corrections, the guessed roles of meters, and the overview of a house.

use serde_json::{Value, json};

use super::overview::OverviewCount;
use super::plan::{CorrectionError, CorrectionPlan};
use crate::model::point::Description;
use crate::model::rule::PointDescriptions;
use crate::model::settings::Settings;
use crate::model::summary::consumption::ConsumptionQuery;
use crate::model::summary::tests::{StoredSummaries, samples};
use crate::model::summary::{HOUR, Sample};
use crate::model::view::DeviceView;
use crate::model::{DAY, Error, no_device};

const MINUTE: i64 = 60_000;

/// A meter with its history and the settings of its home. Its first reading is at the time 0.
#[derive(Default)]
struct Meter {
    readings: Vec<(i64, Sample)>,
    stored: StoredSummaries,
    settings: Settings,
    /// The time of the next reading.
    now: i64,
    is_net: bool,
}

impl Meter {
    fn with_readings(readings: &str, interval: i64) -> Self {
        let mut meter = Self::default();
        meter.report(readings, interval);
        meter
    }

    fn report(&mut self, readings: &str, interval: i64) {
        for sample in samples(readings) {
            self.readings.push((self.now, sample));
            self.stored.run_pass(&self.readings[self.readings.len() - 1..]);
            self.now += interval;
        }
    }

    fn put(&mut self, name: &str, mut request: Value) -> Result<(), CorrectionError> {
        request["device"] = json!("d");
        request["point"] = json!("p");
        let request = serde_json::from_value(request).unwrap();

        let plan = self.settings.energy.plan_put(name, &request, None, self.now - 1)?;
        self.carry_out(plan)
    }

    fn undo(&mut self, name: &str) {
        let plan = self.settings.energy.plan_removal(name, self.now - 1);
        self.carry_out(plan.unwrap()).unwrap();
    }

    fn carry_out(&mut self, mut plan: CorrectionPlan) -> Result<(), CorrectionError> {
        while let Some(times) = plan.wanted_times() {
            let readings = self.readings.iter().filter(|(at, _)| times.contains(at));
            plan.handle_readings(&Vec::from_iter(readings.cloned()))?;
        }
        self.settings.energy.apply(&plan)?;

        // The other side gets the settings as they are stored.
        self.settings = serde_json::from_str(&self.settings.to_json().unwrap()).unwrap();
        self.settings.energy.check_form().unwrap();
        Ok(())
    }

    /// Returns the amounts of the periods from the time `from` to the last reading.
    fn amounts_from(&self, from: i64, by: &str, counting: &str) -> Vec<f64> {
        let query = json!({ "device": "d", "point": "p", "by": by, "from": from, "counting": counting });
        let query: ConsumptionQuery = serde_json::from_value(query).unwrap();
        let counter = if self.is_net { "net" } else { "increasing" };
        let description = describe("d", "p", "kWh", counter);

        let query = query.prepare(Some(&description), &self.settings, self.now - 1).unwrap();
        let summaries = self.stored.load(vec![query.meter().days.clone()]);
        let answer = json!(query.answer(&[summaries]));
        let periods = answer["periods"].as_array().unwrap().iter();
        periods.filter_map(|period| period["amount"].as_f64()).collect()
    }

    /// Asserts the amounts of all periods in both ways of counting.
    #[track_caller]
    fn assert_amounts(&self, by: &str, expected: &[f64]) {
        for counting in ["plain", "checked"] {
            assert_eq!(self.amounts_from(0, by, counting), expected, "{counting}");
        }
    }
}

fn describe(device: &str, point: &str, unit: &str, counter: &str) -> Description {
    let description = json!({
        "device": device, "point": point, "name": point, "type": "number", "writable": false, "reports": true,
        "unit": unit, "counter": counter,
    });
    serde_json::from_value(description).unwrap()
}

#[test]
fn a_discarded_reading_stays_out_after_the_readings_are_gone_and_can_come_back() {
    let mut meter = Meter::with_readings("9 10 900 900 0.5", 12 * HOUR);
    meter.report("0.6 0.7 0.8 0.9 1", 2 * HOUR + 24 * MINUTE);
    meter.assert_amounts("day", &[1.0, 890.0, 1.0]);

    meter.put("spike", json!({ "discard": 36 * HOUR })).unwrap();
    meter.readings.clear();
    meter.assert_amounts("day", &[1.0, 0.0, 1.0]);

    meter.report("kWh>Wh 1500", HOUR);
    meter.assert_amounts("day", &[1000.0, 0.0, 1000.0, 500.0]);

    meter.undo("spike");
    meter.assert_amounts("day", &[1000.0, 890_000.0, 1000.0, 500.0]);
}

#[test]
fn neighbouring_discards_can_be_undone_in_any_order() {
    for interval in [1, 10 * MINUTE, HOUR] {
        let mut meter = Meter::with_readings("100 101 7 900 102", interval);
        meter.put("low", json!({ "discard": 2 * interval })).unwrap();
        meter.put("high", json!({ "discard": 3 * interval })).unwrap();
        meter.report("103", interval);
        meter.assert_amounts("day", &[3.0]);

        meter.undo("low");
        assert_eq!(meter.amounts_from(0, "day", "plain"), [104.0]);
        meter.undo("high");
        assert_eq!(meter.amounts_from(0, "day", "plain"), [1004.0]);
    }
}

#[test]
fn a_false_reading_in_older_summaries_stays_until_it_is_discarded() {
    for interval in [1, HOUR] {
        let mut meter = Meter::with_readings("100 1.5 101", interval);
        meter.stored.forget_checked_amounts();
        meter.assert_amounts("day", &[101.0]);

        meter.put("low", json!({ "discard": interval })).unwrap();
        meter.report("103", interval);
        meter.assert_amounts("day", &[3.0]);
    }
}

#[test]
fn a_false_first_reading_can_be_discarded_but_not_the_latest() {
    let mut meter = Meter::with_readings("0 549.7 549.72 549.74 549.76 549.78 549.8 9999", MINUTE);
    meter.put("first", json!({ "discard": 0 })).unwrap();

    let latest = json!({ "discard": 7 * MINUTE });
    assert_eq!(meter.put("latest", latest.clone()), Err(CorrectionError::LatestReading));
    meter.report("549.9", MINUTE);
    meter.put("latest", latest.clone()).unwrap();
    meter.assert_amounts("day", &[0.2]);

    assert_eq!(meter.put("latest", latest.clone()), Ok(()));
    let already_discarded = CorrectionError::AlreadyDiscarded("latest".to_owned());
    assert_eq!(meter.put("again", latest), Err(already_discarded));
    assert_eq!(
        meter.put("first", json!({ "discard": MINUTE })),
        Err(CorrectionError::NameTaken)
    );
}

#[test]
fn a_corrected_amount_cuts_the_outlier_or_raises_all_hours() {
    let mut meter = Meter::with_readings("0 1 5001 5003 5004", 6 * HOUR);
    let day = |amount: f64| json!({ "from": 0, "to": DAY, "amount": amount });

    meter.put("lower", day(6.0)).unwrap();
    meter.assert_amounts("day", &[6.0, 1.0]);
    let later_hours = meter.amounts_from(12 * HOUR, "hour", "checked");
    assert_eq!([later_hours[0], later_hours[6]], [3.0, 2.0]);

    meter.put("higher", day(10_006.0)).unwrap();
    assert_eq!(meter.settings.energy.len(), 1);
    assert_eq!(meter.amounts_from(18 * HOUR, "hour", "checked")[0], 4.0);

    meter.undo("higher");
    meter.assert_amounts("day", &[5003.0, 1.0]);
}

#[test]
fn consumption_after_the_correction_of_today_comes_on_top() {
    let mut meter = Meter::with_readings("100 101 5000", MINUTE);
    meter
        .put("today", json!({ "from": 0, "to": DAY, "amount": 2 }))
        .unwrap();
    meter.assert_amounts("day", &[2.0]);

    meter.report("5001 7 5001.2 5001.4 5001.6 5002", MINUTE);
    meter.put("low", json!({ "discard": 4 * MINUTE })).unwrap();
    meter.report("5003 5004", HOUR);
    meter.assert_amounts("day", &[6.0]);
}

#[test]
fn correcting_an_open_spike_loses_no_later_consumption() {
    let today = json!({ "from": 0, "to": DAY, "amount": 0.6 });
    for spike in ["65535", "65535 65535.1", "65535 99999", "400", "0"] {
        // The return and the later readings fall into the quarter hour of the correction, or into later ones.
        for interval in [1, 2 * MINUTE, 5 * MINUTE, 20 * MINUTE] {
            let mut meter = Meter::with_readings("549.7 549.8 549.9 550.1 550.2 550.3", MINUTE);
            meter.report(spike, MINUTE);
            meter.put("today", today.clone()).unwrap();
            assert_eq!(meter.amounts_from(0, "day", "checked"), [0.6]);

            meter.now += interval;
            meter.report("550.5 551.5 553 554 556", interval);
            assert_eq!(meter.amounts_from(0, "day", "checked"), [6.3], "{spike}, {interval}");

            if !spike.contains(' ') {
                meter.put("spike", json!({ "discard": 6 * MINUTE })).unwrap();
                meter.assert_amounts("day", &[6.3]);
            }
        }
    }

    let mut meter = Meter::with_readings("549.7 549.9 550.3 65535", MINUTE);
    meter.is_net = true;
    meter.put("today", today).unwrap();
    meter.report("550.5 549.3", MINUTE);
    meter.assert_amounts("day", &[-0.4]);
}

#[test]
fn a_discard_must_wait_until_the_meter_has_returned_from_its_jump() {
    let mut meter = Meter::with_readings("549.7 549.8 549.9 550.1 550.2 550.3 99999 65535", MINUTE);
    let first = json!({ "discard": 6 * MINUTE });
    assert_eq!(meter.put("first", first.clone()), Err(CorrectionError::StillAway));

    meter.report("550.5", MINUTE);
    meter.put("first", first).unwrap();
    meter.put("second", json!({ "discard": 7 * MINUTE })).unwrap();
    meter.report("552", MINUTE);
    meter.assert_amounts("day", &[2.3]);
}

#[test]
fn a_discard_keeps_no_later_spike_of_its_quarter_hour() {
    let mut meter = Meter::with_readings("549.7 549.8 549.9 1.5 550.1 550.2 550.3 65535", MINUTE);
    meter.now += HOUR;
    meter.report("65535", MINUTE);
    meter.put("low", json!({ "discard": 3 * MINUTE })).unwrap();

    meter.report("550.5 552", MINUTE);
    assert_eq!(meter.amounts_from(0, "day", "checked"), [2.3]);
}

#[test]
fn an_amount_must_wait_while_consumption_could_hide_the_withdrawal_of_a_jump() {
    let today = json!({ "from": 0, "to": DAY, "amount": 1 });
    let mut meter = Meter::with_readings("549.7 550 550.3 1.2", MINUTE);
    assert_eq!(meter.put("today", today.clone()), Err(CorrectionError::OpenJump));

    meter.now = 16 * MINUTE;
    meter.put("today", today).unwrap();
    meter.report("550.5 553", MINUTE);
    assert_eq!(meter.amounts_from(0, "day", "checked"), [3.7]);
}

#[test]
fn the_first_reading_of_a_lasting_jump_cannot_be_discarded() {
    for readings in [
        "1001 1002 9000 9001 9002",
        "1001 1002 9000 8999.9 9002",
        "1001 1002 400 401",
    ] {
        for interval in [1, HOUR] {
            let mut meter = Meter::with_readings(readings, interval);
            let result = meter.put("jump", json!({ "discard": 2 * interval }));
            assert_eq!(result, Err(CorrectionError::CountedOn), "{readings}");
            assert_eq!(meter.settings.energy.len(), 0);
        }
    }
}

#[test]
fn a_false_reading_of_a_net_counter_spoils_neither_day() {
    let mut meter = Meter::with_readings("500 499 498 0 0 501 502", 6 * HOUR);
    meter.is_net = true;

    assert_eq!(meter.amounts_from(0, "day", "plain"), [-500.0, 502.0]);
    assert_eq!(meter.amounts_from(0, "day", "checked"), [-2.0, 4.0]);
    assert_eq!(meter.amounts_from(DAY, "day", "checked"), [4.0]);
}

/// Returns the overview of a day. Each meter is its device, point, unit, kind and readings, which are an hour apart.
fn overview(setup: Value, meters: &[[&str; 5]]) -> Value {
    let mut settings = Settings::default();
    settings.energy.setup = serde_json::from_value(setup).unwrap();

    let mut devices = Vec::new();
    for points in meters.chunk_by(|one, next| one[0] == next[0]) {
        let descriptions = Vec::from_iter(points.iter().map(|it| describe(it[0], it[1], it[2], it[3])));
        let states = Vec::from_iter(descriptions.iter().map(|description| (description, None, None, true)));
        devices.push(DeviceView::new(points[0][0], None, &settings).with_points(&states, &settings, 0));
    }

    let query = serde_json::from_value(json!({ "from": 0, "by": "hour" })).unwrap();
    let mut count = OverviewCount::new(&query, &settings, &devices, DAY - 1).unwrap();
    for index in 0..count.meters().len() {
        let wanted = &count.meters()[index];
        let meter = meters.iter().find(|it| it[0] == wanted.device && it[1] == wanted.point);
        let history = Meter::with_readings(meter.unwrap()[4], HOUR);
        count.add_summaries(&history.stored.load(vec![wanted.days.clone()]));
    }
    json!(count.finish())
}

/// Returns the device, point and role of each meter of an overview.
fn roles(overview: &Value) -> Vec<String> {
    let meters = overview["meters"].as_array().unwrap().iter();
    let words = meters.map(|meter| ["device", "point", "role"].map(|field| meter[field].as_str().unwrap()));
    words.map(|words| words.join(" ")).collect()
}

#[test]
fn a_house_adds_its_meters_up_in_one_unit() {
    let meters = [
        ["fridge", "energy", "Wh", "increasing", "0 400 900"],
        ["fridge", "energy_today", "Wh", "increasing", "0 400 900"],
        ["fridge", "ret_aenergy", "Wh", "increasing", "0 0"],
        ["grid", "ExportActive", "kWh", "increasing", "50 53"],
        ["grid", "Total", "MWh", "increasing", "2 2.004 65535 2.01"],
        ["oven", "energy", "kWh", "increasing", "7 9"],
        ["pv_roof", "energy", "kWh", "increasing", "100 101 102 103 104 105"],
        ["water", "total", "L", "increasing", "1 2"],
    ];
    let unconfirmed = overview(json!({}), &meters);
    let suggested = unconfirmed["meters"].as_array().unwrap().iter().filter_map(|meter| {
        Some(json!({ "device": meter["device"], "point": meter["point"], "role": meter.get("suggested")? }))
    });
    let house = overview(
        json!({ "meters": Vec::from_iter(suggested), "price": 0.3, "export_price": 0.1 }),
        &meters,
    );

    let total = json!({ "import": 10.0, "export": 3.0, "solar": 5.0, "use": 12.0, "consumers": 2.9, "cost": 2.7 });
    assert_eq!(house["total"], total);
    let expected_roles = [
        "grid Total import",
        "grid ExportActive export",
        "pv_roof energy solar",
        "oven energy consumer",
        "fridge energy consumer",
        "fridge ret_aenergy ignored",
        "fridge energy_today ignored",
    ];
    assert_eq!(roles(&house), expected_roles);
    assert!(!house.to_string().contains("suggested"));
}

#[test]
fn a_chosen_net_meter_measures_both_directions() {
    let meters = [
        ["cellar", "balance", "kWh", "net", "100 104 101 102"],
        ["grid", "total", "kWh", "increasing", "1 2"],
    ];
    let setup = json!({ "meters": [{ "device": "cellar", "point": "balance", "role": "import" }] });
    let house = overview(setup, &meters);

    let total = json!({ "import": 5.0, "export": 3.0, "solar": null, "use": null, "consumers": null, "cost": null });
    assert_eq!(house["total"], total);
    assert_eq!(roles(&house), ["cellar balance import", "grid total ignored"]);
    assert_eq!(house["meters"][1]["suggested"], "import");
}

#[test]
fn a_total_of_tasmota_gets_its_export_back_only_if_it_has_fallen_by_it() {
    let setup = json!({ "meters": [{ "device": "d", "point": "sensor.ENERGY.Total", "role": "import" }] });
    for (case, totals, import) in [
        ("a net total", "100 104 101 98 106", 12.0),
        ("a net total that passes 0", "1 5 2 -1 7", 12.0),
        ("the import alone", "100 104 104 104 112", 12.0),
        ("the import alone, with a restart", "100 104 103.9 104 112", 12.0),
        ("the import alone, with a reset", "100 104 0 0 8", 12.0),
    ] {
        let meters = [
            ["d", "sensor.ENERGY.Total", "kWh", "increasing", totals],
            ["d", "sensor.ENERGY.ExportActive.0", "kWh", "increasing", "7 7 9 11 11"],
            ["d", "sensor.ENERGY.ExportActive.1", "kWh", "increasing", "7 7 8 9 9"],
        ];
        assert_eq!(overview(setup.clone(), &meters)["total"]["import"], import, "{case}");
    }
}

#[test]
fn the_first_step_of_a_new_net_counter_is_its_baseline() {
    for interval in [1, HOUR] {
        let mut meter = Meter::with_readings("0 8123.4 8123.5", interval);
        meter.is_net = true;
        assert_eq!(meter.amounts_from(0, "day", "checked"), [0.1]);
    }
}

#[test]
fn a_forged_correction_beyond_the_limits_does_not_count() {
    for end in [400 * DAY, 100_000_000_000 * DAY] {
        let mut meter = Meter::with_readings("9 10 11 12", 12 * HOUR);
        let forged = json!({
            "device": "d", "point": "p", "made_at": end, "from": 0, "to": end, "kind": { "amount": { "amount": 1 } },
        });
        meter.settings.energy = serde_json::from_value(json!({ "corrections": { "x": forged } })).unwrap();

        meter.assert_amounts("day", &[1.0, 2.0]);
    }
}

/// The only point that a module has described.
struct OnlyPoint(Description);

impl PointDescriptions for OnlyPoint {
    fn description(&self, device: &str, _point: &str) -> Result<&Description, Error> {
        (device == self.0.device)
            .then_some(&self.0)
            .ok_or_else(|| no_device(device))
    }
}

#[test]
fn a_virtual_meter_can_get_a_role_before_the_module_has_described_it() {
    let points = OnlyPoint(describe("d", "p", "kWh", "increasing"));
    let mut settings = Settings::default();
    let sum = json!({ "compute": "sum", "inputs": [{ "device": "d", "point": "p" }] });
    settings
        .put_virtual_point("all", serde_json::from_value(sum).unwrap(), &points)
        .unwrap();

    let setup = json!({ "meters": [{ "device": "virtual:all", "point": "value", "role": "import" }] });
    let saved = settings.set_energy_setup(serde_json::from_value(setup).unwrap(), &points);

    assert_eq!(json!(saved.unwrap())["meters"][0]["unit"], "kWh");
}

#[test]
fn no_discard_during_a_jump_changes_the_checked_amount_after_the_return() {
    let false_values = ["0", "1.2", "7", "400", "700", "65535", "99999"];
    let count = false_values.len();
    let mut compared = 0;

    for (number, minutes) in (0..count.pow(3)).zip([1, 7, 20, 90].into_iter().cycle()) {
        let jump = [number % count, number / count % count, number / count / count].map(|index| false_values[index]);
        let interval = minutes * MINUTE;
        let amount_after_return = |discarded: Option<i64>| {
            let mut meter = Meter::with_readings("549.7 549.8 549.9 550.1 550.2 550.3", interval);
            meter.report(&jump.join(" "), interval);
            if let Some(index) = discarded {
                meter.put("false", json!({ "discard": index * interval })).ok()?;
            }
            meter.report("550.5 551 552", interval);
            Some(meter.amounts_from(0, "day", "checked"))
        };

        // Some of these jumps look like a meter at work, and are not withdrawn at all.
        if amount_after_return(None) != Some(vec![2.3]) {
            continue;
        }
        compared += 1;

        for index in [6, 7] {
            let amounts = amount_after_return(Some(index));
            let is_refused_or_right = amounts.as_ref().is_none_or(|amounts| amounts == &[2.3]);
            assert!(
                is_refused_or_right,
                "{jump:?} every {minutes} minutes, without reading {index}: {amounts:?}"
            );
        }
    }
    assert!(compared > 100, "only {compared} jumps were withdrawn");
}
