//! Implements `hearsay join`, which asks the local agent to join a cluster through seeds.

use serde::Deserialize;
use serde_json::json;

use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct JoinArguments {
    /// Members to join through. dnssrv+NAME stands for the targets of SRV records. One that responds is enough; the
    /// others get a warning after at most 5 s.
    #[arg(value_name = "HOST[:PORT]", required = true)]
    seeds: Vec<String>,
    #[command(flatten)]
    sync: super::sync::SyncFlag,
}

/// The agent's response to a successful join.
#[derive(Debug, Deserialize)]
struct JoinResponse {
    /// The reason for each seed through which the agent could not join.
    not_joined: Vec<String>,
}

impl JoinArguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        let response = client
            .send_for_details("/api/join", &json!({ "seeds": self.seeds }).to_string())
            .await?;
        let JoinResponse { not_joined } = parse(&response)?;
        for cause in not_joined {
            output::warn(format_args!(
                "joined, but not through all seeds: {}",
                output::escape(&cause)
            ));
        }

        // With `--sync`, this waits until the agent knows all that another member knows.
        self.sync.wait(client).await
    }
}
