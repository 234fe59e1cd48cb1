//! RPM packages, with rpm and dnf, or yum where dnf is absent.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

use control::model::release::Release;

use super::store::adopt;
use super::{Change, Installed, Manager, Need, Package, would_remove};
use crate::steps::component::{create_folder, delete, list};
use crate::steps::kind::Bench;
use crate::steps::shell::{Mode, has, tool};
use crate::steps::{cannot, lock};

const FORMAT: &str = "--queryformat=%{NAME}\t%|EPOCH?{%{EPOCH}:}:{}|%{VERSION}-%{RELEASE}\t%{ARCH}\n";

/// Options of rpm that install files over any installed version.
const UPGRADE: [&str; 4] = ["--upgrade", "--verbose", "--oldpackage", "--replacepkgs"];

pub(super) struct Dnf;

impl Manager for Dnf {
    fn tools(&self) -> [&'static str; 2] {
        [frontend(), "rpm"]
    }

    /// rpm takes its lock itself, and without a terminal does not wait for it.
    fn acquire(&self, at: &mut Bench) -> Result<(), String> {
        let path = at.shell.ask("rpm", &mut tool("rpm", &["--eval", "%{_rpmlock_path}"]))?;
        at.shell.await_lock("rpm", || Ok((!lock::is_held(Path::new(path.trim()))).then_some(())))
    }

    /// Accepts a version without its epoch, and without its release.
    fn has_version(&self, package: &Package, version: &str) -> bool {
        let full = &*package.version;
        let mut forms = [full, full.split_once(':').map_or(full, |(_, rest)| rest)].into_iter();
        forms.any(|form| form == version || form.rsplit_once('-').is_some_and(|(short, _)| short == version))
    }

    fn file_name(&self, package: &Package) -> String {
        format!("{}.rpm", label(package))
    }

    fn inspect(&self, at: &mut Bench, file: &Path) -> Result<Package, String> {
        let text = query(at, file, FORMAT).map_err(|error| format!("the file is not an RPM package: {error}"))?;
        text.lines().find_map(parse).ok_or_else(|| "the file is not an RPM package".to_owned())
    }

    fn installed(&self, at: &mut Bench, names: &[&str]) -> Result<Vec<Installed>, String> {
        let ended = at.shell.execute("rpm", tool("rpm", &["--query", FORMAT, "--"]).args(names), Mode::Asked)?;
        // The exit code is the number of packages that are not installed.
        let is_answer = ended.status.code().is_some() && !ended.error.contains("error:");
        let text = if is_answer { ended.out } else { ended.success("rpm")? };
        let packages = text.lines().filter_map(parse).filter(|package| names.contains(&&*package.name));
        let mut packages: Vec<Package> = packages.collect();
        packages.sort_by_key(label);
        packages.dedup();
        // An interrupted upgrade leaves both versions in the database.
        let is_alone = |package: &Package| packages.iter().filter(|other| other.is_same(package)).count() == 1;
        let installed = |package: &Package| Installed {
            package: package.clone(),
            is_complete: is_alone(package),
            is_held: false,
            replaces: false,
        };
        Ok(packages.iter().map(installed).collect())
    }

    fn resolve(
        &self,
        at: &mut Bench,
        new: &Release,
        file: Option<&Path>,
        folder: &Path,
    ) -> Result<Vec<(Package, u32)>, String> {
        let wanted: OsString = file.map_or_else(|| format!("{}-{}", new.name, new.version).into(), OsString::from);
        let is_installed =
            self.installed(at, &[&new.name])?.iter().any(|it| self.has_version(&it.package, &new.version));
        let (mut packages, mut output) =
            download(at, if is_installed { "reinstall" } else { "install" }, &wanted, folder)?;
        // Only dnf goes back with `install`.
        if packages.is_empty() && frontend() == "yum" && output.contains("Nothing to do") {
            (packages, output) = download(at, "downgrade", &wanted, folder)?;
        }
        let given = file.map(|file| self.inspect(at, file)).transpose()?;
        packages.extend(given.filter(|given| !packages.contains(given)));
        if let Some(name) = obsoleted(&output, &packages) {
            return Err(would_remove(name));
        }
        let files: Vec<PathBuf> = packages.iter().map(|package| folder.join(self.file_name(package))).collect();
        for (package, file) in packages.iter().zip(&files) {
            // rpm would remove all other versions, also that of the running kernel.
            let provided = query(at, file, "--provides")?;
            if package.name == "kernel" || provided.contains("installonlypkg(") {
                return Err(format!("{} is installed beside its other versions: use `hearsay exec`", package.name));
            }
        }
        if !files.is_empty() {
            // This finds conflicts, another architecture and a lack of disk space.
            run_rpm(at, tool("rpm", &UPGRADE).arg("--test").args(files))?;
        }
        Ok(packages.into_iter().map(|package| (package, 0)).collect())
    }

