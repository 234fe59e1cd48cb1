//! Text for people and programs on standard output.

use std::fmt::Display;
use std::io::{self, Write as _};

pub(crate) use base::terminal::{escape, is_unsafe};
use serde_json::value::RawValue;

use crate::error::Error;

/// Writes a text and the end of its line.
pub(crate) fn print(text: impl Display) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    writeln!(out, "{text}").and_then(|()| out.flush()).map_err(failed)
}

/// Writes bytes as they are.
pub(crate) fn write(bytes: &[u8]) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(failed)
}

#[allow(clippy::needless_pass_by_value, reason = "so it fits `map_err`")]
fn failed(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Error::Closed,
        _ => Error::Failed(format!("cannot write to standard output: {error}")),
    }
}

/// Writes a line to standard error, if anybody can read it.
pub(crate) fn complain(text: impl Display) {
    let _ = io::stderr().write_all(format!("hearsay: {text}\n").as_bytes());
}

/// Writes a text to standard error without the end of a line, before an answer is read.
pub(crate) fn ask(text: impl Display) {
    let _ = io::stderr().write_all(text.to_string().as_bytes());
}

/// Writes JSON as the agent sent it, with a line for each element of a list.
pub(crate) fn print_json(json: &str) -> Result<(), Error> {
    match serde_json::from_str::<Vec<&RawValue>>(json) {
        Ok(elements) => elements.into_iter().try_for_each(print),
        Err(_) => print(json),
    }
}

/// Returns rows as columns that are two spaces apart.
pub(crate) fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    let widths: [usize; COLUMNS] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; COLUMNS]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_have_two_spaces_between_them_and_none_at_the_end() {
        let rows = [["NAME", "STATE", "TAGS"], ["n1", "alive", ""], ["länger", "dead", "rack=1"]];
        let text = table(&rows.map(|row| row.map(str::to_owned)));
        assert_eq!(text, "NAME    STATE  TAGS\nn1      alive\nlänger  dead   rack=1");
    }
}
