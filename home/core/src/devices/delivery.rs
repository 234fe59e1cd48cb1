//! Applies an MQTT message to the points that listen to its topic, on behalf of the registry. It also remembers why a
//! point could not use a message, for the list of skipped messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::absence::{self, MISSED_REPORTS_MAX};
use super::decode::{NumberScale, ValueDecoder, is_newer};
use super::limits::FuelMeter;
use super::reading::{DeviceMessage, ExtractError, payloads_match};
use super::spec::{AvailabilityMode, PointSpec, bounded_text, truncate};
use super::template::Template;
use super::topics::Listener;
use super::{DeviceChange, PointHandle, Publish};
use crate::model::point::{PointKind, Value};

/// The number of successive unreadable messages that a point tolerates once it has had a value, because different
/// messages may share a topic.
const FAILURES_MAX: u8 = 9;

/// A point as one description defines it. Several descriptions may claim the same point.
pub(super) struct PointClaim {
    /// The topic of the description.
    pub(super) source: Arc<str>,
    pub(super) spec: PointSpec,
}

/// A described point, with its availability and the state that it keeps between messages.
pub(super) struct RegisteredPoint {
    pub(super) active: PointClaim,
    /// Later claims to the same point. The first of them takes over when the active one is withdrawn.
    pub(super) waiting: Vec<PointClaim>,
    /// One bit for each signal, which is set if the signal last said online.
    online_signals: u32,
    /// True if the point's signals, taken together, say online.
    is_online: bool,
    liveness: Liveness,
    /// The start of the last signal's text, if it said neither online nor offline.
    unknown_signal: Option<Box<str>>,
    pub(super) memory: PointMemory,
}

/// Tracks whether a point has shown a sign of life since a reconnection. The broker may have lost the device's last
/// will in the meantime.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Liveness {
    Alive,
    /// The point has not shown a sign of life yet, but still counts as available.
    Suspect,
    /// The wait has ended without a sign of life, so the point is unavailable.
    Lost,
}

/// The state that a point keeps between its reports.
#[derive(Default)]
pub(super) struct PointMemory {
    pub(super) last_number: Option<f64>,
    /// The number of successive reports of the device that have lacked this point.
    pub(super) missed_reports: u8,
    ignored: Option<IgnoredReport>,
    /// The number of further unreadable messages that are tolerated before the problem is listed.
    failures_left: u8,
    /// The installed and the latest version.
    versions: Option<Box<[Option<Value>; 2]>>,
}

/// The reason why a report gave no value.
enum IgnoredReport {
    /// The text could not be decoded. This is its start.
    Undecodable(Box<str>),
    /// The text could not be extracted from the message.
    Unreadable(ExtractError),
}

impl RegisteredPoint {
    pub(super) fn new(active: PointClaim) -> Self {
        let mut point = Self {
            active,
            waiting: Vec::new(),
            online_signals: 0,
            is_online: false,
            liveness: Liveness::Alive,
            unknown_signal: None,
            memory: PointMemory::default(),
        };
        point.reset_availability();
        point
    }

    pub(super) fn is_available(&self) -> bool {
        self.is_online && self.liveness != Liveness::Lost && !self.is_missing()
    }

    /// Returns whether the point's sensor has vanished from its device's reports.
    fn is_missing(&self) -> bool {
        self.memory.missed_reports >= MISSED_REPORTS_MAX
    }

    /// Starts waiting for a sign of life, if the point has signals that can say offline.
    pub(super) fn start_liveness_check(&mut self) {
        let signals = &self.active.spec.availability.signals;
        let can_say_offline = signals.iter().any(|signal| signal.online != signal.offline);
        if self.liveness == Liveness::Alive && can_say_offline {
            self.liveness = Liveness::Suspect;
        }
    }

    /// Stops waiting for a sign of life. Returns whether the point has become unavailable as a result.
    pub(super) fn end_liveness_check(&mut self) -> bool {
        let is_lost = self.liveness == Liveness::Suspect;
        if is_lost {
            self.liveness = Liveness::Lost;
        }
        is_lost && self.is_online
    }

