//! Gives a longest silence to the sensors that something depends on, if they report regularly.
//!
//! Many sensors report only changes, and may rightly be silent for days. A sensor therefore counts as regular only
//! after several reports at one interval, among them a repeat of an unchanged value.

use std::collections::{BTreeMap, BTreeSet};

use super::{House, UnsavedChanges};
use crate::devices::PointHandle;
use crate::model::Now;
use crate::model::point::{PointKind, Value};

/// The prefix of the names under which the intervals are saved in the database.
const STATE_PREFIX: &str = "cadence/";

/// The number of consecutive gaps of one length after which a sensor counts as regular.
const STEADY_GAPS_MIN: u32 = 6;

/// The gap below which two reports are one, in milliseconds. Bridges often repeat a message.
const BURST_GAP: i64 = 500;

/// The number of a sensor's intervals after which it is lost.
const INTERVALS_UNTIL_LOST: i64 = 3;

/// The shortest silence that is inferred, in milliseconds. A device needs that long to rejoin its network.
const SILENCE_MIN: i64 = 60_000;

/// The rhythm of one sensor's reports. Times are on the monotonic clock.
pub(super) struct Cadence {
    /// The time from which a silence counts: that of the last report, or else of the start of the watching.
    heard_at: i64,
    has_reported: bool,
    /// The first gap of the present run of similar gaps.
    gap: i64,
    steady_gaps: u32,
    /// True if a report of that run has repeated the value.
    has_repeated: bool,
    /// The milliseconds between two reports, once the sensor has shown that it is regular.
    interval: Option<i64>,
}

/// The saved intervals of the regular sensors, by the names of their states.
#[derive(Default)]
pub(super) struct KnownIntervals(BTreeMap<String, i64>);

impl KnownIntervals {
    pub(super) fn load(states: &BTreeMap<String, String>) -> Self {
        let saved = states.iter().filter(|(name, _)| name.starts_with(STATE_PREFIX));
        Self(
            saved
                .filter_map(|(name, json)| Some((name.clone(), json.parse().ok()?)))
                .collect(),
        )
    }

    fn set(&mut self, name: String, interval: Option<i64>, unsaved: &mut UnsavedChanges) {
        match interval {
            Some(interval) => {
                self.0.insert(name.clone(), interval);
                unsaved.set_state(name, &interval);
            }
            None => {
                self.0.remove(&name);
                unsaved.remove_state(name);
            }
        }
    }
}

fn state_name(device: &str, point: &str) -> String {
    format!("{STATE_PREFIX}{}", serde_json::json!([device, point]))
}

impl Cadence {
    /// Returns the time from which the sensor is lost unless it reports, if it is regular.
    pub(super) fn deadline(&self) -> Option<i64> {
        Some(self.heard_at + (self.interval? * INTERVALS_UNTIL_LOST).max(SILENCE_MIN))
    }

    /// Records a fresh report. Returns whether the interval has changed.
    fn on_report(&mut self, is_repeat: bool, now: Now) -> bool {
        let before = self.interval;
        let gap = now.ticks - self.heard_at;
        // A sensor that returns after its deadline has either failed or changed its habit, and must prove itself anew.
        if self.has_reported && self.deadline().is_some_and(|deadline| now.ticks >= deadline) {
            self.interval = None;
        }

        if self.has_reported && gap >= BURST_GAP {
            if (gap - self.gap).abs() > self.gap / 4 {
                (self.gap, self.steady_gaps, self.has_repeated) = (gap, 0, false);
            }
            self.steady_gaps = self.steady_gaps.saturating_add(1);
            self.has_repeated |= is_repeat;

            // A sensor may report faster while its value changes, so only a clearly longer interval replaces one.
            let is_regular = self.steady_gaps >= STEADY_GAPS_MIN && self.has_repeated;
            if is_regular && self.interval.is_none_or(|interval| self.gap > interval + interval / 4) {
                self.interval = Some(self.gap);
            }
        }

        (self.heard_at, self.has_reported) = (now.ticks, true);
        self.interval != before
    }
}

impl House {
    /// Watches the rhythm of the detectors and of the numbers among `sensors`, and of no other points.
    ///
    /// Other binary sensors are left out, because one for motion repeats itself only while it sees somebody.
    pub(super) fn watch_cadences(&mut self, sensors: &BTreeSet<PointHandle>, now: Now) {
        for (index, point) in self.points.iter_mut().enumerate() {
            let Some(point) = point else { continue };
            let description = &point.description;
            let is_measurement = description.kind == PointKind::Number && sensors.contains(&PointHandle(index));
            let is_needed = is_measurement || description.alarm(&self.settings).is_some();

            if !is_needed || point.is_virtual || point.has_stated_silence() {
                point.cadence = None;
            } else if point.cadence.is_none() {
                point.cadence = Some(Box::new(Cadence {
                    heard_at: now.ticks,
                    has_reported: false,
                    gap: 0,
                    steady_gaps: 0,
                    has_repeated: false,
                    interval: self
                        .intervals
                        .0
                        .get(&state_name(&description.device, &description.point))
                        .copied(),
                }));
            }
        }
    }

    /// Notes a fresh report of a point, which must already have the new value.
    pub(super) fn pass_report_to_cadence(&mut self, handle: PointHandle, previous: Option<&Value>, now: Now) {
        let Some(Some(point)) = self.points.get_mut(handle.0) else {
            return;
        };
        let Some(cadence) = &mut point.cadence else { return };

        // A detector repeats its alarm, which says nothing about its habit in quiet times.
        let is_repeat = previous == point.series.value.as_ref() && previous != Some(&Value::Bool(true));
        if cadence.on_report(is_repeat, now) {
            let name = state_name(&point.description.device, &point.description.point);
            self.intervals.set(name, cadence.interval, &mut self.unsaved);
            self.guards.wake(handle);
            self.rules.wake(handle);
        }
    }
}
