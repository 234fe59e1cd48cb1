//! The steps that the server sends to hosts during an operation on a service, such as `add`, `set` or `promote`.
//!
//! All hosts of a stage get the same step.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use serde::{Deserialize, Serialize};

use super::Ticket;
use crate::model::digest::Digest;
use crate::model::field::FieldError;
use crate::model::{duration, text};
#[cfg(feature = "schema")]
use crate::schema::{DurationText, omit_none, plain_enum};
use crate::services::repair::Layout;

/// The upper limit for each of `ready`, `soak` and `timeout`.
const DURATION_MAX: Duration = Duration::from_secs(86_400);

/// The kind of work that a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verb {
    /// Stores the files and runs `install.sh`, for all roles of the host. It stops no member.
    Prepare,
    /// Reports whether the member's storage has data. It changes nothing.
    Inspect,
    /// Runs `allow.sh`, with which the stack may refuse the operation before anything changes.
    Allow,
    /// Runs `rescue.sh` and sends its files to the server, if another member needs them in place of its lost storage.
    Rescue,
    /// Stops the member and sets its data aside. With a layout, it does only what the repair needs.
    Reset,
    /// Starts a member that should run and does not, as systemd would. A member that cannot start is left alone.
    Revive,
    /// Runs `init.sh`, if the storage is new.
    Init,
    /// Starts the member, unless it is already running.
    Start,
    /// Like `Start`, but also restarts a member that runs with other files.
    Replace,
    /// Waits until the member is healthy and has stayed so. One check is not enough, because it may have reached
    /// another program on the member's port.
    Await,
    /// Like `Change`, but only for an unhealthy member.
    Repair,
    /// Restarts the member with the prepared files, and waits until it has stayed healthy.
    Change,
    /// Checks that a changed member is still healthy.
    Verify,
    /// Like `Undo`, but only for an unhealthy member, and without waiting.
    UndoFailed,
    /// Reverts `Repair` and `Change`. It is safe to repeat.
    Undo,
    /// Stops the member.
    Stop,
    /// Stops the member, and deletes everything except its storage.
    Remove,
    /// Reports how far the data of a primary goes, for a later `Compare`. It stops no member.
    Survey,
    /// Fails if a replica has data that the surveyed primary lacks. With `accept_loss`, it sets the replica's data
    /// aside instead.
    Compare,
    /// Makes the member accept the prepared secrets in addition to its own.
    Rotate,
    /// Makes the member accept only its own secrets again.
    Settle,
    /// Sets earlier data of a new member aside, and runs `join.sh` and `init.sh`.
    Join,
    /// Runs `admit.sh` until it succeeds.
    Admit,
    /// Waits until the service can spare the member.
    Spare,
    /// Runs `leave.sh` to take the step's `subject` out of the service.
    Leave,
    /// Like `Remove`, but also sets the member's data aside.
    Dismiss,
    /// Gives the member the prepared files without a restart, if the files differ only because other members have
    /// changed.
    Reload,
    /// Keeps a primary from restarting while another member takes over.
    Hold,
    /// Makes the member take over the step's role from the step's `subject`.
    Promote,
    /// Makes the member follow a newly promoted member. If that fails, stops the member and sets its data aside.
    Follow,
}

/// The members of its stage to which a step applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Pass {
    /// Every member of the stage.
    #[default]
    All,
    /// The members whose health checks have timed out. They may still be serving.
    Slow,
    /// The members that do not lead, which means that their `leader.sh` fails.
    Followers,
    /// In a start: the members that have data, and the empty ones without which those have no quorum.
    First,
    /// In a start: the other empty members.
    Last,
}

/// The treatment of the data that a removed service has left in a new member's storage. Without a choice, such data
/// fails the operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "ServiceOldData", transform = plain_enum))]
#[serde(rename_all = "kebab-case")]
pub enum OldData {
    /// The member starts with that data.
    Keep,
    /// The data moves into a folder `set-aside-N`, and the member starts empty.
    SetAside,
}