    /// Returns the reason why the point's last report or signal was not used, if there is one.
    pub(super) fn problem(&self) -> Option<String> {
        let spec = &self.active.spec;
        let id = &spec.description.point;
        let mut command_templates = spec
            .command
            .iter()
            .flat_map(|command| command.template.iter().chain(&command.off_template));
        if spec
            .slots()
            .any(|input| input.extract.has_template(Template::is_stopped))
            || command_templates.any(|template| template.is_stopped())
        {
            return Some(format!(
                "A template of {id} used more than its 10,000 units of fuel, and is not run again."
            ));
        }

        if let Some(payload) = self.unknown_signal.as_ref().filter(|_| !self.is_online) {
            return Some(format!(
                "The availability {payload:?} was ignored: the description has other words for it."
            ));
        }

        if self.is_missing() {
            return Some(format!(
                "{id} is missing from the device's reports: check the sensor and its wiring."
            ));
        }

        Some(match self.memory.ignored.as_ref()? {
            IgnoredReport::Unreadable(error) => format!("The reports of {id} cannot be read: {}.", error.reason()),
            IgnoredReport::Undecodable(text) => {
                let is_word = !text.contains(|letter: char| letter.is_ascii_digit());
                let is_sensor = spec.decode == ValueDecoder::Number(NumberScale::Identity) && spec.command.is_none();
                let remedy = if is_sensor && is_word {
                    " If it reports words, set its type to text."
                } else {
                    ""
                };
                format!(
                    "The last report of {id} was ignored: {text:?} is not {}.{remedy}",
                    spec.decode.describe_expected(text)?
                )
            }
        })
    }

    /// Forgets all signals, and returns to the availability that the point has before its first signal.
    pub(super) fn reset_availability(&mut self) {
        let availability = &self.active.spec.availability;
        self.online_signals = 0;
        self.unknown_signal = None;
        self.liveness = Liveness::Alive;
        self.is_online = availability.is_presumed_online || availability.signals.is_empty();
    }

    /// Records what the signal with this index says, and recomputes the availability.
    fn record_signal(&mut self, index: usize, online: bool) {
        self.unknown_signal = None;
        self.liveness = Liveness::Alive;
        if online {
            self.online_signals |= 1 << index;
        } else {
            self.online_signals &= !(1 << index);
        }

        let availability = &self.active.spec.availability;
        self.is_online = match availability.mode {
            AvailabilityMode::All => self.online_signals.count_ones() as usize == availability.signals.len(),
            AvailabilityMode::Any => self.online_signals != 0,
            AvailabilityMode::Latest => online,
        };
    }
}

/// The delivery of one message. Call `apply` for each listener, and then `finish`.
pub(super) struct MessageDelivery<'a, 'm> {
    points: &'a mut [Option<RegisteredPoint>],
    message: &'a DeviceMessage<'m>,
    fresh: bool,
    changes: &'a mut Vec<DeviceChange>,
    /// The requests for state to publish. They are keyed by topic, because all points of a device have the same
    /// request.
    requests: BTreeMap<String, String>,
    /// The inputs that are read in `finish`, after all signals have been applied.
    queued_inputs: Vec<Listener>,
    /// The points for which the message says offline.
    offline_points: BTreeSet<PointHandle>,
    /// The values of the points that say whether an update is available. They are reported once both versions in the
    /// message have been read.
    updates: Vec<(PointHandle, Option<Value>)>,
}

impl<'a, 'm> MessageDelivery<'a, 'm> {
    pub(super) fn new(
        points: &'a mut [Option<RegisteredPoint>],
        message: &'a DeviceMessage<'m>,
        fresh: bool,
        changes: &'a mut Vec<DeviceChange>,
    ) -> Self {
        Self {
            points,
            message,
            fresh,
            changes,
            requests: BTreeMap::new(),
            queued_inputs: Vec::new(),
            offline_points: BTreeSet::new(),
            updates: Vec::new(),
        }
    }

    /// Applies the message to a listener that is a signal. An input is only queued, because its value must wait until
    /// all signals have been applied.
    pub(super) fn apply(&mut self, (handle, slot): Listener, meter: &mut FuelMeter) {
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };
        let spec = &point.active.spec;
        meter.spend(4);
        if meter.is_exhausted() {
            return;
        }

        if slot < spec.inputs.len() {
            self.queued_inputs.push((handle, slot));
            return;
        }

        let index = slot - spec.inputs.len();
        let signal = &spec.availability.signals[index];
        let Ok(part) = signal.input.extract.apply(self.message, meter) else {
            return;
        };
        let online = payloads_match(part.trim(), signal.online.trim());
        if !online && !payloads_match(part.trim(), signal.offline.trim()) {
            point.unknown_signal = (!part.is_empty()).then(|| truncate(&part, 40).into());
            return;
        }

        // A device that comes online may have to be asked for its state.
        if online && let Some(request) = &spec.availability.request {
            self.requests.insert(request.topic.clone(), request.payload.clone());
        }
        if !online {
            self.offline_points.insert(handle);
        }

