//! Sends notifications about the alarms, low batteries and dead devices of a home.
//!
//! Each notification channel gets an alert once, and not again until its cause has ended. A point is one value of a
//! device, and its `series` has its last value and the time of its last report.

use std::collections::{BTreeMap, BTreeSet};

use super::channels::AlertKey;
use super::{DeviceState, House, LivePoint};
use crate::devices::PointHandle;
use crate::model::Now;
use crate::model::alert::is_dead;
use crate::model::channel::{Alert, Notification, NotificationCause};
use crate::model::point::Value;

/// The interval between two scans of all devices, in milliseconds. A changed value is checked at once.
const SCAN_INTERVAL: i64 = 5000;

/// The time for which a device or the broker may be away without an alert, as during a restart, in milliseconds.
const DEAD_GRACE_PERIOD: i64 = 120_000;

/// The percentage above which a battery counts as replaced. It is well above the level for an alert, because the level
/// of an old battery fluctuates.
const BATTERY_GOOD_PERCENT: f64 = 30.0;

/// The maximum number of devices that one notification names.
const NAMES_MAX: usize = 10;

/// The pseudo device id that stands for the MQTT broker.
const BROKER_DEVICE_ID: &str = "";

#[derive(Default)]
pub(super) struct AlertScanner {
    /// The time of the next scan of all devices, on the monotonic clock (`Now::ticks`).
    pub(super) scan_due: i64,
    /// The time since which each dead device has been dead, on the monotonic clock.
    dead_since: BTreeMap<String, i64>,
}

impl House {
    pub(super) fn points_of<'a>(&'a self, device: &'a DeviceState) -> impl Iterator<Item = &'a LivePoint> + Clone {
        device.points.values().filter_map(|&handle| self.point(handle))
    }

    pub(super) fn is_dead(&self, device: &DeviceState, now: Now) -> bool {
        is_dead(
            self.points_of(device)
                .map(|point| (&point.description, point.series.at, point.is_available(now))),
            now.wall,
        )
    }

    /// Checks a point's current value: sends its alarm or battery alert if that is new, or forgets the alert if it has
    /// ended.
    pub(super) fn check_alert(&mut self, handle: PointHandle, now: Now) {
        let Some(LivePoint { description, series, .. }) = self.point(handle).filter(|point| point.can_alert) else {
            return;
        };
        let device = description.device.clone();
        let point = description.point.clone();
        let value = series.value.clone();
        // The name of a vague alarm says too little, so its notification also names the point.
        let is_vague = description.has_vague_alarm();
        // An alert's key is its kind, its device and its point. The point is empty except for an alarm.
        let (alert_key, summary) = match (description.alarm_name(), &value) {
            (Some(summary), _) => ((Alert::Alarm, device.clone(), point.clone()), summary.to_owned()),
            (None, level) => {
                let level = if let Some(Value::Number(level)) = level {
                    format!(" ({level} %)")
                } else {
                    String::new()
                };
                (
                    (Alert::Battery, device.clone(), String::new()),
                    format!("Low battery{level}"),
                )
            }
        };

        if description.alert_for(value.as_ref()).is_none() {
            if self.has_alert_ended(&alert_key, now) {
                self.channels.forget_alerts(|sent| *sent == alert_key);
            }
            return;
        }

        // These are the channels that want this kind of alert and have not had this one yet.
        let channels = self.channels.mark_alert_sent(&alert_key);
        if !channels.is_empty() {
            let title = self.device_title(&device);
            let same_alarm = self
                .points_of(&self.devices[&device])
                .filter(|other| other.description.alarm_name() == Some(&summary));
            let needs_point = same_alarm.count() > 1 || is_vague;
            let subject = if needs_point {
                self.point_title(&device, &point)
            } else {
                title.clone()
            };
            let text = format!("{summary}: {subject}");

            let notification = Notification::new(NotificationCause::Alert(alert_key.0), title, text, now.wall);
            let notification = Notification {
                device: Some(device),
                point: Some(point),
                value,
                ..notification
            };
            self.channels
                .enqueue(&notification, |name, _| channels.iter().any(|channel| channel == name));
        }
    }

