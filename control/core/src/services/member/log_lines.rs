//! The lines in a step's log that tell of a change of its member. The server reads them back for the history, also from
//! older hosts, so their wording is a format.

/// Begins the line of a start, before the number of the settings version.
pub(super) const STARTING: &str = "starting with settings version";
pub(super) const STOPPED: &str = "stopped";
pub(super) const RELOADED: &str = "has the new members";

/// Returns what a step has done to its member, if this line of its log tells of that.
#[must_use]
pub fn change_in_log_line(line: &str) -> Option<&'static str> {
    match line {
        STOPPED => Some("stopped"),
        RELOADED => Some("reloaded"),
        _ => line.starts_with(STARTING).then_some("started"),
    }
}
