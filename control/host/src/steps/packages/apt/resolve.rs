//! Lets apt choose packages from its repositories, and downloads their files, while an update or patch is prepared. It
//! also lists the pending upgrades of a host.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use hearsay_control::model::patch::Upgrade;
use rustix::fs::statvfs;

use super::output::{self, PackagePolicy, Simulation};
use super::{Apt, in_root, qualified_name, query_file, query_installed};
use crate::steps::cannot;
use crate::steps::kind::StepContext;
use crate::steps::packages::manager::{Package, PackageManager as _, WantedPackages, removal_error};
use crate::steps::shell::{OutputMode, tool_command};

/// The options for every transaction. They override a host's settings that would hide apt's plan, or make apt remove or
/// purge more packages.
pub(super) const COMMON_OPTIONS: [&str; 4] = [
    "--yes",
    "--option=quiet=1",
    "--option=APT::Get::AutomaticRemove=false",
    "--option=APT::Get::Purge=false",
];

/// Lets apt offer the upgrades that a distribution is still phasing in.
const INCLUDE_PHASED_OPTION: &str = "--option=APT::Get::Always-Include-Phased-Updates=true";

fn simulate_upgrade(context: &mut StepContext, more_options: &[&str]) -> Result<Simulation> {
    let mut upgrade = tool_command(
        "apt-get",
        &["upgrade", "--simulate", "--with-new-pkgs", "--verbose-versions"],
    );
    let ended = context.shell.execute(
        "apt-get",
        upgrade.args(COMMON_OPTIONS).args(more_options),
        OutputMode::Captured,
    )?;
    output::parse_simulation(&output::check_success(ended)?)
}

/// Returns the upgrades that the repositories offer, including those that are kept back or still being phased in.
pub(super) fn pending_upgrades(context: &mut StepContext) -> Result<Vec<Upgrade>> {
    // Depending on its version, apt lists phased upgrades as kept back, under a heading of their own, or not at all.
    // Comparing a simulation that includes them with one that does not finds them with every version.
    let Simulation { installed, kept_back, .. } = simulate_upgrade(context, &[INCLUDE_PHASED_OPTION])?;
    let released = if installed.is_empty() {
        Vec::new()
    } else {
        simulate_upgrade(context, &[])?.installed
    };

    let mut pending = Vec::new();
    for found in installed.iter().filter(|found| found.old_version.is_some()) {
        // Until this host's turn comes, an older upgrade of the same package may be released to it.
        let released_upgrade = released
            .iter()
            .find(|other| other.package.is_same_package(&found.package));
        let found = released_upgrade.unwrap_or(found);

        let mut upgrade = found.package.upgrade_from(found.old_version.as_deref());
        upgrade.security = found.is_security;
        upgrade.phased = released_upgrade.is_none();
        pending.push((upgrade, found.package.clone()));
    }

    // Each entry of `kept_back` has the name, the installed version and the new version.
    let names = Vec::from_iter(kept_back.iter().map(|[name, ..]| &**name));
    let present = if names.is_empty() {
        Vec::new()
    } else {
        Apt.installed(context, &names)?
    };
    for found in present {
        let is_same_package =
            |[name, ..]: &&[String; 3]| *name == found.package.name || *name == qualified_name(&found.package);
        let Some([_, old, new]) = kept_back.iter().find(is_same_package) else {
            continue;
        };
        let mut upgrade = Package { version: new.clone(), ..found.package.clone() }.upgrade_from(Some(old));
        upgrade.kept_back = true;
        pending.push((upgrade, found.package));
    }

    // An upgrade also counts as a security update if it includes an earlier version from a security suite.
    let non_security = Vec::from_iter(
        pending
            .iter()
            .filter(|(upgrade, _)| !upgrade.security)
            .map(|(_, package)| package.clone()),
    );
    let with_security_fix = filter_by_policy(context, &Vec::from_iter(&non_security), |_, policy| {
        policy.has_security_update
    })?;
    for (upgrade, package) in &mut pending {
        upgrade.security |= with_security_fix.contains(&&*package);
    }

    pending.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(pending.into_iter().map(|(upgrade, _)| upgrade).collect())
}

