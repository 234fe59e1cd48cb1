//! The data that the server saves about a service: its members, the versions of its settings, and its rendered
//! deployment.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::report::{Report, State};
use super::stack::{Settings, Stack};
use crate::model::digest::Digest;
use crate::model::job::JobId;
use crate::model::text;
use crate::model::time::Time;
#[cfg(feature = "schema")]
use crate::schema::plain_enum;

/// The state that users last requested for a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum Wanted {
    /// The members should be running.
    Running,
    /// The members should be stopped.
    Stopped,
}

/// An installation of a stack in one cluster: one row of the table `service`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// The cluster that all the service's hosts are in.
    pub cluster: String,
    /// The name of the service within the cluster.
    pub name: String,
    /// The state that users last requested.
    pub wanted: Wanted,
    /// The members, ordered by `id`.
    pub members: Vec<Member>,
    /// The names of the services that this service uses, by the name of their stack.
    pub uses: BTreeMap<String, String>,
    /// The files and software that the members should run.
    pub deployment: Deployment,
    /// The highest number that a settings version has had, including versions that were rolled back.
    pub last_version: u32,
    /// The number of the last operation that changed what dependent services see of this service.
    pub revision: JobId,
    /// The number of the service's first operation. Earlier operations belong to a removed service of the same name.
    pub first_operation: JobId,
    /// The number of the service's latest operation.
    pub operation: JobId,
    /// True once all members have been healthy, which means that the service was added completely.
    pub established: bool,
    /// The highest `id` that a member had up to the last change of members. It keeps the id of a member that has left
    /// from being reused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_member: Option<u32>,
    /// Former members that may still run, because their hosts were absent when they left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) departed: Vec<Member>,
}

/// One role of a service on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The name of the member's host.
    pub host: String,
    /// The name of the member's present role.
    pub role: String,
    /// A permanent number within the service, from 1.
    pub id: u32,
    /// The address that the host had when the templates were last rendered.
    pub address: String,
    /// True once the member's storage (its data folder) is initialised.
    pub initialised: bool,
    /// The number that templates add to the member's ports. A member that release 0.1.2 saved has none until the
    /// service's next operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) offset: Option<u32>,
    /// The role in which the member joined, if a promotion has since given it another role. Its folder keeps this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) folder: Option<String>,
    /// True from the beginning of the `grow` that adds the member until the service has accepted it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joining: bool,
    /// True if this member replaces another member that has not left yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replacing: bool,
    /// True from a promotion until the member has learnt of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) behind: bool,
    /// True from `stop --on` until `start --on`. Other operations leave the member out, and need not reach its host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kept_down: bool,
    /// True if the other members have given up their former secrets while this one was kept down, until it has done so
    /// too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_missed_rotation: bool,
}

impl Member {
    /// Returns the name of the member's folder on its host, which a promotion does not change.
    #[must_use]
    pub fn folder(&self) -> &str {
        self.folder.as_ref().unwrap_or(&self.role)
    }

    /// Returns the member's [`member_key`], which a promotion does not change.
    #[must_use]
    pub fn key(&self) -> String {
        member_key(&self.host, self.folder())
    }

    /// Returns the member's offset. If none is saved, the offset is the number of `members` with the same address and a
    /// lower id.
    pub(crate) fn offset_among(&self, members: &[Self]) -> u32 {
        let earlier = members
            .iter()
            .filter(|other| other.id < self.id && other.address == self.address);
        self.offset.unwrap_or_else(|| earlier.map(|_| 1).sum())
    }

    /// Gives the member another role, and keeps the name of its folder.
    pub(crate) fn set_role(&mut self, role: &str) {
        self.folder = Some(self.folder().to_owned()).filter(|folder| folder != role);
        role.clone_into(&mut self.role);
    }
}

/// Everything that users choose about the software of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe {
    /// The stack, in the version that the service runs.
    pub stack: Stack,
    /// The archive with the software.
    pub package: Option<Digest>,
    /// The path of the file with secrets on each host.
    pub env_file: Option<String>,
    /// Further environment variables of the scripts, each with the name of a secret at the server.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
    /// The settings that users have set. All other settings follow the stack's defaults.
    pub(crate) chosen: Settings,
}

/// A settings version: one row of the table `service_version`. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Number within the service, from 1.
    pub number: u32,
    /// The stack, package and settings of this version.
    pub recipe: Recipe,
    /// The account that created this version.
    pub author: String,
    /// The time at which this version was created.
    pub created_at: Time,
}

/// A settings version, rendered for the members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The settings version.
    pub version: Version,
    /// The artifact with the rendered files of all members.
    pub config: Digest,
    /// A hash of the files and software that each member should run, by [`member_key`].
    pub fingerprints: BTreeMap<String, String>,
    /// The [revision](Service::revision) that each used service had when the files were rendered, by the service's
    /// name.
    pub(crate) revisions: BTreeMap<String, JobId>,
}

