//! Writes the output of a step and of its commands. The output goes to the task's log. If the agent started the step by
//! itself, it goes to a file instead: `output.log` of the component, or `scripts.log` of a service's member.
//!
//! A daemon inherits the output pipe of the command that started it, and would die of SIGPIPE without a reader. So a
//! small helper process takes over the pipe until its last writer has exited, and keeps the newest output in
//! `output.log`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, PipeReader, Read, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::DRAIN_VERB;

/// The size in bytes at which `output.log` is renamed to `output.log.1`.
const LOG_BYTES_MAX: u64 = 1 << 20;

/// The most lines of the daemons' output that are copied to the task's log after a failure.
const DAEMON_TAIL_LINES_MAX: usize = 5;
/// The most bytes of the daemons' output that are copied to the task's log after a failure.
const DAEMON_TAIL_BYTES_MAX: usize = 2048;

/// The log of a step.
pub(super) struct StepOutput {
    /// The path of the component's log file.
    file: PathBuf,
    /// True if standard output is the log of a task.
    has_task: bool,
    is_at_line_start: bool,
    /// The length of the component's log file when the step began.
    initial_length: u64,
}

impl StepOutput {
    pub(super) fn new(file: PathBuf, has_task: bool) -> Self {
        let initial_length = fs::metadata(&file).map_or(0, |log| log.len());
        Self {
            file,
            has_task,
            is_at_line_start: true,
            initial_length,
        }
    }

    /// Copies the last lines that daemons wrote during this step to the task's log, because they often say why a daemon
    /// has exited.
    pub(super) fn log_daemon_tail(&mut self) {
        if !self.has_task {
            return;
        }
        let Ok(log) = fs::read(&self.file) else { return };

        // If the log is shorter than when the step began, it was rotated, and all of it is new.
        let appended = usize::try_from(self.initial_length)
            .ok()
            .and_then(|start| log.get(start..))
            .unwrap_or(&log);
        let text = String::from_utf8_lossy(&appended[appended.len().saturating_sub(DAEMON_TAIL_BYTES_MAX)..]);
        let lines: Vec<&str> = text.lines().collect();

        if !lines.is_empty() {
            self.log(&format!("last output of daemons, from {}:", self.file.display()));
            for line in &lines[lines.len().saturating_sub(DAEMON_TAIL_LINES_MAX)..] {
                self.log(&format!("  {line}"));
            }
        }
    }

    /// Appends output to the log. Errors are ignored, so that a step goes on even if its output cannot be written.
    pub(super) fn write(&mut self, bytes: &[u8]) {
        let Some(&last) = bytes.last() else { return };
        self.is_at_line_start = last == b'\n';

        if self.has_task {
            print(bytes);
        } else {
            let _ = append_rotating(&self.file, bytes);
        }
    }

    /// Writes a line break, unless the output is at the start of a line.
    pub(super) fn end_line(&mut self) {
        if !self.is_at_line_start {
            self.write(b"\n");
        }
    }

    /// Writes a message on a line of its own.
    pub(super) fn log(&mut self, line: &str) {
        self.end_line();
        self.write(format!("{line}\n").as_bytes());
    }

    /// Returns the command of the helper process that takes over a daemon's pipe, and copies it to the log file.
    pub(super) fn drain_command(&self, pipe: PipeReader) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("hearsay").args(["step", DRAIN_VERB]).arg(&self.file);
        command
            .env_clear()
            .current_dir("/")
            .process_group(0)
            .stdin(pipe)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    }
}

/// Copies a pipe to a log file until the pipe is closed. Output for which the disk has no room is dropped.
pub(super) fn drain(mut pipe: impl Read, file: &Path) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        match pipe.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return,
            Ok(length) => drop(append_rotating(file, &buffer[..length])),
        }
    }
}

/// Appends to a log file, and rotates it first if it is full. The file is opened for each write, because several
/// processes write and rotate it.
fn append_rotating(file: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::metadata(file).is_ok_and(|log| log.len() >= LOG_BYTES_MAX) {
        fs::rename(file, file.with_added_extension("1"))?;
    }
    File::options().append(true).create(true).open(file)?.write_all(bytes)
}

/// Writes to standard output, which the task's runner process copies to the task's log. Errors are ignored, because the
/// runner may be gone.
pub(super) fn print(bytes: &[u8]) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(bytes).and_then(|()| out.flush());
}

/// Joins a text into one line, with a space in place of line breaks and control characters.
pub(super) fn one_line(text: &str) -> String {
    let words = text
        .split(hearsay_base::terminal::is_unsafe)
        .map(str::trim)
        .filter(|part| !part.is_empty());
    words.collect::<Vec<_>>().join(" ")
}
