//! Finds and signals the processes that a command has started, by reading `/proc`.
//!
//! Processes are found as descendants of a known process, or by a *mark*: an environment variable that they inherit.
//! There is a mark for each order, and for each command of a step.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use rustix::io::{Errno, retry_on_intr};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, getpid, kill_process, pidfd_open, pidfd_send_signal, waitid,
};

/// The file in an order's folder that identifies the process of its command.
const COMMAND_FILE: &str = "command";

/// The environment variable that marks the processes of an order. Its value is the order's folder.
pub(super) const TASK_MARK: &str = "HEARSAY_TASK";

/// The environment variable that marks the commands of a step. Its value begins with a prefix that identifies the step.
pub(super) const STEP_MARK: &str = "HEARSAY_STEP";

/// A snapshot of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Process {
    pid: i32,
    parent: i32,
    /// The start time, in clock ticks since boot. It distinguishes this process from a later one with the same id.
    start_ticks: u64,
    /// True if the process has exited, and its parent has not yet reaped it.
    is_zombie: bool,
}

impl Process {
    /// Reads `/proc/PID/stat`. Returns `None` if there is no such process.
    fn read(pid: i32) -> Option<Self> {
        let text = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The second field is the name, which may have spaces and parentheses.
        let name_end = text.iter().rposition(|&byte| byte == b')')?;
        let mut fields = str::from_utf8(&text[name_end + 1..]).ok()?.split_ascii_whitespace();

        let state = fields.next()?;
        let parent = fields.next()?.parse().ok()?;
        // Field 20 is the number of threads, and field 22 the start time. The state `Z` alone is not enough, because
        // the main thread may be a zombie while other threads still hold files and ports.
        let threads: u32 = fields.nth(15)?.parse().ok()?;
        let is_zombie = threads <= 1 && state == "Z";
        let start_ticks = fields.nth(1)?.parse().ok()?;
        Some(Self { pid, parent, start_ticks, is_zombie })
    }

    pub(super) fn pid(self) -> i32 {
        self.pid
    }

    pub(super) fn is_alive(self) -> bool {
        Self::read(self.pid).is_some_and(|process| process.start_ticks == self.start_ticks && !process.is_zombie)
    }

    /// Returns a text that identifies this process uniquely, even across reboots.
    fn unique_id(self, boot: &str) -> String {
        format!("{} {} {boot}", self.pid, self.start_ticks)
    }

    /// Sends a signal to this process, unless it has exited or its id has been reused.
    ///
    /// Linux before 5.3 has no pidfd, and a seccomp filter may forbid it. The signal is then sent by process id, just
    /// after checking that the id still belongs to this process.
    pub(super) fn signal(self, signal: Signal) {
        let Some(pid) = Pid::from_raw(self.pid) else { return };
        let pidfd = pidfd_open(pid, PidfdFlags::empty());
        let is_same_process = Self::read(self.pid).is_some_and(|process| process.start_ticks == self.start_ticks);
        if !is_same_process {
            return;
        }

        let sent = pidfd.and_then(|pidfd| pidfd_send_signal(pidfd, signal));
        if sent.is_err_and(|error| error != Errno::SRCH) {
            let _ = kill_process(pid, signal);
        }
    }

    /// Returns whether an entry `NAME=value` of the process's environment satisfies `is_mark`. Processes in other PID
    /// namespaces never match, because a container may use the same path in its own marks.
    fn has_mark(self, is_mark: impl Fn(&[u8]) -> bool) -> bool {
        let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
        let environment = fs::read(format!("/proc/{}/environ", self.pid)).unwrap_or_default();
        environment.split(|&byte| byte == 0).any(is_mark) && namespace(&self.pid.to_string()) == namespace("self")
    }
}

/// Returns a text that changes when the machine reboots. A container has the boot id of its machine, so the start time
/// of process 1 is included too.
pub(super) fn boot_identity() -> io::Result<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let init = Process::read(1).ok_or_else(|| io::Error::other("cannot read /proc/1/stat"))?;
    Ok(format!("{} {}", boot.trim(), init.start_ticks))
}

