//! `hearsay update`

mod follow;
mod show;
mod start;

use control::model::job::JobId;

use crate::client::Client;
use crate::error::Error;
use follow::Goal;

const EXAMPLES: &str = "\
Examples:
  hearsay update web=2.0 --archive web.tar.gz --on all --canary 1 --parallel 2
  hearsay update nginx=1.24.0-2 --apt --service nginx --check 'curl -f localhost' --on role=front
  hearsay update api=3 --container --image api:3 --on all -- -p 80:8080
  hearsay update e1000e=3.8 --driver e1000e.ko --on all";

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    start: start::Arguments,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the updates, the newest first.
    Ls(show::List),
    /// Print an update with its hosts.
    Show {
        /// Number of the update.
        id: JobId,
        /// Wait for its end, and exit with 1 unless it succeeds.
        #[arg(long)]
        follow: bool,
    },
    /// Stop a running update, and wait until it is rolled back. Running installations are not interrupted.
    Cancel {
        /// Number of the update.
        id: JobId,
    },
    /// Bring back the versions before a component's latest update, and wait for it.
    Rollback {
        /// Number of the update.
        id: JobId,
    },
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let (id, verb, goal) = match self.command {
            None => return self.start.run(client, json).await,
            Some(Command::Ls(list)) => return list.run(client, json).await,
            Some(Command::Show { id, follow: false }) => return show::one(client, id, json).await,
            Some(Command::Show { id, follow: true }) => {
                let text = client.get(&format!("/api/updates/{id}")).await?;
                return follow::run(client, text, Goal::New, json, None).await;
            }
            Some(Command::Cancel { id }) => (id, "cancel", Goal::Old),
            Some(Command::Rollback { id }) => (id, "rollback", Goal::Old),
        };
        let text = client.send("POST", &format!("/api/updates/{id}/{verb}"), "").await?;
        follow::run(client, text, goal, json, None).await
    }
}
