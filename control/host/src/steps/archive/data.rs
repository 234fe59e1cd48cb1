//! Refuses an update with `--into DIR` whose new version would start without data that the present one has.
//!
//! Such data is in the present release, as stray files, or in `DIR/shared`. The files decide what is shared, not only
//! the options of the present version: a rollback leaves the data where it is.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail, ensure};
use hearsay_control::model::release::Release;

use super::shared::SharedPaths;
use super::strays::{ReleaseContent, abbreviate};
use crate::steps::kind::StepContext;

/// The release to which `DIR/current` leads.
pub(super) struct PresentRelease {
    link: PathBuf,
    pub(super) folder: PathBuf,
    content: ReleaseContent,
}

impl PresentRelease {
    /// Returns `None` if the link is missing or leads nowhere.
    pub(super) fn read(context: &StepContext, link: &Path) -> Option<Self> {
        let folder = link.canonicalize().ok()?;
        let content = ReleaseContent::read(context, &folder);
        Some(Self { link: link.to_owned(), folder, content })
    }

    /// Fails if the new release would lack data of this one, or if the agent cannot read data that it is to move into
    /// the shared folder. `is_own` is false for a release that somebody has made by hand.
    pub(super) fn refuse_left_data(&self, new: &Release, is_own: bool) -> Result<()> {
        let shared = SharedPaths::of(new);
        let adopted = BTreeSet::from_iter(shared.to_adopt(&self.folder)?);
        if new.leave_files {
            return Ok(());
        }
        self.refuse_missing_shares(&shared)?;

        // In a release that was made by hand, data cannot be told from the program.
        let strays = self.content.strays().filter(|_| is_own);
        let (hidden, unshared): (Vec<&Path>, Vec<&Path>) = strays
            .filter(|file| !file.ancestors().any(|path| adopted.contains(path)))
            .partition(|file| shared.covers(file));

        // An editor that saves by renaming, such as `sed -i`, puts a file in the place of a link.
        ensure!(
            hidden.is_empty(),
            "the new version would get {} from {}, and not from {}: move there what you want to keep, or go on \
                 with --leave-files",
            abbreviate(hidden),
            shared.folder.display(),
            self.link.display()
        );
        if unshared.is_empty() {
            return Ok(());
        }

        // The files of one folder are adjacent, and a folder of data is named once.
        let mut named: Vec<&Path> = Vec::new();
        for file in unshared {
            if named.last().is_none_or(|path| !file.starts_with(path)) {
                named.push(self.content.data_path(file));
            }
        }
        Err(anyhow!(
            "the new version would lack {}, written into {}: keep each path with --shared PATH, or go on without them \
             with --leave-files",
            abbreviate(named),
            self.link.display()
        ))
    }

    /// Fails if shared data is gone, as on a volume that is not mounted. The installation would create it anew.
    fn refuse_missing_shares(&self, shared: &SharedPaths) -> Result<()> {
        let links = self.content.shared_links();
        let missing = Vec::from_iter(links.filter(|path| shared.covers(path) && !shared.has(path)));
        if missing.is_empty() {
            return Ok(());
        }
        Err(anyhow!(
            "{} lacks the shared {}: restore or mount that, or start without it with --leave-files",
            shared.folder.display(),
            abbreviate(missing)
        ))
    }
}

/// Fails if the new release would not see data in the shared folder, unless the user insists on dropping it.
pub(super) fn refuse_dropped_shares(
    context: &mut StepContext,
    new: &Release,
    old: Option<&Release>,
    present: Option<&PresentRelease>,
) -> Result<()> {
    let shared = SharedPaths::of(new);
    let mut dropped = match present {
        Some(present) => {
            let links = present.content.shared_links();
            let dropped = links.filter(|path| !shared.covers(path) && shared.has(path));
            dropped.map(Path::to_path_buf).collect()
        }
        // After the rollback of a first installation, no release is left to say what was shared.
        None => shared.uncovered_entries()?,
    };

    // The options of the present version count too, since its link may be deleted, or its volume not mounted.
    let named = old.iter().flat_map(|old| SharedPaths::of(old).paths);
    dropped.extend(named.filter(|path| !shared.covers(path)));
    dropped.sort();
    dropped.dedup();
    if dropped.is_empty() {
        return Ok(());
    }

    let flags = Vec::from_iter(dropped.iter().map(|path| format!("--shared {}", path.display())));
    let problem = format!(
        "this update drops {}, so the new version does not see that data in {}",
        flags.join(" "),
        shared.folder.display()
    );
    if new.inherits() || !new.force {
        bail!("{problem}: give the option again, or drop it with --no-inherit --force");
    }
    context.warn(&problem);
    Ok(())
}
