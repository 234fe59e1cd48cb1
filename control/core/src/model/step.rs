//! Steps, the pieces of work that the agent's own program does on a host: the parts of updates, of operations on
//! services, and of file transfers.
//!
//! In JSON, a step is the command that runs it. Only this module knows that command's words.

pub mod patterns;
pub mod service;
pub mod transfer;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::action::Exec;
use super::digest::Digest;
use super::duration;
use super::patch::Scan;
use super::release::{self, Release};
use service::ServiceStep;
use transfer::{Get, Put};

/// Exit code of a step that cannot run now, and asks to be repeated (`EX_TEMPFAIL` of sysexits.h).
pub const LATER: u8 = 75;

/// Exit code of a restore that has done nothing, because a member on its host leads a service and other hosts should go
/// first. See [`MemberRules::yields_if_leader`].
pub const YIELDED: u8 = 76;

/// The variable of an order to reboot that has its [`MemberRules`], as JSON. They are not in the order's action,
/// because the agents of release 0.1.4 refuse any key there.
pub const MEMBER_RULES_VARIABLE: &str = "HEARSAY_MEMBER_RULES";

/// The words of a step's command that come before its verb. The program is named by `/proc/self/exe`, because an
/// upgrade may have removed it from its usual path.
const COMMAND_PREFIX: [&str; 2] = ["/proc/self/exe", "step"];

/// A piece of work that the agent's own program does on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Step {
    /// Checks and stores everything that installing and restoring a release need. It stops no services.
    Prepare(Ticket, Box<Release>),
    /// Installs a prepared release.
    Install(Target),
    /// Checks that an installed release is still healthy.
    Verify(Target),
    /// Undoes an installation. It is safe to repeat.
    Restore(Target),
    /// Writes an artifact to the host as a file or folder.
    Put(Box<Put>),
    /// Sends a file to the server.
    Get(Get),
    /// Works on a member of a service.
    Service(Box<ServiceStep>),
    /// Searches for updates of the installed packages, which the host then lists in its facts.
    Scan(Scan),
    /// Reboots a host that has installed a patch, as soon as its services can spare it.
    Reboot(Target),
    /// Waits until a host that a patch has rebooted is healthy again, with its units and its members of services.
    Resume(Target),
    /// Fails if a restore would remove a program that a member of a service runs. It changes nothing.
    CheckRestore(Target),
    /// Waits until the services can spare their members on a host that the action `reboot` is about to restart.
    BeforeReboot(MemberWait),
    /// Waits until those members are healthy again.
    AfterReboot(MemberWait),
    /// Prints, as lines of JSON, how the host differs from its manifest of the configuration with this name.
    Compare(String),
    /// Searches for things that have drifted, which the host then lists in its facts.
    CheckDrift {},
}

/// The parameters of the two steps around the action `reboot`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberWait {
    /// The time limit for each member.
    #[serde(with = "duration")]
    pub limit: Duration,
    /// The rules for the members.
    pub members: MemberRules,
}

/// The random name that identifies an update, or an operation of a service, on the hosts.
///
/// The update's number would not do, because it could be used again after the server's database was replaced.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Ticket(String);

/// The update to which a step belongs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// Name of the component.
    pub name: String,
    /// The version that the update installs.
    pub version: String,
    /// Ticket of the update.
    pub ticket: Ticket,
    /// The rules for the members of services on the step's host.
    #[serde(default, skip_serializing_if = "MemberRules::is_default")]
    pub members: MemberRules,
    /// For the installation of a configuration: true if canaries have stayed healthy with the same changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_canaries: bool,
}

