//! A command below a runner, from its start to its end.
//!
//! All that the command starts stays below the runner, whatever it does to get away. So cancelling and the time limit
//! end everything. A command that ends by itself leaves its daemons running.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, PipeReader, Read as _, Seek as _, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use control::model::step::Step;
use rustix::fs::{Access, MemfdFlags, access, memfd_create};
use rustix::io::{Errno, ioctl_fionread};
use rustix::process::{Pid, Signal, WaitOptions, getpid, set_child_subreaper, wait};

use super::account::Account;
use super::processes::{self, MARK};
use super::task::{Stop, Task};
use super::tool_settings;

/// The first time between two looks while processes are ending. It doubles each time.
const LOOK_ENDING: Duration = Duration::from_millis(10);

/// Time that processes have to end after SIGTERM.
const GRACE: Duration = Duration::from_secs(10);

/// Time that the processes of an ended command have to close its output, as a daemon does that redirects it.
const OUTPUT_GRACE: Duration = Duration::from_millis(500);

const OUTPUT_HELD: &str = "a process of the command still has its output open, and may die when it writes there. \
    Start a daemon with `>LOG 2>&1`, or as a unit";

/// Most bytes of output that are read at once: the usual capacity of a pipe.
const READ_MAX: usize = 64 << 10;

/// A command with its surroundings.
#[derive(Default)]
pub(super) struct Launch<'a> {
    /// Program and arguments.
    pub(super) words: Vec<OsString>,
    /// Additions to the environment. A later one wins.
    pub(super) variables: Vec<(String, String)>,
    pub(super) user: Option<&'a Account>,
    pub(super) cwd: Option<&'a str>,
    pub(super) stdin: Option<&'a [u8]>,
    /// The step that the command is.
    pub(super) step: Option<Step>,
}

type Pipes = [Option<PipeReader>; 2];

/// A command at work.
struct Running {
    /// The output, and standard error if that is apart.
    pipes: Pipes,
    pid: Pid,
    /// Becomes readable when the command exits.
    exit: Option<OwnedFd>,
    /// Set when the command has exited.
    status: Option<ExitStatus>,
    /// True until no process is left.
    has_children: bool,
}

impl Launch<'_> {
    pub(super) fn new(words: &[impl AsRef<OsStr>]) -> Self {
        Self { words: words.iter().map(OsString::from).collect(), ..Self::default() }
    }

    /// Runs the command to its end, within the time of its order. Returns its exit code.
    pub(super) fn run(&self, task: &mut Task<'_>) -> Result<i32, Stop> {
        // A slow disk may have held up what comes before a command.
        task.check_cancel("cancelled before it started")?;
        let mut running = self.start(task)?;
        let stop = loop {
            running.wait(task.time_left(), task);
            if let Some(status) = running.status {
                running.read_rest(task);
                if self.step.is_none() && status.success() && !running.await_end_of_output(task) {
                    task.warn(OUTPUT_HELD);
                }

                let signal = status.signal().unwrap_or_default();
                let how = if self.step.is_some() { "interrupted" } else { "the command was ended" };
                return status.code().ok_or_else(|| format!("{how} by signal {signal}").into());
            }
            if let Err(stop) = task.check_cancel("cancelled")
                && !self.step.as_ref().is_some_and(Step::is_uninterruptible)
            {
                break stop;
            }
            if task.time_left().is_zero() {
                let name = self.step.as_ref().map_or_else(|| "the command".to_owned(), Step::to_string);
                break format!("{name} took longer than {} s", task.order.timeout_seconds).into();
            }
        };
        running.end(task);
        Err(stop)
    }

    fn start(&self, task: &Task<'_>) -> Result<Running, String> {
        let (program, arguments) = self.words.split_first().ok_or("the command is empty")?;
        let mut command = Command::new(program);
        command.args(arguments).env_clear().envs(environment());
        if let Some(user) = self.user {
            command.envs(user.variables());
        }
        command
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .envs(self.step.iter().flat_map(|_| step_settings()))
            .envs(&task.order.variables)
            .env(MARK, task.folder.path())
            .current_dir(self.cwd.unwrap_or("/"));
        let spawn = || {
            self.check_cwd()?;
            self.spawn(command, task.holds_errors())
                .map_err(|error| format!("cannot run `{}`: {error}", program.display()))
        };
        let (pipes, pid) = match self.user {
            Some(user) => user.act(spawn)?,
            None => spawn()?,
        };
        processes::note(pid, task.folder.path());
        Ok(Running { pipes, pid, exit: processes::watch_exit(pid).ok(), status: None, has_children: true })
    }

    /// A failed start does not say whether the program or the directory is to blame.
    fn check_cwd(&self) -> Result<(), String> {
        let Some(cwd) = self.cwd else { return Ok(()) };
        let enter = || {
            if !fs::metadata(cwd)?.is_dir() {
                return Err(Errno::NOTDIR.into());
            }
            Ok(access(cwd, Access::EXEC_OK)?)
        };
        enter().map_err(|error: io::Error| {
            let user = self.user.map(|user| format!(" as {}", user.name())).unwrap_or_default();
            format!("cannot enter the working directory {cwd}{user}: {error}. Name another one")
        })
    }

    /// Runs as the command's user, who thus owns the pipe and may open `/dev/stdout`. Drops the pipe's writing ends.
    fn spawn(&self, mut command: Command, has_errors_apart: bool) -> io::Result<(Pipes, Pid)> {
        set_child_subreaper(Some(getpid()))?;
        let input = self.stdin.map(in_memory).transpose()?.map_or_else(Stdio::null, Stdio::from);
        let (pipe, output) = io::pipe()?;
        let (error_pipe, errors) = has_errors_apart.then(io::pipe).transpose()?.unzip();
        let errors = errors.map_or_else(|| output.try_clone(), Ok)?;
        let child = command.stdin(input).stdout(output).stderr(errors).spawn()?;
        Ok(([Some(pipe), error_pipe], Pid::from_child(&child)))
    }
}

