//! Implements the action `exec`, which runs a command or a script on a managed host.
//!
//! It also launches steps, which run as a command of Hearsay's own program.

use std::fs;

use anyhow::{Context, Result, anyhow, bail};
use hearsay_base::log_lines;
use hearsay_control::installer::Cancelled;
use hearsay_control::model::action::Exec;
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::step::Step;
use hearsay_control::session::Outcome;

use super::account::Account;
use super::command::CommandSpec;
use super::env_file::{self, Diagnostic};
use super::mask;
use super::script::SavedScript;
use super::task::{Task, TaskStop};

/// The largest env file that is read, in bytes.
const ENV_FILE_BYTES_MAX: u64 = 1 << 20;

/// The failure that the process of a step has reported.
enum StepFailure {
    Cancelled,
    Other(String),
}

impl StepFailure {
    /// Parses a step's exit code and the last line of its output. Returns `None` if they report no failure.
    fn parse(code: i32, last_line: &str) -> Option<Self> {
        let reason = log_lines::parse_message(last_line).filter(|_| code == 1)?;
        Some(match reason {
            Cancelled::REASON => Self::Cancelled,
            _ => Self::Other(reason.to_owned()),
        })
    }
}

/// Runs the command of a step, and returns its exit code. If the step exits with 1 and its last line is `hearsay:
/// REASON`, the task ends with that reason instead.
pub(super) fn run_step(step: &Step, options: &HostOptions, task: &mut Task<'_>) -> Result<i32, TaskStop> {
    let is_survey = step.is_survey();
    let code = run_with_options(&step.to_exec(), Some(step.clone()), options, task)?;

    // A survey step leaves a result in a file, for the job's next stage. It travels as the reason of a successful task.
    if is_survey && code == 0 {
        let reason = fs::read_to_string(task.folder.path().join(super::steps::members::SURVEY_FILE));
        let reason = reason.context("cannot read the result of the step")?;
        return Err(TaskStop { outcome: Outcome::Successful, reason });
    }

    match StepFailure::parse(code, &task.last_line()) {
        Some(StepFailure::Cancelled) => {
            // The outcome is "cancelled" only if the task really has been cancelled, and otherwise a failure.
            task.check_cancel(Cancelled::REASON)?;
            Err(anyhow!(Cancelled).into())
        }
        Some(StepFailure::Other(reason)) => Err(anyhow!(reason).into()),
        None => Ok(code),
    }
}

/// Runs a user's command or script, and returns its exit code. With `stdout_only`, standard error reaches the log only
/// if the task fails.
pub(super) fn run(exec: &Exec, options: &HostOptions, task: &mut Task<'_>) -> Result<i32, TaskStop> {
    if options.stdout_only {
        task.hold_stderr();
    }

    let mut result = run_with_options(exec, None, options, task);
    if options.stdout_only && matches!(result, Ok(0)) && task.has_masked_secret() {
        result = Err(anyhow!(
            "the command succeeded, but masking a secret has changed its output: pass that value with --env"
        )
        .into());
    }

    if !matches!(result, Ok(0)) {
        task.release_stderr();
    }
    result
}

/// Applies the options (user, env file, variables and script) to a command, runs it, and returns its exit code.
fn run_with_options(
    exec: &Exec,
    step: Option<Step>,
    options: &HostOptions,
    task: &mut Task<'_>,
) -> Result<i32, TaskStop> {
    let user = options.user.as_deref().map(Account::find).transpose()?;
    let mut command = CommandSpec {
        user: user.as_ref(),
        cwd: options.cwd.as_deref(),
        stdin: options.stdin.as_deref(),
        step,
        ..CommandSpec::new(&exec.command)
    };

    if let Some(path) = &exec.env_file {
        command.variables = read_secrets(path, task)?;
    }
    command.variables.extend(
        options
            .exported_variables()
            .map(|(name, value)| (name.clone(), value.clone())),
    );

    // With a script, the command's first word is the script's name. The interpreter and the saved file replace that
    // word.
    let Some((text, name)) = options.script.as_ref().zip(exec.command.first()) else {
        return command.run(task);
    };
    let script = SavedScript::save(name, text, command.user, task.folder.path())?;
    command.argv.splice(..1, script.argv.iter().cloned());
    command.run(task)
}

/// Reads the variables of an env file on this machine.
fn read_secrets(path: &str, task: &mut Task<'_>) -> Result<Vec<(String, String)>> {
    // Only a regular file is read, because a named pipe without a writer would block for ever.
    if fs::metadata(path).is_ok_and(|file| !file.is_file() || file.len() > ENV_FILE_BYTES_MAX) {
        bail!("{path} is no regular file, or has more than {ENV_FILE_BYTES_MAX} bytes: name another one");
    }

    let bytes = fs::read(path).with_context(|| format!("cannot read the secrets in {path}"))?;
    parse_secrets(path, &bytes, task)
}

/// Parses the content of an env file, has the task mask its values, and returns its variables. `path` is only for
/// messages.
pub(super) fn parse_secrets(path: &str, bytes: &[u8], task: &mut Task<'_>) -> Result<Vec<(String, String)>> {
    let file = env_file::parse(bytes).map_err(|Diagnostic { line, text }| anyhow!("{path}:{line}: {text}"))?;
    let values = file.variables.iter().map(|(_, value)| value);
    task.mask(values.filter(|value| mask::worth_masking(value)));
    Ok(file.variables)
}
