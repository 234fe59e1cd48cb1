//! The state machine of a home: points, commands, rules and notifications. It has no IO and reads no clock.
//!
//! A driver feeds it messages and requests, commits what [`House::unsaved`] returns, reports the result with
//! [`House::saved`] or [`House::not_saved`], and publishes what [`House::take_outbox`] returns.

mod alerts;
mod causes;
mod channels;
mod commands;
mod mirror;
mod points;
mod precedence;
mod quota;
mod rules;
#[cfg(test)]
mod tests;
mod unsaved;
mod views;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use gossip_node::http::Problem;

use crate::devices::{Change, Devices, Handle, Publish};
use crate::model::place::Calendar;
use crate::model::settings::Settings;
use crate::model::{Now, no_device};
use channels::Channels;
pub(crate) use channels::{Delivery, Undelivered};
use commands::Open;
pub(crate) use mirror::Mirror;
use points::Point;
pub(crate) use unsaved::{Saved, SavedPoint, Series, Unsaved};
pub(crate) use views::Cursor;

/// A message for the broker. It has QoS 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Outgoing {
    pub(crate) message: Publish,
    pub(crate) retain: bool,
    /// The message must be dropped from this moment on.
    pub(crate) deadline: Option<Now>,
}

/// The described points of a device.
#[derive(Default)]
struct Device {
    points: BTreeMap<String, Handle>,
    /// The name in the latest description that has one.
    name: Option<String>,
    /// Revision of the last change of its name, room or set of points.
    changed: u64,
}

/// A home.
#[derive(Default)]
pub(crate) struct House {
    translator: Devices,
    devices: BTreeMap<String, Device>,
    /// Described points, by handle.
    points: Vec<Option<Point>>,
    /// Points that have a row in the database but no description, by device and point.
    dormant: HashMap<(String, String), Series>,
    last_series: i64,
    settings: Arc<Settings>,
    /// Commands in the state `sent`, oldest first.
    open: Vec<Open>,
    precedence: precedence::Precedence,
    rules: rules::Rules,
    /// News about commands that the rules have not handled yet.
    events: Vec<rules::Event>,
    /// The number of the latest run of any rule.
    last_run: u64,
    calendar: Option<Calendar>,
    alerts: alerts::Alerts,
    pub(crate) channels: Channels,
    /// Lines for the driver to log.
    pub(crate) warnings: Vec<String>,
    /// Ticks of the start.
    started: i64,
    /// Differs at each start, and makes the ids of the rules' commands unique.
    boot: u64,
    rule_commands: u64,
    /// Number of triggers that came too soon, and the rule of the last one.
    suppressed: (u64, String),
    connected: bool,
    /// Counts changes that streams show.
    revision: u64,
    /// Revision of the last removal of a device.
    last_removal: u64,
    /// Points whose series changed since the last call of `unsaved`.
    dirty: BTreeSet<Handle>,
    unsaved: Unsaved,
    outbox: Vec<Outgoing>,
}

impl House {
    /// Restores a home. It is not connected to a broker.
    pub(crate) fn new(saved: Saved, boot: u64, now: Now) -> Self {
        let Saved { settings, prefixes, points, descriptions, retained, states } = saved;
        let mut house = Self {
            last_series: points.iter().filter_map(|saved| saved.series.id).max().unwrap_or(0),
            dormant: points.into_iter().map(|saved| ((saved.device, saved.point), saved.series)).collect(),
            settings: Arc::new(settings),
            boot,
            started: now.ticks,
            ..Self::default()
        };
        house.channels = Channels::load(&states, boot);
        house.channels.update(&house.settings.extended.channels, &mut house.unsaved);
        house.load_rules(&states, now);
        let unsaved = mem::take(&mut house.unsaved);
        house.translator.set_prefixes(prefixes);
        house.configure_translator(now);
        house.translator.set_time(now.wall);
        house.translator.begin_restore(&descriptions);
        for (topic, payload) in &descriptions {
            house.restore(topic, payload, true, now);
        }
        house.unsaved = unsaved;
        house.translator.end_restore().into_iter().for_each(|change| house.apply(change, now));
        for (topic, payload) in &retained {
            house.restore(topic, payload, false, now);
        }
        house
    }

    /// Replays a stored message. A saved value is at least as new as the message, so it stays.
    fn restore(&mut self, topic: &str, payload: &[u8], is_description: bool, now: Now) {
        let mut changes = Vec::new();
        self.translator.receive(topic, payload, false, &mut changes);
        for change in changes {
            // The sample in a description may still await the fresh report that runs its rules.
            if let (true, Change::Report { point, value: Some(sample), .. }) = (is_description, &change)
                && let Some(Series { value: Some(value), stored_value: Some(read), .. }) =
                    self.point(*point).map(|it| it.series.clone())
                && value == *sample
            {
                self.arm(*point, Some(&read), sample);
            }
            match change {
                Change::Report { point, .. } if self.point(point).is_some_and(Point::is_restored) => {}
                change => self.apply(change, now),
            }
        }
    }

    /// Handles a message that arrived at `now`. A replay is not `fresh`.
    pub(crate) fn receive(&mut self, topic: &str, payload: &[u8], fresh: bool, now: Now) {
        let mut changes = Vec::new();
        self.translator.set_time(now.wall);
        self.translator.receive(topic, payload, fresh, &mut changes);
        for change in changes {
            // The replays after a start show what happened while the module was down, which runs no rule.
            if let Change::Report { point, value: Some(value), fresh: false } = &change
                && let Some(previous) =
                    self.point(*point).filter(|it| fresh || it.heard).map(|it| it.series.value.clone())
            {
                self.arm(*point, previous.as_ref(), value);
            }
            self.apply(change, now);
        }
        self.confirm(now);
        self.run_rules(now);
    }

