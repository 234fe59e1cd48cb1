//! Formats the warnings and findings that hosts report during an update or a patch. A line that several hosts share is
//! printed once, after their names.

use std::collections::BTreeMap;

use hearsay_control::model::job::JobId;
use hearsay_control::model::release::Release;
use hearsay_control::model::report::{DifferentFile, LeftOut, Notes, Omission, Staleness};
use hearsay_control::model::update::{HostState, UpdateHost};
use serde::Deserialize;

use super::show::abbreviate_hosts;
use crate::output::escape;

/// Returns one line for each of a host's warnings.
pub(super) fn warning_lines(notes: &Notes) -> Vec<String> {
    notes
        .warnings
        .iter()
        .map(|warning| format!("warning: {warning}"))
        .collect()
}

/// Returns the differences that the hosts of a configuration have found, each with its hosts.
pub(super) fn change_lines(hosts: &[UpdateHost]) -> Vec<String> {
    group_by_line(
        hosts
            .iter()
            .flat_map(|row| row.notes.changes.iter().map(|change| (&*row.host, change.clone()))),
    )
}

/// Returns the lines about a host's condition after an update: the upgrades that a patch has left out, what a restore
/// has and has not brought back, the units that were restarted, and any restart or reboot that is still needed.
pub(super) fn condition_lines(row: &UpdateHost, release: &Release) -> Vec<String> {
    if row.state == HostState::Removed {
        return vec![
            "warning: the host was removed, so no rollback reaches it. It keeps what was installed".to_owned(),
        ];
    }

    let notes = &row.notes;
    let restarted = (!notes.restarted.is_empty()).then(|| format!("restarted {}", notes.restarted.join(", ")));
    let kept = (!notes.kept.is_empty()).then(|| {
        format!(
            "not restored: {}. Remove the cause, and repeat the rollback",
            notes.kept.join(", ")
        )
    });
    // The files among these get a line with their reason anyway.
    let is_named = |what: &&String| notes.different_files.iter().any(|file| file.path == **what);
    let unrestored = notes.unrestored.iter().filter(|what| !is_named(what));
    let brought_back = (!notes.brought_back.is_empty()).then(|| {
        format!(
            "warning: the rollback has brought back {}",
            notes.brought_back.join(", ")
        )
    });

    let left_out = if row.has_left_work(release) {
        left_out_lines(row)
    } else {
        Vec::new()
    };
    left_out
        .into_iter()
        .chain(kept)
        .chain(unrestored.map(|what| format!("not restored: {what}")))
        .chain(brought_back)
        .chain(different_file_lines(&notes.different_files))
        .chain(restarted)
        .chain(staleness_lines(&notes.staleness))
        .collect()
}

/// Returns one line for each reason why a patch has left upgrades out, with all those upgrades.
fn left_out_lines(row: &UpdateHost) -> Vec<String> {
    let mut by_reason = BTreeMap::<Omission, Vec<String>>::new();
    for LeftOut { name, version, security, reason } in &row.notes.left_out {
        let mark = if *security { " (security)" } else { "" };
        by_reason
            .entry(*reason)
            .or_default()
            .push(format!("{name} {version}{mark}").trim_end().to_owned());
    }

    let line = |(reason, upgrades): (Omission, Vec<String>)| {
        let cause = match reason {
            Omission::KeptBack => "they are held, need a held package or remove another",
            Omission::Untested => "no host has tested them",
            Omission::NewerInstalled => "a patch never downgrades, as `hearsay update` does",
            Omission::NotInstalled => "no host has such a package",
        };
        format!("left out, since {cause}: {}", upgrades.join(", "))
    };
    let doubt = "its agent is too old to restart stale units, or to name what it has left out: update Hearsay there";
    by_reason
        .into_iter()
        .map(line)
        .chain(row.old_agent.then(|| doubt.to_owned()))
        .collect()
}

/// Returns one line for each reason why a restore has left files different, with all those files.
fn different_file_lines(files: &[DifferentFile]) -> Vec<String> {
    let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
    for file in files {
        by_reason.entry(&file.reason).or_default().push(&file.path);
    }

    let line = |(reason, paths): (&str, Vec<&str>)| format!("stays different, since {reason}: {}", paths.join(", "));
    by_reason.into_iter().map(line).collect()
}

/// Returns warnings about the hosts that got a release from `hearsay update sync`, and keep it although the original
/// was rolled back. `json` is the JSON of the original update or patch.
pub(super) fn synced_copy_warnings(json: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct WithCopies {
        copies: Vec<SyncedCopy>,
    }

    #[derive(Deserialize)]
    struct SyncedCopy {
        update: JobId,
        name: String,
        version: String,
        hosts: Vec<String>,
    }

    let warning = |SyncedCopy { update, name, version, hosts }| {
        let remedy = format!("`hearsay update rollback {update}` undoes that");
        format!(
            "{}  warning: still has {name} {version} from a sync: {remedy}",
            abbreviate_hosts(&hosts)
        )
    };
    let found = serde_json::from_str::<WithCopies>(json).map(|found| found.copies);
    found.unwrap_or_default().into_iter().map(warning).collect()
}

/// Returns the lines about a host's processes that still use replaced files, and about its need for a reboot.
pub(in crate::admin) fn staleness_lines(Staleness { stale, reboot, .. }: &Staleness) -> Vec<String> {
    // `stale` names the units and processes that use a deleted library or program. The process IDs are dropped, because
    // hosts could otherwise never share a line. `--json` still shows them.
    let mut names = Vec::from_iter(stale.iter().map(|name| name.split(" (pid ").next().unwrap_or(name)));
    names.dedup();

    let stale = (!names.is_empty()).then(|| format!("still use replaced files: {}", names.join(", ")));
    stale
        .into_iter()
        .chain(reboot.iter().map(|reason| format!("needs a reboot: {reason}")))
        .collect()
}

/// Takes pairs of a host and a line. Returns each distinct line once, preceded by the names of its hosts.
pub(in crate::admin) fn group_by_line<'a>(lines: impl Iterator<Item = (&'a str, String)>) -> Vec<String> {
    let mut groups: Vec<(String, Vec<&str>)> = Vec::new();
    for (host, line) in lines {
        match groups.iter_mut().find(|(known, _)| *known == line) {
            Some((_, hosts)) => hosts.push(host),
            None => groups.push((line, vec![host])),
        }
    }

    groups
        .iter()
        .map(|(line, hosts)| format!("{}  {}", abbreviate_hosts(hosts), escape(line)))
        .collect()
}
