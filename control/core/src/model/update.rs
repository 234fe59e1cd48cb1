//! Updates, as users request them and as the server stores them.
//!
//! An update installs one *release*, a version of a piece of software, on many hosts. Either all hosts keep the
//! release, or all are rolled back. A host first *prepares*, without changing what it runs, and then installs. A
//! *restore* is the step that returns one host to its old version, and a *patch* is an update of system packages.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::duration;
use super::job::JobId;
use super::patch::Planned;
use super::release::{Kind, Release};
use super::report::Notes;
use super::select::Select;
use super::spec::Parallel;
use super::step::Ticket;
use super::time::Time;
#[cfg(feature = "schema")]
use crate::schema::{Base, DurationText, extend_base, omit_none, plain_enum};

/// An update that a user asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(with = "RequestFields", description = "A request for an update.")
)]
#[serde(from = "RequestFields")]
pub struct NewUpdate {
    /// The release.
    #[serde(flatten)]
    pub release: Release,
    /// The hosts.
    pub on: Select,
    /// Number of hosts that must succeed before any other is changed.
    pub canary: u32,
    /// The maximum number of hosts that are changed at once. Without a value it is a tenth of the hosts, rounded up.
    pub parallel: Option<Parallel>,
    /// True if hosts that are not connected are left out. Otherwise they prevent the update.
    pub skip_absent: bool,
    /// True if hosts change without regard to the services that have members there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignore_services: bool,
}

/// The keys of a request for an update. They repeat the release's fields, because serde cannot refuse unknown keys
/// beside a flattened struct.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
struct RequestFields {
    /// Name of the component, and of its package or container: up to 64 letters, digits and `._+-`, with a letter or
    /// digit first.
    #[cfg_attr(feature = "schema", schemars(example = &"web", length(max = super::text::NAME_MAX)))]
    name: String,
    /// The new version: up to 128 letters, digits and `._+-~:^`, with a letter or digit first. apt needs the package's
    /// whole version, such as `1:2.0-3`. For dnf, the epoch and the release may be left out. It may be older than the
    /// installed version.
    #[cfg_attr(feature = "schema", schemars(length(max = super::release::VERSION_BYTES_MAX), example = &"2.0"))]
    version: String,
    /// The way in which the component is installed. A later update of the component cannot change it.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["archive", "apt", "dnf", "container", "driver"])))]
    kind: Kind,
    /// The hosts, as in a job.
    on: Select,
    /// The SHA-256 of an uploaded file: the archive, the uncompressed kernel module, the package file, or the image
    /// that `docker save` wrote. Without it, packages and images come from their repositories.
    artifact: Option<Digest>,
    /// Packages: the SHA-256 of the uploaded file of the installed version, for hosts that find it nowhere else. A
    /// rollback needs that file.
    previous: Option<Digest>,
    /// Packages: like `previous`, for further packages that change. Both keys together name up to 200 files.
    #[serde(default)]
    more_previous: Vec<Digest>,
    /// apt: rebuild the file of an installed package from the host's files, if a rollback needs it and it is found
    /// nowhere. Default: false.
    #[serde(default)]
    repack: bool,
    /// apt: keep needrestart from restarting daemons. Default: false.
    #[serde(default)]
    no_needrestart: bool,
    /// Archives: an absolute path of up to 1,024 bytes. The archive is unpacked there as `releases/VERSION`, the link
    /// `current` is switched to it, and no hooks run. A component cannot move to another folder.
    into: Option<String>,
    /// With `into`: keep a folder that contains all of the archive. Default: false, so that its content becomes the
    /// release, unless it has a name such as `bin` or `usr`.
    #[serde(default)]
    keep_top: bool,
    /// With `into`: folders or files of the release that last across versions, as links into the folder `shared`. Up to
    /// 32 relative paths, which must not overlap.
    #[serde(default)]
    shared: Vec<String>,
    /// With `into`: true insists on the owners that a tar archive names, and false gives all files to the agent's user.
    /// By default the owners are kept, unless all files are public and have one owner that is unknown on the host.
    keep_owners: Option<bool>,
    /// Archives: start the new version without the files that programs have written into the old release, and without
    /// shared data that is gone. Default: false, so that the update fails instead.
    #[serde(default)]
    leave_files: bool,
    /// Archives: accept symbolic links that lead anywhere, as a Python venv needs. Default: false.
    #[serde(default)]
    outside_links: bool,
    /// Containers: remove the images that this component has used and no container uses, except those of its last three
    /// versions. Default: false.
    #[serde(default)]
    prune: bool,
    /// Containers: use the image that each host has, instead of pulling it. Default: false.
    #[serde(default)]
    no_pull: bool,
    /// Keep each host's former `services` and `shared` paths, its `check` unless the request has one, and the options
    /// of its container. Default: true.
    inherit: Option<bool>,
    /// Fail before any change if a host has a newer version. Default: false.
    #[serde(default)]
    no_downgrade: bool,
    /// With `no_downgrade`: skip such a host instead. Default: false.
    #[serde(default)]
    skip_newer: bool,
    /// Containers: the image, by tag or digest, in up to 255 bytes.
    image: Option<String>,
    /// Containers: options of `docker run` other than `--rm` and `--name`, and then optionally `--` and a command. Up
    /// to 16 KiB. Viewers of the hosts can read them.
    #[serde(default)]
    arguments: Vec<String>,
    /// Drivers and DKMS packages: the kernel module, which is reloaded. Default for a driver: `name`.
    module: Option<String>,
    /// Number of hosts that must succeed before any other host changes. They are the first by name, but the host of a
    /// service's leader comes last. Default: 1.
    #[cfg_attr(feature = "schema", schemars(extend("default" = 1)))]
    canary: Option<u32>,
    /// Number of hosts that change at once, also in a rollback: a number, 0 for all, or a percentage such as `25%`.
    /// Default: a tenth, rounded up.
    parallel: Option<Parallel>,
    /// Up to 64 systemd units that are stopped for the installation, and must be active after it.
    #[serde(default)]
    services: Vec<String>,
    /// A command for `sh -c` that succeeds within 10 s on a healthy host. Up to 4,096 bytes. Viewers of the hosts can
    /// read it.
    check: Option<String>,
    /// Time within which a changed host must pass its health check, and for which a host waits until its services can
    /// spare it. In whole seconds, up to a day. Default: `1m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "1m")))]
    ready: Option<Duration>,
    /// Time for which the health check must then pass every second. In whole seconds, up to a day. Default: `10s`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "10s")))]
    soak: Option<Duration>,
    /// Interval of the health checks after the update. In whole seconds, from `1s` to a day. Default: `1m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "1m")))]
    every: Option<Duration>,
    /// Time limit for each of preparing (with the download), installing and restoring on a host. `ready` and `soak` are
    /// added to it. In whole seconds, from `1s` to a day. Default: `10m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<DurationText>", extend("default" = "10m")))]
    timeout: Option<Duration>,
    /// Leave out hosts that are not connected, which keep their versions. Default: false, so that such a host prevents
    /// the start.
    #[serde(default)]
    skip_absent: bool,
    /// Change the hosts of a service without taking turns, without asking whether it can spare them, and without
    /// checking its members. A quorum may be lost. Default: false.
    #[serde(default)]
    ignore_services: bool,
    /// A failure stops the rollout, and leaves every host as it is. No later rollback is possible either. Default:
    /// false.
    #[serde(default)]
    no_rollback: bool,
    /// Install even over an inconsistent component, and on hosts that have this release already. It does not imply
    /// `ignore_services`. Default: false.
    #[serde(default)]
    force: bool,
}

