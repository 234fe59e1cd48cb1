//! Makes sure that a new host overlooks no other one, before it asks which slots exist.

use std::time::Duration;

use tokio::time::sleep;

use crate::sync::SyncScope;
use crate::{Agent, Error};

/// The time for each attempt to catch up with the cluster.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until this agent knows its cluster, is known there, and knows all who were known by then. Of two agents that
/// do this, at least one then knows the other.
pub(super) async fn become_known(agent: Agent) {
    catch_up(&agent).await;
    // A member that does not confirm holds up the census anyway, until it answers or is declared dead.
    let _ = agent.wait_until_seen(SYNC_TIMEOUT).await;
    catch_up(&agent).await;
}

async fn catch_up(agent: &Agent) {
    let mut scope = SyncScope::All;
    loop {
        // One side of a partition has nobody to catch up with.
        let is_cut_off = agent.with(|driver| driver.isolation().is_some()).await;
        if is_cut_off.unwrap_or(true) && !agent.reader.lacks_members() {
            return;
        }

        match agent.handle.downgrade().sync(SYNC_TIMEOUT, scope).await {
            Ok(()) => return,
            Err(Error::StateMissing(_)) => scope = SyncScope::Members,
            Err(_) => sleep(SYNC_TIMEOUT / 100).await,
        }
    }
}
