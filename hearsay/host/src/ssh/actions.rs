//! The actions of orders, on the machine at the other end.

use std::path::Path;
use std::time::Duration;

use control::model::action::{ActionView, Exec, File};
use control::model::options::{HostOptions, Work};

use super::Remote;
use super::probe::Probe;
use super::shell::{assign, quote};
use super::wrapper::{CAPTURED_MAX, End, Script};
use crate::task::{Stop, Task};
use crate::{exec, reboot, script};

/// Time between two attempts to reach a machine that restarts.
const RESTART_PAUSE: Duration = Duration::from_secs(2);

/// Runs the order of the agent with this folder. Returns the exit code of its action.
pub(crate) fn run(data: &Path, work: &Work, task: &mut Task<'_>) -> Result<i32, Stop> {
    match work.action.view() {
        ActionView::Command(exec) => run_command(&Remote::read(data)?, exec, &work.options, task),
        ActionView::File(file) => put(&Remote::read(data)?, file, work.options.owner.as_deref(), task),
        ActionView::Reboot => restart(&Remote::read(data)?, task),
        ActionView::Step(step, _) => {
            Err(format!("`{step}` needs an agent on the host itself, and this one is reached by SSH").into())
        }
    }
}

fn run_command(remote: &Remote, exec: &Exec, options: &HostOptions, task: &mut Task<'_>) -> Result<i32, Stop> {
    let mut variables = exec.env_file.as_ref().map_or(Ok(Vec::new()), |path| read_secrets(remote, path, task))?;
    variables.extend(options.env.clone().into_iter().chain(task.order.variables.clone()));
    // That one marks the processes on the machine.
    variables.retain(|(name, _)| name != "HEARSAY_TASK");
    let exports = variables.iter().map(|(name, value)| format!("export {}\n", quote(&format!("{name}={value}"))));
    let mut words: Vec<String> = exec.command.iter().map(|word| quote(word)).collect();
    let mut files = vec![("stdin", options.stdin.as_deref().unwrap_or_default())];
    let mut file_name = "";
    if let Some((text, name)) = options.script.as_ref().zip(exec.command.first()) {
        let text = base::text::strip_mark(text);
        let interpreter = script::interpreter(text).map_err(|problem| format!("{name}:1: {problem}"))?;
        words.splice(..1, interpreter.into_iter().map(quote).chain([r#""$dir/run/$script""#.to_owned()]));
        files.push(("script", text.as_bytes()));
        file_name = script::file_name(name);
    }
    let text = [
        assign("user", options.user.as_deref().unwrap_or_default()),
        assign("cwd", options.cwd.as_deref().unwrap_or("/")),
        assign("script", file_name),
        format!("set_variables() {{ :\n{}}}\nset -- {}\n", exports.collect::<String>(), words.join(" ")),
        include_str!("exec.sh").to_owned(),
    ];
    Script { text: text.concat(), files }.run(remote, task, None)?.code()
}

/// Reads a file of the machine with variables. They pass through this process, and are saved nowhere here.
fn read_secrets(remote: &Remote, path: &str, task: &mut Task<'_>) -> Result<Vec<(String, String)>, Stop> {
    let text = format!("{}[ -f \"$path\" ] && exec cat \"$path\"\n", assign("path", path));
    let mut bytes = Vec::new();
    match (Script { text, files: Vec::new() }).run(remote, task, Some(&mut bytes))? {
        End::Code(0) if bytes.len() <= CAPTURED_MAX => Ok(exec::parse_secrets(path, &bytes, task)?),
        End::Code(_) => {
            Err(format!("cannot read the secrets in {path}: it must be a file of at most {CAPTURED_MAX} bytes").into())
        }
        End::Lost(reason) => Err(format!("cannot read the secrets in {path}: {reason}").into()),
    }
}

fn put(remote: &Remote, file: &File, owner: Option<&str>, task: &mut Task<'_>) -> Result<i32, Stop> {
    let text = [
        assign("to", &file.to),
        assign("mode", &file.mode_bits()?.map(|mode| format!("{mode:o}")).unwrap_or_default()),
        assign("owner", owner.unwrap_or_default()),
        assign("check", file.check.as_deref().unwrap_or_default()),
        assign("dry_run", if file.dry_run { "1" } else { "" }),
        include_str!("file.sh").to_owned(),
    ];
    let files = vec![("content", file.content.as_deref().unwrap_or_default().as_bytes())];
    let code = Script { text: text.concat(), files }.run(remote, task, None)?.code()?;
    // A check may have left its last line open.
    match task.last_line().split_once("hearsay: ").filter(|_| code == 1) {
        Some((_, reason)) => Err(reason.to_owned().into()),
        None => Ok(code),
    }
}

/// Succeeds when the machine is back with another start.
fn restart(remote: &Remote, task: &mut Task<'_>) -> Result<i32, Stop> {
    let before = Probe::run(remote, Some(task))?;
    reboot::check_machine(task.folder, before.machine())?;
    // The shutdown may end the connection, or the command with a signal.
    let end = Script { text: "exec reboot\n".to_owned(), files: Vec::new() }.run(remote, task, None)?;
    if let End::Code(code @ 1..128) = end {
        return Ok(code);
    }
    let mut state = "still runs".to_owned();
    while !task.time_left().is_zero() {
        task.check_cancel("cancelled after `reboot`")?;
        match Probe::run(remote, Some(task)) {
            Ok(now) if now.start() != before.start() && !now.start().is_empty() => return Ok(0),
            Ok(_) => "still runs".clone_into(&mut state),
            Err(stop) if task.check_stop().is_ok() => state = format!("is not back ({})", stop.reason),
            Err(_) => {}
        }
        task.wait(RESTART_PAUSE.min(task.time_left()), []);
    }
    Err(format!("{} s after `reboot` the machine {state}", task.order.timeout_seconds).into())
}