    fn refresh(&self, at: &mut Bench) -> Result<(), String> {
        at.shell.ask(frontend(), &mut tool(frontend(), &["clean", "expire-cache"])).map(drop)
    }

    fn fetch_installed(&self, at: &mut Bench, package: &Package, folder: &Path) -> Result<(), String> {
        download(at, "reinstall", label(package).as_ref(), folder).map(drop)
    }

    fn install(&self, at: &mut Bench, files: &[PathBuf]) -> Result<(), String> {
        self.acquire(at)?;
        // Scripts of packages may create databases in the locale of a tool.
        run_rpm(at, tool("rpm", &UPGRADE).args(files).env_remove("LC_ALL"))
    }

    /// rpm cannot try removals and downgrades in one transaction, so their complaints about each other do not count.
    fn needs(&self, at: &mut Bench, changes: &[&Change], old: &[PathBuf]) -> Result<Vec<Need>, String> {
        let added: Vec<&str> = changes.iter().filter(|it| it.old.is_none()).map(|it| &*it.new.name).collect();
        let added = if added.is_empty() { Vec::new() } else { self.installed(at, &added)? };
        let (mut erase, mut downgrade) = (tool("rpm", &["--erase", "--test", "--"]), tool("rpm", &UPGRADE));
        let mut errors = String::new();
        for trial in [erase.args(added.iter().map(|it| label(&it.package))), downgrade.arg("--test").args(old)] {
            errors += &at.shell.execute("rpm", trial, Mode::Asked)?.error;
        }
        let (mut needs, is_undone) = (Vec::new(), |name: &str| changes.iter().any(|change| change.new.name == name));
        for (capability, user, is_installed, reason) in errors.lines().filter_map(parse_problem) {
            let mut query = tool("rpm", &["--query", "--whatprovides", FORMAT, "--"]);
            let words = capability
                .split(' ')
                .map(|it| if capability.starts_with('(') { it.trim_matches(['(', ')']) } else { it });
            let providers = at.shell.execute("rpm", query.args(words), Mode::Asked)?.out;
            let providers: Vec<_> =
                providers.lines().filter_map(parse).map(|it| it.name).filter(|it| is_undone(it)).collect();
            let kept = match is_installed {
                true if !is_undone(user) => providers,
                false if providers.is_empty() => vec![user.to_owned()],
                _ => continue,
            };
            needs.extend(kept.into_iter().map(|package| Need { package, reason: reason.to_owned() }));
        }
        Ok(needs)
    }

    fn remove(&self, at: &mut Bench, packages: &[&Package], force: bool) -> Result<(), String> {
        self.acquire(at)?;
        let mut erase = tool("rpm", &["--erase", "--verbose"]);
        run_rpm(at, erase.args(force.then_some("--nodeps")).arg("--").args(packages.iter().copied().map(label)))
    }
}

fn frontend() -> &'static str {
    if !has("dnf") && has("yum") { "yum" } else { "dnf" }
}

