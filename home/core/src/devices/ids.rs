//! Resolves conflicts between the ids of points.
//!
//! Two entities may want the same point id. One of them owns the id, and the other gets an alternative of the form
//! `KIND.OBJECT@NODE`.
//!
//! The owner of a contested id is saved, so each entity keeps its ids in whatever order descriptions are withdrawn and
//! published.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::registry::PointRegistry;
use super::spec::{ParsedDescription, PointSpec};
use super::{DeviceChange, limits};

/// The prefix of the pseudo-topics under which owners are saved among the descriptions. No real message has such a
/// topic.
pub(super) const OWNER_TOPIC_PREFIX: &str = "#owner/";

/// The entity of Home Assistant's discovery from which a point comes.
#[derive(PartialEq)]
pub(super) struct EntityOrigin {
    /// The entity's `unique_id`, or the type and subtype of a trigger.
    pub(super) identity: Option<String>,
    /// The part of the entity's topic that distinguishes it from other entities.
    pub(super) node: String,
    /// The length of the id of the entity's main point, with which the ids of its other points start.
    pub(super) main_id_len: usize,
}

impl EntityOrigin {
    /// Estimates the memory in bytes.
    pub(super) fn estimated_bytes(&self) -> usize {
        96 + self.node.len() + self.identity.as_ref().map_or(0, String::len)
    }

    /// Returns the alternative for a point id, which has `@NODE` inserted after the main point's id.
    fn alternative_id(&self, id: &str) -> String {
        format!("{}@{}{}", &id[..self.main_id_len], self.node, &id[self.main_id_len..])
    }
}

/// The entity that owns a contested id. It is recognised by either field, so it stays the owner if its topic or its
/// identity changes.
#[derive(Serialize, Deserialize)]
struct IdOwner {
    topic: String,
    identity: Option<String>,
}

/// The ids of a device and a point.
type PointKey = (String, String);

/// The owners of all contested point ids.
#[derive(Default)]
pub(super) struct IdOwners {
    owners: BTreeMap<PointKey, IdOwner>,
    /// The ids whose owner has been set or removed since the last save.
    unsaved: BTreeSet<PointKey>,
    /// True while the saved descriptions are replayed.
    pub(super) is_restoring: bool,
}

fn point_key(spec: &PointSpec) -> PointKey {
    (spec.description.device.clone(), spec.description.point.clone())
}

impl IdOwners {
    /// Restores an owner from a saved message. Other saved messages are ignored.
    pub(super) fn restore(&mut self, topic: &str, payload: &[u8]) {
        let parse = |key| serde_json::from_str(key).ok().zip(serde_json::from_slice(payload).ok());
        self.owners
            .extend(topic.strip_prefix(OWNER_TOPIC_PREFIX).and_then(parse));
    }

    /// Records an owner for each id that a new description contests. Returns the topics of other descriptions that lose
    /// an id, and must be interpreted again.
    pub(super) fn settle_contests(
        &mut self,
        topic: &str,
        parsed: &ParsedDescription,
        registry: &PointRegistry,
    ) -> BTreeSet<Arc<str>> {
        let mut losers = BTreeSet::new();
        for spec in &parsed.specs {
            // The holder is the entity that provides the point now, and its `source` is the topic of its description.
            let Some(holder) = registry.active_claim(spec).filter(|holder| *holder.source != *topic) else {
                continue;
            };
            let Some((new_origin, held_origin)) = spec.origin.as_ref().zip(holder.spec.origin.as_ref()) else {
                continue;
            };

            // The same entity on another topic is no rival: it waits there until it is withdrawn from its first topic.
            // A point is *newly supported* if the smart home's first release did not create it from its description.
            let is_same_entity = new_origin.identity == held_origin.identity
                && (new_origin.identity.is_some() || spec.is_newly_supported == holder.spec.is_newly_supported);
            if is_same_entity || self.owners.len() >= limits::POINTS_MAX || self.owners.contains_key(&point_key(spec)) {
                continue;
            }

            // The current holder normally wins. But a contest without a saved owner during a restore dates from the
            // smart home's first release. That release did not create the newly supported points, so the other point
            // keeps the id.
            let (topic, origin) = if self.is_restoring && holder.spec.is_newly_supported && !spec.is_newly_supported {
                losers.insert(holder.source.clone());
                (topic, new_origin)
            } else {
                (&*holder.source, held_origin)
            };
            self.owners.insert(
                point_key(spec),
                IdOwner {
                    topic: topic.to_owned(),
                    identity: origin.identity.clone(),
                },
            );
            self.unsaved.insert(point_key(spec));
        }
        losers
    }

    /// Replaces those point ids in a description that other entities own, including the ids to which its commands
    /// refer.
    pub(super) fn rename_contested(&self, topic: &str, parsed: &mut ParsedDescription) {
        if !parsed
            .specs
            .iter()
            .any(|spec| self.owners.contains_key(&point_key(spec)))
        {
            return;
        }

        for mut spec in parsed.take_specs() {
            if let Some(origin) = &spec.origin {
                let is_other_entity = |owner: &IdOwner| {
                    owner.topic != topic && (owner.identity.is_none() || owner.identity != origin.identity)
                };
                let related = spec
                    .command
                    .iter_mut()
                    .flat_map(|command| command.turns_on.iter_mut().chain(&mut command.on_via_brightness));
                for id in related.chain([&mut spec.description.point]) {
                    let owner = self.owners.get(&(spec.description.device.clone(), id.clone()));
                    if owner.is_some_and(is_other_entity) {
                        *id = origin.alternative_id(id);
                    }
                }
            }
            parsed.add(spec);
        }
    }

    /// Drops the owners of all ids of a device.
    pub(super) fn forget_device(&mut self, device: &str) {
        self.unsaved
            .extend(self.owners.extract_if(.., |key, _| key.0 == device).map(|(key, _)| key));
    }

    /// Emits a `DeviceChange::Save` for each owner that was set or removed, except during a restore.
    pub(super) fn save(&mut self, changes: &mut Vec<DeviceChange>) {
        while !self.is_restoring
            && let Some(key) = self.unsaved.pop_first()
        {
            let payload = self.owners.get(&key).map(|owner| json!(owner).to_string().into_bytes());
            changes.push(DeviceChange::Save {
                topic: format!("{OWNER_TOPIC_PREFIX}{}", json!(key)),
                payload: payload.unwrap_or_default(),
            });
        }
    }
}
