//! One `ssh` process, with a shell on the remote machine that reads scripts from standard input.
//!
//! The shell sends *reports*, such as an exit code, as lines of standard output that begin with a random marker. So the
//! greeting of a login script cannot be mistaken for a command's output, and a daemon that keeps standard output open
//! cannot delay the command's end.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileExt as _;
use std::process::{Child, ChildStderr, ChildStdout, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::RemoteMachine;
use crate::names;
use crate::processes::TASK_MARK;
use crate::task::{Task, TaskStop};

/// The time within which a new shell must report. `ConnectTimeout` covers neither the login nor the login scripts.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The time that `ssh` has to print its error message after its standard output has closed.
const LAST_ERROR_TIMEOUT: Duration = Duration::from_secs(1);

/// The most bytes that are read at once.
const READ_BYTES_MAX: usize = 64 << 10;
/// The most bytes that are kept of the messages of `ssh`, and of the output before an awaited report.
const TAIL_BYTES_MAX: usize = 4096;

/// A connection to a remote shell. Dropping it kills `ssh`.
pub(super) struct SshConnection {
    ssh: Child,
    /// The queue for standard input. A thread does the writing, because the remote side may not be reading. Dropping
    /// the sender closes standard input.
    input: Option<Sender<InputPart>>,
    /// Tells the writing thread to stop in the middle of a file.
    is_aborted: Arc<AtomicBool>,
    stdout: Option<ChildStdout>,
    stderr: Option<ChildStderr>,
    /// The end of what `ssh` has written to standard error.
    stderr_tail: Vec<u8>,
    /// A random word that identifies this connection. A report consists of U+0001, this word, a space and one line of
    /// text.
    pub(super) token: String,
    /// Output that is held back, because it may be the beginning of a report.
    held_output: Vec<u8>,
}

/// A piece of the remote shell's standard input.
enum InputPart {
    Script(String),
    File(Arc<File>),
}

impl SshConnection {
    /// Logs in, and waits until the remote shell is ready. After an error, nothing has run on the machine.
    pub(super) fn open(remote: &RemoteMachine, task: Option<&mut Task<'_>>) -> Result<Self, TaskStop> {
        let mut command = remote.command();
        // This environment variable marks `ssh` as one of the task's processes.
        command.envs(task.as_ref().map(|task| (TASK_MARK, task.folder.path())));
        let token = names::random().context("cannot draw a name")?;
        let ssh = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut ssh = ssh.map_err(|error| anyhow!("cannot run `ssh`: {error}. Install OpenSSH's client"))?;

        let (input, parts) = channel();
        let stdin = ssh.stdin.take();
        let is_aborted = Arc::<AtomicBool>::default();
        let mut connection = Self {
            input: Some(input),
            is_aborted: Arc::clone(&is_aborted),
            stdout: ssh.stdout.take(),
            stderr: ssh.stderr.take(),
            ssh,
            stderr_tail: Vec::new(),
            token,
            held_output: Vec::new(),
        };

        let write_input = move || {
            stdin.map(|mut stdin| {
                parts
                    .iter()
                    .try_for_each(|part| write_part(part, &mut stdin, &is_aborted))
            })
        };
        std::thread::Builder::new()
            .spawn(write_input)
            .context("cannot start a thread")?;

        connection.set_up_shell(&format!("cannot log in to {}", remote.destination), task)?;
        Ok(connection)
    }

    /// Defines the function `report` in a new remote shell, and waits for its first report. An error message begins
    /// with `failure`.
    pub(super) fn set_up_shell(&mut self, failure: &str, task: Option<&mut Task<'_>>) -> Result<(), TaskStop> {
        self.send_script(format!(
            "report() {{ printf '\\001%s %s\\n' {} \"$1\"; }}; report ready\n",
            self.token
        ));
        self.await_report(failure, task).map(drop)
    }

    /// Waits up to `LOGIN_TIMEOUT` for a report, at a stage when no command is running yet. Returns the end of the
    /// output before the report, and the report's text. An error message begins with `failure`.
    pub(super) fn await_report(
        &mut self,
        failure: &str,
        mut task: Option<&mut Task<'_>>,
    ) -> Result<(String, String), TaskStop> {
        let deadline = Instant::now() + LOGIN_TIMEOUT;
        let mut output_tail = Vec::new();
        loop {
            let (output, report) = self.read(deadline, task.as_deref_mut());
            output_tail.extend(output);
            output_tail.drain(..output_tail.len().saturating_sub(TAIL_BYTES_MAX));
            if let Some(report) = report {
                return Ok((String::from_utf8_lossy(&output_tail).into_owned(), report));
            }

            if let Some(task) = &task {
                task.check_stop()?;
            }
            if self.is_closed() {
                return Err(anyhow!("{failure}: {}", self.close_reason()).into());
            } else if Instant::now() >= deadline {
                return Err(anyhow!("{failure}: no shell within {} s", LOGIN_TIMEOUT.as_secs()).into());
            }
        }
    }

    /// Queues a script for the remote shell.
    pub(super) fn send_script(&self, script: String) {
        // An error is ignored, because the end of the output shows that `ssh` has exited.
        let _ = self.input.as_ref().map(|input| input.send(InputPart::Script(script)));
    }

    /// Queues the raw content of a file. A remote command must be reading standard input, or the shell would run the
    /// content.
    pub(super) fn send_file(&self, file: Arc<File>) {
        let _ = self.input.as_ref().map(|input| input.send(InputPart::File(file)));
    }

    /// Closes standard input, even in the middle of a file.
    pub(super) fn close_input(&mut self) {
        self.is_aborted.store(true, Ordering::Relaxed);
        self.input = None;
    }

    pub(super) fn is_closed(&self) -> bool {
        self.stdout.is_none()
    }

    /// Waits for output until `deadline`, but may return earlier. Returns the output, and the text of the report that
    /// follows it, if there is a complete one.
    pub(super) fn read(&mut self, deadline: Instant, task: Option<&mut Task<'_>>) -> (Vec<u8>, Option<String>) {
        let timeout = deadline.saturating_duration_since(Instant::now());
        let sources = [
            self.stdout.as_ref().map(AsFd::as_fd),
            self.stderr.as_ref().map(AsFd::as_fd),
        ];
        let [has_output, has_errors] =
            task.map_or_else(|| poll_readable(timeout, sources), |task| task.wait(timeout, sources));

        if has_output {
            read_available(&mut self.stdout, &mut self.held_output);
        }
        if has_errors {
            read_available(&mut self.stderr, &mut self.stderr_tail);
            self.stderr_tail
                .drain(..self.stderr_tail.len().saturating_sub(TAIL_BYTES_MAX));
        }

        split_off_report(&mut self.held_output, format!("\u{1}{} ", self.token).as_bytes())
    }

    /// Returns the reason why the connection has ended: the last two lines that `ssh` has written to standard error.
    pub(super) fn close_reason(&mut self) -> String {
        let deadline = Instant::now() + LAST_ERROR_TIMEOUT;
        while self.stderr.is_some() && Instant::now() < deadline {
            self.read(deadline, None);
        }

        let stderr = String::from_utf8_lossy(&self.stderr_tail);
        let lines: Vec<&str> = stderr.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        if lines.is_empty() {
            "the connection has ended".to_owned()
        } else {
            lines[lines.len().saturating_sub(2)..].join(" ")
        }
    }
}

impl Drop for SshConnection {
    fn drop(&mut self) {
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
    }
}

/// Writes one piece of standard input. Writing a file stops early if `is_aborted` is set.
fn write_part(part: InputPart, to: &mut impl Write, is_aborted: &AtomicBool) -> io::Result<()> {
    let file = match part {
        InputPart::Script(text) => return to.write_all(text.as_bytes()),
        InputPart::File(file) => file,
    };

    let mut bytes = vec![0; READ_BYTES_MAX];
    let mut offset = 0;
    while !is_aborted.load(Ordering::Relaxed)
        && let length @ 1.. = file.read_at(&mut bytes, offset)?
    {
        to.write_all(&bytes[..length])?;
        offset += length as u64;
    }
    Ok(())
}

/// Like [`Task::wait`], for callers that have no task. Returns for each source whether it is readable.
fn poll_readable(timeout: Duration, sources: [Option<BorrowedFd<'_>>; 2]) -> [bool; 2] {
    let timeout = Timespec {
        tv_sec: timeout.as_secs().cast_signed(),
        tv_nsec: timeout.subsec_nanos().into(),
    };
    let mut poll_fds: Vec<_> = sources
        .iter()
        .flatten()
        .map(|&source| PollFd::from_borrowed_fd(source, PollFlags::IN))
        .collect();
    let _ = poll(&mut poll_fds, Some(&timeout));

    let mut ready = poll_fds.iter().map(|source| !source.revents().is_empty());
    sources.map(|source| source.is_some() && ready.next() == Some(true))
}

/// Appends the bytes that a pipe has ready to `to`. Closes the pipe at end of file or after an error.
fn read_available(pipe: &mut Option<impl Read>, to: &mut Vec<u8>) {
    let mut bytes = vec![0; READ_BYTES_MAX];
    match pipe.as_mut().map_or(Ok(0), |pipe| pipe.read(&mut bytes)) {
        Ok(0) | Err(_) => *pipe = None,
        Ok(length) => to.extend(&bytes[..length]),
    }
}

/// Removes and returns the output before a report, and the report's text if its line is complete. Bytes that may still
/// become a report stay in `bytes`.
fn split_off_report(bytes: &mut Vec<u8>, marker: &[u8]) -> (Vec<u8>, Option<String>) {
    let may_begin = |&at: &usize| bytes[at..].iter().zip(marker).all(|(byte, wanted)| byte == wanted);
    let start = (0..bytes.len()).find(may_begin).unwrap_or(bytes.len());
    let output = bytes.drain(..start).collect();

    let end = bytes.iter().position(|&byte| byte == b'\n');
    let line = end.map(|end| bytes.drain(..=end).take(end).skip(marker.len()).collect::<Vec<u8>>());
    (output, line.map(|line| String::from_utf8_lossy(&line).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::split_off_report;

    #[test]
    fn a_report_is_found_wherever_the_stream_is_cut() {
        let stream = b"a\x01to\n\x01\x01token 17\nlate";
        for size in 1..=stream.len() {
            let mut held = Vec::new();
            let mut output = Vec::new();
            let report = stream.chunks(size).find_map(|chunk| {
                held.extend(chunk);
                let (bytes, report) = split_off_report(&mut held, b"\x01token ");
                output.extend(bytes);
                report
            });

            assert_eq!(
                (&output[..], report.as_deref()),
                (&b"a\x01to\n\x01"[..], Some("17")),
                "{size}"
            );
        }
    }
}
