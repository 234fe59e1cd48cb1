//! The types that the fleet exchanges with its driver: the saved rows at a start, the inputs, and the resulting
//! decisions.

use std::collections::BTreeMap;

use super::batches::{self, SavedBatch, Wanted};
use super::{Begin, FleetChange, HostComponent, Request, ServiceChange};
use crate::engine::{self, Effect};
use crate::model::batch::BatchId;
use crate::model::secret::Secret;
use crate::model::update::SavedUpdate;
use crate::services::{Operation, Service};

/// The rows that the fleet needs after a start, in addition to the engine's rows.
#[derive(Debug, Clone, Default)]
pub struct Saved {
    /// The open updates.
    pub updates: Vec<SavedUpdate>,
    /// The components of all hosts.
    pub components: Vec<HostComponent>,
    /// All services.
    pub services: Vec<Service>,
    /// The open operations of the services.
    pub operations: Vec<Operation>,
    /// The open batches.
    pub batches: Vec<SavedBatch>,
    /// The highest number of a batch that ever existed.
    pub last_batch: BatchId,
    /// The named secrets, by name.
    pub secrets: BTreeMap<String, Secret>,
}

/// Something that happens to the fleet.
///
/// A request has a number that the driver chose. [`Effect::Answer`] answers it once, with that number.
#[derive(Debug, Clone)]
pub enum Input {
    /// An input of the engine.
    Engine(engine::Input),
    /// A request about an update.
    Update(u64, Request),
    /// A request for an operation of a service.
    Service(u64, Box<Begin>),
    /// A request about a batch.
    Batch(u64, batches::Request),
    /// The batch items that the fleet has just asked for, each with its number.
    Items(Wanted, Vec<(u32, String)>),
    /// The secret of this name is set, or with `None` removed. The driver saves that itself, in the next transaction.
    Secret(String, Option<Secret>),
}

/// All that the fleet has decided since the last [`drain`](super::Fleet::drain).
#[derive(Debug, Default)]
pub struct Decisions {
    /// The changes that the driver writes in one transaction, in this order.
    pub saves: Vec<Save>,
    /// The effects that the driver carries out after the transaction, in this order. None is an [`Effect::Save`].
    pub effects: Vec<Effect>,
}

/// A change of the database.
#[derive(Debug, Clone)]
pub enum Save {
    /// A change of hosts, jobs or history.
    Engine(engine::EngineChange),
    /// A change of updates, components, batches or history.
    Fleet(FleetChange),
    /// A change of services.
    Service(ServiceChange),
}

impl From<engine::Input> for Input {
    fn from(input: engine::Input) -> Self {
        Self::Engine(input)
    }
}
