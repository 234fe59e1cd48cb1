//! Starts an update, or prints what it would do.

use std::path::{Path, PathBuf};
use std::time::Duration;

use control::model::digest::Digest;
use control::model::duration;
use control::model::release::{Kind, Release};
use control::model::select::Select;
use control::model::spec::Parallel;
use control::model::update::NewUpdate;
use serde::Deserialize;

use super::follow::{self, Goal};
use super::show;
use crate::admin::follow::Interrupts;
use crate::admin::{artifact, submit, target};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct Arguments {
    /// The component and its new version. For a package these are its name and exact version.
    #[arg(required = true, value_name = "NAME=VERSION", value_parser = component)]
    component: Option<(String, String)>,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    details: Details,
    #[command(flatten)]
    health: Health,
    #[command(flatten)]
    rollout: Rollout,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Kind (choose one)")]
#[group(required = true, multiple = false)]
struct Source {
    /// A tar archive with install_update.sh, health_check.sh and rollback.sh.
    #[arg(long, value_name = "FILE")]
    archive: Option<PathBuf>,
    /// A Debian package.
    #[arg(long)]
    apt: bool,
    /// An RPM package, through dnf or yum.
    #[arg(long, visible_alias = "yum")]
    dnf: bool,
    /// A Docker container.
    #[arg(long, requires = "image")]
    container: bool,
    /// A kernel module.
    #[arg(long, value_name = "FILE")]
    driver: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options of kinds")]
struct Details {
    /// A .deb, .rpm or saved image, in place of the repository or registry.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["archive", "driver"])]
    file: Option<PathBuf>,
    /// The package file of the installed version, if the hosts cannot get it any more.
    #[arg(long, value_name = "FILE")]
    previous: Option<PathBuf>,
    /// The container's image.
    #[arg(long)]
    image: Option<String>,
    /// The kernel module of a driver or a DKMS package. Default for a driver: NAME.
    #[arg(long, value_name = "NAME")]
    module: Option<String>,
    /// Options of `docker run`. After a second `--` the container's command follows.
    #[arg(last = true, value_name = "OPTIONS")]
    arguments: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Health")]
struct Health {
    /// A systemd unit that is stopped for the installation, and must be active after it. May be repeated.
    #[arg(long = "service", alias = "services", value_name = "UNIT", value_delimiter = ',')]
    services: Vec<String>,
    /// A shell command that succeeds on a healthy host.
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Time within which the health check must pass after the installation. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    ready: Option<Duration>,
    /// Time for which it must then pass every second. Default: 10s.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    soak: Option<Duration>,
    /// Interval of the checks after the update, for `hearsay health`. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    every: Option<Duration>,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Rollout")]
#[allow(clippy::struct_excessive_bools, reason = "these are flags")]
struct Rollout {
    /// Hosts, as for `hearsay exec`: all, web-*, label=value, @FILE, !NAME.
    #[arg(long, required = true, value_name = "HOSTS")]
    on: Option<String>,
    /// Number of hosts, the first by name, that must succeed before any other is changed.
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    canary: u32,
    /// Number of hosts that change at once, or a percentage such as 25%. 0: all. Default: a tenth, rounded up.
    #[arg(long, value_name = "NUMBER")]
    parallel: Option<Parallel>,
    /// Time for each of preparing, installing and restoring on a host. Default: 10m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    timeout: Option<Duration>,
    /// Leave out hosts that are not connected. Otherwise they prevent the update.
    #[arg(long)]
    skip_absent: bool,
    /// After a failure leave every host as it is. No later rollback is possible either.
    #[arg(long)]
    no_rollback: bool,
    /// Install although the component is inconsistent, or has this version already.
    #[arg(long)]
    force: bool,
    /// Key of the request. The same key means the same update, so a repeated command starts nothing twice.
    #[arg(long, value_parser = submit::key)]
    key: Option<String>,
    /// Upload the files and print the plan, but ask no host, so their content is not checked.
    #[arg(long)]
    dry_run: bool,
    /// Print `update NUMBER`, and do not wait. `hearsay update show --follow` waits for it later.
    #[arg(long)]
    detach: bool,
}

fn component(text: &str) -> Result<(String, String), &'static str> {
    let remedy = "write NAME=VERSION, such as web=2.0. The commands ls, show, cancel and rollback come before any flag";
    text.split_once('=').map(|(name, version)| (name.to_owned(), version.to_owned())).ok_or(remedy)
}

impl Arguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        #[derive(Deserialize)]
        struct Accepted {
            id: u64,
            #[serde(default)]
            replayed: bool,
        }
        let mut update = self.update()?;
        if let Some(file) = self.file() {
            update.release.artifact = Some(artifact::upload(client, file).await?);
        }
        if let Some(file) = &self.details.previous {
            update.release.previous = Some(artifact::upload(client, file).await?);
        }
        let body = serde_json::to_string(&update).map_err(Error::failed)?;
        let Rollout { key, dry_run, detach, .. } = self.rollout;
        if dry_run {
            return show::preview(&client.send("POST", "/api/updates?dry_run=true", &body).await?, json);
        }
        let (interrupts, has_key) = ((!detach).then(Interrupts::catch).transpose()?, key.is_some());
        let text = submit::send(client, "/api/updates", &body, key).await?;
        let Accepted { id, replayed } = parse(&text)?;
        if has_key && replayed {
            output::complain(format_args!("the key belongs to update {id}: nothing new starts"));
        }
        match interrupts {
            None if json => output::print(text),
            None => output::print(format_args!("update {id}")),
            interrupts => follow::run(client, text, Goal::New, json, interrupts).await,
        }
    }

    fn file(&self) -> Option<&Path> {
        [&self.source.archive, &self.source.driver, &self.details.file].into_iter().find_map(Option::as_deref)
    }

    /// Returns the update, checked before anything is uploaded. Its artifacts are placeholders.
    fn update(&self) -> Result<NewUpdate, Error> {
        let Self { component, source, details, health, rollout } = self;
        let kind = match source {
            Source { archive: Some(_), .. } => Kind::Archive,
            Source { apt: true, .. } => Kind::Apt,
            Source { dnf: true, .. } => Kind::Dnf,
            Source { container: true, .. } => Kind::Container,
            Source { .. } => Kind::Driver,
        };
        let (name, version) = component.clone().unwrap_or_default();
        let mut release = Release::new(&name, &version, kind);
        release.artifact = self.file().map(|_| Digest::from([0; 32]));
        release.previous = details.previous.as_ref().map(|_| Digest::from([0; 32]));
        (release.image, release.module) = (details.image.clone(), details.module.clone());
        (release.arguments, release.services) = (details.arguments.clone(), health.services.clone());
        release.check.clone_from(&health.check);
        release.ready = health.ready.unwrap_or(release.ready);
        release.soak = health.soak.unwrap_or(release.soak);
        release.every = health.every.unwrap_or(release.every);
        release.timeout = rollout.timeout.unwrap_or(release.timeout);
        (release.no_rollback, release.force) = (rollout.no_rollback, rollout.force);
        release.check().map_err(Error::Usage)?;
        let on = target::read_lists(rollout.on.as_deref().unwrap_or_default(), Path::new(""))?;
        let mut update = NewUpdate::new(release, Select::try_from(on).map_err(Error::Usage)?);
        (update.canary, update.parallel, update.skip_absent) = (rollout.canary, rollout.parallel, rollout.skip_absent);
        Ok(update)
    }
}
