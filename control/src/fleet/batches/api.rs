//! Requests and changes of batches.

use crate::model::batch::{Batch, BatchId, Item, NewBatch, Progress};

/// A request about a batch. The answer is [`Answer::Job`](crate::engine::Answer::Job) with the batch's number.
#[derive(Debug, Clone)]
#[non_exhaustive]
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
        /// The batch as the database has it. Nothing about it may be waiting to be saved.
        batch: Box<SavedBatch>,
    },
    /// Gives up an ended batch, with its items and their jobs.
    Remove {
        /// Account that asks.
        who: String,
        /// The batch.
        batch: BatchId,
    },
}

/// A batch that somebody starts.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Start {
    /// Account that starts it.
    pub author: String,
    /// The batch. Its `items` and `artifact` are not read: the driver has saved them as `list`.
    pub batch: NewBatch,
    /// Name and length of a list that the database has.
    pub list: Option<(String, u32)>,
    /// Key of the request and the hash of its body. The same author and key mean the same batch.
    pub key: Option<(String, String)>,
    /// Batch that the database has for this author and key, with the hash of its body. No batch may be waiting to be
    /// saved.
    pub former: Option<(BatchId, String)>,
}

impl Start {
    /// Returns a request without a list and without a key.
    #[must_use]
    pub fn new(author: String, batch: NewBatch) -> Self {
        Self { author, batch, list: None, key: None, former: None }
    }
}

/// A batch as the database has it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SavedBatch {
    /// The batch.
    pub batch: Batch,
    /// Its state.
    pub progress: Progress,
    /// For a restart: the rows of its items that are pending or running.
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
#[non_exhaustive]
pub enum Change {
    /// Adds a batch, with the key of its request and the hash of that.
    Add(Box<SavedBatch>, Option<(String, String)>),
    /// Writes the state of a batch.
    Progress(BatchId, Progress),
    /// Writes an item. The job of a running one belongs to this batch from now on.
    Item(BatchId, Item),
    /// The event with this number is about this batch.
    Event(BatchId, u64),
    /// Hides a batch at once. Its rows may be deleted later.
    Remove(BatchId),
}

/// Items that the fleet needs from the database, in order. Any number of them will do, unless there are none.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wanted {
    /// The batch.
    pub batch: BatchId,
    /// Lowest number.
    pub from: u32,
    /// The list that has them. Without one: the batch's rows of items that did not succeed.
    pub list: Option<String>,
}
