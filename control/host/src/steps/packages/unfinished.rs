//! Protects the rollback of packages from the unfinished updates of other components.
//!
//! An update or patch is *unfinished* if its installation or its restore was interrupted, or has failed. The agent
//! restores it later by itself, and so installs the versions that it had found. If a rollback had taken one of those
//! versions away in the meantime, it would come back although the rollback has reported success.
//!
//! The host has to check this, because the server forgets what is unfinished on a host that is removed and added again.

use anyhow::{Result, bail};
use hearsay_control::installer::{Record, unfinished};
use hearsay_control::model::release::Kind;

use super::PackageDetails;
use super::manager::PackageChange;
use crate::steps::component::ComponentFolder;
use crate::steps::kind::{StepContext, read_details};

/// Fails if the restore of an unfinished update would install one of the `undone` changes again.
pub(super) fn ensure_stays_undone(context: &StepContext, undone: &[PackageChange]) -> Result<()> {
    for record in awaiting_restore(context) {
        let PackageDetails { changes, .. } = read_details(&record)?;
        let mut returning = changes.iter().filter_map(|change| change.old.as_ref());
        let Some(package) = returning.find(|&old| undone.iter().any(|change| change.new == *old)) else {
            continue;
        };

        let subject = if record.release.is_patch() {
            "a patch".to_owned()
        } else {
            format!("the update to {}", record.release.title())
        };
        bail!(
            "{subject} did not finish here, and its restore would bring {} {} back: repeat this rollback when `hearsay \
             health` no longer shows {} as inconsistent",
            package.name,
            package.version,
            record.release.name
        );
    }
    Ok(())
}

/// Returns the unfinished package updates and patches of the other components, if they can be restored.
fn awaiting_restore(context: &StepContext) -> Vec<Record> {
    let mut components = ComponentFolder::all(context.component.data_folder()).unwrap_or_default();
    components.retain(|component| component.name() != context.component.name());

    // Unreadable records are skipped, because the agent cannot restore them either.
    components
        .iter()
        .filter_map(|component| unfinished(&component.records().ok()?).cloned())
        .filter(|record| {
            matches!(
                record.release.kind,
                Kind::Apt | Kind::Dnf | Kind::Patch | Kind::Configuration
            )
        })
        .filter(|record| !record.release.no_rollback)
        .collect()
}
