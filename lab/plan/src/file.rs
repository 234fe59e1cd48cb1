//! Opens and reads files that a user names, such as plans and logs. Only regular files are accepted.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::OFlags;
use sha2::{Digest as _, Sha256};

/// Opens a regular file for reading. Anything else is an error: a named pipe could block for ever, and a device
/// could have no end.
///
/// # Errors
/// Returns the operating system's error, or an error that says what the path is if it is not a regular file.
pub fn open(path: &Path) -> io::Result<File> {
    // Without this flag, opening a named pipe waits for a writer.
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = File::options().read(true).custom_flags(flags).open(path)?;

    let file_type = file.metadata()?.file_type();
    if file_type.is_file() {
        Ok(file)
    } else if file_type.is_dir() {
        Err(io::Error::new(
            io::ErrorKind::IsADirectory,
            "this is a folder, not a file",
        ))
    } else {
        Err(io::Error::other(
            "this is a pipe or a device: save its contents to a file first",
        ))
    }
}

/// Reads a regular file as a whole. See [`open`].
///
/// # Errors
/// See [`open`].
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a regular file as text. See [`open`].
///
/// # Errors
/// See [`open`]. Also fails if the file is not UTF-8.
pub fn read_to_string(path: &Path) -> io::Result<String> {
    io::read_to_string(open(path)?)
}

/// Reads a regular file that a person wrote, in UTF-8 or UTF-16. Line endings are kept as they are, because the strings
/// in a plan file are compared with those of the plan in a stored result.
pub fn read_text(path: &Path) -> io::Result<String> {
    Ok(hearsay_base::text::decode_keeping_line_ends(&read(path)?)?)
}

/// Returns the SHA-256 of a regular file, hexadecimal.
///
/// # Errors
/// See [`open`].
pub fn sha256(path: &Path) -> io::Result<String> {
    Ok(hex::encode(Sha256::digest(read(path)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regular_files_are_read_and_nothing_blocks() {
        let folder = tempfile::tempdir().unwrap();
        let [file, pipe] = ["file", "pipe"].map(|name| folder.path().join(name));

        std::fs::write(&file, "text").unwrap();
        assert_eq!(read_to_string(&file).unwrap(), "text");

        std::fs::write(&file, b"\xff\xfea\0\r\0\n\0").unwrap();
        assert_eq!(read_text(&file).unwrap(), "a\r\n");

        assert!(
            std::process::Command::new("mkfifo")
                .arg(&pipe)
                .status()
                .unwrap()
                .success()
        );
        for (path, part) in [
            (folder.path(), "folder"),
            (&pipe, "pipe"),
            (Path::new("/dev/zero"), "device"),
        ] {
            assert!(read(path).unwrap_err().to_string().contains(part), "{}", path.display());
        }
    }
}
