//! Implements `hearsay update NAME=VERSION`, which installs one version of a component on many hosts.
//!
//! The module builds the request from the flags, uploads the files, and starts the update or prints what it would do.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hearsay_control::model::digest::Digest;
use hearsay_control::model::duration;
use hearsay_control::model::release::{Kind, Release};
use hearsay_control::model::update::NewUpdate;

use super::UpdateFamily;
use super::rollout::{RolloutFlags, RolloutLimits, chosen_of_pair};
use crate::admin::artifact;
use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct UpdateStartArguments {
    /// The component and its new version. For a package these are its name and exact version.
    #[arg(required = true, value_name = "NAME=VERSION", value_parser = parse_component)]
    component: Option<(String, String)>,
    #[command(flatten)]
    source: KindFlags,
    #[command(flatten)]
    details: KindOptions,
    #[command(flatten)]
    health: HealthFlags,
    #[command(flatten)]
    rollout: RolloutFlags,
    #[command(flatten)]
    limits: RolloutLimits,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Kind (choose one)")]
#[group(required = true, multiple = false)]
struct KindFlags {
    /// A tar or zip archive. It has install_update.sh, health_check.sh and rollback.sh, or goes with --into.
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
struct KindOptions {
    /// A .deb, .rpm or saved image, in place of the repository or registry. A package's dependencies still come from
    /// repositories.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["archive", "driver"])]
    file: Option<PathBuf>,
    /// The file of an installed package that changes, if the hosts cannot get it any more. May be repeated.
    #[arg(long, value_name = "FILE")]
    previous: Vec<PathBuf>,
    /// Rebuild the file of an installed package from the host, if the hosts cannot get it any more.
    #[arg(long, requires = "apt")]
    repack: bool,
    /// Keep needrestart, which apt may run, from restarting daemons.
    #[arg(long, requires = "apt")]
    no_needrestart: bool,
    /// Install an archive without hooks as DIR/releases/VERSION, and point the link DIR/current at it.
    #[arg(long, value_name = "DIR", requires = "archive")]
    into: Option<String>,
    /// Keep a folder that contains all of the archive. Otherwise its content becomes the release, unless it has a name
    /// such as bin or usr.
    #[arg(long, requires = "into")]
    keep_top: bool,
    /// A folder or file of the release that lasts across versions, as a link to DIR/shared/PATH. May be repeated, up to
    /// 32 times. Later updates keep it, and only --no-inherit with --force drops it.
    #[arg(long, value_name = "PATH", requires = "into")]
    shared: Vec<String>,
    /// Start the new version without the files that programs have written into the old release. They are not deleted.
    #[arg(long, requires = "archive")]
    leave_files: bool,
    /// Insist on the users and groups that the archive names. By default, one unknown owner of public files is ignored.
    #[arg(long, requires = "into", overrides_with = "no_keep_owners")]
    keep_owners: bool,
    /// Give all files to the agent's user.
    #[arg(long, requires = "into")]
    no_keep_owners: bool,
    /// Accept symbolic links that lead out of the archive, as a Python venv needs.
    #[arg(long, requires = "archive")]
    outside_links: bool,
    /// Keep each host's former services, check and shared paths, and the volumes, ports, variables, networks and other
    /// settings of its container. This is the default.
    #[arg(long, overrides_with = "no_inherit")]
    inherit: bool,
    /// Drop all of these that this command does not name.
    #[arg(long)]
    no_inherit: bool,
    /// Use the image that each host has, instead of pulling it. Otherwise a failed pull fails the update, unless the
    /// image is named by a digest that the host has.
    #[arg(long, requires = "container", conflicts_with = "file")]
    no_pull: bool,
    /// Remove the component's old images that no container uses. Those of its last three versions stay.
    #[arg(long, requires = "container")]
    prune: bool,
    /// The container's image.
    #[arg(long)]
    image: Option<String>,
    /// The kernel module of a driver or a DKMS package, which is reloaded. Default for a driver: NAME.
    #[arg(long, value_name = "NAME")]
    module: Option<String>,
    /// Options of `docker run`. After a second `--` the container's command follows.
    #[arg(last = true, value_name = "OPTIONS")]
    arguments: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Health")]
struct HealthFlags {
    /// A systemd unit that is stopped for the installation, and must be active after it. May be repeated.
    #[arg(long = "service", alias = "services", value_name = "UNIT", value_delimiter = ',')]
    services: Vec<String>,
    /// A shell command that succeeds within 10 s on a healthy host. Viewers of the hosts can read it.
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Time within which the health check must pass after the installation, and for which a host waits until its
    /// services can spare it. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    ready: Option<Duration>,
    /// Time for which it must then pass every second. Default: 10s.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    soak: Option<Duration>,
    /// Interval of the checks after the update, for `hearsay health`. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    every: Option<Duration>,
}

/// Parses the argument `NAME=VERSION` into the name and the version.
fn parse_component(text: &str) -> Result<(String, String), &'static str> {
    let remedy =
        "write NAME=VERSION, such as web=2.0. The commands ls, show, sync, cancel and rollback come before any flag";
    text.split_once('=')
        .map(|(name, version)| (name.to_owned(), version.to_owned()))
        .ok_or(remedy)
}

impl UpdateStartArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let mut update = self.build_update()?;

        if let Some(file) = self.local_file() {
            update.release.artifact = Some(artifact::upload(client, file).await?);
        }
        let previous_files = artifact::upload_all(client, &self.details.previous).await?;
        update.release.set_previous_files(previous_files);

        let body = serde_json::to_string(&update).map_err(Error::failed)?;
        self.rollout.run(client, UpdateFamily::Updates, &body, json).await
    }

    /// Returns the local file with the software to install, if a flag names one.
    fn local_file(&self) -> Option<&Path> {
        [&self.source.archive, &self.source.driver, &self.details.file]
            .into_iter()
            .find_map(Option::as_deref)
    }

    /// Builds and validates the request. The digests of its files are placeholders, so that it can be validated before
    /// anything is uploaded.
    fn build_update(&self) -> Result<NewUpdate, Error> {
        let Self {
            component,
            source,
            details,
            health,
            rollout,
            limits,
        } = self;
        let kind = match source {
            KindFlags { archive: Some(_), .. } => Kind::Archive,
            KindFlags { apt: true, .. } => Kind::Apt,
            KindFlags { dnf: true, .. } => Kind::Dnf,
            KindFlags { container: true, .. } => Kind::Container,
            KindFlags { .. } => Kind::Driver,
        };

        let (name, version) = component.clone().unwrap_or_default();
        let mut release = Release::new(&name, &version, kind);
        release.artifact = self.local_file().map(|_| Digest::from([0; 32]));
        release.set_previous_files(vec![Digest::from([0; 32]); details.previous.len()]);
        release.repack = details.repack;
        release.no_needrestart = details.no_needrestart;
        release.into.clone_from(&details.into);
        release.keep_top = details.keep_top;
        release.shared.clone_from(&details.shared);
        release.keep_owners = chosen_of_pair(details.keep_owners, details.no_keep_owners);
        release.leave_files = details.leave_files;
        release.outside_links = details.outside_links;
        release.inherit = chosen_of_pair(details.inherit, details.no_inherit);
        release.no_pull = details.no_pull;
        release.prune = details.prune;
        release.image.clone_from(&details.image);
        release.module.clone_from(&details.module);
        release.arguments.clone_from(&details.arguments);

        release.services.clone_from(&health.services);
        release.check.clone_from(&health.check);
        release.ready = health.ready.unwrap_or(release.ready);
        release.soak = health.soak.unwrap_or(release.soak);
        release.every = health.every.unwrap_or(release.every);

        release.timeout = limits.timeout.unwrap_or(release.timeout);
        release.no_rollback = limits.no_rollback;
        release.force = limits.force;

        release.check().map_err(Error::usage)?;

        let mut update = NewUpdate::new(release, rollout.parse_hosts()?);
        update.canary = rollout.canary.unwrap_or(update.canary);
        update.parallel = rollout.parallel;
        update.skip_absent = rollout.skip_absent;
        update.ignore_services = rollout.services.ignore_services;
        Ok(update)
    }
}
