//! The provider's catalogue of a home: the descriptions of its points, as its module has reported them.
//!
//! A module sends changes in numbered live messages, and a `LiveMarker` detects repeats and gaps among them. This file
//! does no IO.

use std::collections::{BTreeMap, HashMap};

use hearsay_home_core::model;
use hearsay_home_core::model::point::{Description, PointSample};
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::{Key, Settings};
use hearsay_home_core::model::view::DeviceView;
use hearsay_home_core::model::{check_text, no_device, no_point};
use serde::{Deserialize, Serialize};

use crate::uplink::LiveMessage;

/// Identifies the last live message that has been applied to a copy of a home's state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LiveMarker {
    /// An id that differs at each start of the module.
    pub(super) boot_id: String,
    /// The message's sequence number since that start.
    pub(super) sequence: i64,
}

/// The position of a message relative to a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MessagePosition {
    /// The message has been applied already.
    Past,
    /// The message can be applied next.
    Next,
    /// Messages are missing in between, so the module must send everything again.
    Gap,
}

impl LiveMarker {
    pub(super) fn from_live(live: &LiveMessage) -> Self {
        Self { boot_id: live.boot.clone(), sequence: live.n }
    }

    /// Returns the position of `live`, whose number is `live.n`. `previous` is the number of the message that must have
    /// been applied before it. A full message has the whole state, so it needs no predecessor.
    pub(super) fn position_of(&self, live: &LiveMessage, previous: i64) -> MessagePosition {
        let is_same_boot = self.boot_id == live.boot;
        if is_same_boot && self.sequence >= live.n {
            MessagePosition::Past
        } else if live.full || (is_same_boot && self.sequence == previous) {
            MessagePosition::Next
        } else {
            MessagePosition::Gap
        }
    }
}

/// Descriptions by device and point.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Catalog(BTreeMap<String, BTreeMap<String, Description>>);

impl Catalog {
    /// Applies the removed and described points of a live message. A full message replaces the whole catalogue.
    pub(super) fn apply(&mut self, live: LiveMessage) {
        if live.full {
            self.0.clear();
        }

        for (device, point) in &live.removed {
            self.0.get_mut(device).and_then(|points| points.remove(point));
        }
        self.0.retain(|_, points| !points.is_empty());

        for description in live.points {
            self.0
                .entry(description.device.clone())
                .or_default()
                .insert(description.point.clone(), description);
        }
    }

    /// Returns the devices that the holder of the API key `key` may see, with the latest values in `samples`. A point
    /// without a sample is unavailable.
    pub(super) fn devices(&self, samples: &[PointSample], settings: &Settings, key: &Key, now: i64) -> Vec<DeviceView> {
        let samples: HashMap<_, _> = samples
            .iter()
            .map(|sample| ((&sample.device, &sample.point), sample))
            .collect();

        let suggested_rooms = self
            .0
            .iter()
            .filter_map(|(id, points)| Some((id, points.values().find_map(|it| it.device_room.as_ref())?)));
        let suggested_rooms = BTreeMap::from_iter(suggested_rooms);

        let device = |(id, points): (&String, &BTreeMap<String, Description>)| {
            let states = points.values().map(|it| match samples.get(&(&it.device, &it.point)) {
                Some(sample) => (it, sample.value.as_ref(), sample.at, sample.is_available),
                None => (it, None, None, false),
            });
            let device = DeviceView::new(id, points.values().find_map(|it| it.device_name.as_ref()), settings);
            let device = device.with_points(&Vec::from_iter(states), settings, now);
            let room = settings.room_of(id, suggested_rooms.get(id).copied(), suggested_rooms.values().copied());
            // Without any samples the cache is empty, which is no evidence that a device is dead.
            key.limit_view(DeviceView {
                room,
                dead: device.dead && !samples.is_empty(),
                ..device
            })
        };

        self.0.iter().filter(|(id, _)| key.can_see(id)).map(device).collect()
    }
}

impl PointDescriptions for Catalog {
    fn description(&self, device: &str, point: &str) -> Result<&Description, model::Error> {
        check_text("device", device)?;
        check_text("point", point)?;
        self.0
            .get(device)
            .ok_or_else(|| no_device(device))?
            .get(point)
            .ok_or_else(|| no_point(point))
    }
}
