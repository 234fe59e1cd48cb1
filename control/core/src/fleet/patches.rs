//! Processes the reports that hosts send about open updates.
//!
//! For a patch, a report includes the package versions that the host plans to install. Hosts with the same operating
//! system must agree on them.

use super::Fleet;
use crate::model::job::JobId;
use crate::model::patch::{PACKAGES_MAX, Planned};
use crate::model::report::{LINES_MAX, LeftOut, Omission, Plan, Report};
use crate::model::update::HostState;

impl Fleet {
    /// Stores the notes of a host's report on update `id`, and its plan if a patch still waits for that.
    pub(super) fn on_report(&mut self, id: JobId, host: &str, report: Report) {
        self.change_update_host(id, host, |row| {
            let mut notes = report.notes;
            // The known warnings are kept, because a host stores only one report, and another update's restore may have
            // replaced the earlier part of this one.
            notes.warnings.retain(|warning| !row.notes.warnings.contains(warning));
            notes.warnings.splice(..0, row.notes.warnings.drain(..));
            notes.warnings.truncate(LINES_MAX);
            notes.declined |= row.notes.declined;
            notes.stays_up |= row.notes.stays_up;
            notes.has_all_options |= row.notes.has_all_options;
            // These two are known once the host has prepared.
            if notes.left_out.is_empty() && notes.not_installed.is_empty() {
                notes.left_out = std::mem::take(&mut row.notes.left_out);
                notes.not_installed = std::mem::take(&mut row.notes.not_installed);
            }
            if notes.changes.is_empty() {
                notes.changes = std::mem::take(&mut row.notes.changes);
                notes.change_keys = std::mem::take(&mut row.notes.change_keys);
            }
            row.notes = notes.cleaned();
        });

        let rollout = &self.rollouts[&id];
        let is_awaited = rollout.row.release.is_patch() && rollout.hosts[host].row.packages.is_none();
        if let Some(plan) = report.plan.filter(|_| is_awaited) {
            self.merge_patch_plan(id, host, plan);
        }
    }

    /// Counts the names of a patch that none of its hosts has installed as left out. They are probably misspelt.
    pub(super) fn leave_out_unknown_names(&mut self, id: JobId) {
        let rollout = &self.rollouts[&id];
        let hosts = rollout.hosts_in(&[HostState::Updated]);
        let lacked_by = |host: &String| &rollout.hosts[host].row.notes.not_installed;

        let names = hosts.first().into_iter().flat_map(lacked_by);
        let unknown = names.filter(|name| hosts.iter().all(|host| lacked_by(host).contains(name)));
        let unknown = Vec::from_iter(unknown.map(|name| LeftOut::new(name, "", Omission::NotInstalled)));

        for host in hosts {
            self.change_update_host(id, &host, |row| {
                // After a refused rollback, the patch ends a second time.
                row.notes.left_out.retain(|upgrade| !unknown.contains(upgrade));
                row.notes.left_out.extend_from_slice(&unknown);
            });
        }
    }

    /// Adds the plan of a host to its patch. The patch fails if an earlier host with the same system has planned
    /// another version of one of the packages.
    ///
    /// A host reports before its preparation ends, so nothing is installed yet.
    fn merge_patch_plan(&mut self, id: JobId, host: &str, Plan { system, packages }: Plan) {
        let mut all_planned = self.rollouts[&id].row.packages.clone();
        // `host_indexes` locates this host's upgrades in `all_planned`. `conflict` is the first pair of indexes that
        // disagree.
        let mut host_indexes = Vec::new();
        let mut conflict = None;
        for upgrade in packages.into_iter().take(PACKAGES_MAX) {
            let planned = Planned { system: system.clone(), upgrade };
            let known = all_planned.iter().position(|other| *other == planned);
            let position = known.unwrap_or(all_planned.len());
            if known.is_none() {
                if conflict.is_none() {
                    let conflicting = all_planned.iter().position(|other| versions_conflict(other, &planned));
                    conflict = conflicting.map(|other_position| (position, other_position));
                }
                all_planned.push(planned);
            }
            host_indexes.push(position);
        }

        if let Some((position, other)) = conflict {
            let rows = self.rollouts[&id].hosts.values().map(|member| &member.row);
            let mut holders = rows.filter(|row| row.packages.iter().flatten().any(|&index| index == other));
            let holder = holders.next().map_or(host, |row| &row.host);
            let ours = &all_planned[position].upgrade;
            let theirs = &all_planned[other].upgrade.new;
            let name = &ours.name;
            let version = &ours.new;
            let remedy = format!("try again when their repositories agree, name {name}=VERSION, or patch them apart");
            self.fail_update(
                id,
                format!("{host} would get {name} {version}, and {holder} {theirs}: {remedy}"),
            );
        }

        self.change_update_host(id, host, |row| row.packages = Some(host_indexes));
        if all_planned.len() > self.rollouts[&id].row.packages.len() {
            self.change_update(id, |row| row.packages = all_planned);
        }
    }
}

/// Returns whether two hosts with the same system would get different versions of a package.
fn versions_conflict(a: &Planned, b: &Planned) -> bool {
    let (x, y) = (&a.upgrade, &b.upgrade);
    (&x.name, &x.architecture, &a.system) == (&y.name, &y.architecture, &b.system) && x.new != y.new
}
