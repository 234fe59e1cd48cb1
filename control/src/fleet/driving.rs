//! What a driver gives the fleet, and what it takes from it.

use super::batches::{self, SavedBatch, Wanted};
use super::{Begin, Change, HostComponent, Request, ServiceChange};
use crate::engine::{self, Call, Effect};
use crate::model::batch::BatchId;
use crate::model::job::JobId;
use crate::model::options::JobOptions;
use crate::model::update::SavedUpdate;
use crate::services::{Operation, Service};

/// The rows that the fleet needs after a start, beside those of the engine.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Saved {
    /// The open updates.
    pub updates: Vec<SavedUpdate>,
    /// The components of all hosts.
    pub components: Vec<HostComponent>,
    /// All services.
    pub services: Vec<Service>,
    /// Their open operations.
    pub operations: Vec<Operation>,
    /// The open batches.
    pub batches: Vec<SavedBatch>,
    /// The highest number of a batch that ever existed.
    pub last_batch: BatchId,
}

/// Something that happens to the fleet.
///
/// A request has a number that the driver chose. [`Effect::Answer`] answers it once, with that number.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Input {
    /// An input of the engine.
    Engine(engine::Input),
    /// A request for [`Engine::call`](engine::Engine::call).
    Call(u64, Call),
    /// A request about an update.
    Update(u64, Request),
    /// A request for an operation of a service.
    Service(u64, Box<Begin>),
    /// A request about a batch.
    Batch(u64, batches::Request),
    /// The items that were just wanted, with their numbers.
    Items(Wanted, Vec<(u32, String)>),
}

/// All that the fleet has decided since the last [`drain`](super::Fleet::drain).
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Decisions {
    /// The driver writes these in one transaction, in their order.
    pub saves: Vec<Save>,
    /// It then carries these out, in their order. None is an [`Effect::Save`].
    pub effects: Vec<Effect>,
}

/// A change of the database. A driver that does not know one must fail the transaction.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Save {
    /// A change of hosts, jobs or history.
    Engine(engine::Change),
    /// The options of a new job.
    Options(JobId, JobOptions),
    /// A change of updates, components, batches or history.
    Fleet(Change),
    /// A change of services.
    Service(ServiceChange),
}

impl From<engine::Input> for Input {
    fn from(input: engine::Input) -> Self {
        Self::Engine(input)
    }
}
