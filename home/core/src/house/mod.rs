//! The house is the state machine of one home: its points, commands, rules and notifications. It does no IO and reads
//! no clock.
//!
//! The module's driver thread feeds the house with MQTT messages and requests, commits what [`House::collect_unsaved`]
//! returns, reports the result with [`House::on_saved`] or [`House::on_save_failed`], and publishes what
//! [`House::take_outbox`] returns.

mod alarms;
mod alerts;
mod backup_values;
mod cadence;
mod causes;
mod channels;
mod commands;
mod covers;
mod guards;
mod heartbeat;
mod logbook;
mod marks;
mod mirror;
mod points;
mod precedence;
mod quota;
mod rules;
mod safety;
#[cfg(test)]
mod tests;
mod unsaved;
mod views;
mod virtual_points;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use crate::devices::{DeviceChange, DeviceTranslator, PointHandle, Publish};
use crate::model::place::Calendar;
use crate::model::settings::Settings;
use crate::model::{Error, Now, no_device, virtual_point};
pub use backup_values::BACKUP_VALUE_PREFIX;
use channels::Channels;
pub use channels::{ChannelDelivery, DeliveryError};
use commands::OpenCommand;
pub use mirror::{PointDifference, ProviderMirror};
use points::LivePoint;
pub use unsaved::{SavedHouse, SavedPoint, Series, UnsavedChanges};
pub use views::StreamCursor;

/// A message to publish on the MQTT broker, with QoS 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingMessage {
    pub message: Publish,
    pub retain: bool,
    /// The moment from which the message must be dropped instead of published.
    pub deadline: Option<Now>,
}

/// A device, with the points that it has described.
#[derive(Default)]
struct DeviceState {
    points: BTreeMap<String, PointHandle>,
    /// The name in the latest description that gave the device a name.
    name: Option<String>,
    /// The room in the latest description that suggested one.
    suggested_room: Option<String>,
    /// The house's `revision` at the last change of the device's name, room or set of points.
    changed_revision: u64,
}

/// The complete state of one home.
#[derive(Default)]
pub struct House {
    /// Translates between MQTT messages and points.
    translator: DeviceTranslator,
    devices: BTreeMap<String, DeviceState>,
    /// The described points, indexed by handle.
    points: Vec<Option<LivePoint>>,
    /// Points that have a row in the database but no description, by device and point.
    dormant_series: HashMap<(String, String), Series>,
    backup_values: backup_values::BackupValues,
    /// The highest id that has been given to a series, which is a point's row in the database.
    last_series_id: i64,
    cycle_starts: marks::CycleStarts,
    settings: Arc<Settings>,
    /// Commands in the state `sent`, oldest first.
    open_commands: Vec<OpenCommand>,
    /// The latest command for each point, which a delayed command from the provider must not undo.
    precedence: precedence::CommandPrecedence,
    virtual_points: virtual_points::VirtualPoints,
    rules: rules::RuleEngine,
    guards: guards::Guards,
    /// The intervals at which sensors have been seen to report.
    intervals: cadence::KnownIntervals,
    /// The earlier values of the points that rules with `restore` have set.
    holds: rules::HoldLedger,
    /// News about commands that the rules have not handled yet.
    rule_events: Vec<rules::CommandEvent>,
    /// The serial number of the latest run of any rule.
    last_run_serial: u64,
    /// Converts times of day to Unix time. It is `None` while the home has no time zone.
    calendar: Option<Calendar>,
    alerts: alerts::AlertScanner,
    alarms: alarms::ActiveAlarms,
    logged_runs: logbook::LoggedRuns,
    /// The calls with which the module shows a monitoring service that it works.
    pub heartbeat: heartbeat::HeartbeatCaller,
    /// The notification channels.
    pub channels: Channels,
    /// Lines for the driver to log.
    pub warnings: Vec<String>,
    /// The time at which the house was created, in ticks.
    started_at: i64,
    /// A number that differs at each start of the module. It makes the ids of the rules' commands unique.
    boot: u64,
    /// The number of commands that rules have issued since the start.
    rule_command_count: u64,
    /// The number of triggers that came too soon after a run of their rule, and the name of the last such rule.
    suppressed_triggers: (u64, String),
    /// True while the module is connected to the broker.
    connected: bool,
    /// A counter of the changes that the API's event streams show.
    revision: u64,
    /// The `revision` at which a device was last removed.
    last_removal_revision: u64,
    /// Points whose series changed since the last call of [`House::collect_unsaved`].
    dirty_points: BTreeSet<PointHandle>,
    unsaved: UnsavedChanges,
    outbox: Vec<OutgoingMessage>,
}

