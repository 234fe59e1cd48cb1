//! Prints updates and patches for `hearsay update` and `hearsay patch`: the list, the details of one, the preview of a
//! dry run, and the final summary.

use std::collections::{BTreeMap, BTreeSet};

use hearsay_control::model::job::JobId;
use hearsay_control::model::patch::RebootRule;
use hearsay_control::model::release::Release;
use hearsay_control::model::update::{HostState, Preview, SavedUpdate, State, UpdateHost};
use serde_json::value::RawValue;

use super::{UpdateFamily, notes};
use crate::admin::patch::PackageUpgrades;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// The maximum number of hosts that a list names. Further hosts are only counted.
const NAMED_HOSTS_MAX: usize = 5;

/// Prints the newest updates or patches. A `limit` of 0 prints all.
pub(in crate::admin) async fn print_list(
    client: &Client,
    family: UpdateFamily,
    name: Option<String>,
    limit: usize,
    json: bool,
) -> Result<(), Error> {
    let name = name.map_or_default(|name| format!("name={}&", encode(&name)));
    let limit = if limit == 0 { usize::MAX } else { limit };
    let path = family.api_path();
    let head = match family {
        UpdateFamily::Updates => [
            "UPDATE",
            "STATE",
            "NAME",
            "VERSION",
            "KIND",
            "HOSTS",
            "BY",
            "STARTED (UTC)",
        ],
        UpdateFamily::Patches => [
            "PATCH",
            "STATE",
            "CHOICE",
            "PACKAGES",
            "SECURITY",
            "HOSTS",
            "BY",
            "STARTED (UTC)",
        ],
    };

    let mut rows = vec![head.map(String::from)];
    let mut cursor = String::new();
    'pages: loop {
        // One more entry than needed is requested, to find out whether the limit cuts the list short.
        let wanted = (limit - (rows.len() - 1)).saturating_add(1);
        let page: Vec<Box<RawValue>> = client.get_json(&format!("{path}?{name}limit={wanted}{cursor}")).await?;
        if page.is_empty() {
            break;
        }

        for text in page {
            if rows.len() > limit {
                let nouns = path.rsplit('/').next().unwrap_or_default();
                output::warn(format_args!(
                    "these are the newest {limit} {nouns}: --limit 0 lists all"
                ));
                break 'pages;
            }

            let saved: SavedUpdate = parse(text.get())?;
            cursor = format!("&after={}", saved.update.id);
            rows.push(list_row(saved));
            if json {
                output::print(text)?;
            }
        }
    }

    if json {
        Ok(())
    } else {
        output::print(output::table(&rows))
    }
}

/// Returns the row of an update or a patch in the list.
fn list_row(SavedUpdate { update, hosts, .. }: SavedUpdate) -> [String; 8] {
    let release = update.release;
    let started = update.created_at.to_string().replace(" UTC", "");
    let count_packages = |only_security: bool| {
        let names: BTreeSet<_> = update
            .packages
            .iter()
            .map(|package| &package.upgrade)
            .filter(|upgrade| upgrade.security || !only_security)
            .map(|upgrade| &upgrade.name)
            .collect();
        names.len().to_string()
    };

    let [first, second, third] = if release.is_patch() {
        let choice = match &release.patch {
            Some(choice) if choice.is_only_reboot() => "reboot".to_owned(),
            Some(choice) if choice.like.is_some() => "tested".to_owned(),
            // The `version` of a patch describes its choice of packages.
            _ => release.version,
        };
        [choice, count_packages(false), count_packages(true)]
    } else {
        [release.name, release.version, release.kind.name().to_owned()]
    };
    let state = update.state.name().to_owned();
    [
        update.id.to_string(),
        state,
        first,
        second,
        third,
        hosts.len().to_string(),
        update.author,
        started,
    ]
}

