//! Implements updates with an archive that has no install scripts (`--into DIR`). The archive becomes
//! `DIR/releases/VERSION`, and the link `DIR/current` points to it.
//!
//! Preparing unpacks the archive beside the other releases, under a hidden name. Installing and restoring then only
//! rename folders and switch the link. The *ticket* in hidden names is the update's random identifier.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base::atomic::sync_folder;
use control::installer::{Findings, Phase, Record, Side, current};
use control::model::release::Release;
use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::{point, require_link, store};
use crate::steps::component::{Component, create_folder, delete, list};
use crate::steps::kind::{Bench, Footprint, Kind, changed, details, findings};
use crate::steps::{cannot, reserved};

/// The folder names that belong to a release's layout. Such a folder is not stripped, even if it is the archive's only
/// top-level entry.
const LAYOUT: [&str; 9] = ["bin", "etc", "include", "lib", "lib64", "opt", "sbin", "share", "usr"];

/// The kind of update that unpacks an archive into a folder.
pub(in crate::steps) struct Plain;

/// The data that `prepare` saves in the update's record for the later steps.
#[derive(Serialize, Deserialize)]
struct Details {
    /// The target of the link `current` when the update was prepared.
    link: Option<PathBuf>,
    /// The unpacked folder of the new version, or `None` if that version was installed already.
    new: Option<Identity>,
    /// The folder that was at `releases/VERSION` before the update.
    displaced: Option<Identity>,
    /// The folder to which the link led before the update.
    old: Option<Identity>,
}

/// The inode number and creation time of a folder, which identify it even after a rename. They ensure that only folders
/// that this component has created are ever deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Identity(u64, Option<SystemTime>);

impl Identity {
    fn of(path: &Path) -> Option<Self> {
        fs::symlink_metadata(path)
            .ok()
            .map(|folder| Self(folder.ino(), folder.created().ok()))
    }
}

/// The paths of one update.
struct Places {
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

impl Places {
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

    fn of(record: &Record) -> Self {
        Self::new(&record.release, &record.ticket)
    }

    /// Fails if `releases` is a link, or if `current` exists and is not a link.
    fn check(&self) -> Result<(), String> {
        if self.releases.is_symlink() {
            return Err(format!(
                "{} is a link, through which nothing is written: replace it",
                self.releases.display()
            ));
        }
        require_link(&self.link)
    }

    /// Renames a folder within `releases`, durably.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), String> {
        fs::rename(from, to)
            .and_then(|()| sync_folder(&self.releases))
            .map_err(cannot("move", from))
    }
}