/// Returns the packages whose entry in `apt-cache policy` passes a test.
fn filter_by_policy<'a>(
    context: &mut StepContext,
    packages: &[&'a Package],
    test: impl Fn(&Package, &PackagePolicy) -> bool,
) -> Result<Vec<&'a Package>> {
    if packages.is_empty() {
        return Ok(Vec::new());
    }

    let mut policy = tool_command("apt-cache", &["policy", "--"]);
    let text = context
        .shell
        .capture("apt-cache", policy.args(packages.iter().copied().map(qualified_name)))?;
    let policies = output::parse_policies(&text);

    let policy = |package: &Package| {
        policies
            .get(&*qualified_name(package))
            .or_else(|| policies.get(&*package.name))
    };
    Ok(packages
        .iter()
        .copied()
        .filter(|package| policy(package).is_some_and(|entry| test(package, entry)))
        .collect())
}

/// Downloads the wanted packages and their missing dependencies into a folder, and returns them all. If apt cannot
/// resolve a pinned version, it tries again with the other packages of the same source pinned too.
pub(super) fn fetch(context: &mut StepContext, wanted: &WantedPackages, folder: &Path) -> Result<Vec<Package>> {
    let packages = match simulate_install(context, wanted, None) {
        Err(error) if !wanted.pinned.is_empty() => {
            let preferences = folder.with_file_name("preferences");
            let pins = sibling_pins(context, wanted).map_err(|_| error)?;
            let host_preferences = fs::read_to_string(in_root("etc/apt/preferences")).unwrap_or_default();
            fs::write(&preferences, pins + &host_preferences).with_context(cannot("write", &preferences))?;
            simulate_install(context, wanted, Some(&preferences))?
        }
        packages => packages?,
    };

    let file = |package| folder.join(Apt.file_name(package));
    let missing = Vec::from_iter(packages.iter().filter(|package| !file(package).exists()));
    download(context, &missing, folder)?;
    check_disk_space(context, &packages, folder)?;
    Ok(packages)
}

/// Returns the packages that apt would install for the wanted ones. `preferences` replaces the host's file of pins.
/// Fails if apt would remove a package that is not unwanted.
fn simulate_install(
    context: &mut StepContext,
    wanted: &WantedPackages,
    preferences: Option<&Path>,
) -> Result<Vec<Package>> {
    // Held packages are allowed here, because the caller refuses them with a clearer message.
    let options = [
        "install",
        "--simulate",
        "--reinstall",
        "--allow-downgrades",
        "--allow-change-held-packages",
    ];
    let mut simulate = tool_command("apt-get", &options);
    if let Some(file) = preferences {
        let mut option = OsString::from("--option=Dir::Etc::Preferences=");
        option.push(file);
        simulate.arg(option);
    }

    simulate.args(COMMON_OPTIONS).arg("--");
    // A user has chosen the versions of the `pinned` packages, or has given the only one as a `file`. The `offered`
    // ones are upgrades that apt has offered.
    match &wanted.file {
        Some(file) => simulate.arg(file),
        None => simulate.args(wanted.pinned.iter().chain(&wanted.offered).map(package_spec)),
    };
    simulate.args(wanted.unwanted.iter().map(|name| format!("{name}-")));

    let ended = context.shell.execute("apt-get", &mut simulate, OutputMode::Captured)?;
    let Simulation { installed, removed, .. } = output::parse_simulation(&output::check_success(ended)?)?;
    if let Some(name) = removed.iter().find(|name| !wanted.unwanted.contains(name)) {
        return Err(removal_error(name));
    }
    Ok(installed.into_iter().map(|found| found.package).collect())
}

