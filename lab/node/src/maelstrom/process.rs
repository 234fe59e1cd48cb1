//! Runs a user's Maelstrom program as a child process of the adapter. Messages travel as lines on the program's
//! standard input and output. Its standard error is copied to the node's log.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::Stdio;
use std::time::Duration;

use gossip_records::clock::now_ns;
use gossip_records::lines::{LineError, LineReader};
use gossip_records::program::{LINE_BYTES_MAX, excerpt};
use gossip_records::token;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::application::{NODE_VARIABLE, join_group, spawn_guard};

/// The maximum number of lines that are queued for the adapter. Further lines wait in the pipe.
const QUEUED_LINES_MAX: usize = 64;

/// Bytes of standard error that are kept for the message about a failure.
const STDERR_TAIL_MAX: usize = 4_096;

/// Time limit for a program to exit after the end of its output.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A line of the program's output with the time in nanoseconds at which it was read, or the error that ended the
/// reading.
pub(super) type OutputLine = Result<(u64, Vec<u8>), LineError>;

/// A running program. It is killed when this is dropped, and when the adapter's process ends.
#[derive(Debug)]
pub(super) struct ProgramProcess {
    child: Child,
    /// The program's standard input. `None` once the program has closed it.
    stdin: Option<ChildStdin>,
    pub(super) lines: mpsc::Receiver<OutputLine>,
    /// The last `STDERR_TAIL_MAX` bytes of the program's standard error.
    stderr_tail: watch::Receiver<Vec<u8>>,
    /// A helper process that kills the program's process group when the adapter's process ends.
    guard: Option<Child>,
    is_stopped: bool,
}

impl ProgramProcess {
    /// Starts the program, and the tasks that read its output. `node` is the node's name in the experiment's plan.
    pub(super) fn start(node: &str, program: &OsString, arguments: &[OsString]) -> io::Result<Self> {
        // The program runs in the guard's process group.
        let folder_to_remove = None;
        let guard = spawn_guard(folder_to_remove)?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env(NODE_VARIABLE, node)
            .env_remove(token::VARIABLE)
            .kill_on_drop(true);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = join_group(&mut command, guard.as_ref()).spawn()?;

        let (line_sender, lines) = mpsc::channel(QUEUED_LINES_MAX);
        let (tail_sender, tail) = watch::channel(Vec::new());
        tokio::spawn(read_lines(child.stdout.take().expect("it is a pipe"), line_sender));
        tokio::spawn(copy_stderr(child.stderr.take().expect("it is a pipe"), tail_sender));
        Ok(Self {
            stdin: child.stdin.take(),
            child,
            lines,
            stderr_tail: tail,
            guard,
            is_stopped: false,
        })
    }

    /// Stops the program and all processes that it has started, or lets them continue.
    pub(super) fn set_stopped(&mut self, is_stopped: bool) {
        if std::mem::replace(&mut self.is_stopped, is_stopped) == is_stopped {
            return;
        }

        let pid = |process: &Child| Pid::from_raw(process.id()?.cast_signed());
        let guard = self.guard.as_ref().and_then(pid);
        let signal = if is_stopped { Signal::STOP } else { Signal::CONT };

        // Errors are ignored, because the end of the program is noticed at its output.
        if let Some(group) = guard.or(pid(&self.child)) {
            let _ = kill_process_group(group, signal);
        }
        // The guard must keep running, in case the adapter ends during the pause.
        if let Some(guard) = guard {
            let _ = kill_process(guard, Signal::CONT);
        }
    }

    /// Waits for the next line of output, and returns `None` after the last line. Meanwhile it writes `input` to the
    /// program, and removes the written bytes from `input`. The method is cancel-safe.
    pub(super) async fn exchange(&mut self, input: &mut Vec<u8>) -> Option<OutputLine> {
        while let Some(stdin) = self.stdin.as_mut().filter(|_| !input.is_empty()) {
            tokio::select! {
                biased;
                written = stdin.write(input) => match written {
                    Ok(len) => drop(input.drain(..len)),
                    // The failure is noticed elsewhere: either the program's output ends too, or its next response
                    // becomes overdue.
                    Err(_) => self.stdin = None,
                },
                line = self.lines.recv() => return line,
            }
        }
        self.lines.recv().await
    }

    /// Describes why the program's output has ended, with its exit status and its last line on standard error if they
    /// are available.
    pub(super) async fn describe_end(&mut self) -> String {
        let end = match timeout(EXIT_TIMEOUT, self.child.wait()).await {
            Ok(Ok(status)) => format!("ended with {status}"),
            _ => "closed its standard output".to_owned(),
        };

        // This waits for the end of standard error: the condition is never true, so the wait ends when the sender is
        // dropped.
        let _ = timeout(EXIT_TIMEOUT, self.stderr_tail.wait_for(|_| false)).await;
        let tail = self.stderr_tail.borrow();
        let last_line = tail.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
        match last_line.filter(|line| !line.is_empty()) {
            Some(line) => format!("{end}; its last line on standard error: {}", excerpt(line)),
            None => end,
        }
    }
}

/// Passes each line of the program's output on to `lines`, with the time at which it was read.
async fn read_lines(stdout: ChildStdout, lines: mpsc::Sender<OutputLine>) {
    let mut reader = LineReader::new(stdout);
    reader.set_length_max(LINE_BYTES_MAX);
    while let Some(line) = reader.next().await.transpose() {
        let is_last = line.is_err();
        let stamped = line.map(|line| (now_ns(), line.to_vec()));
        if lines.send(stamped).await.is_err() || is_last {
            return;
        }
    }
}

/// Copies the program's standard error to the node's log, and keeps the last `STDERR_TAIL_MAX` bytes in `tail`.
async fn copy_stderr(mut stderr: ChildStderr, tail: watch::Sender<Vec<u8>>) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(len @ 1..) = stderr.read(&mut buffer).await {
        let _ = io::stderr().write_all(&buffer[..len]);
        tail.send_modify(|tail| {
            tail.extend_from_slice(&buffer[..len]);
            tail.drain(..tail.len().saturating_sub(STDERR_TAIL_MAX));
        });
    }
}
