//! Text for a POSIX shell.

use std::fmt::Write as _;

/// Returns a word that stands for exactly this text, which has no U+0000.
pub(super) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns a line that sets a variable.
pub(super) fn assign(name: &str, value: &str) -> String {
    format!("{name}={}\n", quote(value))
}

/// Returns a command that prints any bytes. It is built into the shell, so no process list shows them.
pub(super) fn print(bytes: &[u8]) -> String {
    let mut format = String::new();
    for (i, &byte) in bytes.iter().enumerate() {
        let is_plain = (byte.is_ascii_graphic() || byte == b' ') && !br"%\'".contains(&byte) && (i, byte) != (0, b'-');
        let _ = if is_plain { format.write_char(byte.into()) } else { write!(format, "\\{byte:03o}") };
    }
    format!("printf '{format}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(script: &str) -> Vec<u8> {
        std::process::Command::new("sh").args(["-c", script]).output().unwrap().stdout
    }

    #[test]
    fn a_shell_reads_what_was_meant() {
        let bytes: Vec<u8> = b"-v\x001".iter().copied().chain(0..=255).collect();
        assert_eq!(run(&print(&bytes)), bytes);
        let text: String = ('\u{1}'..'\u{200}').chain("'\\''$(id)`id`".chars()).collect();
        assert_eq!(run(&format!("{}printf %s \"$a\"", assign("a", &text))), text.as_bytes());
    }
}