/// Another member that a step concerns: the member that leaves, or the former primary in a promotion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// The member's host.
    pub host: String,
    /// The member's permanent number within the service.
    pub id: u32,
    /// The address at which the other members reach it.
    pub address: String,
    /// The number that is added to the member's ports, to tell apart members with the same address.
    pub offset: u32,
    /// True if its host takes part in the operation.
    pub is_present: bool,
}

/// The time limits and flags with which an operation runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = omit_none))]
pub struct Manner {
    /// Time within which a member must be healthy after its start, or safe to stop.
    #[serde(with = "duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub ready: Duration,
    /// Time for which a started member must stay healthy before the operation goes on.
    #[serde(with = "duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub soak: Duration,
    /// Time limit for installing, and for initialising.
    #[serde(with = "duration")]
    #[cfg_attr(feature = "schema", schemars(with = "DurationText"))]
    pub timeout: Duration,
    /// True if the operation ignores `safe.sh` and an unfinished rollback. A `start` then lets members with lost
    /// storage copy from the others.
    pub force: bool,
    /// True if the operation may lose data, or set it aside. It overrides no other guard.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
    /// The treatment of old data. Without a choice, such data refuses the operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_data: Option<OldData>,
    /// True if hosts that are not connected are left out. Otherwise they prevent the operation.
    pub skip_absent: bool,
}

impl Default for Manner {
    fn default() -> Self {
        Self {
            ready: Duration::from_secs(60),
            soak: Duration::from_secs(10),
            timeout: Duration::from_secs(600),
            force: false,
            accept_loss: false,
            old_data: None,
            skip_absent: false,
        }
    }
}

impl Manner {
    /// Returns whether a start may initialise storage that was lost.
    pub(crate) fn repairs_storage(&self) -> bool {
        self.force || self.accept_loss
    }

    pub(crate) fn check(&self) -> Result<()> {
        for (field, time) in [("ready", self.ready), ("soak", self.soak), ("timeout", self.timeout)] {
            if time > DURATION_MAX {
                bail!(FieldError::about(
                    field,
                    format!("is {}, and may be 1d", duration::format(time))
                ));
            }
        }
        if self.timeout.is_zero() {
            Err(FieldError::about("timeout", "is 0: use 1s or more").into())
        } else {
            Ok(())
        }
    }
}

/// A step of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStep {
    /// The kind of work to do.
    pub verb: Verb,
    /// Name of the service.
    pub service: String,
    /// The role. It is empty for [`Verb::Prepare`].
    pub role: String,
    /// The random name that identifies the operation on the hosts.
    pub ticket: Ticket,
    /// True if a member restarts although its files are unchanged.
    pub restart: bool,
    /// The time limits and flags of the operation.
    pub manner: Manner,
    /// The artifact, a file stored at the server, that holds the rendered files of all members.
    pub config: Digest,
    /// The stack's artifact.
    pub stack: Digest,
    /// The artifact with the software, if the service has one.
    pub package: Option<Digest>,
    /// For [`Verb::Survey`]: the absent hosts, whose replicas can neither compare their data nor set it aside.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unasked: Vec<String>,
    /// Name of the operation's kind.
    #[serde(default)]
    pub operation: String,
    /// The members to which the step applies.
    #[serde(default)]
    pub(crate) pass: Pass,
    /// The name of the member's folder by host, for members whose folder is not named after the role. A promotion
    /// changes the role but does not rename the folder.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub folders: BTreeMap<String, String>,
    /// The other member that the step concerns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Subject>,
    /// For [`Verb::Prepare`]: the members whose storage was never initialised, each as `HOST/FOLDER`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub newcomers: Vec<String>,
    /// For [`Verb::Prepare`]: the path of the env file, so that the host can mask its values before it has a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub env_file: Option<String>,
    /// For [`Verb::Hold`]: true if the promotion must not go on without a healthy primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) needs_handover: bool,
    /// For [`Verb::Allow`]: the members that leave, each as `HOST/ROLE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) leaving: Vec<String>,
    /// All members of the service, in the steps of a start that may initialise storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) layout: Option<Layout>,
}

