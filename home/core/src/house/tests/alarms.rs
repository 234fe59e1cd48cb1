//! Tests the owner's choice of alarms, their reminders and all-clears, sensors that fall silent, and the heartbeat.

use serde_json::{Value as Json, json};

use super::household::{HOUR, Household, MINUTE, set_plug};
use super::owner_key;
use crate::house::DeliveryError;
use crate::model::Error;
use crate::model::status::Inquiry;

const LEAK: &str = "Leak: moisture";
const REMINDER: &str = "Not yet acknowledged: Leak: moisture";
const ALL_CLEAR: &str = "All clear. This alarm has ended: Leak: moisture";

impl Household {
    /// Returns a household whose channel `phone` repeats alarms every five minutes, and gets their all-clears.
    fn with_reminders(mut channel: Json) -> Self {
        channel["repeat"] = json!(5 * MINUTE);
        channel["all_clear"] = json!(true);

        let mut home = Self::new();
        let channel = serde_json::from_value(channel).unwrap();
        home.disk.settings.put_channel("phone", channel).unwrap();
        home.install_settings();
        home
    }

    fn change_point(&mut self, device: &str, point: &str, change: &Json) -> Result<(), Error> {
        let patch = serde_json::from_value(json!({"points": {point: change}})).unwrap();
        let mut settings = self.disk.settings.clone();
        settings.patch_device(device, patch, &self.house)?;

        self.disk.settings = settings;
        self.install_settings();
        Ok(())
    }

    fn device_json(&self, device: &str) -> Json {
        json!(self.house.device(device, &owner_key(), self.now).unwrap())
    }

    fn acknowledge_leak(&mut self, by: &str) -> Result<Json, Error> {
        let inquiry = Inquiry::Acknowledge {
            device: "moisture".to_owned(),
            point: "binary_sensor.p".to_owned(),
            by: by.to_owned(),
        };
        let answer = self.house.inquire(&inquiry, self.now);
        self.commit();
        answer
    }

    /// Returns the texts of the notifications since the last call.
    fn take_texts(&mut self) -> Vec<String> {
        self.notified.drain(..).map(|(_, sent)| sent.text).collect()
    }
}

fn webhook() -> Json {
    json!({"webhook": "http://127.0.0.1/"})
}

#[test]
fn the_owner_makes_a_sensor_a_switch_or_a_virtual_point_an_alarm() {
    let mut home = Household::with_reminders(webhook());
    let panic = serde_json::from_value(json!({"title": "Panic", "type": "bool"})).unwrap();
    home.disk
        .settings
        .put_virtual_point("panic", panic, &home.house)
        .unwrap();
    home.install_settings();

    let points = [
        ("motion", "binary_sensor.p", "smoke"),
        ("pump", "switch.p", "moisture"),
        ("virtual:panic", "value", "safety"),
    ];
    for (device, point, alarm) in points {
        home.change_point(device, point, &json!({"alarm": alarm})).unwrap();
    }
    home.restart(0);

    home.report("motion", "ON");
    home.submit_order(set_plug("pump", true));
    home.run_for(1000);
    home.submit_order(json!({"device": "virtual:panic", "point": "value", "value": true}));
    home.run_for(1000);
    assert_eq!(home.take_texts(), ["Smoke: motion", "Leak: pump", "Unsafe: Panic"]);

    // A point that merely ceases to be an alarm gets neither an all-clear nor reminders.
    for (device, point, alarm) in points {
        let shown = home.device_json(device)["points"][point].take();
        assert_eq!(
            [&shown["alert"], &shown["alarm"], &shown["custom"]["alarm"]],
            ["alarm", alarm, alarm]
        );
        home.change_point(device, point, &json!({"alarm": null})).unwrap();
        assert_eq!(home.device_json(device)["points"][point]["alert"], Json::Null);
    }
    home.run_for(10 * MINUTE);
    assert_eq!(home.take_texts(), [""; 0]);
}

