//! Runs the external commands of a step, within a time limit.
//!
//! Each command gets a *mark*, a unique value in an environment variable that its descendants inherit. The mark
//! identifies the processes to kill when the command runs out of time, or when the step has died.

use std::io::{self, PipeReader, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::model::{duration, text};
use rand::TryRng as _;
use rand::rngs::SysRng;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::ioctl_fionread;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process_group, set_child_subreaper, wait};

use super::output::{StepOutput, one_line};
use crate::processes::{self, Process, STEP_MARK};
use crate::tool_settings;

/// The interval at which exited child processes are reaped. It is short, because a hook (a script of an update) may be
/// waiting for one of them to disappear.
const REAP_INTERVAL: Duration = Duration::from_millis(20);

/// The time that killed processes have to disappear, after which killing counts as failed.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// The most bytes of a command's output that are kept in memory. Beyond that, the older half is dropped.
const CAPTURED_BYTES_MAX: usize = 8 << 20;

/// The longest quotation from a command's output in an error message, in bytes.
const QUOTE_BYTES_MAX: usize = 300;

/// Runs the commands of one step, one at a time, and logs their output.
pub(super) struct Shell {
    pub(super) output: StepOutput,
    /// The prefix of the marks of all commands of this step.
    mark: String,
    /// The number of commands so far, which makes the mark of each command unique.
    command_count: u64,
    /// The time limit that `set_time_limit` set last, for error messages.
    time_limit: Duration,
    deadline: Instant,
    /// Standard input of the next command.
    input: Option<PipeReader>,
}

/// What happens to a command's output.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum OutputMode {
    /// The output is written to the log as well as returned. The command may leave daemons running.
    Logged,
    /// The output is only returned, with standard error separate from standard output.
    Captured,
    /// The output is only returned, with both streams merged. Processes that keep the output open after the command has
    /// exited are killed.
    Quiet,
}

/// A command that has exited.
pub(super) struct CommandOutput {
    pub(super) status: ExitStatus,
    pub(super) stdout: String,
    /// It is empty unless the mode is `Captured`, since the other modes merge it into standard output.
    pub(super) stderr: String,
}

/// An output pipe of a command, with the bytes that were read from it.
struct OutputStream {
    pipe: Option<PipeReader>,
    bytes: Vec<u8>,
}

impl Shell {
    /// Creates a shell whose mark begins with the path of this folder. Call `set_time_limit` before running a command.
    pub(super) fn new(folder: &Path, output: StepOutput) -> Result<Self> {
        // As a subreaper, this process becomes the parent of its commands' orphans, so it can find and kill them.
        set_child_subreaper(Some(getpid())).context("cannot watch over processes")?;

        let random = SysRng.try_next_u64().context("cannot draw a random number")?;
        let mark = format!("{}/{random:016x}/", folder.display());
        Ok(Self {
            output,
            mark,
            command_count: 0,
            time_limit: Duration::ZERO,
            deadline: Instant::now(),
            input: None,
        })
    }

    pub(super) fn mark(&self) -> &str {
        &self.mark
    }

    pub(super) fn log(&mut self, line: &str) {
        self.output.log(line);
    }

    /// Sets the total time that all commands from now on may take together.
    pub(super) fn set_time_limit(&mut self, limit: Duration) {
        self.time_limit = limit;
        self.deadline = Instant::now() + limit;
    }

    /// Gives the next command a standard input.
    pub(super) fn set_next_input(&mut self, input: PipeReader) {
        self.input = Some(input);
    }

    /// Returns what remains of the time limit.
    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Calls `try_lock` until it gets the lock of another program, for at most half of the remaining time. `try_lock`
    /// returns `None` while the lock is held.
    pub(super) fn await_lock<T>(&mut self, program: &str, try_lock: impl Fn() -> Result<Option<T>>) -> Result<T> {
        let give_up_at = Instant::now() + self.time_left() / 2;
        let mut has_logged = false;

        loop {
            if let Some(taken) = try_lock()? {
                return Ok(taken);
            }
            if Instant::now() >= give_up_at {
                bail!("another program keeps the lock of {program}: wait for it, or raise --timeout");
            }

            if !has_logged {
                has_logged = true;
                self.log(&format!("waiting for the lock of {program}"));
            }
            std::thread::sleep(REAP_INTERVAL * 10);
        }
    }

