//! Holds all described points (the individual values of devices), and routes MQTT messages to the points that listen to
//! their topics. `Devices` owns the registry.
//!
//! Each description of a device *claims* points. If several claim the same point, the first claim is active and the
//! others wait. The last message of each topic is remembered, and is *replayed* to a point that starts listening later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::delivery::{Claim, Delivery, Memory, Point};
use super::limits::{self, Limit, Meter};
use super::reading::Message;
use super::spec::{Found, Signal, Spec};
use super::topics::{Listener, Topics};
use super::{Change, Handle};

/// The most remembered messages that are replayed for a topic filter with wildcards. The latest ones are chosen.
const REPLAYS_PER_FILTER: usize = 8;

#[derive(Default)]
pub(super) struct Registry {
    /// The points, indexed by handle.
    points: Vec<Option<Point>>,
    /// The handles of removed points, for reuse.
    free: Vec<Handle>,
    /// The handles, by the ids of device and point.
    ids: BTreeMap<Box<str>, BTreeMap<Box<str>, Handle>>,
    /// The number of active and waiting claims.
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

    /// Returns the active claim to the point that has the same ids as `spec`.
    pub(super) fn holder(&self, spec: &Spec) -> Option<&Claim> {
        Some(&self.point(self.handle_of(spec)?)?.active)
    }

    /// Returns the last message on a topic without wildcards.
    pub(super) fn last_message(&self, topic: &str) -> Option<&[u8]> {
        Some(self.topics.remembered(topic, &mut Meter::default()).pop()?.1)
    }

    /// Returns the last number that a point reported.
    pub(super) fn last_number(&self, handle: Handle) -> Option<f64> {
        self.point(handle)?.memory.last_number
    }

    /// Returns the topics of all descriptions that claim points of a device.
    pub(super) fn sources_of(&self, device: &str) -> BTreeSet<Arc<str>> {
        let handles = self.ids.get(device).into_iter().flat_map(BTreeMap::values);
        let points = handles.filter_map(|&handle| self.point(handle));
        points
            .flat_map(|point| point.waiting.iter().chain([&point.active]))
            .map(|claim| claim.source.clone())
            .collect()
    }

