//! Deletes a home from every place that has its data. Each step tolerates a repeat.

use std::sync::Arc;

use gossip_node::http::Problem;
use tracing::{info, warn};

use super::bus::{Bus, Changed, Erase, Forget, Subject};
use super::context::Context;
use super::database::Home;
use super::{DEFAULT_REGION, Role};

/// The place for a store that `--series` names for the default region.
const OUTSIDE: &str = "series:default";

/// Starts the place for the cache of a site.
const SITE: &str = "site:";

/// Records where a starting process will put data, and warns about history that its flags hide.
pub(super) async fn register(context: &Context, roles: &[Role]) -> Result<(), Problem> {
    let Context { database, displaced, bus, site, .. } = context;
    if roles.contains(&Role::Commander) && matches!(bus, Bus::Nats(..)) {
        database.add_place(&format!("{SITE}{site}")).await?;
    }
    if !roles.contains(&Role::Collector) && !roles.contains(&Role::Telemetry) {
        return Ok(());
    }
    if let Some(store) = displaced {
        database.add_place(OUTSIDE).await?;
        if !store.homes().await?.is_empty() {
            warn!(
                "--series default=URL hides the readings in the database: omit it to show them. They are still pruned \
                and deleted, and modules refill the new store with those that they have"
            );
        }
    } else if database.places().await?.iter().any(|place| place == OUTSIDE) {
        warn!("the readings in the former --series default=URL are not shown, pruned or deleted: name it again");
    }
    Ok(())
}

/// Deletes a home whose token is void. Its row goes last, so that it stays listed after a failure.
pub(super) async fn delete(context: &Context, home: &Home) -> Result<(), Problem> {
    let Context { bus, cache, database, site, .. } = context;
    let request = Erase { id: home.id.clone(), region: home.region.clone() };
    // A response without a mark may be another provider's.
    if let (_, false) = bus.exchange(Subject::Erase, &home.name, &request).await? {
        erase_history(context, &request).await?;
    }
    cache.erase(&home.name).await?;
    for place in database.places().await? {
        if let Some(other) = place.strip_prefix(SITE).filter(|other| other != site) {
            let forgotten = bus.request(Subject::Forget, other, &Forget { home: home.name.clone() }).await;
            forgotten.map_err(|problem| out_of_reach(&place, &format!("at the site {other}, {}", problem.detail)))?;
        }
    }
    database.delete_home(home).await?;
    bus.publish(Subject::Changed, &home.name, &Changed { deleted: true, ..Changed::default() }).await;
    database.finish_deletion(&home.name).await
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
    Ok(is_found)
}

/// Makes deletions go on without some places, which are separated by commas.
pub(super) async fn retire(context: &Context, places: &str) -> Result<(), Problem> {
    for place in context.database.places().await? {
        if places.split(',').any(|named| named == place) {
            context.database.retire_place(&place).await?;
            info!("deletions no longer wait for {place}");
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

/// Handles a commander's part.
pub(super) async fn forget(context: Arc<Context>, Forget { home }: Forget) -> Result<Option<String>, Problem> {
    context.cache.erase(&home).await.map(|()| None)
}

async fn is_known(context: &Context, name: &str, id: &str) -> Result<bool, Problem> {
    Ok(context.database.home(name).await?.is_some_and(|home| home.id == id))
}

async fn erase_history(context: &Context, Erase { id, region }: &Erase) -> Result<(), Problem> {
    context.shard(region)?.erase(id).await?;
    if let Some(store) = &context.displaced {
        store.erase(id).await?;
    } else if region == DEFAULT_REGION && context.database.places().await?.iter().any(|place| place == OUTSIDE) {
        return Err(out_of_reach(OUTSIDE, "the former --series default=URL may have its history: name it again"));
    }
    Ok(())
}

fn out_of_reach(place: &str, reason: &str) -> Problem {
    Problem::new(503, "part unavailable", format!("{reason}. If it is gone for good, add ?retire={place}"))
}