#[test]
fn a_rain_sensor_can_be_no_alarm_and_a_number_cannot_be_one() {
    let mut home = Household::new();
    home.change_point("moisture", "binary_sensor.p", &json!({"alarm": "none"}))
        .unwrap();
    home.report("moisture", "ON");
    home.run_for(MINUTE);
    assert_eq!(home.take_texts(), [""; 0]);

    let refusal = home.change_point("temperature", "sensor.p", &json!({"alarm": "heat"}));
    assert_eq!(refusal.unwrap_err().field(), Some("points.sensor.p.alarm"));
}

#[test]
fn an_alarm_repeats_across_restarts_until_it_is_acknowledged_and_ends_with_an_all_clear() {
    let mut home = Household::with_reminders(webhook());
    assert_eq!(home.acknowledge_leak("mia"), Err(Error::NoAlarm));

    home.report("moisture", "ON");
    home.run_for(7 * MINUTE);
    home.restart(MINUTE);
    home.run_for(3 * MINUTE);
    assert_eq!(
        home.take_notifications(),
        [
            format!("0 {LEAK}"),
            format!("301 {REMINDER}"),
            format!("601 {REMINDER}")
        ]
    );

    for by in ["mia", "tom"] {
        assert_eq!(home.acknowledge_leak(by).unwrap()["acknowledged"]["by"], "mia");
        home.restart(0);
    }
    home.run_for(HOUR);
    assert_eq!(home.take_texts(), [""; 0]);

    // The acknowledgement ends with its alarm.
    home.report("moisture", "OFF");
    home.report("moisture", "ON");
    home.run_for(6 * MINUTE);
    home.report("moisture", "OFF");
    home.run_for(HOUR);
    assert_eq!(home.take_texts(), [ALL_CLEAR, LEAK, REMINDER, ALL_CLEAR]);
    assert_eq!(home.house.inquire(&Inquiry::Alarms, home.now), Ok(json!([])));
}

#[test]
fn the_last_notification_about_a_flapping_alarm_tells_its_present_state() {
    for (last_report, expected) in [("ON", LEAK), ("OFF", ALL_CLEAR)] {
        for (flaps, receiver_status) in [(2, 503), (15, 200), (15, 503)] {
            let mut home = Household::with_reminders(webhook());
            home.receiver_status = receiver_status;
            for _ in 0..flaps {
                home.report("moisture", "ON");
                home.report("moisture", "OFF");
            }
            home.report("moisture", last_report);

            home.receiver_status = 200;
            home.run_for(15 * MINUTE);
            let texts = home.take_texts();
            assert_eq!(texts.iter().rfind(|&text| text != REMINDER).unwrap(), expected);
        }
    }
}

#[test]
fn reminders_do_not_pile_up_for_an_unreachable_server_and_an_acknowledgement_withdraws_them() {
    let mut home = Household::with_reminders(webhook());
    home.report("moisture", "ON");
    home.receiver_status = 503;
    home.run_for(HOUR);
    assert_eq!(home.house.channels.statuses()["phone"].queued, 1);

    home.acknowledge_leak("mia").unwrap();
    home.receiver_status = 200;
    home.run_for(HOUR);
    assert_eq!(home.take_texts(), [LEAK]);
}

#[test]
fn reminders_become_hourly_at_a_server_with_a_quota_and_only_three_use_its_reserve() {
    let mut home = Household::with_reminders(json!({"ntfy": "https://ntfy.sh/phone"}));
    home.step_max = MINUTE;
    home.report("moisture", "ON");
    home.run_for(5 * HOUR);
    // After the alarm, ten reminders take 50 minutes, and four more follow in the remaining four hours.
    assert_eq!(home.take_texts().len(), 1 + 10 + 4);

    home.house.channels.set_ntfy_daily_limit(Some(5));
    home.report("moisture", "OFF");
    home.report("moisture", "ON");
    home.run_for(5 * HOUR);
    assert_eq!(home.take_texts(), [ALL_CLEAR, LEAK, REMINDER, REMINDER, REMINDER]);
}

