//! Implements the package manager's interface for RPM packages, for updates and patches. dnf runs the transactions, or
//! yum where dnf is absent. rpm changes packages directly only to repair what an interrupted run has left.

mod download;
mod output;
mod transaction;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use control::model::patch::Upgrade;
use control::model::release::Kind;

use super::manager::{Change, Installed, Manager, Package, Planner, Transaction, Wanted};
use super::needs::Need;
use crate::steps::kind::Bench;
use crate::steps::lock;
use crate::steps::shell::{Mode, has, tool};
use output::{FORMAT, parse, parse_problem};

/// The options with which rpm installs package files over any installed version.
const UPGRADE: [&str; 4] = ["--upgrade", "--verbose", "--oldpackage", "--replacepkgs"];

/// The exit code of `check-update` if there are upgrades.
const HAS_UPGRADES: i32 = 100;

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
    fn find() -> Self {
        let paths = std::env::var_os("PATH").unwrap_or_default();
        let dnf = std::env::split_paths(&paths).find_map(|folder| folder.join("dnf").canonicalize().ok());
        match dnf {
            Some(program) if program.ends_with("dnf5") => Self::Dnf5,
            None if has("yum") => Self::Yum,
            _ => Self::Dnf4,
        }
    }

    fn name(self) -> &'static str {
        if self == Self::Yum { "yum" } else { "dnf" }
    }
}

impl Manager for Dnf {
    fn kind(&self) -> Kind {
        Kind::Dnf
    }

    fn tools(&self) -> [&'static str; 2] {
        [Frontend::find().name(), "rpm"]
    }

