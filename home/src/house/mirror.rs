//! Finds the changes of a home's points (the values of its devices) that the module, the process in the household, has
//! not yet sent to its provider, the service that gives access from outside.

use std::collections::BTreeMap;

use super::House;
use crate::model::Now;
use crate::model::point::Description;
use crate::uplink::sender::Item;

/// The state of the home as it was last reported to the provider.
#[derive(Default)]
pub(crate) struct Mirror {
    /// The house's change counter at the last report.
    revision: u64,
    /// The reported descriptions, by device id and point id.
    descriptions: BTreeMap<String, BTreeMap<String, Description>>,
}

impl House {
    /// Returns the items that the provider lacks according to `mirror`, and records them in `mirror` as reported.
    pub(crate) fn differences(&self, mirror: &mut Mirror, now: Now) -> Vec<Item> {
        let since = std::mem::replace(&mut mirror.revision, self.revision);
        let mut items = Vec::new();
        if since == self.revision {
            return items;
        }

        for (id, points) in mirror
            .descriptions
            .extract_if(.., |id, _| !self.devices.contains_key(id))
        {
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
                let description = Description {
                    device_name: device.name.clone(),
                    ..point.description.clone()
                };
                let point_id = description.point.clone();
                if known.get(&point_id) != Some(&description) {
                    known.insert(point_id.clone(), description.clone());
                    items.push(Item::Described(Box::new(description)));
                }
                if point.changed > since {
                    let value = point.series.value.clone();
                    let at = point.series.at;
                    items.push(Item::Value((id.clone(), point_id, value, at, point.is_available(now))));
                }
            }
        }
        items
    }
}
