//! Keeps the recorded version of a package's component up to date when a patch, or the update of another package,
//! changes that package. Otherwise the component's health check would still expect the former version.

use anyhow::Result;
use hearsay_control::installer::Side;
use hearsay_control::model::release::Kind;

use super::manager::{PackageChange, PackageManager};
use crate::steps::component::ComponentFolder;
use crate::steps::kind::StepContext;

/// Rewrites the records of the other components whose packages are among the changes, so that they have the old or the
/// new version, as `side` selects. It is safe to repeat.
pub(super) fn update_recorded_versions(
    manager: &dyn PackageManager,
    context: &mut StepContext,
    changes: &[PackageChange],
    side: Side,
) -> Result<()> {
    for change in changes
        .iter()
        .filter(|change| change.new.name != context.component.name())
    {
        let Some(old) = &change.old else { continue };
        let (from, to) = if side == Side::New {
            (old, &change.new)
        } else {
            (&change.new, old)
        };
        // A record keeps the form in which the user wrote the version, such as without an epoch.
        let spellings = manager
            .version_spellings(&from.version)
            .into_iter()
            .zip(manager.version_spellings(&to.version));

        let component = ComponentFolder::new(context.component.data_folder(), &change.new.name);
        // Unreadable records are skipped, because their component is reported as inconsistent already.
        for mut record in component.records().unwrap_or_default() {
            let is_package = record.stands() && matches!(record.release.kind, Kind::Apt | Kind::Dnf);
            let found = spellings
                .clone()
                .find(|(from, to)| is_package && *from == record.release.version && from != to);
            if let Some((_, version)) = found {
                record.release.version = version;
                component.write_record(&record)?;
            }
        }
    }
    Ok(())
}
