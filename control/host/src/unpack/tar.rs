//! Reads the entries of a tar archive, and passes them to the `Tree` that writes them to disk. The caller has already
//! wrapped the source in a decompressor, if it needs one.

use std::cell::Cell;
use std::io::{self, BufReader, ErrorKind, Read};

use anyhow::{Result, bail};
use tar::{Archive, Entry, EntryType, Header};

use super::tree::{BUFFER_BYTES, FileLayout, Tree, entry_error, special_file_error};
use super::{DecoderFault, REPACK_ADVICE, decoder_error, sparse};

/// The most bytes of headers between the contents of two entries, because headers are held in memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// A reader that fails when its allowance is used up.
struct LimitedReader<'a> {
    reader: Box<dyn Read + 'a>,
    /// The number of bytes that may still be read.
    allowance: &'a Cell<u64>,
    /// True once the end of the input has been reached.
    has_ended: bool,
    /// True if the decompression has failed.
    has_failed: bool,
}

impl Read for LimitedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer).inspect_err(|_| self.has_failed = true)?;
        self.has_ended |= length == 0 && !buffer.is_empty();
        let rest = self.allowance.get().checked_sub(length as u64);
        self.allowance
            .set(rest.ok_or_else(|| io::Error::other("the header of an entry has more than 1 MiB"))?);
        Ok(length)
    }
}

/// Extracts all entries of a tar stream into `tree`.
///
/// `is_padded` says that the compressed data may be followed by padding, which its decoder reports as an error. That
/// error is then ignored.
pub(super) fn extract(source: impl Read, tree: &mut Tree<'_>, is_padded: bool) -> Result<()> {
    let allowance = Cell::new(HEADER_BYTES_MAX);
    let reader = Box::new(BufReader::with_capacity(BUFFER_BYTES, source));
    let mut archive = Archive::new(LimitedReader {
        reader,
        allowance: &allowance,
        has_ended: false,
        has_failed: false,
    });

    let mut is_first = true;
    let mut read_error = None;
    for entry in archive.entries().map_err(|error| decoder_error(&error))? {
        let mut entry = match entry {
            Ok(entry) => entry,
            Err(error) => {
                read_error = Some(error);
                break;
            }
        };

        is_first = false;
        allowance.set(entry.size());
        extract_entry(&mut entry, tree).map_err(|error| entry_error(&entry.path_bytes(), &error))?;
        allowance.set(HEADER_BYTES_MAX);
    }

    let mut rest = archive.into_inner();
    match read_error {
        Some(_) if is_first && !rest.has_failed => {
            bail!("the file is not a tar archive: {REPACK_ADVICE}");
        }
        Some(error) => return Err(decoder_error(&error)),
        None if rest.has_ended => return Err(decoder_error(&"it lacks the blocks that end a tar file")),
        None => {}
    }

    // Read to the end, because the checksum of the compressed stream follows the last entry.
    let is_damage = |error: &io::Error| {
        error.kind() == ErrorKind::UnexpectedEof || DecoderFault::from_error(error) == DecoderFault::Checksum
    };
    match io::copy(&mut rest, &mut io::sink()) {
        Err(error) if rest.has_failed && (!is_padded || is_damage(&error)) => Err(decoder_error(&error)),
        _ => Ok(()),
    }
}

/// Creates the file, folder or link that an entry describes.
fn extract_entry(entry: &mut Entry<'_, impl Read>, tree: &mut Tree<'_>) -> io::Result<()> {
    let kind = entry.header().entry_type();
    let mut name = entry.path()?.into_owned();
    if kind.is_pax_global_extensions() {
        return Ok(());
    }

    let mode = entry.header().mode()?;
    let target = entry.link_name()?.unwrap_or_default().into_owned();
    let owner = owner_of(entry.header());
    match kind {
        _ if kind.is_dir() || (kind.is_file() && entry.path_bytes().ends_with(b"/")) => tree.add_folder(&name, mode),
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            // The `tar` crate itself reads sparse files in GNU's own format, and fills their holes with zeros.
            let size = entry.size();
            let modified = entry.header().mtime().ok();
            let stored = if kind.is_gnu_sparse() {
                entry.header().entry_size()?
            } else {
                size
            };
            let whole = FileLayout {
                size,
                parts: vec![(0, size)],
                stored_bytes: stored,
                mode,
                modified,
            };

            // A sparse file in the pax format is described by extension fields. The archive stores only its `parts`,
            // the ranges between the holes, which are given as offset and length.
            let fields = entry.pax_extensions()?.into_iter().flatten().flatten();
            match sparse::SparseHeader::read(fields.map(|field| (field.key_bytes(), field.value_bytes())))? {
                Some(header) => {
                    let (size, real_name, parts) = header.into_layout(name, entry, stored)?;
                    name = real_name;
                    let stored = parts.iter().map(|&(_, length)| length).sum();
                    tree.add_file(&name, &FileLayout { size, stored_bytes: stored, parts, ..whole }, entry)
                }
                None => tree.add_file(&name, &whole, entry),
            }
        }

        EntryType::Symlink => tree.add_link(&name, &target),
        EntryType::Link => tree.add_hard_link(&name, &target),
        _ => Err(special_file_error()),
    }?;
    tree.note_owner(&name, owner, mode)
}

/// Returns the owner of an entry as `USER:GROUP`, by name where the header has one.
fn owner_of(header: &Header) -> String {
    let spell = |name: Option<&[u8]>, number: io::Result<u64>| match name.filter(|name| !name.is_empty()) {
        Some(name) => String::from_utf8_lossy(name).into_owned(),
        None => number.unwrap_or(0).to_string(),
    };

    let user = spell(header.username_bytes(), header.uid());
    let group = spell(header.groupname_bytes(), header.gid());
    format!("{user}:{group}")
}
