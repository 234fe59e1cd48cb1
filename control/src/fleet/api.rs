//! Requests and changes of the fleet.

use serde::{Deserialize, Serialize};

use crate::model::component::Component;
use crate::model::job::JobId;
use crate::model::step::Ticket;
use crate::model::time::Time;
use crate::model::update::{Inherited, NewUpdate, SavedUpdate, Update, UpdateHost};

/// A request about an update. The answer is [`Answer::Job`](crate::engine::Answer::Job) with the update's number.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Request {
    /// Starts an update.
    Start(Box<Start>),
    /// Stops a running update, which then rolls back.
    Cancel {
        /// Account that asks.
        who: String,
        /// The update.
        update: JobId,
    },
    /// Like [`RollBackHosts`](Self::RollBackHosts), but a later update stands in the way on all hosts or on none.
    RollBack {
        /// Account that asks.
        who: String,
        /// The update as the database has it.
        update: Box<SavedUpdate>,
        /// The later updates of the same component that share a host with it.
        later: Vec<Update>,
    },
    /// Rolls back an update that has ended.
    RollBackHosts {
        /// Account that asks.
        who: String,
        /// The update as the database has it.
        update: Box<SavedUpdate>,
        /// The later updates of the same component, and the later patches, that share a host with it.
        later: Vec<SavedUpdate>,
    },
}

/// An update that somebody starts.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Start {
    /// Account that starts it.
    pub author: String,
    /// The update.
    pub update: NewUpdate,
    /// A random ticket.
    pub ticket: Ticket,
    /// Key of the request and the hash of its body. The same author and key mean the same update.
    pub key: Option<(String, String)>,
    /// Job that the database has for this author and key, with the hash of its body.
    pub former: Option<(JobId, String)>,
    /// The update whose release it brings to further hosts.
    pub sync_of: Option<JobId>,
    /// The options that its release [inherits](super::sync::inheritance).
    pub inherited: Option<Inherited>,
}

impl Start {
    /// Returns a request without a key.
    #[must_use]
    pub fn new(author: String, update: NewUpdate, ticket: Ticket) -> Self {
        Self { author, update, ticket, key: None, former: None, sync_of: None, inherited: None }
    }
}

/// A change of the database. Rows replace those with the same key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Writes an update.
    Update(Box<Update>),
    /// Writes a host of the update with this number.
    UpdateHost(JobId, UpdateHost),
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
    Batch(super::batches::Change),
}

/// A component on a host: one row of the table `component`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostComponent {
    /// The host.
    pub host: String,
    /// The component.
    #[serde(flatten)]
    pub component: Component,
    /// The update that left it inconsistent. Then that state stays, whatever the host reports.
    pub update: Option<JobId>,
}

impl HostComponent {
    /// Returns a row.
    #[must_use]
    pub fn new(host: String, component: Component, update: Option<JobId>) -> Self {
        Self { host, component, update }
    }
}

/// A line of history of any kind. [`model::event::Event`](crate::model::event::Event) has the same JSON, but only
/// knows the kinds of the engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// Number. Later events have higher ones.
    pub id: u64,
    /// Time.
    pub at: Time,
    /// Account or host that caused it, or `server`.
    pub who: String,
    /// Kind. Those of the fleet begin with `update.`, `patch.`, `component.` or `batch.`.
    pub what: String,
    /// Job or update to which it belongs.
    pub job: Option<JobId>,
    /// Host to which it belongs.
    pub host: Option<String>,
    /// Explanation for people. May be empty.
    pub detail: String,
}
