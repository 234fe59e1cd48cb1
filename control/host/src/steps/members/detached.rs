//! Runs the `run.sh` of a service's member without systemd. A small supervisor process saves the script's output,
//! adopts its orphaned processes, and records how it ended. Nothing restarts the script after an exit.

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use hearsay_control::installer::Failure;
use hearsay_control::services::StopSignal;
use hearsay_control::services::member::Release;
use rustix::process::{Pid, Signal, WaitOptions, getpid, set_child_subreaper, setsid, wait};

use super::folder::MemberFolder;
use super::site::MemberExit;
use super::{STOP_TIMEOUT, SUPERVISE_VERB, scripts, system_signal};
use crate::command::base_environment;
use crate::processes::{self, Process, STEP_MARK};
use crate::steps::{archive::hooks, cannot, lock, output, shell};

/// The interval at which `start` and `stop` poll the member's processes.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The number of bytes at the end of the output that are returned to explain an exit.
const TAIL_BYTES_MAX: usize = 16 << 10;

/// Returns the mark of the member's processes: the value of the environment variable by which they are found. No step's
/// mark begins with it, so stopping the member never kills a step's commands.
pub(super) fn process_mark(folder: &MemberFolder) -> String {
    format!("{}/run/", folder.path().display())
}

/// Starts the supervisor, and waits until it holds the lock `running` or has exited.
pub(super) fn start(folder: &MemberFolder, release: &Release) -> Result<()> {
    let log = folder.state_file("output.log");
    let _ = fs::rename(&log, log.with_added_extension("1"));
    let _ = fs::remove_file(folder.state_file("exit"));

    let mut command = Command::new("/proc/self/exe");
    command
        .arg0("hearsay")
        .args(["step", SUPERVISE_VERB])
        .arg(folder.path())
        .current_dir(folder.scripts(release));
    // The supervisor must not inherit the variable that marks the processes of the current task, or it would count as a
    // process that the task has left behind.
    command
        .env_clear()
        .envs(base_environment())
        .envs(scripts::variables(folder, release)?)
        .env(STEP_MARK, process_mark(folder));

    let failed = |error: io::Error| anyhow!("cannot start run.sh: {error}");
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map_err(failed)?;
    while !lock::is_held(&folder.state_file("running")) && child.try_wait().map_err(failed)?.is_none() {
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Runs as the supervisor of the member in `path`: starts `run.sh`, records how it ended, and stops the processes that
/// it has left. The working directory must be the folder of the member's scripts.
pub(in crate::steps) fn supervise(path: &Path) -> Result<(), Failure> {
    let folder = MemberFolder::from_path(path.to_owned());
    let _ = setsid();
    // If another supervisor holds the lock, `Later` reports that this one has done nothing.
    let _running = lock::try_take(&folder.state_file("running"))?.ok_or(Failure::Later)?;

    let reason = run_script(&folder).map_or_else(|error| format!("{error:#}"), |end| end.to_string());
    let exit = folder.state_file("exit");
    // The last output is already in the log when this file appears, so a reader of both sees the cause of the exit.
    let written = hearsay_base::atomic::write(&exit, reason.as_bytes());

    terminate_all(&processes::descendants(getpid()).unwrap_or_default());
    while wait(WaitOptions::empty()).is_ok() {}
    Ok(written.with_context(cannot("write", &exit))?)
}

/// Runs `run.sh`, and returns how it ended.
fn run_script(folder: &MemberFolder) -> Result<ScriptEnd> {
    let failed = |error: io::Error| anyhow!("cannot start run.sh: {error}");
    set_child_subreaper(Some(getpid())).map_err(|error| failed(error.into()))?;

    let mut command = hooks::command(&std::env::current_dir().map_err(failed)?, "run.sh")?;
    let user = std::env::var("HEARSAY_USER").ok().filter(|user| !user.is_empty());
    let (pipe, child_pid) = scripts::as_user(user.as_deref(), &mut command, |command| {
        let (pipe, writer) = io::pipe().map_err(failed)?;
        command.stdout(writer.try_clone().map_err(failed)?).stderr(writer);
        Ok((pipe, command.spawn().map_err(failed)?.id()))
    })?;
    // The command still owns the writing ends of the pipe, which would keep the pipe from ever ending.
    drop(command);
    if let Some(pid) = Pid::from_raw(child_pid.cast_signed()) {
        processes::record_command(pid, &folder.state_file(""));
    }

    let log = folder.state_file("output.log");
    let (drained_sender, drained_receiver) = std::sync::mpsc::channel::<()>();
    std::thread::spawn(move || {
        output::drain(pipe, &log);
        drop(drained_sender);
    });

    // As a subreaper, this process also reaps orphans, so it waits until the exited child is `run.sh` itself.
    let status = loop {
        match wait(WaitOptions::empty()).map_err(|error| failed(error.into()))? {
            Some((pid, status)) if pid.as_raw_pid().cast_unsigned() == child_pid => break status,
            _ => {}
        }
    };

    // The wait for the last output is limited, because another process may still have the pipe open.
    let _ = drained_receiver.recv_timeout(Duration::from_millis(200));
    let status = std::process::ExitStatus::from_raw(status.as_raw());
    Ok(match status.code() {
        Some(code) => ScriptEnd::Code(code),
        None => ScriptEnd::Signal(status.signal().unwrap_or_default()),
    })
}

/// How `run.sh` ended.
///
/// Its text must not change, because it is parsed back from the file `exit`, which a supervisor of an older release may
/// have written.
#[derive(Clone, Copy)]
pub(super) enum ScriptEnd {
    Code(i32),
    Signal(i32),
}

impl ScriptEnd {
    const CODE_PREFIX: &str = "run.sh exited with code ";
    const SIGNAL_PREFIX: &str = "run.sh was ended by signal ";

    /// Parses the file `exit`. Returns `None` if it has another text, such as the reason why `run.sh` could not start.
    fn parse(text: &str) -> Option<Self> {
        if let Some(signal) = text.strip_prefix(Self::SIGNAL_PREFIX) {
            return signal.parse().ok().map(Self::Signal);
        }

        let rest = text.strip_prefix(Self::CODE_PREFIX)?;
        let code = rest.split_once(',').map_or(rest, |(code, _)| code);
        code.parse().ok().map(Self::Code)
    }

    /// Returns whether the cause was SIGKILL, which leaves a program no time to log why it ends.
    pub(super) fn is_kill(self) -> bool {
        let kill = Signal::KILL.as_raw();
        match self {
            Self::Signal(signal) => signal == kill,
            // A shell reports the signal that killed its child as the exit code 128 plus the signal's number.
            Self::Code(code) => code == 128 + kill,
        }
    }
}

impl fmt::Display for ScriptEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "{}{code}", Self::CODE_PREFIX),
            Self::Signal(signal) => write!(f, "{}{signal}", Self::SIGNAL_PREFIX),
        }
    }
}

