//! Implements `hearsay patch`, which upgrades the packages that hosts have installed.
//!
//! The server rolls a patch out and back like an update. Most subcommands therefore share their code with
//! `hearsay update`.

pub(super) mod apply;
mod pending;

use hearsay_control::model::job::JobId;
use hearsay_control::model::patch::{Manager, Upgrade};
use serde::Deserialize;
use serde_json::{Value, json};

use super::update::rollout::ServicesFlag;
use super::update::{self, UpdateFamily, UpdateOperation};
use crate::client::Client;
use crate::error::Error;
use crate::output::escape;

pub(super) const EXAMPLES: &str = "\
Examples:
  hearsay patch ls --on all
  hearsay patch apply --security --on all
  hearsay patch apply --like-hosts env=test --on env=prod --reboot
  hearsay patch apply openssl 'libssl*' --on role=front --check 'curl -f localhost'";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum PatchCommand {
    /// List the updates that hosts have pending. Exits with 1 if a host could not tell.
    ///
    /// The note `security` means that a suite whose name ends in -security has a newer version, or with dnf that a
    /// security advisory applies. `kept back` means that the package is held, needs a held package, or would remove
    /// one. `phased` means that the distribution has not yet released the upgrade to this host. `no old file` means
    /// that the host cannot get the file of the installed version, which a rollback needs.
    ///
    /// Only apt reports `kept back` and `phased`. dnf does not list the packages that it excludes, and yum cannot tell
    /// whether an old file is missing.
    Ls(pending::PatchListArguments),
    /// Upgrade installed packages, and roll all hosts back if one fails.
    ///
    /// A patch adds the packages that its upgrades need, and never removes or downgrades one. It changes at most 1,500
    /// packages on a host. A phased upgrade is installed only if you name it, or if it is a security update.
    ///
    /// Exits with 0 if the patch is SUCCESSFUL, with 4 if it has left out chosen upgrades, and otherwise with 1. Ctrl-C
    /// cancels the patch, and waits for the rollback. A second Ctrl-C only ends the waiting.
    Apply(Box<apply::PatchApplyArguments>),
    /// List the patches, the newest first.
    History {
        /// Most patches. 0: all.
        #[arg(long, default_value_t = 20, value_name = "NUMBER")]
        limit: usize,
    },
    /// Print a patch with its packages and hosts.
    Show {
        /// Number of the patch.
        id: JobId,
        /// Wait for its end, and exit with 1 unless it succeeds, or with 4 if it is incomplete.
        #[arg(long)]
        follow: bool,
    },
    /// Stop a running patch, and wait until it is rolled back. Running installations are not interrupted.
    Cancel {
        /// Number of the patch.
        id: JobId,
    },
    /// Bring back the packages before the latest patch, and wait for it.
    ///
    /// A package stays as it is if somebody has since held it, changed its version, or installed something that needs
    /// it. The command then exits with 4, and can be repeated until the next patch. A rollback never reboots, and does
    /// not remove a kernel that is running. It is refused while an update of a package runs on the host.
    Rollback {
        /// Number of the patch.
        id: JobId,
        #[command(flatten)]
        services: ServicesFlag,
    },
}

impl PatchCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let (id, operation) = match self {
            Self::Ls(arguments) => return arguments.run(client, json).await,
            Self::Apply(arguments) => return arguments.run(client, json).await,
            Self::History { limit } => {
                // With `None`, the list is not filtered by name.
                return update::show::print_list(client, UpdateFamily::Patches, None, limit, json).await;
            }
            Self::Show { id, follow } => (id, UpdateOperation::Show { follow }),
            Self::Cancel { id } => (id, UpdateOperation::Cancel),
            Self::Rollback { id, services } => (id, UpdateOperation::RollBack(services)),
        };

        operation.run(client, UpdateFamily::Patches, id, json).await
    }
}

/// The flags with which hosts find their updates.
#[derive(Debug, clap::Args)]
struct Sources {
    /// Let the hosts use their package lists as they are.
    #[arg(long)]
    no_refresh: bool,
    /// Use dnf or yum also on a host that has Debian packages.
    #[arg(long, alias = "yum")]
    dnf: bool,
}

impl Sources {
    /// Adds the flags to the JSON body of a request.
    fn add_to(&self, body: &mut Value) {
        body["no_refresh"] = self.no_refresh.into();
        body["manager"] = json!(self.dnf.then_some(Manager::Dnf));
    }
}

/// The upgrade of one package, together with the hosts that have the same upgrade.
#[derive(Deserialize)]
pub(super) struct UpgradeGroup {
    #[serde(flatten)]
    upgrade: Upgrade,
    hosts: Vec<String>,
}

/// The package upgrades in a patch or in the list of pending updates.
#[derive(Deserialize)]
pub(super) struct PackageUpgrades {
    #[serde(default)]
    pub(super) packages: Vec<UpgradeGroup>,
}

impl PackageUpgrades {
    /// Formats the upgrades as a table, with the security updates first.
    pub(super) fn format_table(&self) -> String {
        let row = |UpgradeGroup { upgrade, hosts }: &UpgradeGroup| {
            // An upgrade is kept back if it needs a held package or would remove one, and phased if the distribution
            // has not yet released it to the host.
            let notes = [
                upgrade.security.then_some("security"),
                upgrade.kept_back.then_some("kept back"),
                upgrade.phased.then_some("phased"),
                upgrade.no_old_file.then_some("no old file"),
            ];

            // The architecture is shown only if the same package is also listed for another architecture.
            let is_other_architecture = |other: &UpgradeGroup| {
                other.upgrade.name == upgrade.name && other.upgrade.architecture != upgrade.architecture
            };
            let architecture = self
                .packages
                .iter()
                .any(is_other_architecture)
                .then(|| format!(":{}", upgrade.architecture));

            let name = upgrade.name.clone() + &architecture.unwrap_or_default();
            let notes = Vec::from_iter(notes.into_iter().flatten());
            let cells = [
                &name,
                upgrade.old.as_deref().unwrap_or("-"),
                &upgrade.new,
                &notes.join(", "),
                &update::show::abbreviate_hosts(hosts),
            ];
            cells.map(escape)
        };

        let mut groups = Vec::from_iter(&self.packages);
        groups.sort_by_key(|group| !group.upgrade.security);
        let head = ["PACKAGE", "FROM", "TO", "NOTE", "HOSTS"].map(String::from);
        let rows: Vec<_> = std::iter::once(head).chain(groups.into_iter().map(row)).collect();
        crate::output::table(&rows)
    }
}
