//! Writes the output of the `hearsay` commands: text, tables and JSON to standard output, and messages to standard
//! error.

use std::fmt::Display;
use std::io::{self, Write as _};

use comfy_table::{Table, presets};
use hearsay_base::log_lines::message_line;
pub(crate) use hearsay_base::terminal::{escape, is_unsafe};
use serde_json::value::RawValue;

use crate::error::Error;

/// Writes a text and a newline to standard output.
pub(crate) fn print(text: impl Display) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    writeln!(out, "{text}").and_then(|()| out.flush()).map_err(stdout_error)
}

/// Writes bytes to standard output unchanged.
pub(crate) fn write(bytes: &[u8]) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(stdout_error)
}

/// Converts a failed write to standard output. A broken pipe, as in `hearsay … | head`, becomes `Error::Closed`, which
/// ends the program quietly.
#[allow(clippy::needless_pass_by_value, reason = "so it fits `map_err`")]
fn stdout_error(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Error::Closed,
        _ => Error::Failed(format!("cannot write to standard output: {error}")),
    }
}

/// Writes a line with the prefix `hearsay:` to standard error. A failure to write is ignored.
pub(crate) fn warn(text: impl Display) {
    let line = message_line(text) + "\n";
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Writes a text, such as a prompt, to standard error without adding a prefix or a newline.
pub(crate) fn prompt(text: impl Display) {
    let _ = io::stderr().write_all(text.to_string().as_bytes());
}

/// Prints JSON without reformatting it. If it is an array, each element gets a line of its own.
pub(crate) fn print_json(json: &str) -> Result<(), Error> {
    match serde_json::from_str::<Vec<&RawValue>>(json) {
        Ok(elements) => elements.into_iter().try_for_each(print),
        Err(_) => print(json),
    }
}

/// Formats rows as left-aligned columns that are two spaces apart.
pub(crate) fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_have_two_spaces_between_them_and_none_at_the_end() {
        let rows = [
            ["NAME", "STATE", "TAGS"],
            ["n1", "alive", ""],
            ["länger", "dead", "rack=1"],
        ];
        let text = table(&rows.map(|row| row.map(str::to_owned)));
        assert_eq!(text, "NAME    STATE  TAGS\nn1      alive\nlänger  dead   rack=1");
    }

    #[test]
    fn a_wide_character_takes_two_places() {
        let rows = [["NAME", "STATE"], ["東京", "alive"]];
        let text = table(&rows.map(|row| row.map(str::to_owned)));
        assert_eq!(text, "NAME  STATE\n東京  alive");
    }
}
