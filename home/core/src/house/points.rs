//! Keeps the current value of each point of a home, and decides which values are stored as readings.

use super::cadence::Cadence;
use super::causes::CauseTracker;
use super::{House, SavedPoint, Series};
use crate::devices::PointHandle;
use crate::model::alert::SILENCE_MAX;
use crate::model::point::{Description, PointKind, Value};
use crate::model::virtual_point::virtual_name;
use crate::model::{Error, Now, check_text, no_device, no_point};

/// The time after which an unchanged value is stored again, in milliseconds.
const HEARTBEAT_INTERVAL: i64 = 15 * 60_000;

/// A point that a device has described, with its current state.
pub(super) struct LivePoint {
    pub(super) description: Description,
    pub(super) series: Series,
    /// True if the series already had a row in the database when the point was described.
    is_restored: bool,
    /// True if the point has had a fresh report since this process started.
    pub(super) has_fresh_report: bool,
    /// True if the device's availability messages say that the point is online.
    pub(super) is_online: bool,
    /// True if the point belongs to no physical device, and so needs no broker.
    pub(super) is_virtual: bool,
    /// The owner's limit on the milliseconds without a fresh report, after which the point is unavailable.
    silence_max: Option<i64>,
    /// The rhythm of the point's reports, if something depends on it and nobody has stated its longest silence.
    pub(super) cadence: Option<Box<Cadence>>,
    /// True if the API's event streams were last notified that the point has been silent for too long.
    is_shown_silent: bool,
    /// The house's `revision` at the last change of this point.
    pub(super) changed_revision: u64,
    /// Finds out what has caused a change of the value.
    pub(super) causes: CauseTracker,
    /// True if the point is a battery, or is binary and may therefore be an alarm.
    pub(super) can_alert: bool,
}

impl LivePoint {
    pub(super) fn is_restored(&self) -> bool {
        self.is_restored
    }

    pub(super) fn is_available(&self, now: Now) -> bool {
        self.is_online && !self.is_silent(now)
    }

    /// Returns whether commands may be sent to the point.
    ///
    /// The owner's limit on silence does not count. A relay that reports only changes would otherwise never get the
    /// command that makes it report again.
    pub(super) fn takes_commands(&self, now: Now) -> bool {
        self.is_online && !self.has_been_silent_for(self.description.expire_after, now)
    }

    /// Returns whether the point has gone without a fresh report for longer than it may.
    fn is_silent(&self, now: Now) -> bool {
        self.has_been_silent_for(self.description.expire_after, now)
            || self.exceeds_silence_max(now)
            || self.has_missed_its_beat(now)
    }

    /// Returns whether the point used to report regularly, and has stopped.
    pub(super) fn has_missed_its_beat(&self, now: Now) -> bool {
        self.cadence
            .as_ref()
            .and_then(|cadence| cadence.deadline())
            .is_some_and(|deadline| now.ticks >= deadline)
    }

    /// Returns whether the point's description or the owner limits its silence.
    pub(super) fn has_stated_silence(&self) -> bool {
        self.silence_max.is_some() || self.description.expire_after.is_some()
    }

    /// Returns whether the point has gone without a fresh report for longer than the owner allows.
    ///
    /// A report that is dated far ahead counts as old too. Otherwise, setting a wrong clock right would hide a silence
    /// until the clock had caught up.
    pub(super) fn exceeds_silence_max(&self, now: Now) -> bool {
        let is_far_ahead = |limit: i64| self.series.at.is_some_and(|at| at.saturating_sub(now.wall) >= limit);
        self.has_been_silent_for(self.silence_max, now) || self.silence_max.is_some_and(is_far_ahead)
    }

    fn has_been_silent_for(&self, limit: Option<i64>, now: Now) -> bool {
        limit.is_some_and(|limit| self.series.at.is_none_or(|at| now.wall.saturating_sub(at) >= limit))
    }

    /// Records a fresh report at the Unix time `wall`. Returns the time of the reading to store, or `None` if the
    /// report needs no reading.
    fn record_report(&mut self, value: Option<&Value>, wall: i64) -> Option<i64> {
        let series = &mut self.series;
        let stepped_back = series.at.replace(wall).is_some_and(|previous| wall < previous);
        let is_new = series.stored_value.as_ref() != value || self.description.kind == PointKind::Event;
        let is_due = series
            .stored_at
            .is_none_or(|stored| wall - stored >= HEARTBEAT_INTERVAL);
        if !(is_new || is_due || stepped_back) {
            return None;
        }

        series.stored_value = value.cloned();
        // Each reading is at least a millisecond later than the previous one, unless the clock has stepped back.
        let earliest = series
            .stored_at
            .filter(|_| !stepped_back)
            .map_or(wall, |stored| stored + 1);
        if value.is_some() || stepped_back {
            series.stored_at = Some(wall.max(earliest));
        }
        value.and(series.stored_at)
    }
}

