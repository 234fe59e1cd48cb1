//! The text of a dry run.

use std::time::Duration;

use similar::TextDiff;

use super::target::{Old, Wanted};
use crate::tasks::account::{Owner, group_name, user_name};

/// Longest old file that is compared, in bytes.
const OLD_MAX: u64 = 1 << 20;

/// Time for the shortest difference. After that a longer one does.
const PATIENCE: Duration = Duration::from_secs(5);

/// Describes what would change.
pub(super) fn describe(path: &str, old: Option<&Old>, wanted: &Wanted<'_>) -> Result<String, String> {
    let mode = wanted.mode_after(old);
    let Some(old) = old else {
        let mut text = difference("/dev/null", "", path, wanted.content);
        if text.is_empty() {
            text += "a new file without content\n";
        }
        if wanted.owner != Owner::default() {
            let user = wanted.owner.uid.map(user_name).unwrap_or_default();
            let group = wanted.owner.gid.map(|gid| format!(":{}", group_name(gid))).unwrap_or_default();
            text += &format!("owner becomes {user}{group}\n");
        }
        return Ok(text + &format!("would create (mode {mode:03o})\n"));
    };
    if old.metadata.len() > OLD_MAX {
        return Err(format!("{path} has {} bytes, and is compared up to {OLD_MAX}", old.metadata.len()));
    }
    let content = old.read().map_err(|error| format!("cannot read {path}: {error}"))?;
    let mut text = difference(path, &String::from_utf8_lossy(&content), path, wanted.content);
    if old.mode() != mode {
        text += &format!("mode {:o} becomes {mode:o}\n", old.mode());
    }
    if old.owner() != wanted.owner_after(old) {
        let name = |(uid, gid)| format!("{}:{}", user_name(uid), group_name(gid));
        text += &format!("owner {} becomes {}\n", name(old.owner()), name(wanted.owner_after(old)));
    }
    Ok(if text.is_empty() { "no change\n".to_owned() } else { text })
}

fn difference(old_path: &str, old: &str, new_path: &str, new: &str) -> String {
    TextDiff::configure().timeout(PATIENCE).diff_lines(old, new).unified_diff().header(old_path, new_path).to_string()
}
