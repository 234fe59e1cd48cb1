//! Serves `/metrics` for one process of a provider. The metrics are totals, and never name a home.

use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::Role;
use super::gateway::Gateway;
use crate::api::metrics::Metrics;

pub(super) fn router(gateway: Gateway) -> Router {
    Router::new().route("/metrics", get(metrics)).with_state(gateway)
}

async fn metrics(State(Gateway { context, roles, peers, .. }): State<Gateway>) -> Metrics {
    let totals = &context.totals;
    let mut metrics = Metrics::new(&context.limits);
    metrics.add_gauge(
        "modules",
        "Modules that are connected here",
        totals.modules.load(Ordering::Relaxed),
    );

    let replicas = Family::<_, Gauge>::default();
    for role in Role::ALL {
        let others = peers.borrow().iter().filter(|peer| peer.has_role(role)).count();
        let count = others as i64 + i64::from(roles.contains(&role));
        replicas.get_or_create(&[("role", role.name())]).set(count);
    }
    metrics.add("replicas", "Live processes that this one knows, with itself", replicas);

    for (name, help, counter) in [
        ("messages", "Messages from modules", &totals.messages),
        ("readings", "Readings committed, with repeats", &totals.readings),
        ("commands", "Commands forwarded to modules", &totals.commands),
    ] {
        metrics.add_counter(name, help, counter.load(Ordering::Relaxed));
    }
    metrics
}
