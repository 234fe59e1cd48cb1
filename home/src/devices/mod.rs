//! Translates between MQTT messages and points, without IO or clocks.
//!
//! Each family (`discovery`, `tasmota`, `shelly`) turns a description into [`spec::Spec`]s, which say where a point's
//! values come from and how it is set. The `registry` holds them, and applies all other messages to them.

mod command;
mod discovery;
mod limits;
mod reading;
mod registry;
mod shelly;
mod spec;
mod tasmota;
mod template;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::limits::{Limit, Meter};
use self::reading::Message;
use self::registry::Registry;
use self::spec::{Found, cut};
use self::template::Templates;
use crate::model::point::{Description, Value};

/// Handle of a described point. Handles are small, dense numbers; one is reused only after its [`Change::Removed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Handle(pub(crate) usize);

/// A message to publish, with QoS 0 and without the retain flag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Publish {
    pub(crate) topic: String,
    pub(crate) payload: String,
}

/// The messages that set a point.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Encoded {
    /// The command, and then any request for the resulting state.
    pub(crate) messages: Vec<Publish>,
    /// The report that confirms the command: the wanted value after a round trip through the device's scale.
    pub(crate) expected: Value,
    /// Id of a point of the same device that the messages also turn on. While it is off, nothing confirms them.
    pub(crate) turns_on: Option<String>,
}

/// An effect of a message.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Change {
    /// A point is new, or has a new description. A handle keeps its device and point ids. `Available` follows.
    Described(Handle, Box<Description>),
    Removed(Handle),
    /// A value of the point's type, or `None` for unknown. It is not `fresh` if it comes from a replay.
    Report {
        point: Handle,
        value: Option<Value>,
        fresh: bool,
    },
    Available(Handle, bool),
    /// A request for state.
    Ask(Publish),
    /// A message to save and to replay at each start, since it describes points. An empty payload deletes it.
    Save {
        topic: String,
        payload: Vec<u8>,
    },
}

/// A message that describes points.
struct Source {
    payload: Box<[u8]>,
    points: Box<[Handle]>,
    /// Reasons for which parts of the message are not used.
    problems: Option<String>,
    /// Estimated memory of the message and its points, in bytes.
    weight: usize,
    /// True if a limit cut it short, so that a repeat may yield more.
    partial: bool,
    request: Option<Publish>,
}

/// All described devices.
#[derive(Default)]
pub(crate) struct Devices {
    sources: BTreeMap<Arc<str>, Source>,
    /// Sum of the weights of `sources`.
    weight: usize,
    /// Topics whose last description was not used at all, with the reason.
    rejected: BTreeMap<String, String>,
    registry: Registry,
    templates: Templates,
    meter: Meter,
}

impl Devices {
    /// Handles a message, and appends its effects. A message is not `fresh` if it is a replay.
    pub(crate) fn receive(&mut self, topic: &str, payload: &[u8], fresh: bool, changes: &mut Vec<Change>) {
        if topic.len() > limits::TOPIC_BYTES {
            return;
        }
        self.meter.refill();
        if discovery::Address::parse(topic).is_some() {
            self.describe(topic, payload, changes);
            return;
        }
        let message = Message::new(payload);
        if let Some((mac, part)) = tasmota::address(topic) {
            if !self.describe(topic, payload, changes) {
                return;
            }
            if part == tasmota::Part::Config {
                self.reinterpret(&tasmota::sensors_topic(mac), changes);
            }
            // The values in a description are as old as the description.
            self.registry.deliver(topic, &message, false, &mut self.meter, changes);
            return;
        }
        match shelly::notice(topic, &message, &mut self.meter) {
            Some(shelly::Notice::Ask(request)) => changes.push(Change::Ask(request)),
            Some(shelly::Notice::Status { topic, device, outline }) => {
                self.describe_shelly(&topic, &device, &outline, changes);
            }
            None => {}
        }
        self.registry.deliver(topic, &message, fresh, &mut self.meter, changes);
    }

    /// Encodes a value that fits the description of a writable point. An error says why that is not possible.
    pub(crate) fn encode(&self, point: Handle, value: &Value) -> Result<Encoded, String> {
        let spec = self.registry.spec(point).ok_or("The point no longer exists.")?;
        let command = spec.command.as_ref().ok_or("The point is read-only.")?;
        if let (Some(dimmer), Value::Bool(true)) = (&command.on_through, value)
            && let Some(dimmer) = self.registry.find(&spec.description.device, dimmer)
            && let Some(command) = self.registry.spec(dimmer).and_then(|spec| spec.command.as_ref())
        {
            let level = Value::Number(self.registry.last_number(dimmer).unwrap_or(100.0));
            return Ok(Encoded { messages: command.encode(&level)?.messages, expected: value.clone(), turns_on: None });
        }
        command.encode(value)
    }

    /// Returns the requests for state to publish after each connection to the broker.
    pub(crate) fn requests(&self) -> Vec<Publish> {
        self.sources.values().filter_map(|source| source.request.clone()).collect()
    }

