//! The interface through which a host's logic reaches the operating system.

use std::fmt::Debug;
use std::io;
use std::path::Path;

use anyhow::Result;

/// The files and processes of a machine. The agent implements this with real ones, and the simulator with simulated
/// ones that fail on purpose.
pub trait System {
    /// An open file with a lock. The lock lasts until every process that has the file open has closed it or ended.
    type File: Debug;
    /// A runner that this agent started.
    type Runner: Debug;

    /// Returns the names in a folder.
    fn list(&self, folder: &Path) -> io::Result<Vec<String>>;

    /// Returns whether there is such a file or folder.
    fn exists(&self, path: &Path) -> bool;

    /// Returns whether a path is certainly absent. A path that cannot be examined neither exists nor is missing.
    fn is_missing(&self, path: &Path) -> bool {
        !self.exists(path)
    }

    /// Returns the content of a file.
    fn read(&self, file: &Path) -> io::Result<Vec<u8>>;

    /// Returns whether some process has the lock of a file.
    fn is_locked(&self, file: &Path) -> io::Result<bool>;

    /// Creates a folder.
    fn create_folder(&self, folder: &Path) -> io::Result<()>;

    /// Creates a file, locks it, and syncs its content to the disk.
    fn create(&self, file: &Path, content: &[u8]) -> io::Result<Self::File>;

    /// Creates a file only to reserve disk space. Its content may be lost in a power failure.
    fn reserve(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        self.create(file, content).map(drop)
    }

    /// Overwrites a file with content of the same length, which needs no further disk space, and syncs it to the disk.
    fn overwrite(&self, file: &Path, content: &[u8]) -> io::Result<()>;

    /// Renames a file or folder.
    fn rename(&self, old: &Path, new: &Path) -> io::Result<()>;

    /// Syncs the entries of a folder to the disk.
    fn sync(&self, folder: &Path) -> io::Result<()>;

    /// Deletes a file.
    fn remove(&self, file: &Path) -> io::Result<()>;

    /// Deletes a folder with all that is in it.
    fn remove_folder(&self, folder: &Path) -> io::Result<()>;

    /// Reads at most `max` bytes of an order's log, starting at `offset`, or after the gap if the log has a gap there.
    /// Returns the actual offset and the bytes, or `None` at the end of the log.
    fn read_log(&self, folder: &Path, offset: u64, max: u64) -> io::Result<Option<(u64, Vec<u8>)>>;

    /// Returns the offset just past the last byte of an order's log.
    fn log_length(&self, folder: &Path) -> io::Result<u64>;

    /// Starts the runner of an order. The runner inherits the order's open file, and with it the lock.
    fn start_runner(&self, folder: &Path, order: Self::File) -> io::Result<Self::Runner>;

    /// Makes the runner of an order check for a cancellation at once. Otherwise it would notice one within a second.
    fn wake_runner(&self, _folder: &Path) {}

    /// Cleans up after a runner that has ended.
    fn reap(&self, runner: &mut Self::Runner);

    /// Kills the processes that an order has left behind, and returns whether there were any.
    fn kill_left(&self, folder: &Path) -> io::Result<bool>;

    /// Returns whether the machine has rebooted since the order in `folder` asked it to. Returns `None` if the order is
    /// not a reboot, or has not got that far.
    fn has_restarted(&self, folder: &Path) -> io::Result<Option<bool>>;

    /// Starts a second runner for an order that has rebooted the machine, and has work left. Returns `None` for any
    /// other order, and does so at most once for each.
    fn resume_after_reboot(&self, _folder: &Path) -> io::Result<Option<Self::Runner>> {
        Ok(None)
    }

    /// Undoes what the dead runner of an order has left half done. The error describes what could not be undone.
    fn undo(&self, folder: &Path) -> Result<()>;

    /// Returns facts about the machine as JSON. The figures for disk space refer to the file system of `folder`.
    fn facts(&self, folder: &Path) -> String;
}