/// Prints an update or a patch with its hosts.
pub(super) fn print_details(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print(text);
    }

    let saved: SavedUpdate = parse(text)?;
    let update = &saved.update;
    let release = &saved.update.release;
    let kind = if release.is_patch() {
        String::new()
    } else {
        format!(" ({})", release.kind.name())
    };
    output::print(format_args!(
        "{}{kind}, started by {} at {}",
        release.title(),
        update.author,
        update.created_at
    ))?;
    if !update.packages.is_empty() {
        output::print(parse::<PackageUpgrades>(text)?.format_table())?;
    }

    let cells = |row: &UpdateHost| {
        // The update's own job has the update's number, and `row.jobs` are the host's latest restore jobs.
        let jobs = std::iter::once(&update.id)
            .chain(&row.reboot_job)
            .chain(&row.jobs)
            .filter(|_| row.state != HostState::Skipped);
        let jobs = Vec::from_iter(jobs.map(JobId::to_string)).join(",");
        let previous = previous_version(release, row);
        let reason = escape(row.reason.as_deref().unwrap_or_default());
        [row.host.clone(), state_label(row).to_owned(), previous, jobs, reason]
    };
    let head = ["HOST", "STATE", "PREVIOUS", "JOBS", "REASON"].map(String::from);
    let rows: Vec<_> = std::iter::once(head).chain(saved.hosts.iter().map(cells)).collect();
    output::print(output::table(&rows))?;
    notes::change_lines(&saved.hosts).iter().try_for_each(output::print)?;

    let lines = saved.hosts.iter().flat_map(|row| {
        notes::warning_lines(&row.notes)
            .into_iter()
            .chain(notes::condition_lines(row, release))
            .map(|line| (&*row.host, line))
    });
    // A synced copy is a release that a host got from `hearsay update sync`, and keeps despite the update's rollback.
    notes::group_by_line(lines)
        .iter()
        .chain(&notes::synced_copy_warnings(text))
        .try_for_each(output::print)?;
    output::print(summary(&saved))
}

const NOT_FULLY_RESTORED: &str = "not fully restored";

/// Returns the word for a host's state.
///
/// Some cases get words of their own, because the API has no state for them: a host that declined to install, one that
/// has rebooted, one that already had the release, and one whose restore did not bring everything back.
fn state_label(row: &UpdateHost) -> &'static str {
    if row.state == HostState::Restored && row.notes.declined {
        "untouched"
    } else if row.state == HostState::Updated && row.rebooted {
        if row.unchanged {
            "rebooted"
        } else {
            "updated and rebooted"
        }
    } else if row.unchanged && matches!(row.state, HostState::Updated | HostState::Restored) {
        "unchanged"
    } else if row.has_leftovers() {
        NOT_FULLY_RESTORED
    } else {
        row.state.name()
    }
}

/// Returns the names of the first few hosts, followed by the number of the remaining ones.
pub(in crate::admin) fn abbreviate_hosts(hosts: &[impl AsRef<str>]) -> String {
    let names = Vec::from_iter(hosts.iter().take(NAMED_HOSTS_MAX).map(AsRef::as_ref)).join(", ");
    if hosts.len() > NAMED_HOSTS_MAX {
        format!("{names} and {} more", hosts.len() - NAMED_HOSTS_MAX)
    } else {
        names
    }
}

/// Prints what an update would do.
pub(super) fn print_preview(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print(text);
    }

    let Preview { release, parallel, hosts, waits_for, .. } = parse(text)?;
    let has_canaries = hosts.iter().any(|row| row.canary);
    // The order of hosts with members, and so the canaries, depend on which members lead when the update starts.
    let has_members = hosts.iter().any(|row| !row.services.is_empty());
    let cells = |row: &UpdateHost| {
        let plan = match row.state {
            HostState::Skipped => "skipped: not connected",
            _ if has_members => "in turn",
            _ if row.canary => "canary",
            _ if has_canaries => "after the canaries",
            _ => "update",
        };
        [row.host.clone(), previous_version(&release, row), plan.to_owned()]
    };
    let head = ["HOST", "VERSION", "PLAN"].map(String::from);
    let rows: Vec<_> = std::iter::once(head).chain(hosts.iter().map(cells)).collect();
    output::print(output::table(&rows))?;

    let host_lines = hosts.iter().flat_map(|row| {
        let turn = |service| format!("members of {service}: one at a time when it can spare them, leaders last");
        let lines = row.services.iter().map(turn).chain(notes::warning_lines(&row.notes));
        lines.map(|line| (&*row.host, line))
    });
    notes::group_by_line(host_lines).iter().try_for_each(output::print)?;
    for (system, versions) in release.patch.iter().flat_map(|choice| &choice.tested) {
        let listed = Vec::from_iter(versions.iter().map(|(name, version)| format!("{name}={version}")));
        output::print(escape(&format!("tested on {system}: {}", listed.join(" "))))?;
    }

    waits_for
        .iter()
        .try_for_each(|job| output::print(format_args!("would wait for {job}")))?;
    let work = match &release.patch {
        Some(choice) if choice.is_only_reboot() => "reboot".to_owned(),
        _ => format!("install {} on", release.title()),
    };
    let choice = release.patch.as_ref().filter(|choice| !choice.is_only_reboot());
    let reboots = match choice.and_then(|choice| choice.reboot) {
        Some(RebootRule::Always) => ", and reboot each",
        Some(_) => ", and reboot each that needs it",
        None => "",
    };
    let limit = if has_members { "at most " } else { "" };
    let hosts = host_count_text(&hosts);

    output::print(format_args!(
        "dry run: would {work} {hosts}, {limit}{parallel} at a time{reboots}"
    ))
}

