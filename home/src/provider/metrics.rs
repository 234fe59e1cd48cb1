//! Serves `/metrics` for one process of the smart home's provider, in the text format of Prometheus. The metrics are
//! totals, and never name a home.

use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use hearsay_web::gauge;

use super::Role;
use super::gateway::Gateway;
use crate::api::web;

pub(super) fn router(gateway: Gateway) -> Router {
    Router::new().route("/metrics", get(metrics)).with_state(gateway)
}

async fn metrics(State(Gateway { context, roles, peers, .. }): State<Gateway>) -> Response {
    let totals = &context.totals;
    let mut text = String::new();
    // `gauge` takes pairs of labels and a value. This gauge has one value without labels.
    gauge(
        &mut text,
        "home_modules",
        "Modules that are connected here.",
        [("", totals.modules.load(Ordering::Relaxed))],
    );

    let count =
        |role| usize::from(roles.contains(&role)) + peers.borrow().iter().filter(|peer| peer.has_role(role)).count();
    let replicas = Role::ALL.map(|role| (format!("role=\"{}\"", role.name()), count(role)));
    gauge(
        &mut text,
        "home_replicas",
        "Live processes that this one knows, with itself.",
        replicas,
    );

    let counters = [
        ("messages", "Messages from modules.", &totals.messages),
        ("readings", "Readings committed, with repeats.", &totals.readings),
        ("commands", "Commands forwarded to modules.", &totals.commands),
    ];
    let values = counters.map(|(name, help, counter)| (name, help, counter.load(Ordering::Relaxed)));
    // The totals are written together with the counters of exceeded limits.
    context.limits.write_metrics(&mut text, &values);

    web::metrics_response(text)
}