#[test]
fn stored_alarms_and_their_waiting_notifications_open_whole() {
    let mut home = Household::with_reminders(webhook());
    home.change_point("motion", "binary_sensor.p", &json!({"alarm": "smoke"}))
        .unwrap();
    home.report("moisture", "ON");
    home.report("motion", "ON");
    home.take_texts();

    let sample: Json = include_str!("../../../../tests/samples/alarms-1.json").parse().unwrap();
    for (name, state) in sample.as_object().unwrap() {
        home.disk.states.insert(name.clone(), state.to_string());
    }
    home.restart(0);
    home.run_for(5 * MINUTE);

    let sent = Vec::from_iter(home.notified.iter().map(|(_, notification)| json!(notification)));
    let waiting = &sample["channel/phone"]["waiting"];
    assert_eq!([&sent[0], &sent[1]], [&waiting[1], &waiting[0]]);
    assert_eq!((sent.len(), &sent[2]["reminder"]), (3, &json!(3)));

    let alarms = home.house.inquire(&Inquiry::Alarms, home.now).unwrap();
    assert_eq!(alarms[0]["since"], sample["alarms/1"][0][1]["since"]);
    assert_eq!(alarms[1]["acknowledged"], sample["alarms/1"][1][1]["acknowledged"]);
}

#[test]
fn a_device_is_dead_when_one_point_exceeds_its_longest_silence_but_its_virtual_point_is_not() {
    let mut home = Household::new();
    // The sensor `moisture` gets a second point, which goes on reporting.
    home.report(
        "homeassistant/sensor/moisture/heat/config",
        r#"{"stat_t": "heat", "unit_of_meas": "°C", "dev": {"ids": "moisture"}}"#,
    );
    home.report("moisture", "OFF");
    home.report("motion", "OFF");

    let any = json!({"compute": "any", "inputs": [{"device": "motion", "point": "binary_sensor.p"}]});
    let any = serde_json::from_value(any).unwrap();
    home.disk.settings.put_virtual_point("any", any, &home.house).unwrap();
    for (device, limit) in [("moisture", HOUR), ("motion", 2 * HOUR)] {
        home.change_point(device, "binary_sensor.p", &json!({"silence_max": limit}))
            .unwrap();
    }

    home.run_for(HOUR - 1000);
    home.report("heat", "20");
    assert_eq!(home.device_json("moisture")["dead"], Json::Null);
    home.run_for(1000);
    assert_eq!(home.device_json("moisture")["dead"], true);

    home.run_for(2 * HOUR);
    assert_eq!(
        home.take_texts(),
        ["Not responding: Moisture of moisture", "Not responding: motion"]
    );
    let computed = home.device_json("virtual:any");
    assert_eq!(
        [&computed["dead"], &computed["points"]["value"]["available"]],
        [&Json::Null, &json!(false)]
    );

    home.report("moisture", "OFF");
    assert_eq!(home.device_json("moisture")["dead"], Json::Null);
}

#[test]
fn the_heartbeat_keeps_its_interval_retries_sooner_and_stops_while_the_module_is_unwell() {
    let mut home = Household::new();
    let heartbeat = json!({"url": "http://127.0.0.1/", "interval": 5 * MINUTE});
    home.disk.settings.heartbeat = serde_json::from_value(heartbeat).unwrap();
    home.install_settings();

    let mut seconds_of_calls = Vec::new();
    for second in 0..1500 {
        let now = home.now.after(second * 1000);
        home.house.set_connected(!(600..700).contains(&second));
        let is_writable = !(900..1100).contains(&second);

        if let Some(called) = home.house.poll_heartbeat(is_writable, now) {
            seconds_of_calls.push(second);
            let result = if second == 300 {
                Err(DeliveryError::Status(503, None))
            } else {
                Ok(())
            };
            home.house.heartbeat.on_result(&called, result, now);
        }

        let has_error = matches!(second, 300..330 | 630..700 | 1000..1100);
        assert_eq!(home.house.heartbeat.status().error.is_some(), has_error, "{second}");
    }
    assert_eq!(seconds_of_calls, [0, 300, 330, 700, 1100, 1400]);
}
