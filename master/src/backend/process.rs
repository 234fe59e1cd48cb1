//! Starts and stops the nodes of an experiment as processes on this machine, for the local and netns backends.
//!
//! Each process has the token of its experiment in its environment. The token is recorded in a state folder before the
//! first process starts, so that a later master can find and kill all processes that a killed master left behind.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use gossip_records::token::{self, Token};
use rustix::fs::FlockOperation;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use tokio::process::{Child, Command};

use super::{BackendError, Instance};

/// The time that an earlier process of a node gets to exit by itself, before it is killed and replaced.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The subfolder of the state folder that records the tokens in use. Each token is the name of an empty file.
const TOKENS_FOLDER: &str = "tokens";

/// The folder in which a master records the tokens of its processes. There is one for each instance. The folder is
/// locked for as long as its master runs.
#[derive(Debug)]
pub struct StateFolder {
    path: PathBuf,
    /// The open file holds the lock.
    _lock: fs::File,
}

impl StateFolder {
    /// Opens and locks the folder of `instance`.
    ///
    /// # Errors
    /// If another master holds the lock, or the folder cannot be used.
    pub fn open(instance: &Instance) -> Result<Self, BackendError> {
        let base = base_folder()?;
        Self::open_in(&base, instance)
    }

    /// Does the same as [`Self::open`], with the instance's folder inside `base`.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub(crate) fn open_in(base: &Path, instance: &Instance) -> Result<Self, BackendError> {
        let path = base.join(instance.as_str());
        let tokens = path.join(TOKENS_FOLDER);
        let fail = |why: io::Error| BackendError::new(format!("use {}", tokens.display()), why);
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&tokens)
            .map_err(fail)?;

        let lock_path = path.join("lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock_path)
            .map_err(|why| BackendError::new(format!("open {}", lock_path.display()), why))?;

        rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|error| {
            let why = match error {
                rustix::io::Errno::WOULDBLOCK => {
                    "another master is running under this name: wait for its end, or give another name with --instance"
                        .to_owned()
                }
                other => other.to_string(),
            };
            BackendError::new(
                format!("take over instance {:?} ({})", instance.as_str(), lock_path.display()),
                why,
            )
        })?;

        Ok(Self { path, _lock: lock })
    }

    /// Creates an empty folder for temporary files, and returns its path. Files that an earlier master left there are
    /// removed.
    ///
    /// # Errors
    /// If the folder cannot be removed or created.
    pub(crate) fn scratch(&self) -> Result<PathBuf, BackendError> {
        let path = self.path.join("scratch");
        let fail = |why: io::Error| BackendError::new(format!("use {}", path.display()), why);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(fail(error)),
            _ => {}
        }

        fs::create_dir(&path).map_err(fail)?;
        Ok(path)
    }

    /// Records that processes with this token are about to start.
    fn record_token(&self, token: &Token) -> io::Result<()> {
        fs::File::create(self.path.join(TOKENS_FOLDER).join(token.secret()))?;
        Ok(())
    }

    /// Kills the processes that an earlier master left behind, and returns how many there were.
    ///
    /// # Errors
    /// If the folder cannot be read or a process cannot be killed.
    pub fn sweep(&self) -> Result<usize, BackendError> {
        let folder = self.path.join(TOKENS_FOLDER);
        let fail = |why: io::Error| BackendError::new(format!("look for leftovers in {}", folder.display()), why);
        let mut tokens: Vec<OsString> = Vec::new();
        for entry in fs::read_dir(&folder).map_err(fail)? {
            tokens.push(entry.map_err(fail)?.file_name());
        }

        let mut killed = 0;
        if !tokens.is_empty() {
            let processes = fs::read_dir("/proc").map_err(fail)?.flatten();
            for pid in processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
                let what = || format!("kill process {pid} of an earlier run");
                let is_killed =
                    kill_if(pid, || has_token(pid, &tokens)).map_err(|why| BackendError::new(what(), why))?;
                killed += usize::from(is_killed);
            }
        }

        for token in &tokens {
            fs::remove_file(folder.join(token)).map_err(fail)?;
        }
        Ok(killed)
    }
}

