//! The optional scripts that a role may have in a stack. Each runs only from a certain `format` of the stack's
//! `stack.toml`.

#[cfg(feature = "schema")]
use crate::schema::plain_enum;
use serde::{Deserialize, Serialize};

/// An optional script of a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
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
    /// Fails if the operation should be refused before it changes anything.
    Allow,
    /// Undoes what `safe.sh` has done to drain a member that does not stop after all.
    Resume,
    /// Provides the files that take the place of another member's lost storage.
    Rescue,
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
        Self::Allow,
        Self::Resume,
        Self::Rescue,
    ];

    /// Returns the `format` of `stack.toml` from which the script runs.
    #[must_use]
    pub fn format(self) -> u32 {
        match self {
            Self::Allow | Self::Resume | Self::Rescue => 4,
            _ => 2,
        }
    }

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
            Self::Allow => "allow.sh",
            Self::Resume => "resume.sh",
            Self::Rescue => "rescue.sh",
        }
    }
}
