//! The report of a step for the update's author. The agent sends the newest one with its facts.

use std::path::{Path, PathBuf};

use control::model::report::Report;
use control::model::step::Ticket;

use super::{cannot, reserved};

pub(super) struct Notes {
    path: PathBuf,
    /// The agent's own checks and recoveries have none.
    report: Option<Report>,
}

impl Notes {
    /// Continues the report that an earlier step of the update has begun.
    pub(super) fn new(data: &Path, ticket: Option<&Ticket>) -> Self {
        let resume =
            |ticket: &Ticket| read(data).filter(|it| it.ticket == *ticket).unwrap_or(Report::new(ticket.clone()));
        Self { path: path(data), report: ticket.map(resume) }
    }

    /// Changes the report, and saves it if it differs.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut Report)) -> Result<(), String> {
        let Some(report) = &mut self.report else { return Ok(()) };
        let before = report.clone();
        change(report);
        if *report == before {
            return Ok(());
        }
        let mut saved = report.clone();
        saved.notes = saved.notes.cleaned();
        reserved::write(&self.path, &saved).map_err(cannot("write", &self.path))
    }
}

pub(super) fn read(data: &Path) -> Option<Report> {
    reserved::read(&path(data)).ok()?
}

fn path(data: &Path) -> PathBuf {
    data.join("components/.report")
}
