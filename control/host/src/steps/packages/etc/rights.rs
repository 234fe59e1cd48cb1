//! Names the accounts and rights that a restore of `/etc` has brought back. It does no IO.
//!
//! Somebody may have taken them away on purpose while the packages changed, which looks like the work of a script.

use std::collections::BTreeSet;
use std::path::Path;

use super::accounts::{GROUP, NAME, PASSWD, SHADOW, field, find, lines, members};
use super::plan::is_spare_copy;
use super::snapshot::{self, EntryKind, Snapshot};

/// The files and folders that say who may log in, or act as another user.
const ACCESS_PATHS: [&str; 7] = [
    "/etc/doas.conf",
    "/etc/pam.d",
    "/etc/polkit-1",
    "/etc/security",
    "/etc/ssh",
    "/etc/sudoers",
    "/etc/sudoers.d",
];

/// Describes what grants access at the `end` of a restore, and did not at its `start`.
pub(super) fn brought_back(start: &Snapshot, end: &Snapshot) -> BTreeSet<String> {
    let table = |path: &str| [start, end].map(|snapshot| lines(snapshot.get(Path::new(path))));
    let mut rights = BTreeSet::new();

    let [former_users, _] = table(PASSWD);
    for [former, present] in [PASSWD, SHADOW].map(table) {
        for line in present.into_iter().filter(|line| !former.contains(line)) {
            // Its settings include the shell and the day on which it expires.
            let part = if find(&former_users, line).is_some() {
                "the former settings of "
            } else {
                ""
            };
            rights.insert(format!("{part}the account {}", field(line, NAME)));
        }
    }

    let [former, present] = table(GROUP);
    for group in present {
        let known = BTreeSet::from_iter(find(&former, group).into_iter().flat_map(members));
        let returned = members(group).filter(|user| !known.contains(user));
        rights.extend(returned.map(|user| format!("{user} in the group {}", field(group, NAME))));
    }

    for path in snapshot::differing_paths(start, end) {
        let is_file = end.get(&path).is_some_and(|entry| entry.kind != EntryKind::Folder);
        if is_file && !is_spare_copy(&path) && ACCESS_PATHS.iter().any(|known| path.starts_with(known)) {
            rights.insert(format!("the former {}", path.display()));
        }
    }
    rights
}
