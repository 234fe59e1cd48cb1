//! Implements `hearsay leave`, which asks the local agent to leave the cluster gracefully and to exit.

use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct LeaveArguments {
    /// Succeed although no member has confirmed the agent's last state. Unconfirmed events still fail the command.
    #[arg(long)]
    allow_unconfirmed_state: bool,
}

impl LeaveArguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        let path = format!("/api/leave?allow_unconfirmed_state={}", self.allow_unconfirmed_state);
        client.send("POST", &path, "").await.map(drop)
    }
}