    /// Does what is due by [`Self::next_deadline`].
    pub(crate) fn advance(&mut self, now: Now) {
        self.expire_commands(now);
        self.run_timers(now);
    }

    /// Returns the milliseconds until a command ends or a rule is due.
    pub(crate) fn next_deadline(&self, now: Now) -> i64 {
        self.open.iter().map(|open| now.until(open.deadline)).fold(self.next_timer(now), i64::min)
    }

    fn apply(&mut self, change: Change, now: Now) {
        match change {
            Change::Described(handle, description) => self.describe(handle, *description),
            Change::Removed(handle) => self.remove(handle),
            Change::Report { point, value, fresh: true } => self.report(point, value, now),
            Change::Report { point, value, fresh: false } => self.replay(point, value),
            Change::Available(handle, available) => self.set_online(handle, available),
            Change::Refused { device, call, reason } => self.refuse_call(&device, call, &reason),
            Change::Ask(message) => self.ask(message),
            Change::Save { topic, payload } => self.unsaved.describe(topic, payload),
        }
    }

    fn ask(&mut self, message: Publish) {
        if self.connected {
            self.outbox.push(Outgoing { message, retain: false, deadline: None });
        }
    }

    /// Notes a new connection to the broker, or its loss.
    pub(crate) fn set_connected(&mut self, connected: bool) {
        self.connected = connected;
        self.outbox.clear();
        self.translator.doubt();
        self.rules.wake_all();
        self.points.iter_mut().flatten().for_each(|point| point.causes.is_current = false);
        self.translator.requests().into_iter().for_each(|message| self.ask(message));
    }

    /// Notes that an existing broker has sent all its retained messages. If it has restarted, it has lost the wills of
    /// the devices that vanished meanwhile, so those without a sign of life become unavailable.
    pub(crate) fn replayed(&mut self, now: Now) {
        let mut changes = Vec::new();
        self.translator.give_up(&mut changes);
        changes.into_iter().for_each(|change| self.apply(change, now));
        self.run_rules(now);
    }

    /// Returns a text that differs at each start.
    pub(crate) fn boot(&self) -> String {
        format!("{:016x}", self.boot)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.connected
    }

    /// Removes a device and the retained messages that describe it. Its history stays.
    pub(crate) fn forget(&mut self, device: &str, now: Now) -> Result<(), Problem> {
        if !self.devices.contains_key(device) {
            return Err(no_device(device));
        }
        if !self.connected {
            let detail = "the broker is not connected, and would bring the device back: try again later";
            return Err(Problem::new(503, "no broker", detail));
        }
        let mut changes = Vec::new();
        for topic in self.translator.forget(device, &mut changes) {
            self.unsaved.retain(topic.clone(), bytes::Bytes::new());
            let message = Publish { topic, payload: String::new() };
            self.outbox.push(Outgoing { message, retain: true, deadline: None });
        }
        changes.into_iter().for_each(|change| self.apply(change, now));
        Ok(())
    }

    pub(crate) fn settings(&self) -> &Arc<Settings> {
        &self.settings
    }

    /// Installs settings that have been saved.
    pub(crate) fn set_settings(&mut self, settings: Settings, now: Now) {
        self.run_rules(now);
        self.revision += 1;
        for (id, device) in &mut self.devices {
            if settings.labels.get(id) != self.settings.labels.get(id)
                || settings.extended.devices.get(id) != self.settings.extended.devices.get(id)
            {
                device.changed = self.revision;
            }
        }
        self.settings = Arc::new(settings);
        self.channels.update(&self.settings.extended.channels, &mut self.unsaved);
        self.alerts.scan_due = now.ticks;
        self.configure_translator(now);
        self.update_rules(now);
        self.run_rules(now);
    }

    fn configure_translator(&mut self, now: Now) {
        let (extended, mut changes) = (&self.settings.extended, Vec::new());
        self.translator.set_zone(extended.place.zone());
        self.translator.set_types(extended.types(), &mut changes);
        changes.into_iter().for_each(|change| self.apply(change, now));
    }

    /// Returns whether anything waits for a commit.
    pub(crate) fn has_unsaved(&self) -> bool {
        !self.dirty.is_empty() || !self.unsaved.is_empty() || self.rules.has_unsaved() || self.channels.has_unsaved()
    }

    /// Returns the changes without the latest values of points, for the broker to add its own.
    pub(crate) fn pending(&mut self) -> &mut Unsaved {
        &mut self.unsaved
    }

    /// Returns everything that the next transaction must save.
    pub(crate) fn unsaved(&mut self) -> &Unsaved {
        for handle in mem::take(&mut self.dirty) {
            self.save_series(handle);
        }
        self.rules.save(&mut self.unsaved);
        self.channels.save(&mut self.unsaved);
        &self.unsaved
    }

    /// Notes that the transaction was committed, and releases its commands. Returns what it held.
    pub(crate) fn saved(&mut self, now: Now) -> Unsaved {
        let saved = mem::take(&mut self.unsaved);
        self.release_commands(now);
        saved
    }

    /// Returns the messages to publish now.
    pub(crate) fn take_outbox(&mut self) -> Vec<Outgoing> {
        mem::take(&mut self.outbox)
    }

    /// Returns how often each limit on devices was exceeded.
    pub(crate) fn exceeded(&self) -> Vec<(&'static str, u64)> {
        self.translator.exceeded()
    }

    /// Returns how many triggers of rules came too soon after a run, and the rule of the last one.
    pub(crate) fn suppressed(&self) -> (u64, &str) {
        (self.suppressed.0, &self.suppressed.1)
    }
}
