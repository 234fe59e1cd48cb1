//! The changes of points that a provider has not been told about.

use std::collections::BTreeMap;

use super::House;
use crate::model::Now;
use crate::model::point::Description;
use crate::uplink::sender::Item;

/// The state of the house that has been reported.
#[derive(Default)]
pub(crate) struct Mirror {
    revision: u64,
    /// By device and point.
    descriptions: BTreeMap<String, BTreeMap<String, Description>>,
}

impl House {
    /// Returns the differences from a mirror, and brings it up to date.
    pub(crate) fn differences(&self, mirror: &mut Mirror, now: Now) -> Vec<Item> {
        let since = std::mem::replace(&mut mirror.revision, self.revision);
        let mut items = Vec::new();
        if since == self.revision {
            return items;
        }
        for (id, points) in mirror.descriptions.extract_if(.., |id, _| !self.devices.contains_key(id)) {
            items.extend(points.into_keys().map(|point| Item::Removed(id.clone(), point)));
        }
        for (id, device) in &self.devices {
            let points = || device.points.values().filter_map(|&handle| self.point(handle));
            if device.changed <= since && points().all(|point| point.changed <= since) {
                continue;
            }
            let known = mirror.descriptions.entry(id.clone()).or_default();
            let removed = known.extract_if(.., |point, _| !device.points.contains_key(point));
            items.extend(removed.map(|(point, _)| Item::Removed(id.clone(), point)));
            for point in points() {
                let description = Description { device_name: device.name.clone(), ..point.description.clone() };
                let point_id = description.point.clone();
                if known.get(&point_id) != Some(&description) {
                    known.insert(point_id.clone(), description.clone());
                    items.push(Item::Described(Box::new(description)));
                }
                if point.changed > since {
                    let (value, at) = (point.series.value.clone(), point.series.at);
                    items.push(Item::Value((id.clone(), point_id, value, at, point.is_available(now))));
                }
            }
        }
        items
    }
}
