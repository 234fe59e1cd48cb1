//! Translates between the MQTT messages of devices and their points, without IO or clocks.
//!
//! A device announces its points in a *description*. Each family of devices (`discovery`, `tasmota`, `shelly`) turns a
//! description into `spec::PointSpec`s, which say where a point's values come from and how it is set. The `registry`
//! holds the specs, and applies all other messages to them.
//!
//! A message is *fresh* if the device has just sent it. Otherwise it is a *replay*, such as a retained message that the
//! broker delivers again.

mod absence;
mod color;
mod command;
mod decode;
mod delivery;
mod discovery;
mod formula;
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
mod timer;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result, anyhow, bail};
use jiff::tz::TimeZone;

use self::color::Color;
use self::discovery::DiscoveryTopic;
pub use self::formula::Formula;
use self::ids::IdOwners;
use self::limits::{FuelMeter, Limit};
use self::reading::DeviceMessage;
use self::registry::PointRegistry;
use self::skipped::SkipNotice;
use self::spec::ParsedDescription;
use self::template::TemplateCache;
pub(crate) use self::timer::DeviceTimer;
use crate::model::point::{Description, PointKind, Value};

/// The handle of a described point. Handles are small, dense numbers, and are reused only after
/// [`DeviceChange::Removed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PointHandle(pub(crate) usize);

/// A message to publish, with QoS 0 and without the retain flag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish {
    pub topic: String,
    pub payload: String,
}

/// The messages that set a point, and the means to recognise the device's confirmation.
#[derive(Debug, Clone, PartialEq)]
pub struct EncodedCommand {
    /// The messages to publish, in order: the command with any that accompany it, such as a request for the resulting
    /// state.
    pub messages: Vec<Publish>,
    /// The report that confirms the command: the wanted value after a round trip through the device's scale.
    pub expected: Value,
    /// The id of another point of the same device that the messages also turn on, such as the lamp of a brightness.
    /// While that point is off, no report confirms the command.
    pub(crate) turns_on: Option<String>,
    /// The id of the call to a Shelly, by which a [`DeviceChange::Refused`] identifies the command.
    pub(crate) call_id: Option<u32>,
    /// The most by which a reported colour channel may differ from the expected one, because lamps round.
    tolerance: u8,
}

impl EncodedCommand {
    /// Returns the command for a point that belongs to no device, and so needs no messages.
    pub(crate) fn without_messages(value: Value) -> Self {
        Self {
            messages: Vec::new(),
            expected: value,
            turns_on: None,
            call_id: None,
            tolerance: 0,
        }
    }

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
pub enum DeviceChange {
    /// A point is new, or has a new description. A handle keeps its device and point ids. This change is always
    /// followed by `Available`.
    Described(PointHandle, Box<Description>),
    Removed(PointHandle),
    /// A point has a value of its type, or `None` for unknown. The value is not `fresh` if it comes from a replay.
    Report {
        point: PointHandle,
        value: Option<Value>,
        fresh: bool,
    },
    /// A counter has named the time at which it last began to count from 0. Its fresh `Report` follows.
    LastReset(PointHandle, String),
    Available(PointHandle, bool),
    /// A device has answered that it has carried out a command.
    Accepted {
        device: String,
        call: u32,
    },
    /// A device has answered a command with an error.
    Refused {
        device: String,
        call: u32,
        reason: String,
    },
    /// A request for a device's state, which the caller must publish.
    RequestState(Publish),
    /// A message that the caller must save and replay at each start, because it describes points. An empty payload
    /// deletes the saved message.
    Save {
        topic: String,
        payload: Vec<u8>,
    },
}

/// A description that is in use, with the points that it claims.
struct DescriptionSource {
    payload: Box<[u8]>,
    points: Box<[PointHandle]>,
    /// The reasons why parts of the description are not used.
    problems: Option<String>,
    /// The estimated memory of the description and its points, in bytes.
    estimated_bytes: usize,
    /// True if a limit cut the description short, so that receiving it again may yield more points.
    is_partial: bool,
    /// The requests for state to publish after each connection to the broker.
    requests: Vec<Publish>,
}

/// The translator between MQTT messages and points, with the state of all described devices.
#[derive(Default)]
pub struct DeviceTranslator {
    /// The descriptions in use, by topic.
    sources: BTreeMap<Arc<str>, DescriptionSource>,
    /// The estimated memory of all `sources`, in bytes.
    estimated_bytes: usize,
    /// Topics whose last description was not used at all, with the reason.
    rejected: BTreeMap<String, String>,
    /// The topics of unused messages other than descriptions, with the reason.
    notices: BTreeMap<String, SkipNotice>,
    /// Discovery prefixes besides `homeassistant`.
    prefixes: Vec<String>,
    /// The types that the owner has chosen, by device and point.
    type_overrides: BTreeMap<(String, String), PointKind>,
    /// The owners of the point ids that several descriptions want.
    owners: IdOwners,
    /// Counts the calls to Shelly devices, to give each call its id.
    call_count: AtomicU32,
    registry: PointRegistry,
    templates: TemplateCache,
    meter: FuelMeter,
}

impl DeviceTranslator {
    /// Sets the discovery prefixes that are accepted besides `homeassistant`. They apply to later messages.
    pub(crate) fn set_prefixes(&mut self, prefixes: Vec<String>) {
        self.prefixes = prefixes;
        self.prefixes.retain(|prefix| prefix != discovery::DEFAULT_PREFIX);
    }

