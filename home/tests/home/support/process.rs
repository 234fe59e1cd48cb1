//! Runs programs in tests and captures their output. A process is killed when its handle is dropped, so that it does
//! not outlive its test.

use std::fs;
use std::process::{Child, Command, ExitStatus, Stdio};

use hearsay_testing::until_seen;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

/// Returns a command for `hearsay-home`, without any `HEARSAY_` variables of the test's environment.
pub(crate) fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hearsay-home"));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HEARSAY_")) {
        command.env_remove(name);
    }
    command
}

/// The exit code and output of a program.
#[derive(Debug)]
pub(crate) struct ProcessOutput {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl ProcessOutput {
    /// Checks that the program succeeded, and returns its output.
    #[track_caller]
    pub(crate) fn assert_success(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.stdout
    }

    /// Checks that the program failed with this exit code, and that its stderr contains `words`.
    #[track_caller]
    pub(crate) fn assert_failure(&self, code: i32, words: &str) {
        assert!(
            self.code == Some(code) && self.stderr.contains(words),
            "expected {code} and {words:?}, got {self:?}"
        );
    }
}

/// Runs a program until it exits.
#[track_caller]
pub(crate) fn run(command: &mut Command) -> ProcessOutput {
    Process::start(command).finish()
}

/// A running program. Its output goes to files, so that it never waits for a reader.
pub(crate) struct Process {
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> Self {
        let stdout = NamedTempFile::new().unwrap();
        command.stdout(stdout.reopen().unwrap());
        Self::spawn(command, stdout)
    }

    /// Starts a program whose output is a pipe without a reader.
    pub(crate) fn start_unread(command: &mut Command) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        Self::spawn(command.stdout(writer), NamedTempFile::new().unwrap())
    }

    fn spawn(command: &mut Command, stdout: NamedTempFile) -> Self {
        let stderr = NamedTempFile::new().unwrap();
        let child = command.stdin(Stdio::null()).stderr(stderr.reopen().unwrap()).spawn();
        Self {
            child: child.unwrap_or_else(|error| panic!("{command:?}: {error}")),
            stdout,
            stderr,
        }
    }

    pub(crate) fn stdout(&self) -> String {
        fs::read_to_string(&self.stdout).unwrap()
    }

    pub(crate) fn stderr(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.stderr).unwrap()).into_owned()
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    #[track_caller]
    pub(crate) fn wait(&mut self) -> ExitStatus {
        until_seen("the program to end", || self.child.try_wait().unwrap(), Option::is_some).unwrap()
    }

    #[track_caller]
    pub(crate) fn finish(mut self) -> ProcessOutput {
        ProcessOutput {
            code: self.wait().code(),
            stdout: self.stdout(),
            stderr: self.stderr(),
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Sends a signal, and waits until the program exits.
    #[track_caller]
    pub(crate) fn stop_with(&mut self, signal: Signal) -> ExitStatus {
        assert!(!self.has_ended(), "the program ended by itself");
        self.signal(signal);
        self.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("log of process {}:\n{:.8000}", self.child.id(), self.stderr());
        }
    }
}
