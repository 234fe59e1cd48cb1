//! Counts the stored history of each home in the background, in the provider's telemetry role. The sizes are saved in
//! the database as notes, so that the operator's list of homes needs no query of a history store.
//!
//! A home's cursor shows how much its history has grown.

use std::sync::Arc;
use std::time::Duration;

use hearsay_home_core::model::DAY;
use hearsay_home_core::model::summary::HOUR;
use tokio::time::{Instant, sleep};

use super::context::ProviderContext;
use super::database::notes::{HistorySize, put_note};
use super::series::JournalCursor;
use crate::clock;
use crate::keep::RetentionOptions;
use crate::problem::Problem;

/// The time after which a round starts no further count.
const ROUND_TIME_MAX: Duration = Duration::from_secs(1);

/// The pause after a round is this many times as long as the round, within the bounds below.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// Keeps the sizes of the homes in one region up to date, for as long as the process runs.
pub(super) async fn run(context: Arc<ProviderContext>, keep: RetentionOptions, region: String) {
    let mut spent = Duration::ZERO;
    loop {
        sleep((spent * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        // Failures are logged where they occur.
        spent = count_outdated_homes(&context, &region, keep.reading_age_max().min(HOUR))
            .await
            .unwrap_or(ROUND_TIME_MAX);
    }
}

/// Counts the history of the homes whose sizes are most outdated, and returns the time spent on reading. The size of a
/// home without new readings stays valid for `lifetime` milliseconds.
async fn count_outdated_homes(context: &ProviderContext, region: &str, lifetime: i64) -> Result<Duration, Problem> {
    let start = Instant::now();
    let database = &context.database;
    let store = &context.shard(region)?.store;
    let now = clock::now().wall;
    let mut homes = database.homes().await?;
    let sizes = database.notes::<HistorySize>().await?;
    // An empty password hash marks a home that is being deleted.
    homes.retain(|home| home.region == region && !home.password_hash.is_empty());

    let mut due = Vec::new();
    for group in homes.chunks(200) {
        let cursors = store
            .cursors(&Vec::from_iter(group.iter().map(|home| home.id.as_str())))
            .await?;
        for (home, cursor) in group.iter().zip(cursors) {
            let size = sizes.get(&home.id);
            if size.is_none_or(|size| size.cursor != cursor || (now - size.at).abs() >= lifetime) {
                let score = size.map_or(f64::MAX, |size| staleness(size, cursor.as_ref(), now));
                due.push((score, home, cursor));
            }
        }
    }
    due.sort_by(|one, other| one.0.total_cmp(&other.0));

    let deadline = Instant::now() + ROUND_TIME_MAX;
    let mut notes = Vec::new();
    while let Some((_, home, cursor)) = due.pop().filter(|_| notes.len() < 500 && Instant::now() < deadline) {
        let at = clock::now().wall;
        if let Ok(count) = store.count(&home.id, 0..i64::MAX).await {
            let size = HistorySize {
                readings: count.readings,
                bytes: count.bytes,
                at,
                cursor,
            };
            notes.push((&home.id, put_note(home, &size)));
        }
    }
    let spent = start.elapsed();

    // All replicas must lock the rows in the same order, or they could deadlock.
    notes.sort_by_key(|&(id, _)| id);
    let statements = notes.into_iter().map(|(_, note)| note).collect();
    // This handle never takes the database connections that keys and commands use.
    let history_sql = database.0.for_history();
    history_sql.write(statements).await?;
    Ok(spent)
}

/// Returns a score for how outdated a size is. A history that has doubled since its count scores about as high as one
/// that was counted a day ago.
fn staleness(size: &HistorySize, cursor: Option<&JournalCursor>, now: i64) -> f64 {
    let [before, after] = [size.cursor.as_ref(), cursor].map(|cursor| cursor.map_or(0, |(_, last)| *last));
    // The added 1,000 readings keep a tiny history from scoring high after a few new readings.
    let growth = after.abs_diff(before) as f64 / (size.readings + 1000) as f64;
    let age_in_days = now.abs_diff(size.at) as f64 / DAY as f64;
    growth + age_in_days
}
