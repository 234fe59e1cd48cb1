//! Holds all described points, and routes MQTT messages to the points that listen to their topics.
//!
//! Each description of a device *claims* points. If several claim the same point, the first claim is active and the
//! others wait. The last message of each topic is remembered, and is replayed to a point that starts listening later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::delivery::{MessageDelivery, PointClaim, PointMemory, RegisteredPoint};
use super::limits::{self, FuelMeter, Limit};
use super::reading::DeviceMessage;
use super::spec::{AvailabilitySignal, ParsedDescription, PointSpec};
use super::topics::{Listener, TopicTable};
use super::{DeviceChange, PointHandle};

/// The most remembered messages that are replayed for a topic filter with wildcards. The latest ones are chosen.
const REPLAYS_PER_FILTER_MAX: usize = 8;

#[derive(Default)]
pub(super) struct PointRegistry {
    /// The points, indexed by handle.
    points: Vec<Option<RegisteredPoint>>,
    /// The handles of removed points, for reuse.
    free_handles: Vec<PointHandle>,
    /// The handles, by the ids of device and point.
    handles: BTreeMap<Box<str>, BTreeMap<Box<str>, PointHandle>>,
    /// The number of active and waiting claims.
    claim_count: usize,
    topics: TopicTable,
}

impl PointRegistry {
    pub(super) fn spec(&self, handle: PointHandle) -> Option<&PointSpec> {
        Some(&self.point(handle)?.active.spec)
    }

    pub(super) fn find(&self, device: &str, point: &str) -> Option<PointHandle> {
        self.handles.get(device)?.get(point).copied()
    }

    /// Returns the active claim to the point that has the same ids as `spec`.
    pub(super) fn active_claim(&self, spec: &PointSpec) -> Option<&PointClaim> {
        Some(&self.point(self.handle_of(spec)?)?.active)
    }

    /// Returns the last message on a topic without wildcards.
    pub(super) fn last_message(&self, topic: &str) -> Option<&[u8]> {
        let (_arrival, payload) = self
            .topics
            .remembered_messages(topic, &mut FuelMeter::default())
            .pop()?;
        Some(payload)
    }

    /// Returns the last number that a point reported.
    pub(super) fn last_number(&self, handle: PointHandle) -> Option<f64> {
        self.point(handle)?.memory.last_number
    }

    /// Returns the topics of all descriptions that claim points of a device.
    pub(super) fn sources_of(&self, device: &str) -> BTreeSet<Arc<str>> {
        let handles = self.handles.get(device).into_iter().flat_map(BTreeMap::values);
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
            let PointClaim { source, spec } = &point.active;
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
        message: &DeviceMessage<'_>,
        fresh: bool,
        meter: &mut FuelMeter,
        changes: &mut Vec<DeviceChange>,
    ) {
        let mut delivery = MessageDelivery::new(&mut self.points, message, fresh, changes);
        self.topics
            .publish(topic, message.readable_payload(), meter, |listener, meter| {
                delivery.apply(listener, meter);
            });
        delivery.finish(meter);
    }

    /// Makes the points wait for a sign of life, because the broker may have lost their last wills.
    pub(super) fn start_liveness_check(&mut self) {
        self.points
            .iter_mut()
            .flatten()
            .for_each(RegisteredPoint::start_liveness_check);
    }

    /// Marks the points that have shown no sign of life since `start_liveness_check` as unavailable.
    pub(super) fn end_liveness_check(&mut self, changes: &mut Vec<DeviceChange>) {
        for (index, point) in self.points.iter_mut().enumerate() {
            if point.as_mut().is_some_and(RegisteredPoint::end_liveness_check) {
                changes.push(DeviceChange::Available(PointHandle(index), false));
            }
        }
    }

