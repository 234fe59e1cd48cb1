//! Starts a command on a managed host, copies its output to the task's log, and waits for it to exit.
//!
//! The runner is a subreaper, so every process that the command starts remains its descendant, even one that detaches
//! itself. A cancellation or a timeout therefore stops them all. A command that exits by itself leaves its daemons
//! running.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, PipeReader, Read as _, Seek as _, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use hearsay_control::model::step::Step;
use rustix::fs::{Access, MemfdFlags, access, memfd_create};
use rustix::io::{Errno, ioctl_fionread};
use rustix::process::{Pid, Signal, WaitOptions, getpid, set_child_subreaper, wait};

use super::account::Account;
use super::processes::{self, TASK_MARK};
use super::task::{Task, TaskStop};
use super::tool_settings;

/// The first interval between two checks whether the signalled processes have exited. It doubles each time.
const EXIT_POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The time that processes have to exit after SIGTERM, before they get SIGKILL.
const SIGTERM_GRACE: Duration = Duration::from_secs(10);

/// The time after a command's exit for which the output of its remaining processes still goes into the log.
const OUTPUT_GRACE: Duration = Duration::from_millis(500);

/// The most bytes of output that are read at once. This is the usual capacity of a pipe.
const READ_BYTES_MAX: usize = 64 << 10;

/// A command to run, with its environment, user, working directory and input.
#[derive(Default)]
pub(super) struct CommandSpec<'a> {
    /// The program and its arguments.
    pub(super) argv: Vec<OsString>,
    /// Additional environment variables. If a name occurs twice, the later value wins.
    pub(super) variables: Vec<(String, String)>,
    pub(super) user: Option<&'a Account>,
    pub(super) cwd: Option<&'a str>,
    pub(super) stdin: Option<&'a [u8]>,
    /// Set if the command is a step.
    pub(super) step: Option<Step>,
}

/// The reading ends of a command's output pipes. An entry is `None` if it is unused or has reached end of file.
type OutputPipes = [Option<PipeReader>; 2];

/// A command that has been started.
struct RunningCommand {
    /// The first pipe carries all output, unless standard error is captured separately in the second.
    pipes: OutputPipes,
    pid: Pid,
    /// A descriptor that becomes readable when the command exits.
    exit_watch: Option<OwnedFd>,
    /// Set when the command has exited.
    status: Option<ExitStatus>,
    /// True until the runner has no child process left.
    has_children: bool,
}

