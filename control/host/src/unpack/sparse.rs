//! Reads the description of a sparse file in a tar archive of the pax format, as GNU tar and bsdtar write it.
//!
//! The archive stores only the file's *parts*, the ranges between its holes, and a *map* of their offsets and lengths.
//! Versions 0.0 and 0.1 of the format have the map in the header. In version 1.0 it precedes the content, with one
//! number per line.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

/// The most parts that a file may have, because the map is held in memory.
const PARTS_MAX: u64 = 1 << 20;

/// The map of version 1.0 fills whole blocks of this size.
const MAP_BLOCK_BYTES: usize = 512;

/// The offset and the length of each part.
type Parts = Vec<(u64, u64)>;

/// The `GNU.sparse.*` fields in the pax header of an entry.
#[derive(Debug, Default)]
pub(super) struct SparseHeader {
    /// The file's real name, which replaces the name of the entry.
    name: Option<PathBuf>,
    /// The file's size, including its holes.
    size: u64,
    /// The map, if the header has it: the offset and the length of each part, alternating.
    map: Vec<u64>,
    has_map_in_content: bool,
}

fn invalid_map() -> io::Error {
    io::Error::other("the map of this sparse file is damaged or too long: pack it without --sparse")
}

fn parse_number(digits: &[u8]) -> io::Result<u64> {
    str::from_utf8(digits)
        .ok()
        .and_then(|text| text.parse().ok())
        .ok_or_else(invalid_map)
}

impl SparseHeader {
    /// Reads the pax fields of an entry. Returns `None` if it is not sparse.
    pub(super) fn read<'a>(fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> io::Result<Option<Self>> {
        let mut found: Option<Self> = None;
        for (key, value) in fields.filter_map(|(key, value)| Some((key.strip_prefix(b"GNU.sparse.")?, value))) {
            let header = found.get_or_insert_default();
            match key {
                b"name" => header.name = Some(OsStr::from_bytes(value).into()),
                b"size" | b"realsize" => header.size = parse_number(value)?,
                b"major" if parse_number(value)? > 1 => return Err(invalid_map()),
                b"major" => header.has_map_in_content = parse_number(value)? == 1,
                b"offset" | b"numbytes" | b"map" => {
                    for digits in value.split(|&byte| byte == b',').filter(|digits| !digits.is_empty()) {
                        header.map.push(parse_number(digits)?);
                    }
                }
                _ => {}
            }
        }

        Ok(found)
    }

    /// Validates the map, and returns the file's size, name and parts.
    ///
    /// `name` is the entry's name, and `stored` is the length of its `content`. A map at the start of `content` is
    /// consumed, so that `content` is then positioned at the first part.
    pub(super) fn into_layout(
        self,
        name: PathBuf,
        content: &mut impl Read,
        stored: u64,
    ) -> io::Result<(u64, PathBuf, Parts)> {
        let (numbers, map_bytes) = if self.has_map_in_content {
            read_map(content)?
        } else {
            (self.map, 0)
        };
        let (pairs, []) = numbers.as_chunks::<2>() else {
            return Err(invalid_map());
        };

        // The parts must be in order, must not overlap, and must lie within the file. Together with the map, they must
        // fill the entry exactly.
        let mut previous_end = 0;
        let mut total_bytes = map_bytes;
        for &[offset, length] in pairs {
            let part_end = offset
                .checked_add(length)
                .filter(|&part_end| offset >= previous_end && part_end <= self.size);
            previous_end = part_end.ok_or_else(invalid_map)?;
            total_bytes = total_bytes.saturating_add(length);
        }
        if total_bytes != stored {
            return Err(invalid_map());
        }

        let parts = pairs.iter().map(|&[offset, length]| (offset, length)).collect();
        Ok((self.size, self.name.unwrap_or(name), parts))
    }
}

/// Reads a map of version 1.0, which begins with the count of parts. Returns the offsets and lengths that follow the
/// count, and the number of bytes that were read.
fn read_map(content: &mut impl Read) -> io::Result<(Vec<u64>, u64)> {
    let mut numbers = Vec::new();
    let mut digits = Vec::new();
    let mut bytes = 0;
    loop {
        let mut block = [0; MAP_BLOCK_BYTES];
        content.read_exact(&mut block).map_err(|_| invalid_map())?;
        bytes += MAP_BLOCK_BYTES as u64;

        for byte in block {
            match byte {
                b'\n' => numbers.push(parse_number(&std::mem::take(&mut digits))?),
                // A `u64` has at most 20 digits.
                _ if digits.len() < 20 => digits.push(byte),
                _ => return Err(invalid_map()),
            }

            match numbers.first() {
                Some(&count) if count > PARTS_MAX => return Err(invalid_map()),
                Some(&count) if numbers.len() as u64 > 2 * count => return Ok((numbers.split_off(1), bytes)),
                _ => {}
            }
        }
    }
}
