//! Formats, prints and saves the output of the `gossip-sim` commands that compute tables.

use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};

/// Formats rows as CSV. The first row is the header.
pub(crate) fn format_csv(rows: &[Vec<String>]) -> String {
    gossip_plan::sheet::write(rows)
}

/// Formats rows as aligned columns for the terminal. The first row is the header. The first and last columns hold text
/// and are aligned left, and the others are aligned right.
pub(crate) fn format_columns(rows: &[Vec<String>]) -> String {
    let column_count = rows.first().map_or(0, Vec::len);
    let widths: Vec<usize> = (0..column_count)
        .map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0))
        .collect();

    let format_row = |row: &Vec<String>| {
        let pad_cell = |(column, (text, &width)): (usize, (&String, &usize))| {
            if column == 0 || column + 1 == column_count {
                format!("{text:<width$}")
            } else {
                format!("{text:>width$}")
            }
        };
        let cells: Vec<String> = row.iter().zip(&widths).enumerate().map(pad_cell).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(format_row).collect()
}

/// Splits comma-separated column names into a header row.
pub(crate) fn header_row(names: &str) -> Vec<String> {
    names.split(',').map(str::to_owned).collect()
}

/// Writes to standard output. A broken pipe is not an error.
pub(crate) fn print(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(anyhow!("cannot write the output: {error}")),
        _ => Ok(()),
    }
}

/// Writes a warning to standard error.
pub(crate) fn warn(text: &str) {
    note(&format!("warning: {text}"));
}

/// Writes a line to standard error.
pub(crate) fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Checks that a file can be written, so that a command can fail before its long computation. An existing file is not
/// changed.
pub(crate) fn check_writable(path: &Path) -> anyhow::Result<()> {
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let checked = match path.metadata() {
        Ok(file) if file.is_dir() => Err(io::Error::other("this is a folder: name a file in it")),
        Ok(file) if file.is_file() => std::fs::File::options().append(true).open(path).map(drop),
        // Opening a pipe would wait for its reader.
        Ok(_) => Ok(()),
        Err(_) => tempfile::tempfile_in(folder).map(drop),
    };
    checked.with_context(|| format!("cannot write {}", path.display()))
}

/// Fails if `path` is the same file as one of the command's inputs, even under another name. The error suggests `flag`,
/// the option that chooses another output file.
pub(crate) fn check_not_input(path: &Path, inputs: &[PathBuf], flag: &str) -> anyhow::Result<()> {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    if identity(path).is_some_and(|output| inputs.iter().any(|input| identity(input) == Some(output))) {
        bail!(
            "{} is an input of this command: name another file with {flag}",
            path.display()
        );
    }
    Ok(())
}

/// Writes a file.
pub(crate) fn save(path: &Path, text: &str) -> anyhow::Result<()> {
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
