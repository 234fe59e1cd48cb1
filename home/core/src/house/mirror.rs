//! Finds the changes of a home's points that have not yet been sent to the provider.

use std::collections::BTreeMap;

use super::House;
use crate::model::Now;
use crate::model::point::{Description, PointSample};

/// The state of the home as it was last reported to the provider.
#[derive(Default)]
pub struct ProviderMirror {
    /// The house's change counter at the last report.
    revision: u64,
    /// The reported descriptions, by device id and point id.
    descriptions: BTreeMap<String, BTreeMap<String, Description>>,
}

/// One change of a point that the provider lacks.
pub enum PointDifference {
    /// The device and the id of a point that was removed.
    Removed(String, String),
    Described(Box<Description>),
    Value(PointSample),
}

impl House {
    /// Returns the changes that the provider lacks according to `mirror`, and records them in `mirror` as reported.
    pub fn take_differences(&self, mirror: &mut ProviderMirror, now: Now) -> Vec<PointDifference> {
        let reported_revision = std::mem::replace(&mut mirror.revision, self.revision);
        let mut differences = Vec::new();
        if reported_revision == self.revision {
            return differences;
        }

        for (id, points) in mirror
            .descriptions
            .extract_if(.., |id, _| !self.devices.contains_key(id))
        {
            differences.extend(
                points
                    .into_keys()
                    .map(|point| PointDifference::Removed(id.clone(), point)),
            );
        }

        for (id, device) in &self.devices {
            let points = || device.points.values().filter_map(|&handle| self.point(handle));
            if device.changed_revision <= reported_revision
                && points().all(|point| point.changed_revision <= reported_revision)
            {
                continue;
            }

            let known = mirror.descriptions.entry(id.clone()).or_default();
            let removed = known.extract_if(.., |point, _| !device.points.contains_key(point));
            differences.extend(removed.map(|(point, _)| PointDifference::Removed(id.clone(), point)));

            for point in points() {
                let description = Description {
                    device_name: device.name.clone(),
                    device_room: device.suggested_room.clone(),
                    ..point.description.clone()
                };
                let point_id = description.point.clone();
                if known.get(&point_id) != Some(&description) {
                    known.insert(point_id.clone(), description.clone());
                    differences.push(PointDifference::Described(Box::new(description)));
                }
                if point.changed_revision > reported_revision {
                    differences.push(PointDifference::Value(PointSample {
                        device: id.clone(),
                        point: point_id,
                        value: point.series.value.clone(),
                        at: point.series.at,
                        is_available: point.is_available(now),
                    }));
                }
            }
        }
        differences
    }
}