impl Verb {
    /// Returns whether the step's result is one of the [`Findings`](crate::services::repair::Findings), which all later
    /// steps of the job get.
    #[must_use]
    pub(crate) fn has_finding(self) -> bool {
        matches!(self, Self::Inspect | Self::Rescue)
    }

    /// Returns whether the step runs to its end even if it is cancelled. Interrupting it would kill the member that it
    /// has started.
    pub(crate) fn is_uninterruptible(self) -> bool {
        !matches!(self, Self::Await | Self::Verify)
    }
}

impl ServiceStep {
    pub(crate) fn check(&self) -> Result<()> {
        text::check_name("the service", &self.service)?;
        self.manner.check()?;
        self.folders.values().try_for_each(|folder| check_role(folder))?;
        if self.verb == Verb::Prepare {
            Ok(())
        } else {
            check_role(&self.role)
        }
    }

    /// Returns whether the step reports a result when it succeeds.
    #[must_use]
    pub(crate) fn has_result(&self) -> bool {
        self.verb.has_finding()
            || matches!(
                (self.verb, self.pass),
                (Verb::Survey | Verb::Promote, _) | (Verb::Init, Pass::First)
            )
    }

    /// Returns the name of the folder of the member on a host.
    #[must_use]
    pub fn folder(&self, host: &str) -> &str {
        self.folders.get(host).unwrap_or(&self.role)
    }

    /// Returns the artifacts that a host may download for this step. Only `Prepare` needs any.
    pub(crate) fn artifacts(&self) -> Vec<&Digest> {
        if self.verb != Verb::Prepare {
            return Vec::new();
        }
        [&self.config, &self.stack].into_iter().chain(&self.package).collect()
    }
}

impl fmt::Display for ServiceStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let work = match self.verb {
            Verb::Prepare => return write!(f, "prepare {}", self.service),
            Verb::Hold => return write!(f, "prepare the handover of {}", self.service),
            Verb::Leave => {
                let host = self.subject.as_ref().map_or("", |subject| &subject.host);
                return write!(f, "take {host} out of {}", self.service);
            }
            Verb::Inspect => "inspect the storage of",
            Verb::Allow => "ask",
            Verb::Rescue => "rescue data from",
            Verb::Reset => "clear the way for",
            Verb::Revive => "revive",
            Verb::Init if self.pass == Pass::Last => "initialise empty",
            Verb::Start | Verb::Replace if self.pass == Pass::Last => "start empty",
            Verb::Await if self.pass == Pass::Last => "wait for empty",
            Verb::Init => "initialise",
            Verb::Start | Verb::Replace => "start",
            Verb::Await => "wait for",
            Verb::Repair if self.pass == Pass::Slow => "change unresponsive",
            Verb::Repair if self.restart => "restart unhealthy",
            Verb::Repair => "change unhealthy",
            Verb::Change if self.restart => "restart",
            Verb::Change => "change",
            Verb::Verify => "verify",
            Verb::UndoFailed => "roll back unhealthy",
            Verb::Undo => "roll back",
            Verb::Stop => "stop",
            Verb::Remove | Verb::Dismiss => "remove",
            Verb::Survey => "read the data of",
            Verb::Compare => "compare the data of",
            Verb::Rotate => "accept new secrets in",
            Verb::Settle => "drop other secrets in",
            Verb::Join => "join",
            Verb::Admit => "admit",
            Verb::Spare => "wait to spare",
            Verb::Reload => "reload",
            Verb::Promote => "promote to",
            Verb::Follow => "redirect",
        };
        write!(f, "{work} {} {}", self.service, self.role)
    }
}

/// Checks the name of a role, which is also the name of a folder and part of the name of a systemd unit.
pub(crate) fn check_role(name: &str) -> Result<()> {
    text::check_identifier("the role", name)?;
    if name == "templates" {
        Err(anyhow!("`templates` is the name of a folder: rename the role"))
    } else {
        Ok(())
    }
}
