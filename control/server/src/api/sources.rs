//! The API route and the metric for the health of job sources.

use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json};
use hearsay_control::model::account::{ALL, Role};

use super::metrics::Metrics;
use super::{AppState, Routes};
use crate::health::{self, HealthReport};
use crate::service::App;
use crate::service::access::Account;

pub(super) fn routes() -> Routes {
    vec![("/api/sources", get(list))]
}

/// `GET /api/sources`
async fn list(State(app): AppState, Extension(account): Extension<Account>) -> Json<Vec<HealthReport>> {
    let mut reports = app.source_health.reports();
    // Only a viewer of all clusters gets the details, because they contain addresses, paths and the names of other
    // people's jobs.
    if account.require_role(Role::Viewer, ALL).is_err() {
        // `problem` is a source's longest failure, and `loss` the last time that messages disappeared unread.
        let notes = reports
            .iter_mut()
            .flat_map(|report| report.problem.iter_mut().chain(&mut report.loss));
        for note in notes {
            note.detail = None;
        }
    }
    Json(reports)
}

/// Adds a Prometheus gauge with the health of each source.
pub(super) fn add_metrics(app: &App, metrics: &mut Metrics) {
    let value = |report: HealthReport| {
        (
            [("source", report.name)],
            usize::from(report.state == health::HealthState::Healthy),
        )
    };
    let values = app.source_health.reports().into_iter().map(value);
    metrics.add_gauges(
        "source_healthy",
        "1 if the server can read and write this source of jobs",
        values,
    );
}
