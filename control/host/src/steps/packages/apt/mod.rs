//! Implements the package manager's interface for Debian packages, for updates and patches. apt runs the transactions,
//! and dpkg changes packages directly only to repair what an interrupted run has left.

mod database;
mod needrestart;
mod output;
mod relations;
mod repack;
mod resolve;
mod transaction;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use hearsay_control::model::patch::Upgrade;
use hearsay_control::model::release::Kind;

use super::manager::{
    InstalledPackage, Package, PackageChange, PackageManager, Transaction, UndoPlanner, WantedPackages,
};
use super::needs::KeptPackage;
use crate::steps::kind::StepContext;
use crate::steps::lock;
use crate::steps::shell::{OutputMode, tool_command};
use relations::PackageRelations;

/// The lock of a frontend such as apt, which holds it across several runs of dpkg.
const FRONTEND_LOCK: &str = "var/lib/dpkg/lock-frontend";
/// The lock of dpkg itself.
const DPKG_LOCK: &str = "var/lib/dpkg/lock";
/// The lock of apt's package lists.
const LISTS_LOCK: &str = "var/lib/apt/lists/lock";

const ARCHIVE_CACHE: &str = "var/cache/apt/archives";

pub(super) struct Apt;

impl PackageManager for Apt {
    fn kind(&self) -> Kind {
        Kind::Apt
    }

    fn tools(&self) -> [&'static str; 2] {
        ["apt-get", "dpkg"]
    }

    fn root(&self) -> PathBuf {
        in_root("")
    }

    fn database_path(&self, _: &mut StepContext) -> Result<PathBuf> {
        Ok(database_path())
    }

    fn await_lock(&self, context: &mut StepContext) -> Result<()> {
        if context.package_lock.is_none() {
            let take = || Ok(lock::try_take(&in_root(FRONTEND_LOCK))?.filter(|_| !lock::is_held(&in_root(DPKG_LOCK))));
            context.package_lock = Some(context.shell.await_lock("dpkg", take)?);
        }
        Ok(())
    }

    fn version_spellings(&self, version: &str) -> Vec<String> {
        vec![version.to_owned()]
    }

    /// Returns the name that apt gives to the file of a package.
    fn file_name(&self, Package { name, version, architecture }: &Package) -> String {
        format!("{name}_{}_{architecture}.deb", version.replace(':', "%3a"))
    }

    fn inspect_file(&self, context: &mut StepContext, file: &Path) -> Result<Package> {
        let fields = query_file(context, file, "${Package}\t${Version}\t${Architecture}");
        let fields = fields.context("the file is not a Debian package")?;

        let mut fields = fields.split('\t');
        let mut next = || fields.next().unwrap_or_default();
        Ok(Package::new(next(), next(), next()))
    }

    fn installed(&self, context: &mut StepContext, names: &[&str]) -> Result<Vec<InstalledPackage>> {
        let text = query_installed(context, "${Package}\t${Version}\t${Architecture}\t${Status}\n", names)?;
        Ok(text.lines().filter_map(output::parse_installed).collect())
    }

    fn owned_paths(&self, context: &mut StepContext, packages: &[&Package]) -> Result<String> {
        let mut paths = String::new();
        // The packages are listed in small groups, because `Shell` keeps only the end of a long output.
        for group in packages.chunks(20) {
            let mut list = tool_command("dpkg-query", &["--listfiles", "--"]);
            paths += &context
                .shell
                .capture("dpkg-query", list.args(group.iter().copied().map(qualified_name)))?;
        }
        Ok(paths)
    }

    fn scripts(&self, _: &mut StepContext, package: &Package) -> Result<String> {
        database::scripts(package)
    }

    fn remembered_files(&self, context: &mut StepContext) -> BTreeSet<PathBuf> {
        database::remembered_conffiles(context).unwrap_or_default()
    }

    fn forget_files(&self, context: &mut StepContext, deleted: &[PathBuf]) {
        database::forget_in_ucf(context, deleted);
    }

    fn runs_needrestart(&self, context: &mut StepContext) -> bool {
        needrestart::restarts_daemons(context)
    }

    fn refresh(&self, context: &mut StepContext) -> Result<()> {
        context
            .shell
            .await_lock("apt", || Ok((!lock::is_held(&in_root(LISTS_LOCK))).then_some(())))?;
        let mut update = tool_command(
            "apt-get",
            &["update", "--option=quiet=1", "--option=APT::Update::Error-Mode=any"],
        );
        output::check_success(
            context
                .shell
                .execute("apt-get update", &mut update, OutputMode::Logged)?,
        )
        .map(drop)
    }

    fn pending_upgrades(&self, context: &mut StepContext) -> Result<Vec<Upgrade>> {
        resolve::pending_upgrades(context)
    }

    fn resolve(&self, context: &mut StepContext, wanted: &WantedPackages, folder: &Path) -> Result<Vec<PackageChange>> {
        Ok(resolve::fetch(context, wanted, folder)?
            .into_iter()
            .map(PackageChange::adding)
            .collect())
    }

    fn fetch_installed(&self, context: &mut StepContext, packages: &[&Package], folder: &Path) -> Result<()> {
        // Returns whether the copy has succeeded. A partial copy is removed.
        let copy_from_cache = |package: &Package| {
            let name = self.file_name(package);
            fs::copy(in_root(ARCHIVE_CACHE).join(&name), folder.join(&name))
                .inspect_err(|_| drop(fs::remove_file(folder.join(&name))))
                .is_ok()
        };

        let uncached: Vec<&Package> = packages
            .iter()
            .copied()
            .filter(|package| !copy_from_cache(package))
            .collect();
        resolve::download_available(context, &uncached, folder)
    }

