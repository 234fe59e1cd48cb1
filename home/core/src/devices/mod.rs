//! Translates between the MQTT messages of smart-home devices and their points, without IO or clocks. A *point* is one
//! value that a device reports or that can be set, such as a temperature or a relay.
//!
//! A device announces its points in a *description*. Each family of devices (`discovery`, `tasmota`, `shelly`) turns a
//! description into `spec::Spec`s, which say where a point's values come from and how it is set. The `registry` holds
//! the specs, and applies all other messages to them. A message is either *fresh* or a *replay*, such as a retained
//! message that the broker delivers again.
//!
//! The household's logic in `house` passes messages to `Devices`, and acts on the resulting `Change`s.

mod absence;
mod color;
mod command;
mod decode;
mod delivery;
mod discovery;
mod ids;
mod limits;
mod reading;
mod registry;
mod shelly;
mod skipped;
mod spec;
mod tasmota;
mod template;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use jiff::tz::TimeZone;

use self::color::Color;
use self::discovery::Address;
use self::ids::Owners;
use self::limits::{Limit, Meter};
use self::reading::Message;
use self::registry::Registry;
use self::skipped::Notice;
use self::spec::Found;
use self::template::Templates;
use crate::model::point::{Description, Kind, Value};

/// The handle of a described point. Handles are small, dense numbers, and are reused only after [`Change::Removed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Handle(pub(crate) usize);

/// A message to publish, with QoS 0 and without the retain flag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish {
    pub topic: String,
    pub payload: String,
}

/// The messages that set a point, and the means to recognise the device's confirmation.
#[derive(Debug, Clone, PartialEq)]
pub struct Encoded {
    /// The messages to publish, in order: the command with any that accompany it, such as a request for the resulting
    /// state.
    pub messages: Vec<Publish>,
    /// The report that confirms the command: the wanted value after a round trip through the device's scale.
    pub expected: Value,
    /// The id of another point of the same device that the messages also turn on, such as the lamp of a brightness.
    /// While that point is off, no report confirms the command.
    pub(crate) turns_on: Option<String>,
    /// The id of the call to a Shelly, by which a [`Change::Refused`] identifies the command.
    pub(crate) call: Option<u32>,
    /// The most by which a reported colour channel may differ from the expected one, because lamps round.
    tolerance: u8,
}

impl Encoded {
    /// Returns whether a report shows the wanted value.
    pub(crate) fn is_reached_by(&self, report: &Value) -> bool {
        match (&self.expected, report) {
            (Value::Text(expected), Value::Text(report)) if self.tolerance > 0 => {
                let colors = Color::parse(expected).zip(Color::parse(report));
                colors.is_some_and(|(expected, report)| expected.distance(report) <= self.tolerance)
            }
            (expected, _) => expected.matches(report),
        }
    }
}

/// An effect of a message.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// A point is new, or has a new description. A handle keeps its device and point ids. This change is always
    /// followed by `Available`.
    Described(Handle, Box<Description>),
    Removed(Handle),
    /// A point has a value of its type, or `None` for unknown. The value is not `fresh` if it comes from a replay.
    Report {
        point: Handle,
        value: Option<Value>,
        fresh: bool,
    },
    Available(Handle, bool),
    /// A device has answered a command with an error.
    Refused {
        device: String,
        call: u32,
        reason: String,
    },
    /// A request for a device's state, which the caller must publish.
    Ask(Publish),
    /// A message that the caller must save and replay at each start, because it describes points. An empty payload
    /// deletes the saved message.
    Save {
        topic: String,
        payload: Vec<u8>,
    },
}

/// A description that is in use, with the points that it claims.
struct Source {
    payload: Box<[u8]>,
    points: Box<[Handle]>,
    /// The reasons why parts of the description are not used.
    problems: Option<String>,
    /// The estimated memory of the description and its points, in bytes.
    weight: usize,
    /// True if a limit cut the description short, so that receiving it again may yield more points.
    partial: bool,
    /// The requests for state to publish after each connection to the broker.
    requests: Vec<Publish>,
}

