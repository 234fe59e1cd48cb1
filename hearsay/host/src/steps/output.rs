//! The destinations of what steps and their commands write.
//!
//! A daemon keeps the pipe of the command that started it. Without a reader it would die of SIGPIPE, so a small process
//! takes over the pipe until its last writer has ended, and keeps the newest output in the component's `output.log`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, PipeReader, Read, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::DRAIN;

/// Length at which `output.log` replaces `output.log.1`.
const LOG_MAX: u64 = 1 << 20;

/// Most output of daemons that is repeated after a failure.
const REPEATED_LINES: usize = 5;
const REPEATED_BYTES: usize = 2048;

/// The log of a step.
pub(super) struct Output {
    /// The component's log.
    file: PathBuf,
    /// True if standard output is the log of a task.
    has_task: bool,
    is_at_line_start: bool,
    /// Length of the component's log when the step began.
    known: u64,
}

impl Output {
    pub(super) fn new(file: PathBuf, has_task: bool) -> Self {
        let known = fs::metadata(&file).map_or(0, |log| log.len());
        Self { file, has_task, is_at_line_start: true, known }
    }

    /// Copies the last lines that daemons wrote during this step to the task's log. They often say why one has ended.
    pub(super) fn repeat_daemons(&mut self) {
        let Some(log) = self.has_task.then(|| fs::read(&self.file).ok()).flatten() else { return };
        // A shorter log was rotated.
        let new = usize::try_from(self.known).ok().and_then(|known| log.get(known..)).unwrap_or(&log);
        let text = String::from_utf8_lossy(&new[new.len().saturating_sub(REPEATED_BYTES)..]);
        let lines: Vec<&str> = text.lines().collect();
        if !lines.is_empty() {
            self.say(&format!("last output of daemons, from {}:", self.file.display()));
            lines[lines.len().saturating_sub(REPEATED_LINES)..].iter().for_each(|line| self.say(&format!("  {line}")));
        }
    }

    /// Appends output. A step goes on if nobody takes it.
    pub(super) fn write(&mut self, bytes: &[u8]) {
        let Some(&last) = bytes.last() else { return };
        self.is_at_line_start = last == b'\n';
        if self.has_task {
            print(bytes);
        } else {
            let _ = append(&self.file, bytes);
        }
    }

    pub(super) fn end_line(&mut self) {
        if !self.is_at_line_start {
            self.write(b"\n");
        }
    }

    pub(super) fn say(&mut self, line: &str) {
        self.end_line();
        self.write(format!("{line}\n").as_bytes());
    }

    /// Returns the command that takes over a pipe.
    pub(super) fn keeper(&self, pipe: PipeReader) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("hearsay").args(["step", DRAIN]).arg(&self.file);
        command.env_clear().current_dir("/").process_group(0).stdin(pipe).stdout(Stdio::null()).stderr(Stdio::null());
        command
    }
}

/// Copies a pipe to a log until its end. Output for which the disk has no room is dropped.
pub(super) fn drain(mut pipe: impl Read, file: &Path) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        match pipe.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return,
            Ok(length) => drop(append(file, &buffer[..length])),
        }
    }
}

/// Opens the log each time, since several processes write and rotate it.
fn append(file: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::metadata(file).is_ok_and(|log| log.len() >= LOG_MAX) {
        fs::rename(file, file.with_added_extension("1"))?;
    }
    File::options().append(true).create(true).open(file)?.write_all(bytes)
}

/// Writes to the log of the task, if its runner still takes it.
pub(super) fn print(bytes: &[u8]) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(bytes).and_then(|()| out.flush());
}

/// Returns a text without line breaks and control characters.
pub(super) fn one_line(text: &str) -> String {
    let words = text.split(base::terminal::is_unsafe).map(str::trim).filter(|part| !part.is_empty());
    words.collect::<Vec<_>>().join(" ")
}
