//! Implements `hearsay drain`, which makes the local agent give up the keys that it owns, or take them back.

use std::time::Duration;

use crate::client::{Client, DRAIN_PATH, encode};
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct DrainArguments {
    /// Take the keys back.
    #[arg(long)]
    undo: bool,
    /// Longest time to wait until all live members know, at most 55s. The change stays if the wait fails.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "30s", value_name = "TIME")]
    timeout: Duration,
}

impl DrainArguments {
    pub(crate) async fn run(self, client: &Client) -> Result<(), Error> {
        let method = if self.undo { "DELETE" } else { "POST" };
        let timeout = humantime::format_duration(self.timeout).to_string();

        let path = format!("{DRAIN_PATH}?timeout={}", encode(&timeout));
        client.send(method, &path, "").await.map(drop)
    }
}
