//! Gives the files of an archive the owners that it names.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, lchown};
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{getegid, geteuid};

use crate::account::Owner;
use crate::steps::cannot;
use crate::unpack::OwnedEntry;

/// Gives the entries that were unpacked in `folder` their owners, as a release's `keep_owners` says.
pub(super) fn keep(folder: &Path, entries: &[OwnedEntry], keep_owners: Option<bool>) -> Result<()> {
    match keep_owners {
        Some(true) => apply(folder, entries),
        None if have_meaning(entries) => apply(folder, entries)
            .map_err(|error| anyhow!("{error:#}. With --no-keep-owners, all files belong to the agent's user")),
        Some(false) | None => Ok(()),
    }
}

/// Sets the owners of the entries. Their groups also get back the permission to write.
fn apply(folder: &Path, entries: &[OwnedEntry]) -> Result<()> {
    if entries.is_empty() {
        bail!("the archive names no owners, as no zip file does: pack it with tar, or omit --keep-owners");
    }

    // A folder is handed over after its content, so that its new owner cannot redirect the paths that follow.
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.name.components().count()));

    let mut resolved = BTreeMap::new();
    for OwnedEntry { name, owner, mode } in entries {
        let ids = resolved.entry(owner).or_insert_with(|| Owner::resolve(owner));
        let Owner { uid, gid } = *ids
            .as_ref()
            .map_err(|error| anyhow!("{name:?} belongs to {owner:?}, and {error:#}"))?;

        let path = folder.join(name);
        let found = fs::symlink_metadata(&path).with_context(cannot("read", &path))?;
        lchown(&path, uid, gid)
            .with_context(|| format!("cannot give {name:?} to {owner:?}, which needs an agent as root"))?;
        if !found.is_symlink() {
            let mode = found.permissions().mode() | mode & 0o020;
            fs::set_permissions(&path, Permissions::from_mode(mode)).with_context(cannot("change", &path))?;
        }
    }
    Ok(())
}

/// Returns whether the archive names owners that may matter.
///
/// Most archives have the account of whoever packed them throughout. That is no loss if the agent cannot give files to
/// that account, and everybody may read them.
fn have_meaning(entries: &[OwnedEntry]) -> bool {
    let own = Owner {
        uid: Some(geteuid().as_raw()),
        gid: Some(getegid().as_raw()),
    };
    let names = BTreeSet::from_iter(entries.iter().map(|entry| &entry.owner));
    let owners = Vec::from_iter(names.into_iter().map(|name| Owner::resolve(name).ok()));

    match owners[..] {
        _ if owners.iter().all(|owner| *owner == Some(own)) => false,
        [only] if only.is_none() || !geteuid().is_root() => entries.iter().any(|entry| entry.mode & 0o004 == 0),
        _ => true,
    }
}
