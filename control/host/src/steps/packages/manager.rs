//! Defines `PackageManager`, the interface through which updates and patches use apt or dnf, and the types for
//! packages, changes and transactions that it works with.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use hearsay_control::installer::Side;
use hearsay_control::model::patch::Upgrade;
use hearsay_control::model::release::Kind;
use serde::{Deserialize, Serialize};

use super::needs::KeptPackage;
use crate::steps::kind::StepContext;

/// A version of a package.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Package {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) architecture: String,
}

/// A package in the host's database.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct InstalledPackage {
    pub(super) package: Package,
    /// False if its installation or removal did not finish.
    pub(super) is_complete: bool,
    pub(super) is_held: bool,
}

/// The change of one package in an update or patch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct PackageChange {
    /// The version that was installed before, or `None` if the update adds the package.
    pub(super) old: Option<Package>,
    pub(super) new: Package,
    /// True if the package is installed beside its other versions, as kernels are with RPM.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_beside: bool,
    /// True if the update removes the package. Both `old` and `new` are then the installed version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_removal: bool,
    /// This field is unused. It is still written, because an agent of release 0.1.4 cannot read a record without it.
    #[serde(default)]
    round: u32,
}

/// Packages that a transaction must install.
#[derive(Debug, Default)]
pub(super) struct WantedPackages {
    /// Packages with the version that a user wrote, and without an architecture. Other packages from the same source
    /// change with them where that is needed. An empty version leaves the choice to the manager.
    pub(super) pinned: Vec<Package>,
    /// The stored file of the only pinned package, if the user gave a file instead of using a repository.
    pub(super) file: Option<PathBuf>,
    /// Upgrades that the manager has offered.
    pub(super) offered: Vec<Package>,
    /// The names of the packages that the same transaction removes.
    pub(super) unwanted: Vec<String>,
}

/// One run of the package manager on stored files.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// The packages to install, each with its file.
    pub(super) installed: Vec<(Package, PathBuf)>,
    pub(super) removed: Vec<Package>,
    /// True if needrestart, which a hook of apt may run, is told to do nothing.
    pub(super) suspends_needrestart: bool,
    /// True if it removes only packages that an update has added. The host has done without those, however vital they
    /// are.
    pub(super) is_undoing: bool,
}

/// A package manager.
pub(super) trait PackageManager {
    fn kind(&self) -> Kind;

    /// Returns the names of the programs that this manager needs.
    fn tools(&self) -> [&'static str; 2];

    /// Returns the folder below which the packages are installed.
    fn root(&self) -> PathBuf {
        PathBuf::from("/")
    }

    /// Returns the path of the package database, a file that changes whenever the installed packages do.
    fn database_path(&self, context: &mut StepContext) -> Result<PathBuf>;

    /// Waits until no other program changes packages.
    fn await_lock(&self, context: &mut StepContext) -> Result<()>;

    /// Returns the ways in which users may write a version. Each way has a fixed position in the list, so that the
    /// spellings of two versions can be paired.
    fn version_spellings(&self, version: &str) -> Vec<String>;

    fn has_version(&self, package: &Package, version: &str) -> bool {
        self.version_spellings(&package.version)
            .iter()
            .any(|spelling| spelling == version)
    }

    fn file_name(&self, package: &Package) -> String;

    /// Returns the package in a file.
    fn inspect_file(&self, context: &mut StepContext, file: &Path) -> Result<Package>;

    /// Returns the installed packages with these names, or all installed packages if `names` is empty.
    fn installed(&self, context: &mut StepContext, names: &[&str]) -> Result<Vec<InstalledPackage>>;

    /// Returns the paths that installed packages own, one in each line.
    fn owned_paths(&self, context: &mut StepContext, packages: &[&Package]) -> Result<String>;

    /// Returns the text of the scripts that run when an installed package is installed or removed.
    fn scripts(&self, context: &mut StepContext, package: &Package) -> Result<String>;

    /// Returns the configuration files that no installed package has, and that the manager would never install again if
    /// they were deleted.
    fn remembered_files(&self, _context: &mut StepContext) -> BTreeSet<PathBuf> {
        BTreeSet::new()
    }

    /// Makes the system's tools forget configuration files that a restore has deleted, so that they can be installed
    /// again.
    fn forget_files(&self, _context: &mut StepContext, _deleted: &[PathBuf]) {}

    /// Returns whether needrestart would restart daemons after a transaction, without being asked.
    fn runs_needrestart(&self, _context: &mut StepContext) -> bool {
        false
    }

    /// Downloads the package lists of the repositories again. Fails if one of the lists is unavailable.
    fn refresh(&self, context: &mut StepContext) -> Result<()>;

    /// Returns the upgrades that the repositories offer.
    fn pending_upgrades(&self, context: &mut StepContext) -> Result<Vec<Upgrade>>;

    /// Puts the files of the wanted packages and of their missing dependencies into a folder. Returns their changes,
    /// without the old versions. Fails if a package would be removed, or the disk is too small.
    fn resolve(&self, context: &mut StepContext, wanted: &WantedPackages, folder: &Path) -> Result<Vec<PackageChange>>;

    /// Puts the files of installed packages into a folder, as far as a cache or a repository has them.
    fn fetch_installed(&self, context: &mut StepContext, packages: &[&Package], folder: &Path) -> Result<()>;

    /// Returns those of the installed packages whose files neither a cache nor a repository has.
    fn unobtainable<'a>(&self, context: &mut StepContext, packages: &[&'a Package]) -> Result<Vec<&'a Package>>;

    /// Returns whether new versions of an installed package are installed beside it, so that a rollback needs no file.
    fn is_installed_beside(&self, _context: &mut StepContext, _name: &str) -> bool {
        false
    }

    /// Rebuilds the file of an installed package from the host. `successor` is the file of its new version.
    fn repack(&self, _context: &mut StepContext, _package: &Package, _successor: &Path, _target: &Path) -> Result<()> {
        Err(anyhow!("only Debian packages can be rebuilt"))
    }

    /// Simulates a transaction, and fails unless it would install and remove exactly the packages that it lists.
    fn simulate(&self, context: &mut StepContext, transaction: &Transaction) -> Result<()>;

    /// Runs a transaction without a repository. Edited configuration files are kept, and installed packages stay marked
    /// as requested or as dependencies. Added packages are marked as dependencies.
    fn run(&self, context: &mut StepContext, transaction: &Transaction) -> Result<()>;

    /// Undoes changes, even if the run that made them was interrupted. `plan` supplies the transaction.
    fn undo(&self, context: &mut StepContext, changes: &[PackageChange], plan: &UndoPlanner<'_>) -> Result<()>;

    /// Marks installed packages as dependencies, or as requested.
    fn mark(&self, context: &mut StepContext, packages: &[&Package], is_dependency: bool) -> Result<()>;

    /// Returns the names of the packages that were installed on request, or `None` if the manager cannot tell.
    fn requested_packages(&self, context: &mut StepContext) -> Option<Vec<String>>;

    /// Returns the packages that must be kept because something would break if these changes were undone with the `old`
    /// files.
    fn packages_to_keep(
        &self,
        context: &mut StepContext,
        changes: &[&PackageChange],
        old: &[PathBuf],
    ) -> Result<Vec<KeptPackage>>;

    /// Returns the installed versions of the packages that these changes concern.
    fn installed_versions(
        &self,
        context: &mut StepContext,
        changes: &[PackageChange],
    ) -> Result<Vec<InstalledPackage>> {
        let names: Vec<&str> = changes.iter().map(|change| &*change.new.name).collect();
        if names.is_empty() {
            Ok(Vec::new())
        } else {
            self.installed(context, &names)
        }
    }
}

