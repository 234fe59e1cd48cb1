//! The interface between the decisions of a host and its operating system.

use std::fmt::Debug;
use std::io;
use std::path::Path;

/// The files and processes of a machine. An agent has real ones, the simulator others that fail on purpose.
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

    /// Creates a file, locks it, and makes its content safe.
    fn create(&self, file: &Path, content: &[u8]) -> io::Result<Self::File>;

    /// Creates a file that only reserves room on the disk. A power failure may take its content.
    fn reserve(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        self.create(file, content).map(drop)
    }

    /// Replaces the content of a file by one of the same length, which needs no room on the disk, and makes it safe.
    fn overwrite(&self, file: &Path, content: &[u8]) -> io::Result<()>;

    /// Renames a file or folder.
    fn rename(&self, old: &Path, new: &Path) -> io::Result<()>;

    /// Makes the names in a folder safe.
    fn sync(&self, folder: &Path) -> io::Result<()>;

    /// Deletes a file.
    fn remove(&self, file: &Path) -> io::Result<()>;

    /// Deletes a folder with all that is in it.
    fn remove_folder(&self, folder: &Path) -> io::Result<()>;

    /// Returns at most `max` bytes of an order's log from `offset` on, or from where the log goes on after a gap. Returns nothing at the end.
    fn read_log(&self, folder: &Path, offset: u64, max: u64) -> io::Result<Option<(u64, Vec<u8>)>>;

    /// Returns the offset behind the last byte of an order's log.
    fn log_length(&self, folder: &Path) -> io::Result<u64>;

    /// Starts the runner of an order. It gets the open file of the order, and so the lock.
    fn start_runner(&self, folder: &Path, order: Self::File) -> io::Result<Self::Runner>;

    /// Makes the runner of an order look for its cancellation now, and not only within a second.
    fn wake_runner(&self, _folder: &Path) {}

    /// Cleans up after a runner that has ended.
    fn reap(&self, runner: &mut Self::Runner);

    /// Kills the processes that an order has left, and returns whether there were any.
    fn kill_left(&self, folder: &Path) -> io::Result<bool>;

    /// Returns whether the machine has restarted since an order for that. Returns nothing if this is another order, or has not come so far.
    fn has_restarted(&self, folder: &Path) -> io::Result<Option<bool>>;

    /// Undoes what the dead runner of an order left half done. Returns what is impossible as the error.
    fn undo(&self, folder: &Path) -> Result<(), String>;

    /// Returns facts about the machine as JSON.
    fn facts(&self, folder: &Path) -> String;
}
