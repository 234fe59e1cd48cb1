//! Implements `hearsay tags`, which prints or changes the tags that the local agent publishes to the cluster.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use gossip_node::{Tags, looks_like_tag_list};
use serde::Deserialize;
use serde_json::json;

use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct TagsArguments {
    /// Tags to set, each as an argument of its own. An empty value deletes the tag.
    #[arg(value_name = "KEY=VALUE", value_parser = parse_tag)]
    tags: Vec<(String, String)>,
    #[command(flatten)]
    literal: LiteralFlag,
    #[command(flatten)]
    seen: super::seen::WaitFlag,
}

/// The flag `--literal` of the commands that take one tag in each argument.
#[derive(Debug, clap::Args)]
pub(super) struct LiteralFlag {
    /// Take a tag such as a=b,c=d as one tag with a comma in its value, instead of refusing it.
    #[arg(long)]
    pub(super) literal: bool,
}

impl LiteralFlag {
    /// Refuses a tag that `hearsay agent --tags` would read as a list, unless the flag is set. `prefix` is what
    /// precedes each tag on the command line.
    pub(super) fn check(&self, tags: &[(String, String)], prefix: &str) -> Result<(), Error> {
        let mut pairs = tags.iter().map(|(key, value)| format!("{key}={value}"));
        match pairs.find(|pair| looks_like_tag_list(pair)) {
            Some(list) if !self.literal => Err(Error::Usage(format!(
                "{list:?} may be one tag or a list: give each tag apart, as in \"{prefix}a=b {prefix}c=d\", or add \
                 --literal if the comma is part of one tag"
            ))),
            _ => Ok(()),
        }
    }
}

/// The part of the agent's description of itself that this command needs.
#[derive(Debug, Deserialize)]
struct AgentInfo {
    tags: Tags,
}

impl TagsArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        self.literal.check(&self.tags, "")?;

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
fn parse_tag(text: &str) -> Result<(String, String)> {
    let (key, value) = text
        .split_once('=')
        .context("a tag is KEY=VALUE, and KEY= deletes it")?;
    Ok((key.to_owned(), value.to_owned()))
}
