//! Defines the flags of all commands that start an update or a patch, and sends the request that starts it.

use std::path::Path;
use std::time::Duration;

use hearsay_control::model::duration;
use hearsay_control::model::select::Select;
use hearsay_control::model::spec::Parallel;
use serde::Deserialize;
use serde_json::{Value, json};

use super::follow::{self, UpdateGoal};
use super::{UpdateFamily, show};
use crate::admin::follow::Interrupts;
use crate::admin::{submit, target};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Rollout")]
pub(in crate::admin) struct RolloutFlags {
    /// Hosts, as for `hearsay exec`: all, web-*, label=value, @FILE, !NAME.
    #[arg(long, required = true, value_name = "HOSTS")]
    on: Option<String>,
    /// Number of hosts that must succeed before any other is changed. They are the first by name, but the leader of a
    /// service comes last. Default: 1.
    #[arg(long, value_name = "NUMBER")]
    pub(super) canary: Option<u32>,
    /// Number of hosts that change at once, also in a rollback, or a percentage such as 25%. 0: all. Default: a tenth,
    /// rounded up.
    #[arg(long, value_name = "NUMBER")]
    pub(super) parallel: Option<Parallel>,
    /// Leave out hosts that are not connected. Otherwise they prevent the start.
    #[arg(long)]
    pub(super) skip_absent: bool,
    #[command(flatten)]
    pub(super) services: ServicesFlag,
    /// Key of the request. A repeated command with the same key starts nothing twice.
    #[arg(long, value_parser = submit::key)]
    key: Option<String>,
    /// Upload the files and print the plan, but ask no host, so their content is not checked.
    #[arg(long)]
    pub(in crate::admin) dry_run: bool,
    /// Print the number, and do not wait. `show --follow` waits later.
    #[arg(long)]
    detach: bool,
}

// The rollout flags that `update` and `patch apply` have, but `update sync` does not.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Rollout")]
pub(in crate::admin) struct RolloutLimits {
    /// Time for each of preparing, installing and restoring on a host, beside --ready and --soak. Default: 10m, and 30m
    /// for a patch.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    pub(in crate::admin) timeout: Option<Duration>,
    /// After a failure leave every host as it is. No later rollback is possible either.
    #[arg(long)]
    pub(in crate::admin) no_rollback: bool,
    /// Install although a host is inconsistent, or has this version already. It does not imply --ignore-services.
    #[arg(long)]
    pub(in crate::admin) force: bool,
}

// The flag that overrides the protection of services, for all commands that install or roll back.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ServicesFlag {
    /// Change hosts although their services cannot spare them, and do not check the members. A quorum may be lost.
    #[arg(long)]
    pub(in crate::admin) ignore_services: bool,
}

/// Returns which of a pair of flags such as `--inherit` and `--no-inherit` was given, or `None` for neither.
pub(in crate::admin) fn chosen_of_pair(yes: bool, no: bool) -> Option<bool> {
    (yes || no).then_some(yes)
}

impl RolloutFlags {
    /// Returns the flags for a command that chooses its hosts with flags of its own.
    pub(in crate::admin) fn without_hosts(key: Option<String>, dry_run: bool, detach: bool) -> Self {
        Self { key, dry_run, detach, ..Self::default() }
    }

    /// Returns whether the command waits for its work, and may then start more.
    pub(super) fn is_repeatable(&self) -> bool {
        self.key.is_none() && !self.dry_run && !self.detach
    }

    /// Parses the choice of hosts in `--on`, after expanding each `@FILE`.
    pub(super) fn parse_hosts(&self) -> Result<Select, Error> {
        let current_folder = Path::new("");
        let on = target::expand_host_files(self.on.as_deref().unwrap_or_default(), current_folder)?;
        Select::try_from(on).map_err(Error::usage)
    }

    /// Adds the choice of hosts and the pace to the JSON body of a request.
    pub(in crate::admin) fn add_to_body(&self, body: &mut Value) -> Result<(), Error> {
        body["on"] = json!(self.parse_hosts()?);
        body["skip_absent"] = json!(self.skip_absent);
        body["canary"] = json!(self.canary);
        body["parallel"] = json!(self.parallel);
        body["ignore_services"] = json!(self.services.ignore_services);
        Ok(())
    }

    /// Starts an update or a patch, and follows it.
    pub(in crate::admin) async fn run(
        &self,
        client: &Client,
        family: UpdateFamily,
        body: &str,
        json: bool,
    ) -> Result<(), Error> {
        self.run_at(client, family.api_path(), body, json).await
    }

    /// Like [`run`](Self::run), but for any route that starts an update.
    pub(in crate::admin) async fn run_at(
        &self,
        client: &Client,
        path: &str,
        body: &str,
        json: bool,
    ) -> Result<(), Error> {
        let (text, interrupts) = self.send(client, path, body).await?;
        self.follow(client, text, json, interrupts).await
    }

    /// Sends the request that starts or previews an update or a patch.
    ///
    /// Returns the body of the response, and the caught signals with which the user cancels the work. The signals are
    /// `None` with `--dry-run` or `--detach`.
    pub(super) async fn send(
        &self,
        client: &Client,
        path: &str,
        body: &str,
    ) -> Result<(String, Option<Interrupts>), Error> {
        if self.dry_run {
            let preview = client.send("POST", &format!("{path}?dry_run=true"), body).await?;
            return Ok((preview, None));
        }

        let interrupts = (!self.detach).then(Interrupts::catch).transpose()?;
        let text = submit::post_idempotent(client, path, body, self.key.clone()).await?;
        Ok((text, interrupts))
    }

    /// Handles the results of `send`. `text` is the JSON of the update or patch that was started, or of its preview.
    ///
    /// It prints the preview for a dry run, and the number with `--detach`. Otherwise it follows the work to its end.
    pub(super) async fn follow(
        &self,
        client: &Client,
        text: String,
        json: bool,
        interrupts: Option<Interrupts>,
    ) -> Result<(), Error> {
        #[derive(Deserialize)]
        struct Accepted {
            id: u64,
            kind: String,
            /// True if the idempotency key had been used before, so that nothing new was started.
            #[serde(default)]
            replayed: bool,
        }

        if self.dry_run {
            return show::print_preview(&text, json);
        }

        let Accepted { id, kind, replayed } = parse(&text)?;
        let noun = if kind == "patch" { "patch" } else { "update" };
        if self.key.is_some() && replayed {
            output::warn(format_args!("the key belongs to {noun} {id}: nothing new starts"));
        }

        match interrupts {
            None if json => output::print(text),
            None => output::print(format_args!("{noun} {id}")),
            interrupts => follow::run(client, text, UpdateGoal::NewVersion, json, interrupts).await,
        }
    }
}
