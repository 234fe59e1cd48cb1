//! The fleet's interface for batches: the requests, and the database changes that the fleet asks its driver to save.

use crate::model::batch::{Batch, BatchId, Item, NewBatch, Progress};

/// A request about a batch. The answer is [`Answer::Job`](crate::engine::Answer::Job) with the batch's number.
#[derive(Debug, Clone)]
pub enum Request {
    /// Starts a batch.
    Start(Box<Start>),
    /// Cancels the items that have not ended.
    Cancel {
        /// Account that asks.
        who: String,
        /// The batch.
        batch: BatchId,
    },
    /// Opens a batch again, for the items that did not succeed.
    Retry {
        /// Account that asks.
        who: String,
        /// The batch as the database has it. No change to this batch may still be waiting to be saved.
        batch: Box<SavedBatch>,
    },
    /// Deletes an ended batch, with its items and their jobs.
    Remove {
        /// Account that asks.
        who: String,
        /// The batch.
        batch: BatchId,
    },
}

/// A request to start a batch.
#[derive(Debug, Clone)]
pub struct Start {
    /// Account that starts it.
    pub author: String,
    /// The batch. Its `items` and `artifact` are not read: the driver has saved them as `list`.
    pub batch: NewBatch,
    /// The name and the length of the list of items in the database, if the batch has such a list.
    pub list: Option<(String, u32)>,
    /// The request's idempotency key and the hash of its body. The same author and key mean the same batch.
    pub key: Option<(String, String)>,
    /// The batch that the database already has for this author and key, with the hash of its request's body. Only this
    /// field detects a repeated request, so no new batch may still be waiting to be saved.
    pub former: Option<(BatchId, String)>,
}

impl Start {
    /// Returns a request without a list of items and without an idempotency key.
    #[must_use]
    pub fn new(author: String, batch: NewBatch) -> Self {
        Self { author, batch, list: None, key: None, former: None }
    }
}

/// A batch as the database has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedBatch {
    /// The batch.
    pub batch: Batch,
    /// Its state.
    pub progress: Progress,
    /// The rows of the items that are pending or running. They are needed only for a restart.
    pub open_items: Vec<Item>,
}

impl SavedBatch {
    /// Returns a batch without open items.
    #[must_use]
    pub fn new(batch: Batch, progress: Progress) -> Self {
        Self { batch, progress, open_items: Vec::new() }
    }
}

/// A change of the database. Rows replace those with the same key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchChange {
    /// Adds a batch, with its request's idempotency key and the hash of the request's body.
    Add(Box<SavedBatch>, Option<(String, String)>),
    /// Writes the state of a batch.
    Progress(BatchId, Progress),
    /// Writes an item. If the item is running, its job belongs to this batch from now on.
    Item(BatchId, Item),
    /// Links the event with this number to the batch.
    Event(BatchId, u64),
    /// Hides a batch at once. Its rows may be deleted later.
    Remove(BatchId),
}

/// The items that the fleet needs from the database, in order. The driver may supply any number of them, but must
/// supply at least one if any exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// The batch.
    pub batch: BatchId,
    /// The lowest item number that is wanted.
    pub from: u32,
    /// The name of the list to read. With `None`, the driver reads the batch's rows of items that did not succeed.
    pub list: Option<String>,
}
