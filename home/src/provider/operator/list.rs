//! Serves `GET /api/homes`, where the operator of the smart home's provider sees each home with its state and activity.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;

use super::Operator;
use crate::api::web::{self, Reply};
use crate::provider::activity::{self, Report};
use crate::provider::cache::Presence;
use crate::provider::database::Home;
use crate::provider::database::notes::{Move, Size};

/// The maximum number of concurrent cache lookups for one listing.
const LOOKUPS_MAX: usize = 64;

/// Returns all homes as JSON. If the cache is unavailable, the field `connected` is null for every home.
pub(super) async fn list(Operator { context, .. }: Operator) -> Reply {
    let homes = context.database.homes().await?;
    let mut reports = activity::reports(&context.database).await?;
    let sizes = context.database.notes::<Size>().await?;
    let moves = context.database.notes::<Move>().await?;

    let lookups: Vec<_> = homes.iter().map(|home| context.cache.presence(&home.name)).collect();
    let presences: Vec<_> = stream::iter(lookups)
        .buffered(LOOKUPS_MAX)
        .try_collect()
        .await
        .unwrap_or_default();

    let home_json = |(index, home): (usize, &Home)| {
        let Report { at, program, backlog, rate, held } = reports.remove(&home.name).unwrap_or_default();
        json!({
            "name": home.name,
            "region": home.region,
            "connected": presences.get(index).map(|presence| presence.as_ref().is_some_and(Presence::is_fresh)),
            "suspended": home.is_suspended,
            "deleting": home.password_hash.is_empty(),
            "last_contact": (at > 0).then_some(at),
            "version": program,
            "rate": rate.map(|rate| (rate * 100.0).round() / 100.0),
            "backlog": backlog,
            "held": held,
            "size": sizes.get(&home.id).map(|it| json!({ "readings": it.readings, "bytes": it.bytes, "at": it.at })),
            "moving_to": moves.get(&home.id).map(|it| &it.to),
        })
    };
    web::json(Ok(homes.iter().enumerate().map(home_json).collect::<Vec<_>>()))
}
