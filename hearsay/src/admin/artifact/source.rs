//! Opens local files and pipes for upload to the control server, and computes their SHA-256.
//!
//! The checksum is the name of the upload, so the content is read twice: once to hash it, and once to send it. Content
//! that can be read only once is first copied to a temporary file.

use std::fs::{File, Metadata};
use std::io::{self, IsTerminal as _, Read, Seek as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _};
use std::path::Path;

use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::transfer::SIZE_MAX;
use indicatif::ProgressBar;
use sha2::{Digest as _, Sha256};

use super::bar;
use crate::error::Error;

/// The size of the read buffer, in bytes.
const READ_BUFFER_BYTES: usize = 256 << 10;

/// An open file, pipe or folder that has not been hashed yet.
pub(in crate::admin) struct OpenedInput {
    pub(in crate::admin) name: String,
    pub(in crate::admin) metadata: Metadata,
    file: File,
    /// The position in the file when it was opened. Standard input may be a file that is already partly read.
    start_offset: u64,
    /// The bytes that `peek` has already read.
    peeked: Vec<u8>,
}

/// Content with a known size and checksum, which can be read at any offset.
pub(in crate::admin) struct UploadSource {
    pub(super) name: String,
    pub(super) sha256: Digest,
    pub(super) size: u64,
    file: File,
    /// The file's metadata from before it was hashed, by which later changes are detected.
    metadata: Metadata,
}

/// An unnamed temporary file that hashes what is written to it. It holds content that can be read only once.
pub(super) struct Spool {
    name: String,
    file: File,
    hash: Sha256,
    bar: ProgressBar,
}

impl OpenedInput {
    /// Opens a path, or standard input for `-`.
    pub(in crate::admin) fn new(path: &Path) -> Result<Self, Error> {
        let (name, file) = if path == "-" {
            let stdin = io::stdin().as_fd().try_clone_to_owned().map(File::from);
            ("standard input".to_owned(), stdin)
        } else {
            (path.display().to_string(), File::open(path))
        };

        let opened = file.and_then(|file| Ok((file.metadata()?, file)));
        let (metadata, mut file) = opened.map_err(|error| read_error(&name, &error))?;
        Ok(Self {
            name,
            metadata,
            start_offset: file.stream_position().unwrap_or(0),
            file,
            peeked: Vec::new(),
        })
    }

    /// Returns the whole content if it has at most `max` bytes, and otherwise `None`. The bytes that it reads are kept
    /// for the upload.
    pub(in crate::admin) fn peek(&mut self, max: usize) -> Result<Option<&[u8]>, Error> {
        let read = (&self.file).take(max as u64 + 1).read_to_end(&mut self.peeked);
        read.map_err(|error| read_error(&self.name, &error))?;
        Ok((self.peeked.len() <= max).then_some(self.peeked.as_slice()))
    }
}

impl UploadSource {
    /// Runs `work`, which creates a source, on a blocking thread, so that the command still notices signals meanwhile.
    pub(in crate::admin) async fn prepare(
        work: impl FnOnce() -> Result<Self, Error> + Send + 'static,
    ) -> Result<Self, Error> {
        tokio::task::spawn_blocking(work).await.map_err(Error::failed)?
    }

