//! Serves the agent's metrics in the text format of Prometheus.

use std::fmt::Write as _;

use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;
use hearsay_web::gauge;

use super::json::state_label;
use super::{AppState, Problem, STREAMS_MAX};
use crate::State::{Alive, Dead, Left};

/// Handles `GET /metrics`.
pub(super) async fn metrics(State(app): State<AppState>) -> Result<impl IntoResponse, Problem> {
    let address = app.agent.address();
    let members = app.agent.members().await?;
    let health = app.agent.with(|driver| driver.node().health_score()).await?;
    let name = members
        .iter()
        .find(|member| member.address == address)
        .map_or_default(|me| me.name.as_str());

    let mut text = String::new();
    let info = format!(
        "version=\"{}\",name=\"{}\",address=\"{address}\"",
        env!("CARGO_PKG_VERSION"),
        escape_label(name)
    );
    gauge(&mut text, "info", "This agent.", [(info.as_str(), 1)]);

    let states = [Alive, Dead, Left].map(|state| {
        let count = members.iter().filter(|member| member.state == state).count();
        (format!("state=\"{}\"", state_label(state)), count)
    });
    gauge(&mut text, "members", "Members by state.", states);

    gauge(
        &mut text,
        "health_score",
        "Local health score of Lifeguard: 0 is healthy.",
        [("", health.into())],
    );
    let streams = STREAMS_MAX - app.stream_permits.available_permits();
    gauge(&mut text, "streams", "Open streams of the API.", [("", streams)]);

    // These are the members whose newest key-value state has not arrived here, with the longest lag first.
    let lags = app.agent.state_lag().await?;
    gauge(
        &mut text,
        "state_owners_behind",
        "Members whose newest known state has not arrived.",
        [("", lags.len())],
    );
    let lag = lags.first().map_or(0.0, |owner| owner.lag.as_secs_f64());
    let name = "hearsay_state_lag_seconds";
    let about = "Age of the oldest known change of state that has not arrived.";
    let _ = writeln!(text, "# HELP {name} {about}\n# TYPE {name} gauge\n{name} {lag:.3}");

    for (name, count) in app.agent.counters().await? {
        let _ = writeln!(
            text,
            "# HELP hearsay_{name}_total Count since the start.\n# TYPE hearsay_{name}_total counter\n\
             hearsay_{name}_total {count}"
        );
    }

    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text))
}

/// Escapes the value of a Prometheus label.
fn escape_label(label: &str) -> String {
    label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