    /// Drops those points from `parsed` that would exceed the limits on wildcards or points. `former` has the points of
    /// the description that it replaces, whose room becomes free.
    pub(super) fn enforce_limits(&self, former: &[PointHandle], parsed: &mut ParsedDescription) {
        let mut new_filters = BTreeSet::new();
        let count_before = parsed.specs.len();
        parsed.retain(|spec| {
            spec.slots()
                .filter(|input| self.topics.is_new_wildcard(&input.topic))
                .all(|input| {
                    new_filters.insert(input.topic.clone());
                    self.topics.wildcard_count() + new_filters.len() <= limits::WILDCARD_FILTERS_MAX
                })
        });
        if parsed.specs.len() < count_before {
            parsed.note_exceeded(
                Limit::Wildcards,
                "There would be more than 1,000 different topics with wildcards.",
            );
        }

        let room = limits::POINTS_MAX + former.len() - self.claim_count;
        if parsed.specs.len() > room {
            // Points that exist already take precedence over new ones.
            let former: BTreeSet<_> = former.iter().copied().collect();
            let exists = |spec: &PointSpec| self.handle_of(spec).is_some_and(|handle| former.contains(&handle));
            let room_for_new = room - parsed.specs.iter().filter(|spec| exists(spec)).count();
            let mut new_points = 0;
            parsed.retain(|spec| {
                if exists(spec) {
                    return true;
                }
                new_points += 1;
                new_points <= room_for_new
            });
            parsed.note_exceeded(Limit::Points, "There would be more than 10,000 points.");
        }
    }

    /// Replaces the `former` claims of a description with `specs`. Returns the handles of the points that it claims
    /// now.
    pub(super) fn replace_claims(
        &mut self,
        source: &Arc<str>,
        former: &[PointHandle],
        specs: Vec<PointSpec>,
        meter: &mut FuelMeter,
        changes: &mut Vec<DeviceChange>,
    ) -> Box<[PointHandle]> {
        let remaining: BTreeSet<_> = specs.iter().filter_map(|spec| self.handle_of(spec)).collect();
        let mut replays = Vec::new();
        for &handle in former.iter().filter(|handle| !remaining.contains(handle)) {
            self.release_claim(handle, source, &mut replays, changes);
        }

        self.claim_count = self.claim_count - former.len() + specs.len();
        let claims = specs
            .into_iter()
            .map(|spec| PointClaim { source: source.clone(), spec });
        let handles = claims
            .map(|claim| self.add_claim(claim, &mut replays, changes))
            .collect();

        self.replay(&replays, meter, changes);
        handles
    }

    fn point(&self, handle: PointHandle) -> Option<&RegisteredPoint> {
        self.points.get(handle.0)?.as_ref()
    }

    fn handle_of(&self, spec: &PointSpec) -> Option<PointHandle> {
        self.find(&spec.description.device, &spec.description.point)
    }

