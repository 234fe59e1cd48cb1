//! Local files and standard input that become part of a job.

use std::fs::File;
use std::io::{self, Read, Seek as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use control::model::action::Action;

use crate::error::Error;

/// Longest job file or list of hosts, in bytes. The server accepts no longer request.
pub(super) const FILE_MAX: usize = 1 << 20;

/// Reads at most `max` bytes. More are an error, which ends with the remedy.
pub(super) fn read(source: io::Result<impl Read>, name: &Path, max: usize, remedy: &str) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let read = source.and_then(|source| source.take(max as u64 + 1).read_to_end(&mut bytes));
    match read.map_err(|error| Error::Usage(format!("cannot read {}: {error}", name.display())))? {
        length if length > max => Err(Error::Usage(format!("{} has more than {max} bytes: {remedy}", name.display()))),
        _ => Ok(bytes),
    }
}

/// Reads a text that people write, such as a job file or a script. It means the same however an editor saved it.
pub(super) fn text(path: &Path, max: usize) -> Result<String, Error> {
    decode(&read(File::open(path), path, max, "split it")?, path)
}

pub(super) fn script(path: &Path) -> Result<String, Error> {
    let text = text(path, Action::BYTES_MAX)?;
    if text.trim().is_empty() {
        return Err(Error::Usage(format!("{} is empty: name a file with a script", path.display())));
    }
    Ok(text)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has no such mark, and its lines end with LF.
pub(super) fn decode(bytes: &[u8], path: &Path) -> Result<String, Error> {
    let invalid = |line: String| Error::Usage(format!("{}{line}: this is not UTF-8: save it as such", path.display()));
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (units, []) = bytes.as_chunks() else { return Err(invalid(String::new())) };
        char::decode_utf16(units.iter().copied().map(unit))
            .collect::<Result<_, _>>()
            .map_err(|_| invalid(String::new()))
    };
    let text: String = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ => {
            let line = |at: usize| format!(":{}", bytes[..at].split(|&byte| byte == b'\n').count());
            let text = str::from_utf8(bytes).map_err(|error| invalid(line(error.valid_up_to())))?;
            if let Some(at) = text.find('\0') {
                return Err(invalid(line(at)));
            }
            text.trim_start_matches('\u{feff}').to_owned()
        }
    };
    // In a text that has line feeds, a lone CR is a character that somebody meant.
    Ok(if text.contains('\n') { text.replace("\r\n", "\n") } else { text.replace('\r', "\n") })
}

/// Returns whether standard input is a pipe or a file with bytes that nobody has read. It reads none.
pub(super) fn is_waiting() -> bool {
    let waiting = || -> io::Result<bool> {
        let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let metadata = input.metadata()?;
        if metadata.is_file() {
            return Ok(input.stream_position()? < metadata.len());
        }
        let is_pipe = metadata.file_type().is_fifo() || metadata.file_type().is_socket();
        Ok(is_pipe && rustix::io::ioctl_fionread(&input)? > 0)
    };
    waiting().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_means_the_same_however_it_was_saved() {
        let utf16 = |unit: fn(u16) -> [u8; 2]| "\u{feff}ä\r\nb\r\n".encode_utf16().flat_map(unit).collect::<Vec<_>>();
        let variants = ["ä\nb\n", "ä\r\nb\r\n", "ä\rb\r", "\u{feff}ä\r\nb\n"].map(|text| text.as_bytes().to_vec());
        for bytes in variants.into_iter().chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]) {
            assert_eq!(decode(&bytes, Path::new("f")).unwrap(), "ä\nb\n");
        }
        let error = decode(b"a\n\xe4\n", Path::new("f")).unwrap_err();
        assert_eq!(error.to_string(), "f:2: this is not UTF-8: save it as such");
    }
}
