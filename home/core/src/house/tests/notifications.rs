//! Tests the alerts of the smart home, and the queues and rate limits of its notification channels.

use serde_json::json;

use super::household::{HOUR, Household, MINUTE, PLUGS, condition};
use crate::model::Error;
use crate::model::channel::{Alert, Notification, NotificationCause};
use crate::model::status::Inquiry;

#[test]
fn an_alert_is_told_once_for_as_long_as_it_lasts() {
    let mut home = Household::new();
    // A battery is low at 15 % or less, and counts as replaced only above 30 %.
    for (leak, level) in [
        ("ON", "16"),
        ("ON", "15"),
        ("OFF", "22"),
        ("ON", "9"),
        ("ON", "100"),
        ("ON", "4"),
    ] {
        home.report("moisture", leak);
        home.report("battery", level);
        home.restart(0);
        home.run_for(10_000);
    }

    let [leak, low] = ["Leak: moisture", "Low battery"];
    let expected = [
        format!("0 {leak}"),
        format!("10 {low} (15 %): battery"),
        format!("30 {leak}"),
    ];
    assert_eq!(
        home.take_notifications(),
        [&expected[..], &[format!("50 {low} (4 %): battery")]].concat()
    );
}

#[test]
fn a_new_channel_gets_the_present_alerts_that_it_wants() {
    let mut home = Household::new();
    home.report("moisture", "ON");
    home.report("battery", "3");
    home.take_notifications();

    let channel = serde_json::from_value(json!({"webhook": "http://127.0.0.1/", "alerts": ["battery"]})).unwrap();
    home.disk.settings.put_channel("other", channel).unwrap();
    home.install_settings();
    home.run_for(MINUTE);
    assert_eq!(home.take_notifications(), ["0 Low battery (3 %): battery"]);
}

#[test]
fn devices_that_die_together_get_one_notification_and_a_short_absence_none() {
    let mut home = Household::new();
    for (is_away, time) in [(true, MINUTE), (false, MINUTE), (true, HOUR)] {
        PLUGS[..3].iter().for_each(|id| home.set_offline(id, is_away));
        home.run_for(time);
    }

    home.restart(0);
    home.house.set_connected(false);
    home.run_for(HOUR);
    // An alert needs an absence of two minutes. The plugs left at second 120, and the broker at second 3720.
    assert_eq!(
        home.take_notifications(),
        [
            "241 Not responding: heater, lamp, porch",
            "3840 Not responding: The MQTT broker"
        ]
    );
}

#[test]
fn a_flapping_sensor_is_limited_and_counted_and_delays_no_alarm() {
    let mut home = Household::new();
    home.put_rule(
        "r",
        json!({"when": condition("motion", json!({"is": true})), "then": {"notify": "Motion"}}),
    );

    for _ in 0..500 {
        ["OFF", "ON"].iter().for_each(|value| home.report("motion", value));
        home.run_for(1000);
    }
    home.report("moisture", "ON");
    home.run_for(HOUR);

    // Of the notifications about the same thing, 10 are sent at once, and then one every 10 minutes, into which the
    // other 490 merge. The alarm at second 500 does not wait.
    let delivered = home
        .notified
        .iter()
        .map(|(ticks, notification)| (ticks / 1000, notification.times));
    assert_eq!(
        Vec::from_iter(delivered),
        Vec::from_iter((0..10).map(|second| (second, 1)).chain([(500, 1), (600, 490)]))
    );
}

