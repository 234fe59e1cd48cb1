//! Stores a host's orders on disk, one folder for each order.
//!
//! The host *forgets* an order once the server has saved the result and the log.
//!
//! ```text
//! orders/57/
//!   order        the order as JSON. Its lock is held for as long as the order waits or its runner lives
//!   cancel       exists once the order is cancelled
//!   result.new   room for the result, so a disk that fills up later cannot lose it
//!   result       how the order ended
//!   log.0        output of the command
//! ```
//!
//! The newest folder stays when its order is forgotten, because its name records the highest order number that this
//! host has ever accepted.

use std::io;
use std::path::{Path, PathBuf};

use super::System;
use crate::model::text;
use crate::session::{Order, Outcome, TaskResult};

/// The disk space that is reserved for a result, in bytes.
const RESULT_BYTES_MAX: usize = 4096;

/// The maximum length of the reason in a result, in bytes. Escaping for JSON can make it six times as long.
const REASON_BYTES_MAX: usize = 512;

/// All orders of this host.
#[derive(Debug)]
pub struct Orders<S> {
    pub(super) system: S,
    path: PathBuf,
    /// The highest order number that this host has ever accepted, or 0 if it has accepted none.
    last_number: u64,
}

/// The folder of one order.
#[derive(Debug)]
pub struct Folder<'a, S> {
    system: &'a S,
    path: PathBuf,
}

impl<S: System> Orders<S> {
    /// Opens the folder `orders` below `data`, and creates it if necessary. Also returns the numbers of the orders that
    /// are not forgotten.
    ///
    /// Fails without deleting anything if an order or its result is unreadable.
    pub fn open(system: S, data: &Path) -> io::Result<(Self, Vec<u64>)> {
        let path = data.join("orders");
        if !system.exists(&path) {
            system.create_folder(&path)?;
        }

        // The previous agent may have died before it synced its last order. Without these syncs, the server might hear
        // of an order that a later power failure loses, and would then refuse this host.
        system.sync(data)?;
        system.sync(&path)?;

        let mut numbers: Vec<u64> = system
            .list(&path)?
            .iter()
            .filter_map(|name| name.parse().ok())
            .collect();
        numbers.sort_unstable();
        let orders = Self {
            system,
            path,
            last_number: numbers.last().copied().unwrap_or(0),
        };

        let (open, forgotten): (Vec<u64>, _) = numbers
            .into_iter()
            .partition(|&number| orders.folder(number).has_order());
        open.iter()
            .try_for_each(|&number| orders.folder(number).check_readable())?;
        forgotten
            .into_iter()
            .try_for_each(|number| orders.remove_remains(number))?;
        Ok((orders, open))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the highest number that this host ever accepted.
    pub fn last(&self) -> u64 {
        self.last_number
    }

    pub(super) fn folder(&self, number: u64) -> Folder<'_, S> {
        Folder::new(&self.system, self.path.join(number.to_string()))
    }

    /// Saves a new order, and returns its locked file. After an error this host does not have the order.
    pub(super) fn accept(&mut self, order: &Order) -> io::Result<S::File> {
        let temporary = self.path.join("new");
        let folder = self.folder(order.number).path;
        let saved = self.save(order, &temporary, &folder);
        if saved.is_err() {
            // Errors are ignored, because whatever cannot be removed now is found at the next start. Such an order
            // never runs, since nothing holds its lock.
            let _ = self.system.remove_folder(&temporary);
            let _ = self.system.remove_folder(&folder);
            return saved;
        }

        // If the previous order is forgotten, its folder was only kept to record the highest number.
        let previous = std::mem::replace(&mut self.last_number, order.number);
        if previous > 0 && !self.folder(previous).has_order() {
            let _ = self.remove_remains(previous);
        }
        saved
    }

    /// Writes an order into the temporary folder `new` and renames that to `folder`, so that the order appears
    /// atomically. Returns the order's locked file.
    fn save(&self, order: &Order, new: &Path, folder: &Path) -> io::Result<S::File> {
        let system = &self.system;
        if system.exists(new) {
            system.remove_folder(new)?;
        }
        system.create_folder(new)?;

        // These files are created in advance, so that a full disk cannot keep the order from ending or being cancelled.
        system.reserve(&new.join("result.new"), &[b' '; RESULT_BYTES_MAX])?;
        system.reserve(&new.join("cancel.new"), &[])?;
        let file = system.create(&new.join("order"), &serde_json::to_vec(order)?)?;

        system.sync(new)?;
        system.rename(new, folder)?;
        system.sync(&self.path)?;
        Ok(file)
    }

