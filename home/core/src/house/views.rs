//! Builds the views of a home that the API returns, limited to the devices that the caller's key may see. It also names
//! devices and their points in messages for people.

use std::collections::BTreeSet;

use serde_json::json;

use super::{DeviceState, House};
use crate::model::channel::{Notification, NotificationCause};
use crate::model::naming::PointNames;
use crate::model::settings::{Key, Role};
use crate::model::status::Inquiry;
use crate::model::view::{self, DeviceList, SkippedMessage};
use crate::model::{Error, Now, no_device};

/// The position of one of the API's event streams: the last revision and the devices that it has shown.
#[derive(Debug, Default)]
pub struct StreamCursor {
    revision: u64,
    devices: BTreeSet<String>,
}

impl House {
    /// Returns a number that grows with each change that the event streams show.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn point_count(&self) -> usize {
        self.devices.values().map(|device| device.points.len()).sum()
    }

    pub fn list_devices(&self, key: &Key, now: Now) -> DeviceList {
        let visible = self.devices.iter().filter(|(id, _)| key.can_see(id));
        DeviceList {
            now: now.wall,
            connected: self.connected,
            devices: visible
                .map(|(id, device)| key.limit_view(self.device_view(id, device, now)))
                .collect(),
            skipped: if key.role > Role::Guest {
                self.skipped_messages()
            } else {
                Vec::new()
            },
        }
    }

    pub fn device(&self, id: &str, key: &Key, now: Now) -> Result<view::DeviceView, Error> {
        let device = self.devices.get(id).filter(|_| key.can_see(id));
        device
            .map(|device| key.limit_view(self.device_view(id, device, now)))
            .ok_or_else(|| no_device(id))
    }

    /// Returns the devices that have changed or been removed since the cursor's position, and advances the cursor. A
    /// removed device is returned without points.
    pub fn changed_devices(&self, cursor: &mut StreamCursor, key: &Key, now: Now) -> Vec<view::DeviceView> {
        let shown_revision = std::mem::replace(&mut cursor.revision, self.revision);
        let mut changes = Vec::new();

        if self.last_removal_revision > shown_revision {
            let removed = cursor.devices.extract_if(.., |id| !self.devices.contains_key(id));
            changes.extend(removed.map(|id| self.device_view(&id, &DeviceState::default(), now)));
        }

        for (id, device) in self.devices.iter().filter(|(id, _)| key.can_see(id)) {
            let mut points = device.points.values().filter_map(|&handle| self.point(handle));
            if device.changed_revision > shown_revision || points.any(|point| point.changed_revision > shown_revision) {
                cursor.devices.insert(id.clone());
                changes.push(key.limit_view(self.device_view(id, device, now)));
            }
        }
        changes
    }

    fn device_view(&self, id: &str, device: &DeviceState, now: Now) -> view::DeviceView {
        let states = self.points_of(device).map(|point| {
            (
                &point.description,
                point.series.value.as_ref(),
                point.series.at,
                point.is_available(now),
            )
        });
        let view = view::DeviceView {
            room: self.device_room(id),
            ..view::DeviceView::new(id, device.name.as_ref(), &self.settings)
        };
        view.with_points(&Vec::from_iter(states), &self.settings, now.wall)
    }

    /// Returns the room of a device: the owner's choice, or else the one that the device suggests.
    pub fn device_room(&self, id: &str) -> Option<String> {
        let suggested = self.devices.get(id).and_then(|device| device.suggested_room.as_ref());
        let all_suggested = self
            .devices
            .values()
            .filter_map(|device| device.suggested_room.as_ref());
        self.settings.room_of(id, suggested, all_suggested)
    }

    /// Returns the topics whose messages were ignored, each with the reason.
    fn skipped_messages(&self) -> Vec<SkippedMessage> {
        self.translator
            .skipped()
            .into_iter()
            .map(|(topic, reason)| SkippedMessage { topic, reason })
            .chain(self.virtual_points.problems())
            .collect()
    }

    /// Answers a request about the status of rules, notifications or skipped messages. Some kinds of request also act:
    /// they resume a rule, queue a test notification or acknowledge an alarm.
    pub fn inquire(&mut self, inquiry: &Inquiry, now: Now) -> Result<serde_json::Value, Error> {
        // Expire the commands and run the rules that are due, so that the status is current.
        self.advance(now);

        Ok(match inquiry {
            Inquiry::Skipped => json!(self.skipped_messages()),
            Inquiry::Rules => json!(self.rule_statuses(now)),
            Inquiry::Rule { name } => json!(self.rule_status(name, now)?),
            Inquiry::Resume { name } => json!(self.resume_rule(name, now)?),
            Inquiry::Channels => json!(self.channels.statuses()),
            Inquiry::Test { name } => {
                let text = format!("This is a test of the channel {name}.");
                let test = Notification::new(NotificationCause::Test, "Hearsay Home".to_owned(), text, now.wall);
                let is_queued = self.channels.enqueue(&test, |other, _| other == name);

                let status = self.channels.statuses().remove(name.as_str()).ok_or(Error::NoChannel)?;
                if !is_queued {
                    return Err(Error::QueueFull);
                }
                json!(status)
            }
            Inquiry::Alarms => json!(self.alarm_statuses(now)),
            Inquiry::Acknowledge { device, point, by } => json!(self.acknowledge_alarm(device, point, by, now)?),
            Inquiry::Heartbeat => json!(self.heartbeat.status()),
            Inquiry::Guards => json!(self.guard_statuses(now)),
            Inquiry::Lift { name, duration } => json!(self.lift_guard(name, *duration, now)?),
            Inquiry::Safety => json!(self.safety_findings(now)),
            // The logbook is in the database, so the driver answers for it.
            Inquiry::Log { .. } | Inquiry::Unknown => return Err(Error::UnknownInquiry),
        })
    }

    /// Returns the name of a device for messages to people, with its room if it has one.
    pub(super) fn device_title(&self, id: &str) -> String {
        let reported_name = self.devices.get(id).and_then(|device| {
            let group = self
                .points_of(device)
                .find_map(|point| point.description.group.as_ref());
            group.map(|group| &group.name).or(device.name.as_ref())
        });
        let name = view::DeviceView::new(id, reported_name, &self.settings).name;
        self.device_room(id)
            .map(|room| format!("{name} ({room})"))
            .unwrap_or(name)
    }

    /// Returns "POINT of DEVICE" for messages to people, or only the device's title if the device has no other point.
    pub(super) fn point_title(&self, device: &str, point: &str) -> String {
        let title = self.device_title(device);
        let Ok((_, found)) = self.find_point(device, point) else {
            return format!("{point} of {title}");
        };
        let custom_name = self
            .settings
            .point(device, point)
            .and_then(|overrides| overrides.name.as_ref());
        let is_alone =
            self.devices[device].points.len() == 1 && found.description.group.is_none() && custom_name.is_none();
        if is_alone {
            title
        } else {
            let names = PointNames::new(self.points_of(&self.devices[device]).map(|other| &other.description));
            let name = custom_name
                .cloned()
                .unwrap_or_else(|| names.name_of(&found.description));
            format!("{name} of {title}")
        }
    }
}