/// The translator between MQTT messages and points, with the state of all described devices.
#[derive(Default)]
pub struct Devices {
    /// The descriptions in use, by topic.
    sources: BTreeMap<Arc<str>, Source>,
    /// The estimated memory of all `sources`, in bytes.
    weight: usize,
    /// Topics whose last description was not used at all, with the reason.
    rejected: BTreeMap<String, String>,
    /// The topics of unused messages other than descriptions, with the reason.
    notices: BTreeMap<String, Notice>,
    /// Discovery prefixes besides `homeassistant`.
    prefixes: Vec<String>,
    /// The types that the owner has chosen, by device and point.
    types: BTreeMap<(String, String), Kind>,
    /// The owners of the point ids that several descriptions want.
    owners: Owners,
    /// Counts the calls to Shelly devices, to give each call its id.
    calls: AtomicU32,
    registry: Registry,
    templates: Templates,
    /// Counts exceeded limits, and the work that the current message causes.
    meter: Meter,
}

impl Devices {
    /// Sets the discovery prefixes that are accepted besides `homeassistant`. They apply to later messages.
    pub(crate) fn set_prefixes(&mut self, prefixes: Vec<String>) {
        self.prefixes = prefixes;
        self.prefixes.retain(|prefix| prefix != discovery::PREFIX);
    }

    /// Sets the Unix time, in milliseconds, that templates see.
    pub(crate) fn set_time(&mut self, wall: i64) {
        self.meter.clock.wall = wall;
    }

    /// Sets the zone of the local time in templates. Without one, it is UTC.
    pub(crate) fn set_zone(&mut self, zone: Option<TimeZone>) {
        self.meter.clock.zone = zone;
    }

    /// Overrides the types of read-only points, present or future, as numbers or texts. `types` is keyed by the ids of
    /// device and point. Points that it omits return to their own type.
    pub(crate) fn set_types(&mut self, types: BTreeMap<(String, String), Kind>, changes: &mut Vec<Change>) {
        let former = std::mem::replace(&mut self.types, types);
        let changed = former
            .keys()
            .chain(self.types.keys())
            .filter(|key| former.get(key) != self.types.get(key));
        let topics: BTreeSet<_> = changed
            .flat_map(|(device, _)| self.registry.sources_of(device))
            .collect();

        for topic in topics {
            self.meter.refill();
            self.reinterpret(&topic, changes);
        }
    }

    /// Prepares for replaying the saved messages at a start. The caller may drop the [`Change::Save`]s that the replay
    /// itself produces.
    pub(crate) fn begin_restore(&mut self, saved: &[(String, impl AsRef<[u8]>)]) {
        self.owners.is_restoring = true;
        for (topic, payload) in saved {
            self.owners.restore(topic, payload.as_ref());
        }
    }

    /// Ends the replay of the saved messages. Returns a `Change::Save` for each contested point id that got an owner
    /// during the replay.
    pub(crate) fn end_restore(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        self.owners.is_restoring = false;
        self.owners.save(&mut changes);
        changes
    }

    /// Handles an MQTT message, and appends its effects to `changes`. A message is not `fresh` if it is a replay.
    pub fn receive(&mut self, topic: &str, payload: &[u8], fresh: bool, changes: &mut Vec<Change>) {
        if topic.len() > limits::TOPIC_BYTES || topic.starts_with(ids::RECORD) {
            return;
        }

        self.meter.refill();
        if Address::parse(topic, &self.prefixes).is_some() {
            self.describe(topic, payload, changes);
            return;
        }

        let message = Message::new(payload);
        if let Some((mac, part)) = tasmota::address(topic) {
            if !self.describe(topic, payload, changes) {
                return;
            }
            if part == tasmota::Part::Config {
                // The sensors are described in a second message, whose points depend on the config.
                self.reinterpret(&tasmota::sensors_topic(mac), changes);
            }

            // A Tasmota's description includes sensor values. They are as old as the description, so they are not
            // fresh.
            self.registry.deliver(topic, &message, false, &mut self.meter, changes);
            return;
        }

        match shelly::notice(topic, &message, &mut self.meter) {
            Some(notice) => self.follow_shelly(topic, notice, fresh, changes),
            None => self.notice_unused(topic, &message),
        }
        self.registry.deliver(topic, &message, fresh, &mut self.meter, changes);
    }