    /// Returns whether the cause of an alert has ended, so that the alert may be sent again.
    fn has_alert_ended(&self, (alert, device, point): &AlertKey, now: Now) -> bool {
        let Some(found) = self.devices.get(device) else {
            return device != BROKER_DEVICE_ID || self.connected;
        };

        match alert {
            Alert::Battery => {
                let batteries = self.points_of(found).filter(|point| point.description.is_battery());
                let is_good = |value: &Value| match value {
                    Value::Number(level) => *level > BATTERY_GOOD_PERCENT,
                    value => *value == Value::Bool(false),
                };
                let mut values = batteries.filter_map(|battery| battery.series.value.as_ref()).peekable();
                values.peek().is_some() && values.all(is_good)
            }
            Alert::Dead => self.connected && !self.is_dead(found, now),
            _ => !found.points.contains_key(point) || self.is_off(device, point),
        }
    }

    /// Checks all devices for alerts that have begun or ended, if the next scan is due.
    pub(super) fn scan_alerts(&mut self, now: Now) {
        if now.ticks < self.alerts.scan_due {
            return;
        }
        self.alerts.scan_due = now.ticks + SCAN_INTERVAL;

        self.update_dead_devices(now);
        if self.settings.extended.channels.is_empty() {
            return;
        }

        let mut channels = std::mem::take(&mut self.channels);
        channels.forget_alerts(|alert_key| self.has_alert_ended(alert_key, now));
        self.channels = channels;
        for index in 0..self.points.len() {
            self.check_alert(PointHandle(index), now);
        }

        // The devices behind a bridge die together, so each channel gets one notification for all newly dead devices.
        let mut newly_dead = BTreeMap::<String, Vec<String>>::new();
        for (device, since) in &self.alerts.dead_since {
            if now.ticks - since >= DEAD_GRACE_PERIOD {
                for channel in self
                    .channels
                    .mark_alert_sent(&(Alert::Dead, device.clone(), String::new()))
                {
                    newly_dead.entry(channel).or_default().push(device.clone());
                }
            }
        }

        for (channel, devices) in newly_dead {
            self.channels
                .enqueue(&self.dead_devices_notification(&devices, now), |name, _| {
                    name == channel
                });
        }
    }

    /// Updates the set of dead devices. While the broker is disconnected, only the broker counts as dead.
    fn update_dead_devices(&mut self, now: Now) {
        let dead = self
            .devices
            .iter()
            .filter(|(_, device)| self.connected && self.is_dead(device, now));
        let dead = dead
            .map(|(id, _)| id.as_str())
            .chain((!self.connected).then_some(BROKER_DEVICE_ID));
        let since = |id: &str| {
            (
                id.to_owned(),
                self.alerts.dead_since.get(id).copied().unwrap_or(now.ticks),
            )
        };
        self.alerts.dead_since = dead.map(since).collect();

        // A device that falls silent changes none of its points, so it is marked as changed for the API's event
        // streams.
        for (id, _) in self.alerts.dead_since.iter().filter(|(_, since)| **since == now.ticks) {
            self.revision += 1;
            if let Some(device) = self.devices.get_mut(id) {
                device.changed_revision = self.revision;
            }
        }
    }

    /// Builds one notification that lists the given dead devices.
    fn dead_devices_notification(&self, devices: &[String], now: Now) -> Notification {
        let title = |id: &String| {
            if id == BROKER_DEVICE_ID {
                "The MQTT broker".to_owned()
            } else {
                self.device_title(id)
            }
        };
        let names = Vec::from_iter(devices.iter().map(title).collect::<BTreeSet<_>>());

        let title = if let [name] = &names[..] {
            name.clone()
        } else {
            format!("{} devices", names.len())
        };
        let listed = Vec::from_iter(names.iter().take(NAMES_MAX).map(|name| format!("{name:.80}"))).join(", ");
        let text = format!(
            "Not responding: {listed}{}",
            if names.len() > NAMES_MAX { ", and others" } else { "" }
        );

        let device = devices
            .first()
            .filter(|id| names.len() == 1 && *id != BROKER_DEVICE_ID)
            .cloned();
        Notification {
            device,
            ..Notification::new(NotificationCause::Alert(Alert::Dead), title, text, now.wall)
        }
    }
}
