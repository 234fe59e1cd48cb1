//! The API routes that return statistics for people and metrics for Prometheus.

mod schedules;

use std::sync::PoisonError;
use std::time::Duration;

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::fleet::HostComponent;
use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::component::Health;
use hearsay_control::model::duration;
use hearsay_control::model::job::State::{Canceled, Failed, Pending, Running, Successful};
use hearsay_control::model::time::Time;
use hearsay_control::model::{job, update};
#[cfg(test)]
use hearsay_control::schema::DurationText;
use hearsay_web::{Parameters, Problem};
use serde::Deserialize;

use super::metrics::{Labels, Metrics};
use super::{AppState, sources, webhooks};
use crate::clock::wall_time;
use crate::service::App;
use crate::service::access::Account;
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::statistics::{GroupBy, TaskStatistics};

/// The query parameters of `GET /api/statistics`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct StatisticsQuery {
    /// The property by which the statistics are grouped.
    by: GroupBy,
    /// Only tasks that ended in this time. Default: all.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    since: Option<Duration>,
}

/// `GET /api/statistics`
pub(super) async fn statistics(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(StatisticsQuery { by, since }): Parameters<StatisticsQuery>,
) -> Result<Json<Vec<TaskStatistics>>, Problem> {
    let since = since.map_or(0, |since| {
        let Time(now_ms) = wall_time();
        now_ms.saturating_sub(since.as_millis() as u64)
    });
    app.read_in(ReadKind::Report, move |store| {
        store.statistics(by, Time(since), &account.name)
    })
    .await
    .map(Json)
}

/// `GET /metrics`
pub(super) async fn metrics(State(app): AppState, Extension(account): Extension<Account>) -> Result<Metrics, Problem> {
    account.require_role(Role::Viewer, ALL)?;

    let read = |store: &Store| Ok((store.hosts()?, store.jobs_by_state()?, store.open_tasks_by_state()?));
    let (hosts, jobs, tasks) = app.read_in(ReadKind::List, read).await?;
    let connected = app
        .shared
        .connected
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .len();
    let alive = app.shared.alive.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let dead = hosts
        .iter()
        .filter(|host| alive.get(&host.name) == Some(&false))
        .count();

    let mut metrics = Metrics::new();
    metrics.add_gauges(
        "server_info",
        "This server",
        [([("version", env!("CARGO_PKG_VERSION").to_owned())], 1)],
    );
    metrics.add_gauge("hosts", "Hosts", hosts.len());
    metrics.add_gauge("hosts_connected", "Hosts with a session", connected);
    metrics.add_gauge("hosts_dead", "Hosts that the gossip network declared dead", dead);
    metrics.add_gauges(
        "jobs",
        "Jobs of the last 90 days by state",
        counts_by_state(
            &jobs,
            &[Pending, Running, Successful, Failed, Canceled].map(job::State::name),
        ),
    );
    metrics.add_gauges(
        "open_tasks",
        "Tasks of open jobs by state",
        counts_by_state(&tasks, &[Pending, Running].map(job::State::name)),
    );

    sources::add_metrics(&app, &mut metrics);
    webhooks::add_metrics(&app, &mut metrics).await?;
    add_backup_metric(&app, &mut metrics).await?;
    schedules::add_metrics(&app, &mut metrics).await?;
    add_update_metrics(&app, &mut metrics).await?;
    super::services::add_metrics(&app, &account, &mut metrics).await?;

    Ok(metrics)
}

/// Adds the gauge with the time of the last backup. It is 0 without a backup, so that an alert on its age fires.
async fn add_backup_metric(app: &App, metrics: &mut Metrics) -> Result<(), Problem> {
    let last_backup = app.read_in(ReadKind::Lookup, Store::last_backup).await?;
    metrics.add_gauge(
        "last_backup_timestamp_seconds",
        "When the last complete backup of the server began, or 0",
        unix_seconds(last_backup.unwrap_or(Time(0))),
    );
    Ok(())
}

fn unix_seconds(time: Time) -> usize {
    (time.0 / 1000) as usize
}

/// Adds the gauges for updates, patches and the health of components.
async fn add_update_metrics(app: &App, metrics: &mut Metrics) -> Result<(), Problem> {
    use update::State::{
        Failed, Incomplete, Inconsistent, RollbackIncomplete, RolledBack, RollingBack, Running, Successful,
    };
    let read = |store: &Store| {
        let count_by_state = |of_patches: bool| store.updates_by_state(of_patches);
        Ok((count_by_state(false)?, count_by_state(true)?, store.components()?))
    };
    let (updates, patches, mut components) = app.read_in(ReadKind::List, read).await?;

    let states = [
        Running,
        Successful,
        Incomplete,
        Failed,
        RollingBack,
        RolledBack,
        RollbackIncomplete,
        Inconsistent,
    ]
    .map(update::State::name);
    metrics.add_gauges(
        "updates",
        "Updates of the last 90 days, and older ones in use, by state",
        counts_by_state(&updates, &states),
    );
    metrics.add_gauges(
        "patches",
        "Patches of the last 90 days by state",
        counts_by_state(&patches, &states),
    );

    // A component whose host is not connected does not count as healthy.
    app.mark_absent_components(&mut components);
    let health = components.iter().map(|HostComponent { host, component, .. }| {
        (
            [("host", host.clone()), ("component", component.name.clone())],
            usize::from(component.state == Health::Healthy),
        )
    });
    metrics.add_gauges(
        "component_healthy",
        "1 if the host is connected and reports the component healthy",
        health,
    );
    Ok(())
}

/// Returns the Prometheus label and the count for each of `states`. A state that is missing from `rows` has the
/// count 0.
fn counts_by_state(rows: &[(String, u64)], states: &[&str]) -> Vec<(Labels<1>, usize)> {
    let count = |state: &str| {
        rows.iter()
            .find(|(name, _)| name == state)
            .map_or(0, |(_, count)| *count as usize)
    };
    states
        .iter()
        .map(|&state| ([("state", state.to_owned())], count(state)))
        .collect()
}
