//! The machines and processes of the control plane's simulation. A process implements [`System`], through which the
//! real host logic does its IO, on a simulated disk.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::Result;
use hearsay_control::host::System;
use hearsay_control::session::Order;

use super::disk::{Disk, File};
use super::updates::UpdateSite;

/// The disk of a machine, and the commands that run there.
#[derive(Debug)]
pub(super) struct Machine {
    /// The installed software, and the steps of updates that are changing it.
    pub(super) update_site: UpdateSite,
    pub(super) disk: Disk,
    /// The running commands, by the folder of their order.
    pub(super) commands: BTreeMap<PathBuf, Command>,
    /// The runners that the agent has just started, each as the folder and the open file of its order.
    pub(super) new_runners: Vec<(PathBuf, File)>,
    /// True if a runner has asked for a reboot, which follows in the same simulation step.
    pub(super) is_shutting_down: bool,
    /// The folders of the orders for which the machine has rebooted.
    pub(super) reboot_orders: BTreeSet<PathBuf>,
}

impl Machine {
    pub(super) fn new() -> Self {
        Self {
            update_site: UpdateSite::default(),
            disk: Disk::new(),
            commands: BTreeMap::new(),
            new_runners: Vec::new(),
            is_shutting_down: false,
            reboot_orders: BTreeSet::new(),
        }
    }

    /// Returns the number of the last order, and the orders that are still on the disk. Unlike an agent that loads its
    /// orders, this changes nothing on the disk.
    pub(super) fn orders(&self) -> (u64, Vec<Order>) {
        let names = self.disk.list(Path::new("orders")).unwrap_or_default();
        // Skip names that are not numbers, such as the folder `new`.
        let numbers: Vec<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
        let read = |number: &u64| {
            self.disk
                .read(&Path::new("orders").join(number.to_string()).join("order"))
        };
        let orders = numbers
            .iter()
            .filter_map(|number| serde_json::from_slice(&read(number).ok()?).ok())
            .collect();
        (numbers.into_iter().max().unwrap_or(0), orders)
    }
}

/// A running command.
#[derive(Debug)]
pub(super) struct Command {
    /// Name of its task.
    pub(super) task: String,
    pub(super) is_exclusive: bool,
}

/// The process of an agent or a runner. It may die at any disk operation.
#[derive(Debug, Clone)]
pub(super) struct Process {
    machine: Rc<RefCell<Machine>>,
    /// The number of disk operations until the process dies, counting the fatal one. `None` if no death is scheduled.
    operations_left: Rc<Cell<Option<u64>>>,
}

impl Process {
    pub(super) fn new(machine: &Rc<RefCell<Machine>>) -> Self {
        Self {
            machine: Rc::clone(machine),
            operations_left: Rc::default(),
        }
    }

    /// Makes the process die at its `operations`-th disk operation from now.
    pub(super) fn die_after(&self, operations: u64) {
        self.operations_left.set(Some(operations));
    }

    /// Cancels [`die_after`](Self::die_after).
    pub(super) fn cancel_death(&self) {
        self.operations_left.set(None);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.operations_left.get() == Some(0)
    }

    /// Performs one disk operation. If the process is dead or dies now, the operation fails and has no effect.
    fn with_disk<T>(&self, operation: impl FnOnce(&mut Disk) -> io::Result<T>) -> io::Result<T> {
        if let Some(left) = self.operations_left.get() {
            self.operations_left.set(Some(left.saturating_sub(1)));
            if left <= 1 {
                return Err(io::Error::other("the process is dead"));
            }
        }
        operation(&mut self.machine.borrow_mut().disk)
    }

    /// Appends to the log of the order in `folder`. The log is one file with all the output, and ends early if the disk
    /// is full.
    pub(super) fn write_log(&self, folder: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = folder.join("log");
        self.with_disk(|disk| {
            if disk.is_full {
                return Err(io::ErrorKind::StorageFull.into());
            }

            if !disk.exists(&file) {
                disk.create(&file, &[])?;
            }
            let content = [&disk.read(&file)?, bytes].concat();
            disk.write(&file, &content)
        })
    }
}

