//! Deletes a home from every place that has its data. Each step tolerates a repeat.

use std::sync::Arc;

use gossip_node::http::Problem;
use tracing::{info, warn};

use super::Role;
use super::bus::{Bus, Changed, Erase, Forget, Subject};
use super::context::Context;
use super::database::Home;
use super::place::{Place, Use};
use super::series::{Shard, SqlStore, Store as _};
use super::sql::Rewrite;

const REMEDY: &str = "name it again, if need be as another region";

/// Records the site of a starting process, and warns about history that its flags hide.
pub(super) async fn register(context: &Context, roles: &[Role]) -> Result<(), Problem> {
    let Context { database, displaced, bus, site, .. } = context;
    if roles.contains(&Role::Commander) && matches!(bus, Bus::Nats(..)) {
        Place::new(Use::Site(site), String::new()).record(database).await?;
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
    for place in database.places().await? {
        if let Some(Use::Series(region)) = place.usage()
            && shard_at(context, &place).is_none()
            && !is_database(context, &place)
        {
            warn!("the former --series {region} at {} is not shown, pruned or deleted: {REMEDY}", place.address);
        }
    }
    Ok(())
}

/// Deletes a home whose token is void. Its row goes last, so that it stays listed after a failure.
pub(super) async fn delete(context: &Context, home: &Home, rewrite: Rewrite) -> Result<(), Problem> {
    let Context { bus, cache, database, site, .. } = context;
    let request = Erase { id: home.id.clone(), region: home.region.clone() };
    // A response without a mark may be another provider's.
    if let (_, false) = bus.exchange(Subject::Erase, &home.name, &request).await? {
        erase_history(context, &request).await?;
    }
    cache.erase(&home.name).await?;
    let places = database.places().await?;
    let is_remote = |other: &str| other != site && places.iter().any(|place| place.usage() == Some(Use::Site(other)));
    for place in &places {
        match place.usage() {
            Some(Use::Cache(user)) if !is_remote(user) => require_cache(context, place)?,
            Some(Use::Site(other)) if other != site => {
                let forgotten = bus.request(Subject::Forget, other, &Forget { home: home.name.clone() }).await;
                let silent = |it: Problem| out_of_reach(place, &format!("at the site {other}, {}", it.detail));
                if let Some(reason) = forgotten.map_err(silent)? {
                    return Err(Problem::new(503, "part unavailable", reason));
                }
            }
            _ => {}
        }
    }
    database.delete_home(home).await?;
    bus.publish(Subject::Changed, &home.name, &Changed { deleted: true, ..Changed::default() }).await;
    database.finish_deletion(&home.name, rewrite).await
}

/// Deletes the history with an id that no home has. Returns whether there was one.
pub(super) async fn delete_stranger(context: &Context, id: &str) -> Result<bool, Problem> {
    let Some((name, _)) = id.split_once('.') else { return Ok(false) };
    if is_known(context, name, id).await? {
        return Ok(false);
    }
    let mut is_found = false;
    for shard in context.shards.values() {
        if shard.store.homes().await?.contains(id) {
            shard.erase(id).await?;
            is_found = true;
        }
    }
    if let Some(store) = &context.displaced
        && store.homes().await?.contains(id)
    {
        store.erase(id).await?;
        is_found = true;
    }
    Ok(is_found)
}

/// Makes deletions go on without some places, which are separated by commas. A site includes its caches.
pub(super) async fn retire(context: &Context, names: &str) -> Result<(), Problem> {
    for place in context.database.places().await? {
        let is_its_site =
            |name: &str| name.strip_prefix("site:").is_some_and(|it| place.usage() == Some(Use::Cache(it)));
        if names.split(',').any(|name| name == place.name || is_its_site(name)) {
            context.database.retire_place(&place.name).await?;
            info!("deletions no longer wait for {}", place.name);
        }
    }
    Ok(())
}

/// Handles telemetry's part.
pub(super) async fn erase(context: Arc<Context>, name: String, request: Erase) -> Result<Option<String>, Problem> {
    // A request without a mark may be another provider's, which must not take this response for its own success.
    if !is_known(&context, &name, &request.id).await?
        && !context.shard(&request.region)?.store.homes().await?.contains(&request.id)
    {
        return Err(Problem::new(404, "no such home", "the telemetry that responded has no such home"));
    }
    erase_history(&context, &request).await.map(|()| None)
}

/// Handles a commander's part. Returns the reason if its site has had another cache.
pub(super) async fn forget(context: Arc<Context>, Forget { home }: Forget) -> Result<Option<String>, Problem> {
    context.cache.erase(&home).await?;
    let places = context.database.places().await?;
    let mut caches = places.iter().filter(|place| place.usage() == Some(Use::Cache(&context.site)));
    Ok(caches.find_map(|place| require_cache(&context, place).err()).map(|problem| problem.detail))
}

async fn is_known(context: &Context, name: &str, id: &str) -> Result<bool, Problem> {
    Ok(context.database.home(name).await?.is_some_and(|home| home.id == id))
}

async fn erase_history(context: &Context, Erase { id, region }: &Erase) -> Result<(), Problem> {
    context.shard(region)?.erase(id).await?;
    if let Some(store) = &context.displaced {
        store.erase(id).await?;
    }
    for place in context.database.places().await?.iter().filter(|place| place.usage() == Some(Use::Series(region))) {
        if is_at(context.shard(region)?, place) {
            continue;
        }
        if let Some(shard) = shard_at(context, place) {
            shard.erase(id).await?;
        } else if is_database(context, place) {
            SqlStore::new(&context.database.0).erase(id).await?;
        } else {
            let reason = format!("the former --series {region} at {} may have its history: {REMEDY}", place.address);
            return Err(out_of_reach(place, &reason));
        }
    }
    Ok(())
}

fn is_at(shard: &Shard, place: &Place) -> bool {
    shard.place.as_ref().is_some_and(|own| own.address == place.address)
}

fn shard_at<'a>(context: &'a Context, place: &Place) -> Option<&'a Shard> {
    context.shards.values().find(|shard| is_at(shard, place))
}

fn is_database(context: &Context, place: &Place) -> bool {
    context.database.0.location().is_some_and(|address| address == place.address)
}

fn require_cache(context: &Context, place: &Place) -> Result<(), Problem> {
    if context.cache_place.as_ref().is_some_and(|own| own.address == place.address) {
        return Ok(());
    }
    Err(out_of_reach(place, &format!("the former --cache at {} may have its values: empty it", place.address)))
}

fn out_of_reach(place: &Place, reason: &str) -> Problem {
    let detail = format!("{reason}. If it is empty, gone for good or only renamed, add ?retire={}", place.name);
    Problem::new(503, "part unavailable", detail)
}
