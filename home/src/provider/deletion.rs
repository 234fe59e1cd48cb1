//! Deletes a home from everything at a provider that has its data. Each step can safely be repeated.
//!
//! The database records each place that has had data of homes. A deletion fails until it has reached them all, or the
//! operator has *retired* those that are gone.
//!
//! The *displaced* store is the history that remains in the database when `--series` names another store for the
//! default region. Two addresses are *linked* if they lead to the same database.

use std::collections::BTreeSet;
use std::sync::Arc;

use tracing::{info, warn};

use super::bus::{Bus, ChangeNotice, EraseRequest, ForgetRequest, Subject};
use super::context::ProviderContext;
use super::database::Home;
use super::database::notes::{FormerRegions, Move};
use super::place::{DataPlace, PlaceUsage, is_linked};
use super::series::{HistoryKeeper, Shard, SqlStore};
use super::sql::VacuumPolicy;
use super::{Role, moving};
use crate::problem::Problem;

/// The advice for a former history store that `--series` no longer names.
const FORMER_STORE_REMEDY: &str = "name it again, if need be as another region";

/// Records the site of a starting process as a place, and warns about history that its flags hide.
pub(super) async fn register_site(context: &ProviderContext, roles: &[Role]) -> Result<(), Problem> {
    let ProviderContext {
        database, displaced_store: displaced, bus, site, ..
    } = context;
    if roles.contains(&Role::Commander) && matches!(bus, Bus::Nats(..)) {
        DataPlace::new(PlaceUsage::Site(site), String::new())
            .record(database)
            .await?;
    }

    if !roles.contains(&Role::Collector) && !roles.contains(&Role::Telemetry) {
        return Ok(());
    }

    if let Some(store) = displaced
        && !store.homes().await?.is_empty()
    {
        warn!(
            "--series default=URL hides the readings in the database: omit it to show them. They are still pruned and \
            deleted, and modules refill the new store with those that they have"
        );
    }

    let places = database.places().await?;
    for place in &places {
        if let Some(PlaceUsage::Series(region)) = place.usage()
            && shard_at(context, place, &places).is_none()
            && !is_database(context, place, &places)
        {
            warn!(
                "the former --series {region} at {} is not shown, pruned or deleted: {FORMER_STORE_REMEDY}",
                place.address
            );
        }
    }
    Ok(())
}

/// Deletes a home whose token has already been invalidated. Its row is deleted last, so that the home stays listed
/// after a failure. `rewrite` says when SQLite's file is rewritten afterwards.
pub(super) async fn delete_home(context: &ProviderContext, home: &Home, rewrite: VacuumPolicy) -> Result<(), Problem> {
    let ProviderContext { bus, cache, database, site, .. } = context;

    // Read the home again between the steps of any move. The move takes no further step, but its last one may have
    // changed the region.
    let current = moving::between_steps(context, home, database.home(&home.name)).await?;

    let current = current.as_ref().filter(|found| found.id == home.id).unwrap_or(home);

    // All regions are tried, and the first failure is returned.
    let mut erased = Ok(());
    for region in regions_with_history(context, current).await? {
        let request = EraseRequest { id: home.id.clone(), region };
        let result = bus.request(Subject::Erase, &home.name, &request).await;
        erased = erased.and(result.map(drop));
    }
    erased?;

    cache.erase(&home.name).await?;
    let places = database.places().await?;
    let is_remote = |other: &str| {
        other != site
            && places
                .iter()
                .any(|place| place.usage() == Some(PlaceUsage::Site(other)))
    };
    for place in &places {
        match place.usage() {
            Some(PlaceUsage::Cache(cache_site)) if !is_remote(cache_site) => require_cache(context, place, &places)?,
            Some(PlaceUsage::Site(other)) if other != site => {
                let forgotten = bus
                    .request(Subject::Forget, other, &ForgetRequest { home: home.name.clone() })
                    .await;
                let unreachable_site =
                    |problem: Problem| out_of_reach(&place.name, &format!("at the site {other}, {}", problem.detail));
                if let Some(reason) = forgotten.map_err(unreachable_site)? {
                    return Err(Problem::new(503, "part unavailable", reason));
                }
            }
            _ => {}
        }
    }

    database.delete_home(home).await?;
    let notice = ChangeNotice { deleted: true, ..ChangeNotice::default() };
    bus.publish(Subject::Changed, &home.name, &notice).await;
    database.finish_deletion(&home.name, rewrite).await
}

