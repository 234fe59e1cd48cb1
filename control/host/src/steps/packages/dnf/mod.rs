//! Implements the package manager's interface for RPM packages, for updates and patches. dnf runs the transactions, or
//! yum where dnf is absent. rpm changes packages directly only to repair what an interrupted run has left.
//!
//! Only dnf 4 has been run. The support for yum and dnf 5 follows their source and manuals. With dnf 5, a restore that
//! also removes packages takes two transactions, and the key of a signed repository must already be imported.

mod download;
mod output;
mod transaction;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use hearsay_control::model::patch::Upgrade;
use hearsay_control::model::release::Kind;

use super::manager::{
    InstalledPackage, Package, PackageChange, PackageManager, Transaction, UndoPlanner, WantedPackages,
};
use super::needs::KeptPackage;
use crate::steps::kind::StepContext;
use crate::steps::lock;
use crate::steps::shell::{OutputMode, is_on_path, tool_command};
use output::{PACKAGE_FORMAT, parse_package, parse_problem};

/// The options with which rpm installs package files over any installed version.
const RPM_UPGRADE_OPTIONS: [&str; 4] = ["--upgrade", "--verbose", "--oldpackage", "--replacepkgs"];

/// The exit code of `check-update` if there are upgrades.
const UPGRADES_EXIT_CODE: i32 = 100;

pub(super) struct Dnf;

/// The program that resolves and runs transactions.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Frontend {
    Yum,
    Dnf4,
    Dnf5,
}

impl Frontend {
    /// Detects the frontend on `PATH`. dnf 5 is recognised by the target of the link `dnf`.
    fn detect() -> Self {
        let paths = std::env::var_os("PATH").unwrap_or_default();
        let dnf = std::env::split_paths(&paths).find_map(|folder| folder.join("dnf").canonicalize().ok());
        match dnf {
            Some(program) if program.ends_with("dnf5") => Self::Dnf5,
            None if is_on_path("yum") => Self::Yum,
            _ => Self::Dnf4,
        }
    }

    fn name(self) -> &'static str {
        if self == Self::Yum { "yum" } else { "dnf" }
    }
}

impl PackageManager for Dnf {
    fn kind(&self) -> Kind {
        Kind::Dnf
    }

    fn tools(&self) -> [&'static str; 2] {
        [Frontend::detect().name(), "rpm"]
    }

    fn database_path(&self, context: &mut StepContext) -> Result<PathBuf> {
        let folder = PathBuf::from(
            context
                .shell
                .capture("rpm", &mut tool_command("rpm", &["--eval", "%{_dbpath}"]))?
                .trim(),
        );
        Ok(["rpmdb.sqlite", "Packages.db", "Packages"]
            .map(|name| folder.join(name))
            .into_iter()
            .find(|path| path.exists())
            .unwrap_or(folder))
    }

    /// Waits until rpm's lock is free, without taking it. rpm takes the lock itself, and without a terminal it fails
    /// instead of waiting for it.
    fn await_lock(&self, context: &mut StepContext) -> Result<()> {
        let path = context
            .shell
            .capture("rpm", &mut tool_command("rpm", &["--eval", "%{_rpmlock_path}"]))?;
        context
            .shell
            .await_lock("rpm", || Ok((!lock::is_held(Path::new(path.trim()))).then_some(())))
    }

    /// Returns a version with and without its epoch and its release, since users may leave out either.
    fn version_spellings(&self, version: &str) -> Vec<String> {
        let forms = [version, version.split_once(':').map_or(version, |(_, rest)| rest)];
        let short = forms.map(|form| form.rsplit_once('-').map_or(form, |(short, _)| short));
        forms.into_iter().chain(short).map(str::to_owned).collect()
    }

    fn file_name(&self, package: &Package) -> String {
        format!("{}.rpm", full_name(package))
    }

    fn inspect_file(&self, context: &mut StepContext, file: &Path) -> Result<Package> {
        let text = query_file(context, file, PACKAGE_FORMAT).context("the file is not an RPM package")?;
        text.lines()
            .find_map(parse_package)
            .context("the file is not an RPM package")
    }

    fn installed(&self, context: &mut StepContext, names: &[&str]) -> Result<Vec<InstalledPackage>> {
        let mut query = tool_command(
            "rpm",
            &["--query", PACKAGE_FORMAT, if names.is_empty() { "--all" } else { "--" }],
        );
        query.args(names);
        let ended = context.shell.execute("rpm", &mut query, OutputMode::Captured)?;

        // A non-zero exit code is no failure by itself, because it is the number of packages that are not installed.
        let is_answer = ended.status.code().is_some() && !ended.stderr.contains("error:");
        let text = if is_answer {
            ended.stdout
        } else {
            ended.into_result("rpm")?
        };

        let packages = text
            .lines()
            .filter_map(parse_package)
            .filter(|package| names.is_empty() || names.contains(&&*package.name));
        let mut packages: Vec<Package> = packages.collect();
        packages.sort_by_key(full_name);
        packages.dedup();

        // An interrupted upgrade leaves both versions in the database.
        let is_alone = |package: &Package| packages.iter().filter(|other| other.is_same_package(package)).count() == 1;
        let installed = |package: &Package| InstalledPackage {
            package: package.clone(),
            is_complete: is_alone(package),
            is_held: false,
        };
        Ok(packages.iter().map(installed).collect())
    }

