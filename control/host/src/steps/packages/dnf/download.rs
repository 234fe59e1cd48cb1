//! Lets dnf or yum choose packages from the repositories, and downloads their files, while an update or patch is
//! prepared.

use std::ffi::OsString;
use std::path::Path;

use anyhow::{Context, Result, anyhow};

use super::output::obsoleted_package;
use super::{Dnf, Frontend, RPM_UPGRADE_OPTIONS, full_name, is_install_only, query_file, transaction};
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete, list_names};
use crate::steps::kind::StepContext;
use crate::steps::packages::manager::{Package, PackageChange, PackageManager as _, WantedPackages, removal_error};
use crate::steps::packages::store::move_into_folder;
use crate::steps::shell::{OutputMode, tool_command};

/// Downloads the wanted packages and their missing dependencies into a folder, and returns their changes without the
/// old versions. Fails if a package would be removed, or if rpm finds that the files cannot be installed.
pub(super) fn resolve(context: &mut StepContext, wanted: &WantedPackages, folder: &Path) -> Result<Vec<PackageChange>> {
    // `pinned` has the versions that a user wrote, and `offered` the upgrades that the package manager has offered.
    // `file` is the file of the only pinned package, if the user gave one.
    let WantedPackages { pinned, file, offered, .. } = wanted;
    let specs = pinned
        .iter()
        .map(|package| {
            format!("{}-{}", package.name, package.version)
                .trim_end_matches('-')
                .to_owned()
        })
        .chain(offered.iter().map(full_name));
    let specs: Vec<OsString> = match file {
        Some(file) => vec![file.into()],
        None => specs.map(OsString::from).collect(),
    };

    let is_installed = match &pinned[..] {
        [only] if offered.is_empty() => Dnf
            .installed(context, &[&only.name])?
            .iter()
            .any(|found| Dnf.has_version(&found.package, &only.version)),
        _ => false,
    };

    let verb = if is_installed { "reinstall" } else { "install" };
    let (mut packages, mut output) = fetch(context, verb, &specs, folder)?;
    // dnf downgrades with `install`, but yum needs the verb `downgrade` for that.
    if packages.is_empty() && Frontend::detect() == Frontend::Yum && output.contains("Nothing to do") {
        (packages, output) = fetch(context, "downgrade", &specs, folder)?;
    }

    let given = file.as_ref().map(|file| Dnf.inspect_file(context, file)).transpose()?;
    packages.extend(given.filter(|given| !packages.contains(given)));
    if let Some(name) = obsoleted_package(&output, &packages) {
        return Err(removal_error(name));
    }

    let mut changes: Vec<PackageChange> = packages.into_iter().map(PackageChange::adding).collect();
    let file = |change: &PackageChange| folder.join(Dnf.file_name(&change.new));
    for change in &mut changes {
        let provided = query_file(context, &file(change), "--provides")?;
        change.is_beside = is_install_only(&change.new.name, &provided);
    }

    // This test finds conflicts, a wrong architecture and a lack of disk space. It is skipped for packages that are
    // installed side by side, because `rpm --upgrade` would replace the other kernels.
    if !changes.is_empty() && changes.iter().all(|change| !change.is_beside) {
        transaction::run_checked(
            context,
            "rpm",
            tool_command("rpm", &RPM_UPGRADE_OPTIONS)
                .arg("--test")
                .args(changes.iter().map(file)),
        )?;
    }
    Ok(changes)
}

/// Downloads the files of a transaction into a folder, without running the transaction. Returns their packages, and the
/// frontend's output.
pub(super) fn fetch(
    context: &mut StepContext,
    verb: &str,
    specs: &[OsString],
    folder: &Path,
) -> Result<(Vec<Package>, String)> {
    let incoming = folder.join("incoming");
    let frontend = Frontend::detect();
    delete(&incoming)?;
    create_folder(&incoming, 0o755)?;

    let mut command = tool_command(
        frontend.name(),
        &[verb, "--assumeyes", "--downloadonly", transaction::KEEP_KERNELS_OPTION],
    );
    let mut destination = OsString::from(destination_option(frontend));
    destination.push(&incoming);
    let output = context
        .shell
        .run(frontend.name(), command.arg(destination).args(specs))?;

    let mut packages = Vec::new();
    let names = list_names(&incoming).with_context(cannot("read", &incoming))?;
    for name in names.iter().filter(|name| name.ends_with(".rpm")) {
        let file = incoming.join(name);
        // yum and dnf 5 check signatures only when they install from a repository, so the check is made here. A file
        // that the user gave is not checked.
        if frontend != Frontend::Dnf4 && !specs.iter().any(|spec| Path::new(spec).ends_with(name)) {
            check_signature(context, frontend, &file)?;
        }
        packages.push(move_into_folder(&Dnf, context, &file, folder)?);
    }

    delete(&incoming)?;
    Ok((packages, output))
}

/// Returns the option that sets the download folder. In dnf 5, `install` and `reinstall` have no `--destdir`, but obey
/// the setting behind it.
fn destination_option(frontend: Frontend) -> &'static str {
    match frontend {
        Frontend::Yum => "--downloaddir=",
        Frontend::Dnf4 => "--destdir=",
        Frontend::Dnf5 => "--setopt=destdir=",
    }
}

/// Fails unless a package file has a valid signature. With dnf 5, it also passes if its repositories require no
/// signature.
fn check_signature(context: &mut StepContext, frontend: Frontend, file: &Path) -> Result<()> {
    let ended = context.shell.execute(
        "rpm",
        tool_command("rpm", &["--checksig"]).arg(file),
        OutputMode::Captured,
    )?;
    if ended.status.success() && (frontend == Frontend::Yum || ended.stdout.contains("signatures OK")) {
        return Ok(());
    }

    let package = full_name(&Dnf.inspect_file(context, file)?);
    if frontend == Frontend::Dnf5 {
        let mut repoquery = tool_command("dnf", &["repoquery", "--quiet", "--queryformat=%{repoid}\n", &package]);
        let repositories = Vec::from_iter(context.shell.capture("dnf", &mut repoquery)?.split_whitespace()).join(",");
        let settings = context.shell.capture(
            "dnf",
            &mut tool_command("dnf", &[&format!("--dump-repo-config={repositories}")]),
        )?;
        if !repositories.is_empty() && needs_no_signature(&settings) {
            return Ok(());
        }
    }

    Err(anyhow!(
        "{package} has no valid signature: import the key of its repository with `rpm --import`"
    ))
}

/// Returns whether the output of `dnf --dump-repo-config` switches off the signature check of packages in every listed
/// repository.
fn needs_no_signature(settings: &str) -> bool {
    let pairs = settings.lines().filter_map(|line| line.split_once(" = "));
    let mut values = pairs
        .filter(|(key, _)| matches!(*key, "gpgcheck" | "pkg_gpgcheck"))
        .peekable();
    values.peek().is_some() && values.all(|(_, value)| value == "0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsigned_package_needs_repositories_that_all_allow_it() {
        let settings = [
            "gpgcheck = 0\nrepo_gpgcheck = 1\n",
            "pkg_gpgcheck = 0\npkg_gpgcheck = 1\n",
            "repo_gpgcheck = 0\n",
        ];
        assert_eq!(settings.map(needs_no_signature), [true, false, false]);
    }
}