/// Deletes the history that is stored under `id`, if no home has that id. Returns whether any was found.
pub(super) async fn delete_orphaned_history(context: &ProviderContext, id: &str) -> Result<bool, Problem> {
    // A home's id begins with its name and a dot.
    let Some((name, _)) = id.split_once('.') else {
        return Ok(false);
    };
    if home_exists(context, name, id).await? {
        return Ok(false);
    }

    let mut is_found = false;
    for shard in context.shards.values() {
        if shard.store.homes().await?.contains(id) {
            shard.keeper.erase(id).await?;
            is_found = true;
        }
    }
    if let Some(store) = &context.displaced_store
        && store.homes().await?.contains(id)
    {
        store.erase(id).await?;
        is_found = true;
    }

    Ok(is_found)
}

/// Retires the places in the comma-separated list `names`, so that deletions no longer wait for them.
///
/// `site:NAME` also retires the site's caches. `region:NAME` retires the region's stores, provided that `--series` does
/// not name the region.
pub(super) async fn retire_places(context: &ProviderContext, names: &str) -> Result<(), Problem> {
    let mut usages = Vec::new();
    for name in names.split(',') {
        usages.extend(name.strip_prefix("site:").map(PlaceUsage::Cache));
        if let Some(region) = name.strip_prefix("region:")
            && !context.shards.contains_key(region)
        {
            let replaces = true;
            context
                .database
                .save_secret(&retired_note_name(region), "", replaces)
                .await?;
            usages.push(PlaceUsage::Series(region));
        }
    }

    for place in context.database.places().await? {
        let is_named = names.split(',').any(|name| name == place.name);
        if is_named || place.usage().is_some_and(|usage| usages.contains(&usage)) {
            context.database.retire_place(&place.name).await?;
            info!("deletions no longer wait for {}", place.name);
        }
    }
    Ok(())
}

/// Handles an `Erase` request in the telemetry role, by deleting the home's history in one region.
pub(super) async fn on_erase(
    context: Arc<ProviderContext>,
    name: String,
    request: EraseRequest,
) -> Result<Option<String>, Problem> {
    // A request without a provider's id may come from another provider, which must not mistake this response for the
    // success of its own deletion.
    if !home_exists(&context, &name, &request.id).await? {
        let stored_homes = context.shard(&request.region)?.store.homes().await?;
        if !stored_homes.contains(&request.id) {
            let detail = "the telemetry that responded has no such home";
            return Err(Problem::new(404, "no such home", detail));
        }
    }

    erase_history(&context, &request).await.map(|()| None)
}

/// Handles a `Forget` request in the commander role, by deleting the home's values from this site's cache. Returns a
/// reason for refusal if the site has had another cache that may still have them.
pub(super) async fn on_forget(
    context: Arc<ProviderContext>,
    ForgetRequest { home }: ForgetRequest,
) -> Result<Option<String>, Problem> {
    context.cache.erase(&home).await?;
    let places = context.database.places().await?;
    let mut caches = places
        .iter()
        .filter(|place| place.usage() == Some(PlaceUsage::Cache(&context.site)));
    Ok(caches
        .find_map(|place| require_cache(&context, place, &places).err())
        .map(|problem| problem.detail))
}

/// Returns whether a home with this name and id exists.
async fn home_exists(context: &ProviderContext, name: &str, id: &str) -> Result<bool, Problem> {
    Ok(context.database.home(name).await?.is_some_and(|home| home.id == id))
}

/// Deletes a home's history from all reachable stores of a region, and then fails if any store was out of reach.
async fn erase_history(context: &ProviderContext, EraseRequest { id, region }: &EraseRequest) -> Result<(), Problem> {
    let (keepers, reachability) = reachable_stores(context, region).await?;
    for keeper in keepers {
        keeper.erase(id).await?;
    }
    reachability
}

/// Returns the regions that may have history of a home.
pub(super) async fn regions_with_history(context: &ProviderContext, home: &Home) -> Result<BTreeSet<String>, Problem> {
    let FormerRegions(mut regions) = context.database.note(home).await?.unwrap_or_default();
    if let Some(Move { from, to, .. }) = context.database.note::<Move>(home).await? {
        regions.extend([from, to]);
    }
    regions.insert(home.region.clone());
    Ok(regions)
}

