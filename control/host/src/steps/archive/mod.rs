//! Implements updates of the kind `archive`. Three scripts in the archive, its *hooks*, install it, check its health
//! and roll it back.
//!
//! Each version of the component is unpacked in the component's folder `releases`, and the link `root/current` points
//! to the installed one.

mod data;
pub(super) mod hooks;
mod owners;
mod plain;
mod shared;
mod strays;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, bail, ensure};
use hearsay_base::atomic::sync_folder;
use hearsay_control::installer::{Findings, Phase, Record, Side};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::cannot;
use super::component::{create_folder, delete, list_names};
use super::kind::{Footprint, StepContext, UpdateKind, build_findings, changed_error, read_details, short_digest};
use crate::unpack::{LinkPolicy, Unpacked, unpack};
pub(super) use plain::PlainArchive;

/// The kind of update that installs an archive with its hooks.
pub(super) struct HookedArchive;

/// The data that `prepare` saves in the update's record for the later steps.
#[derive(Serialize, Deserialize)]
struct ArchiveDetails {
    /// The target of the link `current` when the update was prepared.
    link: Option<PathBuf>,
}

impl UpdateKind for HookedArchive {
    fn prepare(
        &self,
        context: &mut StepContext,
        _: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings> {
        require_link(&link_path(context))?;

        let stored = release_folder(context, new)?;
        if stored.exists() && hooks::validate_all(&stored).is_ok() {
            context.shell.log("the archive is stored already");
        } else {
            if stored.exists() {
                strays::delete_release(context, &stored)?;
            }
            let partial = context.component.releases().join("unpacking");
            download_and_unpack(context, new, &partial, &stored, hooks::has_any)?;
            hooks::validate_all(&stored).inspect_err(|_| drop(delete(&stored)))?;
        }

        // A rollback needs the folder of the installed version.
        if let Some(old) = current.map(|record| &record.release).filter(|_| !new.no_rollback)
            && !release_folder(context, old)?.exists()
        {
            let lost = release_folder(context, old)?;
            bail!(
                "version {} is gone from {}: use --no-rollback",
                old.version,
                lost.display()
            );
        }

        refuse_left_data(context, new, current.map(|record| &record.release))?;

        let link = read_link(context);
        let is_same = |record: &Record| {
            record.phase == Phase::Installed
                && (&record.release.version, &record.release.artifact) == (&new.version, &new.artifact)
        };
        let is_identical = !new.force && current.is_some_and(is_same) && link == Some(link_target(new)?);
        let previous = current.map(|record| record.release.version.clone());
        Ok(build_findings(previous, is_identical, &ArchiveDetails { link }))
    }

    fn confirm_unchanged(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let is_unchanged = read_details::<ArchiveDetails>(record)?.link == read_link(context)
            && release_folder(context, &record.release)?.exists();
        if is_unchanged {
            Ok(())
        } else {
            Err(changed_error(record))
        }
    }

    fn footprint(&self, context: &mut StepContext, _: &Record) -> Result<Footprint> {
        Ok(Footprint {
            folders: vec![context.component.root(), context.component.releases()],
            ..Footprint::default()
        })
    }

    fn install(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        switch_release(context, Some(&record.release))?;
        run_hook(context, hooks::INSTALL, record)?;

        // If the old version had this folder too, the data that it has written there must go on counting as data.
        if record
            .old_release
            .as_ref()
            .is_none_or(|old| old.artifact != record.release.artifact)
        {
            strays::note_installation(context, &release_folder(context, &record.release)?);
        }
        Ok(())
    }

    fn confirm_restorable(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        for release in record.old_release.iter().chain([&record.release]) {
            let stored = release_folder(context, release)?;
            ensure!(
                stored.exists(),
                "version {} is gone from {}: update to it again",
                release.version,
                stored.display()
            );
        }
        Ok(())
    }

    fn restore(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        switch_release(context, record.old_release.as_ref())?;
        run_hook(context, hooks::ROLLBACK, record)
    }

    fn check_health(&self, context: &mut StepContext, record: &Record, side: Side) -> Result<()> {
        let previous = record.old_release.as_ref().filter(|_| side == Side::New);
        let mut command = hook_command(context, hooks::CHECK, record.release_of(side), previous)?;
        // Unlike `run`, `probe` does not log the command's output.
        context.shell.probe(hooks::CHECK, &mut command)
    }

    fn delete_stored(&self, context: &mut StepContext, path: &Path) -> Result<()> {
        // The other entries are what an interrupted step has left.
        let name = path.file_name().unwrap_or_default().as_encoded_bytes();
        if name.iter().all(u8::is_ascii_hexdigit) {
            strays::delete_release(context, path)
        } else {
            delete(path)
        }
    }
}

/// Fails if a program has written into the folder of the `old` release, which the new one does not see.
fn refuse_left_data(context: &StepContext, new: &Release, old: Option<&Release>) -> Result<()> {
    let Some(old) = old.filter(|old| old.artifact != new.artifact && !new.leave_files) else {
        return Ok(());
    };

    let folder = release_folder(context, old)?;
    let data = strays::written_after_installation(context, &folder);
    if data.is_empty() {
        return Ok(());
    }
    Err(anyhow!(
        "the new version would lack {}: keep data in $HEARSAY_ROOT, or go on with --leave-files. These files stay in {}",
        strays::abbreviate(data.iter().map(PathBuf::as_path)),
        folder.display()
    ))
}

/// Downloads an archive and unpacks it in `partial`. The folder is renamed to `stored` only when it is complete and
/// durable.
///
/// If the archive has only one top-level folder and `is_wrapper` accepts it, that folder becomes `stored`.
fn download_and_unpack(
    context: &mut StepContext,
    release: &Release,
    partial: &Path,
    stored: &Path,
    is_wrapper: impl Fn(&Path) -> bool,
) -> Result<()> {
    delete(partial)?;
    let file = context.download(artifact(release)?)?;

    context.shell.log("unpacking");
    create_folder(partial, 0o755)?;
    // With `InsideWithHint`, a link that leaves the archive is an error, which suggests `--outside-links`.
    let links = if release.outside_links {
        LinkPolicy::Anywhere
    } else {
        LinkPolicy::InsideWithHint
    };
    let unpacked = unpack(&file, partial, links);

    // `link_to_top` is the first symbolic link that would lead outside if the archive's top folder were stripped.
    let moved = unpacked.and_then(|Unpacked { link_to_top, owners }| {
        // An archive with hooks can set its owners itself.
        if release.into.is_some() {
            owners::keep(partial, &owners, release.keep_owners)?;
        }

        let names = list_names(partial).with_context(cannot("read", partial))?;
        let top_entries = Vec::from_iter(names.iter().filter(|name| !is_from_macos(name)));
        let wrapper = match &top_entries[..] {
            [only] => Some(partial.join(only)).filter(|top| top.is_dir() && !top.is_symlink() && is_wrapper(top)),
            _ => None,
        };
        // A link to the archive's top would point outside the release once the wrapper folder is stripped.
        if let Some(link) = link_to_top.filter(|_| wrapper.is_some() && !release.outside_links) {
            bail!("the link {link:?} leads out of the archive's top folder: allow that with --outside-links");
        }

        if let Some(top) = wrapper.as_deref().and_then(Path::file_name) {
            context.shell.log(&format!("using its folder {top:?}"));
        }
        let top = wrapper.as_deref().unwrap_or(partial);
        strays::save_list(context, top)?;
        fs::rename(top, stored).with_context(cannot("create", stored))?;
        sync_folder(stored.parent().unwrap_or(stored)).with_context(cannot("create", stored))
    });

    // The temporary files are deleted even after a failure.
    moved.and(delete(partial)).and(delete(&file))
}

/// Returns whether a name is that of an entry that macOS adds to archives. Its zip keeps attributes in a folder, its
/// tar keeps them in a file beside each entry, and the Finder leaves its settings.
fn is_from_macos(name: &str) -> bool {
    name == "__MACOSX" || name.starts_with("._") || name == ".DS_Store"
}

/// Returns the digest that names a release's archive at the server.
fn artifact(release: &Release) -> Result<&Digest> {
    release.artifact.as_ref().context("the release has no archive")
}

/// Returns the folder in which a release is unpacked.
fn release_folder(context: &StepContext, release: &Release) -> Result<PathBuf> {
    Ok(context.component.releases().join(short_digest(artifact(release)?)))
}

/// Returns the relative path to which the link `current` points for a release.
fn link_target(release: &Release) -> Result<PathBuf> {
    Ok(Path::new("../releases").join(short_digest(artifact(release)?)))
}

/// Returns the present target of the link `current`, or `None` if there is no such link.
fn read_link(context: &StepContext) -> Option<PathBuf> {
    fs::read_link(link_path(context)).ok()
}

/// Returns the path of the link `current`.
fn link_path(context: &StepContext) -> PathBuf {
    context.component.root().join("current")
}

/// Fails if somebody has put a file or folder in the place of `current`.
fn require_link(link: &Path) -> Result<()> {
    if link.exists() && !link.is_symlink() {
        bail!("{} is no link, and would be deleted: move it away", link.display());
    }
    Ok(())
}

/// Points the link `current` at a release, or deletes the link if `release` is `None`.
fn switch_release(context: &StepContext, release: Option<&Release>) -> Result<()> {
    // A hook may have deleted the folder that contains the link.
    create_folder(&context.component.root(), 0o755)?;
    set_link(&link_path(context), release.map(link_target).transpose()?.as_deref())
}

/// Points a link at `target`, or deletes the link if that is `None`, atomically and durably.
fn set_link(link: &Path, target: Option<&Path>) -> Result<()> {
    require_link(link)?;

    let new = link.with_file_name(".current");
    delete(&new)?;
    match target {
        Some(target) => symlink(target, &new)
            .and_then(|()| fs::rename(&new, link))
            .with_context(cannot("replace", link))?,
        None => delete(link)?,
    }

    sync_folder(link.parent().unwrap_or(link)).with_context(cannot("replace", link))
}

/// Runs a hook of the new release.
fn run_hook(context: &mut StepContext, name: &str, record: &Record) -> Result<()> {
    context.shell.log(&format!("running {name}"));
    let mut command = hook_command(context, name, &record.release, record.old_release.as_ref())?;
    context.shell.run(name, &mut command).map(drop)
}

/// Returns the command for a hook of `release`, with the variables that describe this release and the previous one.
fn hook_command(context: &StepContext, name: &str, release: &Release, previous: Option<&Release>) -> Result<Command> {
    let mut command = hooks::command(&release_folder(context, release)?, name)?;
    let previous_folder = previous.map(|old| release_folder(context, old)).transpose()?;
    command
        .env("HEARSAY_VERSION", &release.version)
        .env("HEARSAY_ROOT", context.component.root())
        .env("HEARSAY_PREVIOUS", previous_folder.unwrap_or_default())
        .env("HEARSAY_PREVIOUS_VERSION", previous.map_or("", |old| &old.version));
    Ok(command)
}
