//! Debian packages, with apt and dpkg.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use control::model::release::Release;
use rustix::fs::statvfs;

use super::relations::{self, Entry};
use super::{Change, Installed, Manager, Need, Package, would_remove};
use crate::steps::kind::Bench;
use crate::steps::lock;
use crate::steps::shell::{Mode, tool};

/// The lock of a program that runs dpkg several times, and that of dpkg itself.
const FRONTEND_LOCK: &str = "/var/lib/dpkg/lock-frontend";
const LOCK: &str = "/var/lib/dpkg/lock";

const CACHE: &str = "/var/cache/apt/archives";

pub(super) struct Apt;

impl Manager for Apt {
    fn tools(&self) -> [&'static str; 2] {
        ["apt-get", "dpkg"]
    }

    fn acquire(&self, at: &mut Bench) -> Result<(), String> {
        if at.guard.is_none() {
            let take = || Ok(lock::take(Path::new(FRONTEND_LOCK))?.filter(|_| !lock::is_held(Path::new(LOCK))));
            at.guard = Some(at.shell.await_lock("dpkg", take)?);
        }
        Ok(())
    }

    fn has_version(&self, package: &Package, version: &str) -> bool {
        package.version == version
    }

    /// Returns the name that apt uses.
    fn file_name(&self, Package { name, version, architecture }: &Package) -> String {
        format!("{name}_{}_{architecture}.deb", version.replace(':', "%3a"))
    }

    fn inspect(&self, at: &mut Bench, file: &Path) -> Result<Package, String> {
        let fields = show(at, file, "${Package}\t${Version}\t${Architecture}");
        let fields = fields.map_err(|error| format!("the file is not a Debian package: {error}"))?;
        let mut fields = fields.split('\t').map(str::to_owned);
        let mut next = || fields.next().unwrap_or_default();
        Ok(Package { name: next(), version: next(), architecture: next() })
    }

    fn installed(&self, at: &mut Bench, names: &[&str]) -> Result<Vec<Installed>, String> {
        let format = "--showformat=${Package}\t${Version}\t${Architecture}\t${Status}\t${Replaces}\n";
        let mut query = tool("dpkg-query", &["--show", format, "--"]);
        let ended = at.shell.execute("dpkg-query", query.args(names), Mode::Asked)?;
        // Code 1 says that a package is unknown.
        let text = if ended.status.code() == Some(1) { ended.out } else { ended.success("dpkg-query")? };
        Ok(text.lines().filter_map(parse_installed).collect())
    }

    fn resolve(
        &self,
        at: &mut Bench,
        new: &Release,
        file: Option<&Path>,
        folder: &Path,
    ) -> Result<Vec<(Package, u32)>, String> {
        let mut simulate = tool("apt-get", &["install", "--simulate", "--yes", "--reinstall", "--allow-downgrades"]);
        // The caller explains held packages.
        simulate.args(["--allow-change-held-packages", "--"]);
        simulate.arg(file.map_or_else(|| format!("{}={}", new.name, new.version).into(), Path::to_owned));
        let ended = at.shell.execute("apt-get", &mut simulate, Mode::Asked)?;
        if !ended.status.success() {
            // The unmet dependencies.
            at.shell.output.write(ended.out.as_bytes());
        }
        let plan = parse_plan(&ended.success("apt-get")?)?;
        let file = |package| folder.join(self.file_name(package));
        let missing: Vec<&Package> = plan.iter().map(|(package, _)| package).filter(|it| !file(it).exists()).collect();
        download(at, &missing, folder)?;
        let mut kibibytes = 0;
        for (package, _) in &plan {
            kibibytes += show(at, &file(package), "${Installed-Size}")?.trim().parse::<u64>().unwrap_or(0);
        }
        if statvfs("/usr").is_ok_and(|disk| disk.f_bavail * disk.f_frsize / 1024 < kibibytes) {
            return Err(format!("the packages need {} MiB, which /usr does not have: make room", kibibytes >> 10));
        }
        Ok(plan)
    }

    fn refresh(&self, at: &mut Bench) -> Result<(), String> {
        at.shell.run("apt-get update", &mut tool("apt-get", &["update", "--quiet"])).map(drop)
    }

    fn fetch_installed(&self, at: &mut Bench, package: &Package, folder: &Path) -> Result<(), String> {
        let name = self.file_name(package);
        if fs::copy(Path::new(CACHE).join(&name), folder.join(&name)).is_ok() {
            return Ok(());
        }
        let _ = fs::remove_file(folder.join(&name));
        download(at, &[package], folder)
    }

