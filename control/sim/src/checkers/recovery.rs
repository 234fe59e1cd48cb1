//! Checks the property `recovery` of the control plane's simulation. After the faults have ended, every host has a
//! session with the server, has no leftover orders or commands, and runs new jobs. No host has to be enrolled again
//! without a reason.

use std::time::Duration;

use hearsay_control::model::job::{JobId, State};

use super::Verdict;
use crate::host::Host;
use crate::store::Store;

/// Checks that all hosts are connected and idle, and that they have all run the job `last_job`, if one is given.
/// `waited` is the time for which the simulation has waited, and only appears in the message.
pub(in super::super) fn check_recovery<'a>(
    store: &Store,
    last_job: Option<JobId>,
    mut hosts: impl Iterator<Item = &'a Host>,
    waited: Duration,
) -> Verdict {
    if let Some(host) = hosts.find(|host| !host.is_idle()) {
        return Err(format!(
            "{} does not work {} s after the last fault: {host:?}",
            host.name,
            waited.as_secs()
        ));
    }

    // Simulated commands fail at random, so a task with an exit code also counts as done.
    let tasks = last_job.map_or_default(|last_job| store.job(last_job).tasks);
    match tasks
        .iter()
        .find(|task| task.state != State::Successful && task.exit_code.is_none())
    {
        Some(task) => Err(format!("a host did not do its task after the last fault: {task:?}")),
        None => Ok(()),
    }
}

/// Checks a host that the server has refused for having an outdated state. The refusal is only right if the host's disk
/// really was restored from a backup (`has_old_state`).
pub(in super::super) fn check_old_state_refusal(host: &str, has_old_state: bool) -> Verdict {
    if has_old_state {
        Ok(())
    } else {
        Err(format!("{host} was refused for an old state, and has the newest one"))
    }
}
