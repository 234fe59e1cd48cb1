//! Finds the package versions that earlier patches have installed on one group of hosts, so that another patch can
//! install the same versions on the next group.
//!
//! Each patch lists its package changes once, and each of its hosts has the positions of its own changes in that list.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use crate::model::patch::{Choice, TestedVersions};
use crate::model::update::{HostState, SavedUpdate};

/// The largest size of the versions as JSON, in bytes. They reach a host within one argument of a command, which Linux
/// limits to 128 KiB.
const TESTED_BYTES_MAX: usize = 96 << 10;

/// Returns the versions that successful `patches` have installed on the hosts for which `is_tester` holds. Of several
/// versions of a package, that of the latest patch counts. The names and patterns of `choice` narrow the result.
///
/// An operating system is listed as soon as a tester has it, even if none of its packages is chosen.
///
/// # Errors
/// No patch has changed a package on these hosts, or there are too many versions.
pub fn tested_versions(
    patches: &[SavedUpdate],
    is_tester: impl Fn(&str) -> bool,
    choice: &Choice,
) -> Result<TestedVersions> {
    let mut patches = Vec::from_iter(patches.iter().filter(|saved| saved.update.state.is_applied()));
    patches.sort_by_key(|saved| saved.update.id);

    let mut tested = TestedVersions::new();
    for SavedUpdate { update, hosts } in patches {
        let testers = hosts
            .iter()
            .filter(|row| row.state == HostState::Updated && is_tester(&row.host));
        let positions = testers.flat_map(|row| row.packages.iter().flatten());

        for planned in positions.filter_map(|&position| update.packages.get(position)) {
            let versions = tested.entry(planned.system.clone()).or_default();
            let upgrade = &planned.upgrade;
            // A later version of a package contains the security update of an earlier one, whatever its own origin.
            if choice.includes(upgrade) || versions.contains_key(&upgrade.name) {
                versions.insert(upgrade.name.clone(), upgrade.new.clone());
            }
        }
    }

    if tested.is_empty() {
        bail!("`like` names no successful patch that has changed a package: patch the first group");
    }
    if serde_json::to_vec(&tested).is_ok_and(|json| json.len() > TESTED_BYTES_MAX) {
        let count: usize = tested.values().map(BTreeMap::len).sum();
        bail!("`like` has {count} versions, which are too many for one patch: choose some packages by name or pattern");
    }
    Ok(tested)
}
