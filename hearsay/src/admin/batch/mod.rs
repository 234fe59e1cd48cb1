//! `hearsay batch` and its subcommands. A batch runs one command once for each of many items (numbers or lines of a
//! file), on whichever host is free.

mod dry_run;
mod follow;
mod print;
mod show;
mod start;

use hearsay_control::model::batch::BatchId;

use super::pages;
use crate::client::Client;
use crate::error::Error;
use follow::BatchFollower;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum BatchCommand {
    /// Run a command once for each item, and print the output in their order. Ctrl-C cancels it.
    Run(Box<start::BatchRunArguments>),
    /// List the batches, the newest first.
    Ls {
        /// Most batches. 0: all.
        #[arg(long, default_value_t = pages::DEFAULT_LIMIT, value_name = "NUMBER")]
        limit: usize,
    },
    /// Print a batch with its running and failed items.
    Show {
        /// Number of the batch.
        id: BatchId,
        /// Most running items, and most failed ones. 0: all.
        #[arg(long, default_value_t = 20, value_name = "NUMBER")]
        limit: usize,
    },
    /// Print the output in the order of the items. Exits with 1 unless it is that of a successful batch.
    ///
    /// It prints the last attempt of each item, also of failed ones. Without --follow, it stops before the first item
    /// that has not ended. Exits with 4 if a part of the output is lost.
    Output {
        /// Number of the batch.
        id: BatchId,
        /// Wait for the items that are still open.
        #[arg(long, short)]
        follow: bool,
    },
    /// Cancel the items that have not ended, and wait until none runs.
    Cancel {
        /// Number of the batch.
        id: BatchId,
    },
    /// Run the items again that did not succeed, and wait for them. The batch keeps its number.
    ///
    /// It also keeps its hosts. The count for --max-failures begins at 0 again.
    Retry {
        /// Number of the batch.
        id: BatchId,
        /// Do not wait.
        #[arg(long)]
        detach: bool,
    },
    /// Delete an ended batch with its output.
    ///
    /// This needs the role admin. The batch's --key can then be used again.
    Rm {
        /// Number of the batch.
        id: BatchId,
    },
}

impl BatchCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Run(arguments) => arguments.run(client, json).await,
            Self::Ls { limit } => show::list(client, limit, json).await,
            Self::Show { id, limit } => show::details(client, id, limit, json).await,
            Self::Output { id, follow } => follow::output(client, id, follow, json).await,
            Self::Cancel { id } => follow::cancel(client, id, json).await,
            Self::Retry { id, detach } => {
                let prints_output = false;
                let follower = BatchFollower::new(detach, prints_output, json)?;
                let response = client.send("POST", &format!("/api/batches/{id}/retry"), "").await?;
                follower.run(client, &response).await
            }
            Self::Rm { id } => client.send("DELETE", &format!("/api/batches/{id}"), "").await.map(drop),
        }
    }
}