    /// Returns a handle that no device's point gets until it is released. The caller uses it for a point of its own.
    pub(crate) fn reserve_handle(&mut self) -> PointHandle {
        self.registry.reserve_handle()
    }

    pub(crate) fn release_handle(&mut self, handle: PointHandle) {
        self.registry.release_handle(handle);
    }

    /// Sets the Unix time, in milliseconds, that templates see.
    pub(crate) fn set_time(&mut self, unix_millis: i64) {
        self.meter.clock.wall = unix_millis;
    }

    /// Sets the zone of the local time in templates. Without one, it is UTC.
    pub(crate) fn set_zone(&mut self, zone: Option<TimeZone>) {
        self.meter.clock.zone = zone;
    }

    /// Overrides the types of read-only points, present or future, as numbers or texts. `types` is keyed by the ids of
    /// device and point. Points that it omits return to their own type.
    pub(crate) fn set_types(&mut self, types: BTreeMap<(String, String), PointKind>, changes: &mut Vec<DeviceChange>) {
        let former = std::mem::replace(&mut self.type_overrides, types);
        let changed = former
            .keys()
            .chain(self.type_overrides.keys())
            .filter(|key| former.get(key) != self.type_overrides.get(key));
        let topics: BTreeSet<_> = changed
            .flat_map(|(device, _)| self.registry.sources_of(device))
            .collect();

        for topic in topics {
            self.meter.refill();
            self.reparse_description(&topic, changes);
        }
    }

    /// Prepares for replaying the saved messages at a start. The caller may drop the [`DeviceChange::Save`]s that the
    /// replay itself produces.
    pub(crate) fn begin_restore(&mut self, saved: &[(String, impl AsRef<[u8]>)]) {
        self.owners.is_restoring = true;
        for (topic, payload) in saved {
            self.owners.restore(topic, payload.as_ref());
        }
    }

    /// Ends the replay of the saved messages. Returns a `DeviceChange::Save` for each contested point id that got an
    /// owner during the replay.
    pub(crate) fn end_restore(&mut self) -> Vec<DeviceChange> {
        let mut changes = Vec::new();
        self.owners.is_restoring = false;
        self.owners.save(&mut changes);
        changes
    }

    /// Handles an MQTT message, and appends its effects to `changes`. A message is not `fresh` if it is a replay.
    pub fn receive(&mut self, topic: &str, payload: &[u8], fresh: bool, changes: &mut Vec<DeviceChange>) {
        // The owners of point ids are saved under pseudo-topics, which no real message has.
        if topic.len() > limits::TOPIC_BYTES_MAX || topic.starts_with(ids::OWNER_TOPIC_PREFIX) {
            return;
        }

        if topic.contains(['+', '#']) {
            return self.note_wildcard_topic(topic, payload);
        }

        self.meter.refill();
        if DiscoveryTopic::parse(topic, &self.prefixes).is_some() {
            self.on_description(topic, payload, changes);
            return;
        }

        let message = DeviceMessage::new(payload);
        if let Some((mac, part)) = tasmota::parse_topic(topic) {
            if !self.on_description(topic, payload, changes) {
                return;
            }
            if part == tasmota::DescriptionPart::Config {
                // The sensors are described in a second message, whose points depend on the config.
                self.reparse_description(&tasmota::sensors_topic(mac), changes);
            }

            // A Tasmota's description includes sensor values. They are as old as the description, so they are not
            // fresh.
            let fresh = false;
            self.registry.deliver(topic, &message, fresh, &mut self.meter, changes);
            return;
        }

        match shelly::parse_notice(topic, &message, &mut self.meter) {
            Some(notice) => self.on_shelly_notice(topic, notice, fresh, changes),
            None => self.note_unused_message(topic, &message),
        }
        self.registry.deliver(topic, &message, fresh, &mut self.meter, changes);
    }

