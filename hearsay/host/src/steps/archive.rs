//! The kind `archive`: a tar file whose hooks install, check and roll back.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use control::installer::{Findings, Phase, Record, Side};
use control::model::digest::Digest;
use control::model::release::Release;
use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::component::{create_folder, delete};
use super::kind::{Bench, Kind, changed, details, findings, short};
use super::{cannot, hooks};
use crate::unpack::unpack;

pub(super) struct Archive;

#[derive(Serialize, Deserialize)]
struct Details {
    /// Target of the link `current` when the update was prepared.
    link: Option<PathBuf>,
}

impl Kind for Archive {
    fn prepare(&self, at: &mut Bench, _: &Ticket, new: &Release, current: Option<&Record>) -> Result<Findings, String> {
        require_link(at)?;
        let stored = folder(at, new)?;
        if stored.exists() && hooks::check(&stored).is_ok() {
            at.shell.say("the archive is stored already");
        } else {
            store(at, artifact(new)?, &stored)?;
        }
        if let Some(old) = current.map(|record| &record.release).filter(|_| !new.no_rollback)
            && !folder(at, old)?.exists()
        {
            let lost = folder(at, old)?;
            return Err(format!("version {} is gone from {}: use --no-rollback", old.version, lost.display()));
        }
        let link = read_link(at);
        let is_same = |record: &Record| {
            record.phase == Phase::Installed
                && (&record.release.version, &record.release.artifact) == (&new.version, &new.artifact)
        };
        let is_identical = !new.force && current.is_some_and(is_same) && link == Some(target(new)?);
        Ok(findings(current.map(|record| record.release.version.clone()), is_identical, &Details { link }))
    }

    fn confirm(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let is_unchanged = details::<Details>(record)?.link == read_link(at) && folder(at, &record.release)?.exists();
        if is_unchanged { Ok(()) } else { Err(changed(record)) }
    }

    fn install(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        switch(at, Some(&record.release))?;
        run(at, hooks::INSTALL, record)
    }

    fn confirm_way_back(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        for release in record.old_release.iter().chain([&record.release]) {
            let stored = folder(at, release)?;
            if !stored.exists() {
                return Err(format!(
                    "version {} is gone from {}: update to it again",
                    release.version,
                    stored.display()
                ));
            }
        }
        Ok(())
    }

    fn restore(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        switch(at, record.old_release.as_ref())?;
        run(at, hooks::ROLLBACK, record)
    }

    fn check(&self, at: &mut Bench, record: &Record, side: Side) -> Result<(), String> {
        let previous = record.old_release.as_ref().filter(|_| side == Side::New);
        let mut command = hook(at, hooks::CHECK, record.release_of(side), previous)?;
        at.shell.probe(hooks::CHECK, &mut command)
    }
}

/// Downloads and unpacks an archive. The folder gets its name when it is complete and durable.
fn store(at: &mut Bench, artifact: &Digest, stored: &Path) -> Result<(), String> {
    let partial = at.component.releases().join("unpacking");
    delete(&partial)?;
    let file = at.download(artifact)?;
    at.shell.say("unpacking");
    create_folder(&partial, 0o755)?;
    let unpacked = unpack(&file, &partial).and_then(|()| hooks::check(&partial));
    delete(&file)?;
    if unpacked.is_err() {
        let _ = delete(&partial);
        return unpacked;
    }
    delete(stored)?;
    fs::rename(&partial, stored).map_err(cannot("create", stored))
}

fn artifact(release: &Release) -> Result<&Digest, String> {
    release.artifact.as_ref().ok_or_else(|| "the release has no archive".to_owned())
}

fn folder(at: &Bench, release: &Release) -> Result<PathBuf, String> {
    Ok(at.component.releases().join(short(artifact(release)?)))
}

/// Returns the target of `current` for a release.
fn target(release: &Release) -> Result<PathBuf, String> {
    Ok(Path::new("../releases").join(short(artifact(release)?)))
}

fn read_link(at: &Bench) -> Option<PathBuf> {
    fs::read_link(at.component.root().join("current")).ok()
}

/// Fails if somebody has put a file or folder in the place of `current`.
fn require_link(at: &Bench) -> Result<(), String> {
    let link = at.component.root().join("current");
    if link.exists() && !link.is_symlink() {
        return Err(format!("{} is no link, and would be deleted: move it away", link.display()));
    }
    Ok(())
}

/// Points `current` at a release, or deletes it.
fn switch(at: &Bench, release: Option<&Release>) -> Result<(), String> {
    require_link(at)?;
    // A hook may have deleted the folder.
    create_folder(&at.component.root(), 0o755)?;
    let (link, new) = (at.component.root().join("current"), at.component.root().join(".current"));
    let Some(release) = release else { return delete(&link) };
    delete(&new)?;
    symlink(target(release)?, &new).and_then(|()| fs::rename(&new, &link)).map_err(cannot("replace", &link))
}

/// Runs a hook of the new release.
fn run(at: &mut Bench, name: &str, record: &Record) -> Result<(), String> {
    at.shell.say(&format!("running {name}"));
    let mut command = hook(at, name, &record.release, record.old_release.as_ref())?;
    at.shell.run(name, &mut command).map(drop)
}

fn hook(at: &Bench, name: &str, release: &Release, previous: Option<&Release>) -> Result<Command, String> {
    let mut command = hooks::command(&folder(at, release)?, name)?;
    command
        .env("HEARSAY_VERSION", &release.version)
        .env("HEARSAY_ROOT", at.component.root())
        .env("HEARSAY_PREVIOUS", previous.map(|old| folder(at, old)).transpose()?.unwrap_or_default())
        .env("HEARSAY_PREVIOUS_VERSION", previous.map_or("", |old| &old.version));
    Ok(command)
}