impl Kind for Plain {
    fn prepare(
        &self,
        context: &mut Bench,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String> {
        let paths = Places::new(new, ticket);
        paths.check()?;
        refuse_shared(context, new)?;

        let link = fs::read_link(&paths.link).ok();
        let displaced = Identity::of(&paths.installed);
        let old = paths.link.canonicalize().ok().and_then(|folder| Identity::of(&folder));
        let linked_version = link
            .as_ref()
            .and_then(|link| link.file_name())
            .map(|name| name.to_string_lossy().into_owned());

        let is_same = |Record { phase, release: old, .. }: &Record| {
            *phase == Phase::Installed
                && (&old.version, &old.artifact, old.keep_top) == (&new.version, &new.artifact, new.keep_top)
        };
        if !new.force && current.is_some_and(is_same) && link.as_ref() == Some(&paths.target) && displaced.is_some() {
            return Ok(findings(
                linked_version,
                true,
                &Details { link, new: None, displaced, old },
            ));
        }

        if displaced.is_some_and(|folder| !owned(context).contains(&folder)) {
            let folder = paths.installed.display();
            if !new.force {
                return Err(format!(
                    "{folder} is not from an update: move it away, or set it aside with --force"
                ));
            }
            context.warn(&format!(
                "{folder} is not from an update, and will be kept as {}",
                paths.displaced.display()
            ));
        }

        let missing = Vec::from_iter(paths.releases.ancestors().take_while(|folder| !folder.exists()));
        for folder in missing.into_iter().rev() {
            create_folder(folder, 0o755)?;
        }

        let partial = paths.releases.join(".unpacking");
        let is_wrapper = |top: &Path| !new.keep_top && !LAYOUT.iter().any(|name| top.ends_with(name));
        store(context, new, &partial, &paths.staged, is_wrapper)?;

        let staged = Identity::of(&paths.staged);
        set_owned(context, &Vec::from_iter(owned(context).into_iter().chain(staged)))?;
        Ok(findings(
            linked_version,
            false,
            &Details { link, new: staged, displaced, old },
        ))
    }

    fn confirm(&self, _: &mut Bench, record: &Record) -> Result<(), String> {
        let paths = Places::of(record);
        let Details { link, new, displaced, .. } = details(record)?;
        paths.check()?;
        let found = (
            fs::read_link(&paths.link).ok(),
            Identity::of(&paths.staged),
            Identity::of(&paths.installed),
        );
        if found == (link, new, displaced) {
            Ok(())
        } else {
            Err(changed(record))
        }
    }

    fn footprint(&self, _: &mut Bench, record: &Record) -> Result<Footprint, String> {
        let Places { link, releases, .. } = Places::of(record);
        Ok(Footprint {
            folders: vec![link, releases.canonicalize().unwrap_or(releases)],
            ..Footprint::default()
        })
    }

    fn install(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let paths = Places::of(record);
        paths.check()?;

        if Identity::of(&paths.installed).is_some() {
            paths.rename(&paths.installed, &paths.displaced)?;
        }
        paths.rename(&paths.staged, &paths.installed)?;

        context.shell.say(&format!(
            "pointing {} at {}",
            paths.link.display(),
            paths.target.display()
        ));
        point(&paths.link, Some(&paths.target))
    }

    fn confirm_way_back(&self, _: &mut Bench, record: &Record) -> Result<(), String> {
        let paths = Places::of(record);
        let Details { link, old, .. } = details(record)?;
        let (Some(link), Some(_)) = (link, old) else {
            return Ok(());
        };

        let folder = paths.link.with_file_name("").join(link);

        if folder.exists() || paths.displaced.exists() {
            return Ok(());
        }
        Err(format!("{} is gone: update to its version again", folder.display()))
    }

    fn restore(&self, _: &mut Bench, record: &Record) -> Result<(), String> {
        let paths = Places::of(record);
        let Details { link, new, .. } = details(record)?;
        paths.check()?;
        point(&paths.link, link.as_deref())?;

        if new.is_some() && Identity::of(&paths.installed) == new {
            paths.rename(&paths.installed, &paths.staged)?;
        }
        if Identity::of(&paths.displaced).is_some() {
            paths.rename(&paths.displaced, &paths.installed)?;
        }
        Ok(())
    }

    fn check(&self, _: &mut Bench, record: &Record, side: Side) -> Result<(), String> {
        let Places { link, target, .. } = Places::of(record);
        let target = if side == Side::New {
            target
        } else {
            details::<Details>(record)?.link.unwrap_or_default()
        };
        if fs::read_link(&link).is_ok_and(|found| found == target) && link.is_dir() {
            return Ok(());
        }
        Err(format!(
            "{} does not lead to the folder {}",
            link.display(),
            target.display()
        ))
    }

    fn prune(&self, context: &mut Bench, kept: &[&Record]) -> Result<(), String> {
        let Some(paths) = kept.first().copied().map(Places::of) else {
            return Ok(());
        };
        let kept_details = kept
            .iter()
            .map(|record| details::<Details>(record))
            .collect::<Result<Vec<_>, _>>()?;
        let needed = Vec::from_iter(
            kept_details
                .iter()
                .flat_map(|saved| [saved.new, saved.displaced, saved.old])
                .flatten(),
        );

        let owned = owned(context);
        let mut staying = Vec::new();
        for name in list(&paths.releases).map_err(cannot("read", &paths.releases))? {
            let path = paths.releases.join(name);
            match Identity::of(&path).filter(|folder| owned.contains(folder)) {
                Some(folder) if needed.contains(&folder) => staying.push(folder),
                Some(_) => {
                    // The folder is renamed first, so that a half-deleted release never keeps its version's name.
                    let trash = paths.releases.join(".deleting");
                    if path != trash {
                        delete(&trash).and_then(|()| paths.rename(&path, &trash))?;
                    }
                    delete(&trash)?;
                }
                None => {}
            }
        }

        set_owned(context, &staying)
    }
}

/// Returns the folders that this component has created, and may therefore delete.
fn owned(context: &Bench) -> Vec<Identity> {
    reserved::read(&context.component.state("folders"))
        .ok()
        .flatten()
        .unwrap_or_default()
}

fn set_owned(context: &Bench, folders: &[Identity]) -> Result<(), String> {
    let path = context.component.state("folders");
    reserved::write(&path, &folders).map_err(cannot("write", &path))
}

/// Fails if another component is installed in the same folder, or if the new folder lies among another component's
/// releases, which get deleted.
fn refuse_shared(context: &Bench, new: &Release) -> Result<(), String> {
    let folder = |release: &Release| {
        release
            .into
            .as_ref()
            .map(|path| Path::new(path).canonicalize().unwrap_or(path.into()))
    };

    let components = Component::all(context.component.data()).unwrap_or_default();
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
            return Err(format!(
                "the component {} is installed in that folder: choose another one",
                other.name()
            ));
        }
    }
    Ok(())
}
