//! The saved form of an operation, which is one command that acts on a service, such as `add`, `set` or `restart`. The
//! fleet runs each operation as one exclusive job.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::service::{Changes, Deployment, Member};
use crate::model::job::JobId;
use crate::model::step::Ticket;
use crate::model::step::service::{Manner, Pass, ServiceStep, Verb};
use crate::model::time::Time;
use crate::model::update::State;
#[cfg(feature = "schema")]
use crate::schema::plain_enum;

/// The kind of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Installs, initialises and starts a new service.
    Add,
    /// Starts the members that are not running.
    Start,
    /// Stops all members, or keeps some of them down.
    Stop,
    /// Restarts all members, one at a time.
    Restart,
    /// Restarts the members whose files change with a new settings version, one at a time.
    Set,
    /// Like `Set`, with the content of an earlier version.
    Revert,
    /// Adds members.
    Grow,
    /// Stops all members, and deletes everything except their storage.
    Remove,
    /// Takes members out of the service.
    Shrink,
    /// Adds members on one host, and takes out the members of another host.
    Replace,
    /// Exchanges the roles of a primary and its successor.
    Promote,
}

impl Kind {
    /// Returns the name of the kind in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Restart => "restart",
            Self::Set => "set",
            Self::Revert => "revert",
            Self::Grow => "grow",
            Self::Remove => "remove",
            Self::Shrink => "shrink",
            Self::Replace => "replace",
            Self::Promote => "promote",
        }
    }

    /// Returns whether such an operation restarts members one at a time, and is rolled back after a failure.
    pub(crate) fn is_rolling(self) -> bool {
        matches!(self, Self::Restart | Self::Set | Self::Revert)
    }

    /// Returns whether such an operation adds members or takes members out.
    pub(crate) fn changes_member_set(self) -> bool {
        matches!(self, Self::Grow | Self::Shrink | Self::Replace)
    }
}

/// An operation: one row of the table `service_operation`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// Number of the operation and of its job.
    pub id: JobId,
    /// Cluster of the service.
    pub cluster: String,
    /// Name of the service.
    pub service: String,
    /// The kind of the operation.
    pub kind: Kind,
    /// The state of the operation. Operations have the same states as updates.
    pub state: State,
    /// The reason why the operation failed, if it did.
    pub reason: Option<String>,
    /// The account that started the operation.
    pub author: String,
    /// The identifier by which the hosts know the operation.
    pub ticket: Ticket,
    /// The time limits and flags of the operation.
    pub manner: Manner,
    /// The deployment that the members should have after the operation.
    pub target: Deployment,
    /// The differences that the operation makes to the service's settings version and members.
    pub changes: Changes,
    /// The hosts that the operation leaves out, because they were absent or removed.
    pub skipped: Vec<String>,
    /// The hosts to which a `start`, `stop` or `restart` is limited. It is empty if the request has named none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on: Vec<String>,
    /// The hosts whose members the operation leaves out, because they are [kept down](Member::kept_down).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_down: Vec<String>,
    /// The members that the operation may have changed, and has not restored.
    pub debts: Vec<Debt>,
    /// True if the rollback cannot be expected to end soon, because a host is absent or a member cannot be spared.
    pub deferred: bool,
    /// The latest rollback jobs, the oldest first.
    pub rollbacks: Vec<JobId>,
    /// The time at which the operation was accepted.
    pub created_at: Time,
    /// The time at which the operation ended.
    pub ended_at: Option<Time>,
    /// Remarks for the user, such as the writes that a promotion may have lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The folder name of each member whose folder is named after another role than its present one, by role and then
    /// by host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) folders: BTreeMap<String, BTreeMap<String, String>>,
    /// The change of members that has not taken effect yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) switch: Option<Switch>,
}

/// The point in an operation at which the service gets its new members or roles. Nothing is rolled back after this
/// point, whatever happens later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Switch {
    /// The number of the job's stage, from 1, whose success triggers the switch. With 0, the switch happens as soon as
    /// the operation is accepted.
    pub(crate) stage: u32,
    /// The ids of the members that leave.
    pub(crate) leaving: Vec<u32>,
    /// The members that get another role.
    pub(crate) moved: Vec<Member>,
}

/// A member that must be restored if its operation fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct Debt {
    /// The member's host.
    pub host: String,
    /// The member's role.
    pub role: String,
    /// Number of restores that reported a failure.
    pub failures: u32,
    /// The outcome of the last attempt.
    pub reason: Option<String>,
}

impl Operation {
    /// Builds the step that does `verb` on the members of `role` within this operation. It applies to all of them
    /// (`pass`), concerns no other member (`subject`), and lists no hosts whose data cannot be compared (`unasked`).
    pub(crate) fn step(&self, verb: Verb, role: &str) -> ServiceStep {
        let recipe = &self.target.version.recipe;
        ServiceStep {
            verb,
            service: self.service.clone(),
            role: role.to_owned(),
            ticket: self.ticket.clone(),
            restart: self.kind == Kind::Restart,
            manner: self.manner,
            config: self.target.config.clone(),
            stack: recipe.stack.artifact.clone(),
            package: recipe.package.clone(),
            unasked: Vec::new(),
            operation: self.kind.name().to_owned(),
            pass: Pass::All,
            folders: self.folders.get(role).cloned().unwrap_or_default(),
            subject: None,
            newcomers: Vec::new(),
            env_file: None,
            needs_handover: false,
            leaving: Vec::new(),
            layout: None,
        }
    }

    /// Returns the note that tells users of the generated password, if the service gets it in this operation.
    pub(crate) fn new_password_note(&self) -> Option<String> {
        let name = &self.service;
        let (variable, _) = self.target.version.recipe.generated_password(&self.cluster, name)?;
        let is_new = self.kind == Kind::Add || self.changes.contains_key(&format!("secret.{variable}"));
        is_new.then(|| format!("clients need its generated password: `hearsay service password {name}` prints it"))
    }

    /// Returns whether the operation has ended, or is only waiting for members that cannot be restored now.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        !self.state.is_open() || self.deferred
    }
}
