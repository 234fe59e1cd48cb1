//! Parses the output of apt and dpkg for updates and patches: package states, simulated transactions, available
//! versions and errors.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use crate::steps::packages::manager::{InstalledPackage, Package};
use crate::steps::shell::CommandOutput;

/// The transaction that `apt-get --simulate` has printed.
#[derive(Debug, Default)]
pub(super) struct Simulation {
    pub(super) installed: Vec<PlannedInstall>,
    pub(super) removed: Vec<String>,
    /// The upgrades that apt leaves out, as `--verbose-versions` lists them: the name, the installed version and the
    /// new version.
    pub(super) kept_back: Vec<[String; 3]>,
}

/// A package that a simulated transaction installs.
#[derive(Debug)]
pub(super) struct PlannedInstall {
    pub(super) package: Package,
    /// The version that it replaces, if one is installed.
    pub(super) old_version: Option<String>,
    /// True if a security suite has this version.
    pub(super) is_security: bool,
}

/// The versions of a package, as `apt-cache policy` lists them.
#[derive(Debug, Default, PartialEq)]
pub(super) struct PackagePolicy {
    /// The versions that a repository offers.
    pub(super) available: Vec<String>,
    /// True if a security suite has a version that is newer than the installed one.
    pub(super) has_security_update: bool,
}

/// Parses a line of `dpkg-query` with the name, version, architecture and status, separated by tabs. Returns `None` if
/// the package is not installed.
pub(super) fn parse_installed(line: &str) -> Option<InstalledPackage> {
    let [name, version, architecture, status] = line.split('\t').collect::<Vec<_>>().try_into().ok()?;
    let [selection, flag, state] = status.split(' ').collect::<Vec<_>>().try_into().ok()?;
    (!matches!(state, "not-installed" | "config-files")).then(|| InstalledPackage {
        package: Package::new(name, version, architecture),
        is_complete: flag == "ok" && matches!(state, "installed" | "triggers-awaited" | "triggers-pending"),
        is_held: selection == "hold",
    })
}

/// Parses the output of `apt-get --simulate`.
pub(super) fn parse_simulation(text: &str) -> Result<Simulation> {
    let mut simulation = Simulation::default();
    for line in text.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["Inst", name, ..] => {
                let unpacked =
                    parse_install_line(name, line).with_context(|| format!("cannot read apt's line {line:?}"))?;
                simulation.installed.push(unpacked);
            }
            ["Remv" | "Purg", name, ..] => simulation.removed.push(name.to_owned()),
            _ => {}
        }
    }

    let section = text.lines().skip_while(|line| !line.ends_with("kept back:")).skip(1);
    let parse_kept_back = |line: &str| match line
        .split([' ', '(', ')'])
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()[..]
    {
        [name, old, "=>", new] => Some([name, old, new].map(str::to_owned)),
        _ => None,
    };
    simulation.kept_back = section.map_while(parse_kept_back).collect();

    Ok(simulation)
}

/// Parses a line such as `Inst web [1.0] (2.0 Debian:12/stable [amd64])`.
fn parse_install_line(name: &str, line: &str) -> Option<PlannedInstall> {
    let (before, after) = line.split_once('(')?;
    let (version, rest) = after.split_once(' ')?;
    let (origins, architecture) = rest.split_once("])")?.0.rsplit_once('[')?;
    let old = before
        .split_once('[')
        .and_then(|(_, rest)| rest.split_once(']'))
        .map(|(old, _)| old.to_owned());
    let package = Package::new(name.split(':').next()?, version, architecture);
    Some(PlannedInstall {
        package,
        old_version: old,
        is_security: origins.to_lowercase().contains("-security"),
    })
}

/// Parses the output of `apt-cache policy`. The keys are the names that apt prints, which include the architecture only
/// if it is a foreign one.
pub(super) fn parse_policies(text: &str) -> BTreeMap<&str, PackagePolicy> {
    let mut policies: BTreeMap<&str, PackagePolicy> = BTreeMap::new();
    // apt lists the newest version first, so each version before the installed one (marked `***`) is newer.
    let mut name = "";
    let mut version = "";
    let mut is_newer = true;
    for line in text.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [heading] if !line.starts_with(' ') => (name, is_newer) = (heading.trim_end_matches(':'), true),
            ["***", installed, ..] => (version, is_newer) = (installed, false),
            // A version is indented by exactly five spaces, and the lines with its sources by more.
            [other, _, ..] if line.starts_with("     ") && !line.starts_with("      ") => version = other,
            [_, _, suite, .., "Packages"] => {
                let policy = policies.entry(name).or_default();
                policy.available.push(version.to_owned());
                policy.has_security_update |= is_newer && suite.split('/').any(|part| part.ends_with("-security"));
            }
            _ => {}
        }
    }
    policies
}