    /// Hashes an open file or pipe. Anything that cannot be read again from its beginning is copied to a temporary
    /// file.
    pub(in crate::admin) fn from_input(opened: OpenedInput) -> Result<Self, Error> {
        let OpenedInput { name, metadata, mut file, start_offset, peeked } = opened;
        if metadata.is_dir() {
            return Err(Error::Usage(format!(
                "{name} is a folder: pack it with tar, or copy it with `hearsay put`"
            )));
        }
        if metadata.file_type().is_char_device() && !file.is_terminal() {
            return Err(Error::Usage(format!(
                "{name} is a device, which may never end: name a file or a pipe"
            )));
        }

        // A length of 0 is not trusted, because the files of /proc have content but report no length.
        if !metadata.is_file() || metadata.len() == 0 || start_offset > 0 {
            let mut spool = Spool::new(name.clone())?;
            for_each_chunk(peeked.chain(file), &name, |chunk| {
                spool.write_all(chunk).map_err(Error::failed)
            })?;
            let source = spool.finish()?;
            if source.size == 0 && !metadata.is_file() {
                return Err(Error::Failed(format!(
                    "{name} gave no content: check the command before the pipe"
                )));
            }
            return Ok(source);
        }

        if metadata.len() > SIZE_MAX {
            return Err(Error::Usage(too_large_message(&name)));
        }

        let mut hash = Sha256::new();
        let bar = bar::new("hashing", Some(metadata.len()));
        file.rewind().map_err(|error| read_error(&name, &error))?;
        for_each_chunk((&file).take(metadata.len()), &name, |chunk| {
            hash.update(chunk);
            bar.inc(chunk.len() as u64);
            Ok(())
        })?;

        let source = Self {
            name,
            sha256: finalize_digest(hash),
            size: bar.position(),
            file,
            metadata,
        };
        source.check_unchanged()?;
        Ok(source)
    }

    /// Reads `length` bytes at an offset. Fails if the file has changed since it was hashed.
    pub(super) fn read_at(&self, offset: u64, length: usize) -> Result<Vec<u8>, Error> {
        let mut bytes = vec![0; length];
        let read = self.file.read_exact_at(&mut bytes, offset);
        // This check comes first, because a file that has shrunk also makes the read fail.
        self.check_unchanged()?;
        read.map(|()| bytes).map_err(|error| read_error(&self.name, &error))
    }

    fn check_unchanged(&self) -> Result<(), Error> {
        let now = self.file.metadata().map_err(|error| read_error(&self.name, &error))?;
        if is_unchanged(&self.metadata, &now) {
            Ok(())
        } else {
            Err(changed_error(&self.name))
        }
    }
}

impl Spool {
    pub(super) fn new(name: String) -> Result<Self, Error> {
        let file = tempfile::tempfile().map_err(|error| Error::failed(spool_error(&name, &error)))?;
        Ok(Self {
            name,
            file,
            hash: Sha256::new(),
            bar: bar::new("reading", None),
        })
    }

    pub(super) fn finish(self) -> Result<UploadSource, Error> {
        let Self { name, file, hash, .. } = self;
        let metadata = file
            .metadata()
            .map_err(|error| Error::failed(spool_error(&name, &error)))?;
        Ok(UploadSource {
            name,
            sha256: finalize_digest(hash),
            size: metadata.len(),
            file,
            metadata,
        })
    }
}

impl io::Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bar.inc(bytes.len() as u64);
        if self.bar.position() > SIZE_MAX {
            return Err(io::Error::other(too_large_message(&self.name)));
        }

        self.file
            .write_all(bytes)
            .map_err(|error| spool_error(&self.name, &error))?;
        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn for_each_chunk(
    mut reader: impl Read,
    name: &str,
    mut consume: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    while let length @ 1.. = reader.read(&mut buffer).map_err(|error| read_error(name, &error))? {
        consume(&buffer[..length])?;
    }
    Ok(())
}

fn finalize_digest(hash: Sha256) -> Digest {
    <[u8; 32]>::from(hash.finalize()).into()
}

/// Returns whether a file still has the same length and modification time.
pub(super) fn is_unchanged(before: &Metadata, now: &Metadata) -> bool {
    (before.len(), before.modified().ok()) == (now.len(), now.modified().ok())
}

/// Returns the error for a file that changed while it was read.
pub(super) fn changed_error(name: &str) -> Error {
    Error::Failed(format!(
        "{name} changed while it was read: wait until it is complete, and try again"
    ))
}

pub(super) fn read_error(name: &str, error: &io::Error) -> Error {
    Error::Usage(format!("cannot read {name}: {error}"))
}

fn too_large_message(name: &str) -> String {
    format!("{name} has more than {} GiB: split it", SIZE_MAX >> 30)
}

/// Returns the error for a failure of the temporary file.
fn spool_error(name: &str, error: &io::Error) -> io::Error {
    let folder = std::env::temp_dir();
    io::Error::other(format!(
        "cannot copy {name} to {}: {error}. Set TMPDIR to another folder",
        folder.display()
    ))
}
