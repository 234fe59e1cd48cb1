//! Keeps the plans, results and type names of release 0.1.0 usable, by recognising the settings that later releases no
//! longer have. See `docs/compatibility.md`.

pub mod manifest;
pub mod plan;

use std::fmt;

/// The former name of [`RecordBody`](crate::record::RecordBody).
#[deprecated(note = "renamed to `RecordBody`")]
pub type What = crate::record::RecordBody;

/// A setting of a plan that release 0.1.0 had, and that later releases do not.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retired {
    /// The key of the setting.
    pub key: String,
    /// The value of the setting, as JSON.
    pub value: String,
    /// True if the setting asks for behaviour that was removed. If false, ignoring the setting changes nothing.
    pub is_removed: bool,
}

impl Retired {
    /// Classifies an entry of a `protocol` table, whose `value` is given as JSON. Returns `None` if it is not retired.
    fn from_protocol_entry(key: &str, value: &str) -> Option<Self> {
        let is_removed = match (key, value) {
            ("strategy", "\"median-counter\"" | "\"sqrt-tree\"") | ("fanout", "\"aging\"") => true,
            // These mechanisms can no longer be switched off.
            ("buddy_system" | "self_doubt" | "helpers_confirm", _) => value != "true",
            // Only ordered events and `sqrt-tree` used these limits.
            ("ordered_max" | "ordered_wait" | "split_max", _) => false,
            _ => return None,
        };
        Some(Self {
            key: key.to_owned(),
            value: value.to_owned(),
            is_removed,
        })
    }

    /// Classifies an entry of an act (one action in the plan of a chaos test), whose `value` is given as JSON. Returns
    /// `None` if it is not retired.
    fn from_act_entry(key: &str, value: &str) -> Option<Self> {
        (key == "ordered").then(|| Self {
            key: key.to_owned(),
            value: value.to_owned(),
            is_removed: value != "false",
        })
    }

    /// Returns the error or the warning for a plan with this setting.
    #[must_use]
    pub fn message(&self) -> String {
        if self.is_removed {
            format!("{self} was removed after release 0.1.0: see the upgrade steps in docs/compatibility.md")
        } else {
            format!("{self} is retired and has no effect: delete it (see docs/compatibility.md)")
        }
    }
}

impl fmt::Display for Retired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.key, self.value)
    }
}
