//! Tracks the components of each host.
//!
//! Their versions and health come from the facts that the host's agent reports. An update can override that by marking
//! a component inconsistent. The mark is the field `HostComponent::update`, which names that update.

use std::collections::BTreeMap;

use super::{Fleet, FleetChange, HostComponent};
use crate::model::component::{COMPONENTS_MAX, Component, Facts, Health};
use crate::model::configuration::Drift;
use crate::model::event_detail::ComponentSubject;
use crate::model::host::Host;
use crate::model::job::JobId;
use crate::model::time::Now;
use crate::model::update::HostState;
use crate::model::{event, release, text};

/// The maximum length in bytes of a version or reason that an agent reports.
const TEXT_BYTES_MAX: usize = 256;

/// The most drifted things that one event names.
const NAMED_DRIFTS_MAX: usize = 5;

/// Returns the facts of a host, or `None` if it has sent none. Facts that cannot be parsed count as empty.
fn parse_facts(host: &Host) -> Option<Facts> {
    (!host.facts.is_empty()).then(|| serde_json::from_str(&host.facts).unwrap_or_default())
}

/// Describes the first few of some drifted things in one line. Returns `None` if there are none.
fn describe_drift(drifts: &[&Drift]) -> Option<String> {
    let mut parts = Vec::from_iter(drifts.iter().take(NAMED_DRIFTS_MAX).map(ToString::to_string));
    if drifts.len() > NAMED_DRIFTS_MAX {
        parts.push(format!("and {} more", drifts.len() - NAMED_DRIFTS_MAX));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

impl Fleet {
    pub(super) fn component(&self, host: &str, name: &str) -> Option<&Component> {
        Some(&self.components.get(host)?.get(name)?.component)
    }

    /// Applies the latest facts of a host to its open updates and to its components.
    pub(super) fn on_facts(&mut self, now: Now, host: &str) {
        let Some(Facts { components, previous, unchanged, report, .. }) =
            self.engine.host_row(host).and_then(parse_facts)
        else {
            return;
        };

        // By ticket, `previous` has the host's version before an update, and `unchanged` has the updates that found
        // their release already installed. `report` is the host's report on the update whose step ran last.
        for id in self.open_updates_of(host) {
            let ticket = &self.rollouts[&id].row.ticket;
            let is_unchanged = unchanged.contains(ticket);
            if let Some(version) = previous.get(ticket) {
                self.change_update_host(id, host, |row| {
                    row.previous = Some(text::clean(version, TEXT_BYTES_MAX));
                    row.unchanged = is_unchanged;
                });
                self.skip_if_newer(id, host, version);
            } else if is_unchanged {
                // A host may match a configuration that it has never got.
                self.change_update_host(id, host, |row| row.unchanged = true);
            }
            if let Some(report) = report
                .as_ref()
                .filter(|report| report.ticket == self.rollouts[&id].row.ticket)
            {
                self.on_report(id, host, report.clone());
            }
        }

        let known = self.components.get(host).cloned().unwrap_or_default();
        // If the agent cannot read its components, the known ones become unknown rather than staying healthy.
        let as_unknown = |row: &HostComponent| Component {
            state: Health::Unknown,
            reason: Some("the agent does not report its components".to_owned()),
            ..row.component.clone()
        };
        let components = components.unwrap_or_else(|| known.values().map(as_unknown).collect());
        let valid = components
            .into_iter()
            .filter(|component| release::check_folder_name(&component.name).is_ok())
            .take(COMPONENTS_MAX);
        let reported: BTreeMap<String, Component> =
            valid.map(|component| (component.name.clone(), component)).collect();

        for (name, row) in &known {
            if row.update.is_none() && !reported.contains_key(name) {
                self.remove_component(host, name);
            }
        }

        for (name, mut component) in reported {
            component.version = text::clean(&component.version, TEXT_BYTES_MAX);
            component.reason = component.reason.map(|reason| text::clean(&reason, TEXT_BYTES_MAX));
            component.fingerprint = component.fingerprint.map(|text| text::clean(&text, TEXT_BYTES_MAX));
            component.drift = Drift::cleaned(component.drift);

            // A component that an update has left inconsistent keeps that state, and takes only the version.
            let row = match known.get(&name).filter(|row| row.update.is_some()) {
                Some(row) => HostComponent {
                    component: Component {
                        version: component.version,
                        ..row.component.clone()
                    },
                    ..row.clone()
                },
                None => HostComponent::new(host.to_owned(), component, None),
            };
            self.set_component(now, row);
        }
    }

    /// Takes a host out of an update that skips hosts with a newer version, if `installed` is one. The host's remaining
    /// steps do nothing.
    fn skip_if_newer(&mut self, id: JobId, host: &str, installed: &str) {
        if !self.rollouts[&id].row.release.skips(installed) {
            return;
        }

        self.change_update_host(id, host, |row| {
            row.state = HostState::Skipped;
            row.unchanged = false;
            row.reason = Some(format!("keeps the newer {}", text::clean(installed, TEXT_BYTES_MAX)));
        });
        self.updates_to_advance.insert(id);
    }

    /// Marks the component of update `id` as inconsistent on a host, until [`mark_consistent`](Self::mark_consistent).
    pub(super) fn mark_inconsistent(&mut self, now: Now, id: JobId, host: &str, reason: &str) {
        let release = &self.rollouts[&id].row.release;
        let known = self.components.get(host).and_then(|rows| rows.get(&release.name));
        if known.is_some_and(|row| row.update.is_some()) {
            return;
        }

        let version = known.map_or(&release.version, |row| &row.component.version).clone();
        let component = Component::new(
            release.name.clone(),
            version,
            Health::Inconsistent,
            Some(reason.to_owned()),
        );
        self.set_component(now, HostComponent::new(host.to_owned(), component, Some(id)));
    }

    /// Clears a component's mark of inconsistency, so that the host's facts describe it again.
    ///
    /// `restored` is the update whose restore has succeeded, if that is the cause. A restore clears only the mark of
    /// its own update.
    pub(super) fn mark_consistent(&mut self, now: Now, host: &str, name: &str, restored: Option<JobId>) {
        let Some(row) = self.components.get_mut(host).and_then(|rows| rows.get_mut(name)) else {
            return;
        };
        if row
            .update
            .is_some_and(|id| restored.is_none_or(|restored| restored == id))
        {
            row.update = None;
            self.changes.push_back(FleetChange::Component(row.clone()));
            self.on_facts(now, host);
        }
    }

    pub(super) fn forget_components(&mut self, host: &str) {
        for name in self.components.remove(host).unwrap_or_default().into_keys() {
            self.changes
                .push_back(FleetChange::RemoveComponent { host: host.to_owned(), name });
        }
    }

    fn remove_component(&mut self, host: &str, name: &str) {
        self.components.get_mut(host).and_then(|rows| rows.remove(name));
        self.changes
            .push_back(FleetChange::RemoveComponent { host: host.to_owned(), name: name.to_owned() });
    }

    /// Saves a component if it has changed, and records an event if its health has changed or a thing has drifted.
    fn set_component(&mut self, now: Now, row: HostComponent) {
        let old = self
            .components
            .entry(row.host.clone())
            .or_default()
            .insert(row.component.name.clone(), row.clone());
        if old.as_ref() == Some(&row) {
            return;
        }

        let Component { name, version, state, reason, drift, .. } = &row.component;
        let known = old.as_ref().map_or(&[][..], |old| &old.component.drift);
        let is_new = |drift: &&Drift| known.iter().all(|other| other.thing != drift.thing);
        if let Some(things) = describe_drift(&Vec::from_iter(drift.iter().filter(is_new))) {
            let detail = ComponentSubject { name, version }.encode(Some(&things));
            self.record_event(now, &row.host, event::COMPONENT_DRIFTED, None, Some(&row.host), detail);
        }

        if old.map(|old| old.component.state) != Some(*state) {
            let who = if row.update.is_some() { "server" } else { &row.host };
            let what = format!("component.{}", state.name());
            let detail = ComponentSubject { name, version }.encode(reason.as_deref());
            self.record_event(now, who, &what, None, Some(&row.host), detail);
        }

        self.changes.push_back(FleetChange::Component(row));
    }
}
