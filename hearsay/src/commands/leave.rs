//! Implements `hearsay leave`, which asks the local agent to leave the cluster gracefully and to exit.

use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct LeaveArguments {
    /// Succeed although no member has confirmed the agent's last state, as in release 0.1.2. Unconfirmed events still
    /// fail the command.
    #[arg(long)]
    allow_unconfirmed_state: bool,
}

impl LeaveArguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        if !self.allow_unconfirmed_state {
            return client.send("POST", "/api/leave", "").await.map(drop);
        }

        match client.send("POST", "/api/leave?allow_unconfirmed_state=true", "").await {
            Err(Error::Failed(reason)) if reason == UNCONFIRMED_STATE_IN_0_1_3 => Ok(()),
            response => response.map(drop),
        }
    }
}

/// The error with which an agent of release 0.1.3 reports an unconfirmed state, because it ignores the parameter
/// `allow_unconfirmed_state`. Such an agent may still be running after the program has been upgraded.
const UNCONFIRMED_STATE_IN_0_1_3: &str =
    "the agent has left, but no member confirmed its last state: it may or may not arrive";
