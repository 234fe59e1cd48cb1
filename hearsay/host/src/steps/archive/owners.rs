//! Gives the files of an archive the owners that it names (`--keep-owners`), or warns that they get the agent's.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, lchown};
use std::path::Path;

use rustix::process::{getegid, geteuid};

use crate::account::Owner;
use crate::steps::cannot;
use crate::steps::kind::StepContext;
use crate::unpack::OwnedEntry;

/// Sets the owners of the entries that were unpacked in `folder`. Their groups also get back the permission to write.
pub(super) fn apply(folder: &Path, entries: &[OwnedEntry]) -> Result<(), String> {
    if entries.is_empty() {
        return Err(
            "the archive names no owners, as no zip file does: pack it with tar, or omit --keep-owners".to_owned(),
        );
    }

    // A folder is handed over after its content, so that its new owner cannot redirect the paths that follow.
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.name.components().count()));

    let mut resolved = BTreeMap::new();
    for OwnedEntry { name, owner, mode } in entries {
        let ids = resolved.entry(owner).or_insert_with(|| Owner::resolve(owner)).clone();
        let Owner { uid, gid } = ids.map_err(|error| format!("{name:?} belongs to {owner:?}, and {error}"))?;

        let path = folder.join(name);
        let found = fs::symlink_metadata(&path).map_err(cannot("read", &path))?;
        lchown(&path, uid, gid)
            .map_err(|error| format!("cannot give {name:?} to {owner:?}, which needs an agent as root: {error}"))?;
        if !found.is_symlink() {
            let mode = found.permissions().mode() | mode & 0o020;
            fs::set_permissions(&path, Permissions::from_mode(mode)).map_err(cannot("change", &path))?;
        }
    }
    Ok(())
}

/// Warns if the archive names owners that may matter.
///
/// Most archives have the account of whoever packed them throughout. That is no loss if this host lacks the account,
/// and everybody may read the files.
pub(super) fn warn_of_dropped(context: &mut StepContext, entries: &[OwnedEntry]) {
    let own = Owner {
        uid: Some(geteuid().as_raw()),
        gid: Some(getegid().as_raw()),
    };
    let is_mixed = entries.iter().any(|entry| entry.owner != entries[0].owner);

    let mut resolved = BTreeMap::new();
    let mut is_loss = |OwnedEntry { owner, mode, .. }: &OwnedEntry| {
        let ids = *resolved
            .entry(owner.clone())
            .or_insert_with(|| Owner::resolve(owner).ok());
        ids != Some(own) && (ids.is_some() || is_mixed || mode & 0o004 == 0)
    };

    let dropped = Vec::from_iter(entries.iter().filter(|entry| is_loss(entry)));
    // A file that not everybody may read is the best example, since a service can no longer read it.
    if let Some(example) = dropped.iter().min_by_key(|entry| entry.mode & 0o004) {
        context.warn(&format!(
            "the files will belong to the agent's user, although the archive gives {} of them other owners, such as \
             {} to {}: --keep-owners keeps those",
            dropped.len(),
            example.name.display(),
            example.owner
        ));
    }
}
