//! Holds the described points, and applies messages to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::limits::{self, Limit, Meter};
use super::reading::{Decode, Message, Scale, same};
use super::spec::{Found, Mode, Signal, Spec, cut};
use super::template::Template;
use super::topics::{Listener, Topics};
use super::{Change, Handle, Publish};
use crate::model::point::{Kind, Value};

/// Number of the latest messages that are replayed for a topic with wildcards.
const REPLAYS_PER_FILTER: usize = 8;

/// A point as one description gives it.
struct Claim {
    /// Topic of the description.
    source: Arc<str>,
    spec: Spec,
}

struct Point {
    active: Claim,
    /// Later descriptions of the same point, of which the first takes over when the active one goes.
    waiting: Vec<Claim>,
    /// A bit for each signal whose last word was online.
    online: u32,
    available: bool,
    last_number: Option<f64>,
    /// The start of a sensor's last report, if that should have been a number and was none.
    unreadable: Option<Box<str>>,
}

impl Point {
    fn reset_availability(&mut self) {
        let availability = &self.active.spec.availability;
        self.online = 0;
        self.available = availability.presumed || availability.signals.is_empty();
    }

    fn signal(&mut self, index: usize, online: bool) {
        let availability = &self.active.spec.availability;
        self.online = self.online & !(1 << index) | u32::from(online) << index;
        self.available = match availability.mode {
            Mode::All => self.online.count_ones() as usize == availability.signals.len(),
            Mode::Any => self.online != 0,
            Mode::Latest => online,
        };
    }
}

/// Applies one message to points.
struct Delivery<'a, 'm> {
    points: &'a mut [Option<Point>],
    message: &'a Message<'m>,
    fresh: bool,
    changes: &'a mut Vec<Change>,
    /// Requests for state by topic, since the points of a device have the same.
    requests: BTreeMap<String, String>,
    inputs: Vec<Listener>,
    /// The points for which the message says offline.
    offline: BTreeSet<Handle>,
}

impl<'a, 'm> Delivery<'a, 'm> {
    fn new(
        points: &'a mut [Option<Point>],
        message: &'a Message<'m>,
        fresh: bool,
        changes: &'a mut Vec<Change>,
    ) -> Self {
        let (requests, inputs, offline) = Default::default();
        Self { points, message, fresh, changes, requests, inputs, offline }
    }

    /// Applies a signal. A value waits until all signals have been applied.
    fn apply(&mut self, (handle, slot): Listener, meter: &mut Meter) {
        let Some(point) = &mut self.points[handle.0] else { return };
        let spec = &point.active.spec;
        meter.spend(4);
        if meter.is_spent() {
            return;
        }
        if slot < spec.inputs.len() {
            return self.inputs.push((handle, slot));
        }
        let index = slot - spec.inputs.len();
        let signal = &spec.availability.signals[index];
        let Some(part) = signal.input.extract.apply(self.message, meter) else { return };
        let online = same(part.trim(), signal.online.trim());
        if !online && !same(part.trim(), signal.offline.trim()) {
            return;
        }
        if online && let Some(request) = &spec.availability.request {
            self.requests.insert(request.topic.clone(), request.payload.clone());
        }
        self.offline.extend((!online).then_some(handle));
        let before = point.available;
        point.signal(index, online);
        if point.available != before {
            self.changes.push(Change::Available(handle, point.available));
        }
    }

    fn read(&mut self, (handle, slot): Listener, meter: &mut Meter) {
        let Some(point) = &mut self.points[handle.0] else { return };
        let spec = &point.active.spec;
        let is_placeholder = !point.available && self.offline.contains(&handle);
        if is_placeholder || meter.is_spent() || (!self.fresh && spec.description.kind == Kind::Event) {
            return;
        }
        let extract = &spec.inputs[slot].extract;
        let Some(part) = extract.apply(self.message, meter) else { return };
        if part.trim().is_empty() && !(spec.decode == Decode::Text && extract.finds_empty(self.message, meter)) {
            return;
        }
        let Some(value) = spec.decode.apply(&part, meter) else {
            if spec.decode == Decode::Number(Scale::Same) {
                point.unreadable = Some(cut(&part, 40).into());
            }
            return;
        };
        point.unreadable = None;
        if let Some(Value::Number(number)) = value {
            point.last_number = Some(number);
        }
        self.changes.push(Change::Report { point: handle, value, fresh: self.fresh });
    }

    fn finish(mut self, meter: &mut Meter) {
        std::mem::take(&mut self.inputs).into_iter().for_each(|listener| self.read(listener, meter));
        self.changes.extend(self.requests.into_iter().map(|(topic, payload)| Change::Ask(Publish { topic, payload })));
    }
}

#[derive(Default)]
pub(super) struct Registry {
    /// By handle.
    points: Vec<Option<Point>>,
    free: Vec<Handle>,
    /// Handles by the ids of device and point.
    ids: BTreeMap<Box<str>, BTreeMap<Box<str>, Handle>>,
    /// Number of active and waiting claims.
    claims: usize,
    topics: Topics,
}

