//! Detects a sensor that has vanished from the periodic reports in which its device lists all its sensors, as a Tasmota
//! does. The sensor's points then become unavailable.
//!
//! A Tasmota whose only sensor fails may send no report at all, which this cannot notice.

use serde_json::Value as Json;

use super::delivery::RegisteredPoint;
use super::limits::FuelMeter;
use super::reading::{DeviceMessage, Extractor, JsonObject, PathStep};
use super::spec::PointSpec;
use super::topics::Listener;
use super::{DeviceChange, PointHandle};

/// The number of successive reports without a sensor after which it is unavailable. It is above 1 because a sensor's
/// bus may miss a single reading.
pub(super) const MISSED_REPORTS_MAX: u8 = 3;

/// Describes which values a device's report contains for one of the points that the device has declared.
struct PointMention {
    point: PointHandle,
    /// True if the report has any value of the point's sensor.
    has_sensor: bool,
    /// True if the report has the value of this very point.
    has_value: bool,
}

/// Counts a missed report for each listed point that a fresh message lacks, provided that the message is a report of
/// all sensors.
pub(super) fn count_missed_reports(
    points: &mut [Option<RegisteredPoint>],
    listeners: &[Listener],
    message: &DeviceMessage<'_>,
    meter: &mut FuelMeter,
    changes: &mut Vec<DeviceChange>,
) {
    let mut mentions = Vec::new();
    for &(handle, slot) in listeners {
        let spec = points[handle.0].as_ref().map(|point| &point.active.spec);
        // A point may listen with several inputs, and must be counted only once.
        let is_first_input = slot == 0;
        if let Some(spec) = spec.filter(|spec| spec.is_in_periodic_report && is_first_input) {
            mentions.extend(find_mention(handle, spec, message, meter));
        }
    }

    let lacks_any = mentions.iter().any(|mention| !mention.has_value);
    if !lacks_any {
        return;
    }

    let report = message.json(meter).and_then(Json::as_object);
    if !report.is_some_and(|report| is_full_report(report, &mentions)) {
        return;
    }

    for mention in mentions.iter().filter(|mention| !mention.has_value) {
        let Some(point) = &mut points[mention.point.0] else {
            continue;
        };
        let was_available = point.is_available();

        point.memory.missed_reports = point.memory.missed_reports.saturating_add(1);
        if was_available && !point.is_available() {
            changes.push(DeviceChange::Available(mention.point, false));
        }

        // The count does not survive a restart, but an unknown value does. Reporting it keeps rules from acting on the
        // old value.
        if point.memory.missed_reports == MISSED_REPORTS_MAX {
            changes.push(DeviceChange::Report { point: mention.point, value: None, fresh: false });
        }
    }
}

/// Looks for a point and its sensor in a message. Returns `None` if the point's first input is not a path into JSON, or
/// the message is not JSON.
fn find_mention(
    point: PointHandle,
    spec: &PointSpec,
    message: &DeviceMessage<'_>,
    meter: &mut FuelMeter,
) -> Option<PointMention> {
    let first_input = spec.inputs.first()?;
    let Extractor::Path(path) = &first_input.extract else {
        return None;
    };
    let PathStep::Key(sensor) = path.first()? else {
        return None;
    };

    let has_sensor = message.json(meter)?.get(&**sensor).is_some_and(has_measurement);
    let mut inputs = spec.inputs.iter().filter(|input| input.topic == first_input.topic);
    let has_value = inputs.any(|input| input.extract.apply(message, meter).is_ok());
    Some(PointMention { point, has_sensor, has_value })
}

/// Returns whether a message is the report of all sensors. Its topic also carries other messages: a single value that a
/// smart meter sends immediately, and messages of a Zigbee bridge or a card reader, which have no measurement at their
/// top level.
fn is_full_report(report: &JsonObject, mentions: &[PointMention]) -> bool {
    let expected = mentions.iter().filter(|mention| mention.has_sensor).count();
    let found = mentions.iter().filter(|mention| mention.has_value).count();
    if expected > 0 {
        // A full report has more than half of the values of the sensors that it mentions.
        return 2 * found > expected;
    }

    report.values().filter(|value| value.is_object()).all(has_measurement)
}

/// Returns whether a sensor's part of a report is a number or a list, or directly contains one.
fn has_measurement(sensor: &Json) -> bool {
    let is_measurement = |value: &Json| value.is_number() || value.is_array();
    is_measurement(sensor)
        || sensor
            .as_object()
            .is_some_and(|values| values.values().any(is_measurement))
}
