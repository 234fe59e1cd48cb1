//! The optional scripts that a role may have in a stack (a folder that describes how to run some software as a
//! service). They run only if the stack's `stack.toml` has a `format` of 2 or more. A *member* is one role of a service
//! on one host.

use serde::{Deserialize, Serialize};

/// An optional script of a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Script {
    /// Succeeds if the member should change after all other members.
    Leader,
    /// Makes a member accept both the old and the new secrets, and at the end of the change only its own.
    Rotate,
    /// Runs on a new member before its first start.
    Join,
    /// Runs on a new member after its first start, until it succeeds.
    Admit,
    /// Runs on a member that stays, and removes another member from the service.
    Leave,
    /// Tells a running member that other members have come, gone, moved or changed their role.
    Reload,
    /// Makes a running member take over this role.
    Promote,
    /// Succeeds if the member may start by itself, as after a crash or a reboot.
    Guard,
}

impl Script {
    /// All optional scripts.
    pub const ALL: &[Self] = &[
        Self::Leader,
        Self::Rotate,
        Self::Join,
        Self::Admit,
        Self::Leave,
        Self::Reload,
        Self::Promote,
        Self::Guard,
    ];

    /// Returns the script's file name.
    #[must_use]
    pub fn file(self) -> &'static str {
        match self {
            Self::Leader => "leader.sh",
            Self::Rotate => "rotate.sh",
            Self::Join => "join.sh",
            Self::Admit => "admit.sh",
            Self::Leave => "leave.sh",
            Self::Reload => "reload.sh",
            Self::Promote => "promote.sh",
            Self::Guard => "guard.sh",
        }
    }
}
