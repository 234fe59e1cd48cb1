//! Implements `hearsay remove`, which tells the local agent that a dead member will not return. The member then counts
//! as left.

use crate::client::{Client, encode};
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct RemoveArguments {
    /// Name or address of the member.
    member: String,
}

impl RemoveArguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        client
            .send("DELETE", &format!("/api/members/{}", encode(&self.member)), "")
            .await
            .map(drop)
    }
}
