//! Works with recordings, the files in which real nodes log all their inputs (`hearsay-node --record`).

pub mod latency;
pub mod replay;
pub mod show;
pub mod version_1;

use std::io;
use std::path::{Path, PathBuf};

/// Returns the recordings that a path stands for, sorted by name. A file stands for itself. A folder stands for all
/// `*.rec` files in its subfolder `inputs`, or in the folder itself if it has no such subfolder.
///
/// # Errors
/// Fails if the folder cannot be read or has no recordings.
pub fn recordings(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let subfolder = path.join("inputs");
    let folder = if subfolder.is_dir() { subfolder } else { path.to_owned() };
    let mut files = std::fs::read_dir(&folder)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<PathBuf>>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "rec"));
    files.sort_unstable();

    if files.is_empty() {
        let text = format!(
            "{} has no recordings (*.rec): run with --record-inputs",
            folder.display()
        );
        return Err(io::Error::new(io::ErrorKind::NotFound, text));
    }
    Ok(files)
}
