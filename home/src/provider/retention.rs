//! The background task of the provider's telemetry role. It keeps the hourly summaries of the homes' readings up to
//! date, deletes history and commands by age, and cleans up after deleted homes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tracing::{info, warn};

use super::context::ProviderContext;
use super::place::DataPlace;
use super::series::{HistoryKeeper, HistoryStore, RetentionPass};
use super::sql::VacuumPolicy;
use crate::clock;
use crate::keep::RetentionOptions;
use crate::problem::Problem;

/// Periodically updates the summaries, and deletes old history and commands. Errors are ignored here, because they are
/// logged where they occur.
pub(super) async fn run_passes(context: Arc<ProviderContext>, keep: RetentionOptions) {
    let interval = Duration::from_millis(keep.reading_age_max().clamp(1000, 3_600_000) as u64);
    // The first pass runs within a minute, because a process may not live for a whole interval.
    let mut passes = interval_at(Instant::now() + interval.min(Duration::from_secs(60)), interval);
    passes.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let shards = context
        .shards
        .values()
        .map(|shard| (shard.keeper.clone(), shard.place.as_deref()));
    // The database's own history is `displaced` if `--series` names another store for the default region.
    let displaced = context
        .displaced_store
        .iter()
        .map(|store| (HistoryKeeper::new(Arc::clone(store), &context.database), None));
    let stores: Vec<_> = displaced.chain(shards).collect();

    for (keeper, place) in &stores {
        let unknown_homes = sweep_store(&context, &*keeper.store, *place).await.unwrap_or_default();
        if !unknown_homes.is_empty() {
            warn!(
                "a store has the history of {} homes that the database lacks, such as {:?}. --keep spares \
                them, since they may be another provider's. To delete one: DELETE /api/homes/ID",
                unknown_homes.len(),
                Vec::from_iter(unknown_homes.iter().take(20))
            );
        }
    }

    loop {
        passes.tick().await;
        let now = clock::now().wall;
        let [readings_cutoff, summaries_cutoff] =
            [keep.reading_age_max(), keep.summary_age_max()].map(|age| now.saturating_sub(age));
        for (keeper, place) in &stores {
            if sweep_store(&context, &*keeper.store, *place).await.is_ok() {
                let store = place.map_or("", |place| &place.address);
                let _ = keeper
                    .run_pass(RetentionPass {
                        store_address: store,
                        now,
                        readings_cutoff,
                        summaries_cutoff,
                    })
                    .await;
            }
        }

        let _ = context.database.delete_orphaned_notes().await;
        for home in context.database.homes().await.unwrap_or_default() {
            let _ = context.database.prune_commands(&home.name, now).await;
        }
    }
}

/// Deletes from a store the history that certainly belongs to deleted homes. Returns the ids of the remaining homes
/// that have history in the store but are not in the database.
///
/// `place` is `None` if the store is the provider's own database.
async fn sweep_store(
    context: &ProviderContext,
    store: &dyn HistoryStore,
    place: Option<&DataPlace>,
) -> Result<BTreeSet<String>, Problem> {
    // A failure of this cleanup must not stop the deletion by age.
    let _ = store.delete_orphans().await;

    // The store is read before the database, so that a home created in between is not mistaken for a deleted one.
    let mut unknown_homes = store.homes().await?;
    let stored_count = unknown_homes.len();
    for home in context.database.homes().await? {
        unknown_homes.remove(&home.id);
    }

    // Record a store that has history of our homes, because an earlier release may have filled it without doing so.
    if let Some(place) = place.filter(|_| unknown_homes.len() < stored_count) {
        place.record(&context.database).await?;
    }

    // Unknown homes are deleted only from SQLite, because a PostgreSQL database may also be the history store
    // (`--series`) of another provider.
    let sql = &context.database.0;
    if place.is_none() && sql.is_sqlite() && !unknown_homes.is_empty() {
        for id in std::mem::take(&mut unknown_homes) {
            store.erase(&id).await?;
            info!("deleted the history that was left of the deleted home {id}");
        }
        // This removes the remains of the deleted rows from SQLite's files. Only a small database is rewritten for it.
        sql.scrub(VacuumPolicy::IfSmall).await?;
    }

    Ok(unknown_homes)
}