/// Returns `XDG_RUNTIME_DIR/hearsay`, or else a folder in `/tmp` whose name contains the user's id, and creates it if
/// necessary. Every user can write to `/tmp`, so the folder is refused if another user owns it or may write to it.
fn base_folder() -> Result<PathBuf, BackendError> {
    let user = rustix::process::geteuid().as_raw();
    let runtime = std::env::var_os("XDG_RUNTIME_DIR")
        .map(PathBuf::from)
        .filter(|path| path.is_dir());
    let path = runtime.map_or_else(
        || PathBuf::from(format!("/tmp/hearsay-{user}")),
        |dir| dir.join("hearsay"),
    );
    let fail = |why: io::Error| BackendError::new(format!("use {}", path.display()), why);
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&path)
        .map_err(fail)?;

    let metadata = fs::symlink_metadata(&path).map_err(fail)?;
    if metadata.uid() != user || !metadata.is_dir() || metadata.mode() & 0o022 != 0 {
        let why = "others own it or may write to it: set XDG_RUNTIME_DIR to a folder of your own";
        return Err(BackendError::new(format!("use {}", path.display()), why));
    }

    Ok(path)
}

/// Returns true if the process has one of these tokens in its environment.
fn has_token(pid: u32, tokens: &[OsString]) -> bool {
    let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    environment.split(|&byte| byte == 0).any(|variable| {
        let value = variable
            .strip_prefix(token::VARIABLE.as_bytes())
            .and_then(|rest| rest.strip_prefix(b"="));
        value.is_some_and(|value| tokens.iter().any(|token| token.as_encoded_bytes() == value))
    })
}

/// Kills the process `pid` if `is_target` returns true, and waits up to five seconds for it to exit. Returns true if
/// the signal was sent.
fn kill_if(pid: u32, is_target: impl FnOnce() -> bool) -> io::Result<bool> {
    let Some(id) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
        return Ok(false);
    };

    // A pidfd keeps referring to this process even if its id is reused. It is opened before `is_target` checks the
    // process, so that the signal cannot hit a different one.
    let fd = match pidfd_open(id, PidfdFlags::empty()) {
        Ok(fd) => fd,
        Err(rustix::io::Errno::SRCH) => return Ok(false),
        Err(error) => return Err(error.into()),
    };

    if !is_target() {
        return Ok(false);
    }
    match pidfd_send_signal(&fd, Signal::KILL) {
        Ok(()) => {}
        Err(rustix::io::Errno::SRCH) => return Ok(false),
        Err(error) => return Err(error.into()),
    }

    // A pidfd becomes readable when the process has exited. Only then can its network addresses be bound again.
    let mut poll = [rustix::event::PollFd::new(&fd, rustix::event::PollFlags::IN)];
    let limit = rustix::event::Timespec { tv_sec: 5, tv_nsec: 0 };
    rustix::event::poll(&mut poll, Some(&limit))?;
    Ok(true)
}

/// Kills these processes with SIGKILL.
///
/// # Errors
/// If a process cannot be killed.
pub(crate) fn kill_all(pids: impl Iterator<Item = u32>) -> Result<(), BackendError> {
    for pid in pids {
        kill_if(pid, || true).map_err(|why| BackendError::new(format!("kill process {pid}"), why))?;
    }
    Ok(())
}

/// The node processes that this master started.
#[derive(Debug)]
pub(crate) struct Processes {
    state: StateFolder,
    /// The folder for the output of the processes.
    logs: PathBuf,
    /// The processes by node name.
    running: BTreeMap<String, Child>,
    /// The number of processes started so far, which selects the processor core of the next one.
    started_count: usize,
}

impl Processes {
    /// Creates an empty set of processes. The processes will write their output to `logs/<name>.log`.
    #[must_use]
    pub(crate) fn new(state: StateFolder, logs: PathBuf) -> Self {
        Self {
            state,
            logs,
            running: BTreeMap::new(),
            started_count: 0,
        }
    }

