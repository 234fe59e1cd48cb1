//! The health routes of a process of the provider.
//!
//! `/health` says whether commands to homes would work. `/ready` says whether a load balancer should send requests to
//! this process. A process depends on *engines*: the database, the message bus and the cache.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::bus::{Bus, ProbeRequest, Subject};
use super::context::ProviderContext;
use super::gateway::Gateway;
use super::{Role, activity};
use crate::api::web::{Health, RestResult, json_response};
use crate::clock;
use crate::problem::Problem;

/// The route at which a gateway asks a commander in another process for its health.
const INTERNAL_HEALTH_PATH: &str = "/internal/health";

/// The placeholder for the home's name in a probe on the bus that only tests health.
pub(super) const NO_HOME: &str = "_";

/// How long the result of a database test is reused. The test writes, and anybody can trigger it without a key.
const DATABASE_TEST_LIFETIME: Duration = Duration::from_millis(500);

/// The longest time for which a new process reports that it is not ready while it looks for the bus and the other
/// roles.
const WARM_UP_MAX: Duration = Duration::from_secs(10);

/// The state that the health routes keep between requests.
pub(super) struct HealthState {
    started: Instant,
    /// True once `/ready` has found the start complete. It never becomes false again.
    is_warm: AtomicBool,
    /// The time and the result of the last database test.
    last_database_test: Mutex<Option<(Instant, Result<(), Problem>)>>,
}

impl Default for HealthState {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            is_warm: AtomicBool::new(false),
            last_database_test: Mutex::default(),
        }
    }
}

pub(super) fn router(gateway: Gateway) -> Router {
    Router::new()
        .route("/health", get(health))
        .route("/ready", get(ready))
        .with_state(gateway)
}

/// Returns the route at which a gateway checks a commander.
pub(super) fn commander_router(context: Arc<ProviderContext>) -> Router {
    Router::new().route(
        INTERNAL_HEALTH_PATH,
        get(async move || {
            let is_commander = true;
            json_response(check_engines(&context, is_commander).await)
        }),
    )
}

fn unavailable(detail: impl std::fmt::Display) -> Problem {
    Problem::new(503, "part unavailable", detail)
}

/// Fails while the collector of this process has no connection to the external MQTT broker, and so cannot reach the
/// modules.
pub(super) fn check_broker(context: &ProviderContext) -> Result<(), Problem> {
    if context.totals.lacks_broker.load(Ordering::Relaxed) {
        return Err(unavailable(
            "the broker is not available: the collector's log has the reason",
        ));
    }
    Ok(())
}

/// Tests that the database accepts writes, or returns the result of a recent test.
async fn check_database(context: &ProviderContext) -> Result<(), Problem> {
    let mut last = context.health.last_database_test.lock().await;
    if let Some((_, verdict)) = last.as_ref().filter(|(at, _)| at.elapsed() < DATABASE_TEST_LIFETIME) {
        return verdict.clone();
    }

    let test = async {
        context.disk_reserve.check_not_full()?;
        context.database.test_write(clock::now().wall).await?;
        // This check finds modules that are connected to a process on another bus. Only a process without NATS runs it,
        // so that a stray process cannot take the processes on NATS out of service.
        if matches!(context.bus, Bus::Channels(_)) {
            activity::check_bus(context).await
        } else {
            Ok(())
        }
    };

    let verdict = test.await.map_err(|problem| unavailable(problem.detail));
    *last = Some((Instant::now(), verdict.clone()));
    verdict
}

/// Checks the database and the bus. A commander also checks the cache, and that a collector answers a probe.
async fn check_engines(context: &ProviderContext, is_commander: bool) -> Result<(), Problem> {
    check_database(context).await?;
    context.bus.check_connected()?;

    if is_commander {
        context.cache.check_writable().await?;
        context.bus.request(Subject::Probe, NO_HOME, &ProbeRequest {}).await?;
    }

    Ok(())
}

/// Handles `/health`. The history stores are not checked, because the loss of one region's store must not take a whole
/// site out of service.
async fn health(State(gateway): State<Gateway>) -> RestResult {
    let context = &gateway.context;
    let has_role = |role| gateway.roles.contains(&role);
    let response = describe_process(&gateway)?;

    check_broker(context)?;
    if *gateway.roles != [Role::Gateway] {
        check_engines(context, has_role(Role::Commander)).await?;
    }
    if has_role(Role::Gateway) && !has_role(Role::Commander) {
        gateway
            .check_route(Role::Commander, INTERNAL_HEALTH_PATH)
            .await
            .map_err(|problem| unavailable(problem.detail))?;
    }

    Ok(response)
}

/// Handles `/ready`. The shared engines are not checked, because all replicas would then fail together, and the
/// features that still work would become unreachable too.
async fn ready(State(gateway): State<Gateway>) -> RestResult {
    let ProviderContext {
        health: HealthState { started, is_warm, .. }, bus, ..
    } = &*gateway.context;
    let knows_role =
        |role| gateway.roles.contains(&role) || gateway.peers.borrow().iter().any(|peer| peer.has_role(role));
    let has_peers = *gateway.roles == [Role::Collector]
        || [Role::Gateway, Role::Registry, Role::Commander, Role::Telemetry]
            .into_iter()
            .all(knows_role);

    let is_ready =
        is_warm.load(Ordering::Relaxed) || started.elapsed() >= WARM_UP_MAX || (has_peers && bus.is_connected());
    if !is_ready {
        return Err(Problem::new(
            503,
            "starting",
            "this process is still looking for the bus and the other roles",
        ));
    }

    is_warm.store(true, Ordering::Relaxed);
    describe_process(&gateway)
}

/// Returns the site and the roles of this process as JSON, or fails if the process is shutting down.
fn describe_process(Gateway { context, roles, .. }: &Gateway) -> RestResult {
    if context.drain.has_begun() {
        return Err(Problem::new(503, "stopping", "this process is draining"));
    }
    let roles: Vec<_> = roles.iter().map(|role| role.name()).collect();
    json_response(Ok(Health::Provider { roles, site: context.site.clone() }))
}
