//! Implements `System`, through which the host's state machine reaches files and processes, for the real machine. The
//! simulator has another implementation.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::Result;
use hearsay_base::stored;
use hearsay_control::host::System;
use rustix::process::Signal;

use super::command::step_environment;
use super::{facts, log, processes, reboot, runner, wake};

/// The machine on which this process runs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Machine;

/// The folder of an order on this machine.
pub(super) type OrderFolder<'a> = hearsay_control::host::Folder<'a, Machine>;

impl System for Machine {
    type File = File;
    type Runner = Child;

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(folder)?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn is_missing(&self, path: &Path) -> bool {
        stored::is_missing(path)
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        fs::read(file)
    }

    fn is_locked(&self, file: &Path) -> io::Result<bool> {
        match File::open(file)?.try_lock() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(folder)
    }

    fn create(&self, file: &Path, content: &[u8]) -> io::Result<File> {
        let mut file = File::options().read(true).write(true).create_new(true).open(file)?;
        file.write_all(content)?;
        file.rewind()?;
        file.sync_all()?;
        file.try_lock()?;
        Ok(file)
    }

    /// Creates a file only to reserve disk space, so its content is not synced.
    fn reserve(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        File::create_new(file)?.write_all(content)
    }

    fn overwrite(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        let mut file = File::options().write(true).open(file)?;
        file.write_all(content)?;
        file.sync_all()
    }

    fn rename(&self, old: &Path, new: &Path) -> io::Result<()> {
        fs::rename(old, new)
    }

    fn sync(&self, folder: &Path) -> io::Result<()> {
        hearsay_base::atomic::sync_folder(folder)
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        fs::remove_file(file)
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        fs::remove_dir_all(folder)
    }

    fn read_log(&self, folder: &Path, offset: u64, max: u64) -> io::Result<Option<(u64, Vec<u8>)>> {
        log::read(folder, offset, usize::try_from(max).unwrap_or(0))
    }

    fn log_length(&self, folder: &Path) -> io::Result<u64> {
        log::length(folder)
    }

    fn start_runner(&self, folder: &Path, order: File) -> io::Result<Child> {
        // `/proc/self/exe` still works after an upgrade has removed the running program from its usual path.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("hearsay").arg("runner").arg(folder);

        // The runner's standard output is a pipe that wakes the agent. Without that pipe, the agent polls.
        let output = wake::create_for_agent(folder).map_or_else(|_| Stdio::null(), Stdio::from);
        command.env_clear().envs(step_environment());
        command
            .current_dir("/")
            .stdin(order)
            .stdout(output)
            .stderr(Stdio::null())
            .spawn()
    }

    fn wake_runner(&self, folder: &Path) {
        wake::notify_runner(folder);
    }

    fn reap(&self, runner: &mut Child) {
        let _ = runner.wait();
    }

    /// Kills the processes that an order has left behind, and returns whether there were any.
    fn kill_left(&self, folder: &Path) -> io::Result<bool> {
        let left = processes::left_by_order(folder)?;
        left.iter().for_each(|process| process.signal(Signal::KILL));
        Ok(!left.is_empty())
    }

    /// Returns whether the machine has rebooted since the order asked it to, or `None` if the order has not asked.
    fn has_restarted(&self, folder: &Path) -> io::Result<Option<bool>> {
        reboot::has_rebooted(&OrderFolder::new(self, folder.to_owned()))
    }

    fn resume_after_reboot(&self, folder: &Path) -> io::Result<Option<Child>> {
        if !reboot::begin_rest(&OrderFolder::new(self, folder.to_owned()))? {
            return Ok(None);
        }

        let order = File::open(folder.join("order"))?;
        order.try_lock()?;
        self.start_runner(folder, order).map(Some)
    }

    /// Undoes what the dead runner of an order has left half done.
    fn undo(&self, folder: &Path) -> Result<()> {
        runner::recover(&OrderFolder::new(self, folder.to_owned()))
    }

    /// Returns facts about the machine as JSON, with the disk space of the file system of `folder`.
    fn facts(&self, folder: &Path) -> String {
        facts::read(folder).to_string()
    }
}
