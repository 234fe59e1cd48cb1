//! Follows each alarm from its start to its end: reminds the notification channels of it until somebody acknowledges
//! it, and sends the all-clear.
//!
//! All times here are Unix milliseconds, because they outlast a restart.

use std::collections::BTreeMap;
use std::mem;

use serde::{Deserialize, Serialize};

use super::channels::AlertKey;
use super::{House, UnsavedChanges};
use crate::model::channel::{Alert, Notification, NotificationCause};
use crate::model::logbook::{AlarmStep, LogEntry, LoggedAlarm};
use crate::model::point::Value;
use crate::model::status::{Acknowledgement, AlarmStatus};
use crate::model::{Error, Now};

/// The name under which the alarms are saved in the database. It ends with the version of their format.
const STATE_NAME: &str = "alarms/1";

/// The alarms that have begun and not yet ended.
#[derive(Default)]
pub(super) struct ActiveAlarms {
    /// The alarms, by device id and point id.
    by_point: BTreeMap<(String, String), ActiveAlarm>,
    /// The steps since the last save, for the logbook.
    unsaved_steps: Vec<LoggedAlarm>,
    is_dirty: bool,
}

#[derive(Serialize, Deserialize)]
struct ActiveAlarm {
    since: i64,
    acknowledged: Option<Acknowledgement>,
    /// The reminders of each channel that repeats alarms, by the channel's name.
    reminders: BTreeMap<String, Reminders>,
}

/// The reminders of one alarm that one channel has had.
#[derive(Serialize, Deserialize)]
struct Reminders {
    count: u32,
    /// The time from which the pause before the next reminder counts.
    paused_at: i64,
}

impl ActiveAlarms {
    pub(super) fn load(states: &BTreeMap<String, String>) -> Self {
        let saved = states.get(STATE_NAME).and_then(|json| serde_json::from_str(json).ok());
        let alarms: Vec<((String, String), ActiveAlarm)> = saved.unwrap_or_default();
        Self {
            by_point: alarms.into_iter().collect(),
            ..Self::default()
        }
    }

    pub(super) fn has_unsaved(&self) -> bool {
        self.is_dirty
    }

    pub(super) fn save(&mut self, unsaved: &mut UnsavedChanges) {
        if mem::take(&mut self.is_dirty) {
            unsaved.set_state(STATE_NAME.to_owned(), &Vec::from_iter(&self.by_point));
        }
        for step in self.unsaved_steps.drain(..) {
            unsaved.add_log_entry(LogEntry::Alarm(step));
        }
    }

    /// Notes that an alarm has changed, and must be saved. `by` names the key that has caused the step, if one has.
    fn record_step(&mut self, (device, point): (String, String), state: AlarmStep, by: Option<String>, at: i64) {
        self.is_dirty = true;
        self.unsaved_steps.push(LoggedAlarm { at, device, point, state, by });
    }

    /// Records that a point's alarm is on, unless that is known already.
    pub(super) fn begin(&mut self, device: &str, point: &str, now: i64) {
        let ids = (device.to_owned(), point.to_owned());
        if !self.by_point.contains_key(&ids) {
            let alarm = ActiveAlarm {
                since: now,
                acknowledged: None,
                reminders: BTreeMap::new(),
            };
            self.by_point.insert(ids.clone(), alarm);
            self.record_step(ids, AlarmStep::Began, None, now);
        }
    }

    pub(super) fn alert_keys(&self) -> impl Iterator<Item = AlertKey> {
        self.by_point
            .keys()
            .map(|(device, point)| (Alert::Alarm, device.clone(), point.clone()))
    }
}

impl House {
    /// Returns whether a point exists, and its value `true` would be an alarm.
    pub(super) fn is_alarm(&self, device: &str, point: &str) -> bool {
        self.find_point(device, point)
            .is_ok_and(|(_, found)| found.description.alarm(&self.settings).is_some())
    }

    /// Returns whether a point's last value is `true`. While the value is unknown, an alarm is neither on nor over.
    fn is_on(&self, device: &str, point: &str) -> bool {
        self.find_point(device, point)
            .is_ok_and(|(_, found)| found.series.value == Some(Value::Bool(true)))
    }

