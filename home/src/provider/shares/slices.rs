//! Saves a large batch of one home's readings in slices with pauses between them, because commands at the provider wait
//! for each transaction.
//!
//! Slicing applies only while another home is using the process. When several homes have a backlog of readings,
//! throughput takes priority, and batches are saved whole.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::company::{ActiveHomes, pause_after};
use crate::clock;
use crate::problem::Problem;
use crate::provider::database::Home;
use crate::provider::series::Shard;
use crate::uplink::{BatchAck, ReadingsBatch};

/// The number of readings in one slice.
const SLICE_READINGS: usize = 250;

/// The time after which the rest of a batch is saved in one piece, well before the home's module would repeat the
/// batch.
const SLICING_TIME_MAX: Duration = Duration::from_secs(1);

/// Saves a batch like [`Shard::save`]. `size` is the number of bytes that the batch has reserved in the shard.
pub(in crate::provider) async fn save_in_slices(
    active_homes: &ActiveHomes,
    shard: &Shard,
    home: &Home,
    mut rest: ReadingsBatch,
    size: usize,
) -> Result<BatchAck, Problem> {
    let after = rest.after;
    let batch_start = Instant::now();
    // The first condition holds while other batches amount to less than half the size of this one.
    while shard.waiting_bytes() < size + size / 2
        && active_homes.has_others(&home.name, clock::now().ticks)
        && batch_start.elapsed() < SLICING_TIME_MAX
        && let Some(slice) = split_off_slice(&mut rest, SLICE_READINGS)
    {
        let slice_start = Instant::now();
        let stored = shard.save(home.clone(), slice).await?;
        // If the store has not accepted the slice, the module must continue after the last reading that the store has.
        if stored.last != rest.after {
            return Ok(BatchAck { after, ..stored });
        }

        sleep(pause_after(slice_start.elapsed()).min(SLICING_TIME_MAX)).await;
    }

    Ok(BatchAck { after, ..shard.save(home.clone(), rest).await? })
}

/// Splits the first `count` readings off a batch, or returns `None` if the batch has no more than that.
///
/// The slice claims only the first `count` reading numbers. If the numbering has gaps, its real numbers reach further,
/// so it never claims a reading that it lacks.
fn split_off_slice(batch: &mut ReadingsBatch, count: usize) -> Option<ReadingsBatch> {
    if batch.readings.len() <= count || batch.last - batch.after <= count as i64 {
        return None;
    }

    let after = batch.after;
    batch.after += count as i64;
    Some(ReadingsBatch {
        journal: batch.journal.clone(),
        after,
        last: batch.after,
        readings: batch.readings.drain(..count).collect(),
    })
}

#[test]
fn slices_follow_each_other_and_claim_no_later_reading() {
    let readings = [11, 12, 40, 41, 90].map(|n| {
        (
            String::new(),
            String::new(),
            n,
            hearsay_home_core::model::point::Value::Bool(true),
        )
    });
    let mut rest = ReadingsBatch {
        journal: String::new(),
        after: 10,
        last: 90,
        readings: readings.into(),
    };

    let slices = Vec::from_iter(std::iter::from_fn(|| split_off_slice(&mut rest, 2)));
    let shapes = slices
        .iter()
        .chain([&rest])
        .map(|slice| (slice.after, slice.last, slice.readings[0].2, slice.readings.len()));
    assert_eq!(
        Vec::from_iter(shapes),
        [(10, 12, 11, 2), (12, 14, 40, 2), (14, 90, 90, 1)]
    );
}
