//! Implements updates with an archive that has no install scripts (`--into DIR`). The archive becomes
//! `DIR/releases/VERSION`, and the link `DIR/current` points to it.
//!
//! Preparing unpacks the archive beside the other releases, under a hidden name. Installing and restoring then only
//! rename folders and switch the link.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, anyhow, bail, ensure};
use hearsay_base::atomic::sync_folder;
use hearsay_control::installer::{Findings, Phase, Record, Side, current};
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::data::{PresentRelease, refuse_dropped_shares};
use super::shared::SharedPaths;
use super::strays::ReleaseContent;
use super::{download_and_unpack, require_link, set_link, strays};
use crate::steps::component::{ComponentFolder, create_folder, delete, list_names};
use crate::steps::kind::{Footprint, StepContext, UpdateKind, build_findings, changed_error, read_details};
use crate::steps::{cannot, reserved};

/// The folder names that belong to a release's layout. Such a folder is not stripped, even if it is the archive's only
/// top-level entry.
const LAYOUT_FOLDERS: [&str; 9] = ["bin", "etc", "include", "lib", "lib64", "opt", "sbin", "share", "usr"];

/// The kind of update that unpacks an archive into a folder.
pub(in crate::steps) struct PlainArchive;

/// The data that `prepare` saves in the update's record for the later steps.
#[derive(Serialize, Deserialize)]
struct PlainDetails {
    /// The target of the link `current` when the update was prepared.
    link: Option<PathBuf>,
    /// The unpacked folder of the new version, or `None` if that version was installed already.
    new: Option<FolderIdentity>,
    /// The folder that was at `releases/VERSION` before the update.
    displaced: Option<FolderIdentity>,
    /// The folder to which the link led before the update.
    old: Option<FolderIdentity>,
}

/// The inode number and creation time of a folder, which identify it even after a rename. They ensure that only folders
/// that this component has created are ever deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct FolderIdentity(u64, Option<SystemTime>);

impl FolderIdentity {
    fn from_path(path: &Path) -> Option<Self> {
        fs::symlink_metadata(path)
            .ok()
            .map(|folder| Self(folder.ino(), folder.created().ok()))
    }
}

/// The paths of one update.
struct ReleasePaths {
    /// The link `DIR/current`.
    link: PathBuf,
    releases: PathBuf,
    /// The link's target for this version, relative to `DIR`.
    target: PathBuf,
    /// The folder `DIR/releases/VERSION`.
    installed: PathBuf,
    /// The hidden path of the new folder while it is not installed.
    staged: PathBuf,
    /// The hidden path to which an existing `releases/VERSION` is moved, to make room for the new folder.
    displaced: PathBuf,
}

impl ReleasePaths {
    fn new(release: &Release, ticket: &Ticket) -> Self {
        let top = Path::new(release.into.as_deref().unwrap_or_default());
        let version = &release.version;
        let releases = top.join("releases");
        let target = Path::new("releases").join(version);
        let [staged, displaced] = ["new", "before"].map(|role| releases.join(format!(".{version}-{role}-{ticket}")));
        Self {
            link: top.join("current"),
            installed: top.join(&target),
            releases,
            target,
            staged,
            displaced,
        }
    }

    fn from_record(record: &Record) -> Self {
        Self::new(&record.release, &record.ticket)
    }

    /// Fails if `releases` is a link, or if `current` exists and is not a link.
    fn check_layout(&self) -> Result<()> {
        if self.releases.is_symlink() {
            bail!(
                "{} is a link, through which nothing is written: replace it",
                self.releases.display()
            );
        }
        require_link(&self.link)
    }

    /// Renames a folder within `releases`, durably.
    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        fs::rename(from, to)
            .and_then(|()| sync_folder(&self.releases))
            .with_context(cannot("move", from))
    }
}

