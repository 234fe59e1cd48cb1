//! Updates: one release for many hosts, of which either all keep it or none.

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

/// An update that a user asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Fields")]
#[non_exhaustive]
pub struct NewUpdate {
    /// The release.
    #[serde(flatten)]
    pub release: Release,
    /// The hosts.
    pub on: Select,
    /// Number of hosts that must succeed before any other is changed.
    pub canary: u32,
    /// Most hosts that are changed at once. Without a value it is a tenth of the hosts, rounded up.
    pub parallel: Option<Parallel>,
    /// True if hosts without a session are left out. Otherwise they prevent the update.
    pub skip_absent: bool,
}

/// The keys of an update. With a flattened release serde could not refuse unknown ones.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    name: String,
    version: String,
    kind: Kind,
    on: Select,
    artifact: Option<Digest>,
    previous: Option<Digest>,
    #[serde(default)]
    more_previous: Vec<Digest>,
    into: Option<String>,
    #[serde(default)]
    keep_top: bool,
    #[serde(default)]
    outside_links: bool,
    #[serde(default)]
    prune: bool,
    #[serde(default)]
    inherit: bool,
    #[serde(default)]
    no_downgrade: bool,
    image: Option<String>,
    #[serde(default)]
    arguments: Vec<String>,
    module: Option<String>,
    canary: Option<u32>,
    parallel: Option<Parallel>,
    #[serde(default)]
    services: Vec<String>,
    check: Option<String>,
    #[serde(default, with = "duration::option")]
    ready: Option<Duration>,
    #[serde(default, with = "duration::option")]
    soak: Option<Duration>,
    #[serde(default, with = "duration::option")]
    every: Option<Duration>,
    #[serde(default, with = "duration::option")]
    timeout: Option<Duration>,
    #[serde(default)]
    skip_absent: bool,
    #[serde(default)]
    no_rollback: bool,
    #[serde(default)]
    force: bool,
}

impl NewUpdate {
    /// Returns an update with one canary and the other defaults.
    #[must_use]
    pub fn new(release: Release, on: Select) -> Self {
        Self { release, on, canary: 1, parallel: None, skip_absent: false }
    }
}

impl From<Fields> for NewUpdate {
    fn from(fields: Fields) -> Self {
        let Fields { artifact, previous, image, arguments, module, services, check, no_rollback, force, .. } = fields;
        let usual = Release::new(&fields.name, &fields.version, fields.kind);
        let release = Release {
            artifact,
            previous,
            more_previous: fields.more_previous,
            into: fields.into,
            keep_top: fields.keep_top,
            outside_links: fields.outside_links,
            prune: fields.prune,
            inherit: fields.inherit,
            no_downgrade: fields.no_downgrade,
            image,
            arguments,
            module,
            services,
            check,
            ready: fields.ready.unwrap_or(usual.ready),
            soak: fields.soak.unwrap_or(usual.soak),
            every: fields.every.unwrap_or(usual.every),
            timeout: fields.timeout.unwrap_or(usual.timeout),
            no_rollback,
            force,
            ..usual
        };
        let usual = Self::new(release, fields.on);
        let canary = fields.canary.unwrap_or(usual.canary);
        Self { canary, parallel: fields.parallel, skip_absent: fields.skip_absent, ..usual }
    }
}

/// State of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[non_exhaustive]
pub enum State {
    /// Its job has not ended.
    Running,
    /// All hosts that were not skipped have the new version.
    Successful,
    /// It changed no host, or it forbids a rollback.
    Failed,
    /// Some hosts owe a restore.
    RollingBack,
    /// All hosts have their old version.
    RolledBack,
    /// The version of some hosts is uncertain.
    Inconsistent,
}

impl State {
    /// Returns whether the server still works on the update.
    #[must_use]
    pub fn is_open(self) -> bool {
        matches!(self, Self::Running | Self::RollingBack)
    }

    /// Returns its name in the API and in the database.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "RUNNING",
            Self::Successful => "SUCCESSFUL",
            Self::Failed => "FAILED",
            Self::RollingBack => "ROLLING_BACK",
            Self::RolledBack => "ROLLED_BACK",
            Self::Inconsistent => "INCONSISTENT",
        }
    }
}

