//! Stores the output of a task on the host's disk, in pieces. The task's process writes the log, and the agent reads it
//! to send it to the server.
//!
//! Each piece is a file that is named after the offset of its first byte: `log.0`, `log.8388608`. Only the first piece
//! and the last two are kept, so a log takes at most 24 MiB. Output that is missing between two pieces is a gap, which
//! the server shows to the user. Output for which the disk had no room is a gap too.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The length in bytes at which a piece is full, and the next one begins.
const PIECE_BYTES: u64 = 8 << 20;

/// The most pieces of one log that are kept.
const PIECES_MAX: usize = 3;

/// Appends output to a log.
#[derive(Debug)]
pub(super) struct LogWriter {
    folder: PathBuf,
    /// The length of the whole output, including the bytes that were lost.
    length: u64,
    /// The offsets of the pieces on disk.
    piece_offsets: Vec<u64>,
    /// The open last piece. It is `None` if the next write must start a new piece, because this one or the disk was
    /// full.
    file: Option<File>,
}

impl LogWriter {
    /// Begins a log, or continues the one that the task has written before a reboot.
    pub(super) fn new(folder: &Path) -> Self {
        let is_continued = piece_path(folder, 0).exists();
        Self {
            folder: folder.to_owned(),
            length: is_continued.then(|| length(folder).ok()).flatten().unwrap_or(0),
            piece_offsets: Vec::new(),
            file: None,
        }
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Appends output. Bytes that cannot be written are lost without an error, so that the command can continue.
    pub(super) fn write(&mut self, bytes: &[u8]) {
        if self
            .piece_offsets
            .last()
            .is_some_and(|piece_start| self.length - piece_start >= PIECE_BYTES)
        {
            self.file = None;
        }

        if self.append(bytes).is_err() {
            self.file = None;
            // A piece that this failed write has just begun is removed, because it would later push out a piece with
            // content.
            if self
                .piece_offsets
                .pop_if(|piece_start| *piece_start == self.length)
                .is_some()
            {
                let _ = fs::remove_file(piece_path(&self.folder, self.length));
            }
        }

        self.length += bytes.len() as u64;
    }

    /// Writes to the open piece, or starts a new one. If there are too many pieces, the second one is deleted.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.file.is_none() {
            if self.piece_offsets.len() == PIECES_MAX {
                fs::remove_file(piece_path(&self.folder, self.piece_offsets.remove(1)))?;
            }
            self.file = Some(File::create_new(piece_path(&self.folder, self.length))?);
            self.piece_offsets.push(self.length);
        }
        self.file.as_mut().map_or(Ok(()), |file| file.write_all(bytes))
    }
}

/// Reads at most `max` bytes at `offset`, or after the gap if `offset` lies in one. Returns the actual offset and the
/// bytes, or `None` at the end of the log.
pub(super) fn read(folder: &Path, offset: u64, max: usize) -> io::Result<Option<(u64, Vec<u8>)>> {
    let pieces = find_pieces(folder)?;
    let first = pieces
        .partition_point(|&piece_start| piece_start <= offset)
        .saturating_sub(1);

    for &piece_start in &pieces[first..] {
        let offset = offset.max(piece_start);
        let mut bytes = vec![0; max];
        let length = File::open(piece_path(folder, piece_start))?.read_at(&mut bytes, offset - piece_start)?;
        if length > 0 {
            bytes.truncate(length);
            return Ok(Some((offset, bytes)));
        }
    }
    Ok(None)
}

/// Returns the offset after the last byte that the log has.
pub(super) fn length(folder: &Path) -> io::Result<u64> {
    let last = find_pieces(folder)?.pop();
    last.map_or(Ok(0), |piece_start| {
        Ok(piece_start + fs::metadata(piece_path(folder, piece_start))?.len())
    })
}

/// Returns the offsets of all pieces, in ascending order.
fn find_pieces(folder: &Path) -> io::Result<Vec<u64>> {
    let parse_offset = |entry: io::Result<fs::DirEntry>| {
        Ok(entry?
            .file_name()
            .to_str()
            .and_then(|name| name.strip_prefix("log.")?.parse().ok()))
    };
    let mut pieces: Vec<u64> = fs::read_dir(folder)?
        .map(parse_offset)
        .filter_map(io::Result::transpose)
        .collect::<io::Result<_>>()?;
    pieces.sort_unstable();
    Ok(pieces)
}

fn piece_path(folder: &Path, begin: u64) -> PathBuf {
    folder.join(format!("log.{begin}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a whole log and checks its content. Returns the offset and length of each stretch without a gap.
    fn contiguous_ranges(folder: &Path) -> Vec<(u64, u64)> {
        let mut runs: Vec<(u64, u64)> = Vec::new();
        let mut position = 0;
        while let Some((offset, bytes)) = read(folder, position, 1 << 20).unwrap() {
            let length = bytes.len() as u64;
            assert!(bytes == content(offset, length));
            match runs.last_mut() {
                Some(run) if offset == position => run.1 += length,
                _ => runs.push((offset, length)),
            }
            position = offset + length;
        }
        runs
    }

    /// Returns test data whose byte value is the offset in MiB, so that a read from the wrong place is noticed.
    fn content(offset: u64, length: u64) -> Vec<u8> {
        vec![(offset >> 20) as u8; length as usize]
    }

    fn write(log: &mut LogWriter, length: u64) {
        log.write(&content(log.length(), length));
    }

    #[test]
    fn a_long_log_keeps_its_begin_and_its_end() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = LogWriter::new(folder.path());
        assert_eq!(contiguous_ranges(folder.path()), []);

        for _ in 0..23 {
            write(&mut log, 1 << 20);
        }
        assert_eq!(contiguous_ranges(folder.path()), [(0, 23 << 20)]);

        for _ in 0..18 {
            write(&mut log, 1 << 20);
        }
        assert_eq!(contiguous_ranges(folder.path()), [(0, 8 << 20), (32 << 20, 9 << 20)]);
        assert_eq!(log.length(), 41 << 20);
    }

    #[test]
    fn output_without_room_is_a_gap() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = LogWriter::new(folder.path());
        write(&mut log, 10);

        for _ in 0..9 {
            log.file = Some(File::options().write(true).open("/dev/full").unwrap());
            write(&mut log, 5);
        }

        write(&mut log, 10);
        assert_eq!(contiguous_ranges(folder.path()), [(0, 10), (55, 10)]);
    }
}