    /// Returns the messages that set a writable point to a value, which must fit the point's description. The error
    /// explains to the user why that is not possible.
    pub fn encode(&self, point: Handle, value: &Value) -> Result<Encoded, String> {
        let spec = self.registry.spec(point).ok_or("The point no longer exists.")?;
        let command = spec.command.as_ref().ok_or("The point is read-only.")?;
        let meter = &mut Meter::default();
        meter.clock = self.meter.clock.clone();

        // Some lamps are turned on by setting their brightness, for which the last reported level is used.
        if let (Some(dimmer), Value::Bool(true)) = (&command.on_through, value)
            && let Some(dimmer) = self.registry.find(&spec.description.device, dimmer)
            && let Some(command) = self.registry.spec(dimmer).and_then(|spec| spec.command.as_ref())
        {
            let level = Value::Number(self.registry.last_number(dimmer).unwrap_or(100.0));
            return Ok(Encoded {
                expected: value.clone(),
                turns_on: None,
                ..command.encode(&level, meter)?
            });
        }

        let mut encoded = command.encode(value, meter)?;
        if command.is_call {
            shelly::number_call(&mut encoded, self.calls.fetch_add(1, Ordering::Relaxed));
        }
        Ok(encoded)
    }

    /// Returns the messages to publish after each connection to the broker: the devices' requests for state, and an
    /// `online` status under each additional discovery prefix.
    pub(crate) fn requests(&self) -> Vec<Publish> {
        let birth_message = |prefix| Publish {
            topic: format!("{prefix}/status"),
            payload: "online".to_owned(),
        };
        self.sources
            .values()
            .flat_map(|source| source.requests.clone())
            .chain(self.prefixes.iter().map(birth_message))
            .collect()
    }

    /// Notes that the broker may have lost the last wills of devices, as after a reconnection. Each point whose
    /// availability topics can say offline must now show a sign of life: an availability message or a fresh value.
    pub(crate) fn doubt(&mut self) {
        self.registry.doubt();
    }

    /// Marks the points that have shown no sign of life since [`Self::doubt`] as unavailable, until they show one.
    pub(crate) fn give_up(&mut self, changes: &mut Vec<Change>) {
        self.registry.give_up(changes);
    }

    /// Removes a device with its saved descriptions. Returns the topics whose retained messages would bring it back.
    pub(crate) fn forget(&mut self, device: &str, changes: &mut Vec<Change>) -> Vec<String> {
        self.meter.refill();

        let mut topics = self.registry.sources_of(device);
        let tasmota = [tasmota::config_topic(device), tasmota::sensors_topic(device)];
        topics.extend(
            tasmota
                .iter()
                .filter_map(|topic| Some(self.sources.get_key_value(&**topic)?.0.clone())),
        );

        let mut retained = Vec::new();
        for topic in topics {
            self.remove(&topic, changes);
            retained.push(shelly::online_topic(&topic).unwrap_or_else(|| topic.to_string()));
        }

        self.owners.forget(device);
        self.owners.save(changes);
        retained
    }

    /// Returns how often each limit was exceeded, by the limit's name in the metrics.
    pub(crate) fn exceeded(&self) -> Vec<(&'static str, u64)> {
        self.meter.counts()
    }

