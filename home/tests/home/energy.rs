//! Tests the energy of a house at a module and at its provider: false readings, changed units, the overview, and the
//! owner's corrections.

use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, start_house};
use crate::support::http::{ApiClient, history_path};
use crate::support::module::Module;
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

/// Returns the energy of the house in the last two days, which the test's readings cannot leave.
fn house(api: &ApiClient) -> Value {
    api.get(&format!("/api/energy?from={}", api.now() - 24 * HOUR))
}

/// Saves the roles that the module suggests, as the page does when the owner agrees.
fn accept_suggestions(api: &ApiClient) {
    let shown = house(api);
    let meters = items(&shown["meters"]).iter().filter_map(|meter| {
        Some(json!({ "device": meter["device"], "point": meter["point"], "role": meter.get("suggested")? }))
    });
    api.expect(
        200,
        "PUT",
        "/api/energy/setup",
        &json!({ "meters": Value::from_iter(meters), "price": 0.5 }),
    );
}

fn rename(api: &ApiClient, device: &str, name: &str) {
    api.expect(
        200,
        "PATCH",
        &format!("/api/devices/{device}"),
        &json!({ "name": name }),
    );
}

#[test]
fn a_name_only_suggests_a_role_of_the_house_and_a_plug_in_the_utility_room_suggests_none() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    for (device, name, readings) in [
        ("lamp", "Utility room dryer", "10 19.4"),
        ("m", "Electricity meter", "50 78.2"),
    ] {
        describe_meter(&mut devices, device, "kWh");
        report(&mut devices, device, readings);
        rename(api, device, name);
    }

    let meters = json!([{ "device": "lamp", "role": "consumer" }, { "role": "ignored", "suggested": "import" }]);
    let total = json!({ "use": null, "import": null, "consumers": 9.4 });
    assert_json_matches(
        &house(api),
        &json!({ "missing": "import", "total": total, "meters": meters }),
    );

    accept_suggestions(api);
    assert_json_matches(&house(api)["total"], &json!({ "use": 28.2, "consumers": 9.4 }));
}

#[test]
fn no_rename_or_deletion_changes_what_was_counted() {
    let (mut module, mut devices) = start_house();
    let net_meter = json!({ "unit_of_meas": "kWh", "dev_cla": "energy", "stat_cla": "total" });
    for device in ["grid", "battery"] {
        devices.describe(device, LEVEL_POINT, net_meter.clone());
    }
    report(&mut devices, "grid", "10 16");
    report(&mut devices, "battery", "10 16 12");
    accept_suggestions(&module.api);

    let total = json!({ "import": 6, "use": 6, "consumers": 2, "cost": 3 });
    rename(&module.api, "grid", "Cellar");
    assert_json_matches(&house(&module.api)["total"], &total);

    for device in ["grid", "battery"] {
        assert_eq!(module.api.status("DELETE", &format!("/api/devices/{device}")), 204);
    }
    module.restart();
    assert_json_matches(&house(&module.api)["total"], &total);
}

#[test]
fn the_use_of_a_house_that_exports_is_unknown_without_a_meter_for_solar_energy() {
    let (module, mut devices) = start_house();
    let mut add_meter = |device: &str, object: &str, readings: [&str; 2]| {
        let description = json!({ "unit_of_meas": "kWh", "dev_cla": "energy", "stat_cla": "total_increasing" });
        devices.describe(device, &format!("sensor.{object}"), description);
        for reading in readings {
            devices.0.publish(&format!("{device}/{object}"), reading);
        }
    };
    add_meter("grid", "import", ["10", "11"]);
    add_meter("grid", "export", ["10", "14"]);
    accept_suggestions(&module.api);
    assert_json_matches(
        &house(&module.api),
        &json!({ "missing": "solar", "total": { "use": null, "cost": 0.5 } }),
    );

    // Zigbee2MQTT's `energy` is what the inverter itself consumes.
    add_meter("solar", "energy", ["1", "1.01"]);
    add_meter("solar", "produced_energy", ["20", "25"]);
    module.api.expect(200, "PUT", "/api/energy/setup", &json!({}));
    accept_suggestions(&module.api);
    assert_json_matches(&house(&module.api)["total"], &json!({ "solar": 5, "use": 2 }));
}

#[test]
fn a_new_meter_begins_at_its_lifetime_total_and_may_count_in_calories() {
    let (module, mut devices) = start_house();
    describe_meter(&mut devices, "new", "kWh");
    report(&mut devices, "new", "0 8123.4 8123.5");
    describe_meter(&mut devices, "heat", "Gcal");
    report(&mut devices, "heat", "3 3.009");

    assert_json_matches(&column(&house(&module.api)["meters"], "total"), &json!([10.46, 0.1]));
}