    /// Removes a device with its saved descriptions. Returns the topics whose retained messages would bring it back.
    pub(crate) fn forget(&mut self, device: &str, changes: &mut Vec<Change>) -> Vec<String> {
        self.meter.refill();
        let mut topics = self.registry.sources_of(device);
        let tasmota = [tasmota::config_topic(device), tasmota::sensors_topic(device)];
        topics.extend(tasmota.iter().filter_map(|topic| Some(self.sources.get_key_value(&**topic)?.0.clone())));
        let mut retained = Vec::new();
        for topic in topics {
            self.remove(&topic, changes);
            retained.push(shelly::online_topic(&topic).unwrap_or_else(|| topic.to_string()));
        }
        retained
    }

    /// Returns the topics of descriptions that are not used, wholly or in part, each with the reason.
    pub(crate) fn skipped(&self) -> Vec<(String, String)> {
        let rejected = self.rejected.iter().map(|(topic, reason)| (&**topic, reason.clone()));
        let partly = self.sources.iter().filter_map(|(topic, source)| Some((&**topic, source.problems.clone()?)));
        let mut skipped = BTreeMap::<&str, String>::new();
        for (topic, reason) in rejected.chain(self.registry.problems()).chain(partly) {
            if let Some(reasons) = skipped.get_mut(topic) {
                spec::append_reason(reasons, &reason);
            } else if skipped.len() < limits::SKIPPED {
                skipped.insert(topic, reason);
            }
        }
        skipped.into_iter().map(|(topic, reason)| (topic.to_owned(), reason)).collect()
    }

    /// Returns how often each limit was exceeded, by the limit's name in the metrics.
    pub(crate) fn exceeded(&self) -> Vec<(&'static str, u64)> {
        self.meter.counts()
    }

    /// Handles a description. Returns whether it was new and is now in use.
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
        let repeated = known.is_some();
        match self.interpret(topic, payload).and_then(|found| self.install(topic, payload, found, changes)) {
            Ok(true) if !repeated => {
                changes.push(Change::Save { topic: topic.to_owned(), payload: payload.to_vec() });
                return true;
            }
            Ok(_) => {}
            Err(reason) => self.reject(topic, &reason),
        }
        false
    }

    fn interpret(&mut self, topic: &str, payload: &[u8]) -> Result<Found, String> {
        let root = reading::object(payload)?;
        if let Some(address) = discovery::Address::parse(topic) {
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

    /// Derives the points of a description again, since another that it depends on has changed.
    fn reinterpret(&mut self, topic: &str, changes: &mut Vec<Change>) {
        let Some(payload) = self.sources.get(topic).map(|source| source.payload.clone()) else { return };
        let installed = self.interpret(topic, &payload).and_then(|found| self.install(topic, &payload, found, changes));
        if let Err(reason) = installed {
            self.remove(topic, changes);
            self.reject(topic, &reason);
        }
    }

    /// Replaces the points of a topic. Returns whether the description is kept.
    fn install(
        &mut self,
        topic: &str,
        payload: &[u8],
        mut found: Found,
        changes: &mut Vec<Change>,
    ) -> Result<bool, String> {
        let former = self.sources.get(topic);
        let (former_points, former_weight) = former.map_or((&[][..], 0), |source| (&source.points, source.weight));
        self.registry.admit(former_points, &mut found);
        if let Some(limit) = found.exceeded {
            self.meter.exceed(limit);
        }
        if found.specs.is_empty() && !found.keep_empty {
            self.remove(topic, changes);
            return found.problems.map_or(Ok(false), Err);
        }
        let weight = limits::SOURCE_OVERHEAD + topic.len() + payload.len() + found.weight;
        if self.weight - former_weight + weight > limits::DESCRIPTIONS_BYTES {
            self.meter.exceed(Limit::DescriptionMemory);
            return Err("All descriptions together would take more than 64 MiB.".to_owned());
        }
        self.weight = self.weight - former_weight + weight;
        let partial = found.exceeded.is_some() || self.meter.is_spent();
        let (topic, former) = match self.sources.remove_entry(topic) {
            Some((topic, source)) => (topic, source.points),
            None => (Arc::from(topic), Box::default()),
        };
        let points = self.registry.replace(&topic, &former, found.specs, &mut self.meter, changes);
        let Found { problems, request, .. } = found;
        self.sources.insert(topic, Source { payload: payload.into(), points, problems, weight, partial, request });
        Ok(true)
    }

    /// Removes the description on a topic. Returns whether there was one.
    fn remove(&mut self, topic: &str, changes: &mut Vec<Change>) -> bool {
        self.rejected.remove(topic);
        let Some((topic, source)) = self.sources.remove_entry(topic) else { return false };
        self.weight -= source.weight;
        self.registry.replace(&topic, &source.points, Vec::new(), &mut self.meter, changes);
        changes.push(Change::Save { topic: topic.to_string(), payload: Vec::new() });
        true
    }

    /// Describes a Shelly, and removes what it described under other prefixes, since it never withdraws that itself.
    fn describe_shelly(&mut self, present: &str, device: &str, outline: &[u8], changes: &mut Vec<Change>) {
        if !self.describe(present, outline, changes) {
            return;
        }
        for topic in self.registry.sources_of(device) {
            if *topic != *present && shelly::online_topic(&topic).is_some() {
                self.remove(&topic, changes);
            }
        }
    }

    fn reject(&mut self, topic: &str, reason: &str) {
        if self.rejected.len() < limits::SKIPPED {
            self.rejected.insert(topic.to_owned(), cut(reason, limits::REASON_BYTES).to_owned());
        } else {
            self.meter.exceed(Limit::Skipped);
        }
    }
}