impl NewUpdate {
    /// Returns an update with one canary and the other defaults.
    #[must_use]
    pub fn new(release: Release, on: Select) -> Self {
        Self {
            release,
            on,
            canary: 1,
            parallel: None,
            skip_absent: false,
            ignore_services: false,
        }
    }

    /// Returns the request as release 0.1.4 read it if it named neither `inherit` nor `restart_stale`. The database may
    /// hold the hash of that JSON for an idempotency key.
    #[must_use]
    pub fn with_former_defaults(mut self) -> Self {
        self.release.inherit = None;
        if let Some(choice) = &mut self.release.patch {
            choice.restart_stale = false;
        }
        self
    }
}

impl From<RequestFields> for NewUpdate {
    fn from(fields: RequestFields) -> Self {
        let defaults = Release::new(&fields.name, &fields.version, fields.kind);
        let release = Release {
            artifact: fields.artifact,
            previous: fields.previous,
            more_previous: fields.more_previous,
            repack: fields.repack,
            no_needrestart: fields.no_needrestart,
            into: fields.into,
            keep_top: fields.keep_top,
            shared: fields.shared,
            keep_owners: fields.keep_owners,
            leave_files: fields.leave_files,
            outside_links: fields.outside_links,
            prune: fields.prune,
            no_pull: fields.no_pull,
            inherit: fields.inherit.or(Some(true)),
            no_downgrade: fields.no_downgrade,
            skip_newer: fields.skip_newer,
            image: fields.image,
            arguments: fields.arguments,
            module: fields.module,
            services: fields.services,
            check: fields.check,
            ready: fields.ready.unwrap_or(defaults.ready),
            soak: fields.soak.unwrap_or(defaults.soak),
            every: fields.every.unwrap_or(defaults.every),
            timeout: fields.timeout.unwrap_or(defaults.timeout),
            no_rollback: fields.no_rollback,
            force: fields.force,
            ..defaults
        };

        let defaults = Self::new(release, fields.on);
        Self {
            canary: fields.canary.unwrap_or(defaults.canary),
            parallel: fields.parallel,
            skip_absent: fields.skip_absent,
            ignore_services: fields.ignore_services,
            ..defaults
        }
    }
}

