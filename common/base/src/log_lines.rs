//! The lines that one process of Hearsay writes and another reads back: errors, warnings and the result of copying a
//! file. They appear in the log of a task, or on the standard error of a child process.
//!
//! A task's log has no fields for these facts, and the reader may be of another release than the writer. Their wording
//! is therefore a format, and must not change. The scripts in `control/host/src/ssh` write them too.

use std::fmt;

/// The beginning of each line in which the program `hearsay` reports an error or a warning.
pub const MESSAGE_PREFIX: &str = "hearsay: ";

/// The word that follows [`MESSAGE_PREFIX`] in a warning.
const WARNING_PREFIX: &str = "warning: ";

/// Returns the line that reports a message, without a line break.
pub fn message_line(message: impl fmt::Display) -> String {
    format!("{MESSAGE_PREFIX}{message}")
}

/// Returns the message of a line that [`message_line`] has made, or `None` for any other line.
#[must_use]
pub fn parse_message(line: &str) -> Option<&str> {
    line.strip_prefix(MESSAGE_PREFIX)
}

/// Returns the line that reports a warning, without a line break.
#[must_use]
pub fn warning_line(warning: &str) -> String {
    message_line(format_args!("{WARNING_PREFIX}{warning}"))
}

/// Returns the warning of a line that [`warning_line`] has made, or `None` for any other line.
#[must_use]
pub fn parse_warning(line: &str) -> Option<&str> {
    parse_message(line)?.strip_prefix(WARNING_PREFIX)
}

/// The effect of copying a file to a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileOutcome {
    /// The file did not exist before.
    Created,
    /// The file had another content, mode or owner.
    Changed,
    /// The file was already as wanted.
    Unchanged,
    /// The task was a dry run, and the file does not exist.
    WouldCreate,
}

impl FileOutcome {
    /// Returns the text that precedes the mode in the line of a [`FileResult`].
    fn line_start(self) -> &'static str {
        match self {
            Self::Created => "changed (new file, mode ",
            Self::Changed => "changed (mode ",
            Self::Unchanged => "unchanged (mode ",
            Self::WouldCreate => "would create (mode ",
        }
    }
}

/// The last line in the log of a task that has copied a file, for example `changed (new file, mode 644)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileResult {
    /// The effect of the task on the file.
    pub outcome: FileOutcome,
    /// The permission bits that the file has afterwards, or would have.
    pub mode: u32,
}

impl FileResult {
    /// Parses the result at the end of a line. Returns `None` if there is none, or if it lacks the mode, as the result
    /// of an old host does.
    ///
    /// Over SSH, the result may begin in the middle of a line, if the output of the user's check lacks a final newline.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        // `Unchanged` is tried before `Changed`, because its text contains that of `Changed`.
        let outcomes = [
            FileOutcome::Created,
            FileOutcome::Unchanged,
            FileOutcome::Changed,
            FileOutcome::WouldCreate,
        ];

        outcomes.into_iter().find_map(|outcome| {
            let (_, digits) = line.strip_suffix(')')?.rsplit_once(outcome.line_start())?;
            let mode = u32::from_str_radix(digits, 8).ok()?;
            Some(Self { outcome, mode })
        })
    }
}

impl fmt::Display for FileResult {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{:03o})", self.outcome.line_start(), self.mode)
    }
}

/// Returns whether a task that has copied a file or a folder with success has changed anything, or in a dry run would.
/// `log` is the end of its complete log. Returns `None` if that does not tell.
#[must_use]
pub fn has_copy_changed(log: &str, is_dry_run: bool) -> Option<bool> {
    let last_line = log.lines().rfind(|line| parse_warning(line).is_none())?;
    if is_dry_run {
        // Anything else is the end of a difference.
        return Some(last_line != "no change");
    }

    match FileResult::parse(last_line) {
        Some(result) => Some(result.outcome != FileOutcome::Unchanged),
        // The result of a folder has no mode.
        None if last_line == "unchanged" => Some(false),
        None => (last_line == "changed" || last_line.starts_with("changed (")).then_some(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_tells_whether_a_copy_has_changed_anything() {
        for (log, is_dry_run, expected) in [
            ("unchanged\nchanged (mode 644)\n", false, Some(true)),
            ("syntax okunchanged (mode 644)\n", false, Some(false)),
            ("changed (1 new, 0 replaced)\n", false, Some(true)),
            ("unchanged\nhearsay: warning: a link\n", false, Some(false)),
            ("syntax ok\n", false, None),
            ("no change\n", true, Some(false)),
            ("-old\n+new\n no change\n", true, Some(true)),
            ("", true, None),
        ] {
            assert_eq!(has_copy_changed(log, is_dry_run), expected, "{log}");
        }
    }

    #[test]
    fn messages_and_warnings_keep_their_released_wording() {
        assert_eq!(message_line("no space"), "hearsay: no space");
        assert_eq!(warning_line("a link"), "hearsay: warning: a link");

        assert_eq!(parse_message("hearsay: no space"), Some("no space"));
        assert_eq!(parse_warning("hearsay: warning: a link"), Some("a link"));
        assert_eq!(parse_warning("hearsay: no space"), None);
        assert_eq!(parse_message("make: no space"), None);
    }

    #[test]
    fn results_of_files_keep_their_released_wording() {
        for (outcome, mode, line) in [
            (FileOutcome::Created, 0o644, "changed (new file, mode 644)"),
            (FileOutcome::Changed, 0o4755, "changed (mode 4755)"),
            (FileOutcome::Unchanged, 0o44, "unchanged (mode 044)"),
            (FileOutcome::WouldCreate, 0o600, "would create (mode 600)"),
        ] {
            let result = FileResult { outcome, mode };
            assert_eq!(result.to_string(), line);
            assert_eq!(FileResult::parse(line), Some(result));
            assert_eq!(FileResult::parse(&format!("syntax ok{line}")), Some(result));
        }

        for line in ["unchanged", "changed (new file)", "changed (mode 9)", ""] {
            assert_eq!(FileResult::parse(line), None, "{line}");
        }
    }
}
