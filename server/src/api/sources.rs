//! The API route and the metric for the health of job sources. A source is a system other than the API from which the
//! server takes jobs: Kafka, Redis or the drop folder.

use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json};
use control::model::account::{ALL, Role};
use gossip_node::http::gauge;

use super::access::Account;
use super::{App, Routes, Shares};
use crate::health::{self, Report};

pub(super) fn routes() -> Routes {
    vec![("/api/sources", get(list))]
}

/// `GET /api/sources`
async fn list(State(app): Shares, Extension(account): Extension<Account>) -> Json<Vec<Report>> {
    let mut reports = app.sources.reports();
    // Only a viewer of all clusters gets the details, because they contain addresses, paths and the names of other
    // people's jobs.
    if account.need(Role::Viewer, ALL).is_err() {
        let notes = reports
            .iter_mut()
            .flat_map(|report| report.problem.iter_mut().chain(&mut report.loss));
        for note in notes {
            note.detail = None;
        }
    }
    Json(reports)
}

/// Appends a Prometheus gauge with the health of each source.
pub(super) fn add_metrics(app: &App, text: &mut String) {
    let value = |report: Report| {
        (
            format!("source=\"{}\"", report.name),
            usize::from(report.state == health::State::Healthy),
        )
    };
    let values = app.sources.reports().into_iter().map(value);
    gauge(
        text,
        "source_healthy",
        "1 if the server can read and write this source of jobs.",
        values,
    );
}
