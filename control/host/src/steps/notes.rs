//! Saves the report in which the steps of an update leave warnings and other results for the person who started it. A
//! host keeps only the newest report, and the agent sends it to the server with the other facts about the host.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use hearsay_control::model::report::Report;
use hearsay_control::model::step::Ticket;

use super::{cannot, reserved};

/// The report that the current step writes.
pub(super) struct ReportWriter {
    path: PathBuf,
    /// It is `None` for the checks and recoveries that the agent starts by itself, which report nothing.
    report: Option<Report>,
}

impl ReportWriter {
    /// Continues the report that an earlier step of the update with this ticket has begun, or begins a new one.
    pub(super) fn new(data: &Path, ticket: Option<&Ticket>) -> Self {
        let resume = |ticket: &Ticket| {
            read(data)
                .filter(|saved| saved.ticket == *ticket)
                .unwrap_or(Report::new(ticket.clone()))
        };
        Self {
            path: report_path(data),
            report: ticket.map(resume),
        }
    }

    /// Changes the report, and saves it if it differs.
    pub(super) fn update(&mut self, change: impl FnOnce(&mut Report)) -> Result<()> {
        let Some(report) = &mut self.report else { return Ok(()) };

        let before = report.clone();
        change(report);
        if *report == before {
            return Ok(());
        }

        let mut saved = report.clone();
        // This truncates each list and each line of the notes to its size limit.
        saved.notes = saved.notes.cleaned();
        reserved::write(&self.path, &saved).with_context(cannot("write", &self.path))
    }
}

/// Reads the newest report from the agent's data folder. Returns `None` if it is missing or unreadable.
pub(super) fn read(data: &Path) -> Option<Report> {
    reserved::read(&report_path(data)).ok()?
}

fn report_path(data: &Path) -> PathBuf {
    data.join("components/.report")
}
