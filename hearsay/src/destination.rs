//! Validates the destination of `ssh`, such as `root@db1`, for `hearsay host add --ssh` and `hearsay agent --ssh`.

use anyhow::{Result, bail};

/// Returns `text` if it is a valid destination. A destination must not look like an option, and must have no character
/// that a shell or systemd would interpret.
pub(crate) fn check(text: &str) -> Result<String> {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "@._-:/[]%+".contains(character);
    let host = text.rsplit('@').next().unwrap_or_default();
    let has_bad_start = [text, host].iter().any(|part| part.starts_with(['-', '@']));

    if host.is_empty() || has_bad_start || !text.chars().all(is_allowed) {
        bail!(
            "{text:?} is not a destination: write HOST, USER@HOST or ssh://USER@HOST:PORT. Options belong in a file \
             for --ssh-config"
        );
    }
    Ok(text.to_owned())
}