/// Returns a descriptor that becomes readable when a child exits. The child is not reaped.
pub(super) fn watch_exit(child: Pid) -> io::Result<OwnedFd> {
    pidfd_open(child, PidfdFlags::empty()).or_else(|_| {
        // Without pidfd, a thread waits for the child and then closes a pipe.
        let (reader, writer) = io::pipe()?;
        std::thread::Builder::new().spawn(move || {
            let _ = retry_on_intr(|| waitid(WaitId::Pid(child), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT));
            drop(writer);
        })?;
        Ok(reader.into())
    })
}

/// Returns all descendants of `root`.
pub(super) fn descendants(root: Pid) -> io::Result<Vec<Process>> {
    Ok(descendants_among(&all_processes()?, [root.as_raw_pid()].into()))
}

/// Records the process of a command in its order's folder. The mark is not enough, because the command may clear its
/// environment.
pub(super) fn record_command(command: Pid, folder: &Path) {
    if let (Some(process), Ok(boot)) = (Process::read(command.as_raw_pid()), boot_identity()) {
        // On a full disk the error is ignored, and only the mark identifies the processes.
        let _ = fs::write(folder.join(COMMAND_FILE), process.unique_id(&boot));
    }
}

/// Returns the process that `record_command` has recorded in `folder`, if it is among `candidates` and alive.
pub(super) fn recorded_command(folder: &Path, candidates: &[Process]) -> Option<Process> {
    let command = fs::read_to_string(folder.join(COMMAND_FILE)).ok()?;
    let boot = boot_identity().ok()?;
    let is_command = |process: &Process| command == process.unique_id(&boot) && !process.is_zombie;
    candidates.iter().copied().find(is_command)
}

/// Returns the processes that the order with this folder has left running: its command, all processes with its mark,
/// and their descendants.
pub(super) fn left_by_order(folder: &Path) -> io::Result<Vec<Process>> {
    let all = all_processes()?;
    let mark = [TASK_MARK.as_bytes(), b"=", folder.as_os_str().as_bytes()].concat();
    let command = fs::read_to_string(folder.join(COMMAND_FILE)).unwrap_or_default();
    let boot = boot_identity().unwrap_or_default();
    let is_command = |process: &Process| command == process.unique_id(&boot);

    let marked: Vec<Process> = all
        .iter()
        .copied()
        .filter(|process| is_command(process) || process.has_mark(|variable| variable == mark))
        .collect();
    let below = descendants_among(&all, marked.iter().map(|process| process.pid).collect());
    Ok([marked, below].concat())
}

/// Returns the processes whose step mark begins with `mark`, and their descendants.
///
/// This process and its ancestors are left out, because a script of an update may have started the agent itself.
pub(super) fn with_step_mark(mark: &str) -> io::Result<Vec<Process>> {
    let mut all = all_processes()?;
    let mut ancestor = getpid().as_raw_pid();
    while let Some(index) = all.iter().position(|process| process.pid == ancestor) {
        ancestor = all.swap_remove(index).parent;
    }

    let mark = format!("{STEP_MARK}={mark}");
    let marked: Vec<Process> = all
        .iter()
        .copied()
        .filter(|process| process.has_mark(|variable| variable.starts_with(mark.as_bytes())))
        .collect();
    let below = descendants_among(&all, marked.iter().map(|process| process.pid).collect());
    Ok([marked, below].concat())
}

fn all_processes() -> io::Result<Vec<Process>> {
    let pid = |entry: fs::DirEntry| entry.file_name().to_str()?.parse().ok();
    Ok(fs::read_dir("/proc")?
        .filter_map(|entry| Process::read(pid(entry.ok()?)?))
        .collect())
}

/// Returns the descendants of `parents`, without the parents themselves.
fn descendants_among(all: &[Process], mut parents: BTreeSet<i32>) -> Vec<Process> {
    let mut found = Vec::new();
    loop {
        let found_before = found.len();
        for process in all {
            if parents.contains(&process.parent) && parents.insert(process.pid) {
                found.push(*process);
            }
        }
        if found.len() == found_before {
            return found;
        }
    }
}