        let was_available = point.is_available();
        point.record_signal(index, online);
        if point.is_available() != was_available {
            self.changes.push(DeviceChange::Available(handle, !was_available));
        }
    }

    /// Reads the value of one input from the message, and reports it.
    fn read_input(&mut self, (handle, slot): Listener, meter: &mut FuelMeter) {
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };
        let spec = &point.active.spec;
        // A value in the very message that makes the point unavailable is only a placeholder.
        let is_placeholder = !point.is_online && self.offline_points.contains(&handle);
        if is_placeholder || meter.is_exhausted() || (!self.fresh && spec.description.kind == PointKind::Event) {
            return;
        }

        let extract = &spec.inputs[slot].extract;
        let memory = &mut point.memory;
        let is_event = spec.description.kind == PointKind::Event;
        let part = match extract.apply(self.message, meter) {
            Ok(part) => part,
            // The message is about something else.
            Err(ExtractError::Absent) => return,
            // An event's template picks it from messages that mostly lack it, so this is no failure.
            Err(ExtractError::Undefined) if is_event => return,
            // An empty message only deletes a retained message, so it is no failure either.
            Err(_) if self.message.text(meter) == Some("") => return,
            Err(error) => {
                match memory.failures_left.checked_sub(1) {
                    Some(left) => memory.failures_left = left,
                    None => memory.ignored = Some(IgnoredReport::Unreadable(error)),
                }
                return;
            }
        };

        if part.trim().is_empty() && !(spec.decode == ValueDecoder::Text && extract.finds_empty(self.message, meter)) {
            return;
        }

        memory.ignored = None;
        memory.failures_left = FAILURES_MAX;
        let Some(value) = spec.decode.apply(&part, meter) else {
            meter.spend(spec.ignored_payloads.len());
            // Triggers, and radio sensors that only report true, pick their own code from the codes of many senders.
            // Other codes are therefore no problem. Such a sensor has an `off_delay`, after which it turns false.
            let picks_own_code = (is_event || spec.description.off_delay.is_some()) && spec.ignored_payloads.is_empty();
            let is_already_reported =
                matches!(self.changes.last(), Some(DeviceChange::Report { point, .. }) if *point == handle);
            let is_expected = picks_own_code
                || is_already_reported
                || spec
                    .ignored_payloads
                    .iter()
                    .any(|word| payloads_match(word, part.trim()));
            memory.ignored = (!is_expected).then(|| IgnoredReport::Undecodable(truncate(&part, 40).into()));
            return;
        };

        // A JSON null is extracted as the text `None` too. It means unknown, even if the point has an option of that
        // name.
        let is_option_none =
            matches!((&spec.decode, &value), (ValueDecoder::Table(_), Some(Value::Text(_)))) && part == "None";
        let value = value.filter(|_| !(is_option_none && extract.finds_null(self.message, meter)));

        if self.fresh {
            let was_missing = std::mem::take(&mut memory.missed_reports) >= MISSED_REPORTS_MAX;
            let was_lost = std::mem::replace(&mut point.liveness, Liveness::Alive) == Liveness::Lost;
            if was_missing || was_lost {
                self.changes.push(DeviceChange::Available(handle, point.is_online));
            }
        }

        if let Some(Value::Number(number)) = value {
            memory.last_number = Some(number);

            let last_reset = spec.last_reset.as_ref().filter(|_| self.fresh);
            let time = last_reset.and_then(|extract| extract.apply(self.message, meter).ok());
            if let Some(time) = time.filter(|time| !matches!(time.trim(), "" | "None")) {
                self.changes
                    .push(DeviceChange::LastReset(handle, bounded_text(time.trim())));
            }
        } else if matches!(spec.decode, ValueDecoder::Versions) {
            let versions = memory.versions.get_or_insert_default();
            // The first input gives the installed version, and all others give the latest one.
            versions[slot.min(1)] = value;
            let has_update = match &**versions {
                [Some(Value::Text(installed)), Some(Value::Text(latest))] => Some(is_newer(latest, installed)),
                _ => None,
            };
            self.updates.pop_if(|(last, _)| *last == handle);
            self.updates.push((handle, has_update.map(Value::Bool)));
            return;
        }

        self.changes
            .push(DeviceChange::Report { point: handle, value, fresh: self.fresh });
    }

    /// Reads the queued inputs, checks for missing sensors, and emits the collected updates and requests.
    pub(super) fn finish(mut self, meter: &mut FuelMeter) {
        let inputs = std::mem::take(&mut self.queued_inputs);
        for &listener in &inputs {
            self.read_input(listener, meter);
        }
        if self.fresh {
            absence::count_missed_reports(self.points, &inputs, self.message, meter, self.changes);
        }

        if self.updates.is_empty() && self.requests.is_empty() {
            return;
        }

        for (point, value) in self.updates {
            self.changes
                .push(DeviceChange::Report { point, value, fresh: self.fresh });
        }
        self.changes.extend(
            self.requests
                .into_iter()
                .map(|(topic, payload)| DeviceChange::RequestState(Publish { topic, payload })),
        );
    }
}
