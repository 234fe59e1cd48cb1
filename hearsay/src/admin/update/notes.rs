//! The warnings and findings of hosts, as lines that name each thing once.

use control::model::report::{Notes, Staleness};

use super::show::some;
use crate::output::escape;

pub(super) fn warnings(notes: &Notes) -> Vec<String> {
    notes.warnings.iter().map(|warning| format!("warning: {warning}")).collect()
}

/// Returns the lines about what was restarted, and what still needs that.
pub(super) fn aftermath(notes: &Notes) -> Vec<String> {
    let restarted = (!notes.restarted.is_empty()).then(|| format!("restarted {}", notes.restarted.join(", ")));
    restarted.into_iter().chain(of_staleness(&notes.staleness)).collect()
}

pub(in crate::admin) fn of_staleness(Staleness { stale, reboot, .. }: &Staleness) -> Vec<String> {
    // Numbers of processes would keep equal hosts apart. `--json` has them.
    let mut names = Vec::from_iter(stale.iter().map(|name| name.split(" (pid ").next().unwrap_or(name)));
    names.dedup();
    let stale = (!names.is_empty()).then(|| format!("still use replaced files: {}", names.join(", ")));
    stale.into_iter().chain(reboot.iter().map(|reason| format!("needs a reboot: {reason}"))).collect()
}

/// Returns each distinct line of some hosts once, after their names.
pub(in crate::admin) fn grouped<'a>(lines: impl Iterator<Item = (&'a str, String)>) -> Vec<String> {
    let mut groups: Vec<(String, Vec<&str>)> = Vec::new();
    for (host, line) in lines {
        match groups.iter_mut().find(|(known, _)| *known == line) {
            Some((_, hosts)) => hosts.push(host),
            None => groups.push((line, vec![host])),
        }
    }
    groups.iter().map(|(line, hosts)| format!("{}  {}", some(hosts), escape(line))).collect()
}
