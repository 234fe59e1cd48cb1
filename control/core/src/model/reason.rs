//! Extracts information from the `reason` of a task, the text that says why the task did not succeed.
//!
//! The database has only this text for a [`Task`]. So the wordings here are a stored format: add new ones, and keep the
//! old ones.

use super::job::{State, Task};

/// The prefix of a skipped task's reason.
const SKIPPED_PREFIX: &str = "skipped: ";

/// The pairs of texts that come before and after the host's name in the reasons that the server writes.
const TEXTS_AROUND_HOST: [(&str, &str); 9] = [
    ("", " is "),
    ("", " was "),
    ("", " has "),
    ("", " failed "),
    ("", " refused "),
    ("no answer from ", " since "),
    ("outcome unknown: ", " has "),
    (
        "outcome unknown: the server's database is older than the last order of ",
        "",
    ),
    ("cancelled before it reached ", ""),
];

/// Returns the reason of a task that [is skipped](Task::is_skipped).
pub(crate) fn skipped_reason(host: &str, failed_stage: u32) -> String {
    format!("{SKIPPED_PREFIX}{host} failed in stage {failed_stage}")
}

impl Task {
    /// Returns whether the task was skipped because its host failed in an earlier stage of a job with the option
    /// `keep_going`.
    #[must_use]
    pub fn is_skipped(&self) -> bool {
        let has_prefix = self
            .reason
            .as_ref()
            .is_some_and(|reason| reason.starts_with(SKIPPED_PREFIX));
        let was_never_due = self.start_by.is_none();
        self.state == State::Canceled && was_never_due && has_prefix
    }

    /// Returns the task's reason for a message about its whole job, which has to say which host is meant. The host's
    /// name is put in front, unless it is already the subject of the reason, as in `h1 is dead`.
    pub(crate) fn reason_with_host(&self) -> String {
        let host = &self.host;
        let reason = self.reason.as_deref().unwrap_or_default();

        if reason.starts_with(&format!("{host} ")) {
            reason.to_owned()
        } else {
            format!("{host}: {reason}")
        }
    }

    /// Returns the task's reason with `the host` in place of the host's name, so that hosts with the same outcome have
    /// equal reasons.
    #[must_use]
    pub fn common_reason(&self) -> Option<String> {
        let reason = self.reason.as_deref()?;
        let reason = reason
            .strip_prefix(SKIPPED_PREFIX)
            .filter(|_| self.is_skipped())
            .unwrap_or(reason);

        let without_name = |(before, after): (&str, &str)| {
            let rest = reason.strip_prefix(before)?.strip_prefix(&self.host)?;
            rest.starts_with(after).then(|| format!("{before}the host{rest}"))
        };
        Some(
            TEXTS_AROUND_HOST
                .into_iter()
                .find_map(without_name)
                .unwrap_or_else(|| reason.to_owned()),
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::time::Time;

    fn cancelled_task(host: &str, reason: &str) -> Task {
        let row = json!({ "job": 1, "stage": 2, "host": host, "state": "CANCELED", "reason": reason, "log_bytes": 0 });
        serde_json::from_value(row).unwrap()
    }

    #[test]
    fn only_the_server_skips_a_task() {
        let stored = cancelled_task("h1", "skipped: h1 failed in stage 1");
        assert!(stored.is_skipped() && cancelled_task("h1", &skipped_reason("h1", 1)).is_skipped());
        assert!(!cancelled_task("h1", "stage 1 failed").is_skipped());
        assert!(
            !Task { start_by: Some(Time(1)), ..stored }.is_skipped(),
            "its host gave that reason"
        );
    }

    #[test]
    fn the_reasons_that_releases_stored_lose_the_name_of_their_host() {
        for common in [
            "the host is not connected, last seen 10:42:07 UTC",
            "the host is dead",
            "the host was removed",
            "the host refused the order: no room",
            "no answer from the host since 10:42:07 UTC",
            "outcome unknown: the host has lost order 1",
            "outcome unknown: the server's database is older than the last order of the host",
            "cancelled before it reached the host",
        ] {
            assert_eq!(
                cancelled_task("h1", &common.replace("the host", "h1"))
                    .common_reason()
                    .unwrap(),
                common
            );
        }

        let common = cancelled_task("h1", "skipped: h1 failed in stage 1").common_reason();
        assert_eq!(common.unwrap(), "the host failed in stage 1");
    }

    #[test]
    fn a_word_that_only_resembles_the_host_stays() {
        for (host, reason) in [
            ("exit", "exit code 1"),
            ("h1", "h10 is dead"),
            ("db", "cannot connect to db"),
        ] {
            assert_eq!(cancelled_task(host, reason).common_reason().unwrap(), reason);
        }
    }
}
