//! Joins the results of an experiment that was split with `--part` into one result. This is the command
//! `gossip-analysis merge`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use gossip_records::folder::RECORDS;
use gossip_records::read::manifest_of;

use crate::load::folder_of;
use crate::simulated;

/// Joins the parts at `given` into a new result in the folder `out`, and returns the new result's folder. Each path is
/// either a part or a folder that contains parts.
///
/// A part's `simulated.csv` covers the whole plan, so the first such file is copied unchanged.
///
/// # Errors
/// Returns a message that describes the problem, such as the parts that are missing.
pub(crate) fn merge(given: &[PathBuf], out: &Path) -> anyhow::Result<PathBuf> {
    let parts = given
        .iter()
        .map(|path| find_parts(path))
        .collect::<Result<Vec<_>, _>>()?
        .concat();
    let merged = gossip_records::sweep::merge(&parts, out)?;

    if let Some(simulated_csv) = parts
        .iter()
        .map(|part| folder_of(part).join(simulated::FILE_NAME))
        .find(|simulated_csv| simulated_csv.is_file())
    {
        fs::copy(&simulated_csv, merged.join(simulated::FILE_NAME))
            .with_context(|| simulated_csv.display().to_string())?;
    }

    Ok(merged)
}

/// Returns the parts in the folder `path`, sorted. Returns `path` itself if it is a single result or a file.
fn find_parts(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !path.is_dir() || path.join(RECORDS).exists() {
        return Ok(vec![path.to_owned()]);
    }

    let name = || path.display().to_string();
    let mut parts = Vec::new();
    for entry in fs::read_dir(path).with_context(name)? {
        let folder = entry.with_context(name)?.path();
        // A part whose log has no manifest yet is skipped here, and the merge then reports it as missing.
        let is_part = manifest_of(&folder.join(RECORDS)).is_ok_and(|manifest| manifest.part.is_some());
        // `latest` is a link to the newest result, which would otherwise be counted twice.
        if is_part && !folder.ends_with("latest") {
            parts.push(folder);
        }
    }

    if parts.is_empty() {
        bail!(
            "{} is no result and contains no part: name the results of --part",
            path.display()
        );
    }
    parts.sort();
    Ok(parts)
}
