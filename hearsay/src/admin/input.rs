//! Reads local files and standard input that become part of a job, with limits on their size.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use hearsay_control::model::action::Action;

use crate::error::Error;

/// The largest size of a job file or a list of hosts, in bytes. The server does not accept a larger request.
pub(super) const FILE_BYTES_MAX: usize = 1 << 20;

/// Reads all of `source`, and fails if it has more than `max` bytes. The error names the source as `name`, and ends
/// with the advice `remedy`.
pub(super) fn read_limited(
    source: io::Result<impl Read>,
    name: &Path,
    max: usize,
    remedy: &str,
) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let read = source.and_then(|source| source.take(max as u64 + 1).read_to_end(&mut bytes));
    let length = read.map_err(|error| Error::Usage(format!("cannot read {}: {error}", name.display())))?;

    if length > max {
        return Err(Error::Usage(format!(
            "{} has more than {max} bytes: {remedy}",
            name.display()
        )));
    }
    Ok(bytes)
}

/// Reads a text that people write, such as a job file or a script. Its encoding and line ends are normalised, so that
/// it means the same however an editor has saved it.
pub(super) fn read_text(path: &Path, max: usize) -> Result<String, Error> {
    decode(&read_limited(File::open(path), path, max, "split it")?, path)
}

/// Reads a script, and refuses an empty one.
pub(super) fn read_script(path: &Path) -> Result<String, Error> {
    let text = read_text(path, Action::BYTES_MAX)?;
    if text.trim().is_empty() {
        return Err(Error::Usage(format!(
            "{} is empty: name a file with a script",
            path.display()
        )));
    }
    Ok(text)
}

/// Decodes the bytes of a file. See [`hearsay_base::text::decode`].
pub(super) fn decode(bytes: &[u8], path: &Path) -> Result<String, Error> {
    hearsay_base::text::decode(bytes)
        .map_err(|error| Error::Usage(format!("{}:{}: {}", path.display(), error.line, error.reason)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_file_and_the_line() {
        let error = decode(b"a\n\xe4\n", Path::new("f")).unwrap_err();
        assert_eq!(error.to_string(), "f:2: this is not UTF-8: save the file as UTF-8");
    }
}
