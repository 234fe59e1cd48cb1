//! The steps, performed by the agent's own program, that move files between the server and a host.

use std::fmt;

use anyhow::{Result, anyhow, bail};
use serde::{Deserialize, Serialize};

use super::patterns::{Exclusions, Selection};
use crate::model::action::{Action, File, check_path};
use crate::model::digest::Digest;
use crate::model::options::HostOptions;
#[cfg(feature = "schema")]
use crate::schema::FILE_PATTERN;

/// The maximum total size of the files in a folder that is copied, in bytes.
pub const FOLDER_BYTES_MAX: u64 = 32 << 30;

/// The maximum size of an artifact, and of a file that a host sends, in bytes.
pub const SIZE_MAX: u64 = 64 << 30;

/// The maximum number of files, folders and links in a folder that is copied.
pub const ENTRIES_MAX: usize = 100_000;

/// The action `file` with an artifact as its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Put {
    /// The path, mode, check and dry-run flag. Its `content` and `from` must not be set.
    pub file: File,
    /// The content.
    pub artifact: Digest,
    /// The owner, as `USER`, `USER:GROUP` or `:GROUP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// True if the artifact is a tar archive, whose entries go into the folder at the path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub folder: bool,
    /// True if the files of a folder get their modes from the archive, even if they already exist.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preserve: bool,
    /// True if the missing folders above the path are created.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub parents: bool,
    /// True if the links of a folder may lead anywhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outside_links: bool,
    /// True if the entries that the archive lacks are deleted from the folder.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delete: bool,
    /// Patterns for the entries of a folder that are neither written nor deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
}

/// A file that each host sends to the server. With `recursive` or `glob`, the host creates and sends a tar archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Get {
    /// Absolute path at the host: a regular file of at most 64 GiB, or a link to one.
    #[cfg_attr(feature = "schema", schemars(pattern(FILE_PATTERN)))]
    pub path: String,
    /// If true, the path may be a folder of at most 32 GiB and 100,000 entries. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recursive: bool,
    /// If true, the path is a pattern with `*`, `?` and `[a-z]`, which match no dot at the start of a name. A host
    /// without a match fails. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub glob: bool,
    /// At most 100 patterns of entries to leave out, as for the action `file`. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
}

impl Put {
    /// Returns the step for a single file, without an owner.
    #[must_use]
    pub fn new(file: File, artifact: Digest) -> Self {
        Self {
            file,
            artifact,
            owner: None,
            folder: false,
            preserve: false,
            parents: false,
            outside_links: false,
            delete: false,
            exclude: Vec::new(),
        }
    }

    fn has_folder_options(&self) -> bool {
        self.outside_links || self.delete || !self.exclude.is_empty()
    }

    /// Checks a step that somebody sent.
    ///
    /// # Errors
    /// The step has `content` or `from` besides its artifact, or has a field that is invalid for the action `file`.
    pub fn check(&self) -> Result<()> {
        if self.file.content.is_some() || self.file.from.is_some() {
            bail!("`file` needs exactly one of `content`, `from` and `artifact`");
        }
        if self.has_folder_options() && !self.folder {
            bail!("`outside_links`, `delete` and `exclude` belong to a folder");
        }
        Exclusions::new(&self.exclude)?;

        // The remaining fields are checked as those of an ordinary `file` action with empty content.
        let action = Action::File(File { content: Some(String::new()), ..self.file.clone() });
        let options = HostOptions {
            owner: self.owner.clone(),
            ..HostOptions::default()
        };
        action.check()?;
        options.check(&action)
    }
}

impl Get {
    /// Returns the step for a path.
    #[must_use]
    pub fn new(path: String) -> Self {
        Self {
            path,
            recursive: false,
            glob: false,
            exclude: Vec::new(),
        }
    }

    /// Returns whether the hosts send an archive.
    #[must_use]
    pub fn is_archive(&self) -> bool {
        self.recursive || self.glob
    }

    /// Returns the base folder of the archive, and the patterns that select its entries.
    ///
    /// # Errors
    /// The path is not a valid pattern, or does not end with a name.
    pub fn selection(&self) -> Result<Selection<'_>> {
        Selection::new(&self.path, self.glob)
    }

    /// Checks a step that somebody sent.
    ///
    /// # Errors
    /// The path is not the absolute path of a file, or a pattern is invalid.
    pub fn check(&self) -> Result<()> {
        check_path("`path`", &self.path)?;
        match self.is_archive() {
            true => self.selection().and(Exclusions::new(&self.exclude)).map(drop),
            false if self.exclude.is_empty() => Ok(()),
            false => Err(anyhow!("`exclude` belongs to `recursive` or `glob`")),
        }
    }
}

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.folder { "/" } else { "" };
        let Self { file, parents, outside_links, delete, exclude, .. } = self;
        let flags = [
            ("parents", *parents),
            ("outside links", *outside_links),
            ("delete", *delete),
            ("dry run", file.dry_run),
        ];
        write!(f, "put {}{slash}{}", file.to, describe_options(&flags, exclude))
    }
}

impl fmt::Display for Get {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "get {}{}",
            self.path,
            describe_options(&[("recursive", self.recursive), ("glob", self.glob)], &self.exclude)
        )
    }
}

/// Returns the options that are set, in parentheses after a space.
fn describe_options(flags: &[(&str, bool)], exclude: &[String]) -> String {
    let flags = flags
        .iter()
        .filter(|(_, is_set)| *is_set)
        .map(|&(name, _)| name.to_owned());
    let options: Vec<String> = exclude
        .iter()
        .map(|pattern| format!("exclude {pattern}"))
        .chain(flags)
        .collect();
    if options.is_empty() {
        String::new()
    } else {
        format!(" ({})", options.join(", "))
    }
}
