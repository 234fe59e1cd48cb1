//! Batches among the faults, beside jobs.

mod checker;
mod people;
mod tables;

pub(super) use checker::{all_ended, check_counts, check_start, check_success};
pub(super) use tables::Tables;

use control::model::batch::BatchId;
use control::model::job::Job;

/// Returns the batch and the item for which a job runs. A retry of such a job only has its name.
fn item_of(job: &Job) -> Option<(BatchId, u32)> {
    let (batch, number) = job.name.strip_prefix("batch ").filter(|_| job.retry_of.is_none())?.split_once(" item ")?;
    Some((batch.parse().ok()?, number.parse().ok()?))
}

/// Returns an item of a list. All lists have the same ones.
fn listed(number: u32) -> String {
    format!("line {number}")
}
