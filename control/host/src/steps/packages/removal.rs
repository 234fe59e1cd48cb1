//! Finds the files that the restore of an update or patch would delete, because the update has added their packages.

use anyhow::Result;
use hearsay_control::installer::Record;

use super::manager::Package;
use super::{Packages, apt};
use crate::steps::kind::{Footprint, StepContext};
use crate::steps::usage::without_usr_prefix;

impl Packages {
    pub(super) fn files_of_added_packages(&self, context: &mut StepContext, record: &Record) -> Result<Footprint> {
        let (mut changes, _) = self.plan_restore(context, record)?;
        changes.retain(|change| change.old.is_none());

        // Versions that are installed side by side, as a kernel's are, share their name with the version that stays.
        let installed = self.0.installed_versions(context, &changes)?;
        let added = changes.iter().flat_map(|change| change.matching_installed(&installed));
        let added = Vec::from_iter(added.map(|found| found.package));
        if added.is_empty() {
            return Ok(Footprint::default());
        }

        // Folders are left out, because many packages own a folder such as /etc.
        let listed = self.0.owned_paths(context, &Vec::<&Package>::from_iter(&added))?;
        let paths = listed
            .lines()
            .filter_map(|path| path.strip_prefix('/'))
            .map(apt::in_root);
        let files = paths
            .filter(|path| !path.is_dir())
            .map(|path| without_usr_prefix(&path.to_string_lossy()).to_owned())
            .collect();
        Ok(Footprint { files, folders: Vec::new() })
    }
}