    fn owned_paths(&self, context: &mut StepContext, packages: &[&Package]) -> Result<String> {
        let mut paths = String::new();
        // The packages are listed in small groups, because `Shell` keeps only the end of a long output.
        for group in packages.chunks(20) {
            paths += &context.shell.capture(
                "rpm",
                tool_command("rpm", &["--query", "--list", "--"]).args(group.iter().copied().map(full_name)),
            )?;
        }
        Ok(paths)
    }

    fn scripts(&self, context: &mut StepContext, package: &Package) -> Result<String> {
        let mut query = tool_command("rpm", &["--query", "--scripts", "--", &full_name(package)]);
        context.shell.capture("rpm", &mut query)
    }

    fn refresh(&self, context: &mut StepContext) -> Result<()> {
        let name = Frontend::detect().name();
        context
            .shell
            .capture(name, &mut tool_command(name, &["clean", "expire-cache"]))?;
        let mut makecache = tool_command(name, &["--assumeyes", "--setopt=*.skip_if_unavailable=0", "makecache"]);
        context.shell.run(name, &mut makecache).map(drop)
    }

    fn pending_upgrades(&self, context: &mut StepContext) -> Result<Vec<Upgrade>> {
        let offered = check_update(context, &[])?;
        // Without names, this lists all installed packages.
        let installed = self.installed(context, &[])?;
        let security = if offered.is_empty() {
            Vec::new()
        } else {
            check_update(context, &["--security"])?
        };

        let upgrade = |new: &Package| {
            let old = installed.iter().rfind(|found| found.package.is_same_package(new))?;
            let mut upgrade = new.upgrade_from(Some(&old.package.version));
            upgrade.security = security.iter().any(|fixed| fixed.is_same_package(new));
            Some(upgrade)
        };
        Ok(offered
            .iter()
            .filter(|new| new.architecture != "src")
            .filter_map(upgrade)
            .collect())
    }

    fn resolve(&self, context: &mut StepContext, wanted: &WantedPackages, folder: &Path) -> Result<Vec<PackageChange>> {
        download::resolve(context, wanted, folder)
    }

    fn fetch_installed(&self, context: &mut StepContext, packages: &[&Package], folder: &Path) -> Result<()> {
        let labels: Vec<OsString> = packages.iter().map(|package| full_name(package).into()).collect();
        // Some frontends download nothing if one package is missing, so after a failure each package is tried alone.
        if download::fetch(context, "reinstall", &labels, folder).is_err() && labels.len() > 1 {
            for single in labels.chunks(1) {
                let _ = download::fetch(context, "reinstall", single, folder);
            }
        }
        Ok(())
    }

