//! Holds back the readiness probe and the reads of the HTTP API until the agent has caught up with its cluster.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::SyncScope;
use super::catch_up::CHECK_INTERVAL;
use crate::{Agent, Driver, Error};

/// The time that a read waits in addition to the recall time, which a new cluster needs anyway.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait of a read. The server closes a connection that is idle for a minute.
const READ_TIMEOUT_MAX: Duration = Duration::from_secs(55);

impl Agent {
    /// Checks that the agent has been synced since it joined. If it has not, this starts a wait in the background,
    /// which goes on after the call.
    pub(crate) async fn check_synced(&self) -> Result<(), Error> {
        const READINESS_TIMEOUT: Duration = Duration::from_millis(500);
        let until = Instant::now() + READINESS_TIMEOUT;

        loop {
            self.check_joined().await?;
            match self.with(Driver::check_synced).await? {
                Err(_) if Instant::now() < until => sleep(CHECK_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// Waits until a read of this scope gives the cluster's answer. Unlike
    /// [`wait_until_synced`](Self::wait_until_synced), it asks nobody if the agent has caught up before.
    pub(crate) async fn wait_until_readable(&self, scope: SyncScope) -> Result<(), Error> {
        let become_readable = async {
            while !self.with(move |driver| driver.is_readable(scope)).await? {
                sleep(CHECK_INTERVAL).await;
            }
            Ok(())
        };
        let sync = async {
            // The check above gets a head start, so that a read of a synced agent sends nothing.
            sleep(CHECK_INTERVAL).await;
            let limit = self.with(|driver| driver.recall_time() + READ_TIMEOUT).await?;
            match self.wait_until_synced(limit.min(READ_TIMEOUT_MAX)).await {
                // A read of state names the members for which there is no room.
                Err(Error::StateMissing(_)) if scope == SyncScope::All => Ok(()),
                Err(Error::StateMissing(_)) => std::future::pending().await,
                result => result,
            }
        };

        tokio::select! {
            result = become_readable => result,
            result = sync => result,
        }
    }
}

impl Driver {
    fn is_readable(&self, scope: SyncScope) -> bool {
        match scope {
            SyncScope::Members => self.sync.knows_members(),
            // A lone survivor has no state to wait for.
            SyncScope::All => self.sync.is_synced() || (self.sync.knows_members() && self.node.live_members() < 2),
        }
    }

    /// Succeeds if the agent is synced. Otherwise it makes sure that a background wait is running, and fails.
    fn check_synced(&mut self) -> Result<(), Error> {
        if let Some(isolation) = self.isolation() {
            return Err(Error::NotSynced(isolation.to_string()));
        }
        if self.sync.is_synced() {
            return Ok(());
        }

        self.sync_in_background();
        let cause = if self.background_sync.last_failure.is_empty() {
            "members, tags or state are on their way"
        } else {
            &self.background_sync.last_failure
        };
        Err(Error::NotSynced(cause.to_owned()))
    }
}