impl House {
    /// Restores a home from its saved state. The new house is not connected to a broker.
    pub fn new(saved: SavedHouse, boot: u64, now: Now) -> Self {
        let SavedHouse {
            settings,
            prefixes,
            points,
            descriptions,
            retained,
            states,
        } = saved;
        let mut house = Self {
            last_series_id: points.iter().filter_map(|saved| saved.series.id).max().unwrap_or(0),
            dormant_series: points
                .into_iter()
                .map(|saved| ((saved.device, saved.point), saved.series))
                .collect(),
            cycle_starts: marks::CycleStarts::load(&states),
            settings: Arc::new(settings),
            boot,
            started_at: now.ticks,
            ..Self::default()
        };

        house.channels = Channels::load(&states, boot);
        house
            .channels
            .update(house.settings.channels.clone(), &mut house.unsaved);
        house.backup_values = backup_values::BackupValues::load(&states);
        house.alarms = alarms::ActiveAlarms::load(&states);
        house.virtual_points = virtual_points::VirtualPoints::load(&states);
        house.guards = guards::Guards::load(&states, now);
        house.intervals = cadence::KnownIntervals::load(&states);
        house.load_rules(&states, now);

        // Replaying the saved descriptions would queue them for saving again, so the changes from that replay are
        // discarded.
        let unsaved = mem::take(&mut house.unsaved);
        house.translator.set_prefixes(prefixes);
        house.configure_translator(now);
        house.translator.set_time(now.wall);
        house.translator.begin_restore(&descriptions);
        for (topic, payload) in &descriptions {
            let is_description = true;
            house.restore_message(topic, payload, is_description, now);
        }
        house.unsaved = unsaved;
        for change in house.translator.end_restore() {
            house.apply_change(change, now);
        }

        for (topic, payload) in &retained {
            let is_description = false;
            house.restore_message(topic, payload, is_description, now);
        }

        let is_edit = false;
        house.define_virtual_points(is_edit, now);
        house.define_thermostats(now);
        house
    }

    /// Replays a stored message at the start. A point's saved value is at least as new as the message, so it is kept.
    fn restore_message(&mut self, topic: &str, payload: &[u8], is_description: bool, now: Now) {
        let mut changes = Vec::new();
        let fresh = false;
        self.translator.receive(topic, payload, fresh, &mut changes);

        for mut change in changes {
            self.discard_impossible_value(&mut change);

            // A description may include a sample value that no fresh report has followed yet. The rules that the sample
            // would have triggered are armed again, so that they run on that report.
            if is_description
                && let DeviceChange::Report { point, value: Some(sample), .. } = &change
                && let Some(Series {
                    value: Some(value),
                    stored_value: Some(last_reading),
                    ..
                }) = self.point(*point).map(|current| current.series.clone())
                && value == *sample
            {
                self.arm_rules(*point, Some(&last_reading), sample);
            }

            match change {
                DeviceChange::Report { point, .. } if self.point(point).is_some_and(LivePoint::is_restored) => {}
                change => self.apply_change(change, now),
            }
        }
    }

    /// Handles an MQTT message that arrived at `now`. `fresh` is false for a replay, such as a retained message that
    /// the broker delivers again.
    pub fn receive(&mut self, topic: &str, payload: &[u8], fresh: bool, now: Now) {
        let mut changes = Vec::new();
        self.translator.set_time(now.wall);
        self.translator.receive(topic, payload, fresh, &mut changes);

        for mut change in changes {
            self.discard_impossible_value(&mut change);

            // A replayed value arms the rules that it would trigger, so that the next fresh report runs them. The
            // replays after a start do not, because they show what happened while the module was down.
            if let DeviceChange::Report { point, value: Some(value), fresh: false } = &change
                && let Some(previous) = self
                    .point(*point)
                    .filter(|current| fresh || current.has_fresh_report)
                    .map(|current| current.series.value.clone())
            {
                self.arm_rules(*point, previous.as_ref(), value);
            }
            self.apply_change(change, now);
        }

        self.confirm_commands(now);
        self.run_rules(now);
    }

