//! The fleet's interface for updates: the requests that start, cancel and roll back an update, and the database changes
//! that the fleet asks its driver to save.

use serde::{Deserialize, Serialize};

use crate::model::component::Component;
use crate::model::configuration::Deliveries;
use crate::model::event::Event;
use crate::model::job::JobId;
use crate::model::step::Ticket;
use crate::model::update::{Inherited, NewUpdate, SavedUpdate, Update, UpdateHost};

/// A request about an update. The answer is [`Answer::Job`](crate::engine::Answer::Job) with the update's number.
#[derive(Debug, Clone)]
pub enum Request {
    /// Starts an update.
    Start(Box<Start>),
    /// Starts a job in which hosts compare themselves with a configuration.
    Compare(Comparison),
    /// Stops a running update, which then rolls back.
    Cancel {
        /// Account that asks.
        who: String,
        /// The update.
        update: JobId,
    },
    /// Rolls back an update that has ended.
    RollBack {
        /// Account that asks.
        who: String,
        /// The update as the database has it.
        update: Box<SavedUpdate>,
        /// The later updates of the same component, and the later patches, that share a host with this update.
        later: Vec<SavedUpdate>,
    },
}

/// A request to start an update.
#[derive(Debug, Clone)]
pub struct Start {
    /// Account that starts it.
    pub author: String,
    /// The update.
    pub update: NewUpdate,
    /// A random name by which the hosts know the update.
    pub ticket: Ticket,
    /// The request's idempotency key and the hash of its body. The same author and key mean the same update.
    pub key: Option<(String, String)>,
    /// The job that the database already has for this author and key, with the hash of its request's body.
    pub former: Option<(JobId, String)>,
    /// For `update sync`: the earlier update whose release this one brings to further hosts.
    pub sync_of: Option<JobId>,
    /// The options that the update's release [inherits](super::sync::inheritance) from an earlier update.
    pub inherited: Option<Inherited>,
    /// For a configuration: what each of its hosts gets.
    pub deliveries: Deliveries,
}

/// A request to compare connected hosts with a configuration.
#[derive(Debug, Clone)]
pub struct Comparison {
    /// Account that asks.
    pub author: String,
    /// The name of the configuration.
    pub name: String,
    /// Its version.
    pub version: String,
    /// What each host gets.
    pub deliveries: Deliveries,
}

impl Start {
    /// Returns a request without an idempotency key.
    #[must_use]
    pub fn new(author: String, update: NewUpdate, ticket: Ticket) -> Self {
        Self {
            author,
            update,
            ticket,
            key: None,
            former: None,
            sync_of: None,
            inherited: None,
            deliveries: Deliveries::new(),
        }
    }
}

/// A change of the database. Rows replace those with the same key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FleetChange {
    /// Writes an update.
    Update(Box<Update>),
    /// Writes a host of the update with this number.
    UpdateHost(JobId, Box<UpdateHost>),
    /// Writes a component.
    Component(HostComponent),
    /// Deletes a component.
    RemoveComponent {
        /// Its host.
        host: String,
        /// Its name.
        name: String,
    },
    /// Appends an event.
    Event(Event),
    /// Changes a batch.
    Batch(super::batches::BatchChange),
}

/// A component on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Component"))]
pub struct HostComponent {
    /// The host.
    pub host: String,
    /// The component.
    #[serde(flatten)]
    pub component: Component,
    /// The update that left the component inconsistent, if any. While this is set, the component stays inconsistent
    /// whatever the host reports.
    pub update: Option<JobId>,
}

impl HostComponent {
    /// Returns a row.
    #[must_use]
    pub(crate) fn new(host: String, component: Component, update: Option<JobId>) -> Self {
        Self { host, component, update }
    }
}
