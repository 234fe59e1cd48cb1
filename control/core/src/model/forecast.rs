//! Foretells which packages of an update or patch could not be rolled back. A dry run contacts no host, so the forecast
//! rests on each host's last search for pending upgrades.

use super::patch::{Choice, Pending, Upgrade};
use super::release::{Kind, Release};

/// Returns whether a release changes packages, and wants to be able to roll them back.
#[must_use]
pub fn applies_to(release: &Release) -> bool {
    let is_only_reboot = release.patch.as_ref().is_some_and(Choice::is_only_reboot);
    matches!(release.kind, Kind::Apt | Kind::Dnf | Kind::Patch) && !release.no_rollback && !is_only_reboot
}

/// Returns the warnings for one host. `pending` is the result of its last search, if it has made one.
#[must_use]
pub fn warnings(release: &Release, pending: Option<&Pending>) -> Vec<String> {
    let unknown = |cause: &str| format!("it is unknown whether a rollback would have the old files, since {cause}");
    let Some(pending) = pending else {
        return vec![unknown(
            "this host has not searched for updates: run `hearsay patch ls`",
        )];
    };
    if !pending.old_files_checked {
        return vec![unknown("this host's last search did not look for them")];
    }

    let mut warnings = Vec::new();
    if pending.outdated {
        warnings.push("packages have changed since this host's last search: run `hearsay patch ls`".to_owned());
    }

    let lacking = pending
        .packages
        .iter()
        .filter(|upgrade| upgrade.no_old_file && is_chosen(release, upgrade));
    let names = Vec::from_iter(lacking.map(|upgrade| {
        let version = upgrade.old.as_deref().unwrap_or_default();
        format!("{} {version}", upgrade.name)
    }));
    if !names.is_empty() {
        let consequence = match release {
            Release { repack: true, .. } => "so apt's hosts will rebuild these packages",
            Release { previous: Some(_), .. } => "so preparing fails unless --previous has them all",
            _ => "so preparing would fail without --repack (only with apt), --previous FILE or --no-rollback",
        };
        warnings.push(format!(
            "a rollback lacks old files, {consequence}: {}",
            names.join(", ")
        ));
    }
    warnings
}

/// Returns whether the release names the package of an upgrade. The packages that change with it are not known here.
fn is_chosen(release: &Release, upgrade: &Upgrade) -> bool {
    let Some(choice) = &release.patch else {
        let is_installed = upgrade.old.as_ref() == Some(&release.version);
        return upgrade.name == release.name && (!is_installed || release.force);
    };

    let is_deferred = upgrade.phased && !upgrade.security && choice.packages.is_empty();
    let is_pinned = choice.pinned().any(|(name, _)| name == upgrade.name);
    is_pinned || (choice.includes(upgrade) && !upgrade.kept_back && !is_deferred)
}
