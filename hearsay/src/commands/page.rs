//! Implements `hearsay page`, which prints the URL of the local agent's web page.

use serde::Deserialize;

use crate::client::Client;
use crate::error::Error;
use crate::output;

/// The part of the agent's description of itself that this command needs.
#[derive(Debug, Deserialize)]
struct AgentInfo {
    page: Option<String>,
}

pub(crate) async fn run(client: &Client) -> Result<(), Error> {
    let AgentInfo { page } = client.get_json("/api/self").await?;
    output::print(page.ok_or_else(|| Error::failed("the agent has no page: start it with --http 127.0.0.1:7402"))?)
}