/// A function that returns the transaction which undoes an update from the host's present state. If its flag is true,
/// the transaction includes all old files, even those of packages that are at their old version already.
pub(super) type UndoPlanner<'a> = dyn Fn(&mut StepContext, bool) -> Result<Transaction> + 'a;

impl Package {
    pub(super) fn new(name: &str, version: &str, architecture: &str) -> Self {
        Self {
            name: name.to_owned(),
            version: version.to_owned(),
            architecture: architecture.to_owned(),
        }
    }

    /// Returns whether both are the same package apart from the version, so that installing one replaces the other.
    pub(super) fn is_same_package(&self, other: &Self) -> bool {
        let is_neutral = |package: &Self| matches!(&*package.architecture, "all" | "noarch");
        self.name == other.name && (self.architecture == other.architecture || is_neutral(self) || is_neutral(other))
    }

    /// Describes the upgrade from the version `old` to this version.
    pub(super) fn upgrade_from(&self, old: Option<&str>) -> Upgrade {
        Upgrade {
            name: self.name.clone(),
            architecture: self.architecture.clone(),
            old: old.map(str::to_owned),
            new: self.version.clone(),
            ..Upgrade::default()
        }
    }
}

impl PackageChange {
    pub(super) fn adding(new: Package) -> Self {
        Self {
            old: None,
            new,
            is_beside: false,
            is_removal: false,
            round: 0,
        }
    }

    pub(super) fn removing(installed: Package) -> Self {
        Self {
            old: Some(installed.clone()),
            is_removal: true,
            ..Self::adding(installed)
        }
    }

    /// Returns the change from the new version to the old one, or `None` if this one adds its package.
    pub(super) fn reversed(&self) -> Option<Self> {
        Some(Self {
            old: self.package_at(Side::New).cloned(),
            ..Self::adding(self.old.clone()?)
        })
    }

    /// Returns the entries of `installed` that are versions of this change's package. For a package that is installed
    /// side by side, only the new version counts.
    pub(super) fn matching_installed(&self, installed: &[InstalledPackage]) -> Vec<InstalledPackage> {
        let is_match = |entry: &&InstalledPackage| {
            if self.is_beside {
                entry.package == self.new
            } else {
                entry.package.is_same_package(&self.new)
            }
        };
        installed
            .iter()
            .filter(is_match)
            .map(|entry| InstalledPackage {
                is_complete: entry.is_complete || self.is_beside,
                ..entry.clone()
            })
            .collect()
    }

    /// Returns the old or the new version of the package. An added package has no old one, and a removed one no new.
    pub(super) fn package_at(&self, side: Side) -> Option<&Package> {
        if side == Side::New {
            (!self.is_removal).then_some(&self.new)
        } else {
            self.old.as_ref()
        }
    }

    /// Returns whether the host has exactly the old or exactly the new state of this package, as `side` selects.
    pub(super) fn is_at(&self, side: Side, installed: &[InstalledPackage]) -> bool {
        let found = self.matching_installed(installed);
        found.iter().all(|found| found.is_complete)
            && found.iter().map(|found| &found.package).eq(self.package_at(side))
    }
}

impl Transaction {
    pub(super) fn is_empty(&self) -> bool {
        self.installed.is_empty() && self.removed.is_empty()
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.installed.iter().map(|(_, file)| file)
    }
}

/// Returns the error for an update that would remove a package.
pub(super) fn removal_error(name: &str) -> anyhow::Error {
    anyhow!("this update would remove the package {name}: remove that first, or choose another version")
}
