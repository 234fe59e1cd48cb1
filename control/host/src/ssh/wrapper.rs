//! Runs a script on a host that is reached by SSH, within the time limit of its task.
//!
//! `wrapper.sh` is the part that runs on the remote machine. It stops the script's processes when standard input
//! closes, and answers with *reports*: an exit code, `send` (ready for a large file), `full` (no room), `short`
//! (the file is incomplete) or `left` (processes have survived).

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;

use super::connection::SshConnection;
use super::sudo::PrivilegedOperation;
use super::{RemoteMachine, shell};
use crate::task::{Task, TaskStop};

/// The most logins that an agent's tasks may have in progress at once. By default, sshd starts to drop connections when
/// ten have not yet logged in (`MaxStartups` in sshd_config(5)).
const LOGINS_MAX: usize = 6;
/// The interval at which a task checks whether it may log in.
const LOGIN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The time after the task's timeout at which the remote machine stops the command by itself, in case the connection is
/// lost by then.
const REMOTE_TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

/// The time that the remote machine has to confirm that the processes of a stopped task have exited.
const STOP_CONFIRM_TIMEOUT: Duration = Duration::from_secs(20);

/// The most bytes of output that a caller may capture. One more byte is kept, so that the caller can detect an excess.
pub(super) const CAPTURED_BYTES_MAX: usize = 1 << 20;

/// A script for the remote `sh`. Its variable `$dir` names a private folder that contains its files.
#[derive(Default)]
pub(super) struct RemoteScript<'a> {
    pub(super) text: String,
    /// The names and contents of the small files to create in `$dir`.
    pub(super) files: Vec<(&'static str, &'a [u8])>,
    /// A file that is too large for the shell's memory, with its size. It is streamed to `$dir/content`.
    pub(super) large_file: Option<(Arc<File>, u64)>,
    /// The operation for which the script may need root's rights.
    pub(super) privileged_operation: Option<PrivilegedOperation<'a>>,
    /// Set by `run` to sudo's reason, if the script needed root's rights and ran without them.
    pub(super) sudo_refusal: Option<String>,
}

/// The way in which a started script has ended.
pub(super) enum ScriptEnd {
    /// The script has exited with this code.
    Exited(i32),
    /// The connection ended before the script did, for this reason.
    ConnectionLost(String),
}

impl ScriptEnd {
    /// Returns the exit code, or an error if the outcome is unknown. The code 255 counts as unknown, because `ssh` uses
    /// it for its own errors.
    pub(super) fn exit_code(self) -> Result<i32, TaskStop> {
        match self {
            Self::Exited(255) => {
                Err(anyhow!("outcome unknown: exit code 255, which is also that of a failed ssh").into())
            }
            Self::Exited(code) => Ok(code),
            Self::ConnectionLost(reason) => Err(anyhow!("outcome unknown: {reason}").into()),
        }
    }
}