impl CommandSpec<'_> {
    pub(super) fn new(words: &[impl AsRef<OsStr>]) -> Self {
        Self {
            argv: words.iter().map(OsString::from).collect(),
            ..Self::default()
        }
    }

    /// Runs the command and returns its exit code. Fails if it cannot start, is killed by a signal, is cancelled, or
    /// exceeds the order's timeout.
    pub(super) fn run(&self, task: &mut Task<'_>) -> Result<i32, TaskStop> {
        // The order may have been cancelled while a slow disk held up the preparations for this command.
        task.check_cancel("cancelled before it started")?;
        let mut running = self.start(task)?;

        let stop = loop {
            running.wait(task.time_left(), task);

            if let Some(status) = running.status {
                running.drain_pipes(task);
                if self.step.is_none() {
                    running.await_end_of_output(task);
                    running.discard_further_output()?;
                }

                let signal = status.signal().unwrap_or_default();
                let how = if self.step.is_some() {
                    "interrupted"
                } else {
                    "the command was ended"
                };
                return status.code().ok_or_else(|| anyhow!("{how} by signal {signal}").into());
            }

            if let Err(stop) = task.check_cancel("cancelled")
                && !self.step.as_ref().is_some_and(Step::is_uninterruptible)
            {
                break stop;
            }
            if task.time_left().is_zero() {
                let name = self
                    .step
                    .as_ref()
                    .map_or_else(|| "the command".to_owned(), Step::to_string);
                break anyhow!("{name} took longer than {} s", task.order.timeout_seconds).into();
            }
        };

        running.stop_descendants(task);
        Err(stop)
    }

    /// Starts the command with a clean environment, and records its process in the order's folder.
    fn start(&self, task: &Task<'_>) -> Result<RunningCommand> {
        let (program, arguments) = self.argv.split_first().context("the command is empty")?;
        let mut command = Command::new(program);
        command.args(arguments).env_clear().envs(base_environment());
        if let Some(user) = self.user {
            command.envs(user.variables());
        }
        command
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .envs(self.step.iter().flat_map(|_| step_environment()))
            .envs(&task.order.variables)
            .env(TASK_MARK, task.folder.path())
            .current_dir(self.cwd.unwrap_or("/"));

        let spawn = || {
            self.check_cwd()?;
            // A task that holds standard error back from its log needs a separate pipe for it.
            self.spawn(command, task.holds_errors())
                .with_context(|| format!("cannot run `{}`", program.display()))
        };
        let (pipes, pid) = match self.user {
            Some(user) => user.run_as(spawn)?,
            None => spawn()?,
        };

        processes::record_command(pid, task.folder.path());
        Ok(RunningCommand {
            pipes,
            pid,
            exit_watch: processes::watch_exit(pid).ok(),
            status: None,
            has_children: true,
        })
    }

    /// Fails if the working directory cannot be entered. This is checked separately, because the error of a failed
    /// spawn does not say whether the program or the directory is to blame.
    fn check_cwd(&self) -> Result<()> {
        let Some(cwd) = self.cwd else { return Ok(()) };

        let enter = || {
            if !fs::metadata(cwd)?.is_dir() {
                return Err(Errno::NOTDIR.into());
            }
            Ok(access(cwd, Access::EXEC_OK)?)
        };
        enter().map_err(|error: io::Error| {
            let user = self.user.map_or_default(|user| format!(" as {}", user.name()));
            anyhow!("cannot enter the working directory {cwd}{user}: {error}. Name another one")
        })
    }

    /// Spawns the command, and returns its output pipes and process id.
    ///
    /// It is called as the command's user, so that this user owns the pipes and may open `/dev/stdout`. It consumes
    /// `command`, which closes the runner's copies of the pipes' writing ends.
    fn spawn(&self, mut command: Command, has_separate_stderr: bool) -> io::Result<(OutputPipes, Pid)> {
        set_child_subreaper(Some(getpid()))?;

        let input = self
            .stdin
            .map(memory_file)
            .transpose()?
            .map_or_else(Stdio::null, Stdio::from);
        let (output_reader, output_writer) = io::pipe()?;
        let (error_reader, error_writer) = has_separate_stderr.then(io::pipe).transpose()?.unzip();
        let error_writer = error_writer.map_or_else(|| output_writer.try_clone(), Ok)?;

        let child = command
            .stdin(input)
            .stdout(output_writer)
            .stderr(error_writer)
            .spawn()?;
        Ok(([Some(output_reader), error_reader], Pid::from_child(&child)))
    }
}

/// Returns the environment variables with which every command starts.
pub(super) fn base_environment() -> [(&'static str, OsString); 3] {
    [
        (
            "PATH",
            "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into(),
        ),
        ("LANG", "C.UTF-8".into()),
        ("HOME", std::env::home_dir().unwrap_or_else(|| "/".into()).into()),
    ]
}

/// Returns the variables that the agent passes on from its own environment to runners and steps: the two that point apt
/// and dpkg at another root folder, and the [`tool_settings`] for Docker and proxies.
pub(super) fn step_environment() -> impl Iterator<Item = (String, OsString)> {
    let package_root = ["APT_CONFIG", "DPKG_ROOT"].into_iter();
    let package_root = package_root.filter_map(|name| Some((name.to_owned(), std::env::var_os(name)?)));

    package_root.chain(tool_settings::forwarded_variables())
}

/// Returns an anonymous in-memory file with this content. Unlike a pipe, it needs no writer that waits for the command
/// to read.
fn memory_file(content: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create("stdin", MemfdFlags::CLOEXEC)?);
    file.write_all(content)?;
    file.rewind()?;
    Ok(file)
}

