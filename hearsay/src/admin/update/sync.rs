//! `hearsay update sync`

use control::fleet::sync::Plan;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::notes;
use super::rollout::Rollout;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(after_help = "The number of canaries and of hosts at once default to those of the release's update.")]
pub(super) struct Arguments {
    /// Name of the component.
    name: String,
    #[command(flatten)]
    rollout: Rollout,
}

#[derive(Deserialize)]
struct Synced {
    update: Option<Box<RawValue>>,
}

impl Arguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let (name, mut body) = (&self.name, json!({}));
        self.rollout.add_to(&mut body)?;
        let path = format!("/api/components/{}/sync", encode(name));
        let (text, interrupts) = self.rollout.send(client, &path, &body.to_string()).await?;
        let Synced { update } = parse(&text)?;
        // The response to a repeated request has no plan.
        if let Some(Plan { source, version, patched, current, ahead, .. }) = parse(&text).ok().filter(|_| !json) {
            let patch = if patched { " and a patch" } else { "" };
            output::print(format_args!("the latest release is {name} {version}, from update {source}{patch}"))?;
            let current = current.iter().map(|host| (&**host, format!("has {version} already")));
            let ahead = ahead.iter().map(|(host, version)| (&**host, format!("keeps the newer {version}")));
            notes::grouped(current.chain(ahead)).iter().try_for_each(output::print)?;
        }
        match update {
            Some(update) => self.rollout.follow(client, update.get().to_owned(), json, interrupts).await,
            None if json => output::print(text),
            None => output::print("no host is lagging"),
        }
    }
}
