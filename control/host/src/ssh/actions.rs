//! Performs the actions `exec`, `file` and `reboot` on a host that is reached by SSH.
//!
//! Each action becomes a shell script, such as `exec.sh` or `file.sh` with its variables prepended, which runs on the
//! remote machine. The only step that works here is the `put` of one file.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use hearsay_base::log_lines::MESSAGE_PREFIX;
use hearsay_control::model::action::{Action, Exec, File, PrivateSource};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::options::{HostOptions, Work};
use hearsay_control::model::step::Step;

use super::RemoteMachine;
use super::probe::MachineProbe;
use super::shell::{assign, quote};
use super::sudo::PrivilegedOperation;
use super::wrapper::{CAPTURED_BYTES_MAX, RemoteScript, ScriptEnd};
use crate::task::{Task, TaskStop};
use crate::{exec, reboot, script, transfer};

/// The interval between two attempts to reach a machine that is rebooting.
const REBOOT_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Performs a task's action on the remote machine, and returns its exit code. `data` is the agent's data folder.
/// Actions and options that need an agent on the machine itself are refused.
pub(crate) fn run(data: &Path, work: &Work, task: &mut Task<'_>) -> Result<i32, TaskStop> {
    // `stdout_only` keeps the standard error out of a successful command's log, and `parents` creates missing folders.
    match &work.action {
        Action::Exec(_) if work.options.stdout_only => {
            Err(anyhow!("`stdout_only` needs an agent on the host itself, and this one is reached by SSH").into())
        }
        Action::Exec(exec) => run_command(&RemoteMachine::read(data)?, exec, &work.options, task),
        Action::File(_) if work.options.parents => {
            Err(anyhow!("`parents` needs an agent on the host itself, and this one is reached by SSH").into())
        }
        Action::File(file) => put_file(
            &RemoteMachine::read(data)?,
            file,
            None,
            work.options.owner.as_deref(),
            task,
        ),
        Action::Step(step @ Step::Put(_)) if !work.options.names().is_empty() => {
            Err(anyhow!("`{step}` takes no options of `exec`: remove them").into())
        }
        Action::Step(Step::Put(step)) if !step.folder && !step.parents => put_file(
            &RemoteMachine::read(data)?,
            &step.file,
            Some(&step.artifact),
            step.owner.as_deref(),
            task,
        ),
        Action::Reboot(_) => reboot_machine(&RemoteMachine::read(data)?, task),
        Action::Step(step) => {
            Err(anyhow!("`{step}` needs an agent on the host itself, and this one is reached by SSH").into())
        }
    }
}

/// Runs a command or a script through `exec.sh`, and returns its exit code.
fn run_command(
    remote: &RemoteMachine,
    exec: &Exec,
    options: &HostOptions,
    task: &mut Task<'_>,
) -> Result<i32, TaskStop> {
    let mut variables = exec
        .env_file
        .as_ref()
        .map_or(Ok(Vec::new()), |path| read_secrets(remote, path, task))?;
    variables.extend(
        options
            .exported_variables()
            .chain(&task.order.variables)
            .map(|(name, value)| (name.clone(), value.clone())),
    );
    // The remote wrapper sets this variable to mark the task's processes, so it must not be overridden.
    variables.retain(|(name, _)| name != "HEARSAY_TASK");
    let exports = variables
        .iter()
        .map(|(name, value)| format!("export {}\n", quote(&format!("{name}={value}"))));

    let mut argv: Vec<String> = exec.command.iter().map(|word| quote(word)).collect();
    let mut files = vec![("stdin", options.stdin.as_deref().unwrap_or_default())];
    let mut file_name = "";
    if let Some((text, name)) = options.script.as_ref().zip(exec.command.first()) {
        let text = hearsay_base::text::strip_bom(text);
        let interpreter = script::interpreter(text).with_context(|| format!("{name}:1"))?;
        let script_path = r#""$dir/run/$script""#.to_owned();
        argv.splice(..1, interpreter.into_iter().map(quote).chain([script_path]));
        files.push(("script", text.as_bytes()));
        file_name = script::file_name(name);
    }

    let text = [
        assign("user", options.user.as_deref().unwrap_or_default()),
        assign("cwd", options.cwd.as_deref().unwrap_or("/")),
        assign("script", file_name),
        format!(
            "set_variables() {{ :\n{}}}\nset -- {}\n",
            exports.collect::<String>(),
            argv.join(" ")
        ),
        include_str!("exec.sh").to_owned(),
    ];

    let mut script = RemoteScript {
        text: text.concat(),
        files,
        privileged_operation: options.user.as_deref().map(PrivilegedOperation::RunAs),
        ..RemoteScript::default()
    };
    // With `None` instead of a buffer, the output goes to the task's log.
    script.run(remote, task, None)?.exit_code()
}

