//! Implements `hearsay watch`, which prints the local agent's history as it grows: events, queries, messages and
//! changes of membership.

use crate::client::{Client, HistoryStream};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct WatchArguments {
    /// Kinds of lines, separated by commas: member, member.dead, event, event:NAME, query, message. Default: all.
    #[arg(default_value = "", hide_default_value = true)]
    what: String,
    /// Begin after the line with this number, or with 0 at the oldest line that the agent has. Default: from now on.
    #[arg(long, value_name = "NUMBER")]
    after: Option<u64>,
    /// End after this number of lines.
    #[arg(long, value_name = "NUMBER")]
    count: Option<usize>,
}

impl WatchArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let mut lines = HistoryStream::open(client, &self.what, self.after).await?;
        for _ in 0..self.count.unwrap_or(usize::MAX) {
            let (json_text, event) = lines.next().await?;
            if json {
                output::print(json_text)?;
            } else {
                output::print(event)?;
            }
        }
        Ok(())
    }
}