/// Returns the variables with which every command starts.
pub(super) fn environment() -> [(&'static str, OsString); 3] {
    [
        ("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into()),
        ("LANG", "C.UTF-8".into()),
        ("HOME", std::env::home_dir().unwrap_or_else(|| "/".into()).into()),
    ]
}

/// Returns the agent's own variables that its runners and steps get too: those that point apt and dpkg at another root,
/// and the [`tool_settings`].
pub(super) fn step_settings() -> impl Iterator<Item = (String, OsString)> {
    let package_root = ["APT_CONFIG", "DPKG_ROOT"].into_iter();
    let package_root = package_root.filter_map(|name| Some((name.to_owned(), std::env::var_os(name)?)));

    package_root.chain(tool_settings::forward())
}

/// Returns a file without a name. Unlike a pipe it needs no writer that waits for the command.
fn in_memory(content: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create("stdin", MemfdFlags::CLOEXEC)?);
    file.write_all(content)?;
    file.rewind()?;
    Ok(file)
}

impl Running {
    /// Waits for output, a cancellation or the end of the command, but no longer than `time`.
    fn wait(&mut self, time: Duration, task: &mut Task<'_>) {
        let exit = self.exit.as_ref().filter(|_| self.status.is_none());
        let [output, errors] = self.pipes.each_ref().map(|pipe| pipe.as_ref().map(AsFd::as_fd));
        let is_ready = task.wait(time, [output, errors, exit.map(AsFd::as_fd)]);
        for index in (0..self.pipes.len()).filter(|&index| is_ready[index]) {
            self.read(index, READ_MAX, task);
        }
        self.reap();
    }

    /// Reads output that is there.
    fn read(&mut self, index: usize, max: usize, task: &mut Task<'_>) {
        let mut bytes = vec![0; max];
        match self.pipes[index].as_mut().map_or(Ok(0), |pipe| pipe.read(&mut bytes)) {
            Ok(0) | Err(_) => self.pipes[index] = None,
            Ok(length) if index == 0 => task.write(&bytes[..length]),
            Ok(length) => task.write_error(&bytes[..length]),
        }
    }

    /// Reads what the pipes still have. Daemons may hold them open, so there may never be an end.
    fn read_rest(&mut self, task: &mut Task<'_>) {
        for index in 0..self.pipes.len() {
            let left = self.pipes[index].as_ref().and_then(|pipe| ioctl_fionread(pipe).ok()).unwrap_or(0);
            if left > 0 {
                self.read(index, usize::try_from(left).unwrap_or(0), task);
            }
        }
    }

    /// Reads on for a moment after the command has exited. Returns whether all its processes have closed the output.
    fn await_end_of_output(&mut self, task: &mut Task<'_>) -> bool {
        let deadline = Instant::now() + OUTPUT_GRACE;
        loop {
            let time_left = deadline.saturating_duration_since(Instant::now());
            if self.pipes.iter().all(Option::is_none) {
                return true;
            }

            self.wait(time_left, task);
            if time_left.is_zero() {
                return self.pipes.iter().all(Option::is_none);
            }
        }
    }

    /// Takes note of all children that have ended.
    fn reap(&mut self) {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.pid => {
                    self.status = Some(ExitStatus::from_raw(status.as_raw()));
                }
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) => return,
                Err(_) => return self.has_children = false,
            }
        }
    }

    /// Ends all processes below this one.
    fn end(&mut self, task: &mut Task<'_>) {
        let (begin, mut look) = (Instant::now(), LOOK_ENDING);
        signal_all(Signal::TERM);
        while self.has_children {
            if begin.elapsed() >= GRACE {
                signal_all(Signal::KILL);
            }
            self.wait(look, task);
            look = GRACE.min(look * 2);
        }
        self.read_rest(task);
    }
}

fn signal_all(signal: Signal) {
    for process in processes::below(getpid()).unwrap_or_default() {
        process.signal(signal);
    }
}