/// Returns the output of apt or dpkg if the command has succeeded, and otherwise its first error. The last line of a
/// failed command is only a summary, and does not give the cause.
pub(super) fn check_success(ended: CommandOutput) -> Result<String> {
    let text = format!("{}\n{}", ended.stdout, ended.stderr);
    let cause = first_error(&text).or_else(|| unmet_dependency(&text));
    let cause = cause.or_else(|| {
        Some(format!(
            "apt: {}",
            text.lines().find_map(|line| line.strip_prefix("E: "))?
        ))
    });
    ended
        .into_result("apt")
        .map_err(|error| cause.map_or(error, anyhow::Error::msg))
}

/// Returns dpkg's first error, joined with the indented line that gives its cause.
fn first_error(output: &str) -> Option<String> {
    let mut lines = output.lines().skip_while(|line| !line.starts_with("dpkg: error"));
    let first = lines.next()?;
    let cause = lines.next().filter(|line| line.starts_with(' '));

    // Paths are cut to their file names, because the long path of a stored file would crowd out the cause.
    let words = first.split(' ').map(|word| word.rsplit('/').next().unwrap_or(word));
    Some(words.collect::<Vec<_>>().join(" ") + cause.unwrap_or_default())
}

fn unmet_dependency(output: &str) -> Option<String> {
    let line = output
        .lines()
        .skip_while(|line| !line.ends_with("unmet dependencies:"))
        .nth(1)?;
    Some(format!("apt has unmet dependencies: {}", line.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_simulation_has_versions_origins_and_what_is_kept_back() {
        let text = "The following packages have been kept back:\n   db:i386 (1:1.0 => 1:1.1)\n\
            The following packages will be upgraded:\n   web (1.0 => 2.0)\n\
            Inst libc6:i386 [2.36-9] (2.36-9+u4 Debian:12.5/stable, Debian-Security:12/stable [i386]) []\n\
            Conf libc6:i386 (2.36-9+u4 Debian:12.5/stable [i386])\n\
            Inst web-data (1:2.0~rc1 local-deb [all]) [web:amd64 ]\n\
            Inst web [1.0] (2.0 example (old) [amd64])\nRemv mail [1.0]\n";

        let Simulation { installed, removed, kept_back } = parse_simulation(text).unwrap();
        let found = Vec::from_iter(
            installed
                .iter()
                .map(|it| (it.package.clone(), it.old_version.as_deref(), it.is_security)),
        );
        let expected = [
            (Package::new("libc6", "2.36-9+u4", "i386"), Some("2.36-9"), true),
            (Package::new("web-data", "1:2.0~rc1", "all"), None, false),
            (Package::new("web", "2.0", "amd64"), Some("1.0"), false),
        ];
        assert_eq!((found, removed), (expected.into(), vec!["mail".to_owned()]));
        assert_eq!(kept_back, [["db:i386", "1:1.0", "1:1.1"]]);
    }

    #[test]
    fn a_security_update_counts_although_a_newer_version_replaces_it() {
        let table = |first: &str, second: &str| {
            format!(
                "web:\n  Installed: 1\n  Version table:\n     3 500\n        500 http://a stable/main amd64 Packages\n\
                 {first} 2 500\n        500 http://a stable-security/main amd64 Packages\n\
                 {second} 1 100\n        100 /var/lib/dpkg/status\n"
            )
        };

        let available = vec!["3".to_owned(), "2".to_owned()];
        assert_eq!(
            parse_policies(&table("    ", " ***"))["web"],
            PackagePolicy { available, has_security_update: true }
        );
        assert!(!parse_policies(&table(" ***", "    "))["web"].has_security_update);
    }

    #[test]
    fn states_and_errors_of_dpkg_are_read() {
        let state =
            |status| parse_installed(&format!("web\t1.0\tall\t{status}")).map(|it| (it.is_complete, it.is_held));
        assert_eq!(state("hold ok installed"), Some((true, true)));
        assert_eq!(state("install ok half-configured"), Some((false, false)));
        assert_eq!(state("install reinstreq half-installed"), Some((false, false)));
        assert_eq!(state("deinstall ok config-files"), None);

        let output = "Unpacking\ndpkg: error processing archive /a/web.deb (--install):\n no space\nErrors:\n web\n";
        assert_eq!(
            first_error(output).unwrap(),
            "dpkg: error processing archive web.deb (--install): no space"
        );
    }
}