    /// Turns the report of a probe's code for an error into one without a value, so that the point is lost.
    fn discard_impossible_value(&self, change: &mut DeviceChange) {
        if let DeviceChange::Report { point, value, .. } = change
            && let Some(LivePoint { description, .. }) = self.point(*point)
        {
            value.take_if(|value| description.is_impossible(value));
        }
    }

    /// Expires the commands and runs the rules that are due. [`Self::next_deadline`] says when to call it.
    pub fn advance(&mut self, now: Now) {
        self.expire_commands(now);
        self.run_timers(now);
    }

    /// Returns the milliseconds until a command ends or a rule is due.
    pub fn next_deadline(&self, now: Now) -> i64 {
        self.open_commands
            .iter()
            .map(|open| now.until(open.deadline))
            .fold(self.time_to_next_timer(now), i64::min)
    }

    /// Applies a change that the translator has derived from a message.
    fn apply_change(&mut self, change: DeviceChange, now: Now) {
        match change {
            DeviceChange::Described(handle, description) => {
                self.describe_point(handle, *description);
                self.mark_changed_unit(handle, now);
            }
            DeviceChange::Removed(handle) => self.remove_point(handle),
            DeviceChange::Report { point, value, fresh: true } => self.on_report(point, value, now),
            DeviceChange::Report { point, value, fresh: false } => self.on_replay(point, value),
            DeviceChange::LastReset(handle, start) => self.mark_new_cycle(handle, start, now),
            DeviceChange::Available(handle, available) => self.set_online(handle, available, now),
            DeviceChange::Accepted { device, call } => self.settle_device_timer(&device, call),
            DeviceChange::Refused { device, call, reason } => self.refuse_call(&device, call, &reason),
            DeviceChange::RequestState(message) => self.request_state(message),
            DeviceChange::Save { topic, payload } => self.unsaved.add_description(topic, payload),
        }
    }

    /// Queues a request for a device's state. The request is dropped if the broker is not connected.
    fn request_state(&mut self, message: Publish) {
        if self.connected {
            self.outbox
                .push(OutgoingMessage { message, retain: false, deadline: None });
        }
    }

    /// Records that a connection to the broker has been established or lost.
    pub fn set_connected(&mut self, connected: bool) {
        self.connected = connected;
        self.outbox.clear();

        self.translator.start_liveness_check();
        self.rules.wake_all();
        self.guards.wake_all();
        self.holds.on_broker_returned();
        self.virtual_points.outdate_all();
        for point in self.points.iter_mut().flatten() {
            point.causes.reported_since_reachable = false;
        }

        for message in self.translator.state_requests() {
            self.request_state(message);
        }
    }

    /// Records that an external broker has sent all its retained messages.
    ///
    /// If that broker has restarted, it has lost the last wills of the devices that vanished meanwhile. Devices that
    /// have shown no sign of life since the connection therefore become unavailable.
    pub fn on_retained_replayed(&mut self, now: Now) {
        let mut changes = Vec::new();
        self.translator.end_liveness_check(&mut changes);
        changes.into_iter().for_each(|change| self.apply_change(change, now));
        self.run_rules(now);
    }

    /// Returns the id of this start of the module, in hexadecimal.
    pub fn boot_id(&self) -> String {
        format!("{:016x}", self.boot)
    }

    pub fn is_connected(&self) -> bool {
        self.connected
    }