/// Returns the reachable present and former stores of a region. The second element is an error if a further store is
/// out of reach.
pub(super) async fn reachable_stores(
    context: &ProviderContext,
    region: &str,
) -> Result<(Vec<HistoryKeeper>, Result<(), Problem>), Problem> {
    let ProviderContext { database, displaced_store: displaced, shards, .. } = context;
    let places = context.database.places().await?;
    let present_shard = shards.get(region);
    let former = former_places(context, region, &places);
    let mut keepers = Vec::from_iter(present_shard.map(|shard| shard.keeper.clone()));
    keepers.extend(
        displaced
            .iter()
            .map(|store| HistoryKeeper::new(Arc::clone(store), database)),
    );

    let unnamed_region_error = || {
        let reason = format!("the region {region} may have its history, but --series lacks it: name it again");
        Err(out_of_reach(&format!("region:{region}"), &reason))
    };
    // Release 0.1.2 recorded no places, so a region without any known store may still have history, unless it has been
    // retired.
    let is_unknown =
        present_shard.is_none() && former.is_empty() && database.secret(&retired_note_name(region)).await?.is_none();
    let mut reachability = if is_unknown { unnamed_region_error() } else { Ok(()) };

    for place in former {
        if let Some(shard) = shard_at(context, place, &places) {
            keepers.push(shard.keeper.clone());
        } else if is_database(context, place, &places) {
            keepers.push(HistoryKeeper::new(Arc::new(SqlStore::new(&database.0)), database));
        } else if present_shard.is_none() {
            reachability = unnamed_region_error();
        } else {
            let reason = format!(
                "the former --series {region} at {} may have its history: {FORMER_STORE_REMEDY}",
                place.address
            );
            reachability = reachability.and(Err(out_of_reach(&place.name, &reason)));
        }
    }

    Ok((keepers, reachability))
}

/// Fails if a former store of the home's region may have some of its history, which an export or a move would leave
/// out.
pub(super) async fn require_undivided_history(context: &ProviderContext, home: &Home) -> Result<(), Problem> {
    let Some(present_shard) = context.shards.get(&home.region) else {
        return Ok(());
    };

    let (keepers, reachability) = reachable_stores(context, &home.region).await?;
    let mut is_divided = reachability.is_err();
    for other in keepers
        .iter()
        .filter(|keeper| !Arc::ptr_eq(&keeper.store, &present_shard.store))
    {
        is_divided |= !other.store.series_names(&home.id).await?.is_empty();
    }

    let detail = format!(
        "the region {} had another store, which may have history of the home: correct --series, as the log's first \
        warnings say, or take only the present store's history with partial",
        home.region
    );
    if is_divided {
        Err(Problem::new(409, "history elsewhere", detail))
    } else {
        Ok(())
    }
}

/// Returns the stores that a region has had besides its present one.
pub(super) fn former_places<'a>(
    context: &ProviderContext,
    region: &str,
    places: &'a [DataPlace],
) -> Vec<&'a DataPlace> {
    let is_present = |place| {
        context
            .shards
            .get(region)
            .is_some_and(|shard| is_shard_at(shard, place, places))
    };
    places
        .iter()
        .filter(|place| place.usage() == Some(PlaceUsage::Series(region)) && !is_present(place))
        .collect()
}

/// Returns the name of the database entry which records that a region is gone for good.
fn retired_note_name(region: &str) -> String {
    format!("retired/{region}")
}

/// Returns whether the store of `shard` is the server that `place` names.
fn is_shard_at(shard: &Shard, place: &DataPlace, places: &[DataPlace]) -> bool {
    shard
        .place
        .as_ref()
        .is_some_and(|shard_place| is_linked(&shard_place.address, &place.address, places))
}

/// Returns this process's shard for the store at `place`, in whichever region.
fn shard_at<'a>(context: &'a ProviderContext, place: &DataPlace, places: &[DataPlace]) -> Option<&'a Shard> {
    context.shards.values().find(|shard| is_shard_at(shard, place, places))
}

/// Returns whether `place` names the provider's own database.
fn is_database(context: &ProviderContext, place: &DataPlace, places: &[DataPlace]) -> bool {
    context
        .database
        .0
        .location()
        .is_some_and(|address| is_linked(&address, &place.address, places))
}

/// Fails unless `place` is the cache that this process uses.
fn require_cache(context: &ProviderContext, place: &DataPlace, places: &[DataPlace]) -> Result<(), Problem> {
    if context
        .cache_place
        .as_ref()
        .is_some_and(|cache_place| is_linked(&cache_place.address, &place.address, places))
    {
        return Ok(());
    }
    let reason = format!("the former --cache at {} may have its values: empty it", place.address);
    Err(out_of_reach(&place.name, &reason))
}

/// Returns the error for a place that a deletion cannot reach, with the advice on how to retire it.
fn out_of_reach(place: &str, reason: &str) -> Problem {
    let detail = format!("{reason}. If it is empty, gone for good or only renamed, add ?retire={place}");
    Problem::new(503, "part unavailable", detail)
}