/// Returns apt preferences that pin the siblings of each pinned package (the packages built from the same source) to
/// its version. apt then changes the siblings too where that is needed.
fn sibling_pins(context: &mut StepContext, wanted: &WantedPackages) -> Result<String> {
    let mut pins = String::new();
    for package in wanted.pinned.iter().filter(|package| !package.version.is_empty()) {
        let fields = match &wanted.file {
            Some(file) => query_file(context, file, "Source: ${Source}\n")?,
            None => context.shell.capture(
                "apt-cache",
                &mut tool_command("apt-cache", &["show", "--", &package_spec(package)]),
            )?,
        };
        let source = fields
            .lines()
            .find_map(|line| line.strip_prefix("Source: ")?.split_whitespace().next());
        let source = source.unwrap_or(&package.name);

        // Siblings may have another epoch, and only some of them may have a rebuild suffix such as `+b1`. So the pins
        // ignore the epoch, and the version without the suffix is the second choice.
        let version = package.version.rsplit(':').next().unwrap_or_default();
        let without_rebuild = version
            .rsplit_once("+b")
            .filter(|(_, rebuild)| rebuild.parse::<u32>().is_ok())
            .map_or(version, |(without_rebuild, _)| without_rebuild);
        // A priority above 1000 makes apt choose a version even if that is a downgrade.
        for (version, priority) in [(version, 1002), (without_rebuild, 1001)] {
            let _ = write!(
                pins,
                "Package: src:{source}:any\nPin: version *{version}\nPin-Priority: {priority}\n\n"
            );
        }
    }
    Ok(pins)
}

/// Fails unless `/usr` has room for the growth of all packages, and for the largest package beside its old version.
fn check_disk_space(context: &mut StepContext, packages: &[Package], folder: &Path) -> Result<()> {
    let number = |text: &str| text.trim().parse::<u64>().unwrap_or(0);
    let size = |package| {
        query_file(context, &folder.join(Apt.file_name(package)), "${Installed-Size}").map(|text| number(&text))
    };
    let sizes = packages.iter().map(size).collect::<Result<Vec<_>, _>>()?;

    let names = Vec::from_iter(packages.iter().map(|package| &*package.name));
    let listing = query_installed(context, "${db:Status-Status} ${Installed-Size}\n", &names)?;
    let old_size: u64 = listing
        .lines()
        .filter_map(|line| line.strip_prefix("installed "))
        .map(number)
        .sum();

    let new_size: u64 = sizes.iter().sum();
    let growth = new_size.saturating_sub(old_size);
    let largest = sizes.iter().copied().max().unwrap_or(0);
    let kibibytes = new_size.min(growth + largest);
    if statvfs(in_root("usr")).is_ok_and(|disk| disk.f_bavail * disk.f_frsize / 1024 < kibibytes) {
        bail!(
            "the packages need {} MiB, which /usr does not have: make room",
            kibibytes >> 10
        );
    }
    Ok(())
}

/// Downloads those of the packages that a repository has. The others are filtered out first, because apt downloads
/// nothing if it does not know one of the packages.
pub(super) fn download_available(context: &mut StepContext, packages: &[&Package], folder: &Path) -> Result<()> {
    let available = available(context, packages)?;
    download(context, &available, folder)
}

/// Returns those of the packages that a repository has, according to the package lists.
pub(super) fn available<'a>(context: &mut StepContext, packages: &[&'a Package]) -> Result<Vec<&'a Package>> {
    filter_by_policy(context, packages, |package, policy| {
        policy.available.contains(&package.version)
    })
}

fn download(context: &mut StepContext, packages: &[&Package], folder: &Path) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }

    let specs = Vec::from_iter(packages.iter().copied().map(package_spec));
    context.shell.log(&format!("downloading {}", specs.join(" ")));
    let mut download = tool_command("apt-get", &["download", "--"]);
    let ended = context.shell.execute(
        "apt-get download",
        download.args(specs).current_dir(folder),
        OutputMode::Captured,
    );
    let downloaded = ended.and_then(output::check_success);

    if downloaded.is_err() {
        // apt writes each file under its final name, so a partial file would later pass as complete.
        for package in packages {
            let _ = fs::remove_file(folder.join(Apt.file_name(package)));
        }
    }
    downloaded.map(drop)
}

/// Returns a package as `name:architecture=version`, the form that apt takes on its command line.
fn package_spec(package: &Package) -> String {
    match &*package.version {
        "" => qualified_name(package),
        version => format!("{}={version}", qualified_name(package)),
    }
}