/// The rules by which a step of an update treats the members of services on its host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberRules {
    /// True if the step neither asks whether a service can spare its member, nor checks the member's health.
    pub ignore: bool,
    /// The members that their service can never spare, such as its only one, by host. Each is written `SERVICE/FOLDER`.
    pub indispensable: BTreeMap<String, Vec<String>>,
    /// True if a restore should do nothing, and exit with [`YIELDED`], when a member on its host leads a service.
    pub yields_if_leader: bool,
    /// For a restore: the services in which another host has its turn. The server has ordered the restore anyway,
    /// because it takes this host's member to be down. If the member is not, the restore has to wait.
    pub out_of_turn: Vec<String>,
    /// True if the hosts of the step's stage do not start in the order of their names, but when the server's logic for
    /// updates gives each its turn.
    pub(crate) takes_turns: bool,
}

impl MemberRules {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Step {
    /// Returns the command that runs the step.
    #[must_use]
    pub fn to_exec(&self) -> Exec {
        let mut json = serde_json::to_value(self).expect("a step has nothing that JSON cannot express");
        // Release 0.1.2 stored the steps of services without these two keys, and the API shows them as they are stored.
        if let Some(Value::Object(keys)) = json.get_mut("service")
            && keys["operation"] == ""
            && keys["pass"] == "all"
        {
            keys.remove("operation");
            keys.remove("pass");
        }

        let words = json
            .as_object()
            .into_iter()
            .flatten()
            .flat_map(|(verb, body)| [verb.clone(), body.to_string()]);
        Exec {
            command: COMMAND_PREFIX.map(str::to_owned).into_iter().chain(words).collect(),
            env_file: None,
        }
    }

    /// Returns the step that a command encodes, or `None` if the command is not a valid step.
    pub(super) fn from_exec(exec: &Exec) -> Option<Self> {
        let [program, subcommand, verb, body] = exec.command.as_slice() else {
            return None;
        };
        if [program, subcommand] == COMMAND_PREFIX && exec.env_file.is_none() {
            Self::parse(verb, body).ok()
        } else {
            None
        }
    }

    /// Reads the two arguments of `hearsay step`.
    ///
    /// # Errors
    /// The arguments are not a valid step.
    pub fn parse(verb: &str, body: &str) -> Result<Self> {
        let read = |body: Value| serde_json::from_value(Value::Object([(verb.to_owned(), body)].into_iter().collect()));
        let step: Self = serde_json::from_str(body).and_then(read)?;

        match &step {
            Self::Prepare(_, release) => release.check()?,
            Self::Install(target)
            | Self::Verify(target)
            | Self::Restore(target)
            | Self::CheckRestore(target)
            | Self::Reboot(target)
            | Self::Resume(target) => release::check_folder_name(&target.name)?,
            Self::Compare(name) => release::check_name(name)?,
            Self::Scan(_) | Self::CheckDrift {} | Self::BeforeReboot(_) | Self::AfterReboot(_) => {}
            Self::Put(put) => put.check()?,
            Self::Get(get) => get.check()?,
            Self::Service(step) => step.check()?,
        }

        Ok(step)
    }

    /// Returns the artifacts that a host may download for this step.
    #[must_use]
    pub fn artifacts(&self) -> Vec<&Digest> {
        match self {
            // The previous files are the packages of the installed version, which a rollback may need.
            Self::Prepare(_, release) => release.artifact.iter().chain(release.previous_files()).collect(),
            Self::Install(_) | Self::Verify(_) | Self::Restore(_) | Self::Reboot(_) | Self::Resume(_) => Vec::new(),
            Self::CheckRestore(_) | Self::Get(_) | Self::Scan(_) => Vec::new(),
            Self::BeforeReboot(_) | Self::AfterReboot(_) | Self::Compare(_) | Self::CheckDrift {} => Vec::new(),
            Self::Put(put) => vec![&put.artifact],
            Self::Service(step) => step.artifacts(),
        }
    }

    /// Returns whether the step belongs to an update, or to an operation of a service.
    #[must_use]
    pub(crate) fn is_update(&self) -> bool {
        !matches!(
            self,
            Self::Put(_) | Self::Get(_) | Self::Scan(_) | Self::Compare(_) | Self::CheckDrift {}
        )
    }