    fn install(&self, at: &mut Bench, files: &[PathBuf]) -> Result<(), String> {
        let options = ["--install", "--auto-deconfigure", "--force-confdef", "--force-confold", "--force-downgrade"];
        run_dpkg(at, dpkg(&options).args(files))
    }

    fn mark_dependencies(&self, at: &mut Bench, packages: &[&Package]) {
        let mut mark = tool("apt-mark", &["auto", "--"]);
        if !packages.is_empty()
            && let Err(error) = at.shell.ask("apt-mark", mark.args(packages.iter().copied().map(qualified)))
        {
            at.shell.say(&format!("warning: {error}"));
        }
    }

    fn requested(&self, at: &mut Bench) -> Vec<String> {
        let names = at.shell.ask("apt-mark", &mut tool("apt-mark", &["showmanual"])).unwrap_or_default();
        names.lines().map(str::to_owned).collect()
    }

    fn needs(&self, at: &mut Bench, changes: &[&Change], old: &[PathBuf]) -> Result<Vec<Need>, String> {
        let format = format!("--showformat=${{db:Status-Status}} {}", relations::FORMAT);
        let all = at.shell.ask("dpkg-query", &mut tool("dpkg-query", &["--show", &format]))?;
        let all = all.lines().filter_map(|line| line.split_once(' '));
        let installed = all.filter(|(state, _)| !matches!(*state, "not-installed" | "config-files"));
        let (going, staying): (Vec<_>, Vec<_>) = installed.filter_map(|(_, line)| Entry::parse(line)).partition(|it| {
            let package =
                Package { name: it.name.into(), version: String::new(), architecture: it.architecture.into() };
            changes.iter().any(|change| change.new.is_same(&package))
        });
        let old = old.iter().map(|file| show(at, file, relations::FORMAT)).collect::<Result<String, _>>()?;
        let coming: Vec<_> = old.lines().filter_map(Entry::parse).collect();
        let mut answers = BTreeMap::new();
        let needs = relations::needs([&staying, &going, &coming], &mut |words| {
            let mut compare = tool("dpkg", &["--compare-versions"]);
            let ask = || at.shell.execute("dpkg", compare.args(words), Mode::Asked).map(|ended| ended.status.success());
            *answers.entry(words.join(" ")).or_insert_with(ask) == Ok(true)
        });
        answers.into_values().find_map(Result::err).map_or(Ok(needs), Err)
    }

    fn remove(&self, at: &mut Bench, packages: &[&Package], force: bool) -> Result<(), String> {
        let mut remove = dpkg(&["--remove", "--force-remove-reinstreq"]);
        run_dpkg(at, remove.args(force.then_some("--force-depends")).args(packages.iter().copied().map(qualified)))
    }
}

/// Returns dpkg for a step that has the frontend's lock, and nobody to ask.
fn dpkg(options: &[&str]) -> Command {
    let mut dpkg = tool("dpkg", options);
    dpkg.env("DPKG_FRONTEND_LOCKED", "1").env("DEBIAN_FRONTEND", "noninteractive").env("UCF_FORCE_CONFFOLD", "1");
    // Scripts of packages may create databases in this locale.
    dpkg.env_remove("LC_ALL");
    dpkg
}

fn run_dpkg(at: &mut Bench, dpkg: &mut Command) -> Result<(), String> {
    let ended = at.shell.execute("dpkg", dpkg, Mode::Shown)?;
    match first_error(&ended.out).filter(|_| !ended.status.success()) {
        Some(error) => Err(error),
        None => ended.success("dpkg").map(drop),
    }
}

/// Returns dpkg's first error. Its last line is only the name of a package.
fn first_error(output: &str) -> Option<String> {
    let mut lines = output.lines().skip_while(|line| !line.starts_with("dpkg: error"));
    let first = lines.next()?;
    let cause = lines.next().filter(|line| line.starts_with(' '));
    // The path of a stored file would crowd out the cause.
    let words = first.split(' ').map(|word| word.rsplit('/').next().unwrap_or(word));
    Some(words.collect::<Vec<_>>().join(" ") + cause.unwrap_or_default())
}

fn show(at: &mut Bench, file: &Path, format: &str) -> Result<String, String> {
    at.shell.ask("dpkg-deb", tool("dpkg-deb", &["--show", "--showformat", format]).arg(file))
}

