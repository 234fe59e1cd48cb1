//! Access to the files that the program stores. A file that cannot be read is never mistaken for a missing one.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Returns whether a path is certainly absent. A dangling link, or a path that cannot be examined, is not.
pub(crate) fn is_missing(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Returns the text of a file, or `None` if it is missing.
pub(crate) fn read(path: &Path) -> io::Result<Option<String>> {
    if is_missing(path) { Ok(None) } else { fs::read_to_string(path).map(Some) }
}

/// Like [`read`], but also returns `None` for what an interrupted write leaves: an empty or zero-filled file.
pub(crate) fn read_unless_blank(path: &Path) -> io::Result<Option<String>> {
    Ok(read(path)?.filter(|text| !is_blank(text)))
}

/// Like [`read_unless_blank`], for a file that a person may have saved again. See [`base::text::decode`].
pub(crate) fn read_edited(path: &Path) -> io::Result<Option<String>> {
    if is_missing(path) {
        return Ok(None);
    }
    let bytes = fs::read(path)?;
    if str::from_utf8(&bytes).is_ok_and(is_blank) { Ok(None) } else { Ok(Some(base::text::decode(&bytes)?)) }
}

fn is_blank(text: &str) -> bool {
    text.trim_matches('\0').trim().is_empty()
}

/// Atomically replaces a file with one that only its owner may read.
pub(crate) fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = path.with_added_extension("hearsay-new");
    // The remainder of an interrupted write.
    let _ = fs::remove_file(&new);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}
