//! Implements `hearsay patch ls`, which lists the package updates that are pending on hosts.
//!
//! Unless `--cached` is given, the command first runs a job in which each host searches for updates. It then reads the
//! results that the server has stored.

use std::collections::BTreeSet;
use std::path::Path;

use hearsay_control::model::report::Staleness;
use hearsay_control::model::time::Time;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{PackageUpgrades, Sources};
use crate::admin::follow::{self, Interrupts};
use crate::admin::submit;
use crate::admin::target::expand_host_files;
use crate::admin::update::notes;
use crate::admin::view::Job;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct PatchListArguments {
    /// Hosts, as for `hearsay exec`: all, web-*, label=value, @FILE, !NAME.
    #[arg(long, default_value = "all", value_name = "HOSTS")]
    on: String,
    /// List only security updates.
    #[arg(long)]
    security: bool,
    #[command(flatten)]
    sources: Sources,
    /// Print the results of the last search, and ask no host. This needs only the role viewer.
    #[arg(long, conflicts_with = "Sources")]
    cached: bool,
}

/// The outcome of one host's latest search for updates, as the API reports it.
#[derive(Serialize, Deserialize)]
struct HostSearch {
    host: String,
    /// The time of the search, or `None` if the host has not searched yet.
    checked_at: Option<Time>,
    /// True if packages have changed since the search.
    outdated: bool,
    /// The reason why the host's list may be incomplete, such as a failed search or too many updates to list.
    problem: Option<String>,
    /// The number of its pending updates.
    #[serde(default)]
    pending: usize,
    /// False if the host has not looked for the files that a rollback needs.
    old_files_checked: Option<bool>,
    /// The processes that still use replaced files, and the host's need for a reboot.
    #[serde(flatten)]
    staleness: Staleness,
}

impl PatchListArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let current_folder = Path::new("");
        let on = expand_host_files(&self.on, current_folder)?;
        let job = if self.cached {
            None
        } else {
            Some(self.search(client, &on).await?)
        };

        let mut found: Value = client
            .get_json(&format!("/api/patches/pending?on={}", encode(&on)))
            .await?;
        if let Some(packages) = found["packages"].as_array_mut() {
            packages.retain(|package| !self.security || package["security"] == true);
        }

        // If a host's search has just failed, the server still has its earlier result, so the failure is added here.
        let tasks = job.iter().flat_map(Job::tasks);
        for (_, task) in tasks.filter(|(_, task)| task.failure_text().is_some()) {
            let mut rows = found["hosts"].as_array_mut().into_iter().flatten();
            if let Some(row) = rows.find(|row| row["host"] == task.host) {
                row["problem"] = task.reason.clone().or_else(|| task.failure_text()).into();
            }
        }

        let hosts: Vec<HostSearch> = parse(&found["hosts"].to_string())?;
        let printed = if json {
            output::print(&found)
        } else {
            self.print(&parse(&found.to_string())?, &hosts)
        };
        match hosts.iter().filter(|host| host.unreliable_reason().is_some()).count() {
            0 => printed,
            count => Err(Error::Failed(format!(
                "the list may be incomplete for {count} of {} hosts",
                hosts.len()
            ))),
        }
    }

    /// Starts a job in which the hosts `on` search for updates, waits for it, and returns the ended job.
    async fn search(&self, client: &Client, on: &str) -> Result<Job, Error> {
        let mut body = json!({ "on": on });
        let mut interrupts = Interrupts::catch()?;
        self.sources.add_to(&mut body);

        let user_key = None;
        let response = submit::post_idempotent(client, "/api/patches/pending", &body.to_string(), user_key).await?;
        let job: Job = parse(&response)?;
        follow::wait(client, &job, &mut interrupts).await?;
        Job::fetch(client, job.id).await
    }

    /// Prints the table of pending updates, the notes about hosts, and a summary.
    fn print(&self, found: &PackageUpgrades, hosts: &[HostSearch]) -> Result<(), Error> {
        if !found.packages.is_empty() {
            output::print(found.format_table())?;
        }

        let lines = hosts.iter().flat_map(|host| {
            notes::staleness_lines(&host.staleness)
                .into_iter()
                .chain(host.unreliable_reason())
                .chain(host.rollback_doubt())
                .map(|line| (&*host.host, line))
        });
        notes::group_by_line(lines).iter().try_for_each(output::print)?;

        let groups = found.packages.iter().filter(|group| group.upgrade.no_old_file);
        let without_file = groups.map(|group| &group.upgrade.name).collect::<BTreeSet<_>>().len();
        if without_file > 0 {
            output::print(format_args!(
                "packages without an old file for a rollback: {without_file}. To patch them, use --repack (only with \
                 apt), --previous FILE or --no-rollback"
            ))?;
        }

        let count_packages = |only_security: bool| {
            let groups = found
                .packages
                .iter()
                .filter(|group| group.upgrade.security || !only_security);
            groups.map(|group| &group.upgrade.name).collect::<BTreeSet<_>>().len()
        };
        let affected = found
            .packages
            .iter()
            .flat_map(|group| &group.hosts)
            .collect::<BTreeSet<_>>()
            .len();
        let total = count_packages(false);
        let security = count_packages(true);
        let host_count = hosts.len();
        let kind = if self.security { "security updates" } else { "updates" };

        match total {
            // An empty list may be incomplete, so it does not show that nothing is pending.
            0 if hosts.iter().any(|host| host.unreliable_reason().is_some()) => Ok(()),
            0 => output::print(format_args!("no {kind} are pending")),
            _ => output::print(format_args!(
                "pending packages: {total}, for security: {security}, on {affected} of {host_count} hosts"
            )),
        }
    }
}

impl HostSearch {
    /// Returns a remark if the host's list does not show which updates lack their old files.
    fn rollback_doubt(&self) -> Option<String> {
        (self.pending > 0 && self.old_files_checked == Some(false))
            .then(|| "cannot tell which updates could not be rolled back".to_owned())
    }

    /// Returns why the host's list of updates cannot be relied on, or `None` if it can.
    fn unreliable_reason(&self) -> Option<String> {
        match (&self.problem, self.checked_at) {
            (Some(problem), _) => Some(format!("failed: {problem}")),
            (None, None) => Some("not searched yet".to_owned()),
            (None, Some(time)) => self
                .outdated
                .then(|| format!("packages have changed since its search of {time}")),
        }
    }
}
