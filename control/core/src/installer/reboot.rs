//! The steps before and after a reboot, which a patch or an ordinary job asks for.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use super::health::{self, CHECK_INTERVAL};
use super::{
    Cancelled, FORMAT, Failure, Findings, HostMember, Phase, Record, Surroundings, await_lock, find_record, members,
};
use crate::model::patch::Choice;
use crate::model::release::Release;
use crate::model::step::Ticket;

/// Waits until this host may reboot, and saves what must run again afterwards. The caller reboots if this succeeds.
///
/// # Errors
/// The patch is no longer installed, or a service cannot spare its member.
pub async fn prepare_reboot(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    await_lock(host, ticket).await.map_err(refused)?;
    let mut record = installed_record(host, ticket).await.map_err(refused)?;
    host.save_boot_state(&record).await.map_err(refused)?;
    members::await_clearance(host, &mut record).await.map_err(refused)?;
    host.write(&record).await.map_err(refused)?;

    if host.is_cancelled() {
        return Err(anyhow!(Cancelled).into());
    }
    host.say("rebooting");
    Ok(())
}

/// Waits after the reboot until the units that ran before it run again, and the host has stayed healthy.
///
/// # Errors
/// A unit, a member or the patch's health check has not recovered in time.
pub async fn resume(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    let failed = |error: anyhow::Error| error.context("after the reboot");
    let record = installed_record(host, ticket).await.map_err(failed)?;

    let deadline = host.now() + record.release.ready;
    while let Err(reason) = host.check_boot(&record).await {
        if host.now() >= deadline {
            return Err(failed(reason).into());
        }
        host.sleep(CHECK_INTERVAL).await;
    }

    health::await_ready_and_soak(host, &record).await.map_err(failed)?;
    host.say("healthy after the reboot");
    Ok(())
}

/// Waits before a job's reboot until the services can spare their members on this host, for up to `limit`. Returns the
/// members that must be healthy afterwards.
///
/// # Errors
/// A service cannot spare its member.
pub async fn await_sparing(host: &mut impl Surroundings, limit: Duration) -> Result<Vec<HostMember>, Failure> {
    let mut record = record_of_job(limit, Vec::new());
    members::await_clearance(host, &mut record).await.map_err(refused)?;
    Ok(record.members)
}

/// Waits after a job's reboot until these members are healthy again, for up to `limit` each.
///
/// # Errors
/// A member has not recovered in time.
pub async fn await_members(
    host: &mut impl Surroundings,
    limit: Duration,
    members: Vec<HostMember>,
) -> Result<(), Failure> {
    let health = members::await_healthy(host, &record_of_job(limit, members)).await;
    Ok(health.context("after the reboot")?)
}

/// Returns a record that is never saved. For its members, a job's reboot is a patch that changes no package.
fn record_of_job(ready: Duration, members: Vec<HostMember>) -> Record {
    Record {
        format: FORMAT,
        ticket: 0.into(),
        number: 0,
        phase: Phase::Installed,
        release: Release { ready, ..Release::of_patch(Choice::default()) },
        old_release: None,
        findings: Findings::default(),
        was_healthy: false,
        mark: None,
        recoveries: 0,
        members,
    }
}

/// Says that the host was not rebooted. A cancellation stays as it is, because the agent recognises its text.
fn refused(error: anyhow::Error) -> anyhow::Error {
    if error.is::<Cancelled>() {
        error
    } else {
        error.context("not rebooted")
    }
}

async fn installed_record(host: &mut impl Surroundings, ticket: &Ticket) -> Result<Record> {
    let record = find_record(&host.records().await?, ticket)?;
    if record.phase == Phase::Installed {
        Ok(record)
    } else {
        Err(anyhow!("the patch is no longer installed"))
    }
}