    /// Starts `command` as the node `name`, with `token` in its environment. An earlier process of that name is stopped
    /// first.
    ///
    /// The process gets a process group of its own, so that a Ctrl-C in the terminal reaches only the master.
    ///
    /// # Errors
    /// [`BackendError`] if the log cannot be opened, the token cannot be recorded, or the process cannot be started.
    pub(crate) async fn start(&mut self, name: &str, token: &Token, mut command: Command) -> Result<(), BackendError> {
        if let Some(mut previous) = self.running.remove(name) {
            wait_or_kill(&mut previous).await;
        }

        let path = self.logs.join(format!("{name}.log"));
        let fail = |why: io::Error| BackendError::new(format!("start {name}"), why);
        let log = OpenOptions::new().create(true).append(true).open(&path);
        let log = log.map_err(|why| BackendError::new(format!("open {}", path.display()), why))?;

        set_token_env(&mut command, token);
        // This master can be killed at any time, so the token must be recorded before the process exists.
        self.state.record_token(token).map_err(fail)?;

        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(fail)?)
            .stderr(log)
            .process_group(0);
        let child = command.spawn().map_err(|why| {
            let program = command.as_std().get_program().to_string_lossy().into_owned();
            BackendError::new(format!("start {name} with {program}"), why)
        })?;

        pin_to_core(child.id(), self.started_count);
        self.started_count += 1;
        self.running.insert(name.to_owned(), child);
        Ok(())
    }

    /// Kills the process of the node `name`, and waits until it has exited.
    ///
    /// # Errors
    /// [`BackendError`] if there is no such process, or if it cannot be killed.
    pub(crate) async fn kill(&mut self, name: &str) -> Result<(), BackendError> {
        let Some(child) = self.running.get_mut(name) else {
            return Err(BackendError::new(format!("kill {name}"), "it was not started"));
        };
        child
            .kill()
            .await
            .map_err(|why| BackendError::new(format!("kill {name}"), why))?;
        self.running.remove(name);
        Ok(())
    }

    /// Returns the name of each node whose process has exited, together with a description of the cause.
    pub(crate) fn ended(&mut self) -> Vec<(String, String)> {
        let mut ended = Vec::new();
        for (name, child) in &mut self.running {
            if let Ok(Some(status)) = child.try_wait() {
                ended.push((
                    name.clone(),
                    format!(
                        "its process ended with {status}{}",
                        last_log_line_clause(&self.logs, name)
                    ),
                ));
            }
        }
        ended
    }

    /// Waits up to one second for all processes to exit by themselves, and then kills the remaining ones.
    pub(crate) async fn stop_all(&mut self) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(1);
        for child in self.running.values_mut() {
            let _ = tokio::time::timeout_at(deadline, child.wait()).await;
        }

        for child in self.running.values_mut() {
            let _ = child.start_kill();
        }
        for mut child in std::mem::take(&mut self.running).into_values() {
            let _ = child.wait().await;
        }
    }
}

impl Drop for Processes {
    /// Kills the remaining processes if `stop_all` did not run, for example after a panic.
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            let _ = child.start_kill();
        }
    }
}

/// Puts the token into the environment of a node's command, and removes all other `HEARSAY_` variables.
pub(crate) fn set_token_env(command: &mut Command, token: &Token) {
    // The node also reads its settings from the environment, but the user's variables are meant for other agents.
    for (variable, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"HEARSAY_")) {
        command.env_remove(variable);
    }
    command.env(token::VARIABLE, token.secret());
}

/// Pins a process to one of the processor cores that this master may use. `turn` selects the core, round robin.
///
/// The kernel leaves most nodes on the core where they were woken, so without pinning one core would have much more
/// work than the others while an event spreads.
fn pin_to_core(pid: Option<u32>, turn: usize) {
    let pid = pid.and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
    let Ok(allowed) = sched_getaffinity(None) else { return };
    let cores = (0..CpuSet::MAX_CPU).filter(|&core| allowed.is_set(core));
    let Some(core) = cores.cycle().nth(turn % allowed.count().max(1) as usize) else {
        return;
    };

    let mut only_core = CpuSet::new();
    only_core.set(core);
    // A failure is ignored, because the only consequence is that the node may respond more slowly.
    let _ = sched_setaffinity(pid, &only_core);
}

