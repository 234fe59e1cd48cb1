//! Quotes text and bytes for the scripts that are sent to a remote POSIX shell.

use std::fmt::Write as _;

/// Quotes a text as one shell word. The text must not contain U+0000.
pub(super) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns a line that sets a shell variable.
pub(super) fn assign(name: &str, value: &str) -> String {
    format!("{name}={}\n", quote(value))
}

/// Returns a command that prints these bytes, whatever they are. `printf` is built into the shell, so the bytes appear
/// in no process list.
pub(super) fn printf_command(bytes: &[u8]) -> String {
    let mut format = String::new();
    for (i, &byte) in bytes.iter().enumerate() {
        // `%`, `\` and `'` are special in the quoted format, and a leading `-` would be taken for an option.
        let is_plain = (byte.is_ascii_graphic() || byte == b' ') && !br"%\'".contains(&byte) && (i, byte) != (0, b'-');
        let _ = if is_plain {
            format.write_char(byte.into())
        } else {
            write!(format, "\\{byte:03o}")
        };
    }
    format!("printf '{format}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(script: &str) -> Vec<u8> {
        std::process::Command::new("sh")
            .args(["-c", script])
            .output()
            .unwrap()
            .stdout
    }

    #[test]
    fn a_shell_reads_what_was_meant() {
        let bytes: Vec<u8> = b"-v\x001".iter().copied().chain(0..=255).collect();
        assert_eq!(run(&printf_command(&bytes)), bytes);

        let text: String = ('\u{1}'..'\u{200}').chain("'\\''$(id)`id`".chars()).collect();
        assert_eq!(run(&format!("{}printf %s \"$a\"", assign("a", &text))), text.as_bytes());
    }
}
