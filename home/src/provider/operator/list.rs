//! Serves `GET /api/homes`, where the operator of the provider sees each home with its state and activity.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;

use super::Operator;
use crate::api::web::{self, RestResult};
use crate::provider::activity::{self, ActivityReport};
use crate::provider::cache::ModulePresence;
use crate::provider::database::Home;
use crate::provider::database::notes::{HistorySize, Move};

/// The maximum number of concurrent cache lookups for one listing.
const LOOKUPS_MAX: usize = 64;

/// A home with its state and activity.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Home"))]
pub(super) struct ListedHome {
    /// The number of readings that waited at the module at the last contact.
    backlog: Option<i64>,
    /// True if the module was heard within 30 s. It is null while the cache is unavailable.
    connected: Option<bool>,
    /// True if the home's deletion is unfinished.
    deleting: bool,
    /// The reason why the home's readings are slowed or refused.
    held: Option<String>,
    /// The time of the module's last message.
    last_contact: Option<i64>,
    /// The region of an unfinished move.
    moving_to: Option<String>,
    #[cfg_attr(test, schemars(with = "hearsay_home_core::model::schema::Id"))]
    name: String,
    /// The readings stored per second, over 5 to 10 s.
    rate: Option<f64>,
    region: String,
    size: Option<ListedSize>,
    suspended: bool,
    /// The release of the module. It is null until the module has reported one.
    version: Option<String>,
}

/// The size of a home's history when it was last counted.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
struct ListedSize {
    /// The time of the count.
    at: i64,
    /// An estimate. It is null for InfluxDB.
    bytes: Option<i64>,
    readings: i64,
}

/// Returns all homes as JSON.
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

    let listed_home = |(index, home): (usize, &Home)| {
        let ActivityReport { last_contact, release, backlog, rate, hold_reason } =
            reports.remove(&home.name).unwrap_or_default();
        let presence = presences.get(index);
        let size = sizes.get(&home.id);

        ListedHome {
            backlog,
            connected: presence.map(|presence| presence.as_ref().is_some_and(ModulePresence::is_recent)),
            // An empty password hash marks a home that is being deleted.
            deleting: home.password_hash.is_empty(),
            held: hold_reason,
            last_contact: (last_contact > 0).then_some(last_contact),
            moving_to: moves.get(&home.id).map(|current| current.to.clone()),
            name: home.name.clone(),
            rate: rate.map(|rate| (rate * 100.0).round() / 100.0),
            region: home.region.clone(),
            size: size.map(|&HistorySize { at, bytes, readings, .. }| ListedSize { at, bytes, readings }),
            suspended: home.is_suspended,
            version: release,
        }
    };
    web::json_response(Ok(homes.iter().enumerate().map(listed_home).collect::<Vec<_>>()))
}