#[test]
fn two_way_meters_count_as_their_makers_define() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let mqtt = &mut home.devices.0;

    // The Tasmota imports 12 kWh and exports 6, which lower its total.
    let energy = |total: i32, export: i32| json!({ "ENERGY": { "Total": total, "ExportActive": export } });
    let config = json!({ "dn": "Grid", "t": "em", "ft": "%prefix%/%topic%/" });
    mqtt.retain("tasmota/discovery/02BB00000001/config", &config.to_string());
    mqtt.retain(
        "tasmota/discovery/02BB00000001/sensors",
        &json!({ "sn": energy(500, 80) }).to_string(),
    );
    for (total, export) in [(500, 80), (504, 80), (501, 83), (498, 86), (506, 86)] {
        mqtt.publish("tele/em/SENSOR", &energy(total, export).to_string());
    }

    // The Shelly takes 4 kWh and returns 6, and its `aenergy` has both.
    for (both, returned) in [(50_000, 20_000), (54_000, 20_000), (60_000, 26_000)] {
        let meter = json!({ "aenergy": { "total": both }, "ret_aenergy": { "total": returned } });
        let answer = json!({ "id": 1, "src": "shellypmmini-02bb", "result": { "pm1:0": meter } });
        mqtt.publish("hearsay/shelly/battery/rpc", &answer.to_string());
    }

    let remote = &provider.api(&home.module);
    remote.await_point("shellypmmini-02bb", "pm1.0.aenergy", &json!({ "value": 60_000 }));
    // The totals below also fit before the last readings have arrived.
    await_match(&json!([20_000, 26_000]), || {
        remote.history("shellypmmini-02bb", "pm1.0.ret_aenergy")
    });
    accept_suggestions(remote);
    for api in [&home.module.api, remote] {
        await_match(&json!({ "import": 12, "export": 6, "consumers": 4 }), || {
            house(api)["total"].take()
        });

        let shown = api.get("/api/consumption?device=shellypmmini-02bb&point=pm1.0.aenergy");
        let amounts = items(&shown["periods"])
            .iter()
            .filter_map(|period| period["amount"].as_f64());
        assert_eq!(amounts.sum::<f64>(), 4000.0);
    }
}

#[test]
fn a_new_last_reset_begins_a_cycle_whatever_the_value_does() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let description = json!({
        "unit_of_meas": "kWh", "stat_cla": "total",
        "val_tpl": "{{ value_json.used }}", "lrst_val_tpl": "{{ value_json.since }}",
    });
    home.devices.describe("pump", LEVEL_POINT, description);
    let report = |module: &Module, readings: &[(u32, f64)]| {
        let mut client = module.connect();
        for (hour, used) in readings {
            let since = format!("2026-01-01T{hour:02}:00:00Z");
            client.publish("pump/level", &json!({ "used": used, "since": since }).to_string());
        }
    };

    // The first reading is the baseline, as for every counter.
    report(&home.module, &[(1, 0.5), (2, 0.5), (2, 0.501), (3, 0.49)]);
    home.module.restart();
    report(&home.module, &[(4, 0.52), (4, 0.54)]);

    for api in [&home.module.api, &provider.api(&home.module)] {
        api.await_point("pump", LEVEL_POINT, &json!({ "value": 0.54 }));
        await_match(&json!(1.531), || consumption(api, "pump", ""));
        assert_eq!(consumption(api, "pump", "&counting=plain"), 1.531);
        assert_eq!(
            api.history("pump", LEVEL_POINT),
            json!([0.5, 0.5, 0.501, 0.49, 0.52, 0.54])
        );
    }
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

    let meter = |device: &str, role: &str| json!({ "device": device, "point": LEVEL_POINT, "role": role });
    let setup = json!({ "meters": [meter("grid", "import"), meter("solar", "solar")] });
    provider
        .api(&home.module)
        .expect(200, "PUT", "/api/energy/setup", &setup);

    let assert_amounts = |api: &ApiClient| {
        let amounts = |parameters| json!(["grid", "solar", "plug", "oven"].map(|it| consumption(api, it, parameters)));
        await_match(&json!([0.07, 0.07, 0.4, 1700]), || amounts(""));
        assert_json_matches(&amounts("&counting=plain"), &json!([549.8, 65_535.07, -1.6, 1700]));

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