impl House {
    pub(super) fn point(&self, handle: PointHandle) -> Option<&LivePoint> {
        self.points.get(handle.0)?.as_ref()
    }

    /// Returns a point for modification, and marks it as changed for the API's event streams.
    fn point_mut(&mut self, handle: PointHandle) -> Option<&mut LivePoint> {
        let point = self.points.get_mut(handle.0)?.as_mut()?;
        self.revision += 1;
        point.changed_revision = self.revision;
        Some(point)
    }

    /// Works like `point_mut`, and also marks the point's series as unsaved. A series without a row id gets one.
    pub(super) fn point_mut_unsaved(&mut self, handle: PointHandle) -> Option<&mut LivePoint> {
        if self.point(handle)?.series.id.is_none() {
            self.last_series_id += 1;
        }
        self.dirty_points.insert(handle);
        let id = self.last_series_id;
        let point = self.point_mut(handle)?;
        point.series.id.get_or_insert(id);
        Some(point)
    }

    /// Finds a point by its ids.
    pub(super) fn find_point(&self, device: &str, point: &str) -> Result<(PointHandle, &LivePoint), Error> {
        check_text("device", device)?;
        check_text("point", point)?;
        let handle = self
            .devices
            .get(device)
            .ok_or_else(|| no_device(device))?
            .points
            .get(point);
        handle
            .and_then(|&handle| Some((handle, self.point(handle)?)))
            .ok_or_else(|| no_point(point))
    }

    /// Returns the last value of a point, whether or not the point is available.
    pub(super) fn last_value(&self, device: &str, point: &str) -> Option<&Value> {
        self.find_point(device, point).ok()?.1.series.value.as_ref()
    }

    /// Returns the Unix times at which a point may lose its current value if its device stays silent.
    pub(super) fn silence_deadlines(&self, point: &LivePoint, now: Now) -> impl Iterator<Item = i64> + use<> {
        let device = self.devices.get(&point.description.device).into_iter();
        let device_reports = device
            .flat_map(|device| self.points_of(device))
            .map(|other| other.series.at);

        let silences = [
            (point.series.at, point.description.expire_after),
            (point.series.at, point.silence_max),
            (
                point.cadence.as_ref().and_then(|cadence| cadence.deadline()),
                Some(now.wall - now.ticks),
            ),
            (point.series.at, Some(SILENCE_MAX)),
            (device_reports.max().flatten(), Some(SILENCE_MAX)),
        ];
        silences
            .into_iter()
            .filter_map(|(last_report, limit)| Some(last_report?.saturating_add(limit?)))
    }

    /// Returns the value of a point, unless the point is *lost*: unavailable, outdated, or cut off with the broker.
    pub(super) fn current_value(&self, handle: PointHandle, now: Now) -> Option<&Value> {
        let point = self.point(handle).filter(|point| !self.backup_values.contains(point))?;
        let is_current =
            point.is_available(now) && (point.is_virtual || (self.connected && !self.is_outdated(point, now)));
        point.series.value.as_ref().filter(|_| is_current)
    }

    /// Returns whether a point's value is outdated because the point has long been silent and its device counts as
    /// dead.
    fn is_outdated(&self, point: &LivePoint, now: Now) -> bool {
        point.series.at.is_some_and(|at| now.wall - at >= SILENCE_MAX)
            && self
                .devices
                .get(&point.description.device)
                .is_some_and(|device| self.is_dead(device, now))
    }

    /// Returns whether a point has reported `false`.
    pub(super) fn is_off(&self, device: &str, point: &str) -> bool {
        self.find_point(device, point)
            .is_ok_and(|(_, found)| found.description.reports && found.series.value == Some(Value::Bool(false)))
    }

    /// Returns the database row id of a present or former point, or `None` if the point has never reported.
    pub fn series_id(&self, device: &str, point: &str) -> Result<Option<i64>, Error> {
        match self.dormant_series.get(&(device.to_owned(), point.to_owned())) {
            Some(series) => Ok(series.id),
            None => self.find_point(device, point).map(|(_, point)| point.series.id),
        }
    }