/// State of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum State {
    /// Its job has not ended.
    Running,
    /// All hosts that were not skipped have the new version.
    Successful,
    /// A patch has succeeded, but has left out upgrades that were chosen.
    Incomplete,
    /// The update failed, and either changed no host or forbids a rollback.
    Failed,
    /// Some hosts still have to restore their old version.
    RollingBack,
    /// All hosts have their old version.
    RolledBack,
    /// The rollback has ended, but some hosts have not got everything back.
    RollbackIncomplete,
    /// The version of some hosts is uncertain.
    Inconsistent,
}

impl State {
    /// Returns whether the server still works on the update.
    #[must_use]
    pub fn is_open(self) -> bool {
        matches!(self, Self::Running | Self::RollingBack)
    }

    /// Returns whether the hosts keep what the update has installed, even if that is not all that was chosen.
    #[must_use]
    pub fn is_applied(self) -> bool {
        matches!(self, Self::Successful | Self::Incomplete)
    }

    /// Returns whether all hosts have run their restore, even if that has left something behind.
    #[must_use]
    pub fn is_rolled_back(self) -> bool {
        matches!(self, Self::RolledBack | Self::RollbackIncomplete)
    }

    /// Returns its name in the API and in the database.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "RUNNING",
            Self::Successful => "SUCCESSFUL",
            Self::Incomplete => "INCOMPLETE",
            Self::Failed => "FAILED",
            Self::RollingBack => "ROLLING_BACK",
            Self::RolledBack => "ROLLED_BACK",
            Self::RollbackIncomplete => "ROLLBACK_INCOMPLETE",
            Self::Inconsistent => "INCONSISTENT",
        }
    }
}

/// State of a host in an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum HostState {
    /// The host was not told to install.
    Untouched,
    /// The host takes no part, because it was not connected, or keeps a newer version.
    Skipped,
    /// The host was told to install, so it may have changed.
    Touched,
    /// The host has the new version.
    Updated,
    /// The host has to restore its old version.
    Owed,
    /// The host has its old version again.
    Restored,
    /// The host's version is uncertain. The server sends it no further steps unless somebody asks.
    Inconsistent,
    /// The host was removed before the update ended.
    Removed,
}

impl HostState {
    /// Returns its name in the API and in the database.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Untouched => "untouched",
            Self::Skipped => "skipped",
            Self::Touched => "touched",
            Self::Updated => "updated",
            Self::Owed => "owed",
            Self::Restored => "restored",
            Self::Inconsistent => "inconsistent",
            Self::Removed => "removed",
        }
    }
}

/// An update: one row of the table `rollout`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = omit_none))]
pub struct Update {
    /// Number of the update and of its job.
    pub id: JobId,
    /// The release that it installs.
    #[serde(flatten)]
    #[cfg_attr(feature = "schema", schemars(with = "Base<Release>"))]
    pub release: Release,
    /// State.
    pub state: State,
    /// Cause of its failure or rollback.
    pub reason: Option<String>,
    /// The random name that identifies the update on the hosts.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub ticket: Ticket,
    /// Account that started it.
    pub author: String,
    /// The choice of hosts in its request. A sync and a configuration have none, and neither has an update of release
    /// 0.1.4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// The maximum number of hosts that are changed at once.
    pub parallel: u32,
    /// For a configuration: the number of canaries that try each of its changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<u32>,
    /// True if its hosts change, or are restored, without regard to the services that have members there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_services: bool,
    /// The open job that asks the hosts of services whether a requested rollback may begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_check: Option<JobId>,
    /// The reason why that job has refused the latest rollback. The update is then SUCCESSFUL again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_refusal: Option<String>,
    /// True if the update succeeded, and all its hosts already had its release. Such an update has nothing to roll
    /// back.
    #[serde(default)]
    pub unchanged: bool,
    /// If `update sync` started this update: the original update, whose release this one brings to further hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_of: Option<JobId>,
    /// If the release has `inherit`, with which hosts keep their former services, check and container options: the
    /// options that the hosts have kept from earlier updates, as far as the server knows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<Inherited>,
    /// For a patch: the package changes of all hosts that have prepared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub packages: Vec<Planned>,
    /// Time at which it was accepted.
    pub created_at: Time,
    /// Time at which the update succeeded. The value is kept after a rollback.
    pub succeeded_at: Option<Time>,
    /// Time at which it ended.
    pub ended_at: Option<Time>,
}