/// State of a host in an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum HostState {
    /// It was not told to install.
    Untouched,
    /// It was absent, and takes no part.
    Skipped,
    /// It was told to install.
    Touched,
    /// It has the new version.
    Updated,
    /// It has to restore its old version.
    Owed,
    /// It has its old version again.
    Restored,
    /// Its version is uncertain. The server sends it nothing more by itself.
    Inconsistent,
    /// It was removed before the update ended.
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
#[non_exhaustive]
pub struct Update {
    /// Number of the update and of its job.
    pub id: JobId,
    /// The release that it installs.
    #[serde(flatten)]
    pub release: Release,
    /// State.
    pub state: State,
    /// Cause of its failure or rollback.
    pub reason: Option<String>,
    /// Its name on the hosts.
    pub ticket: Ticket,
    /// Account that started it.
    pub author: String,
    /// Most hosts that are changed at once.
    pub parallel: u32,
    /// True if it succeeded, and all its hosts had its release already. Then it is no step for a rollback.
    #[serde(default)]
    pub unchanged: bool,
    /// The update whose release it brings to further hosts, if `update sync` started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_of: Option<JobId>,
    /// With `inherit`: what the server knows of the options that its hosts have kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<Inherited>,
    /// Patches: the changes of all hosts that have prepared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub packages: Vec<Planned>,
    /// Time at which it was accepted.
    pub created_at: Time,
    /// Time at which it succeeded. It stays after a rollback.
    pub succeeded_at: Option<Time>,
    /// Time at which it ended.
    pub ended_at: Option<Time>,
}

/// The options that earlier updates have given the hosts of an update. `update sync` gives them to new hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Inherited {
    /// Their services.
    pub services: Vec<String>,
    /// The latest check.
    pub check: Option<String>,
    /// The latest options of the container.
    pub arguments: Vec<String>,
    /// False if containers have further options. Without an earlier update it has no value.
    pub is_complete: Option<bool>,
}

/// A host in an update: one row of the table `rollout_host`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UpdateHost {
    /// Name of the host.
    pub host: String,
    /// State.
    pub state: HostState,
    /// Its version before the update, once it has prepared.
    pub previous: Option<String>,
    /// Its present problem.
    pub reason: Option<String>,
    /// True if it installs before the others.
    pub canary: bool,
    /// True if it had exactly this release already, so that it is only checked.
    #[serde(default)]
    pub unchanged: bool,
    /// True if one of its tasks in the update's job failed.
    pub failed: bool,
    /// True if it owes a restore that cannot be expected soon: it is absent, or keeps asking for a later time.
    pub deferred: bool,
    /// Number of restores that reported a failure.
    pub failed_restores: u32,
    /// Its latest restore jobs, the oldest first.
    pub jobs: Vec<JobId>,
    /// Patches: the positions of its changes in [`Update::packages`], once it has prepared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packages: Option<Vec<usize>>,
    /// Its warnings and findings, beside the results of its steps.
    #[serde(flatten)]
    pub notes: Notes,
}

/// An update with all its rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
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

    /// Returns the row of a host that takes part.
    #[must_use]
    pub fn host(&self, name: &str) -> Option<&UpdateHost> {
        let index = self.hosts.binary_search_by(|row| row.host.as_str().cmp(name)).ok()?;
        Some(&self.hosts[index]).filter(|row| row.state != HostState::Skipped)
    }

    /// Returns whether it has ended, or only waits for deferred hosts.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.update.state != State::Running
            && self.hosts.iter().all(|host| host.state != HostState::Owed || host.deferred)
    }
}

/// The plan of an update, if it were started now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Preview {
    /// The release that it installs.
    #[serde(flatten)]
    pub release: Release,
    /// Most hosts that are changed at once.
    pub parallel: u32,
    /// Its hosts. Their `previous` is known only if an update installed it.
    pub hosts: Vec<UpdateHost>,
    /// Exclusive jobs for which it would wait, for people.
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
