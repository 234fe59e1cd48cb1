//! The health and the metrics of one process.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use gossip_node::http::{Problem, gauge};

use super::Role;
use super::context::Context;
use super::gateway::Gateway;
use crate::api::web::{self, Reply, json};

const INTERNAL: &str = "/internal/health";

pub(super) fn router(gateway: Gateway) -> Router {
    Router::new().route("/health", get(health)).route("/metrics", get(metrics)).with_state(gateway)
}

/// Returns the route at which a gateway checks a commander.
pub(super) fn commander(context: Arc<Context>) -> Router {
    Router::new().route(INTERNAL, get(async move || json(check_engines(&context, true).await)))
}

async fn check_engines(context: &Context, needs_cache: bool) -> Result<(), Problem> {
    context.database.home("").await?;
    context.bus.check()?;
    if needs_cache {
        context.cache.presence("").await?;
    }
    Ok(())
}

/// Fails if the process cannot serve commands. History is left out: the loss of a region must not take a site away.
async fn health(State(gateway): State<Gateway>) -> Reply {
    let (context, has) = (&gateway.context, |role| gateway.roles.contains(&role));
    if *gateway.roles != [Role::Gateway] {
        check_engines(context, has(Role::Commander)).await?;
    }
    if context.totals.lacks_broker.load(Ordering::Relaxed) {
        return Err(Problem::new(503, "part unavailable", "the broker is not available: the log has the reason"));
    }
    if has(Role::Gateway) && !has(Role::Commander) {
        gateway.ask(Role::Commander, INTERNAL).await?;
    }
    let roles: Vec<_> = gateway.roles.iter().map(|role| role.name()).collect();
    json(Ok::<_, Problem>(serde_json::json!({ "site": context.site, "roles": roles })))
}

async fn metrics(State(Gateway { context, roles, peers, .. }): State<Gateway>) -> Response {
    let (totals, mut text) = (&context.totals, String::new());
    gauge(
        &mut text,
        "home_modules",
        "Modules that are connected here.",
        [("", totals.modules.load(Ordering::Relaxed))],
    );
    let count = |role| usize::from(roles.contains(&role)) + peers.borrow().iter().filter(|peer| peer.has(role)).count();
    let replicas = Role::ALL.map(|role| (format!("role=\"{}\"", role.name()), count(role)));
    gauge(&mut text, "home_replicas", "Live processes that this one knows, with itself.", replicas);
    let totals = [
        ("messages", "Messages from modules.", &totals.messages),
        ("readings", "Readings committed, with repeats.", &totals.readings),
        ("commands", "Commands forwarded to modules.", &totals.commands),
    ];
    context.limits.write_metrics(&mut text, &totals.map(|(name, about, it)| (name, about, it.load(Ordering::Relaxed))));
    web::metrics(text)
}