    /// Returns the messages that set a writable point to a value, which must fit the point's description. The error
    /// explains to the user why that is not possible.
    pub fn encode(&self, point: PointHandle, value: &Value) -> Result<EncodedCommand> {
        let spec = self.registry.spec(point).context("The point no longer exists.")?;
        let command = spec.command.as_ref().context("The point is read-only.")?;
        let meter = &mut FuelMeter::default();
        meter.clock = self.meter.clock.clone();

        // Some lamps are turned on by setting their brightness, for which the last reported level is used.
        if let (Some(dimmer), Value::Bool(true)) = (&command.on_via_brightness, value)
            && let Some(dimmer) = self.registry.find(&spec.description.device, dimmer)
            && let Some(command) = self.registry.spec(dimmer).and_then(|spec| spec.command.as_ref())
        {
            let level = Value::Number(self.registry.last_number(dimmer).unwrap_or(100.0));
            return Ok(EncodedCommand {
                expected: value.clone(),
                turns_on: None,
                ..command.encode(&level, meter)?
            });
        }

        let mut encoded = command.encode(value, meter)?;
        if command.is_rpc_call {
            shelly::assign_call_id(&mut encoded, self.call_count.fetch_add(1, Ordering::Relaxed));
        }
        Ok(encoded)
    }

    /// Returns the timer with which the device can turn a point off by itself, if it has one.
    pub(crate) fn timer(&self, point: PointHandle) -> Option<DeviceTimer> {
        self.registry.spec(point)?.command.as_ref()?.timer.clone()
    }

    /// Returns whether a point's own device says when it goes offline. The signal of Zigbee2MQTT itself does not count.
    pub(crate) fn has_availability(&self, point: PointHandle) -> bool {
        let signals = self
            .registry
            .spec(point)
            .map_or(&[][..], |spec| &spec.availability.signals);
        signals
            .iter()
            .any(|signal| !signal.input.topic.ends_with("/bridge/state"))
    }

    /// Returns the messages to publish after each connection to the broker: the devices' requests for state, and an
    /// `online` status under each additional discovery prefix.
    pub(crate) fn state_requests(&self) -> Vec<Publish> {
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
    pub(crate) fn start_liveness_check(&mut self) {
        self.registry.start_liveness_check();
    }

    /// Marks the points that have shown no sign of life since [`Self::start_liveness_check`] as unavailable, until they
    /// show one.
    pub(crate) fn end_liveness_check(&mut self, changes: &mut Vec<DeviceChange>) {
        self.registry.end_liveness_check(changes);
    }

    /// Removes a device with its saved descriptions. Returns the topics whose retained messages would bring it back.
    pub(crate) fn forget_device(&mut self, device: &str, changes: &mut Vec<DeviceChange>) -> Vec<String> {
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
            self.remove_description(&topic, changes);
            retained.push(shelly::online_topic(&topic).unwrap_or_else(|| topic.to_string()));
        }

        self.owners.forget_device(device);
        self.owners.save(changes);
        retained
    }

    /// Returns how often each limit was exceeded, by the limit's name in the metrics.
    pub(crate) fn exceeded_limits(&self) -> Vec<(&'static str, u64)> {
        self.meter.excess_counts()
    }

