//! Sends notifications about the alarms, low batteries and dead devices of a home.
//!
//! Each notification channel gets an alert once, and not again until its cause has ended.

use std::collections::{BTreeMap, BTreeSet};

use super::channels::AlertKey;
use super::{DeviceState, House, LivePoint};
use crate::devices::PointHandle;
use crate::model::Now;
use crate::model::alert::{AlarmClass, PointLiveness, is_dead, is_overdue};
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
        is_dead(self.liveness_of(device, now), &self.settings, now.wall)
            || self.points_of(device).any(|point| point.has_missed_its_beat(now))
    }

    fn liveness_of<'a>(&'a self, device: &'a DeviceState, now: Now) -> impl Iterator<Item = PointLiveness<'a>> + Clone {
        self.points_of(device)
            .map(move |point| (&point.description, point.series.at, point.is_available(now)))
    }

    /// Checks a point's current value: sends its alarm or battery alert if that is new, or ends the alert if its cause
    /// has ended.
    pub(super) fn check_alert(&mut self, handle: PointHandle, now: Now) {
        let Some(LivePoint { description, series, .. }) = self.point(handle).filter(|point| point.can_alert) else {
            return;
        };
        let alarm = description.alarm(&self.settings);
        if alarm.is_none() && !description.is_battery() {
            return;
        }

        let is_raised = description.alert_for(series.value.as_ref(), &self.settings).is_some();
        let device = description.device.clone();
        let point = description.point.clone();
        let alert_key = match alarm {
            Some(_) => (Alert::Alarm, device.clone(), point.clone()),
            None => (Alert::Battery, device.clone(), String::new()),
        };

        if !is_raised {
            if self.has_alert_ended(&alert_key, now) {
                self.end_alert(&alert_key, now);
            }
            return;
        }

        if alarm.is_some() {
            self.alarms.begin(&device, &point, now.wall);
        }

        // These are the channels that want this kind of alert and have not had this one yet.
        let channels = self.channels.mark_alert_sent(&alert_key);
        if !channels.is_empty()
            && let Some(notification) = self.point_notification(&device, &point, now)
        {
            self.channels
                .enqueue(&notification, |name, _| channels.iter().any(|channel| channel == name));
        }
    }

    /// Builds the notification about a point's alarm or, if it is no alarm, about its low battery.
    pub(super) fn point_notification(&self, device: &str, point: &str, now: Now) -> Option<Notification> {
        let (_, LivePoint { description, series, .. }) = self.find_point(device, point).ok()?;
        let title = self.device_title(device);

        let (alert, text) = match (description.alarm(&self.settings), &series.value) {
            (Some(alarm), _) => {
                let alike = self
                    .points_of(&self.devices[device])
                    .filter(|other| other.description.alarm(&self.settings) == Some(alarm));
                // The word "problem" says too little, so such a notification also names the point.
                let subject = if alike.count() > 1 || alarm == AlarmClass::Problem {
                    self.point_title(device, point)
                } else {
                    title.clone()
                };
                (Alert::Alarm, format!("{}: {subject}", alarm.summary()))
            }
            (None, Some(Value::Number(level))) => (Alert::Battery, format!("Low battery ({level} %): {title}")),
            (None, _) => (Alert::Battery, format!("Low battery: {title}")),
        };

        Some(Notification {
            device: Some(device.to_owned()),
            point: Some(point.to_owned()),
            value: series.value.clone(),
            ..Notification::new(NotificationCause::Alert(alert), title, text, now.wall)
        })
    }

    /// Forgets an alert whose cause has ended, so that it can be sent again.
    fn end_alert(&mut self, alert_key: &AlertKey, now: Now) {
        let told_channels = self.channels.forget_alert(alert_key);

        if let (Alert::Alarm, device, point) = alert_key {
            self.end_alarm(device, point, &told_channels, now);
        }
    }

    /// Ends the alerts whose causes are gone, and sends those of points that have not been sent yet.
    pub(super) fn check_all_alerts(&mut self, now: Now) {
        let mut alert_keys = self.channels.told_alerts();
        alert_keys.extend(self.alarms.alert_keys());
        for alert_key in &alert_keys {
            if self.has_alert_ended(alert_key, now) {
                self.end_alert(alert_key, now);
            }
        }

        for index in 0..self.points.len() {
            self.check_alert(PointHandle(index), now);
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
            _ => !self.is_alarm(device, point) || self.is_off(device, point),
        }
    }

    /// Checks all devices for alerts that have begun or ended, if the next scan is due.
    pub(super) fn scan_alerts(&mut self, now: Now) {
        if now.ticks < self.alerts.scan_due {
            return;
        }
        self.alerts.scan_due = now.ticks + SCAN_INTERVAL;

        self.update_dead_devices(now);
        self.check_all_alerts(now);
        self.send_reminders(now);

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

    /// Names a dead device. If only one of its points has fallen silent while the others go on reporting, as when a
    /// probe is unplugged, it names that point.
    fn dead_device_title(&self, id: &str, now: Now) -> String {
        let Some(device) = self.devices.get(id) else {
            return id.to_owned();
        };
        let points = self.liveness_of(device, now);
        let last_report = points.clone().filter_map(|(_, at, _)| at).max();
        let overdue = Vec::from_iter(points.filter(|&point| is_overdue(point, &self.settings, now.wall)));

        match overdue[..] {
            [(point, at, _)] if at < last_report => self.point_title(id, &point.point),
            _ => self.device_title(id),
        }
    }

    /// Builds one notification that lists the given dead devices.
    fn dead_devices_notification(&self, devices: &[String], now: Now) -> Notification {
        let title = |id: &String| {
            if id == BROKER_DEVICE_ID {
                "The MQTT broker".to_owned()
            } else {
                self.dead_device_title(id, now)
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
