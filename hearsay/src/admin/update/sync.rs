//! Implements `hearsay update sync`, which installs the latest release of a component on the hosts that lack it or lag
//! behind.

use hearsay_control::fleet::sync::Plan;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::notes;
use super::rollout::RolloutFlags;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(after_help = "The number of canaries and of hosts at once default to those of the release's update.")]
pub(super) struct UpdateSyncArguments {
    /// Name of the component.
    name: String,
    /// Skip a host on which somebody has installed a newer version by hand. Otherwise it fails the sync.
    #[arg(long)]
    skip_newer: bool,
    #[command(flatten)]
    rollout: RolloutFlags,
}

/// The server's response to a sync.
#[derive(Deserialize)]
struct SyncResponse {
    /// The update that carries out the sync, or `None` if no host is lagging.
    update: Option<Box<RawValue>>,
}

impl UpdateSyncArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        // The hosts of a configuration may be behind several applies, and a sync takes one.
        while self.sync_once(client, json).await? {
            if !self.rollout.is_repeatable() {
                output::warn("further hosts are behind another apply: repeat the sync when this one has ended");
                break;
            }
        }
        Ok(())
    }

    /// Returns whether a further sync has work too.
    async fn sync_once(&self, client: &Client, json: bool) -> Result<bool, Error> {
        let name = &self.name;
        let mut body = json!({});
        self.rollout.add_to_body(&mut body)?;
        if self.skip_newer {
            body["skip_newer"] = true.into();
        }
        let path = format!("/api/components/{}/sync", encode(name));
        // `interrupts` are the caught signals, such as Ctrl-C, with which the user can cancel the update.
        let (text, interrupts) = self.rollout.send(client, &path, &body.to_string()).await?;

        let SyncResponse { update } = parse(&text)?;
        // A parse error is ignored, because the response to a repeated request has no plan.
        let plan = parse::<Plan>(&text).ok();
        if let Some(plan) = plan.as_ref().filter(|_| !json) {
            describe_plan(name, plan).iter().try_for_each(output::print)?;
        }

        let has_more = update.is_some() && plan.is_some_and(|plan| plan.has_more);
        match update {
            Some(update) => {
                self.rollout
                    .follow(client, update.get().to_owned(), json, interrupts)
                    .await?;
            }
            None if json => output::print(text)?,
            None => output::print("no host is lagging")?,
        }
        Ok(has_more)
    }
}

/// Returns the lines about the chosen release, and about the hosts that do not get it.
fn describe_plan(name: &str, plan: &Plan) -> Vec<String> {
    // `patched` is true if a patch has raised the version since the update `source`.
    let Plan { source, version, .. } = plan;
    let patch = if plan.patched { " and a patch" } else { "" };
    let heading = format!("the latest release is {name} {version}, from update {source}{patch}");

    // The hosts in `current` already have the release, and those in `ahead` have a newer version.
    let current = plan.current.iter().map(|host| match plan.unhealthy.get(host) {
        Some(reason) => {
            let remedy = format!("`hearsay update {name}={version} --force` installs it again");
            (
                &**host,
                format!("warning: has {version} already, but is unhealthy: {reason}. {remedy}"),
            )
        }
        None => (&**host, format!("has {version} already")),
    });
    // `rolled_back` maps a version that hosts still have to the number of its update or patch, which was rolled back.
    let ahead = plan
        .ahead
        .iter()
        .map(|(host, installed)| match plan.rolled_back.get(installed) {
            Some(id) => (
                &**host,
                format!("keeps {installed}, which is not spread since number {id} was rolled back"),
            ),
            None => (&**host, format!("keeps the newer {installed}")),
        });

    let held = plan.held.iter().map(|(host, id)| {
        (
            &**host,
            format!("stays behind until the next apply, since update {id} was rolled back here"),
        )
    });

    std::iter::once(heading)
        .chain(notes::group_by_line(current.chain(ahead).chain(held)))
        .collect()
}