    /// Runs a command that must succeed, writes its output to the log, and returns that output.
    pub(super) fn run(&mut self, name: &str, command: &mut Command) -> Result<String> {
        self.execute(name, command, OutputMode::Logged)?.into_result(name)
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub(super) fn capture(&mut self, name: &str, command: &mut Command) -> Result<String> {
        self.execute(name, command, OutputMode::Captured)?.into_result(name)
    }

    /// Runs a health check that must succeed. Its output is not logged.
    pub(super) fn probe(&mut self, name: &str, command: &mut Command) -> Result<()> {
        self.execute(name, command, OutputMode::Quiet)?
            .into_result(name)
            .map(drop)
    }

    /// Runs a command until it exits, whatever its exit code. At the time limit, the command and all that it started
    /// are killed, and the result is an error. `name` stands for the command in messages.
    pub(super) fn execute(&mut self, name: &str, command: &mut Command, mode: OutputMode) -> Result<CommandOutput> {
        self.command_count += 1;
        let mark = format!("{}{}/", self.mark, self.command_count);

        // Reap first, because a daemon that has become a zombie must not look alive to a health check.
        reap(None);

        // The agent's Docker and proxy settings reach the step under prefixed names, which no command may inherit.
        for variable in tool_settings::forwarded_names() {
            command.env_remove(variable);
        }
        command.stdin(self.input.take().map_or_else(Stdio::null, Stdio::from));
        let (pid, mut streams) =
            spawn(command.env(STEP_MARK, &mark), mode).with_context(|| format!("cannot run {name}"))?;

        let status = self.read_until_exit(pid, &mut streams, mode);
        let open_pipes = streams.each_mut().map(|stream| stream.finish(self, mode));
        self.output.end_line();

        // After a timeout, or if a quiet command has left processes that hold its output, all its processes are killed.
        // Otherwise a helper process takes over each pipe that a daemon still has open.
        let has_timed_out = status.is_none();
        let is_stdout_open = open_pipes[0].is_some();
        if has_timed_out || (mode == OutputMode::Quiet && is_stdout_open) {
            let descendants = processes::descendants(pid)
                .ok()
                .filter(|_| has_timed_out)
                .unwrap_or_default();
            let marked = processes::with_step_mark(&mark).unwrap_or_default();
            let _ = kill_process_group(pid, Signal::KILL);
            kill([descendants, marked].concat(), || processes::with_step_mark(&mark))?;
        } else {
            for pipe in open_pipes.into_iter().flatten() {
                let drainer = self.output.drain_command(pipe).env(STEP_MARK, &mark).spawn();
                drainer.with_context(|| format!("cannot keep the output of the daemons of {name}"))?;
            }
        }

        let [out, error] = streams.map(|stream| String::from_utf8_lossy(&stream.bytes).into_owned());
        let timeout_error = || {
            anyhow!(
                "{name} did not end within {}{}",
                duration::format(self.time_limit),
                quote_last_line(&out)
            )
        };
        Ok(CommandOutput {
            status: status.ok_or_else(timeout_error)?,
            stdout: out,
            stderr: error,
        })
    }

    /// Reads a command's output until it exits. Returns `None` at the time limit.
    fn read_until_exit(&mut self, pid: Pid, streams: &mut [OutputStream; 2], mode: OutputMode) -> Option<ExitStatus> {
        let exit = processes::watch_exit(pid).ok();
        loop {
            let pipes = streams
                .iter()
                .filter_map(|stream| stream.pipe.as_ref().map(PipeReader::as_fd));
            let sources = pipes.chain(exit.as_ref().map(|exit| exit.as_fd()));
            let mut sources: Vec<_> = sources
                .map(|source| PollFd::from_borrowed_fd(source, PollFlags::IN))
                .collect();
            let _ = poll(&mut sources, Timespec::try_from(REAP_INTERVAL).ok().as_ref());

            streams.iter_mut().for_each(|stream| stream.read(self, mode));
            let status = reap(Some(pid));
            if status.is_some() || Instant::now() >= self.deadline {
                return status;
            }
        }
    }
}

/// Starts a command in a process group of its own, so that `kill 0` in a script spares the step. Returns its process
/// id, and the streams of its standard output and standard error.
fn spawn(command: &mut Command, mode: OutputMode) -> io::Result<(Pid, [OutputStream; 2])> {
    let (out, writer) = io::pipe()?;
    let error = if mode == OutputMode::Captured {
        Some(io::pipe()?)
    } else {
        None
    };
    let (error, error_writer) = error.unzip();
    command
        .stderr(error_writer.map_or_else(|| writer.try_clone(), Ok)?)
        .stdout(writer);

    let child = command.process_group(0).spawn();
    // The command still owns the writing ends of the pipes, and replacing them closes them in this process.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let pid = Pid::from_child(&child?);
    let streams = [Some(out), error].map(|pipe| OutputStream { pipe, bytes: Vec::new() });
    Ok((pid, streams))
}

impl OutputStream {
    /// Reads the bytes that the pipe has now, without blocking. Closes the pipe at its end.
    fn read(&mut self, shell: &mut Shell, mode: OutputMode) {
        let Some(pipe) = &mut self.pipe else { return };
        if poll(&mut [PollFd::new(pipe, PollFlags::IN)], Some(&Timespec::default())) != Ok(1) {
            return;
        }

        let mut bytes = vec![0; ioctl_fionread(&*pipe).map_or(1, |length| length.max(1) as usize)];
        let Ok(length @ 1..) = pipe.read(&mut bytes) else {
            self.pipe = None;
            return;
        };

        if mode == OutputMode::Logged {
            shell.output.write(&bytes[..length]);
        }
        if self.bytes.len() > CAPTURED_BYTES_MAX {
            self.bytes.drain(..CAPTURED_BYTES_MAX / 2);
        }
        self.bytes.extend(&bytes[..length]);
    }