impl RemoteScript<'_> {
    /// Logs in and runs the script once. Its output goes to `captured` if that is given, and otherwise to the task's
    /// log.
    pub(super) fn run(
        &mut self,
        remote: &RemoteMachine,
        task: &mut Task<'_>,
        mut captured: Option<&mut Vec<u8>>,
    ) -> Result<ScriptEnd, TaskStop> {
        let mut connection = {
            let _turn = wait_for_login_turn(task)?;
            SshConnection::open(remote, Some(task))?
        };
        if let Some(operation) = self.privileged_operation {
            self.sudo_refusal = operation.elevate_if_needed(&mut connection, remote, task)?;
        }

        task.check_cancel("cancelled before it started")?;
        connection.send_script(self.wrapped_text(&connection.token, task));

        let mut deadline = Instant::now() + task.time_left();
        let mut stop: Option<TaskStop> = None;
        let report = loop {
            let (output, report) = connection.read(deadline, Some(task));
            match &mut captured {
                Some(buffer) => buffer.extend(
                    output
                        .iter()
                        .take((CAPTURED_BYTES_MAX + 1).saturating_sub(buffer.len())),
                ),
                None => task.write(&output),
            }

            if let (Some("send"), Some((file, _))) = (report.as_deref(), &self.large_file) {
                connection.send_file(Arc::clone(file));
            } else if report.is_some() || connection.is_closed() || (stop.is_some() && Instant::now() >= deadline) {
                break report;
            }

            // After a cancellation or the timeout, closing standard input tells the wrapper to stop the script.
            if stop.is_none()
                && let Err(reason) = task.check_stop()
            {
                connection.close_input();
                deadline = Instant::now() + STOP_CONFIRM_TIMEOUT;
                stop = Some(reason);
            }
        };

        let destination = &remote.destination;
        match (report.as_deref(), stop) {
            (Some("full"), _) => {
                let place = match self.large_file {
                    Some((_, size)) => format!("{size} bytes to /var/tmp"),
                    None => "to /dev/shm or /tmp".to_owned(),
                };
                Err(anyhow!("cannot write {place} of {destination}: make room there").into())
            }
            (Some("short"), None) => {
                Err(anyhow!("only a part of the file has reached {destination}: try again").into())
            }
            (Some("left") | None, Some(TaskStop { outcome, reason })) => Err(TaskStop {
                outcome,
                reason: format!("{reason}, but its processes on {destination} may still run"),
            }),
            (_, Some(stop)) => Err(stop),
            (code, None) => Ok(code.and_then(|code| code.parse().ok()).map_or_else(
                || ScriptEnd::ConnectionLost(connection.close_reason()),
                ScriptEnd::Exited,
            )),
        }
    }

    /// Returns an error with this reason, to which sudo's reason is added if sudo has refused.
    pub(super) fn error_with_sudo_refusal(&self, reason: &str) -> TaskStop {
        self.sudo_refusal
            .as_ref()
            .map_or_else(|| anyhow!("{reason}"), |refusal| anyhow!("{reason}; {refusal}"))
            .into()
    }

    /// Returns the whole text for the remote shell. Nothing runs before its last line, so a truncated text has no
    /// effect. `token` is the connection's random word, which marks the wrapper's reports.
    fn wrapped_text(&self, token: &str, task: &Task<'_>) -> String {
        let exclusive = if task.order.exclusive { "1" } else { "" };
        // For an exclusive task, `wrapper.sh` opens the SSH user's folder as descriptor 4, which serves as the lock.
        let lock = if task.order.exclusive { "flock 4 || exit\n" } else { "" };
        let body = format!("{lock}exec 4<&-\ndir=$1\n{}", self.text);

        let files = self.files.iter().copied().chain([("body", body.as_bytes())]);
        let files: Vec<String> = files
            .map(|(name, bytes)| format!("{} >{name}", shell::printf_command(bytes)))
            .collect();
        let files = files.join(" &&\n");
        let seconds = (task.time_left() + REMOTE_TIMEOUT_MARGIN).as_secs();

        let wrapper = include_str!("wrapper.sh");
        let bytes = self.large_file.as_ref().map_or_default(|(_, size)| size.to_string());
        let variables = format!("token={token} seconds={seconds} exclusive={exclusive} bytes={bytes}");
        format!("{variables}\nwrite_files() {{\n{files}\n}}\n{wrapper}main\n")
    }
}

/// Waits until this task may log in, and returns a locked file that reserves its turn until it is dropped.
fn wait_for_login_turn(task: &mut Task<'_>) -> Result<Option<File>, TaskStop> {
    let data_folder = task
        .folder
        .path()
        .parent()
        .and_then(Path::parent)
        .unwrap_or(Path::new("/"));
    let open = |number| {
        File::options()
            .append(true)
            .create(true)
            .open(data_folder.join(format!("login.{number}")))
            .ok()
    };
    // If no lock file can be opened, as on a full disk, there is no limit and the result is `None`.
    let mut files: Vec<File> = (0..LOGINS_MAX).filter_map(open).collect();

    while !files.is_empty() {
        let is_taken = |file: &File| matches!(file.try_lock(), Err(std::fs::TryLockError::WouldBlock));
        if let Some(index) = files.iter().position(|file| !is_taken(file)) {
            return Ok(Some(files.swap_remove(index)));
        }
        // With no file descriptors to watch, this is a sleep that a cancellation cuts short.
        task.wait(LOGIN_POLL_INTERVAL, []);
        task.check_stop()?;
    }
    Ok(None)
}