    /// Returns the topics of descriptions whose points are claimed by another description or cannot be read, each with
    /// the reason.
    pub(super) fn problems(&self) -> impl Iterator<Item = (&str, String)> {
        self.points.iter().flatten().flat_map(|point| {
            let Claim { source, spec } = &point.active;
            let id = &spec.description.point;
            let active_problem = point.problem().map(|reason| (&**source, reason));
            let already_described = move || format!("The point {id} is already described by {source}.");
            point
                .waiting
                .iter()
                .map(move |claim| (&*claim.source, already_described()))
                .chain(active_problem)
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
        self.topics
            .publish(topic, message.readable(), meter, |listener, meter| {
                delivery.apply(listener, meter)
            });
        delivery.finish(meter);
    }

    /// Makes the points wait for a sign of life, because the broker may have lost their last wills.
    pub(super) fn doubt(&mut self) {
        self.points.iter_mut().flatten().for_each(Point::doubt);
    }

    /// Marks the points that have shown no sign of life since `doubt` as unavailable.
    pub(super) fn give_up(&mut self, changes: &mut Vec<Change>) {
        for (index, point) in self.points.iter_mut().enumerate() {
            if point.as_mut().is_some_and(Point::give_up) {
                changes.push(Change::Available(Handle(index), false));
            }
        }
    }

    /// Drops those points from `parsed` that would exceed the limits on wildcards or points. `former` has the points of
    /// the description that it replaces, whose room becomes free.
    pub(super) fn admit(&self, former: &[Handle], parsed: &mut Found) {
        let mut new_filters = BTreeSet::new();
        let count_before = parsed.specs.len();
        parsed.retain(|spec| {
            spec.slots()
                .filter(|input| self.topics.is_new_wildcard(&input.topic))
                .all(|input| {
                    new_filters.insert(input.topic.clone());
                    self.topics.wildcards() + new_filters.len() <= limits::WILDCARDS
                })
        });
        if parsed.specs.len() < count_before {
            parsed.exceed(
                Limit::Wildcards,
                "There would be more than 1,000 different topics with wildcards.",
            );
        }

        let room = limits::POINTS + former.len() - self.claims;
        if parsed.specs.len() > room {
            // Points that exist already take precedence over new ones.
            let former: BTreeSet<_> = former.iter().copied().collect();
            let exists = |spec: &Spec| self.handle_of(spec).is_some_and(|handle| former.contains(&handle));
            let room_for_new = room - parsed.specs.iter().filter(|spec| exists(spec)).count();
            let mut new_points = 0;
            parsed.retain(|spec| {
                if exists(spec) {
                    return true;
                }
                new_points += 1;
                new_points <= room_for_new
            });
            parsed.exceed(Limit::Points, "There would be more than 10,000 points.");
        }
    }

    /// Replaces the `former` claims of a description with `specs`. Returns the handles of the points that it claims
    /// now.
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

    /// Registers a claim: it creates the point, updates the same description's earlier claim, or waits behind the
    /// active claim.
    fn claim(&mut self, claim: Claim, replays: &mut Vec<Listener>, changes: &mut Vec<Change>) -> Handle {
        let Some(handle) = self.handle_of(&claim.spec) else {
            return self.create(claim, replays, changes);
        };
        let Some(point) = &mut self.points[handle.0] else {
            return handle;
        };

        if Arc::ptr_eq(&point.active.source, &claim.source) {
            self.activate(handle, claim, replays, changes);
        } else if let Some(waiting) = point
            .waiting
            .iter_mut()
            .find(|other| Arc::ptr_eq(&other.source, &claim.source))
        {
            *waiting = claim;
        } else {
            point.waiting.push(claim);
        }
        handle
    }

    /// Creates a point, and adds its inputs and availability signals to `replays`.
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
        let point = Point::new(claim);
        changes.push(Change::Available(handle, point.is_available()));
        self.points[handle.0] = Some(point);
        handle
    }

    /// Makes a claim the active one of an existing point. Only the inputs and signals that have changed are replayed,
    /// because remembered messages may be outdated.
    fn activate(&mut self, handle: Handle, claim: Claim, replays: &mut Vec<Listener>, changes: &mut Vec<Change>) {
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };
        let old = std::mem::replace(&mut point.active, claim).spec;
        let new = &point.active.spec;
        if old == *new {
            return;
        }

        let replays_values = old.inputs != new.inputs || old.decode != new.decode;
        // If values are replayed, a signal on the same topic is replayed too, because only the signal shows whether a
        // message's value is the placeholder of an offline device.
        let carries_values = |signal: &Signal| new.inputs.iter().any(|input| input.topic == signal.input.topic);
        let replays_signals = old.availability != new.availability
            || (replays_values && new.availability.signals.iter().any(carries_values));

        for (slot, input) in old.slots().enumerate() {
            self.topics.unlisten(&input.topic, (handle, slot));
        }
        for (slot, input) in new.slots().enumerate() {
            self.topics.listen(&input.topic, (handle, slot));
            let changed = if slot < new.inputs.len() {
                replays_values
            } else {
                replays_signals
            };
            if changed {
                replays.push((handle, slot));
            }
        }

        changes.push(Change::Described(handle, Box::new(new.description.clone())));
        if replays_values {
            point.memory = Memory::default();
        }
        if replays_signals {
            point.reset_availability();
        }
        changes.push(Change::Available(handle, point.is_available()));
    }

    /// Withdraws a description's claim to a point. If the claim was active, the next one takes over, or else the point
    /// is removed.
    fn release(&mut self, handle: Handle, source: &Arc<str>, replays: &mut Vec<Listener>, changes: &mut Vec<Change>) {
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };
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

        // Each message is keyed by its arrival, and has the indices of the filters that match it.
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
