//! Writes the output of `hearsay put --dry-run` for one file: a diff of the content, and the changes of mode and owner.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use hearsay_base::log_lines::{FileOutcome, FileResult};
use hearsay_control::model::digest::Digest;
use similar::TextDiff;

use super::target::{OldFile, WantedFile};
use crate::account::{Owner, group_name, user_name};
use crate::task::{Task, TaskStop};
use crate::transfer;

/// The largest content for which a diff is shown, in bytes.
pub(super) const DIFF_BYTES_MAX: u64 = 1 << 20;

/// The time limit of the search for the shortest diff. After it, a longer diff is accepted.
const DIFF_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a unified diff between the old file, if there is one, and a text.
pub(super) fn with_text(path: &str, old: Option<&OldFile>, text: &str) -> Result<String> {
    let Some(old) = old else {
        return Ok(unified_diff("/dev/null", "", path, text));
    };
    if old.metadata.len() > DIFF_BYTES_MAX {
        bail!(
            "{path} has {} bytes, and is compared up to {DIFF_BYTES_MAX}",
            old.metadata.len()
        );
    }

    let content = old.read().with_context(|| format!("cannot read {path}"))?;
    Ok(unified_diff(path, &String::from_utf8_lossy(&content), path, text))
}

/// Describes how an artifact differs from the old file. The result is a diff if both are small and the artifact is
/// text, and otherwise gives only their sizes.
pub(super) fn with_artifact(
    path: &str,
    old: Option<&OldFile>,
    artifact: &Digest,
    task: &mut Task<'_>,
) -> Result<String, TaskStop> {
    let old_size = old.map(|old| old.metadata.len());
    let is_old_too_large = old_size.is_some_and(|size| size > DIFF_BYTES_MAX);
    let (size, content) = transfer::fetch_if_small(task, artifact, if is_old_too_large { 0 } else { DIFF_BYTES_MAX })?;
    let text = content
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .filter(|text| !text.contains('\0') && !is_old_too_large);

    Ok(match (text, old_size) {
        (Some(text), _) => with_text(path, old, &text)?,
        (None, Some(old_size)) => format!("the content differs: {old_size} bytes become {size} bytes\n"),
        (None, None) => format!("a new file of {size} bytes\n"),
    })
}

/// Completes `text`, which describes the change of content, with the changes of mode and owner.
pub(super) fn describe(mut text: String, old: Option<&OldFile>, wanted: &WantedFile<'_>) -> String {
    let mode = wanted.mode_after(old);
    let Some(old) = old else {
        if text.is_empty() {
            text += "a new file without content\n";
        }
        if wanted.owner != Owner::default() {
            let user = wanted.owner.uid.map_or_default(user_name);
            let group = wanted.owner.gid.map_or_default(|gid| format!(":{}", group_name(gid)));
            text += &format!("owner becomes {user}{group}\n");
        }
        let result = FileResult { outcome: FileOutcome::WouldCreate, mode };
        return format!("{text}{result}\n");
    };

    if old.mode() != mode {
        text += &format!("mode {:o} becomes {mode:o}\n", old.mode());
    }
    if old.owner() != wanted.owner_after(old) {
        let name = |(uid, gid)| format!("{}:{}", user_name(uid), group_name(gid));
        text += &format!(
            "owner {} becomes {}\n",
            name(old.owner()),
            name(wanted.owner_after(old))
        );
    }

    if text.is_empty() {
        "no change\n".to_owned()
    } else {
        text
    }
}

pub(super) fn unified_diff(old_path: &str, old: &str, new_path: &str, new: &str) -> String {
    TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(old, new)
        .unified_diff()
        .header(old_path, new_path)
        .to_string()
}
