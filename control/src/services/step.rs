//! The steps of an operation. One step is the same for all hosts of its stage.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::operation::{Manner, Operation};
use super::stack::check_role;
use crate::model::digest::Digest;
use crate::model::step::Ticket;
use crate::model::text;

/// The work of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Verb {
    /// For all roles of the host: stores the files, and runs `install.sh`. It stops nothing.
    Prepare,
    /// Runs `init.sh`, if the storage is new.
    Init,
    /// Starts the member, unless it runs.
    Start,
    /// Like `Start`, but also restarts a member that runs with other files.
    Replace,
    /// Waits until the member is healthy, and has stayed so. A check may have reached another program on its port.
    Await,
    /// Like `Change`, but only for an unhealthy member.
    Repair,
    /// Restarts the member with the prepared files, and waits until it has stayed healthy.
    Change,
    /// Checks that a changed member is still healthy.
    Verify,
    /// Like `Undo`, but only for an unhealthy member, and without waiting.
    UndoFailed,
    /// Takes back `Repair` and `Change`. It is safe to repeat.
    Undo,
    /// Stops the member.
    Stop,
    /// Stops the member, and deletes all but its storage.
    Remove,
}

/// A step of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServiceStep {
    /// The work.
    pub verb: Verb,
    /// Name of the service.
    pub service: String,
    /// The role. It is empty for [`Verb::Prepare`].
    pub role: String,
    /// Ticket of the operation.
    pub ticket: Ticket,
    /// True if a member restarts although its files are unchanged.
    pub restart: bool,
    /// The limits of the operation.
    pub manner: Manner,
    /// The artifact with the files of all members.
    pub config: Digest,
    /// The stack's artifact.
    pub stack: Digest,
    /// The package.
    pub package: Option<Digest>,
}

impl Verb {
    /// Returns whether a cancellation lets it end by itself. It would otherwise kill the member that it has started.
    pub(crate) fn is_uninterruptible(self) -> bool {
        !matches!(self, Self::Await | Self::Verify)
    }
}

impl ServiceStep {
    pub(crate) fn new(operation: &Operation, verb: Verb, role: &str) -> Self {
        let recipe = &operation.target.version.recipe;
        Self {
            verb,
            service: operation.service.clone(),
            role: role.to_owned(),
            ticket: operation.ticket.clone(),
            restart: operation.kind == super::Kind::Restart,
            manner: operation.manner,
            config: operation.target.config.clone(),
            stack: recipe.stack.artifact.clone(),
            package: recipe.package.clone(),
        }
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        text::check_name("the service", &self.service)?;
        self.manner.check()?;
        if self.verb == Verb::Prepare { Ok(()) } else { check_role(&self.role) }
    }

    pub(crate) fn artifacts(&self) -> Vec<&Digest> {
        let all = [&self.config, &self.stack].into_iter().chain(&self.package);
        all.filter(|_| self.verb == Verb::Prepare).collect()
    }
}

impl fmt::Display for ServiceStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let work = match self.verb {
            Verb::Prepare => return write!(f, "prepare {}", self.service),
            Verb::Init => "initialise",
            Verb::Start | Verb::Replace => "start",
            Verb::Await => "wait for",
            Verb::Repair if self.restart => "restart unhealthy",
            Verb::Repair => "change unhealthy",
            Verb::Change if self.restart => "restart",
            Verb::Change => "change",
            Verb::Verify => "verify",
            Verb::UndoFailed => "roll back unhealthy",
            Verb::Undo => "roll back",
            Verb::Stop => "stop",
            Verb::Remove => "remove",
        };
        write!(f, "{work} {} {}", self.service, self.role)
    }
}
