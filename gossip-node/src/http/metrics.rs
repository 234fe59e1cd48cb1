//! Serves the agent's metrics in the text format of Prometheus.

use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;
use prometheus_client::encoding::prometheus_text::{CONTENT_TYPE, encode};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Metric, Registry};

use super::json::state_label;
use super::{AppState, Problem, STREAMS_MAX};
use crate::Member;
use crate::State::{Alive, Dead, Left};

/// Handles `GET /metrics`.
pub(super) async fn metrics(State(app): State<AppState>) -> Result<impl IntoResponse, Problem> {
    // The registry ends each help text with a full stop, and each counter's name with `_total`.
    let mut registry = Registry::with_prefix("hearsay");

    let members = app.agent.members().await?;
    let address = app.agent.address();
    let me = members.iter().find(|member| member.address == address);
    let name = me.map_or_default(|me| me.name.clone());
    registry.register("info", "This agent", info(name, address.to_string()));
    registry.register("members", "Members by state", count_by_state(&members));

    let health = app.agent.with(|driver| driver.node().health_score()).await?;
    let help = "Local health score of Lifeguard: 0 is healthy";
    registry.register("health_score", help, ConstGauge::new(i64::from(health)));

    let streams = STREAMS_MAX - app.stream_permits.available_permits();
    registry.register("streams", "Open streams of the API", ConstGauge::new(streams as i64));

    // These are the members whose newest key-value state has not arrived here, with the longest lag first.
    let lags = app.agent.state_lag().await?;
    let help = "Members whose newest known state has not arrived";
    registry.register("state_owners_behind", help, ConstGauge::new(lags.len() as i64));

    let lag = lags.first().map_or(0.0, |owner| owner.lag.as_secs_f64());
    let help = "Age of the oldest known change of state that has not arrived";
    registry.register(
        "state_lag_seconds",
        help,
        ConstGauge::new((lag * 1000.0).round() / 1000.0),
    );

    for (name, count) in app.agent.counters().await? {
        registry.register(name, "Count since the start", ConstCounter::new(count));
    }

    let mut text = String::new();
    encode(&mut text, &registry).expect("a string takes any text");
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], text))
}

fn info(name: String, address: String) -> impl Metric {
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let family = Family::<_, Gauge>::default();
    family
        .get_or_create(&[("version", version), ("name", name), ("address", address)])
        .set(1);
    family
}

fn count_by_state(members: &[Member]) -> impl Metric + use<> {
    let family = Family::<_, Gauge>::default();
    for state in [Alive, Dead, Left] {
        let count = members.iter().filter(|member| member.state == state).count();
        family.get_or_create(&[("state", state_label(state))]).set(count as i64);
    }
    family
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_escaped_in_its_label() {
        let mut registry = Registry::default();
        registry.register("info", "", info("a\"b\\c\nd".to_owned(), String::new()));

        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert!(text.contains(r#",name="a\"b\\c\nd","#), "{text}");
    }
}