    /// Returns whether the step reads a [`Delivery`](super::configuration::Delivery). It then prints diffs of files.
    #[must_use]
    pub fn takes_delivery(&self) -> bool {
        matches!(self, Self::Compare(_)) || matches!(self, Self::Prepare(_, release) if release.is_configuration())
    }

    /// Returns whether the hosts of the step's stage wait until the fleet gives each its turn.
    pub(crate) fn takes_turns(&self) -> bool {
        matches!(self, Self::Install(target) | Self::Verify(target) if target.members.takes_turns)
    }

    /// Returns whether the step puts its work off with this exit code. That is no failure: the server repeats it.
    pub(crate) fn is_put_off_by(&self, exit_code: i32) -> bool {
        let is_repeated = match self {
            Self::Service(step) => matches!(step.verb, service::Verb::Undo | service::Verb::UndoFailed),
            step => matches!(step, Self::Restore(_)),
        };
        is_repeated && [LATER, YIELDED].map(i32::from).contains(&exit_code)
    }

    /// Returns whether the step reports a result even when it succeeds. The result becomes the task's `reason`, and is
    /// passed to the next stage.
    #[must_use]
    pub fn is_survey(&self) -> bool {
        matches!(self, Self::Service(step) if step.has_result())
    }

    /// Returns whether the step runs to its end even if it is cancelled. A package manager, for example, must not be
    /// interrupted.
    #[must_use]
    pub fn is_uninterruptible(&self) -> bool {
        match self {
            Self::Service(step) => step.verb.is_uninterruptible(),
            step => matches!(step, Self::Install(_) | Self::Restore(_) | Self::Reboot(_)),
        }
    }
}

impl fmt::Display for Step {
    /// Writes a short description of the step, such as `install web 2.0`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prepare(_, release) => write!(f, "prepare {}", release.title()),
            Self::Scan(_) => f.write_str("search for patches"),
            Self::Compare(name) => write!(f, "compare with {name}"),
            Self::CheckDrift {} => f.write_str("search for drift"),
            Self::Install(target) => write!(f, "install {target}"),
            Self::Verify(target) => write!(f, "verify {target}"),
            Self::Restore(target) => write!(f, "roll back {target}"),
            Self::CheckRestore(target) => write!(f, "check the rollback of {target}"),
            Self::Reboot(_) => f.write_str("reboot"),
            Self::Resume(_) => f.write_str("wait for units and members"),
            Self::BeforeReboot(_) => f.write_str("wait until the services can spare this host"),
            Self::AfterReboot(_) => f.write_str("wait for members"),
            Self::Put(put) => put.fmt(f),
            Self::Service(step) => step.fmt(f),
            Self::Get(get) => get.fmt(f),
        }
    }
}

impl Target {
    /// Returns the target for the update that has this release and ticket.
    #[must_use]
    pub fn new(release: &Release, ticket: &Ticket) -> Self {
        // The version of a patch describes its choice of packages, as in the step `install no patches`.
        let version = match &release.patch {
            Some(choice) if choice.is_only_reboot() => "no".to_owned(),
            Some(choice) if choice.like.is_some() => "tested".to_owned(),
            _ => release.version.clone(),
        };

        Self {
            name: release.name.clone(),
            version,
            ticket: ticket.clone(),
            members: MemberRules::default(),
            follows_canaries: false,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&release::title(&self.name, &self.version))
    }
}

impl Ticket {
    /// Returns its 16 hexadecimal digits. They are safe as a file name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<u64> for Ticket {
    fn from(random: u64) -> Self {
        Self(format!("{random:016x}"))
    }
}

impl TryFrom<String> for Ticket {
    type Error = &'static str;

    fn try_from(digits: String) -> Result<Self, Self::Error> {
        let is_ticket = digits.len() == 16 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_ticket {
            Ok(Self(digits))
        } else {
            Err("a ticket has 16 hexadecimal digits")
        }
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