impl UpdateKind for PlainArchive {
    fn prepare(
        &self,
        context: &mut StepContext,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings> {
        let paths = ReleasePaths::new(new, ticket);
        paths.check_layout()?;
        refuse_shared_folder(context, new)?;

        let link = fs::read_link(&paths.link).ok();
        let displaced = FolderIdentity::from_path(&paths.installed);
        let old = paths
            .link
            .canonicalize()
            .ok()
            .and_then(|folder| FolderIdentity::from_path(&folder));
        let linked_version = link
            .as_ref()
            .and_then(|link| link.file_name())
            .map(|name| name.to_string_lossy().into_owned());

        let is_same = |Record { phase, release: old, .. }: &Record| {
            *phase == Phase::Installed
                && (&old.version, &old.artifact, old.keep_top) == (&new.version, &new.artifact, new.keep_top)
                && (&old.shared, old.keep_owners) == (&new.shared, new.keep_owners)
        };
        if !new.force && current.is_some_and(is_same) && link.as_ref() == Some(&paths.target) && displaced.is_some() {
            let is_identical = true;
            return Ok(build_findings(
                linked_version,
                is_identical,
                &PlainDetails { link, new: None, displaced, old },
            ));
        }

        if displaced.is_some_and(|folder| !owned_folders(context).contains(&folder)) {
            let folder = paths.installed.display();
            ensure!(
                new.force,
                "{folder} is not from an update: move it away, or set it aside with --force"
            );
            context.warn(&format!(
                "{folder} is not from an update, and will be kept as {}",
                paths.displaced.display()
            ));
        }

        let present = PresentRelease::read(context, &paths.link);
        refuse_dropped_shares(context, new, current.map(|record| &record.release), present.as_ref())?;
        refuse_left_data(context, new, present.as_ref())?;

        let missing = Vec::from_iter(paths.releases.ancestors().take_while(|folder| !folder.exists()));
        for folder in missing.into_iter().rev() {
            create_folder(folder, 0o755)?;
        }

        let partial = paths.releases.join(".unpacking");
        // If the archive has only one top-level folder, this decides whether it is a mere wrapper, which is stripped.
        let is_wrapper = |top: &Path| !new.keep_top && !LAYOUT_FOLDERS.iter().any(|name| top.ends_with(name));
        download_and_unpack(context, new, &partial, &paths.staged, is_wrapper)?;
        SharedPaths::of(new)
            .check_room(&paths.staged)
            .inspect_err(|_| drop(delete(&paths.staged)))?;

        let staged = FolderIdentity::from_path(&paths.staged);
        save_owned_folders(
            context,
            &Vec::from_iter(owned_folders(context).into_iter().chain(staged)),
        )?;
        let is_identical = false;
        Ok(build_findings(
            linked_version,
            is_identical,
            &PlainDetails { link, new: staged, displaced, old },
        ))
    }

    fn confirm_unchanged(&self, _: &mut StepContext, record: &Record) -> Result<()> {
        let paths = ReleasePaths::from_record(record);
        let PlainDetails { link, new, displaced, .. } = read_details(record)?;
        paths.check_layout()?;
        let found = (
            fs::read_link(&paths.link).ok(),
            FolderIdentity::from_path(&paths.staged),
            FolderIdentity::from_path(&paths.installed),
        );
        if found == (link, new, displaced) {
            Ok(())
        } else {
            Err(changed_error(record))
        }
    }

    /// Returns the paths that the update or its restore replaces.
    fn footprint(&self, _: &mut StepContext, record: &Record) -> Result<Footprint> {
        let ReleasePaths { link, releases, .. } = ReleasePaths::from_record(record);
        Ok(Footprint {
            folders: vec![link, releases.canonicalize().unwrap_or(releases)],
            ..Footprint::default()
        })
    }

    fn install(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let paths = ReleasePaths::from_record(record);
        paths.check_layout()?;
        // The program may have written its first data since the update was prepared, or while it stopped.
        let present = PresentRelease::read(context, &paths.link);
        refuse_left_data(context, &record.release, present.as_ref())?;

        let old = present.map(|present| present.folder);
        SharedPaths::of(&record.release).install(old.as_deref(), &paths.staged)?;

        if FolderIdentity::from_path(&paths.installed).is_some() {
            paths.rename(&paths.installed, &paths.displaced)?;
        }
        paths.rename(&paths.staged, &paths.installed)?;

        context.shell.log(&format!(
            "pointing {} at {}",
            paths.link.display(),
            paths.target.display()
        ));
        set_link(&paths.link, Some(&paths.target))
    }

    fn confirm_restorable(&self, _: &mut StepContext, record: &Record) -> Result<()> {
        let paths = ReleasePaths::from_record(record);
        let PlainDetails { link, old, .. } = read_details(record)?;
        let (Some(link), Some(_)) = (link, old) else {
            return Ok(());
        };

        let folder = paths.link.with_file_name("").join(link);

        if folder.exists() || paths.displaced.exists() {
            return Ok(());
        }
        Err(anyhow!("{} is gone: update to its version again", folder.display()))
    }

    fn restore(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let paths = ReleasePaths::from_record(record);
        let PlainDetails { link, new, .. } = read_details(record)?;
        paths.check_layout()?;
        set_link(&paths.link, link.as_deref())?;

        if new.is_some() && FolderIdentity::from_path(&paths.installed) == new {
            paths.rename(&paths.installed, &paths.staged)?;

            let content = ReleaseContent::read(context, &paths.staged);
            if content.strays().next().is_some() {
                context.warn(&format!(
                    "the files that version {} has written into its release stay in {}: {}",
                    record.release.version,
                    paths.staged.display(),
                    strays::abbreviate(content.strays())
                ));
            }
        }
        if FolderIdentity::from_path(&paths.displaced).is_some() {
            paths.rename(&paths.displaced, &paths.installed)?;
        }

        let old = paths.link.canonicalize().ok();
        old.map_or(Ok(()), |old| SharedPaths::of(&record.release).repair(&old))
    }

    fn check_health(&self, _: &mut StepContext, record: &Record, side: Side) -> Result<()> {
        let ReleasePaths { link, target, .. } = ReleasePaths::from_record(record);
        let target = if side == Side::New {
            target
        } else {
            read_details::<PlainDetails>(record)?.link.unwrap_or_default()
        };
        if fs::read_link(&link).is_ok_and(|found| found == target) && link.is_dir() {
            return Ok(());
        }
        Err(anyhow!(
            "{} does not lead to the folder {}",
            link.display(),
            target.display()
        ))
    }

    fn prune(&self, context: &mut StepContext, kept: &[&Record]) -> Result<()> {
        let Some(paths) = kept.first().copied().map(ReleasePaths::from_record) else {
            return Ok(());
        };
        let kept_details = kept
            .iter()
            .map(|record| read_details::<PlainDetails>(record))
            .collect::<Result<Vec<_>, _>>()?;
        let needed = Vec::from_iter(
            kept_details
                .iter()
                .flat_map(|saved| [saved.new, saved.displaced, saved.old])
                .flatten(),
        );

        let owned = owned_folders(context);
        let mut staying = Vec::new();
        for name in list_names(&paths.releases).with_context(cannot("read", &paths.releases))? {
            let path = paths.releases.join(name);
            match FolderIdentity::from_path(&path).filter(|folder| owned.contains(folder)) {
                Some(folder) if needed.contains(&folder) => staying.push(folder),
                Some(_) => strays::delete_release(context, &path)?,
                None => {}
            }
        }

        save_owned_folders(context, &staying)
    }
}

/// Fails if the new release would lack data of the present one.
fn refuse_left_data(context: &StepContext, new: &Release, present: Option<&PresentRelease>) -> Result<()> {
    let Some(present) = present else { return Ok(()) };
    let identity = FolderIdentity::from_path(&present.folder);
    let is_own = identity.is_some_and(|folder| owned_folders(context).contains(&folder));
    present.refuse_left_data(new, is_own)
}

/// Returns the folders that this component has created, and may therefore delete.
fn owned_folders(context: &StepContext) -> Vec<FolderIdentity> {
    reserved::read(&context.component.state_file("folders"))
        .ok()
        .flatten()
        .unwrap_or_default()
}

fn save_owned_folders(context: &StepContext, folders: &[FolderIdentity]) -> Result<()> {
    let path = context.component.state_file("folders");
    reserved::write(&path, &folders).with_context(cannot("write", &path))
}

/// Fails if another component is installed in the same folder, or if the new folder lies among another component's
/// releases, which get deleted.
fn refuse_shared_folder(context: &StepContext, new: &Release) -> Result<()> {
    let folder = |release: &Release| {
        release
            .into
            .as_ref()
            .map(|path| Path::new(path).canonicalize().unwrap_or(path.into()))
    };

    let components = ComponentFolder::all(context.component.data_folder()).unwrap_or_default();
    for other in components.iter().filter(|component| component.name() != new.name) {
        let records = other.records().unwrap_or_default();
        let theirs = current(&records).and_then(|record| folder(&record.release));
        let (Some(theirs), Some(ours)) = (theirs, folder(new)) else {
            continue;
        };

        let is_nested = ["releases", "current"]
            .iter()
            .any(|inner| ours.starts_with(theirs.join(inner)));
        if ours == theirs || is_nested {
            bail!(
                "the component {} is installed in that folder: choose another one",
                other.name()
            );
        }
    }
    Ok(())
}