    /// Adds a point, or replaces its description. A point that existed before gets its series back.
    pub(super) fn describe_point(&mut self, handle: PointHandle, description: Description) {
        if self.points.len() <= handle.0 {
            self.points.resize_with(handle.0 + 1, || None);
        }

        self.revision += 1;
        self.rules.on_described(&description.device);
        self.virtual_points.on_described(&description.device);
        self.guards
            .on_described(&description.device, description.alarm(&self.settings).is_some());
        let device = self.devices.entry(description.device.clone()).or_default();
        device.points.insert(description.point.clone(), handle);
        device.name = description.device_name.clone().or(device.name.take());
        device.suggested_room = description.device_room.clone().or(device.suggested_room.take());

        let former_unit = self.point(handle).and_then(|old| old.description.unit.as_ref());
        let has_other_unit = former_unit
            .zip(description.unit.as_ref())
            .is_some_and(|(old, new)| old != new);

        let (mut series, restored, has_fresh_report, online) = match self.points[handle.0].take() {
            Some(old) => (old.series, old.is_restored, old.has_fresh_report, old.is_online),
            None => {
                let series = self
                    .dormant_series
                    .remove(&(description.device.clone(), description.point.clone()));
                let restored = series.is_some();
                (series.unwrap_or_default(), restored, false, false)
            }
        };

        series.value = series.value.and_then(|value| description.kind.convert(value));

        let can_alert = description.kind == PointKind::Bool || description.is_battery();
        let options = self.settings.point(&description.device, &description.point);
        self.points[handle.0] = Some(LivePoint {
            silence_max: options.and_then(|options| options.silence_max),
            is_virtual: virtual_name(&description.device, &description.point).is_some(),
            description,
            series,
            is_restored: restored,
            has_fresh_report,
            is_online: online,
            cadence: None,
            is_shown_silent: false,
            changed_revision: self.revision,
            causes: CauseTracker::default(),
            can_alert,
        });

        // The last value is in the former unit, so it becomes unknown.
        if has_other_unit {
            self.on_replay(handle, None);
        }
    }

    /// Gives each point the limit on silence that the settings have for it. `expire_points` notices the effect.
    pub(super) fn apply_silence_limits(&mut self) {
        for point in self.points.iter_mut().flatten() {
            let Description { device, point: point_id, .. } = &point.description;
            let options = self.settings.point(device, point_id);
            point.silence_max = options.and_then(|options| options.silence_max);
        }
    }

    /// Removes a point, and its device if that has no other point. The series is kept in case the point returns.
    pub(super) fn remove_point(&mut self, handle: PointHandle) {
        if self.dirty_points.remove(&handle) {
            self.save_series(handle);
        }

        let Some(LivePoint { description, series, .. }) = self.points.get_mut(handle.0).and_then(Option::take) else {
            return;
        };

        self.revision += 1;
        self.rules.on_described(&description.device);
        self.virtual_points.on_described(&description.device);
        self.guards
            .on_described(&description.device, description.alarm(&self.settings).is_some());
        if let Some(device) = self.devices.get_mut(&description.device) {
            device.points.remove(&description.point);
            device.changed_revision = self.revision;
            if device.points.is_empty() {
                self.devices.remove(&description.device);
                self.last_removal_revision = self.revision;
            }
        }

        if series.id.is_some() {
            self.dormant_series
                .insert((description.device, description.point), series);
        }
    }

    /// Adds the current state of a point's series to the next transaction.
    pub(super) fn save_series(&mut self, handle: PointHandle) {
        let Some(LivePoint { description, series, .. }) = self.point(handle) else {
            return;
        };
        let Some(id) = series.id else { return };
        let device = description.device.clone();
        let point = description.point.clone();
        self.unsaved
            .points
            .insert(id, SavedPoint { device, point, series: series.clone() });
    }

    /// Wakes everything that uses a point whose value or availability has changed without a fresh report.
    pub(super) fn on_quiet_change(&mut self, handle: PointHandle) {
        self.rules.wake(handle);
        self.guards.wake(handle);
        self.virtual_points.on_input_changed(handle);
        self.holds.wake();
    }