    /// Handles a description, or its withdrawal by an empty payload. Returns true if a new description is now in use,
    /// or an existing one was withdrawn.
    fn on_description(&mut self, topic: &str, payload: &[u8], changes: &mut Vec<DeviceChange>) -> bool {
        self.rejected.remove(topic);
        if payload.len() > limits::DESCRIPTION_BYTES_MAX {
            self.meter.count_exceeded_limit(Limit::DescriptionSize);
            self.reject_description(topic, "The description is larger than 256 KiB.");
            return false;
        }

        if payload.trim_ascii().is_empty() {
            return self.remove_description(topic, changes);
        }

        let known = self.sources.get(topic).filter(|source| *source.payload == *payload);
        if known.is_some_and(|source| !source.is_partial) {
            return false;
        }

        let is_repeat = known.is_some();
        let installed = self
            .parse_description(topic, payload)
            .and_then(|parsed| self.install_description(topic, payload, parsed, changes));
        match installed {
            Ok(true) if !is_repeat => {
                changes.push(DeviceChange::Save { topic: topic.to_owned(), payload: payload.to_vec() });
                return true;
            }
            Ok(_) => {}
            Err(reason) => self.reject_description(topic, &format!("{reason:#}")),
        }
        false
    }

    /// Parses a description, with the parser of the family to which its topic belongs.
    fn parse_description(&mut self, topic: &str, payload: &[u8]) -> Result<ParsedDescription> {
        let root = reading::parse_object(payload)?;
        if let Some(address) = DiscoveryTopic::parse(topic, &self.prefixes) {
            return discovery::parse_description(&address, &root, &mut self.templates, &mut self.meter);
        }

        match tasmota::parse_topic(topic) {
            Some((mac, tasmota::DescriptionPart::Config)) => tasmota::parse_config(mac, &root),
            Some((mac, tasmota::DescriptionPart::Sensors)) => {
                let config = self.sources.get(&*tasmota::config_topic(mac));
                let config = config.and_then(|source| reading::parse_object(&source.payload).ok());
                tasmota::parse_sensors(mac, config.as_ref(), &root)
            }
            None => shelly::parse_outline(topic, &root),
        }
    }

    /// Derives the points of a stored description again, because something that they depend on has changed.
    fn reparse_description(&mut self, topic: &str, changes: &mut Vec<DeviceChange>) {
        let Some(payload) = self.sources.get(topic).map(|source| source.payload.clone()) else {
            return;
        };
        let installed = self
            .parse_description(topic, &payload)
            .and_then(|parsed| self.install_description(topic, &payload, parsed, changes));
        if let Err(reason) = installed {
            self.remove_description(topic, changes);
            self.reject_description(topic, &format!("{reason:#}"));
        }
    }

    /// Replaces the points of a topic with those of its parsed description. Returns whether the description is kept,
    /// which usually requires it to have a point.
    fn install_description(
        &mut self,
        topic: &str,
        payload: &[u8],
        mut parsed: ParsedDescription,
        changes: &mut Vec<DeviceChange>,
    ) -> Result<bool> {
        // Several descriptions may want the same point id. One of them owns it, and the others get alternative ids.
        for loser in self.owners.settle_contests(topic, &parsed, &self.registry) {
            self.reparse_description(&loser, changes);
        }
        self.owners.save(changes);
        self.owners.rename_contested(topic, &mut parsed);

        for spec in &mut parsed.specs {
            let key = (spec.description.device.clone(), spec.description.point.clone());
            if let Some(&kind) = self.type_overrides.get(&key) {
                spec.override_kind(kind);
            }
        }

        self.clear_notices(topic);
        let former = self.sources.get(topic);
        let (former_points, former_bytes) =
            former.map_or((&[][..], 0), |source| (&source.points, source.estimated_bytes));
        self.registry.enforce_limits(former_points, &mut parsed);
        if let Some(limit) = parsed.exceeded_limit {
            self.meter.count_exceeded_limit(limit);
        }
        if parsed.specs.is_empty() && !parsed.keep_empty {
            self.remove_description(topic, changes);
            return parsed.problems.map_or(Ok(false), |problems| Err(anyhow!(problems)));
        }

        let estimated_bytes = limits::SOURCE_OVERHEAD_BYTES + topic.len() + payload.len() + parsed.estimated_bytes;
        let total_bytes = self.estimated_bytes - former_bytes + estimated_bytes;
        if total_bytes > limits::ALL_DESCRIPTIONS_BYTES_MAX {
            self.meter.count_exceeded_limit(Limit::DescriptionMemory);
            bail!("All descriptions together would take more than 64 MiB.");
        }
        self.estimated_bytes = total_bytes;

        let is_partial = parsed.exceeded_limit.is_some() || self.meter.is_exhausted();
        let (topic, former) = match self.sources.remove_entry(topic) {
            Some((topic, source)) => (topic, source.points),
            None => (Arc::from(topic), Box::default()),
        };
        let points = self
            .registry
            .replace_claims(&topic, &former, parsed.specs, &mut self.meter, changes);
        let ParsedDescription { problems, requests, .. } = parsed;
        self.sources.insert(
            topic,
            DescriptionSource {
                payload: payload.into(),
                points,
                problems,
                estimated_bytes,
                is_partial,
                requests,
            },
        );
        Ok(true)
    }

