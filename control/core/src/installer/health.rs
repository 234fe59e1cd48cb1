//! Waits for a version of a component to be healthy, after an update has installed or restored it on a host.

use std::time::Duration;

use anyhow::{Result, bail};

use super::{Cancelled, Record, Side, Surroundings, members};

/// The interval between two health checks. While a version is starting, the interval begins at
/// `FIRST_CHECK_INTERVAL` and doubles up to this value.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const FIRST_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Requires the new version to pass its health check within the release's `ready` time, and then every second for its
/// `soak` time.
pub(super) async fn await_ready_and_soak(host: &mut impl Surroundings, record: &Record) -> Result<()> {
    let failed = |error: anyhow::Error| error.context("health check failed");
    let ready = await_ready(host, record, Side::New).await;
    ready.map_err(|reason| {
        if is_abandoned(host, record) {
            Cancelled.into()
        } else {
            failed(reason)
        }
    })?;
    host.say("health check passed");

    let end = host.now() + soak_time(host, record);
    while host.now() < end {
        if is_abandoned(host, record) {
            bail!(Cancelled);
        }
        host.sleep(CHECK_INTERVAL.min(end.saturating_sub(host.now()))).await;
        check(host, record, Side::New).await.map_err(failed)?;
    }
    Ok(())
}

fn soak_time(host: &impl Surroundings, record: &Record) -> Duration {
    if record.findings.is_inert {
        Duration::ZERO
    } else if host.follows_canaries() {
        // The canaries have shown that the change lasts. This still catches a daemon that rejects this host's own file.
        record.release.soak.min(CHECK_INTERVAL)
    } else {
        record.release.soak
    }
}

/// Requires the old or the new version to pass its health check once within the release's `ready` time.
pub(super) async fn await_ready(host: &mut impl Surroundings, record: &Record, side: Side) -> Result<()> {
    // The old version gets at least as much time as it had when it was installed.
    let deadline = host.now() + record.release.ready.max(record.release_of(side).ready);

    let mut interval = FIRST_CHECK_INTERVAL;
    loop {
        let health = check(host, record, side).await;
        if health.is_ok() || host.now() >= deadline || (side == Side::New && is_abandoned(host, record)) {
            return health;
        }

        host.sleep(interval.min(deadline.saturating_sub(host.now()))).await;
        interval = CHECK_INTERVAL.min(interval * 2);
    }
}

/// Checks a version once, together with the members of services that were healthy on this host before the change.
async fn check(host: &mut impl Surroundings, record: &Record, side: Side) -> Result<()> {
    host.check(record, side).await?;
    members::check(host, record).await
}

/// Returns whether the installation is cancelled and the new version will therefore be undone, whatever its health.
fn is_abandoned(host: &impl Surroundings, record: &Record) -> bool {
    host.is_cancelled() && !record.release.no_rollback
}
