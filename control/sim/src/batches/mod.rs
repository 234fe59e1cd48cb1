//! Adds batches to the control plane's simulation, where they run alongside jobs and under the same faults.

mod checker;
mod people;
mod tables;

pub(super) use checker::{check_all_ended, check_counts, check_start, check_success};
pub(super) use tables::BatchTables;

use hearsay_control::model::batch::BatchId;
use hearsay_control::model::job::Job;

/// Returns the batch and the item number for which a job runs, parsed from the job's name. Returns `None` for any other
/// job, including a user's retry of an item's job, which only inherits the name.
fn item_of(job: &Job) -> Option<(BatchId, u32)> {
    let (batch, number) = job
        .name
        .strip_prefix("batch ")
        .filter(|_| job.retry_of.is_none())?
        .split_once(" item ")?;
    Some((batch.parse().ok()?, number.parse().ok()?))
}

/// Returns the item with this number in a batch's list. All simulated lists have the same items.
fn list_item(number: u32) -> String {
    format!("line {number}")
}