    fn unobtainable<'a>(&self, context: &mut StepContext, packages: &[&'a Package]) -> Result<Vec<&'a Package>> {
        let mut missing = packages.to_vec();
        missing.retain(|package| !in_root(ARCHIVE_CACHE).join(self.file_name(package)).exists());

        let available = resolve::available(context, &missing)?;
        missing.retain(|package| !available.contains(package));
        Ok(missing)
    }

    fn repack(&self, context: &mut StepContext, package: &Package, successor: &Path, target: &Path) -> Result<()> {
        repack::repack(context, package, successor, target)
    }

    fn simulate(&self, context: &mut StepContext, transaction: &Transaction) -> Result<()> {
        transaction::rehearse(context, transaction)
    }

    fn run(&self, context: &mut StepContext, transaction: &Transaction) -> Result<()> {
        transaction::run(context, transaction)
    }

    fn undo(&self, context: &mut StepContext, changes: &[PackageChange], plan: &UndoPlanner<'_>) -> Result<()> {
        transaction::undo(context, changes, plan)
    }

    fn mark(&self, context: &mut StepContext, packages: &[&Package], is_dependency: bool) -> Result<()> {
        let mut mark = tool_command("apt-mark", &[if is_dependency { "auto" } else { "manual" }, "--"]);
        context
            .shell
            .capture("apt-mark", mark.args(packages.iter().copied().map(qualified_name)))
            .map(drop)
    }

    fn requested_packages(&self, context: &mut StepContext) -> Option<Vec<String>> {
        let names = context
            .shell
            .capture("apt-mark", &mut tool_command("apt-mark", &["showmanual"]))
            .ok()?;
        Some(
            names
                .lines()
                .map(|name| name.split(':').next().unwrap_or(name).to_owned())
                .collect(),
        )
    }

    fn packages_to_keep(
        &self,
        context: &mut StepContext,
        changes: &[&PackageChange],
        old: &[PathBuf],
    ) -> Result<Vec<KeptPackage>> {
        let format = format!("--showformat=${{db:Status-Status}} {}", relations::RELATIONS_FORMAT);
        let listing = context
            .shell
            .capture("dpkg-query", &mut tool_command("dpkg-query", &["--show", &format]))?;
        let installed = listing
            .lines()
            .filter_map(|line| line.split_once(' '))
            .filter(|(state, _)| !matches!(*state, "not-installed" | "config-files"));

        // Undoing the changes removes the packages in `going`, and installs those in `coming` from the `old` files.
        let (going, staying): (Vec<_>, Vec<_>) = installed
            .filter_map(|(_, line)| PackageRelations::parse(line))
            .partition(|entry| {
                let package = Package::new(entry.name, "", entry.architecture);
                changes.iter().any(|change| change.new.is_same_package(&package))
            });

        let old = old
            .iter()
            .map(|file| query_file(context, file, relations::RELATIONS_FORMAT))
            .collect::<Result<String, _>>()?;
        let coming: Vec<_> = old.lines().filter_map(PackageRelations::parse).collect();

        // Each comparison of versions runs dpkg, so the results are cached. Errors are reported afterwards.
        let mut answers = BTreeMap::new();
        let kept = relations::packages_to_keep([&staying, &going, &coming], &mut |comparison| {
            let mut compare = tool_command("dpkg", &["--compare-versions"]);
            let ask = || {
                context
                    .shell
                    .execute("dpkg", compare.args(comparison), OutputMode::Captured)
                    .map(|ended| ended.status.success())
            };
            matches!(answers.entry(comparison.join(" ")).or_insert_with(ask), Ok(true))
        });

        answers.into_values().find_map(Result::err).map_or(Ok(kept), Err)
    }
}

/// Returns whether the agent manages the packages below `DPKG_ROOT` instead of those of its machine.
pub(in crate::steps) fn uses_dpkg_root() -> bool {
    in_root("") != Path::new("/")
}

/// Resolves a path below `DPKG_ROOT`, or below `/` if that variable is not set.
pub(super) fn in_root(path: &str) -> PathBuf {
    Path::new("/")
        .join(std::env::var_os("DPKG_ROOT").unwrap_or_default())
        .join(path)
}

/// Returns the path of dpkg's list of installed packages.
pub(super) fn database_path() -> PathBuf {
    in_root("var/lib/dpkg/status")
}

/// Returns fields of the known packages with these names, in a format of `dpkg-query`. Without names, it lists all
/// packages.
fn query_installed(context: &mut StepContext, format: &str, names: &[&str]) -> Result<String> {
    let mut query = tool_command("dpkg-query", &["--show", "--showformat", format, "--"]);
    let ended = context
        .shell
        .execute("dpkg-query", query.args(names), OutputMode::Captured)?;
    // The exit code 1 only says that one of the packages is unknown.
    if ended.status.code() == Some(1) {
        Ok(ended.stdout)
    } else {
        ended.into_result("dpkg-query")
    }
}

/// Returns fields of a package file, in a format of `dpkg-deb`.
fn query_file(context: &mut StepContext, file: &Path, format: &str) -> Result<String> {
    context.shell.capture(
        "dpkg-deb",
        tool_command("dpkg-deb", &["--show", "--showformat", format]).arg(file),
    )
}

/// Returns a package's name as `name:architecture`, or only the name if it has no specific architecture.
fn qualified_name(package: &Package) -> String {
    match &*package.architecture {
        "all" | "" => package.name.clone(),
        architecture => format!("{}:{architecture}", package.name),
    }
}
