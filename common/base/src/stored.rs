//! Reads the files that a program stores. A file that cannot be read is never mistaken for a missing one.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::text;

/// Returns whether a path certainly does not exist. A dangling link, or a path that cannot be examined, does not count
/// as missing.
pub fn is_missing(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Returns the text of a file, or `None` if it is missing.
pub fn read(path: &Path) -> io::Result<Option<String>> {
    if is_missing(path) {
        Ok(None)
    } else {
        fs::read_to_string(path).map(Some)
    }
}

/// Like [`read`], but also returns `None` for an empty or zero-filled file, such as an interrupted write leaves behind.
pub fn read_unless_blank(path: &Path) -> io::Result<Option<String>> {
    Ok(read(path)?.filter(|text| !is_blank(text)))
}

/// Like [`read_unless_blank`], but for a file that a person may have edited and saved in another encoding. See
/// [`text::decode`].
pub fn read_edited(path: &Path) -> io::Result<Option<String>> {
    if is_missing(path) {
        return Ok(None);
    }

    let bytes = fs::read(path)?;
    if str::from_utf8(&bytes).is_ok_and(is_blank) {
        Ok(None)
    } else {
        Ok(Some(text::decode(&bytes)?))
    }
}

fn is_blank(text: &str) -> bool {
    text.trim_matches('\0').trim().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_or_blank_file_has_no_text() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        let read_both = || [read_unless_blank(&path), read_edited(&path)].map(Result::ok);
        assert_eq!(read_both(), [Some(None), Some(None)]);

        fs::write(&path, "\0\0").unwrap();
        assert_eq!(read_both(), [Some(None), Some(None)]);

        fs::write(&path, b"\xff\xfea\0").unwrap();
        assert_eq!(read_both(), [None, Some(Some("a".to_owned()))]);

        fs::write(&path, b"\xe4").unwrap();
        assert_eq!(read_both(), [None, None]);
    }
}
