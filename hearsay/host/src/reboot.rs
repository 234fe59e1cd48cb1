//! Implements the action `reboot` on a managed host.
//!
//! The reboot kills the process that runs the task. So that process first saves an id of the current boot in the task's
//! folder, and the agent reports success when it later finds a different id. The host knows a task as an *order* from
//! the server, so that folder is an `OrderFolder`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use base::stored;

use super::command::CommandSpec;
use super::machine::OrderFolder;
use super::processes;
use super::steps::members::maintenance::started_members;
use super::task::{Task, TaskStop};

/// Performs the action `reboot`, which does not ask the services whether they can spare their members on this host.
pub(super) fn run(task: &mut Task<'_>) -> Result<i32, TaskStop> {
    // An order's folder lies two levels below the agent's data folder.
    let data_folder = task.folder.path().ancestors().nth(2);
    let members = data_folder.and_then(|data| started_members(data, &[]).ok());
    for member in members.unwrap_or_default() {
        task.warn(&format!(
            "this reboot stops {member}, without asking whether the service can spare it"
        ));
    }
    task.flush();

    reboot_machine(task)
}

/// Reboots for a patch, whose step has already waited for the services.
pub(super) fn run_for_patch(task: &mut Task<'_>) -> Result<i32, TaskStop> {
    task.flush();
    reboot_machine(task)
}

/// Runs `reboot`, and waits for the shutdown. Returns only if the machine does not reboot, with the exit code of
/// `reboot` or another reason.
fn reboot_machine(task: &mut Task<'_>) -> Result<i32, TaskStop> {
    let machine_id = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    refuse_shared_machine(task.folder, &machine_id)?;
    save_boot_identity(task.folder)
        .map_err(|error| format!("cannot note the present start of the machine: {error}"))?;

    let exit_code = CommandSpec::new(&["reboot"]).run(task)?;
    if exit_code != 0 {
        return Ok(exit_code);
    }

    // Wait for the shutdown to kill this process. With no file descriptors to watch, `wait` watches only for a
    // cancellation.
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
/// file `machine`, which differs from the real `machine_id`.
pub(super) fn refuse_shared_machine(folder: &OrderFolder<'_>, machine_id: &str) -> Result<(), String> {
    // An order's folder lies two levels below the agent's data folder.
    let Some(data_folder) = folder.path().parent().and_then(Path::parent) else {
        return Ok(());
    };
    let id_file = data_folder.join("machine");
    let agent_id =
        stored::read(&id_file).map_err(|error| format!("cannot read {}: {error}. Restore it", id_file.display()))?;

    let agent_id = agent_id.as_deref().unwrap_or_default().trim();
    let machine_id = machine_id.trim();
    if agent_id.is_empty() || machine_id.is_empty() || agent_id == machine_id {
        return Ok(());
    }
    Err(format!(
        "this agent shares its machine with others, says {}: restart the machine by hand",
        id_file.display()
    ))
}

/// Saves the id of the current boot durably in the task's folder.
fn save_boot_identity(folder: &OrderFolder<'_>) -> io::Result<()> {
    let mut file = File::create_new(folder.path().join("start"))?;
    file.write_all(processes::boot_identity()?.as_bytes())?;
    file.sync_all()?;
    base::atomic::sync_folder(folder.path())
}

/// Returns whether the machine has rebooted since the task with this folder asked it to. Returns `None` if the task is
/// not a reboot, or has not got that far.
pub(super) fn has_rebooted(folder: &OrderFolder<'_>) -> io::Result<Option<bool>> {
    match fs::read_to_string(folder.path().join("start")) {
        Ok(saved_boot) if saved_boot.is_empty() => Ok(None),
        Ok(saved_boot) => Ok(Some(saved_boot != processes::boot_identity()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
