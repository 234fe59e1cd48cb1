//! The tables of updates in the simulated server's database.

use std::collections::BTreeMap;

use control::fleet::{Change, HostComponent};
use control::model::job::JobId;
use control::model::step::Ticket;
use control::model::update::{SavedUpdate, State, Update, UpdateHost};

#[derive(Debug, Default, Clone)]
pub(in super::super) struct Tables {
    pub(super) updates: BTreeMap<JobId, Update>,
    hosts: BTreeMap<JobId, BTreeMap<String, UpdateHost>>,
    pub(super) components: BTreeMap<String, HostComponent>,
}

impl Tables {
    pub(in super::super) fn apply(&mut self, change: Change) {
        match change {
            Change::Update(row) => drop(self.updates.insert(row.id, *row)),
            Change::UpdateHost(id, row) => drop(self.hosts.entry(id).or_default().insert(row.host.clone(), row)),
            Change::Component(row) => drop(self.components.insert(row.host.clone(), row)),
            Change::RemoveComponent { host, .. } => drop(self.components.remove(&host)),
            _ => {}
        }
    }

    pub(super) fn hosts(&self, id: JobId) -> impl Iterator<Item = &UpdateHost> {
        self.hosts[&id].values()
    }

    pub(super) fn with_ticket(&self, ticket: &Ticket) -> &Update {
        self.updates.values().find(|update| update.ticket == *ticket).expect("an update is saved before its orders")
    }

    pub(super) fn update(&self, id: JobId) -> SavedUpdate {
        SavedUpdate::new(self.updates[&id].clone(), self.hosts(id).cloned().collect())
    }

    /// Returns the later updates that share a host with this one.
    pub(super) fn later(&self, id: JobId) -> Vec<Update> {
        let shares = |other: JobId| self.hosts(other).any(|row| self.hosts[&id].contains_key(&row.host));
        self.updates.range(id + 1..).filter(|(other, _)| shares(**other)).map(|(_, update)| update.clone()).collect()
    }

    /// Describes the end of each update.
    pub(in super::super) fn ends(&self) -> impl Iterator<Item = &'static str> {
        self.updates.values().map(|update| match update.state {
            State::Successful => "updates that succeeded",
            State::Failed => "updates that failed without a rollback",
            State::RolledBack => "updates that were rolled back",
            _ => "updates that were inconsistent",
        })
    }

    /// Returns what a restart loads.
    pub(in super::super) fn saved(&self) -> (Vec<SavedUpdate>, Vec<HostComponent>) {
        let open = self.updates.values().filter(|update| update.state.is_open());
        (open.map(|update| self.update(update.id)).collect(), self.components.values().cloned().collect())
    }
}