impl Registry {
    pub(super) fn spec(&self, handle: Handle) -> Option<&Spec> {
        Some(&self.point(handle)?.active.spec)
    }

    pub(super) fn find(&self, device: &str, point: &str) -> Option<Handle> {
        self.ids.get(device)?.get(point).copied()
    }

    /// Returns the last number that a point reported.
    pub(super) fn last_number(&self, handle: Handle) -> Option<f64> {
        self.point(handle)?.last_number
    }

    /// Returns the topics of all descriptions that claim points of a device.
    pub(super) fn sources_of(&self, device: &str) -> BTreeSet<Arc<str>> {
        let handles = self.ids.get(device).into_iter().flat_map(BTreeMap::values);
        let points = handles.filter_map(|&handle| self.point(handle));
        points.flat_map(|point| point.waiting.iter().chain([&point.active])).map(|claim| claim.source.clone()).collect()
    }

    /// Returns the topics of descriptions whose points wait or cannot be read, with the reason.
    pub(super) fn problems(&self) -> impl Iterator<Item = (&str, String)> {
        self.points.iter().flatten().flat_map(|point| {
            let Claim { source, spec } = &point.active;
            let id = &spec.description.point;
            let command = spec.command.as_ref().and_then(|command| command.template.as_deref());
            let mut templates = spec.slots().filter_map(|input| input.extract.template()).chain(command);
            let stopped = templates.any(Template::is_stopped).then(|| {
                (
                    &**source,
                    format!("A template of {id} used more than its 10,000 units of fuel, and is not run again."),
                )
            });
            let unreadable = point.unreadable.as_ref().map(|text| {
                (&**source, format!("The last report of {id} was ignored: {text:?} is not a number such as 21.5."))
            });
            let taken = move || format!("The point {id} is already described by {source}.");
            point.waiting.iter().map(move |claim| (&*claim.source, taken())).chain(stopped).chain(unreadable)
        })
    }

    /// Remembers a message, and applies it to the points that listen to its topic.
    pub(super) fn deliver(
        &mut self,
        topic: &str,
        message: &Message<'_>,
        fresh: bool,
        meter: &mut Meter,
        changes: &mut Vec<Change>,
    ) {
        let mut delivery = Delivery::new(&mut self.points, message, fresh, changes);
        self.topics.publish(topic, message.readable(), meter, |listener, meter| delivery.apply(listener, meter));
        delivery.finish(meter);
    }

    /// Drops the points for which there is no room once the `former` ones of the same description are gone.
    pub(super) fn admit(&self, former: &[Handle], found: &mut Found) {
        let mut filters = BTreeSet::new();
        let count = found.specs.len();
        found.retain(|spec| {
            spec.slots().filter(|input| self.topics.is_new_wildcard(&input.topic)).all(|input| {
                filters.insert(input.topic.clone());
                self.topics.wildcards() + filters.len() <= limits::WILDCARDS
            })
        });
        if found.specs.len() < count {
            found.exceed(Limit::Wildcards, "There would be more than 1,000 different topics with wildcards.");
        }
        let room = limits::POINTS + former.len() - self.claims;
        if found.specs.len() > room {
            // Points that exist already go first.
            let former: BTreeSet<_> = former.iter().copied().collect();
            let exists = |spec: &Spec| self.handle_of(spec).is_some_and(|handle| former.contains(&handle));
            let mut room = room - found.specs.iter().filter(|spec| exists(spec)).count();
            found.retain(|spec| exists(spec) || room.checked_sub(1).map(|left| room = left).is_some());
            found.exceed(Limit::Points, "There would be more than 10,000 points.");
        }
    }

    /// Replaces the claims of a description, and returns the points that it claims now.
    pub(super) fn replace(
        &mut self,
        source: &Arc<str>,
        former: &[Handle],
        specs: Vec<Spec>,
        meter: &mut Meter,
        changes: &mut Vec<Change>,
    ) -> Box<[Handle]> {
        let remaining: BTreeSet<_> = specs.iter().filter_map(|spec| self.handle_of(spec)).collect();
        let mut replays = Vec::new();
        for &handle in former.iter().filter(|handle| !remaining.contains(handle)) {
            self.release(handle, source, &mut replays, changes);
        }
        self.claims = self.claims - former.len() + specs.len();
        let claims = specs.into_iter().map(|spec| Claim { source: source.clone(), spec });
        let handles = claims.map(|claim| self.claim(claim, &mut replays, changes)).collect();
        self.replay(&replays, meter, changes);
        handles
    }

    fn point(&self, handle: Handle) -> Option<&Point> {
        self.points.get(handle.0)?.as_ref()
    }

    fn handle_of(&self, spec: &Spec) -> Option<Handle> {
        self.find(&spec.description.device, &spec.description.point)
    }

    fn claim(&mut self, claim: Claim, replays: &mut Vec<Listener>, changes: &mut Vec<Change>) -> Handle {
        let Some(handle) = self.handle_of(&claim.spec) else { return self.create(claim, replays, changes) };
        let Some(point) = &mut self.points[handle.0] else { return handle };
        if Arc::ptr_eq(&point.active.source, &claim.source) {
            self.activate(handle, claim, replays, changes);
        } else if let Some(waiting) = point.waiting.iter_mut().find(|other| Arc::ptr_eq(&other.source, &claim.source)) {
            *waiting = claim;
        } else {
            point.waiting.push(claim);
        }
        handle
    }

