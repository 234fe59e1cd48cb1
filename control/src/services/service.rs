//! A service, and the versions of its settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::report::{Report, State};
use super::stack::{Settings, Stack};
use crate::model::digest::Digest;
use crate::model::job::JobId;
use crate::model::time::Time;

/// The state that users last asked of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Wanted {
    /// Its members shall run.
    Running,
    /// They shall not.
    Stopped,
}

/// A stack at work in one cluster: one row of the table `service`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Service {
    /// The cluster of all its hosts.
    pub cluster: String,
    /// Its name within the cluster.
    pub name: String,
    /// The state that users last asked of it.
    pub wanted: Wanted,
    /// Its members, ordered by `id`.
    pub members: Vec<Member>,
    /// The service that it uses for each stack that its own needs.
    pub uses: BTreeMap<String, String>,
    /// The files and software that its members shall run.
    pub deployment: Deployment,
    /// The highest number of a settings version, also of one that was rolled back.
    pub last_version: u32,
    /// Number of the operation that last changed what other services see of it.
    pub revision: JobId,
    /// Number of its first operation. Earlier ones belong to a removed service of the same name.
    pub first_operation: JobId,
    /// Number of its latest operation.
    pub operation: JobId,
    /// True once all its members have been healthy.
    pub established: bool,
    /// The highest `id` that a member has had, if that member is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_member: Option<u32>,
    /// Former members that may still run, because their hosts were absent when they left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) departed: Vec<Member>,
}

/// One role of a service on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// The host.
    pub host: String,
    /// The role.
    pub role: String,
    /// A permanent number within the service, from 1.
    pub id: u32,
    /// The address that its host had when the templates were last rendered.
    pub address: String,
    /// True once its storage is initialised.
    pub initialised: bool,
    /// The number that templates add to its ports. Members of 0.1.2 have none until their next operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) offset: Option<u32>,
    /// The role in which it joined, if a promotion has given it another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) folder: Option<String>,
    /// True from the beginning of its `grow` until the service has accepted it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joining: bool,
    /// True until the member that it replaces has left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replacing: bool,
    /// True from a promotion until the member has learnt of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) behind: bool,
}

impl Member {
    /// Returns the name of its folder on the host, which a promotion does not change.
    #[must_use]
    pub fn folder(&self) -> &str {
        self.folder.as_ref().unwrap_or(&self.role)
    }

    /// Returns its [`member_key`].
    #[must_use]
    pub fn key(&self) -> String {
        member_key(&self.host, self.folder())
    }

    /// One that has no offset saved counts the earlier members with its address.
    pub(crate) fn offset_among(&self, members: &[Self]) -> u32 {
        let earlier = members.iter().filter(|other| other.id < self.id && other.address == self.address);
        self.offset.unwrap_or_else(|| earlier.map(|_| 1).sum())
    }

    pub(crate) fn set_role(&mut self, role: &str) {
        self.folder = Some(self.folder().to_owned()).filter(|folder| folder != role);
        role.clone_into(&mut self.role);
    }
}

/// All that users choose about the software of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recipe {
    /// The stack.
    pub stack: Stack,
    /// The archive with the software.
    pub package: Option<Digest>,
    /// The file with secrets on each host.
    pub env_file: Option<String>,
    /// The settings that users have set. The others follow the stack's defaults.
    pub chosen: Settings,
}

/// A settings version: one row of the table `service_version`. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Version {
    /// Number within the service, from 1.
    pub number: u32,
    /// Its content.
    pub recipe: Recipe,
    /// Account that made it.
    pub author: String,
    /// Time at which it was made.
    pub created_at: Time,
}

/// A settings version, rendered for the members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Deployment {
    /// The settings version.
    pub version: Version,
    /// The artifact with the files of all members.
    pub config: Digest,
    /// By [`member_key`]: a hash of all that the member runs with.
    pub fingerprints: BTreeMap<String, String>,
    /// By name: the [revision](Service::revision) that each service in use had.
    pub revisions: BTreeMap<String, JobId>,
}

/// The old and the new value by name. `stack.version`, `stack.package` and `stack.env_file` are no settings, nor is
/// `member.HOST`, which has the roles of a host.
pub type Changes = BTreeMap<String, [Value; 2]>;

/// Returns the name of a member within its service, such as `h1/server`.
#[must_use]
pub fn member_key(host: &str, role: &str) -> String {
    format!("{host}/{role}")
}

impl Recipe {
    /// Returns all settings.
    #[must_use]
    pub fn settings(&self) -> Settings {
        self.stack.manifest.settings.clone().into_iter().chain(self.chosen.clone()).collect()
    }

    /// Returns what differs in a later recipe.
    #[must_use]
    pub fn changes(&self, later: &Self) -> Changes {
        let [old, new] = [self, later].map(|recipe| {
            let Self { stack, package, env_file, .. } = recipe;
            let more = [("version", json!(stack.manifest.version)), ("package", json!(package))];
            let more = more.into_iter().chain([("env_file", json!(env_file))]);
            more.map(|(name, value)| (format!("stack.{name}"), value)).chain(recipe.settings()).collect::<Settings>()
        });
        let values = |name: &String| [&old, &new].map(|all| all.get(name).cloned().unwrap_or_default());
        old.keys().chain(new.keys()).map(|name| (name.clone(), values(name))).filter(|(_, [a, b])| a != b).collect()
    }
}

impl Service {
    /// Returns the current settings version.
    #[must_use]
    pub fn version(&self) -> &Version {
        &self.deployment.version
    }

    /// Returns the name of its stack.
    #[must_use]
    pub fn stack(&self) -> &str {
        &self.version().recipe.stack.manifest.name
    }

    /// Returns the number that templates add to the ports of a member.
    #[must_use]
    pub fn offset(&self, member: &Member) -> u32 {
        member.offset_among(&self.members)
    }

    /// Returns whether a member runs something else than the service's deployment.
    #[must_use]
    pub fn differs(&self, member: &Member, report: &Report) -> bool {
        let expected = self.deployment.fingerprints.get(&member.key());
        report.state != State::Stopped && !report.fingerprint.is_empty() && expected != Some(&report.fingerprint)
    }

    /// Returns whether a service that this one uses has changed since this one's files were rendered.
    #[must_use]
    pub fn is_behind(&self, used: &Self) -> bool {
        used.cluster == self.cluster && self.deployment.revisions.get(&used.name).is_some_and(|&it| it != used.revision)
    }
}
