//! `hearsay host label`: adds, removes or replaces the labels of hosts.

use std::collections::BTreeMap;
use std::path::Path;

use hearsay_control::model::text;
use serde::Deserialize;
use serde_json::json;

use super::target;
use crate::client::{Client, encode};
use crate::error::Error;
use crate::output;

type Labels = BTreeMap<String, String>;

#[derive(Debug, clap::Args)]
pub(crate) struct HostLabelArguments {
    /// A host, or a choice as for `hearsay exec`, such as 'web-*' or role=db.
    #[arg(value_name = "HOSTS")]
    name: String,
    /// Labels to set. The others stay. A host may have 64.
    #[arg(value_name = "KEY=VALUE", required_unless_present_any = ["add", "remove", "replace"])]
    labels: Vec<String>,
    /// The same as a label without this flag. May be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    add: Vec<String>,
    /// Remove all labels that are not given.
    #[arg(long, conflicts_with_all = ["add", "remove"])]
    replace: bool,
    /// Remove a label, and keep the others. May be repeated.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    remove: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct LabelledHost {
    pub(super) name: String,
    labels: Labels,
}

impl HostLabelArguments {
    pub(super) async fn run(self, client: &Client) -> Result<(), Error> {
        let Self { name, labels, add, replace, remove } = self;
        let parse_label = |label: &String| {
            let pair = label
                .split_once('=')
                .map(|(key, value)| (key.to_owned(), value.to_owned()));
            pair.ok_or_else(|| Error::Usage(format!("{label:?} is not KEY=VALUE")))
        };
        let new: Labels = labels.iter().chain(&add).map(parse_label).collect::<Result<_, _>>()?;

        let path = format!("/api/hosts/{}", encode(&name));
        // Anything but a plain host name is a choice of hosts, such as `web-*` or `role=db`.
        let noun_in_error = "";
        let is_choice = name == "all" || text::check_name(noun_in_error, &name).is_err();

        if replace {
            // `hearsay host label role=web --replace`, with the host's name forgotten, must not drop the labels of all
            // web servers.
            if is_choice {
                return Err(Error::Usage(format!(
                    "{name:?} is not the name of a host, and --replace takes only one"
                )));
            }
            return client
                .send("PATCH", &path, &json!({ "labels": new }).to_string())
                .await
                .map(drop);
        }

        let hosts = if is_choice {
            fetch_hosts(client, &name).await?
        } else {
            vec![client.get_json(&path).await?]
        };
        for label in &remove {
            if hosts.iter().all(|host| host.matching_key(label).is_none()) {
                output::warn(output::escape(&format!("warning: {name} has no label {label}")));
            }
        }

        let mut failed = 0;
        for host in &hosts {
            let removed = remove
                .iter()
                .filter_map(|label| Some((host.matching_key(label)?, None)));
            let added = new.iter().map(|(key, value)| (key.as_str(), Some(value.as_str())));
            let changes = removed.chain(added).collect();
            match merge(client, &host.name, &changes).await {
                Err(error) if is_choice => {
                    failed += 1;
                    output::warn(format_args!("{}: {error}", host.name));
                }
                result => result?,
            }
        }

        match failed {
            0 => Ok(()),
            _ => Err(Error::Failed(format!(
                "labelled {} of {} hosts",
                hosts.len() - failed,
                hosts.len()
            ))),
        }
    }
}

impl LabelledHost {
    /// Returns the key of a label that is given as `KEY` or `KEY=VALUE`, or `None` if the host does not have
    /// that label.
    fn matching_key<'a>(&self, label: &'a str) -> Option<&'a str> {
        let (key, value) = label
            .split_once('=')
            .map_or((label, None), |(key, value)| (key, Some(value)));
        self.labels
            .get(key)
            .is_some_and(|actual| value.is_none_or(|value| value == actual))
            .then_some(key)
    }
}

/// Returns the hosts that `on` selects. It has the syntax of `--on`.
pub(super) async fn fetch_hosts(client: &Client, on: &str) -> Result<Vec<LabelledHost>, Error> {
    let current_folder = Path::new("");
    // This replaces each `@FILE` by the hosts that the file lists.
    let on = target::expand_host_files(on, current_folder)?;
    client.get_json(&format!("/api/hosts?on={}", encode(&on))).await
}

/// Changes the labels of a host: sets those in `changes` that have a value, removes those that have `None`, and keeps
/// all others.
pub(super) async fn merge(client: &Client, host: &str, changes: &BTreeMap<&str, Option<&str>>) -> Result<(), Error> {
    let body = json!({ "merge": changes }).to_string();
    client
        .send("PATCH", &format!("/api/hosts/{}", encode(host)), &body)
        .await
        .map(drop)
}