    /// Handles a description, or its withdrawal by an empty payload. Returns true if a new description is now in use,
    /// or an existing one was withdrawn.
    fn describe(&mut self, topic: &str, payload: &[u8], changes: &mut Vec<Change>) -> bool {
        self.rejected.remove(topic);
        if payload.len() > limits::DESCRIPTION_BYTES {
            self.meter.exceed(Limit::DescriptionSize);
            self.reject(topic, "The description is larger than 256 KiB.");
            return false;
        }

        if payload.trim_ascii().is_empty() {
            return self.remove(topic, changes);
        }

        let known = self.sources.get(topic).filter(|source| *source.payload == *payload);
        if known.is_some_and(|source| !source.partial) {
            return false;
        }

        let is_repeat = known.is_some();
        let installed = self
            .interpret(topic, payload)
            .and_then(|parsed| self.install(topic, payload, parsed, changes));
        match installed {
            Ok(true) if !is_repeat => {
                changes.push(Change::Save { topic: topic.to_owned(), payload: payload.to_vec() });
                return true;
            }
            Ok(_) => {}
            Err(reason) => self.reject(topic, &reason),
        }
        false
    }

    /// Parses a description, with the parser of the family to which its topic belongs.
    fn interpret(&mut self, topic: &str, payload: &[u8]) -> Result<Found, String> {
        let root = reading::object(payload)?;
        if let Some(address) = Address::parse(topic, &self.prefixes) {
            return discovery::describe(&address, &root, &mut self.templates, &mut self.meter);
        }

        match tasmota::address(topic) {
            Some((mac, tasmota::Part::Config)) => tasmota::describe_relays(mac, &root),
            Some((mac, tasmota::Part::Sensors)) => {
                let config = self.sources.get(&*tasmota::config_topic(mac));
                let config = config.and_then(|source| reading::object(&source.payload).ok());
                tasmota::describe_sensors(mac, config.as_ref(), &root)
            }
            None => shelly::describe(topic, &root),
        }
    }

    /// Derives the points of a stored description again, because something that they depend on has changed.
    fn reinterpret(&mut self, topic: &str, changes: &mut Vec<Change>) {
        let Some(payload) = self.sources.get(topic).map(|source| source.payload.clone()) else {
            return;
        };
        let installed = self
            .interpret(topic, &payload)
            .and_then(|parsed| self.install(topic, &payload, parsed, changes));
        if let Err(reason) = installed {
            self.remove(topic, changes);
            self.reject(topic, &reason);
        }
    }

    /// Replaces the points of a topic with those of its parsed description. Returns whether the description is kept,
    /// which usually requires it to have a point.
    fn install(
        &mut self,
        topic: &str,
        payload: &[u8],
        mut parsed: Found,
        changes: &mut Vec<Change>,
    ) -> Result<bool, String> {
        for loser in self.owners.settle(topic, &parsed, &self.registry) {
            self.reinterpret(&loser, changes);
        }
        self.owners.save(changes);
        self.owners.rename(topic, &mut parsed);

        for spec in &mut parsed.specs {
            let key = (spec.description.device.clone(), spec.description.point.clone());
            if let Some(&kind) = self.types.get(&key) {
                spec.retype(kind);
            }
        }

        self.clear_notices(topic);
        let former = self.sources.get(topic);
        let (former_points, former_bytes) = former.map_or((&[][..], 0), |source| (&source.points, source.weight));
        self.registry.admit(former_points, &mut parsed);
        if let Some(limit) = parsed.exceeded {
            self.meter.exceed(limit);
        }
        if parsed.specs.is_empty() && !parsed.keep_empty {
            self.remove(topic, changes);
            return parsed.problems.map_or(Ok(false), Err);
        }

        let estimated_bytes = limits::SOURCE_OVERHEAD + topic.len() + payload.len() + parsed.weight;
        let total_bytes = self.weight - former_bytes + estimated_bytes;
        if total_bytes > limits::DESCRIPTIONS_BYTES {
            self.meter.exceed(Limit::DescriptionMemory);
            return Err("All descriptions together would take more than 64 MiB.".to_owned());
        }
        self.weight = total_bytes;

        let is_partial = parsed.exceeded.is_some() || self.meter.is_spent();
        let (topic, former) = match self.sources.remove_entry(topic) {
            Some((topic, source)) => (topic, source.points),
            None => (Arc::from(topic), Box::default()),
        };
        let points = self
            .registry
            .replace(&topic, &former, parsed.specs, &mut self.meter, changes);
        let Found { problems, requests, .. } = parsed;
        self.sources.insert(
            topic,
            Source {
                payload: payload.into(),
                points,
                problems,
                weight: estimated_bytes,
                partial: is_partial,
                requests,
            },
        );
        Ok(true)
    }

