//! Injects random faults into the control plane's simulation. Each seed enables a random subset of the kinds of faults.

use std::time::Duration;

use hearsay_control::engine::Request;
use hearsay_control::model::time::Time;
use hearsay_seeds::RandomStream;

use super::world::World;

/// The kinds of faults, each with its usual rate per 1000 simulation steps and its name in the statistics.
const FAULT_KINDS: [(FaultKind, u64, &str); 15] = [
    (FaultKind::ServerDies, 4, "the server dies"),
    (FaultKind::ServerLosesPower, 2, "the server loses power"),
    (FaultKind::AgentDies, 10, "an agent dies"),
    (FaultKind::RunnerDies, 10, "a runner dies"),
    (FaultKind::MachineLosesPower, 4, "a machine loses power"),
    (FaultKind::LinkBreaks, 30, "a link breaks"),
    (FaultKind::HostIsCutOff, 8, "a host is cut off"),
    (FaultKind::AgentStalls, 8, "an agent stands still"),
    (FaultKind::DiskIsFull, 8, "a disk is full"),
    (FaultKind::DiskHasRoom, 30, "a disk has room"),
    (FaultKind::HostSeemsDead, 20, "a living host is called dead"),
    (FaultKind::HostIsRemoved, 3, "a host is removed"),
    (FaultKind::HostIsReinstalled, 2, "a machine gets a new disk"),
    (FaultKind::ClockJumps, 4, "the wall clock jumps"),
    (FaultKind::BackupOrRestore, 10, "an old database or machine comes back"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultKind {
    ServerDies,
    ServerLosesPower,
    AgentDies,
    RunnerDies,
    MachineLosesPower,
    LinkBreaks,
    HostIsCutOff,
    AgentStalls,
    DiskIsFull,
    /// Ends the fault `DiskIsFull`. It is enabled in every run.
    DiskHasRoom,
    HostSeemsDead,
    HostIsRemoved,
    HostIsReinstalled,
    ClockJumps,
    /// Takes a backup of the server's database or of a host's disk, or restores the backup that was taken earlier.
    BackupOrRestore,
    /// Kills a process that performs a step of an update, such as the installation.
    StepDies,
    /// Suspends a process that performs a step of an update.
    StepStalls,
    /// Makes a host's member of a service exit, for a while.
    MemberCrashes,
}

/// The faults that are enabled in one run.
#[derive(Debug)]
pub(super) struct Faults {
    kinds: Vec<(FaultKind, u64, &'static str)>,
    /// True if this run restores backups of the server's database, false if it restores backups of the hosts' disks. No
    /// run does both, because together they may run a command twice.
    restores_database: bool,
}

impl Faults {
    /// Chooses the faults of a run at random. The argument of `chance` is a probability in per cent.
    pub(super) fn draw(draw: &mut RandomStream) -> Self {
        let kinds = FAULT_KINDS
            .into_iter()
            .filter(|&(kind, ..)| kind == FaultKind::DiskHasRoom || draw.chance(60))
            .collect();
        Self { kinds, restores_database: draw.chance(50) }
    }

    /// Adapts the faults to a run with updates. The steps of updates can also die and stall, and in some seeds faults
    /// become rare enough that updates succeed. No backup is restored, because it would not know of later updates.
    pub(super) fn adapt_to_updates(&mut self, draw: &mut RandomStream) {
        self.kinds.retain(|&(kind, ..)| kind != FaultKind::BackupOrRestore);
        self.kinds.push((FaultKind::StepDies, 40, "a step dies"));
        if draw.chance(60) {
            self.kinds.push((FaultKind::StepStalls, 60, "a step stalls"));
        }

        if draw.chance(60) {
            self.kinds.push((FaultKind::MemberCrashes, 20, "a member crashes"));
        }

        let divisor = draw.pick(&[1, 1, 2, 4]);
        for (_, rate, _) in self
            .kinds
            .iter_mut()
            .filter(|(kind, ..)| *kind != FaultKind::DiskHasRoom)
        {
            *rate /= divisor;
        }
    }
}

impl World {
    /// Gives each enabled kind of fault one chance to happen, on a random host.
    pub(super) fn inject_faults(&mut self) {
        for i in 0..self.faults.kinds.len() {
            let (kind, per_mille, name) = self.faults.kinds[i];
            if self.context.fault_per_mille(per_mille) {
                let index = self.context.draw.below(self.hosts.len() as u64) as usize;
                if self.apply_fault(kind, index) {
                    self.context.count_event(name, &self.hosts[index].name);
                }
            }
        }
    }

    /// Applies a fault to the server or to the host at `index`. Returns false if nothing failed, for example because
    /// there was no process to kill.
    fn apply_fault(&mut self, kind: FaultKind, index: usize) -> bool {
        let Self {
            context,
            network,
            server,
            hosts,
            alive: seems_alive,
            faults,
            ..
        } = self;
        let host = &mut hosts[index];
        let now = context.now.steady;
        let until = now
            + context
                .draw
                .duration_between(Duration::from_secs(1), Duration::from_secs(90));

        match kind {
            // The server restarts after a random time of at most 60 s.
            FaultKind::ServerDies => server.crash(context, network, Duration::from_secs(60)),
            FaultKind::ServerLosesPower => server.lose_power(context, network),
            FaultKind::AgentDies => host.kill_agent(context, network),
            FaultKind::RunnerDies => return host.kill_runner(context),
            // `update_site` holds the machine's installed software and the steps that are changing it.
            FaultKind::StepDies => return host.machine.borrow_mut().update_site.kill_step(&mut context.draw),
            FaultKind::StepStalls => {
                let has_step = host
                    .machine
                    .borrow_mut()
                    .update_site
                    .stall_step(&mut context.draw, until);
                // An overloaded machine also misses its heartbeats, and may recover before the step does.
                if has_step && context.draw.chance(50) {
                    network.cut(&host.name, now, &mut context.draw);
                    host.cut_until = now + context.draw.duration_between(Duration::ZERO, until - now);
                    seems_alive[index] = false;
                }
                return has_step;
            }
            FaultKind::MemberCrashes => return host.machine.borrow().update_site.crash_member(until),
            FaultKind::MachineLosesPower => host.lose_power(context, network),
            FaultKind::LinkBreaks => network.cut(&host.name, now, &mut context.draw),
            FaultKind::HostIsCutOff => {
                network.cut(&host.name, now, &mut context.draw);
                host.cut_until = until;
            }
            FaultKind::AgentStalls => host.stalled_until = until,
            FaultKind::DiskIsFull => host.machine.borrow_mut().disk.is_full = true,
            FaultKind::DiskHasRoom => return std::mem::take(&mut host.machine.borrow_mut().disk.is_full),
            FaultKind::HostSeemsDead => seems_alive[index] = false,
            FaultKind::HostIsRemoved => server.request(
                context,
                Request::Remove { who: "ivan".to_owned(), host: host.name.clone() },
            ),
            FaultKind::HostIsReinstalled => host.reinstall(context, network),
            FaultKind::ClockJumps => {
                let Time(wall) = context.now.wall;
                let two_hours_ms = 7_200_000;
                let jump = context.draw.below(two_hours_ms);
                context.now.wall = Time(if context.draw.chance(50) {
                    wall + jump
                } else {
                    wall - jump
                });
            }
            FaultKind::BackupOrRestore if faults.restores_database => {
                return server.back_up_or_restore(context, network);
            }
            FaultKind::BackupOrRestore => return self.back_up_or_restore_disk(index),
        }
        true
    }

    /// Takes a backup of a host's disk if there is none, and otherwise tries to restore the backup. Returns whether it
    /// was restored.
    fn back_up_or_restore_disk(&mut self, index: usize) -> bool {
        let Self { context, network, server, hosts, .. } = self;
        let host = &mut hosts[index];
        let Some(disk) = host.backup.take() else {
            // The backup has what the disk would have after a power failure at this moment.
            let mut disk = host.machine.borrow().disk.clone();
            disk.lose_power(&mut context.draw);
            host.backup = Some(disk);
            return false;
        };

        // Restore only if the server knows of every order (task) that has arrived at the host. Otherwise nothing could
        // keep that order from running again.
        let seen_order = server.store.hosts.get(&host.name).map(|row| row.seen_order);
        let (last_order, _) = host.machine.borrow().orders();
        let is_known = seen_order.is_none_or(|seen_order| seen_order >= last_order);
        if is_known {
            host.restore_disk(context, network, disk);
        }
        is_known
    }
}
