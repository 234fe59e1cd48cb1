//! Finds and ends the processes of a command.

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

/// Name of the file with the process of an order's command.
const COMMAND: &str = "command";

/// Name of the variable that marks the processes of an order. Its value is the order's folder.
pub(super) const MARK: &str = "HEARSAY_TASK";

/// Name of the variable that marks the commands of a step. Its value begins with the step's mark.
pub(super) const STEP_MARK: &str = "HEARSAY_STEP";

/// A process at the time of the look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Process {
    pid: i32,
    parent: i32,
    /// Time of its start. With it a number that is used again is recognised.
    started: u64,
    /// True if it has ended, and waits for its parent.
    is_zombie: bool,
}

impl Process {
    fn read(pid: i32) -> Option<Self> {
        let text = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The second field is the name, which may have spaces and parentheses.
        let end = text.iter().rposition(|&byte| byte == b')')?;
        let mut fields = str::from_utf8(&text[end + 1..]).ok()?.split_ascii_whitespace();
        let state = fields.next()?;
        let parent = fields.next()?.parse().ok()?;
        // The first thread is a zombie while the others still hold files and ports.
        let is_zombie = fields.nth(15)?.parse::<u32>().ok()? <= 1 && state == "Z";
        Some(Self { pid, parent, started: fields.nth(1)?.parse().ok()?, is_zombie })
    }

    pub(super) fn pid(self) -> i32 {
        self.pid
    }

    pub(super) fn is_alive(self) -> bool {
        Self::read(self.pid).is_some_and(|process| process.started == self.started && !process.is_zombie)
    }

    /// Returns a text that no other process has, also after a restart of the machine.
    fn describe(self, machine_start: &str) -> String {
        format!("{} {} {machine_start}", self.pid, self.started)
    }

    /// Sends a signal to this very process. One that has ended needs none.
    ///
    /// Linux before 5.3 has no pidfd, and a seccomp filter may forbid it. Then the number is used, just after checking
    /// it.
    pub(super) fn signal(self, signal: Signal) {
        let Some(pid) = Pid::from_raw(self.pid) else { return };
        let pidfd = pidfd_open(pid, PidfdFlags::empty());
        if Self::read(self.pid).is_some_and(|process| process.started == self.started)
            && pidfd.and_then(|pidfd| pidfd_send_signal(pidfd, signal)).is_err_and(|error| error != Errno::SRCH)
        {
            let _ = kill_process(pid, signal);
        }
    }

    /// Returns whether it has the mark, and is not in a container that may have the same path.
    fn has_mark(self, is_mark: impl Fn(&[u8]) -> bool) -> bool {
        let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
        let environment = fs::read(format!("/proc/{}/environ", self.pid)).unwrap_or_default();
        environment.split(|&byte| byte == 0).any(is_mark) && namespace(&self.pid.to_string()) == namespace("self")
    }
}

/// Returns a text that changes when the machine restarts. Containers have the boot id of their machine, so the start of
/// process 1 counts as well.
pub(super) fn machine_start() -> io::Result<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let first = Process::read(1).ok_or_else(|| io::Error::other("cannot read /proc/1/stat"))?;
    Ok(format!("{} {}", boot.trim(), first.started))
}

/// Returns a file that becomes readable when a child exits. The child is not reaped.
pub(super) fn watch_exit(child: Pid) -> io::Result<OwnedFd> {
    pidfd_open(child, PidfdFlags::empty()).or_else(|_| {
        let (reader, writer) = io::pipe()?;
        std::thread::Builder::new().spawn(move || {
            let _ = retry_on_intr(|| waitid(WaitId::Pid(child), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT));
            drop(writer);
        })?;
        Ok(reader.into())
    })
}

/// Returns all processes below `root`.
pub(super) fn below(root: Pid) -> io::Result<Vec<Process>> {
    Ok(with_children(&all()?, [root.as_raw_pid()].into()))
}

/// Notes the process of a command. Its environment may be empty, and with it the mark.
pub(super) fn note(command: Pid, folder: &Path) {
    if let (Some(process), Ok(machine)) = (Process::read(command.as_raw_pid()), machine_start()) {
        // On a full disk the mark has to do.
        let _ = fs::write(folder.join(COMMAND), process.describe(&machine));
    }
}

/// Returns the command of a folder, all processes with its mark, and those below them.
pub(super) fn left(folder: &Path) -> io::Result<Vec<Process>> {
    let all = all()?;
    let mark = [MARK.as_bytes(), b"=", folder.as_os_str().as_bytes()].concat();
    let command = fs::read_to_string(folder.join(COMMAND)).unwrap_or_default();
    let machine = machine_start().unwrap_or_default();
    let is_command = |process: &Process| command == process.describe(&machine);
    let marked = all.iter().copied().filter(|process| is_command(process) || process.has_mark(|it| it == mark));
    let marked: Vec<Process> = marked.collect();
    let below = with_children(&all, marked.iter().map(|process| process.pid).collect());
    Ok([marked, below].concat())
}

/// Returns the processes whose step mark begins with `mark`, and those below them.
///
/// This process and those above it are spared: a hook may have started the agent.
pub(super) fn of_step(mark: &str) -> io::Result<Vec<Process>> {
    let mut all = all()?;
    let mut spared = getpid().as_raw_pid();
    while let Some(index) = all.iter().position(|process| process.pid == spared) {
        spared = all.swap_remove(index).parent;
    }
    let mark = format!("{STEP_MARK}={mark}");
    let marked = all.iter().copied().filter(|process| process.has_mark(|it| it.starts_with(mark.as_bytes())));
    let marked: Vec<Process> = marked.collect();
    let below = with_children(&all, marked.iter().map(|process| process.pid).collect());
    Ok([marked, below].concat())
}

fn all() -> io::Result<Vec<Process>> {
    let pid = |entry: fs::DirEntry| entry.file_name().to_str()?.parse().ok();
    Ok(fs::read_dir("/proc")?.filter_map(|entry| Process::read(pid(entry.ok()?)?)).collect())
}

/// Returns the processes below `parents`.
fn with_children(all: &[Process], mut parents: BTreeSet<i32>) -> Vec<Process> {
    let mut found = Vec::new();
    loop {
        let known = found.len();
        for process in all {
            if parents.contains(&process.parent) && parents.insert(process.pid) {
                found.push(*process);
            }
        }
        if found.len() == known {
            return found;
        }
    }
}
