//! Implements the flag `--wait` of `hearsay tags` and `hearsay state`. It waits until the other members have seen what
//! the local agent has written.

use crate::client::{Client, SEEN_PATH};
use crate::error::Error;

/// The flag of the commands that change the agent's tags or state.
#[derive(Debug, clap::Args)]
pub(crate) struct WaitFlag {
    /// Wait until all live members have seen the change, at most 30 s. The change stays if the wait fails.
    #[arg(long)]
    wait: bool,
}

impl WaitFlag {
    /// Waits until the live members have seen the agent's tags and state. Without `--wait` it returns at once.
    pub(super) async fn wait(&self, client: &Client) -> Result<(), Error> {
        if self.wait {
            client.send("POST", SEEN_PATH, "").await?;
        }
        Ok(())
    }
}