fn download(at: &mut Bench, packages: &[&Package], folder: &Path) -> Result<(), String> {
    if packages.is_empty() {
        return Ok(());
    }
    let wanted: Vec<String> =
        packages.iter().map(|package| format!("{}={}", qualified(package), package.version)).collect();
    at.shell.say(&format!("downloading {}", wanted.join(" ")));
    let mut download = tool("apt-get", &["download", "--"]);
    let downloaded = at.shell.ask("apt-get download", download.args(wanted).current_dir(folder));
    if downloaded.is_err() {
        // apt writes under the final name.
        packages.iter().for_each(|package| drop(fs::remove_file(folder.join(Apt.file_name(package)))));
    }
    downloaded.map(drop)
}

fn qualified(package: &Package) -> String {
    match &*package.architecture {
        "all" => package.name.clone(),
        architecture => format!("{}:{architecture}", package.name),
    }
}

fn parse_installed(line: &str) -> Option<Installed> {
    let [name, version, architecture, status, replaces] = line.split('\t').collect::<Vec<_>>().try_into().ok()?;
    let [wish, flag, state] = status.split(' ').collect::<Vec<_>>().try_into().ok()?;
    (!matches!(state, "not-installed" | "config-files")).then(|| Installed {
        package: Package { name: name.to_owned(), version: version.to_owned(), architecture: architecture.to_owned() },
        is_complete: flag == "ok" && matches!(state, "installed" | "triggers-awaited" | "triggers-pending"),
        is_held: wish == "hold",
        replaces: !replaces.is_empty(),
    })
}

/// Reads lines such as `Inst web [1.0] (2.0 Debian:12/stable [amd64])`. A round ends where all that was unpacked is
/// configured.
fn parse_plan(simulation: &str) -> Result<Vec<(Package, u32)>, String> {
    let (mut plan, mut unpacked, mut round) = (Vec::new(), Vec::new(), 0);
    for line in simulation.lines() {
        let mut words = line.split(' ');
        match (words.next(), words.next()) {
            (Some("Inst"), Some(name)) => {
                plan.push((parse_new(name, line).ok_or_else(|| format!("cannot read apt's line {line:?}"))?, round));
                unpacked.push(name);
            }
            (Some("Conf"), Some(name)) => {
                unpacked.retain(|&other| other != name);
                round += u32::from(unpacked.is_empty());
            }
            (Some("Remv" | "Purg"), Some(name)) => return Err(would_remove(name)),
            _ => {}
        }
    }
    Ok(plan)
}

fn parse_new(name: &str, line: &str) -> Option<Package> {
    let (version, rest) = line.split_once('(')?.1.split_once(' ')?;
    let architecture = rest.split_once("])")?.0.rsplit_once('[')?.1;
    let name = name.split(':').next()?;
    Some(Package { name: name.to_owned(), version: version.to_owned(), architecture: architecture.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_simulation_becomes_rounds_of_files() {
        let simulation = "Reading package lists...\n\
            Inst libc6:i386 [2.36-9] (2.36-9+deb12u4 Debian:12.5/stable, Debian-Security:12/stable [i386]) []\n\
            Conf libc6:i386 (2.36-9+deb12u4 Debian:12.5/stable [i386])\n\
            Inst web-data (1:2.0~rc1 local-deb [all]) [web:amd64 ]\n\
            Inst web [1.0] (2.0 example (old) [amd64])\n\
            Conf web-data (1:2.0~rc1 local-deb [all])\nConf web (2.0 example [amd64])\n";
        let plan = parse_plan(simulation).unwrap();
        let files: Vec<_> = plan.iter().map(|(package, round)| format!("{round} {}", Apt.file_name(package))).collect();
        assert_eq!(files, ["0 libc6_2.36-9+deb12u4_i386.deb", "1 web-data_1%3a2.0~rc1_all.deb", "1 web_2.0_amd64.deb"]);
        assert!(parse_plan("Remv mail [1.0]\n").unwrap_err().contains("remove the package mail"));
    }

    #[test]
    fn states_and_errors_of_dpkg_are_read() {
        let state = |status| {
            let found = parse_installed(&format!("web\t1.0\tall\t{status}\t"));
            found.map(|found| (found.is_complete, found.is_held))
        };
        assert_eq!(state("hold ok installed"), Some((true, true)));
        assert_eq!(state("install ok half-configured"), Some((false, false)));
        assert_eq!(state("install reinstreq half-installed"), Some((false, false)));
        assert_eq!(state("deinstall ok config-files"), None);
        let output = "Unpacking\ndpkg: error processing archive /a/web.deb (--install):\n no space\nErrors:\n web\n";
        assert_eq!(first_error(output).unwrap(), "dpkg: error processing archive web.deb (--install): no space");
    }
}