/// Reads an env file on the remote machine, and returns its variables. They pass through this process, but are never
/// saved on this machine.
fn read_secrets(remote: &RemoteMachine, path: &str, task: &mut Task<'_>) -> Result<Vec<(String, String)>, TaskStop> {
    let text = format!("{}[ -f \"$path\" ] && exec cat \"$path\"\n", assign("path", path));
    let mut bytes = Vec::new();
    let mut script = RemoteScript {
        text,
        privileged_operation: Some(PrivilegedOperation::Read(path)),
        ..RemoteScript::default()
    };

    match script.run(remote, task, Some(&mut bytes))? {
        ScriptEnd::Exited(0) if bytes.len() <= CAPTURED_BYTES_MAX => Ok(exec::parse_secrets(path, &bytes, task)?),
        ScriptEnd::Exited(_) => {
            let rule = format!("it must be a file of at most {CAPTURED_BYTES_MAX} bytes");
            Err(script.error_with_sudo_refusal(&format!("cannot read the secrets in {path}: {rule}")))
        }
        ScriptEnd::ConnectionLost(reason) => Err(anyhow!("cannot read the secrets in {path}: {reason}").into()),
    }
}

/// Writes a remote file through `file.sh`. The content is the artifact if there is one, and otherwise the text in
/// `file`.
fn put_file(
    remote: &RemoteMachine,
    file: &File,
    artifact: Option<&Digest>,
    owner: Option<&str>,
    task: &mut Task<'_>,
) -> Result<i32, TaskStop> {
    let owner = owner.unwrap_or_default();
    let content = artifact.map(|artifact| fetch_artifact(artifact, task)).transpose()?;

    let mode = file.mode_bits()?.map_or_default(|mode| format!("{mode:o}"));
    let size = content.as_ref().map_or_default(|(_, size)| size.to_string());
    let text = [
        assign("to", &file.to),
        assign("mode", &mode),
        assign(
            "new_mode",
            &format!("{:o}", file.source.map_or(0o644, PrivateSource::new_mode)),
        ),
        assign(
            "forbidden",
            &format!("{:o}", file.source.map_or(0, PrivateSource::forbidden_bits)),
        ),
        assign("owner", owner),
        assign("check", file.check.as_deref().unwrap_or_default()),
        assign("dry_run", if file.dry_run { "1" } else { "" }),
        assign("size", &size),
        include_str!("file.sh").to_owned(),
    ];

    let mut script = RemoteScript {
        text: text.concat(),
        files: vec![("content", file.content.as_deref().unwrap_or_default().as_bytes())],
        large_file: content,
        privileged_operation: Some(PrivilegedOperation::Write { to: &file.to, owner }),
        sudo_refusal: None,
    };
    let code = script.run(remote, task, None)?.exit_code()?;

    // The script's error message may begin in the middle of a line, if the output of the user's check lacks a final
    // newline.
    match task.last_line().split_once(MESSAGE_PREFIX).filter(|_| code == 1) {
        Some((_, reason)) => Err(script.error_with_sudo_refusal(reason)),
        None => Ok(code),
    }
}

/// Downloads an artifact to this machine, and returns the open file and its size. The file is unlinked at once, so it
/// disappears when this process exits.
fn fetch_artifact(artifact: &Digest, task: &mut Task<'_>) -> Result<(Arc<std::fs::File>, u64), TaskStop> {
    let path = task.folder.path().join("content");
    let cannot_write = |error| anyhow!("cannot write {} on the agent's machine: {error}", path.display());
    let file = std::fs::File::create_new(&path).map_err(cannot_write)?;
    std::fs::remove_file(&path).map_err(cannot_write)?;

    transfer::fetch_into(task, artifact, &file, &path)?;
    let size = file.metadata().map_err(cannot_write)?.len();
    Ok((Arc::new(file), size))
}

/// Reboots the remote machine, and succeeds when it answers again with another boot id.
fn reboot_machine(remote: &RemoteMachine, task: &mut Task<'_>) -> Result<i32, TaskStop> {
    let before = MachineProbe::run(remote, Some(task))?;
    // A machine that several agents share, as in `hearsay demo`, is never rebooted.
    reboot::refuse_shared_machine(task.folder, before.machine_id())?;

    // The shutdown may close the connection or kill the command with a signal. So only an exit code from 1 to 127
    // counts as a failure.
    let mut script = RemoteScript {
        text: "exec reboot\n".to_owned(),
        privileged_operation: Some(PrivilegedOperation::Reboot),
        ..RemoteScript::default()
    };
    if let ScriptEnd::Exited(code @ 1..128) = script.run(remote, task, None)? {
        if let Some(refusal) = &script.sudo_refusal {
            task.warn(refusal);
        }
        return Ok(code);
    }

    let mut state = "still runs".to_owned();
    while !task.time_left().is_zero() {
        task.check_cancel("cancelled after `reboot`")?;
        match MachineProbe::run(remote, Some(task)) {
            Ok(now) if now.boot_identity() != before.boot_identity() && !now.boot_identity().is_empty() => {
                return Ok(0);
            }
            Ok(_) => "still runs".clone_into(&mut state),
            Err(stop) if task.check_stop().is_ok() => state = format!("is not back ({})", stop.reason),
            // A probe that fails after a cancellation or the timeout says nothing about the machine.
            Err(_) => {}
        }
        // The empty array means that there are no file descriptors to watch meanwhile.
        task.wait(REBOOT_PROBE_INTERVAL.min(task.time_left()), []);
    }
    Err(anyhow!("{} s after `reboot` the machine {state}", task.order.timeout_seconds).into())
}