    pub(super) fn set_online(&mut self, handle: PointHandle, online: bool, now: Now) {
        if self.point(handle).is_some_and(|point| point.is_online != online)
            && let Some(point) = self.point_mut(handle)
        {
            point.is_online = online;
            point.causes.returned_at = now.ticks;
            point.causes.reported_since_reachable = false;
            if online {
                // The device may have lost the commands of rules while it was away, so they no longer get the extra
                // time that a slow device has for confirming.
                self.withdraw_extra_time(handle);
            }
            self.on_quiet_change(handle);
        }
    }

    /// Sets a value from a replay, which creates no reading, triggers no rule and confirms no command.
    pub(super) fn on_replay(&mut self, handle: PointHandle, value: Option<Value>) {
        self.renew_backup_value(handle);
        if self.point(handle).is_some_and(|point| point.series.value != value)
            && let Some(point) = self.point_mut_unsaved(handle)
        {
            point.series.value = value;
            self.on_quiet_change(handle);
        }
    }

    /// Handles a fresh report: updates the point, informs alerts, rules and open commands, and stores a reading if
    /// needed.
    pub(super) fn on_report(&mut self, handle: PointHandle, value: Option<Value>, now: Now) {
        self.renew_backup_value(handle);
        let Some(point) = self.point_mut_unsaved(handle) else {
            return;
        };

        let was_silent = point.is_silent(now);
        let was_stale = !point.has_fresh_report || point.series.at.is_some_and(|at| now.wall - at >= SILENCE_MAX);
        point.causes.reported_since_reachable &= !was_silent;
        point.is_shown_silent = false;
        point.has_fresh_report = true;

        let reading = point.series.id.zip(point.record_report(value.as_ref(), now.wall));
        let previous = std::mem::replace(&mut point.series.value, value.clone());
        // The source is what has caused the change of the value.
        let source = value
            .as_ref()
            .and_then(|value| point.causes.on_report(previous.as_ref(), value, now));

        if point.can_alert && previous != value {
            self.check_alert(handle, now);
        }
        self.log_report(handle, previous.as_ref(), source, now);
        self.pass_report_to_cadence(handle, previous.as_ref(), now);
        self.pass_report_to_rules(handle, previous.as_ref(), source);
        self.pass_report_to_guards(handle, previous.as_ref(), source);
        self.virtual_points.on_input_reported(handle);
        if was_silent || was_stale {
            self.rules.wake(handle);
            self.guards.wake(handle);
        }

        let Some(value) = value else {
            return self.end_unreported_effects(handle);
        };
        self.match_open_commands(handle, &value, now);
        if let Some((series, at)) = reading {
            self.unsaved.add_reading(series, at, value);
        }
    }

    /// Sets each point whose `off_delay` has passed to `false`. This creates a reading, but does not count as a sign of
    /// life from the device.
    fn apply_off_delays(&mut self, now: Now) {
        for handle in (0..self.points.len()).map(PointHandle) {
            let Some(point @ LivePoint { description, series, .. }) = self.point(handle) else {
                continue;
            };
            let reported_at = series.at;
            let is_on = series.value == Some(Value::Bool(true));
            let has_passed = |delay: i64| reported_at.is_none_or(|reported_at| (now.wall - reported_at).abs() >= delay);
            if is_on && description.off_delay.is_some_and(has_passed) {
                // A value that only a replay or a backup has set must not cause a reading or run a rule.
                if series.stored_value == series.value && !self.backup_values.contains(point) {
                    self.on_report(handle, Some(Value::Bool(false)), now);
                } else {
                    self.on_replay(handle, Some(Value::Bool(false)));
                }

                // The device has not reported, so the time of its last report is restored.
                if let Some(point) = &mut self.points[handle.0] {
                    point.series.at = reported_at;
                }
            }
        }
    }

    /// Does the periodic work on points: applies their `off_delay`, marks those that have become or ceased to be silent
    /// as changed, and then runs rules and scans for alerts.
    pub fn expire_points(&mut self, now: Now) {
        self.apply_off_delays(now);

        for (handle, point) in self.points.iter_mut().enumerate() {
            if let Some(point) = point
                .as_mut()
                .filter(|point| point.is_shown_silent != point.is_silent(now))
            {
                point.is_shown_silent = !point.is_shown_silent;
                self.revision += 1;
                point.changed_revision = self.revision;
                self.rules.wake(PointHandle(handle));
                self.guards.wake(PointHandle(handle));
                self.virtual_points.on_input_changed(PointHandle(handle));
            }
        }

        self.review_virtual_points(now);
        self.run_rules(now);
        self.scan_alerts(now);
    }
}
