//! Serves `GET /api/homes`, where the operator of the provider sees each home with its state and activity.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;

use super::Operator;
use crate::api::web::{self, RestResult};
use crate::provider::activity::{self, ActivityReport};
use crate::provider::cache::ModulePresence;
use crate::provider::database::Home;
use crate::provider::database::notes::{HistorySize, Move};

/// The maximum number of concurrent cache lookups for one listing.
const LOOKUPS_MAX: usize = 64;

/// Returns all homes as JSON. If the cache is unavailable, the field `connected` is null for every home.
pub(super) async fn list_homes(Operator { context, .. }: Operator) -> RestResult {
    let homes = context.database.homes().await?;
    let mut reports = activity::last_reports(&context.database).await?;
    // Notes are records about homes, by the home's id. These have the last counted size of a home's history, and its
    // unfinished move to another region.
    let sizes = context.database.notes::<HistorySize>().await?;
    let moves = context.database.notes::<Move>().await?;

    // A module counts as connected while its presence in the cache is fresh.
    let lookups: Vec<_> = homes.iter().map(|home| context.cache.presence(&home.name)).collect();
    let presences: Vec<_> = stream::iter(lookups)
        .buffered(LOOKUPS_MAX)
        .try_collect()
        .await
        .unwrap_or_default();

    let home_json = |(index, home): (usize, &Home)| {
        let ActivityReport { last_contact, release, backlog, rate, hold_reason } =
            reports.remove(&home.name).unwrap_or_default();
        // `rate` is the readings stored per second, `backlog` counts those that wait at the module, and `held` says why
        // they are slowed or refused. An empty password hash marks a home that is being deleted.
        json!({
            "name": home.name,
            "region": home.region,
            "connected": presences.get(index).map(|presence| presence.as_ref().is_some_and(ModulePresence::is_recent)),
            "suspended": home.is_suspended,
            "deleting": home.password_hash.is_empty(),
            "last_contact": (last_contact > 0).then_some(last_contact),
            "version": release,
            "rate": rate.map(|rate| (rate * 100.0).round() / 100.0),
            "backlog": backlog,
            "held": hold_reason,
            "size": sizes.get(&home.id).map(|it| json!({ "readings": it.readings, "bytes": it.bytes, "at": it.at })),
            "moving_to": moves.get(&home.id).map(|it| &it.to),
        })
    };
    web::json_response(Ok(homes.iter().enumerate().map(home_json).collect::<Vec<_>>()))
}