    /// Forgets an alarm, and sends the all-clear to those of `told_channels` that want one.
    pub(super) fn end_alarm(&mut self, device: &str, point: &str, told_channels: &[String], now: Now) {
        let ids = (device.to_owned(), point.to_owned());
        if self.alarms.by_point.remove(&ids).is_some() {
            self.alarms.record_step(ids, AlarmStep::Ended, None, now.wall);
            self.channels.withdraw_reminders(device, point);
        }

        // An alarm also ends when its point is removed or ceases to be an alarm, but that does not show that all is
        // well.
        if told_channels.is_empty() || !self.is_alarm(device, point) {
            return;
        }
        let Some(alarm) = self.point_notification(device, point, now) else {
            return;
        };

        let all_clear = Notification {
            kind: NotificationCause::Clear,
            text: format!("All clear. This alarm has ended: {}", alarm.text),
            ..alarm
        };
        let channels = &self.settings.channels;
        self.channels.enqueue(&all_clear, |name, _| {
            let wants_all_clear = channels.get(name).is_some_and(|channel| channel.all_clear);
            wants_all_clear && told_channels.iter().any(|told| told == name)
        });
    }

    /// Queues the reminders that are due.
    pub(super) fn send_reminders(&mut self, now: Now) {
        let mut alarms = mem::take(&mut self.alarms);

        for ((device, point), alarm) in &mut alarms.by_point {
            if alarm.acknowledged.is_some() || !self.is_on(device, point) {
                continue;
            }

            for channel in self.channels.repeating_channels() {
                let reminders = alarm.reminders.entry(channel.clone()).or_insert_with(|| {
                    alarms.is_dirty = true;
                    Reminders { count: 0, paused_at: now.wall }
                });
                alarms.is_dirty |= self.remind_if_due(&channel, (device, point), reminders, now);
            }
        }

        self.alarms = alarms;
    }

    /// Reminds one channel of one alarm if its pause is over. Returns whether it did.
    fn remind_if_due(
        &mut self,
        channel: &str,
        (device, point): (&str, &str),
        reminders: &mut Reminders,
        now: Now,
    ) -> bool {
        // The pause counts from the delivery, so reminders do not pile up behind a server that is unreachable. It also
        // starts anew if the clock has stepped back.
        if self.channels.has_waiting_alarm(channel, device, point) || now.wall < reminders.paused_at {
            reminders.paused_at = now.wall;
        }

        let pause = self.channels.reminder_pause(channel, reminders.count);
        if pause.is_none_or(|pause| now.wall - reminders.paused_at < pause) {
            return false;
        }
        let Some(alarm) = self.point_notification(device, point, now) else {
            return false;
        };

        reminders.count = reminders.count.saturating_add(1);
        reminders.paused_at = now.wall;
        let reminder = Notification {
            text: format!("Not yet acknowledged: {}", alarm.text),
            reminder: Some(reminders.count),
            ..alarm
        };
        self.channels.enqueue(&reminder, |name, _| name == channel);
        true
    }

    /// Returns the alarms that are on.
    pub(super) fn alarm_statuses(&mut self, now: Now) -> Vec<AlarmStatus> {
        // A replayed value or a change of the settings would otherwise show only after the next scan.
        self.check_all_alerts(now);

        let has_repeating_channel = !self.channels.repeating_channels().is_empty();
        let alarms = self.alarms.by_point.iter();
        alarms
            .filter(|((device, point), _)| self.is_on(device, point))
            .map(|((device, point), alarm)| AlarmStatus {
                device: device.clone(),
                point: point.clone(),
                since: alarm.since,
                repeats: has_repeating_channel && alarm.acknowledged.is_none(),
                acknowledged: alarm.acknowledged.clone(),
            })
            .collect()
    }

    /// Ends the reminders of an alarm, until it has ended and begins again. The first acknowledgement stays on record.
    pub(super) fn acknowledge_alarm(
        &mut self,
        device: &str,
        point: &str,
        by: &str,
        now: Now,
    ) -> Result<AlarmStatus, Error> {
        self.find_point(device, point)?;
        self.check_all_alerts(now);

        let ids = (device.to_owned(), point.to_owned());
        let alarm = self.alarms.by_point.get_mut(&ids).ok_or(Error::NoAlarm)?;
        let is_first = alarm.acknowledged.is_none();
        alarm
            .acknowledged
            .get_or_insert_with(|| Acknowledgement { by: by.to_owned(), at: now.wall });
        let status = AlarmStatus {
            device: device.to_owned(),
            point: point.to_owned(),
            since: alarm.since,
            repeats: false,
            acknowledged: alarm.acknowledged.clone(),
        };

        if is_first {
            self.alarms
                .record_step(ids, AlarmStep::Acknowledged, Some(by.to_owned()), now.wall);
            self.channels.withdraw_reminders(device, point);
        }
        Ok(status)
    }
}
