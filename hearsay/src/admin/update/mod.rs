//! Implements `hearsay update`. An update installs one version of a *component*, a named piece of software, on many
//! hosts, and rolls them back if one fails.
//!
//! `hearsay patch`, which upgrades installed packages in the same way, shares most of this code.

mod follow;
pub(super) mod notes;
pub(super) mod rollout;
pub(super) mod show;
mod start;
mod sync;

use control::model::job::JobId;
use control::model::release::Release;

use super::follow::Interrupts;
use crate::client::Client;
use crate::error::Error;
use follow::Goal;

const EXAMPLES: &str = "\
Examples:
  hearsay update web=2.0 --archive web.tar.gz --on all --canary 1 --parallel 2
  hearsay update nginx=1.24.0-2 --apt --service nginx --check 'curl -f localhost' --on role=front
  hearsay update app=1.4 --archive app-1.4.zip --into /opt/app --service app --on all
  hearsay update api=3 --container --image api:3 --inherit --on all
  hearsay update e1000e=3.8 --driver e1000e.ko --on all
  hearsay update sync web --on all";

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
    Ls {
        /// Only the updates of this component.
        name: Option<String>,
        /// Most updates. 0: all.
        #[arg(long, default_value_t = 20, value_name = "NUMBER")]
        limit: usize,
    },
    /// Bring new or lagging hosts to the latest successful release among the hosts. It never downgrades.
    Sync(sync::Arguments),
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

/// Selects between updates and patches. Both have the same operations, but on separate routes of the API.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Family {
    Updates,
    Patches,
}

/// An operation on an update or patch that has already been started.
pub(super) enum Operation {
    Show { follow: bool },
    Cancel,
    RollBack,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let (id, operation) = match self.command {
            None => return self.start.run(client, json).await,
            Some(Command::Ls { name, limit }) => return show::list(client, Family::Updates, name, limit, json).await,
            Some(Command::Sync(arguments)) => return arguments.run(client, json).await,
            Some(Command::Show { id, follow }) => (id, Operation::Show { follow }),
            Some(Command::Cancel { id }) => (id, Operation::Cancel),
            Some(Command::Rollback { id }) => (id, Operation::RollBack),
        };

        operation.run(client, Family::Updates, id, json).await
    }
}

impl Family {
    fn of(release: &Release) -> Self {
        if release.is_patch() {
            Self::Patches
        } else {
            Self::Updates
        }
    }

    /// Returns the route of this family in the API.
    fn path(self) -> &'static str {
        if self == Self::Patches {
            "/api/patches"
        } else {
            "/api/updates"
        }
    }
}

/// Follows an update or a patch that this process has started, and cancels it on a signal.
pub(super) async fn follow_new(
    client: &Client,
    family: Family,
    id: JobId,
    json: bool,
    interrupts: Interrupts,
) -> Result<(), Error> {
    let text = client.get(&format!("{}/{id}", family.path())).await?;
    follow::run(client, text, Goal::New, json, Some(interrupts)).await
}

impl Operation {
    pub(super) async fn run(self, client: &Client, family: Family, id: JobId, json: bool) -> Result<(), Error> {
        let path = format!("{}/{id}", family.path());
        let (text, goal) = match self {
            Self::Show { follow: false } => return show::one(&client.get(&path).await?, json),
            Self::Show { follow: true } => (client.get(&path).await?, Goal::New),
            Self::Cancel => (client.send("POST", &format!("{path}/cancel"), "").await?, Goal::Old),
            Self::RollBack => (client.send("POST", &format!("{path}/rollback"), "").await?, Goal::Old),
        };

        follow::run(client, text, goal, json, None).await
    }
}
