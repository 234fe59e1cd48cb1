//! Implements the flag `--sync` of `hearsay members`, `join` and `state`. It waits until the local agent has caught up
//! with what another member knows.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::client::{Client, SYNC_PATH};
use crate::error::Error;

/// The longest time to wait for an agent that is still starting.
const AGENT_START_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between attempts to reach that agent.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The flag of the commands that read what the agent knows.
#[derive(Debug, clap::Args)]
pub(crate) struct SyncFlag {
    /// Wait until the agent knows all members, tags and state that another member knows now, at most 30 s.
    #[arg(long)]
    sync: bool,
}

impl SyncFlag {
    /// Waits until the agent has synchronised with another member. Without `--sync` it returns at once.
    pub(super) async fn wait(&self, client: &Client) -> Result<(), Error> {
        if !self.sync {
            return Ok(());
        }

        let deadline = Instant::now() + AGENT_START_TIMEOUT;
        while let Err(error) = client.send("POST", SYNC_PATH, "").await {
            if !matches!(error, Error::NoAgent(_)) || Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }
}