    /// Reads the remaining output of a command that has exited. Returns the pipe if another process still has it open.
    fn finish(&mut self, shell: &mut Shell, mode: OutputMode) -> Option<PipeReader> {
        // The first read takes the remaining bytes, and the second finds the end of the pipe.
        self.read(shell, mode);
        self.read(shell, mode);
        self.pipe.take()
    }
}

impl CommandOutput {
    /// Returns the output if the command succeeded. Otherwise it returns an error that quotes the command's last line.
    pub(super) fn into_result(self, name: &str) -> Result<String> {
        let last_line = quote_last_line(self.diagnostic_output());
        match (self.status.code(), self.status.signal()) {
            (Some(0), _) => Ok(self.stdout),
            (Some(code), _) => Err(anyhow!("{name} exited with code {code}{last_line}")),
            (_, signal) => Err(anyhow!(
                "{name} was ended by signal {}{last_line}",
                signal.unwrap_or_default()
            )),
        }
    }

    /// Returns the line that an error of this command quotes, if there is one.
    pub(super) fn last_line(&self) -> Option<String> {
        last_line_of(self.diagnostic_output())
    }

    /// Returns standard error, or standard output if standard error is blank.
    fn diagnostic_output(&self) -> &str {
        if self.stderr.trim().is_empty() {
            &self.stdout
        } else {
            &self.stderr
        }
    }
}

/// Returns `": "` followed by the last non-empty line of the output, or an empty string if there is no such line.
fn quote_last_line(output: &str) -> String {
    last_line_of(output).map_or_default(|line| format!(": {line}"))
}

/// Returns the last non-empty line of the output, cleaned and truncated so that a message can quote it.
fn last_line_of(output: &str) -> Option<String> {
    let line = output.lines().rev().map(one_line).find(|line| !line.is_empty())?;
    Some(text::clean(&line, QUOTE_BYTES_MAX))
}

/// Reaps all children that have ended. Returns the status of `command` if it is among them.
fn reap(command: Option<Pid>) -> Option<ExitStatus> {
    let ended = std::iter::from_fn(|| wait(WaitOptions::NOHANG).ok().flatten());
    ended
        .filter(|&(pid, _)| Some(pid) == command)
        .last()
        .map(|(_, status)| ExitStatus::from_raw(status.as_raw()))
}

/// Kills the processes in `survivors` and all that `find` returns, and repeats that until they are gone. Fails if one
/// lives for too long.
pub(super) fn kill(mut survivors: Vec<Process>, find: impl Fn() -> io::Result<Vec<Process>>) -> Result<()> {
    let deadline = Instant::now() + KILL_TIMEOUT;
    loop {
        survivors.extend(find().context("cannot list the processes")?);
        survivors.sort();
        survivors.dedup();
        survivors.retain(|process| process.is_alive());
        reap(None);

        let Some(first) = survivors.first() else { return Ok(()) };
        if Instant::now() >= deadline {
            bail!("process {} does not end although it was killed", first.pid());
        }

        survivors.iter().for_each(|process| process.signal(Signal::KILL));
        std::thread::sleep(REAP_INTERVAL);
    }
}

/// Returns the command for a system tool. It runs in the C locale so that its messages are not translated, and gets the
/// agent's proxy or Docker settings if the tool needs them.
pub(super) fn tool_command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("LC_ALL", "C")
        .envs(tool_settings::for_program(program))
        .current_dir("/");
    command
}

/// Returns whether a program is on `PATH`.
pub(super) fn is_on_path(program: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|folder| folder.join(program).is_file())
}