/// Returns the version that a host had before the update. It is `-` for a patch, or if there is no such version.
fn previous_version(release: &Release, row: &UpdateHost) -> String {
    row.previous
        .as_deref()
        .filter(|_| !release.is_patch())
        .map_or_else(|| "-".to_owned(), escape)
}

/// Returns the number of hosts that are not skipped, as text such as "3 hosts".
pub(super) fn host_count_text(hosts: &[UpdateHost]) -> String {
    match hosts.iter().filter(|row| row.state != HostState::Skipped).count() {
        1 => "1 host".to_owned(),
        count => format!("{count} hosts"),
    }
}

/// Returns one line that begins with `update 7 STATE` or `patch 7 STATE`. It counts the hosts in each state, and names
/// the hosts that need attention.
pub(super) fn summary(saved: &SavedUpdate) -> String {
    let mut groups: BTreeMap<(HostState, &str), Vec<&str>> = BTreeMap::new();
    for row in &saved.hosts {
        let label = state_label(row);
        // Unchanged hosts form one group, whether their state is `Updated` or `Restored`.
        let sort_state = match label {
            "unchanged" => HostState::Restored,
            "untouched" => HostState::Untouched,
            _ => row.state,
        };
        groups.entry((sort_state, label)).or_default().push(&row.host);
    }

    let part = |((sort_state, label), hosts): (&(HostState, &str), &Vec<&str>)| {
        let is_usual = matches!(
            sort_state,
            HostState::Untouched | HostState::Updated | HostState::Restored
        );
        if is_usual && *label != NOT_FULLY_RESTORED {
            format!("{} {label}", hosts.len())
        } else {
            format!("{} {label} ({})", hosts.len(), abbreviate_hosts(hosts))
        }
    };
    let parts = groups.iter().map(part).collect::<Vec<_>>().join(", ");

    let update = &saved.update;
    let reason = update
        .reason
        .as_deref()
        .map_or_default(|reason| format!("; {}", escape(reason)));
    let note = if update.state == State::Failed && update.release.no_rollback {
        ", no rollback"
    } else {
        ""
    };
    format!(
        "{} {} {}: {parts}{note}{}{reason}",
        update.release.noun(),
        update.id,
        update.state.name(),
        remaining_work(saved)
    )
}

/// Returns the end of the summary of an applied update: what was left out, and how many hosts still need a reboot.
fn remaining_work(SavedUpdate { update, hosts }: &SavedUpdate) -> String {
    let mut parts = Vec::new();

    let incomplete = Vec::from_iter(hosts.iter().filter(|row| row.has_left_work(&update.release)));
    let count_left_out = |only_security: bool| {
        let upgrades = incomplete.iter().flat_map(|row| &row.notes.left_out);
        let counted = upgrades.filter(|upgrade| upgrade.security || !only_security);
        BTreeSet::from_iter(counted.map(|upgrade| &upgrade.name)).len()
    };
    if !incomplete.is_empty() {
        let names = abbreviate_hosts(&Vec::from_iter(incomplete.iter().map(|row| &row.host)));
        parts.push(match count_left_out(false) {
            0 => format!("; old agents on {names}"),
            count => format!(
                "; packages left out: {count}, for security: {}, on {names}",
                count_left_out(true)
            ),
        });
    }

    let waiting = Vec::from_iter(
        hosts
            .iter()
            .filter(|row| row.notes.staleness.reboot.is_some())
            .map(|row| &row.host),
    );
    if !waiting.is_empty() {
        parts.push(format!("; a reboot is needed on {}", abbreviate_hosts(&waiting)));
    }
    if update.state.is_applied() {
        parts.concat()
    } else {
        String::new()
    }
}
