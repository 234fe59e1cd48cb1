//! `/health` says whether commands would work. `/ready` says whether this process should get requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use gossip_node::http::Problem;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::bus::{Bus, Probe, Subject};
use super::context::Context;
use super::gateway::Gateway;
use super::{Role, activity};
use crate::api::web::{Reply, json};
use crate::clock;

const INTERNAL: &str = "/internal/health";

/// Stands for the home in a probe that tests health.
pub(super) const NO_HOME: &str = "_";

/// Time for which one test of the database serves. It writes, and anybody can ask for it.
const VERDICT_LIFETIME: Duration = Duration::from_millis(500);

/// Longest time for which a new process is not ready because it has not met the bus or the other processes.
const WARM_UP: Duration = Duration::from_secs(10);

pub(super) struct Health {
    started: Instant,
    is_warm: AtomicBool,
    database: Mutex<Option<(Instant, Result<(), Problem>)>>,
}

impl Default for Health {
    fn default() -> Self {
        Self { started: Instant::now(), is_warm: AtomicBool::new(false), database: Mutex::default() }
    }
}

pub(super) fn router(gateway: Gateway) -> Router {
    Router::new().route("/health", get(health)).route("/ready", get(ready)).with_state(gateway)
}

/// Returns the route at which a gateway checks a commander.
pub(super) fn commander(context: Arc<Context>) -> Router {
    Router::new().route(INTERNAL, get(async move || json(check_engines(&context, true).await)))
}

fn unavailable(detail: impl std::fmt::Display) -> Problem {
    Problem::new(503, "part unavailable", detail)
}

/// Fails while the collector of this process cannot reach modules.
pub(super) fn check_broker(context: &Context) -> Result<(), Problem> {
    if context.totals.lacks_broker.load(Ordering::Relaxed) {
        return Err(unavailable("the broker is not available: the collector's log has the reason"));
    }
    Ok(())
}

async fn check_database(context: &Context) -> Result<(), Problem> {
    let mut last = context.health.database.lock().await;
    if let Some((_, verdict)) = last.as_ref().filter(|(at, _)| at.elapsed() < VERDICT_LIFETIME) {
        return verdict.clone();
    }
    let test = async {
        context.reserve.check_full()?;
        context.database.test_write(clock::now().wall).await?;
        // A stray process must not take those on NATS out of service.
        if matches!(context.bus, Bus::Channels(_)) { activity::check_bus(context).await } else { Ok(()) }
    };
    let verdict = test.await.map_err(|problem| unavailable(problem.detail));
    last.insert((Instant::now(), verdict)).1.clone()
}

async fn check_engines(context: &Context, is_commander: bool) -> Result<(), Problem> {
    check_database(context).await?;
    context.bus.check()?;
    if is_commander {
        context.cache.check().await?;
        context.bus.request(Subject::Probe, NO_HOME, &Probe {}).await?;
    }
    Ok(())
}

/// History is left out: the loss of a region must not take a site away.
async fn health(State(gateway): State<Gateway>) -> Reply {
    let (context, has) = (&gateway.context, |role| gateway.roles.contains(&role));
    let response = describe(&gateway)?;
    check_broker(context)?;
    if *gateway.roles != [Role::Gateway] {
        check_engines(context, has(Role::Commander)).await?;
    }
    if has(Role::Gateway) && !has(Role::Commander) {
        gateway.ask(Role::Commander, INTERNAL).await.map_err(|problem| unavailable(problem.detail))?;
    }
    Ok(response)
}

/// Shared engines are left out: all replicas would fail together, and take away what still works.
async fn ready(State(gateway): State<Gateway>) -> Reply {
    let Context { health: Health { started, is_warm, .. }, bus, .. } = &*gateway.context;
    let knows = |role| gateway.roles.contains(&role) || gateway.peers.borrow().iter().any(|peer| peer.has(role));
    let has_peers = *gateway.roles == [Role::Collector]
        || [Role::Gateway, Role::Registry, Role::Commander, Role::Telemetry].into_iter().all(knows);
    if !(is_warm.load(Ordering::Relaxed) || started.elapsed() >= WARM_UP || (has_peers && bus.is_connected())) {
        return Err(Problem::new(503, "starting", "this process is still looking for the bus and the other roles"));
    }
    is_warm.store(true, Ordering::Relaxed);
    describe(&gateway)
}

fn describe(Gateway { context, roles, .. }: &Gateway) -> Reply {
    if context.drain.has_begun() {
        return Err(Problem::new(503, "stopping", "this process is draining"));
    }
    let roles: Vec<_> = roles.iter().map(|role| role.name()).collect();
    json(Ok(serde_json::json!({ "site": context.site, "roles": roles })))
}