    /// Removes a device, and deletes the retained messages that describe it. The device's history is kept.
    pub fn forget_device(&mut self, device: &str, now: Now) -> Result<(), Error> {
        if !self.devices.contains_key(device) {
            return Err(no_device(device));
        }
        if self
            .find_point(device, virtual_point::POINT_ID)
            .is_ok_and(|(_, point)| point.is_virtual)
        {
            return Err(Error::DeviceIsVirtual);
        }
        if !self.connected {
            return Err(Error::NoBroker);
        }

        let mut changes = Vec::new();
        for topic in self.translator.forget_device(device, &mut changes) {
            self.unsaved.add_retained(topic.clone(), bytes::Bytes::new());
            let message = Publish { topic, payload: String::new() };
            self.outbox
                .push(OutgoingMessage { message, retain: true, deadline: None });
        }
        changes.into_iter().for_each(|change| self.apply_change(change, now));
        Ok(())
    }

    pub fn settings(&self) -> &Arc<Settings> {
        &self.settings
    }

    /// Installs settings that have been saved.
    pub fn set_settings(&mut self, settings: Settings, now: Now) {
        self.run_rules(now);

        self.revision += 1;
        for (id, device) in &mut self.devices {
            if settings.devices.get(id) != self.settings.devices.get(id) {
                device.changed_revision = self.revision;
            }
        }

        self.settings = Arc::new(settings);
        self.channels.update(self.settings.channels.clone(), &mut self.unsaved);
        self.alerts.scan_due = now.ticks;

        self.configure_translator(now);
        self.apply_silence_limits();
        self.update_rules(now);
        let is_edit = true;
        self.remove_thermostats();
        self.define_virtual_points(is_edit, now);
        self.define_thermostats(now);
        self.run_rules(now);
    }

    /// Passes the home's time zone and the owner's overrides of point types to the translator.
    fn configure_translator(&mut self, now: Now) {
        let mut changes = Vec::new();
        self.translator.set_zone(self.settings.place.zone());
        self.translator.set_types(self.settings.type_overrides(), &mut changes);
        changes.into_iter().for_each(|change| self.apply_change(change, now));
    }

    /// Returns whether anything waits for a commit.
    pub fn has_unsaved(&self) -> bool {
        !self.dirty_points.is_empty()
            || !self.unsaved.is_empty()
            || self.rules.has_unsaved()
            || self.guards.has_unsaved()
            || self.has_unsaved_notifications()
    }

    /// Returns whether a notification or an acknowledgement waits for a commit.
    pub fn has_unsaved_notifications(&self) -> bool {
        self.channels.has_unsaved() || self.alarms.has_unsaved()
    }

    /// Returns the unsaved changes so far, so that the broker's retained messages and wills can be added. The latest
    /// values of points are not included yet.
    pub fn unsaved_mut(&mut self) -> &mut UnsavedChanges {
        &mut self.unsaved
    }

    /// Returns everything that the next transaction must save.
    pub fn collect_unsaved(&mut self) -> &UnsavedChanges {
        for handle in mem::take(&mut self.dirty_points) {
            self.save_series(handle);
        }
        self.save_virtual_commands();
        self.log_runs();
        self.rules.save(&mut self.unsaved);
        self.guards.save(&mut self.unsaved);
        self.channels.save(&mut self.unsaved);
        self.alarms.save(&mut self.unsaved);
        &self.unsaved
    }

    /// Records that the transaction was committed, and lets its commands take effect. Returns the changes that it
    /// saved. The effects may need a further transaction.
    pub fn on_saved(&mut self, now: Now) -> UnsavedChanges {
        let saved = mem::take(&mut self.unsaved);
        let has_virtual_values = self.release_virtual_commands(now);
        self.release_commands(now);

        // The rules come last, because the commands that they issue are not committed.
        if has_virtual_values {
            self.run_rules(now);
        }
        saved
    }

    /// Returns the messages to publish now.
    pub fn take_outbox(&mut self) -> Vec<OutgoingMessage> {
        mem::take(&mut self.outbox)
    }

    /// Returns how often each limit on devices was exceeded.
    pub fn exceeded_limits(&self) -> Vec<(&'static str, u64)> {
        self.translator.exceeded_limits()
    }

    /// Returns how many triggers came too soon after a run of their rule, and the name of the last such rule.
    pub fn suppressed_triggers(&self) -> (u64, &str) {
        (self.suppressed_triggers.0, &self.suppressed_triggers.1)
    }
}
