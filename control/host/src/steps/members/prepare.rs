//! The prepare step of a service's operation. It downloads the stack and its package, writes the configuration files
//! and secrets of each member on this host, and runs `install.sh`. It stops and starts no member.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Component, Path};

use anyhow::{Context, Result, bail};
use hearsay_control::installer::Cancelled;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::service::ServiceStep;
use hearsay_control::services::member::{Bundle, FORMAT, Release, Rendered, Site as _};
use hearsay_control::services::stack::SHARED_SCRIPTS;

use super::folder::MemberFolder;
use super::site::{MemberSite, sync_file_system};
use super::{leftovers, secrets};
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete, list_names};
use crate::transfer;
use crate::unpack::{LinkPolicy, unpack};

/// Prepares all members that the service has on this host. `data` is the agent's data folder, and `order` is the folder
/// of the server's order for this step.
pub(super) fn run(step: &ServiceStep, data: &Path, order: &Path) -> Result<()> {
    // Only the paths that all roles share are used, so the name of the role does not matter.
    let shared = MemberFolder::new(data, &step.service, "any");
    let host = super::host_name();
    shared.create_shared()?;
    let mut members = read_bundle(&shared, &step.config)?.members;
    members.retain(|member| member.host == host);
    if members.is_empty() {
        bail!("the service has no member on {host}");
    }

    let folders: Vec<MemberFolder> = members
        .iter()
        .map(|member| MemberFolder::new(data, &step.service, &member.role))
        .collect();
    let lock = |folder: &MemberFolder| folder.create().and_then(|()| super::await_member_lock(folder, step));
    let _locks = folders.iter().map(lock).collect::<Result<Vec<_>, _>>()?;

    // The last argument is true for the stack, whose files are made readable for the role's user.
    store_archive(&shared, &step.stack, "the stack", true)?;
    if let Some(package) = &step.package {
        store_archive(&shared, package, "the package", false)?;
    }

    for (Rendered { release, files, .. }, folder) in members.iter().zip(&folders) {
        let mut site = MemberSite::new(folder.clone(), Some((order, step)))?;
        let mut record = folder.record()?;
        if site.is_cancelled() {
            bail!(Cancelled);
        }

        if release.shared_scripts {
            link_shared_scripts(folder, release)?;
        }
        fill_folder_once(&folder.config(release), |config| {
            let write = |(name, content): (&String, &String)| write_config_file(config, Path::new(name), content);
            files
                .iter()
                .try_for_each(write)
                .and_then(|()| make_readable(config))
                .with_context(cannot("write in", config))
        })?;

        leftovers::check(step, folder, release, &folders)?;

        // A missing file of secrets must fail the operation here, before any member stops.
        let mut release = release.clone();
        secrets::copy_for_release(folder, &mut release, &mut record)?;

        site.install(&release, &record, step.manner.timeout)?;
        let message = format!(
            "prepared {} for settings version {}",
            folder.role_in(&release),
            release.settings_version
        );
        // The member's record notes that the release's files are stored, and that they came from this bundle.
        record.prepare(&step.config, release);
        site.write(&record)?;
        site.say(&message);
    }

    for error in folders.iter().filter_map(|folder| folder.prune().err()) {
        log(&format!("warning: cannot delete older releases: {error:#}"));
    }
    Ok(())
}

/// Writes a line to the task's log.
fn log(line: &str) {
    crate::steps::output::print(format!("{line}\n").as_bytes());
}

/// Downloads and parses the bundle, in which the server has rendered the configuration files of all members.
fn read_bundle(shared: &MemberFolder, artifact: &Digest) -> Result<Bundle> {
    let file = shared.archives().join("download");
    transfer::fetch(shared.data(), artifact, &file, &mut log)?;
    let content = fs::read(&file).with_context(cannot("read", &file))?;
    delete(&file)?;

    let bundle = serde_json::from_slice::<Bundle>(&content)
        .ok()
        .filter(|bundle| bundle.format <= FORMAT);
    bundle.context("this version cannot read the service's files: upgrade this agent")
}

/// Downloads and unpacks an archive, unless it is stored already. `what` names the archive in messages.
fn store_archive(shared: &MemberFolder, artifact: &Digest, what: &str, is_stack: bool) -> Result<()> {
    fill_folder_once(&shared.archive(artifact), |folder| {
        let file = shared.archives().join("download");
        log(&format!("downloading {what}"));
        transfer::fetch(shared.data(), artifact, &file, &mut log)?;
        let unpacked = unpack(&file, folder, LinkPolicy::Inside)
            .map(drop)
            .with_context(|| what.to_owned());
        delete(&file).and(unpacked)?;
        if is_stack {
            make_readable(folder).with_context(cannot("change modes in", folder))
        } else {
            Ok(())
        }
    })
}

/// Links each of the stack's shared scripts into the role's folder, unless the role has a file of that name. Whatever
/// runs a script, including systemd, then needs to look only there.
fn link_shared_scripts(folder: &MemberFolder, release: &Release) -> Result<()> {
    let stack = folder.archive(&release.stack);
    let shared = stack.join(SHARED_SCRIPTS);
    let role_folder = folder.scripts(release);
    create_folder(&role_folder, 0o755)?;

    for name in list_names(&shared).with_context(cannot("read", &shared))? {
        let link = role_folder.join(&name);
        if fs::symlink_metadata(&link).is_err() {
            let target = Path::new("..").join(SHARED_SCRIPTS).join(name);
            symlink(target, &link).with_context(cannot("create", &link))?;
        }
    }

    [role_folder, stack]
        .iter()
        .try_for_each(|changed| hearsay_base::atomic::sync_folder(changed).with_context(cannot("sync", changed)))
}

/// Creates a folder and lets `work` fill it, unless it exists. The folder gets its final name only when its content is
/// complete and durable.
fn fill_folder_once(folder: &Path, work: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    if folder.exists() {
        return Ok(());
    }

    let partial = folder.with_extension("part");
    delete(&partial)?;
    create_folder(&partial, 0o755)?;

    let filled = work(&partial).and_then(|()| sync_file_system(&partial));
    filled
        .and_then(|()| fs::rename(&partial, folder).with_context(cannot("create", folder)))
        .inspect_err(|_| {
            let _ = delete(&partial);
        })
}

/// Writes a configuration file below the folder `config`. Refuses a name that would lead out of that folder.
fn write_config_file(config: &Path, name: &Path, content: &str) -> io::Result<()> {
    if !name.components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(io::Error::other(format!("{} leads out of it", name.display())));
    }

    let path = config.join(name);
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::write(path, content)
}

/// Resets the modes of a file or tree so that the role's user can read all files and run all scripts, whatever modes
/// they had where they were written.
fn make_readable(path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_symlink() {
        return Ok(());
    }

    let is_program =
        metadata.permissions().mode() & 0o100 != 0 || path.extension().is_some_and(|extension| extension == "sh");
    let mode = if metadata.is_dir() || is_program { 0o755 } else { 0o644 };
    fs::set_permissions(path, Permissions::from_mode(mode))?;

    if metadata.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| make_readable(&entry?.path()))
    } else {
        Ok(())
    }
}
