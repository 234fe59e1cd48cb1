//! Implements updates with an archive that has no install scripts (`--into DIR`). The archive becomes
//! `DIR/releases/VERSION`, and the link `DIR/current` points to it.
//!
//! Preparing unpacks the archive beside the other releases, under a hidden name. Installing and restoring then only
//! rename folders and switch the link. The *ticket* in hidden names is the update's random identifier, and `at` is the
//! context of the running step.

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
        let (releases, target) = (top.join("releases"), Path::new("releases").join(version));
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
        at: &mut Bench,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String> {
        let places = Places::new(new, ticket);
        places.check()?;
        refuse_shared(at, new)?;

        let link = fs::read_link(&places.link).ok();
        let displaced = Identity::of(&places.installed);
        let old = places.link.canonicalize().ok().and_then(|folder| Identity::of(&folder));
        let linked = link
            .as_ref()
            .and_then(|link| link.file_name())
            .map(|name| name.to_string_lossy().into_owned());

        let is_same = |Record { phase, release: old, .. }: &Record| {
            *phase == Phase::Installed
                && (&old.version, &old.artifact, old.keep_top) == (&new.version, &new.artifact, new.keep_top)
        };
        if !new.force && current.is_some_and(is_same) && link.as_ref() == Some(&places.target) && displaced.is_some() {
            return Ok(findings(linked, true, &Details { link, new: None, displaced, old }));
        }

        if displaced.is_some_and(|folder| !owned(at).contains(&folder)) {
            let folder = places.installed.display();
            if !new.force {
                return Err(format!(
                    "{folder} is not from an update: move it away, or set it aside with --force"
                ));
            }
            at.warn(&format!(
                "{folder} is not from an update, and will be kept as {}",
                places.displaced.display()
            ));
        }

        let missing = Vec::from_iter(places.releases.ancestors().take_while(|folder| !folder.exists()));
        missing
            .into_iter()
            .rev()
            .try_for_each(|folder| create_folder(folder, 0o755))?;
        let partial = places.releases.join(".unpacking");
        store(at, new, &partial, &places.staged, |top| {
            !new.keep_top && !LAYOUT.iter().any(|name| top.ends_with(name))
        })?;

        let staged = Identity::of(&places.staged);
        set_owned(at, &Vec::from_iter(owned(at).into_iter().chain(staged)))?;
        Ok(findings(linked, false, &Details { link, new: staged, displaced, old }))
    }

    fn confirm(&self, _: &mut Bench, record: &Record) -> Result<(), String> {
        let places = Places::of(record);
        let Details { link, new, displaced, .. } = details(record)?;
        places.check()?;
        let found = (
            fs::read_link(&places.link).ok(),
            Identity::of(&places.staged),
            Identity::of(&places.installed),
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

    fn install(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let places = Places::of(record);
        places.check()?;

        if Identity::of(&places.installed).is_some() {
            places.rename(&places.installed, &places.displaced)?;
        }
        places.rename(&places.staged, &places.installed)?;

        at.shell.say(&format!(
            "pointing {} at {}",
            places.link.display(),
            places.target.display()
        ));
        point(&places.link, Some(&places.target))
    }

    fn confirm_way_back(&self, _: &mut Bench, record: &Record) -> Result<(), String> {
        let places = Places::of(record);
        let Details { link, old, .. } = details(record)?;
        let Some(folder) = link
            .filter(|_| old.is_some())
            .map(|link| places.link.with_file_name("").join(link))
        else {
            return Ok(());
        };

        if folder.exists() || places.displaced.exists() {
            return Ok(());
        }
        Err(format!("{} is gone: update to its version again", folder.display()))
    }

    fn restore(&self, _: &mut Bench, record: &Record) -> Result<(), String> {
        let places = Places::of(record);
        let Details { link, new, .. } = details(record)?;
        places.check()?;
        point(&places.link, link.as_deref())?;

        if new.is_some() && Identity::of(&places.installed) == new {
            places.rename(&places.installed, &places.staged)?;
        }
        if Identity::of(&places.displaced).is_some() {
            places.rename(&places.displaced, &places.installed)?;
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

    fn prune(&self, at: &mut Bench, kept: &[&Record]) -> Result<(), String> {
        let Some(places) = kept.first().copied().map(Places::of) else {
            return Ok(());
        };
        let all = kept
            .iter()
            .map(|record| details::<Details>(record))
            .collect::<Result<Vec<_>, _>>()?;
        let needed = Vec::from_iter(all.iter().flat_map(|it| [it.new, it.displaced, it.old]).flatten());

        let owned = owned(at);
        let mut staying = Vec::new();
        for name in list(&places.releases).map_err(cannot("read", &places.releases))? {
            let path = places.releases.join(name);
            match Identity::of(&path).filter(|folder| owned.contains(folder)) {
                Some(folder) if needed.contains(&folder) => staying.push(folder),
                Some(_) => {
                    // The folder is renamed first, so that a half-deleted release never keeps its version's name.
                    let doomed = places.releases.join(".deleting");
                    if path != doomed {
                        delete(&doomed).and_then(|()| places.rename(&path, &doomed))?;
                    }
                    delete(&doomed)?;
                }
                None => {}
            }
        }

        set_owned(at, &staying)
    }
}

/// Returns the folders that this component has created, and may therefore delete.
fn owned(at: &Bench) -> Vec<Identity> {
    reserved::read(&at.component.state("folders"))
        .ok()
        .flatten()
        .unwrap_or_default()
}

fn set_owned(at: &Bench, folders: &[Identity]) -> Result<(), String> {
    let path = at.component.state("folders");
    reserved::write(&path, &folders).map_err(cannot("write", &path))
}

/// Fails if another component is installed in the same folder, or if the new folder lies among another component's
/// releases, which get deleted.
fn refuse_shared(at: &Bench, new: &Release) -> Result<(), String> {
    let folder = |release: &Release| {
        release
            .into
            .as_ref()
            .map(|it| Path::new(it).canonicalize().unwrap_or(it.into()))
    };

    for other in Component::all(at.component.data())
        .unwrap_or_default()
        .iter()
        .filter(|it| it.name() != new.name)
    {
        let records = other.records().unwrap_or_default();
        let (Some(theirs), Some(own)) = (current(&records).and_then(|it| folder(&it.release)), folder(new)) else {
            continue;
        };
        if own == theirs
            || ["releases", "current"]
                .iter()
                .any(|inner| own.starts_with(theirs.join(inner)))
        {
            return Err(format!(
                "the component {} is installed in that folder: choose another one",
                other.name()
            ));
        }
    }
    Ok(())
}
