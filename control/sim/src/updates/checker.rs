//! Checks the properties of updates in the control plane's simulation, by comparing what the server reports with what
//! the machines really did.
//!
//! - `all_or_none`: hosts have the version that the server reports, durably and from then on.
//! - `order`: no service stops before all hosts have prepared, and only canaries install before all canaries succeeded.
//! - `parallel`: at most `parallel` healthy hosts are changing.
//! - `install`: no install runs twice, at the same time as a restore, or after its own restore.
//! - `debt`: each update ends, and every host that began to install is restored or reported.
//! - `fixed`: all hosts of an update or a patch install the same version.
//! - `leader`: the host of a service's leader installs after the other hosts of that service.
//! - `members`: no step succeeds after its update has broken a member of a service that was serving.
//! - `units`: after a configuration or its restore, a unit has read the files, and runs if it did before.
//! - `reboot`: a successful patch has rebooted the hosts that needed it, and no patch reboots a host twice.

use std::collections::BTreeMap;

use hearsay_control::fleet::FleetChange;
use hearsay_control::model::job::JobId;
use hearsay_control::model::patch::RebootRule;
use hearsay_control::model::step::Ticket;
use hearsay_control::model::update::{HostState, State, Update, UpdateHost};

use super::software::{FileVersions, MachineEvent};
use super::{UpdateSite, UpdateTables};
use crate::checkers::Verdict;
use crate::host::Host;
use crate::store::Store;

/// The progress of one host in one update.
#[derive(Debug, Default)]
struct HostProgress {
    /// The files that the host had when it prepared. `None` until it has prepared.
    old_files: Option<FileVersions>,
    /// True once the host has begun to install.
    has_begun: bool,
    is_installed: bool,
    has_begun_restore: bool,
    is_restored: bool,
    /// True if the host's restore left the version of a later update in place.
    is_kept: bool,
    /// True if the installed packages take effect only after a reboot.
    needs_reboot: bool,
    has_rebooted: bool,
    /// The host's state as the server last saved it.
    saved_state: Option<HostState>,
    /// The mark (the identifier of the process) of the step that last stopped the service.
    mark: Option<String>,
}

/// The record of what the machines have done, and of what the server has reported about them.
#[derive(Debug, Default)]
pub(in super::super) struct UpdateChecker {
    /// The progress of each host, by the update's ticket and the host's name.
    progress: BTreeMap<(Ticket, String), HostProgress>,
    /// The files that each host must have, according to the server's reports so far.
    expected_files: BTreeMap<String, FileVersions>,
    /// The version that the first host of each update has installed.
    versions: BTreeMap<Ticket, String>,
}

