//! The action `reboot`: restarts the machine. The agent that finds it restarted reports the success.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use control::host::without_code;
use control::session::{Order, Outcome, TaskResult};

use super::machine::{Folder, sync};
use super::{processes, runner};
use crate::stored;

pub(super) fn run(order: &Order, folder: &Folder<'_>) -> Result<TaskResult, String> {
    let begin = Instant::now();
    check_machine(folder)?;
    save(folder).map_err(|error| format!("cannot note the present start of the machine: {error}"))?;
    let result = runner::run_command(&["reboot".to_owned()], &[], order, folder)?;
    if result.outcome != Outcome::Successful {
        return Ok(result);
    }
    // The shutdown ends this process.
    while begin.elapsed() < Duration::from_secs(order.timeout_seconds.into()) {
        if folder.is_cancelled() {
            return Ok(without_code(order.number, Outcome::Canceled, "cancelled after `reboot`", result.log_bytes));
        }
        sleep(runner::LOOK);
    }
    let reason = format!("`reboot` succeeded, but the machine still runs after {} s", order.timeout_seconds);
    Ok(without_code(order.number, Outcome::Failed, &reason, result.log_bytes))
}

/// Refuses to restart a machine that several agents share, such as those of `hearsay demo`. They have identities of their own.
fn check_machine(folder: &Folder<'_>) -> Result<(), String> {
    let Some(data) = folder.path().parent().and_then(Path::parent) else { return Ok(()) };
    let own = data.join("machine");
    let agent = stored::read(&own).map_err(|error| format!("cannot read {}: {error}. Restore it", own.display()))?;
    let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let (agent, machine) = (agent.as_deref().unwrap_or_default().trim(), machine.trim());
    if agent.is_empty() || machine.is_empty() || agent == machine {
        return Ok(());
    }
    Err(format!("this agent shares its machine with others, says {}: restart the machine by hand", own.display()))
}

/// Writes down which start of the machine this is.
fn save(folder: &Folder<'_>) -> io::Result<()> {
    let mut file = File::create_new(folder.path().join("start"))?;
    file.write_all(processes::machine_start()?.as_bytes())?;
    file.sync_all()?;
    sync(folder.path())
}

/// Returns whether the machine has restarted since an order for that. Returns nothing if this is another order, or has not come so far.
pub(super) fn is_done(folder: &Folder<'_>) -> io::Result<Option<bool>> {
    match fs::read_to_string(folder.path().join("start")) {
        Ok(start) if start.is_empty() => Ok(None),
        Ok(start) => Ok(Some(start != processes::machine_start()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
