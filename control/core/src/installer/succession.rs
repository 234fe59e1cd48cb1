//! Compares a new release of a component with the release that a host already has, while the host prepares an update.

use std::path::Path;

use anyhow::{Result, bail};

use crate::model::release::Release;

/// Returns the new release as this host installs it, including what it inherits from `old`.
///
/// Fails if the new release has another kind or another installation folder than the old one.
pub(super) fn successor_release(old: Option<&Release>, new: &Release) -> Result<Release> {
    let mut new = new.clone();
    let Some(old) = old else { return Ok(new) };

    let name = &old.name;
    if old.kind != new.kind {
        bail!(
            "{name} has the kind {} here: keep that kind, or choose another name",
            old.kind.name()
        );
    }
    if old.into.as_deref().map(Path::new) != new.into.as_deref().map(Path::new) {
        let method = old
            .into
            .as_ref()
            .map_or_else(|| "by hooks".to_owned(), |folder| format!("with --into {folder}"));
        bail!("{name} was installed {method} here: keep that, or choose another name");
    }

    if new.inherits() {
        new.inherit_from(old);
    }
    Ok(new)
}

/// Fails if the release forbids downgrades and the installed version is newer, unless it skips such a host.
pub(super) fn refuse_downgrade(new: &Release, installed: &str) -> Result<()> {
    if new.is_behind(installed) && !new.skip_newer {
        bail!(
            "{} {installed} is newer than {}: exclude this host with `!NAME`, or use --skip-newer",
            new.name,
            new.version
        );
    }
    Ok(())
}
