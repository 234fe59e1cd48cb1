//! Steps that move files between the server and a host.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::action::{Action, File, check_path};
use crate::model::digest::Digest;
use crate::model::options::{HostOptions, StageOptions};

/// Largest artifact, and largest file that a host sends, in bytes.
pub const SIZE_MAX: u64 = 64 << 30;

/// Most files, folders and links of a folder that is put.
pub const ENTRIES_MAX: usize = 100_000;

/// The action `file` with an artifact as its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Put {
    /// Path, mode, check and dry run. It has no content.
    pub file: File,
    /// The content.
    pub artifact: Digest,
    /// `USER`, `USER:GROUP` or `:GROUP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// True if the artifact is a tar archive, whose entries go into the folder at the path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub folder: bool,
    /// True if the files of a folder get the modes of the archive also where they exist already.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preserve: bool,
}

/// A file that each host sends to the server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Get {
    /// Its path at the host.
    pub path: String,
}

impl Put {
    /// Returns the step for a single file, without an owner.
    #[must_use]
    pub fn new(file: File, artifact: Digest) -> Self {
        Self { file, artifact, owner: None, folder: false, preserve: false }
    }

    /// Checks a step that somebody sent.
    ///
    /// # Errors
    /// It has a second content, or a field that the action `file` refuses.
    pub fn check(&self) -> Result<(), String> {
        if self.file.content.is_some() || self.file.from.is_some() {
            return Err("`file` needs exactly one of `content`, `from` and `artifact`".to_owned());
        }
        let action = Action::File(File { content: Some(String::new()), ..self.file.clone() });
        let host = HostOptions { owner: self.owner.clone(), ..HostOptions::default() };
        action.check().and_then(|()| StageOptions { host, ..StageOptions::default() }.check(&action))
    }
}

impl Get {
    /// Returns the step for a path.
    #[must_use]
    pub fn new(path: String) -> Self {
        Self { path }
    }

    /// Checks a step that somebody sent.
    ///
    /// # Errors
    /// The path is not the absolute one of a file.
    pub fn check(&self) -> Result<(), String> {
        check_path("`path`", &self.path)
    }
}

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.folder { "/" } else { "" };
        write!(f, "put {}{slash}{}", self.file.to, if self.file.dry_run { " (dry run)" } else { "" })
    }
}
