//! `hearsay host label`

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use crate::client::{Client, encode};
use crate::error::Error;
use crate::output;

type Labels = BTreeMap<String, String>;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    name: String,
    /// All its labels: any others are dropped. Beside --add or --remove, they are added.
    #[arg(value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// Set a label, and keep the others. May be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    add: Vec<String>,
    /// Remove a label, and keep the others. May be repeated.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    remove: Vec<String>,
}

#[derive(Deserialize)]
struct Host {
    labels: Labels,
}

impl Arguments {
    pub(super) async fn run(self, client: &Client) -> Result<(), Error> {
        let Self { name, labels, add, remove } = self;
        let pair = |label: &String| {
            let pair = label.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
            pair.ok_or_else(|| Error::Usage(format!("{label:?} is not KEY=VALUE")))
        };
        let new: Labels = labels.iter().chain(&add).map(pair).collect::<Result<_, _>>()?;
        let path = format!("/api/hosts/{}", encode(&name));
        let Host { labels: old } = client.read(&path).await?;
        if add.is_empty() && remove.is_empty() {
            client.send("PATCH", &path, &json!({ "labels": new }).to_string()).await?;
            let dropped = old.iter().filter(|(key, _)| !new.contains_key(*key));
            let dropped: Vec<String> = dropped.map(|(key, value)| format!("{key}={value}")).collect();
            if !dropped.is_empty() {
                let dropped = dropped.join(",");
                output::complain(format_args!(
                    "dropped {dropped} from {name}. To restore: hearsay host label {name} --add {dropped}"
                ));
            }
            return Ok(());
        }
        let mut changes: BTreeMap<&str, Option<&str>> = BTreeMap::new();
        for label in &remove {
            let (key, value) = label.split_once('=').map_or((&**label, None), |(key, value)| (key, Some(value)));
            if old.get(key).is_some_and(|own| value.is_none_or(|value| value == own)) {
                changes.insert(key, None);
            } else {
                output::complain(format_args!("warning: {name} has no label {}", output::escape(label)));
            }
        }
        changes.extend(new.iter().map(|(key, value)| (key.as_str(), Some(value.as_str()))));
        client.send("PATCH", &path, &json!({ "merge": changes }).to_string()).await.map(drop)
    }
}