    fn unobtainable<'a>(&self, context: &mut StepContext, packages: &[&'a Package]) -> Result<Vec<&'a Package>> {
        if Frontend::detect() == Frontend::Yum {
            bail!("yum has no query for the files in its repositories");
        }

        let format = "--queryformat=%{name}-%{evr}.%{arch}\n";
        let mut query = tool_command("dnf", &["repoquery", "--quiet", "--available", format]);
        let listing = context
            .shell
            .capture("dnf", query.args(packages.iter().copied().map(full_name)))?;

        let is_missing = |package: &&Package| !listing.lines().any(|line| line == full_name(package));
        Ok(packages.iter().copied().filter(is_missing).collect())
    }

    fn is_installed_beside(&self, context: &mut StepContext, name: &str) -> bool {
        let mut query = tool_command("rpm", &["--query", "--provides", "--", name]);
        let provided = context.shell.capture("rpm", &mut query).unwrap_or_default();
        is_install_only(name, &provided)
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
        let mut mark = match (Frontend::detect(), is_dependency) {
            (Frontend::Yum, _) if !is_on_path("yumdb") => return Ok(()),
            (Frontend::Yum, _) => tool_command("yumdb", &["set", "reason", if is_dependency { "dep" } else { "user" }]),
            (Frontend::Dnf4, _) => {
                transaction::offline_command(&["mark", if is_dependency { "remove" } else { "install" }])
            }
            (Frontend::Dnf5, _) => {
                transaction::offline_command(&["mark", if is_dependency { "dependency" } else { "user" }])
            }
        };
        context
            .shell
            .capture("dnf mark", mark.args(packages.iter().copied().map(full_name)))
            .map(drop)
    }

    fn requested_packages(&self, context: &mut StepContext) -> Option<Vec<String>> {
        if Frontend::detect() == Frontend::Yum {
            return None;
        }

        let mut query =
            transaction::offline_command(&["repoquery", "--quiet", "--userinstalled", "--queryformat=%{name}\n"]);
        let names = context.shell.capture("dnf", &mut query).ok()?;
        Some(names.split_whitespace().map(str::to_owned).collect())
    }

    /// Finds what would break by letting rpm test the removals and the downgrades. rpm cannot test both in one
    /// transaction, so complaints that the other half of the restore would resolve are ignored.
    fn packages_to_keep(
        &self,
        context: &mut StepContext,
        changes: &[&PackageChange],
        old_files: &[PathBuf],
    ) -> Result<Vec<KeptPackage>> {
        let added: Vec<PackageChange> = changes
            .iter()
            .copied()
            .filter(|change| change.old.is_none())
            .cloned()
            .collect();
        let installed = self.installed_versions(context, &added)?;
        let added: Vec<InstalledPackage> = added
            .iter()
            .flat_map(|change| change.matching_installed(&installed))
            .collect();

        let mut erase = tool_command("rpm", &["--erase", "--test", "--"]);
        let mut downgrade = tool_command("rpm", &RPM_UPGRADE_OPTIONS);
        let mut errors = String::new();
        for trial in [
            erase.args(added.iter().map(|found| full_name(&found.package))),
            downgrade.arg("--test").args(old_files),
        ] {
            errors += &context.shell.execute("rpm", trial, OutputMode::Captured)?.stderr;
        }

        let mut needs = Vec::new();
        let is_undone = |name: &str| changes.iter().any(|change| change.new.name == name);
        // A problem reads like `lib >= 2 is needed by (installed) web-1.0-1.noarch`. The capability is `lib >= 2`, the
        // dependent is `web`, and the reason is the whole line.
        for (capability, dependent, is_installed, reason) in errors.lines().filter_map(parse_problem) {
            let mut query = tool_command("rpm", &["--query", "--whatprovides", PACKAGE_FORMAT, "--"]);
            let words = capability.split(' ').map(|word| {
                if capability.starts_with('(') {
                    word.trim_matches(['(', ')'])
                } else {
                    word
                }
            });
            let providers = context
                .shell
                .execute("rpm", query.args(words), OutputMode::Captured)?
                .stdout;
            let providers: Vec<_> = providers
                .lines()
                .filter_map(parse_package)
                .map(|package| package.name)
                .filter(|name| is_undone(name))
                .collect();

            // If a package that stays has the problem, the providers of the capability are kept. If an old version has
            // it, and no changed package provides the capability, that package itself is not downgraded.
            let kept = match is_installed {
                true if !is_undone(dependent) => providers,
                false if providers.is_empty() => vec![dependent.to_owned()],
                _ => continue,
            };
            needs.extend(
                kept.into_iter()
                    .map(|package| KeptPackage { package, reason: reason.to_owned() }),
            );
        }

        Ok(needs)
    }
}

/// Returns the upgrades that `check-update` lists with these options.
fn check_update(context: &mut StepContext, options: &[&str]) -> Result<Vec<Package>> {
    let name = Frontend::detect().name();
    let ended = context.shell.execute(
        name,
        tool_command(name, &["--quiet", "check-update"]).args(options),
        OutputMode::Captured,
    )?;
    let text = if ended.status.code() == Some(UPGRADES_EXIT_CODE) {
        ended.stdout
    } else {
        ended.into_result(name)?
    };
    Ok(output::parse_upgrades(&text))
}

/// Queries a package file with rpm. Without `--nomanifest`, rpm would read a text file as a list of packages.
fn query_file(context: &mut StepContext, file: &Path, option: &str) -> Result<String> {
    context.shell.capture(
        "rpm",
        tool_command("rpm", &["--query", "--package", "--nomanifest", option]).arg(file),
    )
}

/// Returns whether a package with these capabilities is installed beside its other versions instead of replacing them.
fn is_install_only(name: &str, provided: &str) -> bool {
    name == "kernel" || provided.contains("installonlypkg(")
}

/// Returns a package's full name, `name-version.architecture`, as rpm and dnf accept it.
fn full_name(Package { name, version, architecture }: &Package) -> String {
    format!("{name}-{version}.{architecture}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_may_leave_out_epoch_and_release() {
        let package = parse_package("web\t1:2.0-3.el9\tx86_64").unwrap();
        let has = |version| Dnf.has_version(&package, version);
        assert_eq!(["1:2.0-3.el9", "2.0-3.el9", "2.0", "1:2.0"].map(has), [true; 4]);
        assert_eq!(["2", "2.0-3", "2:2.0"].map(has), [false; 3]);
    }
}
