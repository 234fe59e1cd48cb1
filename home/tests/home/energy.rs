//! Tests the energy of a house at a *module* (one household's process) and at its *provider*: false readings, changed
//! units, the overview, and the owner's corrections.

use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT};
use crate::support::http::{ApiClient, history_path};
use crate::support::provider::Provider;
use crate::support::{assert_json_matches, await_match, column, items};

const HOUR: i64 = 3_600_000;

fn describe_meter(devices: &mut FakeDevices, device: &str, unit: &str) {
    let description = json!({ "unit_of_meas": unit, "dev_cla": "energy", "stat_cla": "total_increasing" });
    devices.describe(device, LEVEL_POINT, description);
}

fn report(devices: &mut FakeDevices, device: &str, readings: &str) {
    for reading in readings.split(' ') {
        devices.0.publish(&format!("{device}/level"), reading);
    }
}

/// Returns a meter's consumption over the last 24 hours. `parameters` are added to the query.
fn consumption(api: &ApiClient, device: &str, parameters: &str) -> Value {
    let shown = api.get(&format!(
        "/api/consumption?device={device}&point={LEVEL_POINT}&by=hour{parameters}"
    ));
    let amounts = items(&shown["periods"])
        .iter()
        .filter_map(|period| period["amount"].as_f64());
    json!((amounts.sum::<f64>() * 1e6).round() / 1e6)
}

#[test]
fn false_readings_and_new_units_count_the_same_on_both_sides_and_outlive_the_readings() {
    let mut provider = Provider::start();
    let mut home = provider.add_household("a");
    for (device, readings) in [
        ("grid", "549.73 1.2 549.8"),
        ("solar", "549.73 65535"),
        ("plug", "46.9 47 45 45.3"),
        ("oven", "1500 1501"),
    ] {
        describe_meter(&mut home.devices, device, "kWh");
        report(&mut home.devices, device, readings);
    }

    // The oven comes back with another unit after a restart, and the solar meter returns to its total only then.
    home.devices.0.retain("homeassistant/sensor/oven/level/config", "");
    await_match(&json!(404), || {
        json!(home.module.api.status("GET", "/api/devices/oven"))
    });
    home.module.restart();
    let mut devices = FakeDevices::connect(&home.module);
    describe_meter(&mut devices, "oven", "Wh");
    report(&mut devices, "oven", "1501200 1501700");
    report(&mut devices, "solar", "549.8");

    for api in [&home.module.api, &provider.api(&home.module)] {
        api.await_point("oven", LEVEL_POINT, &json!({ "unit": "Wh" }));
    }

    let assert_amounts = |api: &ApiClient| {
        let amounts = |parameters| json!(["grid", "solar", "plug", "oven"].map(|it| consumption(api, it, parameters)));
        await_match(&json!([0.07, 0.07, 0.4, 1700]), || amounts("&counting=checked"));
        assert_json_matches(&amounts(""), &json!([549.8, 65_535.07, -1.6, 1700]));

        let total = json!({ "import": 0.07, "solar": 0.07, "use": 0.14, "consumers": 2.1 });
        await_match(&json!({ "unit": "kWh", "total": total }), || {
            api.get("/api/energy?by=month")
        });
    };
    for api in [&home.module.api, &provider.api(&home.module)] {
        assert_amounts(api);
        assert_eq!(
            api.history("oven", LEVEL_POINT),
            json!([1500, 1501, 1_501_200, 1_501_700])
        );

        let shown = api.get(&format!("/api/consumption?device=grid&point={LEVEL_POINT}"));
        assert!(items(&column(&shown["periods"], "irregular")).contains(&json!(true)));
    }

    let flags = ["--keep=1s", "--keep-summaries=1y"];
    provider.restart(&flags);
    home.module.flags.extend(flags.map(str::to_owned));
    home.module.restart();
    for api in [&home.module.api, &provider.api(&home.module)] {
        await_match(&json!([]), || api.history("solar", LEVEL_POINT));
        assert_amounts(api);
    }
}