/// A verdict with the name of its property.
pub(super) type NamedVerdict = Result<(), (&'static str, String)>;

pub(super) fn require(property: &'static str, holds: bool, violation: impl FnOnce() -> String) -> NamedVerdict {
    if holds { Ok(()) } else { Err((property, violation())) }
}

/// Calls `inspect` with the software and the running steps of the host with this name.
fn with_site<T>(hosts: &[Host], name: &str, inspect: impl FnOnce(&UpdateSite) -> T) -> T {
    let host = hosts
        .iter()
        .find(|host| host.name == name)
        .expect("a host of this world");
    inspect(&host.machine.borrow().update_site)
}

/// Returns whether the server still waits for the step with this mark.
pub(super) fn is_task_open(store: &Store, host: &str, mark: &str) -> bool {
    // The mark of a step is the folder of its order, which ends in the order's number.
    let order = mark.rsplit_once('/').and_then(|(_, number)| number.parse().ok());
    order
        .and_then(|order| store.task_of_order(host, order))
        .is_some_and(|saved| saved.task.state.is_open())
}

impl UpdateChecker {
    fn progress_mut(&mut self, ticket: &Ticket, host: &str) -> &mut HostProgress {
        self.progress.entry((ticket.clone(), host.to_owned())).or_default()
    }

    /// Checks what the machines did since the last call.
    pub(in super::super) fn check_events(&mut self, store: &Store, hosts: &[Host]) -> NamedVerdict {
        for host in hosts {
            let events = std::mem::take(&mut host.machine.borrow().update_site.software_mut().events);
            for (ticket, event) in events {
                self.on_machine_event(store, hosts, store.updates.update_by_ticket(&ticket), &host.name, event)?;
            }
        }
        Ok(())
    }

    /// Records one thing that a host did in an update, and checks it.
    fn on_machine_event(
        &mut self,
        store: &Store,
        hosts: &[Host],
        update: &Update,
        host: &str,
        event: MachineEvent,
    ) -> NamedVerdict {
        let id = update.id;
        let progress = self.progress_mut(&update.ticket, host);

        match event {
            MachineEvent::Prepared(files) => progress.old_files = Some(files),
            MachineEvent::Installed => progress.is_installed = true,
            MachineEvent::Restored => progress.is_restored = true,
            MachineEvent::NewerVersionKept => progress.is_kept = true,
            MachineEvent::RebootNeeded => progress.needs_reboot = true,
            MachineEvent::Rebooted => {
                let is_first = !std::mem::replace(&mut progress.has_rebooted, true);
                require("reboot", is_first && progress.is_installed, || {
                    format!("patch {id} reboots {host} twice, or before its installation")
                })?;
            }
            MachineEvent::BrokenMemberAccepted => {
                return Err((
                    "members",
                    format!("update {id} has broken the member on {host}, and goes on"),
                ));
            }
            MachineEvent::UnitLeftBehind => {
                return Err((
                    "units",
                    format!("update {id} has left the unit on {host} stopped, or with other files"),
                ));
            }
            MachineEvent::FileWritten(version) => {
                require("install", !progress.is_restored, || {
                    format!("{host} installs {id} after its restore")
                })?;
                let first = self
                    .versions
                    .entry(update.ticket.clone())
                    .or_insert_with(|| version.clone());
                require("fixed", *first == version, || {
                    format!("{id} installs {first}, and {version} on {host}")
                })?;
            }
            MachineEvent::InstallStarted(mark) => {
                require("install", !progress.has_begun, || {
                    format!("{host} installs update {id} again")
                })?;
                progress.has_begun = true;
                progress.mark = Some(mark);
                self.expected_files.remove(host);
                self.note_undone_patches(&store.updates, update, host);
                self.check_order(&store.updates, update, host)?;
                self.check_leader_last(&store.updates, update, host)?;
                self.check_parallel(store, hosts, update)?;
            }
            MachineEvent::RestoreStarted(mark) => {
                progress.has_begun_restore = true;
                let other_mark = progress
                    .mark
                    .replace(mark.clone())
                    .filter(|other_mark| *other_mark != mark);
                // `scripts` are the maintainer scripts of packages, which can outlive a killed step.
                let is_alone = with_site(hosts, host, |site| {
                    site.software()
                        .scripts
                        .iter()
                        .all(|script| script.ticket != update.ticket)
                        && other_mark.is_none_or(|other_mark| !site.is_running(&other_mark))
                });
                require("install", is_alone, || {
                    format!("{host} restores update {id} beside another of its steps")
                })?;
                self.check_parallel(store, hosts, update)?;
            }
        }
        Ok(())
    }

    /// Notes the patches that `host` has undone before it begins to install `update`.
    ///
    /// An agent may restore a patch by itself, without the server learning of it. If the server's own restore comes
    /// after `update`, it has nothing left to do, and rightly leaves the version of `update` in place.
    fn note_undone_patches(&mut self, tables: &UpdateTables, update: &Update, host: &str) {
        let found_files = self.progress_mut(&update.ticket, host).old_files.clone();

        for patch in tables.updates.values().filter(|other| other.release.is_patch()) {
            let progress = self.progress_mut(&patch.ticket, host);
            let is_undone = progress.has_begun_restore && progress.old_files == found_files;
            progress.is_kept |= is_undone;
        }
    }

    /// Checks that `host` may begin to install: all hosts have prepared, and all canaries have succeeded unless `host`
    /// is a canary itself.
    fn check_order(&mut self, tables: &UpdateTables, update: &Update, host: &str) -> NamedVerdict {
        let is_canary = tables.hosts(update.id).any(|row| row.host == host && row.canary);
        for row in tables.hosts(update.id).filter(|row| row.state != HostState::Skipped) {
            let progress = self.progress_mut(&update.ticket, &row.host);
            let other = &row.host;
            require("order", progress.old_files.is_some(), || {
                format!("{host} installs before {other} has prepared")
            })?;
            let may_follow = is_canary || !row.canary || progress.is_installed;
            require("order", may_follow, || {
                format!("{host} installs, and the canary {other} has not succeeded")
            })?;
        }
        Ok(())
    }

    /// Checks that `host` does not begin to install before the other hosts of its service, if it alone has reported
    /// that it leads.
    fn check_leader_last(&mut self, tables: &UpdateTables, update: &Update, host: &str) -> NamedVerdict {
        let leaders = Vec::from_iter(tables.hosts(update.id).filter(|row| !row.notes.leads.is_empty()));
        if !matches!(leaders[..], [leader] if leader.host == host) {
            return Ok(());
        }

        let is_follower = |row: &&UpdateHost| !row.services.is_empty() && !row.unchanged && row.host != host;
        for follower in tables.hosts(update.id).filter(is_follower) {
            let is_installed = self.progress_mut(&update.ticket, &follower.host).is_installed;
            require("leader", is_installed, || {
                format!("the leader {host} installs {} before {}", update.id, follower.host)
            })?;
        }
        Ok(())
    }

    /// Checks that a host has rebooted if the server reports that, or if its patch has succeeded and asks for it.
    fn check_reboot(&mut self, update: &Update, row: &UpdateHost) -> NamedVerdict {
        let progress = self.progress_mut(&update.ticket, &row.host);
        let is_wanted = match update.release.reboot() {
            None => false,
            Some(RebootRule::Needed) => progress.needs_reboot,
            Some(_) => true,
        };

        let is_due = is_wanted && update.state == State::Successful && row.state == HostState::Updated;
        let is_truthful = if row.rebooted { progress.has_rebooted } else { !is_due };
        require("reboot", is_truthful, || {
            format!("patch {} has ended without its reboot of {}", update.id, row.host)
        })
    }

    /// Checks that at most `parallel` healthy hosts are changing. A host is not healthy if it failed, or if the server
    /// gave up the task that changes it.
    fn check_parallel(&mut self, store: &Store, hosts: &[Host], update: &Update) -> NamedVerdict {
        let mut changing = Vec::new();
        for row in store.updates.hosts(update.id).filter(|row| !row.failed) {
            let Some(mark) = &self.progress_mut(&update.ticket, &row.host).mark else {
                continue;
            };
            if is_task_open(store, &row.host, mark) && with_site(hosts, &row.host, |site| site.is_running(mark)) {
                changing.push(&row.host);
            }
        }

        let Update { id, parallel, .. } = update;
        require("parallel", changing.len() <= *parallel as usize, || {
            format!("update {id} changes {changing:?} at once")
        })
    }

    /// Checks a change that the server has saved.
    pub(in super::super) fn on_change(
        &mut self,
        tables: &UpdateTables,
        hosts: &[Host],
        change: &FleetChange,
    ) -> NamedVerdict {
        match change {
            FleetChange::UpdateHost(id, row) => {
                let progress = self.progress_mut(&tables.updates[id].ticket, &row.host);
                let previous_state = progress.saved_state.replace(row.state);
                let old_files = progress.old_files.clone();
                let has_begun = progress.has_begun;
                let is_kept = progress.is_kept;
                // `unchanged` says that the host had exactly this release already.
                let is_truthful = !(row.unchanged && has_begun);
                require("all_or_none", is_truthful, || {
                    format!("update {id} has changed the unchanged {}", row.host)
                })?;

                match row.state {
                    // This update has not changed the host's version, or a later update has replaced it, so there is
                    // nothing to check.
                    HostState::Restored if !has_begun || is_kept => Ok(()),
                    // A reopened update saves its earlier restores again, although the hosts may have moved on.
                    HostState::Restored if previous_state != Some(HostState::Restored) => {
                        self.expect_files(hosts, *id, &row.host, old_files.unwrap_or_default())
                    }
                    // No version is expected of a host that still has to restore, has an uncertain one, or is gone.
                    HostState::Owed | HostState::Inconsistent | HostState::Removed => {
                        self.expected_files.remove(&row.host);
                        Ok(())
                    }
                    _ => Ok(()),
                }
            }

            // The hosts may have moved on since the success to which a refused rollback returns.
            FleetChange::Update(update) if update.rollback_refusal.is_some() => {
                let mut rows = tables
                    .hosts(update.id)
                    .filter(|_| tables.updates[&update.id] == **update);
                let is_untouched = rows.all(|row| !self.progress_mut(&update.ticket, &row.host).has_begun_restore);
                require("all_or_none", is_untouched, || {
                    format!("the refused rollback of {} has changed a host", update.id)
                })
            }

            // Skip an update that has changed since this save: a rollback may have reopened it, and the tables then
            // have the host states of that rollback.
            FleetChange::Update(update) if !update.state.is_open() && tables.updates[&update.id] == **update => {
                self.check_end(tables, hosts, update)
            }
            _ => Ok(()),
        }
    }

    /// Checks that the states of the hosts fit the outcome of an update that has ended.
    fn check_end(&mut self, tables: &UpdateTables, hosts: &[Host], update: &Update) -> NamedVerdict {
        let Update { id, state, .. } = *update;
        for row in tables.hosts(id) {
            self.check_reboot(update, row)?;

            let host = &row.host;
            let has_begun = self.progress_mut(&update.ticket, &row.host).has_begun;
            let allowed: &[HostState] = match state {
                State::Successful => &[HostState::Updated],
                _ if update.release.no_rollback => continue,
                State::Failed => &[HostState::Untouched],
                State::RolledBack => &[HostState::Untouched, HostState::Restored],
                _ => &[HostState::Untouched, HostState::Restored, HostState::Inconsistent],
            };
            let fits = allowed.contains(&row.state) || matches!(row.state, HostState::Skipped | HostState::Removed);
            require("all_or_none", fits, || {
                format!("update {id} is {state:?}, and {host} is {:?}", row.state)
            })?;

            let is_forgotten = has_begun && matches!(row.state, HostState::Untouched | HostState::Skipped);
            require("debt", !is_forgotten, || {
                format!("{host} began to install update {id}, and owes nothing")
            })?;

            // The host's row lists its package changes as indices into those of the whole patch.
            let planned = row
                .packages
                .iter()
                .flatten()
                .map(|&index| &update.packages[index].upgrade.new)
                .next();
            let version = if update.release.is_patch() {
                planned
            } else {
                Some(&update.release.version)
            };
            if let Some(version) = version.filter(|_| row.state == HostState::Updated) {
                // The simulated software consists of two files, and both must have the new version.
                self.expect_files(hosts, id, host, [Some(version.clone()), Some(version.clone())])?;
            }
        }
        Ok(())
    }

    /// Checks that a host has `files` now, and records that it must keep them.
    fn expect_files(&mut self, hosts: &[Host], id: JobId, host: &str, files: FileVersions) -> NamedVerdict {
        let verdict = check_files(hosts, host, &files);
        self.expected_files.insert(host.to_owned(), files);
        verdict.map_err(|description| ("all_or_none", format!("update {id}: {description}")))
    }

    /// Checks, after the last fault and the last update, that each host still has the version that the server reported.
    pub(in super::super) fn check_versions_kept(&self, hosts: &[Host]) -> Verdict {
        self.expected_files
            .iter()
            .try_for_each(|(host, files)| check_files(hosts, host, files))
    }

    pub(in super::super) fn check_all_ended(store: &Store) -> Verdict {
        match store.updates.updates.values().find(|update| update.state.is_open()) {
            Some(update) => Err(format!(
                "update {} does not end: {:?}",
                update.id,
                store.updates.saved_update(update.id)
            )),
            None => Ok(()),
        }
    }
}

/// Checks that a host has the `wanted` files, and that they are durable.
fn check_files(hosts: &[Host], host: &str, wanted: &FileVersions) -> Verdict {
    let (files, synced) = with_site(hosts, host, |site| {
        (site.software().files.clone(), site.software().synced.clone())
    });
    if files == *wanted && synced == *wanted {
        return Ok(());
    }
    Err(format!(
        "{host} should have {wanted:?}, and has {files:?}, of which {synced:?} is durable"
    ))
}