/// Sends SIGTERM to each of the processes.
fn terminate_all(processes: &[Process]) {
    processes.iter().for_each(|process| process.signal(Signal::TERM));
}

/// Stops the member's processes, and kills those that remain after `STOP_TIMEOUT`.
///
/// The role's `stop_signal` goes only to the process of `run.sh`, and the supervisor terminates what that leaves.
/// Without such a signal, or if that process is gone, all processes get SIGTERM.
pub(super) fn stop(folder: &MemberFolder, stop_signal: Option<StopSignal>) -> Result<()> {
    let mark = process_mark(folder);
    let supervisor = lock::holder(&folder.state_file("running"));
    let find_marked = || processes::with_step_mark(&mark);
    let mut remaining = find_marked().context("cannot list the processes")?;
    remaining.sort();
    remaining.dedup();

    // The supervisor gets no signal. It saves the last output of the other processes, and then exits by itself.
    let others: Vec<Process> = remaining
        .iter()
        .copied()
        .filter(|process| Some(process.pid()) != supervisor)
        .collect();
    match stop_signal.zip(processes::recorded_command(&folder.state_file(""), &others)) {
        Some((signal, main)) => main.signal(system_signal(signal)),
        None => terminate_all(&others),
    }

    let deadline = Instant::now() + STOP_TIMEOUT;
    while remaining.iter().any(|process| process.is_alive()) && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    shell::kill(remaining, find_marked)
}

/// Returns whether the supervisor runs, and has not seen `run.sh` end.
pub(super) fn is_running(folder: &MemberFolder) -> bool {
    lock::is_held(&folder.state_file("running")) && !folder.state_file("exit").exists()
}

/// Returns why `run.sh` is not running, with its last output, or `None` if it is running.
pub(super) fn read_exit(folder: &MemberFolder) -> Option<MemberExit> {
    let is_supervised = lock::is_held(&folder.state_file("running"));
    let reason = match fs::read_to_string(folder.state_file("exit")) {
        Ok(reason) => reason,
        Err(_) if is_supervised => return None,
        Err(_) => {
            let reason = format!(
                "not running: start it with `hearsay service start {}`",
                folder.service()
            );
            return Some(MemberExit { reason, end: None, output: String::new() });
        }
    };

    let log = fs::read(folder.state_file("output.log")).unwrap_or_default();
    let tail = &log[log.len().saturating_sub(TAIL_BYTES_MAX)..];
    let end = ScriptEnd::parse(&reason);
    Some(MemberExit {
        end,
        reason: end.map_or(reason, |end| end.to_string()),
        output: String::from_utf8_lossy(tail).into_owned(),
    })
}
