//! Makes text from other machines safe to print on a terminal.

use std::fmt::Display;
use std::io::Write as _;
use std::path::PathBuf;

/// Escapes the characters that could control the reader's terminal or reorder the displayed text.
pub fn escape(text: &str) -> String {
    let escape = |c: char| {
        if is_unsafe(c) {
            c.escape_default().collect()
        } else {
            c.to_string()
        }
    };
    text.chars().map(escape).collect()
}

/// Returns whether a character controls a terminal, or reorders the text around it.
pub fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the name under which this program was started.
pub fn program_name() -> String {
    let path = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Prints an error with its causes after the program's name. `eprintln!` would panic if the terminal is closed.
pub fn print_error(error: &dyn Display) {
    let _ = writeln!(std::io::stderr(), "{}: {error:#}", program_name());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape("ä\t\u{1b}[2J\u{9b}"), "ä\\t\\u{1b}[2J\\u{9b}");
    }
}