    /// Removes the description on a topic. Returns whether there was one.
    fn remove_description(&mut self, topic: &str, changes: &mut Vec<DeviceChange>) -> bool {
        self.rejected.remove(topic);
        let Some((topic, source)) = self.sources.remove_entry(topic) else {
            return false;
        };
        self.clear_notices(&topic);
        self.estimated_bytes -= source.estimated_bytes;
        self.registry
            .replace_claims(&topic, &source.points, Vec::new(), &mut self.meter, changes);
        changes.push(DeviceChange::Save { topic: topic.to_string(), payload: Vec::new() });
        true
    }

    /// Acts on a message from a Shelly that carries more than values, such as an answer or a change of its settings.
    fn on_shelly_notice(
        &mut self,
        topic: &str,
        notice: shelly::ShellyNotice<'_>,
        fresh: bool,
        changes: &mut Vec<DeviceChange>,
    ) {
        let shelly::ShellyNotice { prefix, device, event } = notice;
        let source = shelly::answer_topic(prefix);
        let known_outline = self.sources.get(&*source).map_or(&[][..], |source| &source.payload);

        match event {
            shelly::ShellyEvent::Changed => {
                changes.extend(shelly::describing_requests(prefix).map(DeviceChange::RequestState));
            }
            shelly::ShellyEvent::Answer(answer) if answer.can_make_points() || !known_outline.is_empty() => {
                let outline = answer.merge(device, known_outline);
                self.install_shelly_outline(&source, device, &outline, changes);
                if let Some(offset) = answer.next_page_offset() {
                    changes.push(DeviceChange::RequestState(shelly::page_request(prefix, offset)));
                }
            }
            shelly::ShellyEvent::ComponentMentioned(key) if !shelly::has_component(known_outline, key) => {
                let reason = format!("The component {key} reports, but the device has not listed it.");
                if self.add_notice(topic, SkipNotice::other(&reason)) {
                    changes.push(DeviceChange::RequestState(shelly::page_request(prefix, 0)));
                }
            }
            shelly::ShellyEvent::Error { call: Some(call), text } if fresh => {
                // The error is also listed as skipped, because a command for an action has already ended when the
                // answer comes.
                let reason = format!("The device answered its last command with an error: {text}");
                self.add_notice(topic, SkipNotice::other(&reason));
                let reason = format!("the device answered with an error: {text}");
                changes.push(DeviceChange::Refused { device: device.to_owned(), call, reason });
            }
            shelly::ShellyEvent::Error { call: None, text } => {
                self.reject_description(
                    &source,
                    &format!("The device answered the request for its status with an error: {text}"),
                );
            }
            shelly::ShellyEvent::CommandDone { call } => {
                self.notices.remove(topic);
                changes.extend(fresh.then(|| DeviceChange::Accepted { device: device.to_owned(), call }));
            }
            shelly::ShellyEvent::Answer(_)
            | shelly::ShellyEvent::ComponentMentioned(_)
            | shelly::ShellyEvent::Error { .. } => {}
        }
    }

    /// Installs a Shelly's outline under `current_topic`. Removes what the device described under other MQTT prefixes,
    /// because it never withdraws those descriptions itself.
    fn install_shelly_outline(
        &mut self,
        current_topic: &str,
        device: &str,
        outline: &[u8],
        changes: &mut Vec<DeviceChange>,
    ) {
        if !self.on_description(current_topic, outline, changes) {
            return;
        }

        for topic in self.registry.sources_of(device) {
            if *topic != *current_topic && shelly::online_topic(&topic).is_some() {
                self.remove_description(&topic, changes);
            }
        }
    }
}
