//! The process of a program, with its three pipes.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::Stdio;
use std::time::Duration;

use event_log::clock::now_ns;
use event_log::lines::{LineError, LineReader};
use event_log::token;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::session::excerpt;
use crate::application::{NODE_VARIABLE, guard, join_group};

/// Longest line of a program: more than the response to a read of all events.
const LINE_MAX: usize = 4 << 20;

/// Most lines that wait for the adapter. Further ones wait in the pipe.
const LINES_MAX: usize = 64;

/// Bytes of standard error that are kept for the message about a failure.
const TAIL_MAX: usize = 4_096;

/// Time limit for a program to exit after the end of its output.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A line of the program with the time at which it was read, or the reason why there are no more.
pub(super) type Line = Result<(u64, Vec<u8>), LineError>;

/// A running program. It is killed when this is dropped, and when the adapter's process ends.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    /// `None` once the program has closed it.
    stdin: Option<ChildStdin>,
    pub(super) lines: mpsc::Receiver<Line>,
    tail: watch::Receiver<Vec<u8>>,
    _guard: Option<Child>,
}

impl Process {
    pub(super) fn start(node: &str, program: &OsString, arguments: &[OsString]) -> io::Result<Self> {
        let guard = guard(None)?;
        let mut command = Command::new(program);
        command.args(arguments).env(NODE_VARIABLE, node).env_remove(token::VARIABLE).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = join_group(&mut command, guard.as_ref()).spawn()?;
        let (sender, lines) = mpsc::channel(LINES_MAX);
        let (keeper, tail) = watch::channel(Vec::new());
        tokio::spawn(read_lines(child.stdout.take().expect("it is a pipe"), sender));
        tokio::spawn(copy_errors(child.stderr.take().expect("it is a pipe"), keeper));
        Ok(Self { stdin: child.stdin.take(), child, lines, tail, _guard: guard })
    }

    /// Waits for the next line, and meanwhile writes `input` and removes what was written. `None` after the last line.
    /// It can be cancelled.
    pub(super) async fn exchange(&mut self, input: &mut Vec<u8>) -> Option<Line> {
        while let Some(stdin) = self.stdin.as_mut().filter(|_| !input.is_empty()) {
            tokio::select! {
                biased;
                written = stdin.write(input) => match written {
                    Ok(len) => drop(input.drain(..len)),
                    // Its output ends too, or its next response is overdue.
                    Err(_) => self.stdin = None,
                },
                line = self.lines.recv() => return line,
            }
        }
        self.lines.recv().await
    }

    /// Describes the end of the program's output.
    pub(super) async fn end(&mut self) -> String {
        let end = match timeout(EXIT_TIMEOUT, self.child.wait()).await {
            Ok(Ok(status)) => format!("ended with {status}"),
            _ => "closed its standard output".to_owned(),
        };
        // The sender is dropped at the end of standard error.
        let _ = timeout(EXIT_TIMEOUT, self.tail.wait_for(|_| false)).await;
        let tail = self.tail.borrow();
        match tail.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().filter(|line| !line.is_empty()) {
            Some(line) => format!("{end}; its last line on standard error: {}", excerpt(line)),
            None => end,
        }
    }
}

async fn read_lines(stdout: ChildStdout, lines: mpsc::Sender<Line>) {
    let mut reader = LineReader::new(stdout);
    reader.set_length_max(LINE_MAX);
    while let Some(line) = reader.next().await.transpose() {
        let is_last = line.is_err();
        if lines.send(line.map(|line| (now_ns(), line.to_vec()))).await.is_err() || is_last {
            return;
        }
    }
}

/// Copies the program's standard error to the node's log, and keeps its end.
async fn copy_errors(mut stderr: ChildStderr, tail: watch::Sender<Vec<u8>>) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(len @ 1..) = stderr.read(&mut buffer).await {
        let _ = io::stderr().write_all(&buffer[..len]);
        tail.send_modify(|tail| {
            tail.extend_from_slice(&buffer[..len]);
            tail.drain(..tail.len().saturating_sub(TAIL_MAX));
        });
    }
}
