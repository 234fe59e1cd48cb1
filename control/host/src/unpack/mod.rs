//! Unpacks an untrusted archive on a managed host, for example to install an update.
//!
//! All entries pass through the module `tree`, which never writes through a link, and enforces the limits on size and
//! number. Owners, set-ID bits and the write permissions of group and others are not restored.

mod sparse;
mod tar;
mod tree;
mod zip;

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use flate2::bufread::MultiGzDecoder;
use lzma_rust2::XzReader;
use rustix::fs::{statvfs, syncfs};
use rustix::io::retry_on_intr;

use tree::{BUFFER_BYTES, ENTRIES_MAX, Tree, UNPACKED_BYTES_MAX, UnpackBudget};
pub(super) use tree::{LinkPolicy, OwnedEntry};

/// The most memory that the dictionary of xz may use, in KiB. The highest compression level needs a quarter of that.
/// zstd has its own limit.
const XZ_DICTIONARY_KIB_MAX: u32 = 256 << 10;

/// The magic bytes and descriptions of unsupported formats that users may mistake for supported ones.
const UNSUPPORTED_FORMATS: [(&[u8], &str); 4] = [
    (b"BZh", "compressed with bzip2"),
    (b"7z\xbc\xaf", "a 7z file"),
    (b"!<arch>\n", "a Debian package"),
    (b"\xed\xab\xee\xdb", "an RPM package"),
];

/// The advice with which errors about an unusable archive end.
const REPACK_ADVICE: &str = "pack it with `tar -czf FILE -C FOLDER .`";

/// What unpacking has found out about an archive.
pub(super) struct Unpacked {
    /// The name of the first link that would lead outside if the archive's top folder were stripped from all paths.
    pub(super) link_to_top: Option<PathBuf>,
    /// The owners that the archive names. A zip file has none.
    pub(super) owners: Vec<OwnedEntry>,
}

/// Unpacks an archive into an empty folder, and syncs the result to disk. After an error, the caller must delete the
/// folder. `links` says where symbolic links may lead.
pub(super) fn unpack(archive: &Path, folder: &Path, links: LinkPolicy) -> Result<Unpacked> {
    let disk = retry_on_intr(|| statvfs(folder));
    let disk = disk.with_context(|| format!("cannot examine {}", folder.display()))?;
    let file = File::open(archive).with_context(|| format!("cannot read {}", archive.display()))?;

    // Leave a tenth of the free space, because other programs need the disk as well.
    let room = UnpackBudget {
        bytes: UNPACKED_BYTES_MAX,
        entries: ENTRIES_MAX,
        disk: disk.f_bavail * disk.f_frsize / 10 * 9,
    };
    let mut tree = Tree::new(folder, room, links);
    extract(file, &mut tree)?;

    let synced = File::open(folder).and_then(|folder| Ok(retry_on_intr(|| syncfs(&folder))?));
    synced.with_context(|| format!("cannot write {}", folder.display()))?;
    Ok(Unpacked { link_to_top: tree.link_to_top, owners: tree.owners })
}

/// Detects the archive's format from its first bytes, and extracts it into `tree`.
fn extract(source: impl Read + Seek, tree: &mut Tree<'_>) -> Result<()> {
    let mut source = BufReader::with_capacity(BUFFER_BYTES, source);
    let head = source.fill_buf().context("cannot read the archive")?;
    let unsupported = UNSUPPORTED_FORMATS.iter().find(|(magic, _)| head.starts_with(magic));

    // The last argument of `tar::extract` is true if the decoder reports padding after the data as an error to ignore.
    match (head, unsupported) {
        // An uncompressed tar file has its magic bytes within its first header.
        _ if head.get(257..262) == Some(b"ustar") => tar::extract(source, tree, false),
        ([], _) => Err(anyhow!("the archive is an empty file: {REPACK_ADVICE}")),
        (_, Some((_, format))) => Err(anyhow!(
            "the archive is {format}, and must be a zip file, or a tar with gzip, xz or zstd: {REPACK_ADVICE}"
        )),
        // A zip file begins with the header of an entry, or with the end record if it is empty.
        ([b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..], _) => zip::extract(source, tree),
        // These are the magic bytes of gzip.
        ([0x1f, 0x8b, ..], _) => tar::extract(MultiGzDecoder::new(source), tree, true),
        // This is xz. The flag `true` lets the reader accept several streams in a row.
        ([0xfd, b'7', b'z', b'X', b'Z', 0, ..], _) => tar::extract(
            XzReader::new_mem_limit(source, true, XZ_DICTIONARY_KIB_MAX),
            tree,
            false,
        ),
        // This is zstd. A parallel compressor begins with a skippable frame, which has its own magic bytes.
        ([0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..], _) => tar::extract(
            zstd::Decoder::with_buffer(source).map_err(|error| decoder_error(&error))?,
            tree,
            false,
        ),
        _ => tar::extract(source, tree, false),
    }
}

/// The cause of a decoder's error.
#[derive(PartialEq, Eq)]
enum DecoderFault {
    /// The archive needs more memory than the decoder may use.
    MemoryLimit,
    /// The data do not match their checksum.
    Checksum,
    Other,
}

impl DecoderFault {
    /// Recognises the cause in the error's text, because the decoders of the formats have no common type for it.
    fn from_error(error: &dyn std::fmt::Display) -> Self {
        let message = error.to_string();
        if message.contains("memory") {
            Self::MemoryLimit
        } else if message.contains("checksum") {
            Self::Checksum
        } else {
            Self::Other
        }
    }
}

/// Turns a decoder's error into a message for the user.
fn decoder_error(error: &dyn std::fmt::Display) -> anyhow::Error {
    if DecoderFault::from_error(error) == DecoderFault::MemoryLimit {
        anyhow!("unpacking needs too much memory ({error}): use a lower level")
    } else {
        anyhow!("the archive is damaged or incomplete ({error}): pack it again")
    }
}

#[cfg(test)]
mod tests;