/// The old and the new value of each setting that has changed, by name.
///
/// Some keys are not settings: `stack.version`, `stack.package` and `stack.env_file` describe the recipe,
/// `secret.VARIABLE` has the name of a secret, and `member.HOST` has the roles of a host.
pub type Changes = BTreeMap<String, [Value; 2]>;

/// Returns the name of a member within its service, such as `h1/server`.
#[must_use]
pub fn member_key(host: &str, role: &str) -> String {
    format!("{host}/{role}")
}

/// Returns the name of the secret in which the server keeps the password that it generates for a service.
#[must_use]
fn password_name(cluster: &str, service: &str) -> String {
    let name = format!("{cluster}.{service}.password");
    if name.len() <= text::NAME_MAX && !cluster.contains('.') {
        return name;
    }

    // A hash (FNV-1a) tells apart the services whose names would be cut off, or would run together.
    let key = member_key(cluster, service);
    let hash = key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{service:.32}-{hash:016x}.password")
}

impl Recipe {
    /// Lets the recipe refer to the generated password, if its stack needs a password and the user has given none.
    pub(super) fn with_password(mut self, cluster: &str, service: &str) -> Self {
        if let Some(variable) = self.stack.manifest.password.clone().filter(|_| self.env_file.is_none()) {
            self.secrets
                .entry(variable)
                .or_insert_with(|| password_name(cluster, service));
        }
        self
    }

    /// Removes the reference to the generated password, if there is one.
    pub(super) fn drop_generated_password(&mut self, cluster: &str, service: &str) {
        if let Some((variable, _)) = self.generated_password(cluster, service) {
            self.secrets.remove(&variable.clone());
        }
    }

    /// Returns the variable and the name of the secret with the generated password, if the recipe refers to it.
    #[must_use]
    pub fn generated_password(&self, cluster: &str, service: &str) -> Option<(&String, &String)> {
        let reference = self.secrets.get_key_value(self.stack.manifest.password.as_ref()?);
        reference.filter(|(_, name)| **name == password_name(cluster, service))
    }

    /// Returns all settings: the stack's defaults, overridden by the values that users have chosen.
    #[must_use]
    pub fn settings(&self) -> Settings {
        self.stack
            .manifest
            .settings
            .clone()
            .into_iter()
            .chain(self.chosen.clone())
            .collect()
    }

    /// Returns the differences between this recipe and a later one. A value that one of them lacks is `null`.
    #[must_use]
    pub(crate) fn changes(&self, later: &Self) -> Changes {
        let [old, new] = [self, later].map(|recipe| {
            let Self { stack, package, env_file, secrets, .. } = recipe;
            let stack_keys = [
                ("version", json!(stack.manifest.version)),
                ("package", json!(package)),
                ("env_file", json!(env_file)),
            ];
            stack_keys
                .into_iter()
                .map(|(name, value)| (format!("stack.{name}"), value))
                .chain(
                    secrets
                        .iter()
                        .map(|(variable, name)| (format!("secret.{variable}"), json!(name))),
                )
                .chain(recipe.settings())
                .collect::<Settings>()
        });

        let values = |name: &String| [&old, &new].map(|settings| settings.get(name).cloned().unwrap_or_default());
        old.keys()
            .chain(new.keys())
            .map(|name| (name.clone(), values(name)))
            .filter(|(_, [a, b])| a != b)
            .collect()
    }
}

impl Service {
    /// Returns the current settings version.
    #[must_use]
    pub fn version(&self) -> &Version {
        &self.deployment.version
    }

    /// Returns the name of the service's stack.
    #[must_use]
    pub(crate) fn stack(&self) -> &str {
        &self.version().recipe.stack.manifest.name
    }

    /// Returns the number that templates add to the ports of a member.
    #[must_use]
    pub fn offset(&self, member: &Member) -> u32 {
        member.offset_among(&self.members)
    }

    /// Returns whether, according to `report`, a member runs other files or software than the service's deployment has
    /// for it. A stopped member never differs.
    #[must_use]
    pub fn differs(&self, member: &Member, report: &Report) -> bool {
        let expected = self.deployment.fingerprints.get(&member.key());
        report.state != State::Stopped && !report.fingerprint.is_empty() && expected != Some(&report.fingerprint)
    }

    /// Returns whether `used` is a service that this service uses, and has changed since this service's files were
    /// rendered.
    #[must_use]
    pub fn is_behind(&self, used: &Self) -> bool {
        used.cluster == self.cluster
            && self
                .deployment
                .revisions
                .get(&used.name)
                .is_some_and(|&revision| revision != used.revision)
    }
}