#[test]
fn corrections_and_the_setup_reach_the_module_and_can_be_undone() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let local = &home.module.api;
    let remote = &provider.api(&home.module);
    describe_meter(&mut home.devices, "cellar", "kWh");
    report(&mut home.devices, "cellar", "9 10 900 0.1 0.2 0.3 0.4 0.45 0.5");
    remote.await_point("cellar", LEVEL_POINT, &json!({ "unit": "kWh" }));
    let all_readings = json!([9, 10, 900, 0.1, 0.2, 0.3, 0.4, 0.45, 0.5]);
    await_match(&all_readings, || remote.history("cellar", LEVEL_POINT));

    let await_cost = |cost: f64| {
        for api in [local, remote] {
            await_match(&json!({ "total": { "cost": cost } }), || api.get("/api/energy?by=hour"));
        }
    };
    let meter = |role: &str| json!({ "device": "cellar", "point": LEVEL_POINT, "role": role });
    let setup = json!({ "meters": [meter("import")], "price": 2, "currency": "€" });
    remote.expect(200, "PUT", "/api/energy/setup", &setup);
    await_cost(1783.0);

    let spike_at = remote.readings("cellar", LEVEL_POINT)[2][0].as_i64().unwrap();
    let discard = json!({ "device": "cellar", "point": LEVEL_POINT, "discard": spike_at });
    local.expect(409, "PUT", "/api/energy/corrections/spike", &discard);
    for status in [201, 200] {
        remote.expect(status, "PUT", "/api/energy/corrections/spike", &discard);
    }
    await_cost(3.0);

    let hour = spike_at / HOUR * HOUR;
    let chart = format!("&from={}&to={}&step={}", hour - HOUR, hour + 2 * HOUR, 3 * HOUR);
    for api in [local, remote] {
        assert_eq!(
            api.history("cellar", LEVEL_POINT),
            json!([9, 10, 0.1, 0.2, 0.3, 0.4, 0.45, 0.5])
        );
        assert_eq!(
            api.get(&history_path("cellar", LEVEL_POINT, &chart))["buckets"][0][3],
            10.0
        );
    }

    let period = |from: i64, to: i64, amount: f64| {
        let device = "cellar";
        json!({ "device": device, "point": LEVEL_POINT, "from": from, "to": to, "amount": amount })
    };
    let earlier = period(hour - 3 * HOUR, hour - 2 * HOUR, 4.0);
    remote.expect(201, "PUT", "/api/energy/corrections/outage", &earlier);
    await_cost(11.0);
    let listed = json!([{ "name": "outage", "amount": 4, "unit": "kWh" }, { "name": "spike", "discarded": 900 }]);
    assert_json_matches(&local.get("/api/energy/corrections"), &listed);

    for status in [204, 404] {
        assert_eq!(remote.status("DELETE", "/api/energy/corrections/spike"), status);
    }
    await_cost(1791.0);

    for (field, body) in [
        ("discard", json!({ "device": "cellar", "point": LEVEL_POINT })),
        (
            "discard",
            json!({ "device": "cellar", "point": LEVEL_POINT, "discard": 1 }),
        ),
        ("from", period(hour + 1, hour + HOUR, 1.0)),
        ("from", period(hour + 5 * HOUR, hour + 6 * HOUR, 1.0)),
        ("to", period(hour, hour, 1.0)),
        ("amount", period(hour, hour + HOUR, -1.0)),
    ] {
        remote.assert_refuses(field, "PUT", "/api/energy/corrections/bad", &body);
    }
    let litres = json!({ "device": "a-meter", "point": LEVEL_POINT, "role": "solar" });
    for (field, body) in [
        ("price", json!({ "price": -1 })),
        ("meters[0]", json!({ "meters": [litres] })),
        ("meters[1]", json!({ "meters": [meter("import"), meter("solar")] })),
    ] {
        remote.assert_refuses(field, "PUT", "/api/energy/setup", &body);
    }

    let member = remote.create_key(&json!({ "name": "member", "role": "member" }));
    let guest = remote.create_key(&json!({ "name": "guest", "role": "guest", "devices": ["cellar"] }));
    member.expect(403, "PUT", "/api/energy/corrections/spike", &discard);
    assert_eq!(member.status("DELETE", "/api/energy/corrections/outage"), 403);
    for path in ["/api/energy", "/api/energy/setup", "/api/energy/corrections"] {
        assert_eq!([member.status("GET", path), guest.status("GET", path)], [200, 403]);
        await_match(&json!(403), || {
            json!(local.with_key(guest.key.as_deref()).status("GET", path))
        });
    }
}
