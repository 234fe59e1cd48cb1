//! Splits the output of a remote command into lines, and removes what would be unsafe on the user's terminal.

use crate::output;

/// The length in bytes at which a line is broken even without a line end.
const LINE_BYTES_MAX: usize = 1 << 20;

/// Splits output at LF, and at CR, with which programs redraw their progress.
#[derive(Debug, Default)]
pub(super) struct LineSplitter {
    /// The beginning of a line whose end has not arrived yet.
    pending: Vec<u8>,
    /// True if a CR ended the last line, so that an LF after it does not produce an empty line.
    is_after_return: bool,
}

impl LineSplitter {
    /// Appends each line that `bytes` completes to `out`, with `prefix` before it.
    pub(super) fn push(&mut self, bytes: &[u8], prefix: &str, out: &mut String) {
        for piece in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
            let (text, end) = match piece {
                [text @ .., end @ (b'\n' | b'\r')] => (text, Some(*end)),
                text => (text, None),
            };
            self.pending.extend_from_slice(text);

            let is_empty_line = end == Some(b'\n') && self.pending.is_empty() && !self.is_after_return;
            self.is_after_return = end == Some(b'\r') && (self.is_after_return || !self.pending.is_empty());

            if is_empty_line {
                out.extend([prefix, "\n"]);
            } else if end.is_some() || self.pending.len() >= LINE_BYTES_MAX {
                self.finish(prefix, out);
            }
        }
    }

    /// Appends the pending text to `out` as a complete line, if there is any.
    pub(super) fn finish(&mut self, prefix: &str, out: &mut String) {
        if !self.pending.is_empty() {
            out.push_str(prefix);
            push_sanitized(&String::from_utf8_lossy(&self.pending), out);
            out.push('\n');
            self.pending.clear();
        }
    }
}

/// Appends a line without its escape sequences, such as colours. Tabs stay, and other control characters are escaped.
fn push_sanitized(mut line: &str, out: &mut String) {
    while let Some((at, character)) = line.char_indices().find(|&(_, it)| it != '\t' && output::is_unsafe(it)) {
        out.push_str(&line[..at]);
        line = &line[at + character.len_utf8()..];
        match skip_escape_sequence(line).filter(|_| character == '\u{1b}') {
            Some(rest) => line = rest,
            None => out.extend(character.escape_default()),
        }
    }
    out.push_str(line);
}

/// Skips an ECMA-48 escape sequence whose ESC came just before `text`, and returns the rest. Returns `None` if `text`
/// does not begin with a complete sequence.
fn skip_escape_sequence(text: &str) -> Option<&str> {
    // A control sequence (CSI), such as a colour: parameters, then one final character.
    if let Some(control) = text.strip_prefix('[') {
        return control
            .trim_start_matches(|it| matches!(it, ' '..='?'))
            .strip_prefix(|it| matches!(it, '@'..='~'));
    }

    // An operating system command (OSC), such as a window title. It ends with BEL or with `ESC \`.
    if let Some(command) = text.strip_prefix(']') {
        let end = &command[command.find(['\u{7}', '\u{1b}'])?..];
        return end.strip_prefix('\u{7}').or(end.strip_prefix("\u{1b}\\"));
    }

    // Any other sequence: intermediate characters, then one final character.
    text.trim_start_matches(|it| matches!(it, ' '..='/'))
        .strip_prefix(|it| matches!(it, '0'..='~'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_lines<'a>(chunks: impl IntoIterator<Item = &'a [u8]>) -> String {
        let mut lines = LineSplitter::default();
        let mut out = String::new();
        chunks.into_iter().for_each(|chunk| lines.push(chunk, ">", &mut out));
        lines.finish(">", &mut out);
        out
    }

    #[test]
    fn lines_are_clean_wherever_the_chunks_end() {
        for (output, expected) in [
            ("176\t/etc/apt\n", ">176\t/etc/apt\n"),
            (
                "\u{1b}[1;31mred\u{1b}(B\u{1b}[m \u{1b}]0;title\u{7}größe",
                ">red größe\n",
            ),
            ("1%\r2%\r\r3%\r\n\r\n\nend\n", ">1%\n>2%\n>3%\n>\n>\n>end\n"),
            ("\r1%\r2%\n", ">1%\n>2%\n"),
            ("a\u{202e}b\u{8}\u{9b}\u{1b}[", ">a\\u{202e}b\\u{8}\\u{9b}\\u{1b}[\n"),
        ] {
            for size in 1..=output.len() {
                assert_eq!(
                    split_lines(output.as_bytes().chunks(size)),
                    expected,
                    "{output:?} in chunks of {size}"
                );
            }
        }
    }

    #[test]
    fn no_short_output_reaches_the_terminal_with_control_characters() {
        let alphabet = [0x1b, b'[', b']', b'\\', 7, b'\r', b'm', 0xc2];
        for code in 0..8_usize.pow(5) {
            let bytes: Vec<u8> = (0..5).map(|place| alphabet[(code >> (3 * place)) & 7]).collect();
            assert!(
                !split_lines([&bytes[..]]).replace('\n', "").contains(output::is_unsafe),
                "{bytes:?}"
            );
        }
    }
}