    fn create(&mut self, claim: Claim, replays: &mut Vec<Listener>, changes: &mut Vec<Change>) -> Handle {
        let handle = self.free.pop().unwrap_or_else(|| {
            self.points.push(None);
            Handle(self.points.len() - 1)
        });
        let description = &claim.spec.description;
        self.ids
            .entry(description.device.as_str().into())
            .or_default()
            .insert(description.point.as_str().into(), handle);
        for (slot, input) in claim.spec.slots().enumerate() {
            self.topics.listen(&input.topic, (handle, slot));
            replays.push((handle, slot));
        }
        changes.push(Change::Described(handle, Box::new(description.clone())));
        let (waiting, last_number, unreadable) = Default::default();
        let mut point = Point { active: claim, waiting, online: 0, available: false, last_number, unreadable };
        point.reset_availability();
        changes.push(Change::Available(handle, point.available));
        self.points[handle.0] = Some(point);
        handle
    }

    /// Gives a point another description. Only what reads differently now is replayed, since replays may be outdated.
    fn activate(&mut self, handle: Handle, claim: Claim, replays: &mut Vec<Listener>, changes: &mut Vec<Change>) {
        let Some(point) = &mut self.points[handle.0] else { return };
        let old = std::mem::replace(&mut point.active, claim).spec;
        let new = &point.active.spec;
        if old == *new {
            return;
        }
        let values = old.inputs != new.inputs || old.decode != new.decode;
        // Only the signal in a message tells whether its value is a placeholder.
        let has_values = |signal: &Signal| new.inputs.iter().any(|input| input.topic == signal.input.topic);
        let signals = old.availability != new.availability || values && new.availability.signals.iter().any(has_values);
        for (slot, input) in old.slots().enumerate() {
            self.topics.unlisten(&input.topic, (handle, slot));
        }
        for (slot, input) in new.slots().enumerate() {
            self.topics.listen(&input.topic, (handle, slot));
            let changed = if slot < new.inputs.len() { values } else { signals };
            if changed {
                replays.push((handle, slot));
            }
        }
        changes.push(Change::Described(handle, Box::new(new.description.clone())));
        if values {
            (point.last_number, point.unreadable) = (None, None);
        }
        if signals {
            point.reset_availability();
        }
        changes.push(Change::Available(handle, point.available));
    }

    fn release(&mut self, handle: Handle, source: &Arc<str>, replays: &mut Vec<Listener>, changes: &mut Vec<Change>) {
        let Some(point) = &mut self.points[handle.0] else { return };
        if !Arc::ptr_eq(&point.active.source, source) {
            point.waiting.retain(|claim| !Arc::ptr_eq(&claim.source, source));
            point.waiting.shrink_to_fit();
        } else if !point.waiting.is_empty() {
            let next = point.waiting.remove(0);
            point.waiting.shrink_to_fit();
            self.activate(handle, next, replays, changes);
        } else if let Some(point) = self.points[handle.0].take() {
            let spec = point.active.spec;
            for (slot, input) in spec.slots().enumerate() {
                self.topics.unlisten(&input.topic, (handle, slot));
            }
            if let Some(points) = self.ids.get_mut(&*spec.description.device) {
                points.remove(&*spec.description.point);
                if points.is_empty() {
                    self.ids.remove(&*spec.description.device);
                }
            }
            self.free.push(handle);
            changes.push(Change::Removed(handle));
        }
    }

    /// Applies the remembered messages to new listeners, in the order of their arrival.
    fn replay(&mut self, listeners: &[Listener], meter: &mut Meter, changes: &mut Vec<Change>) {
        let mut by_filter = BTreeMap::<&str, Vec<Listener>>::new();
        for &(handle, slot) in listeners {
            if let Some(input) = self.spec(handle).and_then(|spec| spec.slots().nth(slot)) {
                by_filter.entry(&input.topic).or_default().push((handle, slot));
            }
        }
        let mut messages = BTreeMap::<u64, (&[u8], Vec<usize>)>::new();
        for (group, filter) in by_filter.keys().enumerate() {
            let mut remembered = self.topics.remembered(filter, meter);
            remembered.sort_unstable_by_key(|&(arrival, _)| std::cmp::Reverse(arrival));
            for (arrival, payload) in remembered.into_iter().take(REPLAYS_PER_FILTER) {
                messages.entry(arrival).or_insert((payload, Vec::new())).1.push(group);
            }
        }
        let groups: Vec<_> = by_filter.into_values().collect();
        for (payload, indices) in messages.into_values() {
            let message = &Message::new(payload);
            let mut delivery = Delivery::new(&mut self.points, message, false, changes);
            for &listener in indices.iter().flat_map(|&index| &groups[index]) {
                delivery.apply(listener, meter);
            }
            delivery.finish(meter);
        }
    }
}