    /// Registers a claim: it creates the point, updates the same description's earlier claim, or waits behind the
    /// active claim.
    fn add_claim(
        &mut self,
        claim: PointClaim,
        replays: &mut Vec<Listener>,
        changes: &mut Vec<DeviceChange>,
    ) -> PointHandle {
        let Some(handle) = self.handle_of(&claim.spec) else {
            return self.create_point(claim, replays, changes);
        };
        let Some(point) = &mut self.points[handle.0] else {
            return handle;
        };

        if Arc::ptr_eq(&point.active.source, &claim.source) {
            self.activate_claim(handle, claim, replays, changes);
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

    /// Returns a handle that is not in use.
    pub(super) fn reserve_handle(&mut self) -> PointHandle {
        self.free_handles.pop().unwrap_or_else(|| {
            self.points.push(None);
            PointHandle(self.points.len() - 1)
        })
    }

    /// Takes back a reserved handle for which no point was created.
    pub(super) fn release_handle(&mut self, handle: PointHandle) {
        self.free_handles.push(handle);
    }

    /// Creates a point, and adds its inputs and availability signals to `replays`.
    fn create_point(
        &mut self,
        claim: PointClaim,
        replays: &mut Vec<Listener>,
        changes: &mut Vec<DeviceChange>,
    ) -> PointHandle {
        let handle = self.reserve_handle();
        let description = &claim.spec.description;
        self.handles
            .entry(description.device.as_str().into())
            .or_default()
            .insert(description.point.as_str().into(), handle);

        for (slot, input) in claim.spec.slots().enumerate() {
            self.topics.listen(&input.topic, (handle, slot));
            replays.push((handle, slot));
        }

        changes.push(DeviceChange::Described(handle, Box::new(description.clone())));
        let point = RegisteredPoint::new(claim);
        changes.push(DeviceChange::Available(handle, point.is_available()));
        self.points[handle.0] = Some(point);
        handle
    }

    /// Makes a claim the active one of an existing point. Only the inputs and signals that have changed are replayed,
    /// because remembered messages may be outdated.
    fn activate_claim(
        &mut self,
        handle: PointHandle,
        claim: PointClaim,
        replays: &mut Vec<Listener>,
        changes: &mut Vec<DeviceChange>,
    ) {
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
        let carries_values =
            |signal: &AvailabilitySignal| new.inputs.iter().any(|input| input.topic == signal.input.topic);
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

        changes.push(DeviceChange::Described(handle, Box::new(new.description.clone())));
        if replays_values {
            // The point forgets what it has kept between reports, such as its last number.
            point.memory = PointMemory::default();
        }
        if replays_signals {
            point.reset_availability();
        }
        changes.push(DeviceChange::Available(handle, point.is_available()));
    }

    /// Withdraws a description's claim to a point. If the claim was active, the next one takes over, or else the point
    /// is removed.
    fn release_claim(
        &mut self,
        handle: PointHandle,
        source: &Arc<str>,
        replays: &mut Vec<Listener>,
        changes: &mut Vec<DeviceChange>,
    ) {
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };
        if !Arc::ptr_eq(&point.active.source, source) {
            point.waiting.retain(|claim| !Arc::ptr_eq(&claim.source, source));
            point.waiting.shrink_to_fit();
        } else if !point.waiting.is_empty() {
            let next = point.waiting.remove(0);
            point.waiting.shrink_to_fit();
            self.activate_claim(handle, next, replays, changes);
        } else if let Some(point) = self.points[handle.0].take() {
            let spec = point.active.spec;
            for (slot, input) in spec.slots().enumerate() {
                self.topics.unlisten(&input.topic, (handle, slot));
            }

            if let Some(points) = self.handles.get_mut(&*spec.description.device) {
                points.remove(&*spec.description.point);
                if points.is_empty() {
                    self.handles.remove(&*spec.description.device);
                }
            }

            self.free_handles.push(handle);
            changes.push(DeviceChange::Removed(handle));
        }
    }

    /// Applies the remembered messages to new listeners, in the order of their arrival.
    fn replay(&mut self, listeners: &[Listener], meter: &mut FuelMeter, changes: &mut Vec<DeviceChange>) {
        let mut by_filter = BTreeMap::<&str, Vec<Listener>>::new();
        for &(handle, slot) in listeners {
            if let Some(input) = self.spec(handle).and_then(|spec| spec.slots().nth(slot)) {
                by_filter.entry(&input.topic).or_default().push((handle, slot));
            }
        }

        // Each message is keyed by its arrival, and has the indices of the filters that match it.
        let mut messages = BTreeMap::<u64, (&[u8], Vec<usize>)>::new();
        for (group, filter) in by_filter.keys().enumerate() {
            let mut remembered = self.topics.remembered_messages(filter, meter);
            remembered.sort_unstable_by_key(|&(arrival, _)| std::cmp::Reverse(arrival));
            for (arrival, payload) in remembered.into_iter().take(REPLAYS_PER_FILTER_MAX) {
                messages.entry(arrival).or_insert((payload, Vec::new())).1.push(group);
            }
        }

        let groups: Vec<_> = by_filter.into_values().collect();
        for (payload, indices) in messages.into_values() {
            let message = &DeviceMessage::new(payload);
            let fresh = false;
            let mut delivery = MessageDelivery::new(&mut self.points, message, fresh, changes);
            for &listener in indices.iter().flat_map(|&index| &groups[index]) {
                delivery.apply(listener, meter);
            }
            delivery.finish(meter);
        }
    }
}
