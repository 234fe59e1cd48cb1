//! The reports of hosts on open updates, and the versions that a patch fixes with them.

use super::Fleet;
use crate::model::job::JobId;
use crate::model::patch::{PACKAGES_MAX, Planned};
use crate::model::report::{LINES_MAX, Plan, Report};

impl Fleet {
    pub(super) fn on_report(&mut self, id: JobId, host: &str, report: Report) {
        self.change_host(id, host, |row| {
            let mut notes = report.notes;
            // A host keeps one report. Another update's restore may have replaced the earlier part of this one.
            notes.warnings.retain(|warning| !row.notes.warnings.contains(warning));
            notes.warnings.splice(..0, row.notes.warnings.drain(..));
            notes.warnings.truncate(LINES_MAX);
            row.notes = notes.cleaned();
        });
        let rollout = &self.rollouts[&id];
        let is_awaited = rollout.row.release.is_patch() && rollout.members[host].row.packages.is_none();
        if let Some(plan) = report.plan.filter(|_| is_awaited) {
            self.fix_versions(id, host, plan);
        }
    }

    /// Adds the plan of a host to its patch, which fails if the plan has another version than that of an earlier host.
    ///
    /// A host reports before its preparation ends, so nothing is installed yet.
    fn fix_versions(&mut self, id: JobId, host: &str, Plan { system, packages }: Plan) {
        let mut all = self.rollouts[&id].row.packages.clone();
        let (mut own, mut conflict) = (Vec::new(), None);
        for upgrade in packages.into_iter().take(PACKAGES_MAX) {
            let planned = Planned { system: system.clone(), upgrade };
            let known = all.iter().position(|other| *other == planned);
            let place = known.unwrap_or(all.len());
            if known.is_none() {
                conflict = conflict.or_else(|| Some((place, all.iter().position(|other| differs(other, &planned))?)));
                all.push(planned);
            }
            own.push(place);
        }
        if let Some((place, other)) = conflict {
            let rows = self.rollouts[&id].members.values().map(|member| &member.row);
            let mut holders = rows.filter(|row| row.packages.iter().flatten().any(|&index| index == other));
            let holder = holders.next().map_or(host, |row| &row.host);
            let (ours, theirs) = (&all[place].upgrade, &all[other].upgrade.new);
            let (name, version) = (&ours.name, &ours.new);
            let remedy = format!("try again when their repositories agree, name {name}=VERSION, or patch them apart");
            self.fail(id, format!("{host} would get {name} {version}, and {holder} {theirs}: {remedy}"));
        }
        self.change_host(id, host, |row| row.packages = Some(own));
        if all.len() > self.rollouts[&id].row.packages.len() {
            self.change_update(id, |row| row.packages = all);
        }
    }
}

/// Returns whether two hosts with the same system would get different versions of a package.
fn differs(a: &Planned, b: &Planned) -> bool {
    let (x, y) = (&a.upgrade, &b.upgrade);
    (&x.name, &x.architecture, &a.system) == (&y.name, &y.architecture, &b.system) && x.new != y.new
}