impl System for Process {
    type File = File;
    type Runner = ();

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        self.with_disk(|disk| disk.list(folder))
    }

    fn exists(&self, path: &Path) -> bool {
        self.machine.borrow().disk.exists(path)
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        self.with_disk(|disk| disk.read(file)).map(|content| content.to_vec())
    }

    fn is_locked(&self, file: &Path) -> io::Result<bool> {
        self.with_disk(|disk| disk.is_locked(file))
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.create_folder(folder))
    }

    fn create(&self, file: &Path, content: &[u8]) -> io::Result<File> {
        let created = self.with_disk(|disk| disk.create(file, content))?;
        self.with_disk(|disk| disk.sync(file))?;
        Ok(created)
    }

    fn reserve(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        self.with_disk(|disk| disk.create(file, content)).map(drop)
    }

    fn overwrite(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        self.with_disk(|disk| disk.write(file, content))?;
        self.with_disk(|disk| disk.sync(file))
    }

    fn rename(&self, old: &Path, new: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.rename(old, new))
    }

    fn sync(&self, folder: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.sync(folder))
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.remove(file))
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        for name in self.list(folder)? {
            self.remove(&folder.join(name))?;
        }
        self.remove(folder)
    }

    fn read_log(&self, folder: &Path, offset: u64, max: u64) -> io::Result<Option<(u64, Vec<u8>)>> {
        let file = folder.join("log");
        if !self.exists(&file) {
            return Ok(None);
        }

        let log = self.read(&file)?;
        let rest = log.get(offset as usize..).filter(|rest| !rest.is_empty());
        Ok(rest.map(|rest| (offset, rest[..rest.len().min(max as usize)].to_vec())))
    }

    fn log_length(&self, folder: &Path) -> io::Result<u64> {
        let file = folder.join("log");
        if self.exists(&file) {
            self.read(&file).map(|log| log.len() as u64)
        } else {
            Ok(0)
        }
    }

    fn start_runner(&self, folder: &Path, order: File) -> io::Result<()> {
        // The empty operation makes this call fail if the process is dead.
        self.with_disk(|_| Ok(()))?;
        self.machine.borrow_mut().new_runners.push((folder.to_owned(), order));
        Ok(())
    }

    fn reap(&self, (): &mut ()) {}

    /// Kills the processes that the order in `folder` has left behind. Returns whether there were any.
    fn kill_left(&self, folder: &Path) -> io::Result<bool> {
        // The empty operation makes this call fail if the process is dead.
        self.with_disk(|_| Ok(()))?;
        let mut machine = self.machine.borrow_mut();
        let killed_command = machine.commands.remove(folder).is_some();
        let killed_step = machine.update_site.kill(&folder.to_string_lossy());
        Ok(killed_command || killed_step)
    }

    /// Returns `None` if the order has not asked the machine to reboot. No agent runs between that and the reboot.
    fn has_restarted(&self, folder: &Path) -> io::Result<Option<bool>> {
        Ok(self.machine.borrow().reboot_orders.contains(folder).then_some(true))
    }

    /// Does nothing. A real system undoes here what the dead runner of an order has left half done.
    fn undo(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn facts(&self, _: &Path) -> String {
        let mut facts = serde_json::json!(self.machine.borrow().update_site.facts());
        facts["services"] = serde_json::json!(self.machine.borrow().update_site.member_reports());
        facts.to_string()
    }
}

#[cfg(test)]
mod tests {
    use hearsay_control::host::{Host, Orders};
    use hearsay_control::session::ToHost;
    use hearsay_seeds::RandomStream;

    use super::*;

    fn machine() -> Rc<RefCell<Machine>> {
        Rc::new(RefCell::new(Machine::new()))
    }

    fn last_order(machine: &Rc<RefCell<Machine>>) -> u64 {
        Orders::open(Process::new(machine), Path::new("")).unwrap().0.last()
    }

    #[test]
    fn an_order_that_an_agent_has_found_survives_a_power_failure() {
        let mut found = 0;
        // Let the first agent die at each of its disk operations in turn. With the highest counts, it survives.
        for uses in 1..30 {
            for seed in 0..20 {
                let machine = machine();
                let process = Process::new(&machine);
                let mut host = Host::open(process.clone(), Path::new("")).unwrap();

                process.die_after(uses);
                host.handle(ToHost::Order(Order {
                    number: 7,
                    action: String::new(),
                    variables: BTreeMap::new(),
                    timeout_seconds: 1,
                    exclusive: false,
                }));
                drop(host);

                // The next agent reports its last order to the server, so a power failure must not take that order
                // back.
                let last = last_order(&machine);
                machine
                    .borrow_mut()
                    .disk
                    .lose_power(&mut RandomStream::new(seed, "test"));
                assert!(
                    last_order(&machine) >= last,
                    "the first agent died after {uses} uses of the disk"
                );
                found += last;
            }
        }

        assert!(found > 0);
    }
}