/// The options that earlier updates have given the hosts of an update. `update sync` gives them to new hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct Inherited {
    /// The systemd units that the earlier updates named.
    pub services: Vec<String>,
    /// The most recent health check.
    pub check: Option<String>,
    /// The paths that the earlier updates shared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shared: Vec<String>,
    /// The most recent options of the container.
    pub arguments: Vec<String>,
    /// False if the containers have further options that the server does not know. It has no value if there was no
    /// earlier update.
    pub is_complete: Option<bool>,
}

/// A host in an update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = omit_none))]
pub struct UpdateHost {
    /// Name of the host.
    pub host: String,
    /// State.
    pub state: HostState,
    /// Its version before the update, once it has prepared.
    pub previous: Option<String>,
    /// The host's present problem, if it has one.
    pub reason: Option<String>,
    /// True if it installs before the others.
    pub canary: bool,
    /// True if it had exactly this release already, so that it is only checked.
    #[serde(default)]
    pub unchanged: bool,
    /// True if one of its tasks in the update's job failed.
    pub failed: bool,
    /// True if the host owes a restore that cannot be expected soon, because the host is not connected or keeps asking
    /// for the restore to be repeated later.
    pub deferred: bool,
    /// Number of restores that reported a failure.
    pub failed_restores: u32,
    /// Its latest restore jobs, the oldest first.
    pub jobs: Vec<JobId>,
    /// For a patch: the positions of the host's changes in [`Update::packages`], once the host has prepared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub packages: Option<Vec<usize>>,
    /// The services that had a member on the host when the update was accepted, if the update respects them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// For a patch: the job that reboots the host, once it has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reboot_job: Option<JobId>,
    /// For a patch: true once the host has rebooted, and is healthy again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rebooted: bool,
    /// For a patch: true if the host's agent is too old to be trusted with stale units, or to name what it leaves out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub old_agent: bool,
    /// The host's warnings and findings, in addition to the results of its steps.
    #[serde(flatten)]
    pub notes: Notes,
}

impl UpdateHost {
    /// Returns whether the host has installed a patch without a part of the chosen work, or may have.
    #[must_use]
    pub fn has_left_work(&self, release: &Release) -> bool {
        let Some(choice) = release.patch.as_ref().filter(|_| self.state == HostState::Updated) else {
            return false;
        };

        // An old agent only warns of an upgrade that is kept back, and says nothing of one that is untested.
        let is_in_doubt = (!self.notes.warnings.is_empty() && !choice.is_only_reboot())
            || choice.like.is_some()
            || (choice.restart_stale && !self.notes.staleness.stale.is_empty());
        !self.notes.left_out.is_empty() || (self.old_agent && is_in_doubt)
    }

    /// Returns whether the host's restore has left something behind, which another attempt may be able to restore.
    #[must_use]
    pub fn has_leftovers(&self) -> bool {
        self.state == HostState::Restored && !(self.notes.kept.is_empty() && self.notes.unrestored.is_empty())
    }
}

/// An update together with the rows of all its hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SavedUpdate {
    /// The update.
    #[serde(flatten)]
    pub update: Update,
    /// Its hosts, ordered by name.
    pub hosts: Vec<UpdateHost>,
}

impl SavedUpdate {
    /// Returns an update with these hosts.
    #[must_use]
    pub fn new(update: Update, hosts: Vec<UpdateHost>) -> Self {
        Self { update, hosts }
    }

    /// Returns the row of a host, or `None` if the host was skipped or is not part of the update.
    #[must_use]
    pub fn host(&self, name: &str) -> Option<&UpdateHost> {
        let index = self.hosts.binary_search_by(|row| row.host.as_str().cmp(name)).ok()?;
        Some(&self.hosts[index]).filter(|row| row.state != HostState::Skipped)
    }

    /// Returns whether the update has ended, or only waits for hosts whose restore is deferred.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.update.state != State::Running
            && self
                .hosts
                .iter()
                .all(|host| host.state != HostState::Owed || host.deferred)
    }
}

/// The plan of an update, if it were started now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = extend_base))]
pub struct Preview {
    /// The release that it installs.
    #[serde(flatten)]
    #[cfg_attr(feature = "schema", schemars(with = "Base<Release>"))]
    pub release: Release,
    /// The maximum number of hosts that are changed at once.
    pub parallel: u32,
    /// The update's hosts. A host's `previous` version is known only if an update installed that version.
    pub hosts: Vec<UpdateHost>,
    /// Descriptions of the exclusive jobs for which the update would wait. Exclusive jobs that share a host run one
    /// after the other.
    pub waits_for: Vec<String>,
}

impl Serialize for Parallel {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Hosts(hosts) => serializer.serialize_u32(*hosts),
            Self::Percent(percent) => serializer.collect_str(&format_args!("{percent}%")),
        }
    }
}
