//! Implements the action `reboot` on a managed host.
//!
//! The reboot kills the process that runs the task. So that process first saves an id of the current boot in the task's
//! folder, and the agent reports success when it later finds a different id.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use base::stored;

use super::command::Launch;
use super::machine::Folder;
use super::processes;
use super::task::{Stop, Task};

/// Runs `reboot`, and waits for the shutdown. Returns only if the machine does not reboot, with the exit code of
/// `reboot` or another reason.
pub(super) fn run(task: &mut Task<'_>) -> Result<i32, Stop> {
    check_machine(task.folder, &fs::read_to_string("/etc/machine-id").unwrap_or_default())?;
    save(task.folder).map_err(|error| format!("cannot note the present start of the machine: {error}"))?;

    let exit_code = Launch::new(&["reboot"]).run(task)?;
    if exit_code != 0 {
        return Ok(exit_code);
    }

    // Wait for the shutdown to kill this process.
    while !task.time_left().is_zero() {
        task.check_cancel("cancelled after `reboot`")?;
        task.wait(task.time_left(), []);
    }
    Err(format!(
        "`reboot` succeeded, but the machine still runs after {} s",
        task.order.timeout_seconds
    )
    .into())
}

/// Fails if several agents share this machine, as those of `hearsay demo` do. Such an agent has an id of its own in the
/// file `machine`, which differs from the real machine id in the argument `machine`.
pub(super) fn check_machine(folder: &Folder<'_>, machine: &str) -> Result<(), String> {
    let Some(data) = folder.path().parent().and_then(Path::parent) else {
        return Ok(());
    };
    let own = data.join("machine");
    let agent = stored::read(&own).map_err(|error| format!("cannot read {}: {error}. Restore it", own.display()))?;

    let agent = agent.as_deref().unwrap_or_default().trim();
    let machine = machine.trim();
    if agent.is_empty() || machine.is_empty() || agent == machine {
        return Ok(());
    }
    Err(format!(
        "this agent shares its machine with others, says {}: restart the machine by hand",
        own.display()
    ))
}

/// Saves the id of the current boot durably in the task's folder.
fn save(folder: &Folder<'_>) -> io::Result<()> {
    let mut file = File::create_new(folder.path().join("start"))?;
    file.write_all(processes::machine_start()?.as_bytes())?;
    file.sync_all()?;
    base::atomic::sync_folder(folder.path())
}

/// Returns whether the machine has rebooted since the task with this folder asked it to. Returns `None` if the task is
/// not a reboot, or has not got that far.
pub(super) fn is_done(folder: &Folder<'_>) -> io::Result<Option<bool>> {
    match fs::read_to_string(folder.path().join("start")) {
        Ok(start) if start.is_empty() => Ok(None),
        Ok(start) => Ok(Some(start != processes::machine_start()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
