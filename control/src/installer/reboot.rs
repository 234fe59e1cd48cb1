//! The two steps around the reboot of a host that has installed a patch.
//!
//! A `Record` is the host's saved state of the patch, and a `Ticket` is the random name by which hosts know it. A
//! *member* is one role of a service on this host. `Surroundings` does the IO, and its method `say` writes a line to
//! the log.

use super::health::{self, CHECK_INTERVAL};
use super::{CANCELLED, Failure, Phase, Record, Surroundings, await_lock, find_record, members};
use crate::model::step::Ticket;

/// Waits until this host may reboot, and saves what must run again afterwards. The caller reboots if this succeeds.
///
/// # Errors
/// The patch is no longer installed, or a service cannot spare its member.
pub async fn prepare_reboot(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    let refused = |reason: String| match &*reason {
        CANCELLED => reason,
        _ => format!("not rebooted: {reason}"),
    };

    await_lock(host, ticket).await.map_err(refused)?;
    let mut record = installed_record(host, ticket).await.map_err(refused)?;
    host.save_boot_state(&record).await.map_err(refused)?;
    members::await_clearance(host, &mut record).await.map_err(refused)?;
    host.write(&record).await.map_err(refused)?;

    if host.is_cancelled() {
        return Err(CANCELLED.to_owned().into());
    }
    host.say("rebooting");
    Ok(())
}

/// Waits after the reboot until the units that ran before it run again, and the host has stayed healthy.
///
/// # Errors
/// A unit, a member or the patch's health check has not recovered in time.
pub async fn resume(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    let failed = |reason: String| format!("after the reboot: {reason}");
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

async fn installed_record(host: &mut impl Surroundings, ticket: &Ticket) -> Result<Record, String> {
    let record = find_record(&host.records().await?, ticket)?;
    if record.phase == Phase::Installed {
        Ok(record)
    } else {
        Err("the patch is no longer installed".to_owned())
    }
}
