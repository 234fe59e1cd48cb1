//! The *runner*: the process that carries out one order.
//!
//! The agent starts `hearsay runner FOLDER` with the order's locked file `order` as standard input. The runner outlives
//! its agent, and a later agent sees from that lock that it is still running.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use hearsay_control::model::action::Action;
use hearsay_control::model::options::Work;
use hearsay_control::model::step::Step;
use hearsay_control::services::MASKED_SERVICE_VARIABLE;
use hearsay_control::session::Order;
use rustix::fs::{FlockOperation, flock};
use rustix::process::setsid;

use super::machine::{Machine, OrderFolder};
use super::steps::{configuration, members, transaction};
use super::task::{Task, TaskStop};
use super::{exec, file, reboot, script, transfer};
use crate::Error;

/// Runs `hearsay runner FOLDER`, or returns `None` for any other command line. It reads the arguments directly, so that
/// a task does not pay for building the parser of all commands and an async runtime.
pub fn run_if_requested() -> Option<Result<(), Error>> {
    let [_, command, folder] = <[_; 3]>::try_from(std::env::args_os().collect::<Vec<_>>()).ok()?;
    (command == "runner" && !folder.as_encoded_bytes().starts_with(b"-")).then(|| run_order(folder.into()))
}

/// Reads an order from standard input, runs it, and writes its result into `folder`.
pub fn run_order(folder: PathBuf) -> Result<(), Error> {
    let order: Order = serde_json::from_reader(io::stdin().lock()).map_err(|error| {
        Error::Usage(anyhow!(
            "standard input is no order: {error}. Only an agent starts a runner"
        ))
    })?;

    // Start a new session, so that Ctrl-C in the agent's terminal does not reach the runner.
    let _ = setsid();

    let folder = OrderFolder::new(&Machine, folder);
    let mut task = Task::new(&order, &folder);
    let outcome = run_action(&mut task);
    task.flush();
    folder.write_result(&task.result(outcome)).map_err(Error::failed)?;

    // Unlock explicitly, because the exit wakes the agent, and may do so before it has released the lock.
    let _ = flock(io::stdin(), FlockOperation::Unlock);
    Ok(())
}

/// Performs the order's action, and returns its exit code.
fn run_action(task: &mut Task<'_>) -> Result<i32, TaskStop> {
    task.check_cancel("cancelled before it started")?;

    let work = Work::from_json(&task.order.action).context("this version cannot read the action")?;
    let service_secrets = service_secrets(&work, task.folder);
    let configuration_secrets = configuration_secrets(&work, task.folder);
    let stored_secrets = service_secrets.iter().chain(&configuration_secrets);
    task.mask(work.options.secret_env.values().chain(stored_secrets));

    if let Some(data) = ssh_data_folder(task.folder) {
        #[cfg(feature = "ssh")]
        return super::ssh::actions::run(data, &work, task);
        #[cfg(not(feature = "ssh"))]
        return Err(anyhow!(
            "{} is a host by SSH: build this program with the feature `ssh`",
            data.display()
        )
        .into());
    }

    let Work { action, options, .. } = work;
    let _job_lock = transaction::admit(&action, &options, task)?;
    match &action {
        Action::Exec(exec) => exec::run(exec, &options, task),
        // `None` says that the content is the text in the action, and not an artifact on the server.
        Action::File(file) => file::run(file, None, options.owner.as_deref(), options.parents, task).map(|()| 0),
        Action::Reboot(_) => reboot::run(task),
        Action::Step(step @ Step::Reboot(_)) => match exec::run_step(step, &options, task)? {
            0 => reboot::run_for_patch(task),
            code => Ok(code),
        },
        // The runner performs these two steps itself, without a command, so it could not honour an option such as
        // `user`.
        Action::Step(step @ (Step::Put(_) | Step::Get(_))) if !options.names().is_empty() => {
            Err(anyhow!("`{step}` takes no options of `exec`: remove them").into())
        }
        Action::Step(Step::Put(put)) => file::put(put, task).map(|()| 0),
        Action::Step(Step::Get(get)) => transfer::get(get, task).map(|()| 0),
        Action::Step(step) => exec::run_step(step, &options, task),
    }
}

/// Returns the values of the secrets that this host keeps for the service that an order concerns, if any. The
/// server could not name them, because a member may still run with an earlier value.
fn service_secrets(work: &Work, folder: &OrderFolder<'_>) -> Vec<String> {
    let (service, env_file) = match &work.action {
        Action::Step(Step::Service(step)) => (Some(step.service.clone()), step.env_file.as_deref()),
        _ => (work.options.env.get(MASKED_SERVICE_VARIABLE).cloned(), None),
    };
    let data = folder.path().ancestors().nth(2);

    data.zip(service)
        .map_or_default(|(data, service)| members::secret_values(data, &service, env_file))
}

/// Returns the values of the secrets in the files of the configuration whose checks an order may run, if any.
fn configuration_secrets(work: &Work, folder: &OrderFolder<'_>) -> Vec<String> {
    let name = match work.action.step() {
        Some(Step::Install(target) | Step::Verify(target) | Step::Restore(target)) => &target.name,
        _ => return Vec::new(),
    };
    let data = folder.path().ancestors().nth(2);
    data.map_or_default(|data| configuration::secret_values(data, name))
}

/// Returns the agent's data folder if the order in `folder` is for a host that is reached by SSH.
fn ssh_data_folder<'a>(folder: &'a OrderFolder<'_>) -> Option<&'a Path> {
    folder.path().parent()?.parent().filter(|data| super::is_ssh_host(data))
}

/// Undoes what the dead runner of an order left half done.
pub(super) fn recover(folder: &OrderFolder<'_>) -> Result<()> {
    // On a host that is reached by SSH, the remote shell has cleaned up when the connection ended.
    if ssh_data_folder(folder).is_some() {
        return Ok(());
    }

    let order = folder.read_order().context("cannot read the order to undo it")?;
    let Ok(Work { action, options, .. }) = Work::from_json(&order.action) else {
        return Ok(());
    };
    match &action {
        Action::Step(Step::Put(put)) => file::recover_put(put, folder.path()),
        Action::File(file) if !file.dry_run => file::recover(file),
        Action::Exec(_) | Action::Step(_) if options.script.is_some() => script::remove_abandoned(folder.path()),
        Action::Exec(_) | Action::File(_) | Action::Reboot(_) | Action::Step(_) => Ok(()),
    }
}
