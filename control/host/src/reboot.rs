//! Implements the action `reboot` on a managed host.
//!
//! The reboot kills the process that runs the task. So that process first saves an id of the current boot in the task's
//! folder, and the agent reports success when it later finds a different id.
//!
//! On a host with members of services, the task first waits until the services can spare them. After the boot, the
//! agent starts a second process for the task, which waits until they are healthy again.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use hearsay_base::stored;
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::step::{MEMBER_RULES_VARIABLE, MemberRules, MemberWait, Step};

use super::command::CommandSpec;
use super::machine::OrderFolder;
use super::steps::boot::MEMBERS_FILE;
use super::steps::members::maintenance::started_members;
use super::task::{Task, TaskStop};
use super::{exec, processes};

/// The file in an order's folder that has the id of the boot in which the order asked for a reboot.
const BOOT_FILE: &str = "start";

/// The name that this file gets after the reboot, while the order waits for members.
const REBOOTED_FILE: &str = "rebooted";

/// Performs the action `reboot`, or its rest after the boot.
pub(super) fn run(task: &mut Task<'_>) -> Result<i32, TaskStop> {
    let rules = task.order.variables.get(MEMBER_RULES_VARIABLE);
    let members: MemberRules = rules
        .and_then(|json| serde_json::from_str(json).ok())
        .unwrap_or_default();
    // The two waits leave half of the task's time for the boot itself.
    let limit = Duration::from_secs((task.order.timeout_seconds / 4).into());
    let wait = MemberWait { limit, members };

    if task.folder.path().join(REBOOTED_FILE).exists() {
        return exec::run_step(&Step::AfterReboot(wait), &HostOptions::default(), task);
    }

    // An order's folder lies two levels below the agent's data folder. The step reports a member that is unreadable.
    let data_folder = task.folder.path().ancestors().nth(2);
    let has_members = data_folder.is_some_and(|data| !started_members(data, &[]).is_ok_and(|found| found.is_empty()));
    if has_members && !wait.members.ignore {
        let exit_code = exec::run_step(&Step::BeforeReboot(wait), &HostOptions::default(), task)?;
        if exit_code != 0 {
            return Ok(exit_code);
        }
    }

    task.flush();
    reboot_machine(task)
}

/// Returns whether an order has rebooted the machine, and has yet to wait for members. Its runner will then do that.
pub(super) fn begin_rest(folder: &OrderFolder<'_>) -> io::Result<bool> {
    let path = folder.path();
    if !path.join(MEMBERS_FILE).exists() || path.join("result").exists() || has_rebooted(folder)? != Some(true) {
        return Ok(false);
    }

    // Without this file, the order counts as interrupted if that runner dies too.
    fs::rename(path.join(BOOT_FILE), path.join(REBOOTED_FILE))?;
    Ok(true)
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
    save_boot_identity(task.folder).context("cannot note the present start of the machine")?;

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
    Err(anyhow!(
        "`reboot` succeeded, but the machine still runs after {} s",
        task.order.timeout_seconds
    )
    .into())
}

/// Fails if several agents share this machine, as those of `hearsay demo` do. Such an agent has an id of its own in the
/// file `machine`, which differs from the real `machine_id`.
pub(super) fn refuse_shared_machine(folder: &OrderFolder<'_>, machine_id: &str) -> Result<()> {
    // An order's folder lies two levels below the agent's data folder.
    let Some(data_folder) = folder.path().parent().and_then(Path::parent) else {
        return Ok(());
    };
    let id_file = data_folder.join("machine");
    let agent_id =
        stored::read(&id_file).map_err(|error| anyhow!("cannot read {}: {error}. Restore it", id_file.display()))?;

    let agent_id = agent_id.as_deref().unwrap_or_default().trim();
    let machine_id = machine_id.trim();
    if agent_id.is_empty() || machine_id.is_empty() || agent_id == machine_id {
        return Ok(());
    }
    Err(anyhow!(
        "this agent shares its machine with others, says {}: restart the machine by hand",
        id_file.display()
    ))
}

/// Saves the id of the current boot durably in the task's folder.
fn save_boot_identity(folder: &OrderFolder<'_>) -> io::Result<()> {
    let mut file = File::create_new(folder.path().join(BOOT_FILE))?;
    file.write_all(processes::boot_identity()?.as_bytes())?;
    file.sync_all()?;
    hearsay_base::atomic::sync_folder(folder.path())
}

/// Returns whether the machine has rebooted since the task with this folder asked it to. Returns `None` if the task is
/// not a reboot, or has not got that far.
pub(super) fn has_rebooted(folder: &OrderFolder<'_>) -> io::Result<Option<bool>> {
    match fs::read_to_string(folder.path().join(BOOT_FILE)) {
        Ok(saved_boot) if saved_boot.is_empty() => Ok(None),
        Ok(saved_boot) => Ok(Some(saved_boot != processes::boot_identity()?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