#[test]
fn a_full_queue_survives_a_restart_keeps_the_alarm_and_drains_at_its_rate() {
    let mut home = Household::new();
    // The receiver responds with "Too Many Requests", and asks for a pause of 300 s.
    home.receiver_status = 429;
    for rule in 0..6 {
        let then = Vec::from_iter((0..20).map(|n| json!({"notify": format!("{rule}.{n}")})));
        home.put_rule(
            &rule.to_string(),
            json!({"when": condition("motion", json!({"is": true})), "then": then}),
        );
    }

    home.report("moisture", "ON");
    home.report("motion", "ON");
    home.restart(0);

    let status = &home.house.channels.statuses()["phone"];
    // The queue holds 100 of the 120 messages and the alarm.
    assert_eq!((status.queued, status.dropped), (100, 21));

    home.receiver_status = 200;
    home.run_for(HOUR);
    let delivered = home.take_notifications();
    // After the pause, a channel sends 20 notifications at once, and then one every 10 s.
    assert_eq!(
        [0, 19, 20, 99].map(|index| &delivered[index]),
        ["300 Leak: moisture", "300 1.19", "310 2.0", "1100 5.19"]
    );
}

#[test]
fn a_test_that_finds_no_room_among_alarms_is_refused() {
    let mut home = Household::new();
    home.receiver_status = 429;
    // 100 smoke detectors with the same state topic (`stat_t`) raise 100 alarms, which fill the queue.
    for n in 0..100 {
        home.report(
            &format!("homeassistant/binary_sensor/{n}/config"),
            r#"{"stat_t": "all", "dev_cla": "smoke"}"#,
        );
    }
    home.report("all", "ON");

    // Ask for a test notification on the channel `phone`.
    let response = home
        .house
        .inquire(&Inquiry::Test { name: "phone".to_owned() }, home.now);
    assert_eq!(response, Err(Error::QueueFull));
}

#[test]
fn a_busy_door_leaves_a_reserve_of_the_daily_quota_for_alarms() {
    let mut home = Household::new();
    for topic in ["phone", "tablet"] {
        let channel = serde_json::from_value(json!({"ntfy": format!("https://ntfy.sh/{topic}"), "repeat": 0})).unwrap();
        home.disk.settings.put_channel(topic, channel).unwrap();
    }
    home.put_rule(
        "door",
        json!({"when": condition("motion", json!({"is": true})), "then": {"notify": "Opened"}}),
    );
    // Let `run_for` advance the time by up to a minute in each step.
    home.step_max = MINUTE;

    // The daily quota is renewed at midnight in UTC, an hour after the household's midnight.
    home.run_for(HOUR);
    for _ in 0..130 {
        ["ON", "OFF"].iter().for_each(|value| home.report("motion", value));
        home.run_for(10 * MINUTE);
    }
    home.restart(0);
    home.run_for(MINUTE);
    // The two channels share ntfy.sh's 250 messages a day, of which a fifth is reserved for alarms.
    assert_eq!(home.take_notifications().len(), 200);
    assert!(
        home.house.channels.statuses()["phone"]
            .error
            .as_ref()
            .unwrap()
            .contains("kept for alarms")
    );

    home.report("moisture", "ON");
    assert_eq!(home.take_notifications(), ["81660 Leak: moisture"; 2]);
    home.run_for(3 * HOUR);
    // The 30 remaining openings of each channel arrive as one notification when the quota is renewed.
    assert_eq!(
        Vec::from_iter(
            home.notified
                .iter()
                .map(|(ticks, notification)| (ticks / HOUR, notification.times))
        ),
        [(25, 30); 2]
    );
}

#[test]
fn the_alarms_of_rules_need_no_point_and_are_not_merged_with_others() {
    let mut home = Household::new();
    let alarm = |text: &str| {
        let cause = NotificationCause::Alert(Alert::Alarm);
        Notification::new(cause, "Home".to_owned(), text.to_owned(), 0)
    };
    let message = Notification {
        kind: NotificationCause::Message,
        ..alarm("The washer is done")
    };

    for notification in [
        message,
        alarm("The freezer is warm"),
        alarm("The pump is off"),
        alarm("The pump is off"),
    ] {
        assert!(home.house.channels.enqueue(&notification, |_, _| true));
    }
    home.run_for(MINUTE);

    let texts = Vec::from_iter(
        home.take_notifications()
            .into_iter()
            .map(|line| line.split_once(' ').unwrap().1.to_owned()),
    );
    assert_eq!(texts, ["The freezer is warm", "The pump is off", "The washer is done"]);
}