    fn database(&self, context: &mut Bench) -> Result<PathBuf, String> {
        let folder = PathBuf::from(
            context
                .shell
                .ask("rpm", &mut tool("rpm", &["--eval", "%{_dbpath}"]))?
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
    fn acquire(&self, context: &mut Bench) -> Result<(), String> {
        let path = context
            .shell
            .ask("rpm", &mut tool("rpm", &["--eval", "%{_rpmlock_path}"]))?;
        context
            .shell
            .await_lock("rpm", || Ok((!lock::is_held(Path::new(path.trim()))).then_some(())))
    }

    /// Returns a version with and without its epoch and its release, since users may leave out either.
    fn spellings(&self, version: &str) -> Vec<String> {
        let forms = [version, version.split_once(':').map_or(version, |(_, rest)| rest)];
        let short = forms.map(|form| form.rsplit_once('-').map_or(form, |(short, _)| short));
        forms.into_iter().chain(short).map(str::to_owned).collect()
    }

    fn file_name(&self, package: &Package) -> String {
        format!("{}.rpm", label(package))
    }

    fn inspect(&self, context: &mut Bench, file: &Path) -> Result<Package, String> {
        let text = query(context, file, FORMAT).map_err(|error| format!("the file is not an RPM package: {error}"))?;
        text.lines()
            .find_map(parse)
            .ok_or_else(|| "the file is not an RPM package".to_owned())
    }

    fn installed(&self, context: &mut Bench, names: &[&str]) -> Result<Vec<Installed>, String> {
        let mut query = tool(
            "rpm",
            &["--query", FORMAT, if names.is_empty() { "--all" } else { "--" }],
        );
        query.args(names);
        let ended = context.shell.execute("rpm", &mut query, Mode::Asked)?;

        // A non-zero exit code is no failure by itself, because it is the number of packages that are not installed.
        let is_answer = ended.status.code().is_some() && !ended.error.contains("error:");
        let text = if is_answer { ended.out } else { ended.success("rpm")? };

        let packages = text
            .lines()
            .filter_map(parse)
            .filter(|package| names.is_empty() || names.contains(&&*package.name));
        let mut packages: Vec<Package> = packages.collect();
        packages.sort_by_key(label);
        packages.dedup();

        // An interrupted upgrade leaves both versions in the database.
        let is_alone = |package: &Package| packages.iter().filter(|other| other.is_same(package)).count() == 1;
        let installed = |package: &Package| Installed {
            package: package.clone(),
            is_complete: is_alone(package),
            is_held: false,
        };
        Ok(packages.iter().map(installed).collect())
    }

    fn contents(&self, context: &mut Bench, packages: &[&Package]) -> Result<String, String> {
        let mut paths = String::new();
        // The packages are listed in small groups, because `Shell` keeps only the end of a long output.
        for group in packages.chunks(20) {
            paths += &context.shell.ask(
                "rpm",
                tool("rpm", &["--query", "--list", "--"]).args(group.iter().copied().map(label)),
            )?;
        }
        Ok(paths)
    }

    fn refresh(&self, context: &mut Bench) -> Result<(), String> {
        let name = Frontend::find().name();
        context.shell.ask(name, &mut tool(name, &["clean", "expire-cache"]))?;
        let mut makecache = tool(name, &["--assumeyes", "--setopt=*.skip_if_unavailable=0", "makecache"]);
        context.shell.run(name, &mut makecache).map(drop)
    }

    fn pending(&self, context: &mut Bench) -> Result<Vec<Upgrade>, String> {
        let offered = check_update(context, &[])?;
        let installed = self.installed(context, &[])?;
        let security = if offered.is_empty() {
            Vec::new()
        } else {
            check_update(context, &["--security"])?
        };

        let upgrade = |new: &Package| {
            let old = installed.iter().rfind(|found| found.package.is_same(new))?;
            let mut upgrade = new.upgrade(Some(&old.package.version));
            upgrade.security = security.iter().any(|fixed| fixed.is_same(new));
            Some(upgrade)
        };
        Ok(offered
            .iter()
            .filter(|new| new.architecture != "src")
            .filter_map(upgrade)
            .collect())
    }

    fn resolve(&self, context: &mut Bench, wanted: &Wanted, folder: &Path) -> Result<Vec<Change>, String> {
        download::resolve(context, wanted, folder)
    }

    fn fetch_installed(&self, context: &mut Bench, packages: &[&Package], folder: &Path) -> Result<(), String> {
        let labels: Vec<OsString> = packages.iter().map(|package| label(package).into()).collect();
        // Some frontends download nothing if one package is missing, so after a failure each package is tried alone.
        if download::fetch(context, "reinstall", &labels, folder).is_err() && labels.len() > 1 {
            for single in labels.chunks(1) {
                let _ = download::fetch(context, "reinstall", single, folder);
            }
        }
        Ok(())
    }

    fn rehearse(&self, context: &mut Bench, transaction: &Transaction) -> Result<(), String> {
        transaction::rehearse(context, transaction)
    }

    fn run(&self, context: &mut Bench, transaction: &Transaction) -> Result<(), String> {
        transaction::run(context, transaction)
    }

    fn undo(&self, context: &mut Bench, changes: &[Change], plan: &Planner<'_>) -> Result<(), String> {
        transaction::undo(context, changes, plan)
    }

    fn mark(&self, context: &mut Bench, packages: &[&Package], is_dependency: bool) -> Result<(), String> {
        let mut mark = match (Frontend::find(), is_dependency) {
            (Frontend::Yum, _) if !has("yumdb") => return Ok(()),
            (Frontend::Yum, _) => tool("yumdb", &["set", "reason", if is_dependency { "dep" } else { "user" }]),
            (Frontend::Dnf4, _) => transaction::offline(&["mark", if is_dependency { "remove" } else { "install" }]),
            (Frontend::Dnf5, _) => transaction::offline(&["mark", if is_dependency { "dependency" } else { "user" }]),
        };
        context
            .shell
            .ask("dnf mark", mark.args(packages.iter().copied().map(label)))
            .map(drop)
    }

    fn requested(&self, context: &mut Bench) -> Option<Vec<String>> {
        if Frontend::find() == Frontend::Yum {
            return None;
        }

        let mut query = transaction::offline(&["repoquery", "--quiet", "--userinstalled", "--queryformat=%{name}\n"]);
        let names = context.shell.ask("dnf", &mut query).ok()?;
        Some(names.split_whitespace().map(str::to_owned).collect())
    }

    /// Finds what would break by letting rpm test the removals and the downgrades. rpm cannot test both in one
    /// transaction, so complaints that the other half of the restore would resolve are ignored.
    fn needs(&self, context: &mut Bench, changes: &[&Change], old: &[PathBuf]) -> Result<Vec<Need>, String> {
        let added: Vec<Change> = changes
            .iter()
            .copied()
            .filter(|change| change.old.is_none())
            .cloned()
            .collect();
        let installed = self.state(context, &added)?;
        let added: Vec<Installed> = added.iter().flat_map(|change| change.found(&installed)).collect();

        let mut erase = tool("rpm", &["--erase", "--test", "--"]);
        let mut downgrade = tool("rpm", &UPGRADE);
        let mut errors = String::new();
        for trial in [
            erase.args(added.iter().map(|found| label(&found.package))),
            downgrade.arg("--test").args(old),
        ] {
            errors += &context.shell.execute("rpm", trial, Mode::Asked)?.error;
        }

        let mut needs = Vec::new();
        let is_undone = |name: &str| changes.iter().any(|change| change.new.name == name);
        for (capability, dependent, is_installed, reason) in errors.lines().filter_map(parse_problem) {
            let mut query = tool("rpm", &["--query", "--whatprovides", FORMAT, "--"]);
            let words = capability.split(' ').map(|word| {
                if capability.starts_with('(') {
                    word.trim_matches(['(', ')'])
                } else {
                    word
                }
            });
            let providers = context.shell.execute("rpm", query.args(words), Mode::Asked)?.out;
            let providers: Vec<_> = providers
                .lines()
                .filter_map(parse)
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
                    .map(|package| Need { package, reason: reason.to_owned() }),
            );
        }

        Ok(needs)
    }
}

/// Returns the upgrades that `check-update` lists with these options.
fn check_update(context: &mut Bench, options: &[&str]) -> Result<Vec<Package>, String> {
    let name = Frontend::find().name();
    let ended = context.shell.execute(
        name,
        tool(name, &["--quiet", "check-update"]).args(options),
        Mode::Asked,
    )?;
    let text = if ended.status.code() == Some(HAS_UPGRADES) {
        ended.out
    } else {
        ended.success(name)?
    };
    Ok(output::upgrades(&text))
}

/// Queries a package file with rpm. Without `--nomanifest`, rpm would read a text file as a list of packages.
fn query(context: &mut Bench, file: &Path, option: &str) -> Result<String, String> {
    context.shell.ask(
        "rpm",
        tool("rpm", &["--query", "--package", "--nomanifest", option]).arg(file),
    )
}

/// Returns a package's full name, `name-version.architecture`, as rpm and dnf accept it.
fn label(Package { name, version, architecture }: &Package) -> String {
    format!("{name}-{version}.{architecture}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_may_leave_out_epoch_and_release() {
        let package = parse("web\t1:2.0-3.el9\tx86_64").unwrap();
        let has = |version| Dnf.has_version(&package, version);
        assert_eq!(["1:2.0-3.el9", "2.0-3.el9", "2.0", "1:2.0"].map(has), [true; 4]);
        assert_eq!(["2", "2.0-3", "2:2.0"].map(has), [false; 3]);
    }
}