    /// Deletes an order whose result and log are safe at the server.
    pub(super) fn forget(&self, number: u64) -> io::Result<()> {
        self.folder(number).check_readable()?;
        // The file `order` is removed first. Without it the order no longer exists, whatever else remains in its
        // folder.
        self.system.remove(&self.folder(number).order_path())?;
        self.remove_remains(number)
    }

    /// Deletes what is left of a forgotten order. The newest folder is only emptied, because its name records the
    /// highest number.
    fn remove_remains(&self, number: u64) -> io::Result<()> {
        let folder = self.folder(number).path;
        if number < self.last_number {
            return self.system.remove_folder(&folder);
        }
        self.system
            .list(&folder)?
            .iter()
            .try_for_each(|name| self.system.remove(&folder.join(name)))
    }
}

impl<'a, S: System> Folder<'a, S> {
    /// Returns a handle for the order folder at `path`, without accessing the disk.
    pub fn new(system: &'a S, path: PathBuf) -> Self {
        Self { system, path }
    }

    /// Returns the folder's path, which also serves to identify the processes of the order.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the file that holds the order.
    fn order_path(&self) -> PathBuf {
        self.path.join("order")
    }

    fn has_order(&self) -> bool {
        !self.system.is_missing(&self.order_path())
    }

    /// Fails if the order or its result is unreadable. A crash cannot cause that, because both files are synced before
    /// they are renamed.
    fn check_readable(&self) -> io::Result<()> {
        let explain = |name: &str, error: io::Error| {
            let file = self.path.join(name);
            let folder = self.path.display();
            let remedy = format!("Repair it, or give up the order: move all files out of {folder} and keep the folder");
            io::Error::new(error.kind(), format!("{}: {error}. {remedy}", file.display()))
        };
        self.read_order().map_err(|error| explain("order", error))?;
        self.read_result().map(drop).map_err(|error| explain("result", error))
    }

    /// Returns the order.
    pub fn read_order(&self) -> io::Result<Order> {
        Ok(serde_json::from_slice(&self.system.read(&self.order_path())?)?)
    }

    /// Returns whether the order's file is locked, which means that the order is waiting or running.
    pub(super) fn is_locked(&self) -> io::Result<bool> {
        self.system.is_locked(&self.order_path())
    }

    /// Marks the order as cancelled, and wakes its runner.
    pub(super) fn cancel(&self) -> io::Result<()> {
        if self.is_cancelled() {
            return Ok(());
        }
        self.system
            .rename(&self.path.join("cancel.new"), &self.path.join("cancel"))?;
        self.system.wake_runner(&self.path);
        Ok(())
    }

    /// Returns whether the order is cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.system.exists(&self.path.join("cancel"))
    }

    /// Returns the result, if there is one.
    pub(super) fn read_result(&self) -> io::Result<Option<TaskResult>> {
        let file = self.path.join("result");
        // Checked before the read, because a runner may write the result in between.
        let was_missing = self.system.is_missing(&file);

        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        match self.system.read(&file) {
            Ok(text) => serde_json::from_slice(&text).map(Some).map_err(invalid),
            Err(error) if was_missing && error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the result into the space that was reserved for it. The result appears completely or not at all.
    pub fn write_result(&self, result: &TaskResult) -> io::Result<()> {
        let new = self.path.join("result.new");
        let mut text = serde_json::to_vec(result)?;
        text.resize(RESULT_BYTES_MAX, b' ');

        self.system.overwrite(&new, &text)?;
        self.system.rename(&new, &self.path.join("result"))?;
        self.system.sync(&self.path)
    }
}

/// Returns the result of an order that has no exit code.
#[must_use]
pub fn without_code(order: u64, outcome: Outcome, reason: &str, log_bytes: u64) -> TaskResult {
    TaskResult {
        order,
        outcome,
        exit_code: 0,
        reason: text::clean(reason, REASON_BYTES_MAX),
        log_bytes,
    }
}