    /// Removes the description on a topic. Returns whether there was one.
    fn remove(&mut self, topic: &str, changes: &mut Vec<Change>) -> bool {
        self.rejected.remove(topic);
        let Some((topic, source)) = self.sources.remove_entry(topic) else {
            return false;
        };
        self.clear_notices(&topic);
        self.weight -= source.weight;
        self.registry
            .replace(&topic, &source.points, Vec::new(), &mut self.meter, changes);
        changes.push(Change::Save { topic: topic.to_string(), payload: Vec::new() });
        true
    }

    /// Acts on a message from a Shelly that carries more than values, such as an answer or a change of its settings.
    fn follow_shelly(&mut self, topic: &str, notice: shelly::Notice<'_>, fresh: bool, changes: &mut Vec<Change>) {
        let shelly::Notice { prefix, device, event } = notice;
        let source = shelly::answer_topic(prefix);
        let known_outline = self.sources.get(&*source).map_or(&[][..], |source| &source.payload);

        match event {
            shelly::News::Changed => changes.extend(shelly::requests(prefix).map(Change::Ask)),
            shelly::News::Answer(answer) if answer.can_make_points() || !known_outline.is_empty() => {
                let outline = answer.merge(device, known_outline);
                self.describe_shelly(&source, device, &outline, changes);
                if let Some(offset) = answer.next_page() {
                    changes.push(Change::Ask(shelly::page_request(prefix, offset)));
                }
            }
            shelly::News::Mentions(key) if !shelly::has_component(known_outline, key) => {
                let reason = format!("The component {key} reports, but the device has not listed it.");
                if self.notice(topic, Notice::other(&reason)) {
                    changes.push(Change::Ask(shelly::page_request(prefix, 0)));
                }
            }
            shelly::News::Error { call: Some(call), text } if fresh => {
                // The error is also listed as skipped, because a command for an action has already ended when the
                // answer comes.
                let reason = format!("The device answered its last command with an error: {text}");
                self.notice(topic, Notice::other(&reason));
                let reason = format!("the device answered with an error: {text}");
                changes.push(Change::Refused { device: device.to_owned(), call, reason });
            }
            shelly::News::Error { call: None, text } => {
                self.reject(
                    &source,
                    &format!("The device answered the request for its status with an error: {text}"),
                );
            }
            shelly::News::Done => {
                self.notices.remove(topic);
            }
            shelly::News::Answer(_) | shelly::News::Mentions(_) | shelly::News::Error { .. } => {}
        }
    }

    /// Installs the description of a Shelly under `current_topic`. Removes what the device described under other
    /// MQTT prefixes, because it never withdraws those descriptions itself.
    fn describe_shelly(&mut self, current_topic: &str, device: &str, outline: &[u8], changes: &mut Vec<Change>) {
        if !self.describe(current_topic, outline, changes) {
            return;
        }

        for topic in self.registry.sources_of(device) {
            if *topic != *current_topic && shelly::online_topic(&topic).is_some() {
                self.remove(&topic, changes);
            }
        }
    }
}
