//! Implements `hearsay owner`, which prints the members that own a key, as the local agent sees the cluster.

use std::ffi::OsString;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::query::parse_tag;
use crate::client::{Client, OWNERS_PATH, encode, encode_bytes, parse};
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, clap::Args)]
pub(crate) struct OwnerArguments {
    /// Any bytes, such as user:42. Without it, all members that can own keys are printed. The command fails if there
    /// are none.
    key: Option<OsString>,
    /// Print this many owners. Each becomes the owner if those before it are gone. Default: 1.
    #[arg(long, short = 'n', value_name = "N", requires = "key", value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
    /// Let only members own keys whose tag has exactly this value. If it is repeated, all must match.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_tag)]
    tag: Vec<(String, String)>,
    #[command(flatten)]
    literal: super::tags::LiteralFlag,
    /// Print the names of the owners in one line, and another line whenever they change. It is empty if there is none.
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    sync: super::sync::ReadFlags,
}

/// The agent's response, with the first owner first.
#[derive(Debug, Deserialize)]
struct OwnerList<Row> {
    owners: Vec<Row>,
}

#[derive(Debug, Deserialize)]
struct Owner {
    name: String,
    address: String,
}

impl OwnerArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        self.literal.check(&self.tag, "--tag ")?;

        let path = self.path() + self.sync.prepare(client).await?;
        if self.watch {
            return watch(client, &path, json).await;
        }

        let OwnerList::<Box<RawValue>> { owners } = client.get_json(&path).await?;
        if owners.is_empty() {
            let cause = if self.tag.is_empty() {
                "all live members are draining: end that with `hearsay drain --undo`"
            } else {
                "no live member has the tags, apart from those that are draining"
            };
            let other_cause = if self.sync.no_sync {
                "the agent is not synced yet, or "
            } else {
                ""
            };
            return Err(Error::Failed(format!(
                "there is no owner, because {other_cause}{cause}"
            )));
        }

        if json {
            return owners.into_iter().try_for_each(output::print);
        }

        let mut rows = Vec::new();
        for owner in owners {
            let Owner { name, address } = parse(owner.get())?;
            rows.push([escape(&name), address]);
        }
        output::print(output::table(&rows))
    }

    /// Returns the path in the agent's API, with the query string.
    fn path(&self) -> String {
        let key = self
            .key
            .iter()
            .map(|key| format!("key={}", encode_bytes(key.as_encoded_bytes())));
        let count = self.count.iter().map(|count| format!("count={count}"));
        let tags = self
            .tag
            .iter()
            .map(|(key, value)| format!("tag={}", encode(&format!("{key}={value}"))));
        let literal = self.literal.literal.then(|| "literal=true".to_owned());

        let parameters: Vec<String> = key.chain(count).chain(tags).chain(literal).collect();
        format!("{OWNERS_PATH}?{}", parameters.join("&"))
    }
}

/// Prints the owners, and then their changes. It fails when the agent closes the stream.
async fn watch(client: &Client, path: &str, json: bool) -> Result<(), Error> {
    let mut changes = client.open_event_stream("GET", path, "").await?;
    while let Some(change) = changes.next_event().await {
        if json {
            output::print(change)?;
            continue;
        }

        let OwnerList::<Owner> { owners } = parse(&change)?;
        let names: Vec<String> = owners.iter().map(|owner| escape(&owner.name)).collect();
        output::print(names.join(" "))?;
    }

    Err(Error::Lost(format!("{client} has closed the stream: watch again")))
}
