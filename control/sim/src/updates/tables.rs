//! The tables of software updates in the database of the simulated control server.

use std::collections::BTreeMap;

use hearsay_control::fleet::{FleetChange, HostComponent};
use hearsay_control::model::job::JobId;
use hearsay_control::model::step::Ticket;
use hearsay_control::model::update::{HostState, SavedUpdate, State, Update, UpdateHost};
use hearsay_control::services::Service;

#[derive(Debug, Default, Clone)]
pub(in super::super) struct UpdateTables {
    pub(super) updates: BTreeMap<JobId, Update>,
    hosts: BTreeMap<JobId, BTreeMap<String, UpdateHost>>,
    /// The installed components, by the host's name and the component's name.
    pub(super) components: BTreeMap<(String, String), HostComponent>,
    /// The service that updates have to respect, if the run has one. No user changes it.
    pub(in super::super) service: Option<Service>,
}

impl UpdateTables {
    pub(in super::super) fn apply(&mut self, change: FleetChange) {
        match change {
            FleetChange::Update(row) => drop(self.updates.insert(row.id, *row)),
            FleetChange::UpdateHost(id, row) => drop(self.hosts.entry(id).or_default().insert(row.host.clone(), *row)),
            FleetChange::Component(row) => drop(
                self.components
                    .insert((row.host.clone(), row.component.name.clone()), row),
            ),
            FleetChange::RemoveComponent { host, name } => drop(self.components.remove(&(host, name))),
            _ => {}
        }
    }

    pub(super) fn hosts(&self, id: JobId) -> impl Iterator<Item = &UpdateHost> {
        self.hosts[&id].values()
    }

    /// Returns whether a host has this state in an open update.
    pub(super) fn has_open_row(&self, host: &str, state: HostState) -> bool {
        let mut open = self.updates.values().filter(|update| update.state.is_open());
        open.any(|update| self.hosts[&update.id].get(host).is_some_and(|row| row.state == state))
    }

    /// Returns the update with this ticket.
    pub(super) fn update_by_ticket(&self, ticket: &Ticket) -> &Update {
        self.updates
            .values()
            .find(|update| update.ticket == *ticket)
            .expect("an update is saved before its orders")
    }

    pub(super) fn saved_update(&self, id: JobId) -> SavedUpdate {
        SavedUpdate::new(self.updates[&id].clone(), self.hosts(id).cloned().collect())
    }

    /// Returns the later updates of the same name, and the later patches, that share a host with this one.
    pub(super) fn later_updates(&self, id: JobId) -> Vec<SavedUpdate> {
        let shares_host = |other: JobId| self.hosts(other).any(|row| self.hosts[&id].contains_key(&row.host));
        // The simulation has only one component, so all updates that are not patches have the same name.
        let is_related = |other: &Update| other.release.is_patch() || !self.updates[&id].release.is_patch();
        let later = self.updates.range(id + 1..).map(|(_, other)| other);
        later
            .filter(|other| shares_host(other.id) && is_related(other))
            .map(|other| self.saved_update(other.id))
            .collect()
    }

    /// Returns a label for the outcome of each update, for the run's statistics. An update is "widened" if some of its
    /// hosts had the release already.
    pub(in super::super) fn outcome_labels(&self) -> impl Iterator<Item = &'static str> {
        let is_widened = |update: &Update| !update.unchanged && self.hosts(update.id).any(|row| row.unchanged);
        self.updates.values().map(move |update| match update.state {
            State::Successful if self.hosts(update.id).any(|row| row.rebooted) => "patches that rebooted hosts",
            State::Successful if update.release.is_patch() => "patches that succeeded",
            State::RolledBack if update.release.is_patch() => "patches that were rolled back",
            State::Successful if update.release.is_configuration() => "configurations that succeeded",
            State::RolledBack if update.release.is_configuration() => "configurations that were rolled back",
            State::Successful if is_widened(update) => "widened updates that succeeded",
            State::RolledBack if is_widened(update) => "widened updates that were rolled back",
            State::Successful => "updates that succeeded",
            State::Failed => "updates that failed without a rollback",
            State::RolledBack => "updates that were rolled back",
            _ => "updates that were inconsistent",
        })
    }

    /// Returns what the server loads when it restarts: the open updates and all installed components.
    pub(in super::super) fn load(&self) -> (Vec<SavedUpdate>, Vec<HostComponent>) {
        let open = self.updates.values().filter(|update| update.state.is_open());
        (
            open.map(|update| self.saved_update(update.id)).collect(),
            self.components.values().cloned().collect(),
        )
    }
}
