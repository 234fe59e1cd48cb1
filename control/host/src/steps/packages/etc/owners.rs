//! Finds out which accounts own files or processes, before a restore removes the accounts that an update has added.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::accounts::Accounts;

/// The longest time for the search. The restore's units wait for it, so on a large host the accounts stay instead.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The file systems that are searched. A network's could hang, and most others have no files of users.
const LOCAL_FILE_SYSTEMS: [&str; 10] = [
    "bcachefs", "btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "tmpfs", "xfs", "zfs",
];

/// Returns those of the accounts that nothing on the system below `root` uses. In doubt, an account counts as used.
pub(super) fn unused(root: &Path, mut accounts: Accounts) -> Accounts {
    // dpkg refuses to work if its list of overridden owners has an unknown name.
    let overrides = fs::read_to_string(root.join("var/lib/dpkg/statoverride")).unwrap_or_default();
    for name in overrides.lines().flat_map(|line| line.split(' ').take(2)) {
        accounts.users.remove(name);
        accounts.groups.remove(name);
    }

    // A process's folder belongs to its user and group.
    let processes = fs::read_dir(root.join("proc")).into_iter().flatten().flatten();
    for metadata in processes.filter_map(|process| process.metadata().ok()) {
        drop_owners(&mut accounts, &metadata);
    }

    let skipped = foreign_mounts();
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    // The files of daemons are near the top, as in `/var/lib/NAME`, so the search goes level by level.
    let mut folders = VecDeque::from([root.to_owned()]);
    while let Some(folder) = folders.pop_front().filter(|_| !accounts.is_empty()) {
        let children = match fs::read_dir(folder) {
            Ok(children) => children,
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(_) => return Accounts::default(),
        };

        for child in children.flatten().filter(|child| !skipped.contains(&child.path())) {
            if Instant::now() >= deadline {
                return Accounts::default();
            }
            let Ok(metadata) = child.metadata() else { continue };
            drop_owners(&mut accounts, &metadata);
            if metadata.is_dir() {
                folders.push_back(child.path());
            }
        }
    }
    accounts
}

fn drop_owners(accounts: &mut Accounts, file: &fs::Metadata) {
    accounts.users.retain(|_, number| *number != file.uid());
    accounts.groups.retain(|_, number| *number != file.gid());
}

/// Returns the mount points of the file systems that are not searched.
fn foreign_mounts() -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    // A later mount hides an earlier one at the same place.
    let types: BTreeMap<&str, &str> = mounts
        .lines()
        .filter_map(|line| line.split(' ').nth(1).zip(line.split(' ').nth(2)))
        .collect();
    types
        .into_iter()
        .filter(|(_, kind)| !LOCAL_FILE_SYSTEMS.contains(kind))
        .map(|(place, _)| place.replace("\\040", " ").into())
        .collect()
}