/// Waits up to `EXIT_TIMEOUT` for a process to exit, and kills the process if it is still running then.
async fn wait_or_kill(child: &mut Child) {
    if tokio::time::timeout(EXIT_TIMEOUT, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}

/// Returns a clause for an error message that quotes the last line of a node's log. It is empty if the log is empty.
fn last_log_line_clause(logs: &Path, name: &str) -> String {
    let text = fs::read_to_string(logs.join(format!("{name}.log"))).unwrap_or_default();
    text.lines()
        .rev()
        .find(|line| !line.trim().is_empty())
        .map_or_default(|line| format!("; the last line of its log: {line}"))
}

#[cfg(test)]
mod tests {
    use hearsay_testing::{until, until_seen_async};

    use super::*;

    fn instance() -> Instance {
        Instance::parse("unit").expect("the name is valid")
    }

    fn sleep_command() -> Command {
        let mut command = Command::new("sleep");
        command.arg("60");
        command
    }

    #[tokio::test]
    async fn a_process_is_started_found_and_killed() {
        let base = tempfile::tempdir().expect("a temporary folder");
        let state = StateFolder::open_in(base.path(), &instance()).expect("the folder is free");
        let mut processes = Processes::new(state, base.path().to_owned());

        processes
            .start("n001", &Token::random(), sleep_command())
            .await
            .expect("sleep is there");
        let process = format!("/proc/{}", processes.running["n001"].id().expect("it runs"));
        assert!(Path::new(&process).exists());
        assert!(processes.ended().is_empty());

        processes.kill("n001").await.expect("it runs");
        assert!(!Path::new(&process).exists());
        assert!(processes.kill("n001").await.is_err(), "it cannot be killed twice");
    }

    #[tokio::test]
    async fn what_a_master_started_just_before_it_was_killed_is_found_and_nothing_else() {
        let base = tempfile::tempdir().expect("a temporary folder");
        let state = StateFolder::open_in(base.path(), &instance()).expect("the folder is free");
        let spawn_with = |token: &Token| {
            sleep_command()
                .env(token::VARIABLE, token.secret())
                .spawn()
                .expect("sleep is there")
        };
        let token = Token::random();
        state.record_token(&token).expect("written");
        let mut leftover = spawn_with(&token);
        let mut stranger = spawn_with(&Token::random());

        assert_eq!(state.sweep().expect("the folder can be read"), 1);
        assert!(!leftover.wait().await.expect("it was ours").success());
        assert!(stranger.try_wait().expect("it is ours").is_none(), "the stranger lives");
        stranger.kill().await.expect("it is ours");

        assert_eq!(
            state.sweep().expect("the folder can be read"),
            0,
            "nothing is left to sweep"
        );
    }

    #[tokio::test]
    async fn no_process_starts_without_a_note() {
        let base = tempfile::tempdir().expect("a temporary folder");
        let state = StateFolder::open_in(base.path(), &instance()).expect("the folder is free");
        fs::remove_dir(state.path.join(TOKENS_FOLDER)).expect("it is empty");
        let mut processes = Processes::new(state, base.path().to_owned());
        let mark = base.path().join("mark");
        let mut command = Command::new("touch");
        command.arg(&mark);

        let error = processes
            .start("n001", &Token::random(), command)
            .await
            .expect_err("there is no place for notes");
        assert!(error.to_string().contains("start n001"), "{error}");

        tokio::time::sleep(Duration::from_millis(300)).await;
        assert!(!mark.exists());
    }

    #[test]
    fn one_instance_has_one_master() {
        let base = tempfile::tempdir().expect("a temporary folder");
        let first = StateFolder::open_in(base.path(), &instance()).expect("the folder is free");
        let second = StateFolder::open_in(base.path(), &instance());
        assert!(second.is_err_and(|error| error.to_string().contains("--instance")));

        drop(first);
        // A process that another test is starting right now inherits the lock, and holds it until its `exec`.
        until("the lock ends with its master", || {
            StateFolder::open_in(base.path(), &instance()).is_ok()
        });
    }

    #[tokio::test]
    async fn a_process_that_ends_by_itself_tells_its_last_words() {
        let base = tempfile::tempdir().expect("a temporary folder");
        let state = StateFolder::open_in(base.path(), &instance()).expect("the folder is free");
        let mut processes = Processes::new(state, base.path().to_owned());
        let mut command = Command::new("sh");
        command.args(["-c", "echo no such flag >&2; exit 3"]);
        processes
            .start("n001", &Token::random(), command)
            .await
            .expect("sh is there");

        let ended = until_seen_async("its end", async || processes.ended(), |ended| !ended.is_empty()).await;
        assert_eq!(ended.len(), 1);
        assert!(
            ended[0].1.contains("exit status: 3") && ended[0].1.ends_with("no such flag"),
            "{ended:?}"
        );
        processes.stop_all().await;
    }
}
