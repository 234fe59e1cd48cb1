//! Implements `hearsay patch apply`, which starts a patch.
//!
//! `hearsay schedule add --patch` uses the same flags and request body.
//!
//! The server treats a patch as a kind of update.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hearsay_control::model::duration;
use hearsay_control::model::job::JobId;
use hearsay_control::model::patch::NewPatch;
use hearsay_control::model::update::NewUpdate;
use serde_json::{Value, json};

use super::Sources;
use crate::admin::artifact;
use crate::admin::target::expand_host_files;
use crate::admin::update::UpdateFamily;
use crate::admin::update::rollout::{RolloutFlags, RolloutLimits, chosen_of_pair};
use crate::client::Client;
use crate::error::Error;

/// The values of `--reboot`.
const REBOOT_RULES: [&str; 2] = ["needed", "always"];

#[derive(Debug, clap::Args)]
pub(crate) struct PatchApplyArguments {
    /// Names, patterns such as 'libssl*', or NAME=VERSION. Default: all. Only installed packages are upgraded.
    #[arg(value_name = "PACKAGE")]
    packages: Vec<String>,
    /// Upgrade only packages that have a security update.
    #[arg(long)]
    security: bool,
    /// A name or pattern of packages that must not change. The patch fails if a chosen package needs one of them to
    /// change. May be repeated.
    #[arg(long, value_name = "PACKAGE", value_delimiter = ',')]
    exclude: Vec<String>,
    /// The file of an installed package, if the hosts cannot get it any more. May be repeated.
    #[arg(long, value_name = "FILE")]
    previous: Vec<PathBuf>,
    /// Rebuild the file of an installed Debian package from the host, if the hosts cannot get it any more.
    #[arg(long)]
    repack: bool,
    /// Install the versions that this successful or incomplete patch has installed, instead of the newest.
    #[arg(long, value_name = "PATCH", conflicts_with = "like_hosts")]
    like_patch: Option<JobId>,
    /// Install the versions that patches have installed on these hosts, instead of the newest.
    #[arg(long, value_name = "HOSTS")]
    like_hosts: Option<String>,
    #[command(flatten)]
    sources: Sources,
    /// Reboot each host that needs it, and wait for its units and members. --reboot=always reboots every host.
    #[arg(long, value_name = "WHEN", help_heading = "Health", value_parser = REBOOT_RULES)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "needed")]
    reboot: Option<String>,
    /// Restart the units that use replaced files, except those that carry sessions, the network or guests. This is the
    /// default. They restart before the health check and after a rollback, even if nothing is left to upgrade.
    #[arg(long, help_heading = "Health", overrides_with = "no_restart_stale")]
    restart_stale: bool,
    /// Leave those units running. They keep the old libraries until somebody restarts them.
    #[arg(long, help_heading = "Health")]
    no_restart_stale: bool,
    /// Restart this unit where it runs, if packages have changed there or it uses replaced files. This also applies to
    /// units that are otherwise spared. May be repeated.
    #[arg(long, value_name = "UNIT", value_delimiter = ',', help_heading = "Health")]
    restart: Vec<String>,
    /// Keep needrestart, which apt may run, from restarting daemons. Implies --no-restart-stale, unless --restart-stale
    /// is given.
    #[arg(long, help_heading = "Health")]
    no_needrestart: bool,
    /// A shell command that succeeds on a healthy host.
    #[arg(long, value_name = "COMMAND", help_heading = "Health")]
    check: Option<String>,
    /// Time within which the host must be healthy after the installation, and for which it waits until its services can
    /// spare it. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME", help_heading = "Health")]
    ready: Option<Duration>,
    /// Time for which it must then be healthy every second. Default: 10s.
    #[arg(long, value_parser = duration::parse, value_name = "TIME", help_heading = "Health")]
    soak: Option<Duration>,
    #[command(flatten)]
    pub(in crate::admin) rollout: RolloutFlags,
    #[command(flatten)]
    limits: RolloutLimits,
}

impl PatchApplyArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let body = self.prepare_body(client).await?.to_string();
        self.rollout.run(client, UpdateFamily::Patches, &body, json).await
    }

    /// Validates the flags, uploads the files of `--previous`, and returns the JSON body of the request.
    pub(in crate::admin) async fn prepare_body(&self, client: &Client) -> Result<Value, Error> {
        let Self { rollout, limits, .. } = self;

        // The value of --reboot is optional, so a word after a space arrives as the name of a package.
        let stray_rule = self.packages.iter().find(|name| REBOOT_RULES.contains(&name.as_str()));
        if let (Some(_), Some(rule)) = (&self.reboot, stray_rule) {
            return Err(Error::Usage(format!(
                "`{rule}` would be the name of a package: write --reboot={rule}"
            )));
        }

        let mut body = json!({
            "packages": self.packages,
            "security": self.security,
            "exclude": self.exclude,
            "restart_stale": chosen_of_pair(self.restart_stale, self.no_restart_stale),
            "restart": self.restart,
            "check": self.check,
            "no_rollback": limits.no_rollback,
            "force": limits.force,
            "repack": self.repack,
            "no_needrestart": self.no_needrestart,
            "reboot": self.reboot,
        });
        // These flags say how the hosts find their package updates.
        self.sources.add_to(&mut body);
        rollout.add_to_body(&mut body)?;
        if let Some(patch) = self.like_patch {
            body["like"] = json!({ "patch": patch });
        }
        if let Some(hosts) = &self.like_hosts {
            let current_folder = Path::new("");
            body["like"] = json!({ "hosts": expand_host_files(hosts, current_folder)? });
        }
        for (field, time) in [("ready", self.ready), ("soak", self.soak), ("timeout", limits.timeout)] {
            if let Some(time) = time {
                body[field] = duration::format(time).into();
            }
        }

        // The request is validated here, so that a mistake is found before any file is uploaded.
        let patch: NewPatch = serde_json::from_value(body.clone()).map_err(|error| Error::Usage(error.to_string()))?;
        NewUpdate::from(patch).release.check().map_err(Error::usage)?;

        body["previous"] = json!(artifact::upload_all(client, &self.previous).await?);
        Ok(body)
    }
}
