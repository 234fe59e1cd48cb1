//! Implements `hearsay update`. An update installs one version of a component on many hosts, and rolls them back if one
//! fails.
//!
//! `hearsay patch` shares most of this code.

mod follow;
pub(super) mod notes;
pub(super) mod rollout;
pub(super) mod show;
mod start;
mod sync;

use hearsay_control::model::job::JobId;
use hearsay_control::model::release::Release;

use super::follow::Interrupts;
use crate::client::Client;
use crate::error::Error;
use follow::UpdateGoal;
use rollout::ServicesFlag;

const EXAMPLES: &str = "\
Examples:
  hearsay update web=2.0 --archive web.tar.gz --on all --canary 1 --parallel 2
  hearsay update nginx=1.24.0-2 --apt --service nginx --check 'curl -f localhost' --on role=front
  hearsay update app=1.4 --archive app-1.4.zip --into /opt/app --service app --on all
  hearsay update api=3 --container --image api:3 --on all
  hearsay update e1000e=3.8 --driver e1000e.ko --on all
  hearsay update sync web --on all";

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, after_help = EXAMPLES)]
pub(crate) struct UpdateArguments {
    #[command(subcommand)]
    command: Option<UpdateCommand>,
    #[command(flatten)]
    start: start::UpdateStartArguments,
}

#[derive(Debug, clap::Subcommand)]
enum UpdateCommand {
    /// List the updates, the newest first.
    Ls {
        /// Only the updates of this component.
        name: Option<String>,
        /// Most updates. 0: all.
        #[arg(long, default_value_t = 20, value_name = "NUMBER")]
        limit: usize,
    },
    /// Bring new or lagging hosts to the latest successful release among the hosts. It never downgrades.
    ///
    /// A sync is a new update with the files, checks and times of the original, all of whose hosts you must be able to
    /// see. If a patch has upgraded the package since, the hosts get the patched version. A sync only compares
    /// versions, so it repairs no unhealthy host.
    ///
    /// For a configuration, it takes the hosts that `hearsay drift` lists as behind, and overwrites their drift too.
    ///
    /// Versions are ordered as Debian orders them, except that 2.0-rc1 comes before 2.0 for archives, containers and
    /// drivers. A name or a commit hash never counts as newer.
    ///
    /// A version that was rolled back on one of the hosts is not spread, until an update or a patch installs it again.
    /// Rolling back the original update does not reach the hosts of a sync, so roll back the sync too.
    ///
    /// A new host cannot get a container whose options only the other hosts know. Install it there once, with all
    /// options.
    Sync(sync::UpdateSyncArguments),
    /// Print an update with its hosts.
    Show {
        /// Number of the update.
        id: JobId,
        /// Wait for its end, and exit with 1 unless it succeeds.
        #[arg(long)]
        follow: bool,
    },
    /// Stop a running update, and wait until it is rolled back. Running installations are not interrupted.
    ///
    /// Exits with 0 if no host still has to restore or is inconsistent.
    Cancel {
        /// Number of the update.
        id: JobId,
    },
    /// Bring back the versions before a component's latest update, and wait for it.
    ///
    /// A host can go back only one step. So this is refused once a later update has successfully changed one of the
    /// same hosts. Repeat it to retry hosts that are inconsistent or not fully restored.
    ///
    /// Exits with 0 if no host still has to restore or is inconsistent, and with 4 if packages or files below /etc have
    /// stayed as they were. The command does not wait for a host that has been absent for 15 s, or has postponed its
    /// restore three times. The server restores that host later.
    Rollback {
        /// Number of the update.
        id: JobId,
        #[command(flatten)]
        services: ServicesFlag,
    },
}

/// Selects between updates and patches. Both have the same operations, but on separate routes of the API.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum UpdateFamily {
    Updates,
    Patches,
}

/// An operation on an update or patch that has already been started.
pub(super) enum UpdateOperation {
    Show { follow: bool },
    Cancel,
    RollBack(ServicesFlag),
}

impl UpdateArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let (id, operation) = match self.command {
            None => return self.start.run(client, json).await,
            Some(UpdateCommand::Ls { name, limit }) => {
                return show::print_list(client, UpdateFamily::Updates, name, limit, json).await;
            }
            Some(UpdateCommand::Sync(arguments)) => return arguments.run(client, json).await,
            Some(UpdateCommand::Show { id, follow }) => (id, UpdateOperation::Show { follow }),
            Some(UpdateCommand::Cancel { id }) => (id, UpdateOperation::Cancel),
            Some(UpdateCommand::Rollback { id, services }) => (id, UpdateOperation::RollBack(services)),
        };

        operation.run(client, UpdateFamily::Updates, id, json).await
    }
}

impl UpdateFamily {
    fn from_release(release: &Release) -> Self {
        if release.is_patch() {
            Self::Patches
        } else {
            Self::Updates
        }
    }

    /// Returns the route of this family in the API.
    fn api_path(self) -> &'static str {
        if self == Self::Patches {
            "/api/patches"
        } else {
            "/api/updates"
        }
    }
}

/// Follows an update or a patch that this process has started, and cancels it on a signal. It fails unless the hosts
/// end up with the new version.
pub(super) async fn follow_new(
    client: &Client,
    family: UpdateFamily,
    id: JobId,
    json: bool,
    interrupts: Interrupts,
) -> Result<(), Error> {
    let text = client.get(&format!("{}/{id}", family.api_path())).await?;
    follow::run(client, text, UpdateGoal::NewVersion, json, Some(interrupts)).await
}

impl UpdateOperation {
    pub(super) async fn run(self, client: &Client, family: UpdateFamily, id: JobId, json: bool) -> Result<(), Error> {
        let path = format!("{}/{id}", family.api_path());
        let (text, goal) = match self {
            Self::Show { follow: false } => return show::print_details(&client.get(&path).await?, json),
            Self::Show { follow: true } => (client.get(&path).await?, UpdateGoal::NewVersion),
            // Cancelling and rolling back succeed if the hosts end up with the version from before the update.
            Self::Cancel => (
                client.send("POST", &format!("{path}/cancel"), "").await?,
                UpdateGoal::RolledBack,
            ),
            Self::RollBack(ServicesFlag { ignore_services }) => {
                let query = if ignore_services { "?ignore_services=true" } else { "" };
                let text = client.send("POST", &format!("{path}/rollback{query}"), "").await?;
                (text, UpdateGoal::RolledBack)
            }
        };

        // Without `Interrupts`, a signal ends only this command and does not cancel the update.
        let interrupts = None;
        follow::run(client, text, goal, json, interrupts).await
    }
}
