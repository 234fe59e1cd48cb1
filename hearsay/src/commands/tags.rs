//! Implements `hearsay tags`, which prints or changes the tags that the local agent publishes to the cluster.

use std::collections::BTreeMap;

use gossip_node::Tags;
use serde::Deserialize;
use serde_json::json;

use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct TagsArguments {
    /// Tags to set. An empty value deletes the tag.
    #[arg(value_name = "KEY=VALUE", value_parser = parse_tag)]
    tags: Vec<(String, String)>,
    #[command(flatten)]
    seen: super::seen::WaitFlag,
}

/// The part of the agent's description of itself that this command needs.
#[derive(Debug, Deserialize)]
struct AgentInfo {
    tags: Tags,
}

impl TagsArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let answer = if self.tags.is_empty() {
            client.get("/api/self").await?
        } else {
            // An empty value is sent as null, which deletes the tag.
            let value = |value: String| Some(value).filter(|value| !value.is_empty());
            let tags: BTreeMap<_, _> = self.tags.into_iter().map(|(key, text)| (key, value(text))).collect();
            client
                .send("PATCH", "/api/self", &json!({ "tags": tags }).to_string())
                .await?
        };

        self.seen.wait(client).await?;

        if json {
            return output::print_json(&answer);
        }

        let AgentInfo { tags } = parse(&answer)?;
        tags.iter()
            .try_for_each(|(key, value)| output::print(output::escape(&format!("{key}={value}"))))
    }
}

/// Parses an argument of the form `KEY=VALUE`.
fn parse_tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("a tag is KEY=VALUE, and KEY= deletes it")?;
    Ok((key.to_owned(), value.to_owned()))
}