/// Moves the files of a transaction into a folder without running it. Returns their packages, and the output.
fn download(at: &mut Bench, verb: &str, wanted: &OsStr, folder: &Path) -> Result<(Vec<Package>, String), String> {
    let incoming = folder.join("incoming");
    delete(&incoming)?;
    create_folder(&incoming, 0o755)?;
    let mut command = tool(frontend(), &[verb, "--assumeyes", "--downloadonly"]);
    command.arg(if frontend() == "yum" { "--downloaddir" } else { "--destdir" }).arg(&incoming).arg(wanted);
    let output = at.shell.run(frontend(), &mut command)?;
    let mut packages = Vec::new();
    for name in list(&incoming).map_err(cannot("read", &incoming))? {
        let file = incoming.join(name);
        // yum checks signatures only when it installs.
        if frontend() == "yum" {
            at.shell.ask("rpm --checksig", tool("rpm", &["--checksig"]).arg(&file))?;
        }
        packages.push(adopt(&Dnf, at, &file, folder)?);
    }
    delete(&incoming)?;
    Ok((packages, output))
}

/// Without `--nomanifest`, rpm reads a text file as a list of packages.
fn query(at: &mut Bench, file: &Path, option: &str) -> Result<String, String> {
    at.shell.ask("rpm", tool("rpm", &["--query", "--package", "--nomanifest", option]).arg(file))
}

fn run_rpm(at: &mut Bench, rpm: &mut Command) -> Result<(), String> {
    let ended = at.shell.execute("rpm", rpm, Mode::Shown)?;
    match failed_script(&ended.out) {
        Some(line) => Err(format!("rpm: {line}")),
        None => ended.success("rpm").map(drop),
    }
}

/// Returns the warning about a failed `%post` or `%posttrans`, after which rpm may still exit with 0.
fn failed_script(output: &str) -> Option<&str> {
    let is_post = |line: &str| line.contains("%post(") || line.contains("%posttrans(");
    let line = output.lines().find(|line| is_post(line) && line.contains("scriptlet failed"))?;
    Some(line.trim_start_matches("warning: "))
}

/// Returns a package that the transaction replaces by one with another name.
fn obsoleted<'a>(output: &'a str, new: &[Package]) -> Option<&'a str> {
    let replaced =
        output.lines().filter_map(|line| line.trim_start().strip_prefix("replacing ")?.split_whitespace().next());
    // dnf 5 lists the old version of each package too, without its architecture.
    let is_new = |name: &str| {
        new.iter().any(|package| package.name == name || name.rsplit_once('.').is_some_and(|it| it.0 == package.name))
    };
    replaced.into_iter().find(|name| !is_new(name))
}

/// Reads `lib >= 2 is needed by (installed) web-1.0-1.noarch`. Returns the capability, the package's name, whether that
/// is installed, and the whole text.
fn parse_problem(line: &str) -> Option<(&str, &str, bool, &str)> {
    let line = line.trim();
    let verbs = [" is needed by ", " conflicts with ", " is obsoleted by "];
    let (capability, user) = verbs.into_iter().find_map(|verb| line.split_once(verb))?;
    let installed = user.strip_prefix("(installed) ");
    let label = Some(installed.unwrap_or(user)).filter(|label| !label.contains(' '))?;
    Some((capability, label.rsplitn(3, '-').nth(2)?, installed.is_some(), line))
}

fn label(Package { name, version, architecture }: &Package) -> String {
    format!("{name}-{version}.{architecture}")
}

fn parse(line: &str) -> Option<Package> {
    let [name, version, architecture] = line.split('\t').map(str::to_owned).collect::<Vec<_>>().try_into().ok()?;
    Some(Package { name, version, architecture })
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
        assert_eq!(parse("package web is not installed"), None);
    }

    #[test]
    fn failed_scripts_and_obsoleted_packages_are_found() {
        let post = "%post(web-2.0-1.noarch) scriptlet failed, exit status 1";
        assert_eq!(failed_script(&format!("web-2.0-1.noarch\nwarning: {post}\n")), Some(post));
        assert_eq!(failed_script("warning: %postun(web-1.0-1.noarch) scriptlet failed, exit status 1\n"), None);
        let new = [parse("web\t2.0-1\tnoarch").unwrap()];
        assert_eq!(obsoleted(" web noarch 2.0-1\n   replacing web noarch 1.0-1\n", &new), None);
        assert_eq!(obsoleted(" web noarch 2.0-1\n     replacing  site.noarch 1.0-1\n", &new), Some("site.noarch"));
    }
}
