//! Decodes text files that people write, so that their meaning does not depend on how an editor saved them.
//!
//! The encoding is UTF-8, or UTF-16 with a byte order mark. Lines end with LF, CRLF or CR.

use std::fmt;
use std::io::{self, Read};

/// The byte order mark, as a character.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// The [reason](DecodeError::reason) for bytes in another encoding.
pub const NOT_UTF_8: &str = "this is not UTF-8: save the file as UTF-8";
/// The [reason](DecodeError::reason) for a NUL character.
pub const HAS_NUL: &str = "this has a NUL character, like UTF-16 without a byte order mark: save the file as UTF-8";
/// The [reason](DecodeError::reason) for damaged UTF-16.
pub const BAD_UTF_16: &str = "the file begins like UTF-16, but is not: save it as UTF-8";

const UTF_8_MARK: &[u8] = "\u{feff}".as_bytes();

/// The reason why some bytes are not valid text. It never quotes the bytes, because they may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecodeError {
    /// The number of the line with the problem, counted from 1.
    pub line: usize,
    /// The problem and its remedy.
    pub reason: &'static str,
}

/// Reads and [decodes](decode) a source. It is an error if the source has more than `max` bytes.
pub fn read(source: impl Read, max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    let length = source.take(max.saturating_add(1)).read_to_end(&mut bytes)?;
    if length as u64 > max {
        return Err(io::Error::other(format!("it is longer than {max} bytes")));
    }
    Ok(decode(&bytes)?)
}

/// Returns the text without its byte order mark, and with LF as the end of each line.
pub fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    decode_keeping_line_ends(bytes).map(|text| unify_line_ends(&text))
}

/// Returns the text without its byte order mark.
pub fn decode_keeping_line_ends(bytes: &[u8]) -> Result<String, DecodeError> {
    let damaged_utf_16 = |_| DecodeError { line: 1, reason: BAD_UTF_16 };
    let text = match bytes {
        [0xff, 0xfe, units @ ..] => String::from_utf16le(units).map_err(damaged_utf_16)?,
        [0xfe, 0xff, units @ ..] => String::from_utf16be(units).map_err(damaged_utf_16)?,
        _ => str::from_utf8(bytes)
            .map_err(|error| DecodeError::after(&bytes[..error.valid_up_to()], NOT_UTF_8))?
            .to_owned(),
    };

    match text.split_once('\0') {
        Some((before, _)) => Err(DecodeError::after(before.as_bytes(), HAS_NUL)),
        None => Ok(strip_bom(&text).to_owned()),
    }
}

/// Removes the byte order mark from a text that is already decoded, such as the value of a flag.
pub fn strip_bom(text: &str) -> &str {
    text.trim_start_matches(BYTE_ORDER_MARK)
}

/// Removes the byte order mark from bytes that may or may not be UTF-8.
pub fn strip_utf_8_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(UTF_8_MARK).unwrap_or(bytes)
}

/// Returns whether bytes begin with a byte order mark of UTF-16.
pub fn is_utf_16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Checks the start of a script that is executed exactly as it was saved. Fails if a byte order mark or CRLF would keep
/// the kernel from reading its first line.
pub fn check_script(name: &str, start: &[u8]) -> Result<(), String> {
    if start.starts_with(UTF_8_MARK) || is_utf_16(start) {
        return Err(format!(
            "{name} begins with a byte order mark: save it as UTF-8 without one"
        ));
    }

    let first_line = start.split(|&byte| byte == b'\n').next();
    if first_line.is_some_and(|line| line.ends_with(b"\r")) {
        return Err(format!(
            "{name} has Windows line endings (CRLF): convert it with `dos2unix`"
        ));
    }
    Ok(())
}

/// Converts CRLF or CR line endings to LF.
pub(crate) fn unify_line_ends(text: &str) -> String {
    // In a text that has line feeds, a lone CR is intentional and not a line ending.
    if text.contains('\n') {
        text.replace("\r\n", "\n")
    } else {
        text.replace('\r', "\n")
    }
}

impl DecodeError {
    /// Returns the error for a problem that follows the text `before`.
    fn after(before: &[u8], reason: &'static str) -> Self {
        let line_ends = unify_line_ends(&String::from_utf8_lossy(before)).matches('\n').count();
        Self { line: line_ends + 1, reason }
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.reason)
    }
}

impl std::error::Error for DecodeError {}

impl From<DecodeError> for io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn a_text_means_the_same_however_it_was_saved() {
        let windows = "\u{feff}ä\r\n😀\r\n";
        let utf_8 = ["ä\n😀\n", "ä\r\n😀\n", "ä\r😀\r", windows].map(|text| text.as_bytes().to_vec());

        for bytes in utf_8
            .into_iter()
            .chain([utf_16(windows, u16::to_le_bytes), utf_16(windows, u16::to_be_bytes)])
        {
            assert_eq!(decode(&bytes).unwrap(), "ä\n😀\n");
        }

        assert_eq!(
            decode_keeping_line_ends(&utf_16(windows, u16::to_le_bytes)).unwrap(),
            "ä\r\n😀\r\n"
        );
    }

    #[test]
    fn a_carriage_return_within_a_line_stays() {
        assert_eq!(decode(b"a\rb\r\n").unwrap(), "a\rb\n");
    }

    #[test]
    fn an_error_names_its_line_and_its_cause() {
        for (bytes, line, reason) in [
            (&b"a\r\n\xe4\n"[..], 2, NOT_UTF_8),
            (b"a\rb\r\xe4", 3, NOT_UTF_8),
            (b"a\n\0", 2, HAS_NUL),
            (b"a\0b\0", 1, HAS_NUL),
            (b"\xff\xfe\0\0a\0\0\0", 1, HAS_NUL),
            (b"\xff\xfea\0b", 1, BAD_UTF_16),
            (b"\xfe\xff\xd8\x00", 1, BAD_UTF_16),
        ] {
            assert_eq!(
                decode(bytes),
                Err(DecodeError { line, reason }),
                "{}",
                bytes.escape_ascii()
            );
        }
    }

    #[test]
    fn the_limit_counts_bytes() {
        assert_eq!(read("äb".as_bytes(), 3).unwrap(), "äb");
        assert_eq!(
            read("äb".as_bytes(), 2).unwrap_err().to_string(),
            "it is longer than 2 bytes"
        );
    }

    #[test]
    fn a_script_needs_a_plain_first_line() {
        assert_eq!(check_script("a.sh", b"#!/bin/sh\necho '\r'\r\n"), Ok(()));
        for (start, cause) in [
            (&b"\xef\xbb\xbf#!"[..], "byte order"),
            (b"\xff\xfe#\0", "byte order"),
            (b"#!/bin/sh\r\n", "CRLF"),
        ] {
            assert!(
                check_script("a.sh", start).is_err_and(|error| error.contains(cause)),
                "{cause}"
            );
        }
    }
}