impl RunningCommand {
    /// Waits at most `timeout` for output, a cancellation or the command's exit. Then logs any output and reaps exited
    /// children.
    fn wait(&mut self, timeout: Duration, task: &mut Task<'_>) {
        let exit = self.exit_watch.as_ref().filter(|_| self.status.is_none());
        let [output, errors] = self.pipes.each_ref().map(|pipe| pipe.as_ref().map(AsFd::as_fd));
        let is_ready = task.wait(timeout, [output, errors, exit.map(AsFd::as_fd)]);

        for index in (0..self.pipes.len()).filter(|&index| is_ready[index]) {
            self.read_pipe(index, READ_BYTES_MAX, task);
        }
        self.reap();
    }

    /// Reads up to `max` bytes from a pipe that is ready, and passes them to the task. Closes the pipe at end of file
    /// or after an error.
    fn read_pipe(&mut self, index: usize, max: usize, task: &mut Task<'_>) {
        let mut bytes = vec![0; max];
        match self.pipes[index].as_mut().map_or(Ok(0), |pipe| pipe.read(&mut bytes)) {
            Ok(0) | Err(_) => self.pipes[index] = None,
            Ok(length) if index == 0 => task.write(&bytes[..length]),
            Ok(length) => task.write_error(&bytes[..length]),
        }
    }

    /// Reads the bytes that are still buffered in the pipes. It does not wait for end of file, because daemons may keep
    /// the pipes open for ever.
    fn drain_pipes(&mut self, task: &mut Task<'_>) {
        for index in 0..self.pipes.len() {
            let buffered = self.pipes[index]
                .as_ref()
                .and_then(|pipe| ioctl_fionread(pipe).ok())
                .unwrap_or(0);
            if buffered > 0 {
                self.read_pipe(index, usize::try_from(buffered).unwrap_or(0), task);
            }
        }
    }

    /// Keeps reading for up to `OUTPUT_GRACE` after the command has exited, until all its processes have closed the
    /// output.
    fn await_end_of_output(&mut self, task: &mut Task<'_>) {
        let deadline = Instant::now() + OUTPUT_GRACE;
        while self.pipes.iter().any(Option::is_some)
            && let Some(time_left) = deadline.checked_duration_since(Instant::now())
        {
            self.wait(time_left, task);
        }
    }

    /// Gives each pipe that a daemon still has open to a reader that outlives the runner. Without one, the daemon would
    /// die of SIGPIPE at its next write.
    fn discard_further_output(&mut self) -> Result<()> {
        for pipe in self.pipes.iter_mut().filter_map(Option::take) {
            let mut reader = Command::new("/proc/self/exe");
            reader.arg0("hearsay").args(["step", "keep-output", "/dev/null"]);
            reader.env_clear().current_dir("/").process_group(0);
            reader
                .stdin(pipe)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .context("cannot keep the output of the command's daemons open")?;
        }
        Ok(())
    }

    /// Reaps all children that have exited, and records the status of the command itself.
    fn reap(&mut self) {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.pid => {
                    self.status = Some(ExitStatus::from_raw(status.as_raw()));
                }
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) => return,
                // ECHILD means that no child is left.
                Err(_) => {
                    self.has_children = false;
                    return;
                }
            }
        }
    }

    /// Stops all descendants of the runner with SIGTERM, and after `SIGTERM_GRACE` with SIGKILL. Returns when none is
    /// left.
    fn stop_descendants(&mut self, task: &mut Task<'_>) {
        let started = Instant::now();
        let mut poll_interval = EXIT_POLL_INTERVAL_MIN;
        signal_descendants(Signal::TERM);

        while self.has_children {
            if started.elapsed() >= SIGTERM_GRACE {
                signal_descendants(Signal::KILL);
            }
            self.wait(poll_interval, task);
            poll_interval = SIGTERM_GRACE.min(poll_interval * 2);
        }

        self.drain_pipes(task);
    }
}

/// Sends a signal to all descendants of this process.
fn signal_descendants(signal: Signal) {
    for process in processes::descendants(getpid()).unwrap_or_default() {
        process.signal(signal);
    }
}
