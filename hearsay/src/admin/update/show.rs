//! Updates as text.

use std::collections::BTreeMap;

use control::model::job::JobId;
use control::model::update::{HostState, Preview, SavedUpdate, State, UpdateHost};
use serde_json::value::RawValue;

use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// Most hosts that a summary names for one state.
const NAMED_MAX: usize = 5;

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Only the updates of this component.
    name: Option<String>,
    /// Most updates. 0: all.
    #[arg(long, default_value_t = 20, value_name = "NUMBER")]
    limit: usize,
}

impl List {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let name = self.name.map(|name| format!("name={}&", encode(&name))).unwrap_or_default();
        let limit = if self.limit == 0 { usize::MAX } else { self.limit };
        let mut rows =
            vec![["UPDATE", "STATE", "NAME", "VERSION", "KIND", "HOSTS", "BY", "STARTED (UTC)"].map(String::from)];
        let mut position = String::new();
        'pages: loop {
            let wanted = (limit - (rows.len() - 1)).saturating_add(1);
            let page: Vec<Box<RawValue>> = client.read(&format!("/api/updates?{name}limit={wanted}{position}")).await?;
            if page.is_empty() {
                break;
            }
            for text in page {
                if rows.len() > limit {
                    output::complain(format_args!("these are the newest {limit} updates: --limit 0 lists all"));
                    break 'pages;
                }
                let saved: SavedUpdate = parse(text.get())?;
                position = format!("&after={}", saved.update.id);
                rows.push(row(saved));
                if json {
                    output::print(text)?;
                }
            }
        }
        if json { Ok(()) } else { output::print(output::table(&rows)) }
    }
}

fn row(SavedUpdate { update, hosts, .. }: SavedUpdate) -> [String; 8] {
    let (release, started) = (update.release, update.created_at.to_string().replace(" UTC", ""));
    let (state, kind) = (update.state.name().to_owned(), release.kind.name().to_owned());
    [update.id.to_string(), state, release.name, release.version, kind, hosts.len().to_string(), update.author, started]
}

/// Prints an update with its hosts.
pub(super) async fn one(client: &Client, id: JobId, json: bool) -> Result<(), Error> {
    let text = client.get(&format!("/api/updates/{id}")).await?;
    if json {
        return output::print(text);
    }
    let saved: SavedUpdate = parse(&text)?;
    let (update, release) = (&saved.update, &saved.update.release);
    let (name, version, kind) = (&release.name, &release.version, release.kind.name());
    output::print(format_args!("{name} {version} ({kind}), started by {} at {}", update.author, update.created_at))?;
    let row = |row: &UpdateHost| {
        let jobs =
            std::iter::once(&id).chain(&row.jobs).filter(|_| row.state != HostState::Skipped).map(JobId::to_string);
        let (jobs, reason) = (jobs.collect::<Vec<_>>().join(","), escape(row.reason.as_deref().unwrap_or_default()));
        [row.host.clone(), row.state.name().to_owned(), previous(row), jobs, reason]
    };
    let head = ["HOST", "STATE", "PREVIOUS", "JOBS", "REASON"].map(String::from);
    output::print(output::table(&std::iter::once(head).chain(saved.hosts.iter().map(row)).collect::<Vec<_>>()))?;
    output::print(summary(&saved))
}

/// Prints what an update would do.
pub(super) fn preview(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print(text);
    }
    let Preview { release, parallel, hosts, waits_for, .. } = parse(text)?;
    let row = |row: &UpdateHost| {
        let part = match row.state {
            HostState::Skipped => "skipped: not connected",
            _ if row.canary => "canary",
            _ => "after the canaries",
        };
        let part = if hosts.iter().any(|row| row.canary) || row.state == HostState::Skipped { part } else { "update" };
        [row.host.clone(), previous(row), part.to_owned()]
    };
    let head = ["HOST", "VERSION", "PLAN"].map(String::from);
    output::print(output::table(&std::iter::once(head).chain(hosts.iter().map(row)).collect::<Vec<_>>()))?;
    waits_for.iter().try_for_each(|job| output::print(format_args!("would wait for {job}")))?;
    let (name, version, hosts) = (&release.name, &release.version, count(&hosts));
    output::print(format_args!("dry run: would install {name} {version} on {hosts}, {parallel} at a time"))
}

fn previous(row: &UpdateHost) -> String {
    row.previous.as_deref().map_or_else(|| "-".to_owned(), escape)
}

/// Counts the hosts that take part.
pub(super) fn count(hosts: &[UpdateHost]) -> String {
    match hosts.iter().filter(|row| row.state != HostState::Skipped).count() {
        1 => "1 host".to_owned(),
        count => format!("{count} hosts"),
    }
}

/// Returns one line that begins `update 7 STATE`. It names the hosts that need attention.
pub(super) fn summary(saved: &SavedUpdate) -> String {
    let mut states: BTreeMap<HostState, Vec<&str>> = BTreeMap::new();
    saved.hosts.iter().for_each(|row| states.entry(row.state).or_default().push(&row.host));
    let part = |(state, hosts): (&HostState, &Vec<&str>)| {
        let more = if hosts.len() > NAMED_MAX { ", …" } else { "" };
        match state {
            HostState::Untouched | HostState::Updated | HostState::Restored => {
                format!("{} {}", hosts.len(), state.name())
            }
            _ => format!("{} {} ({}{more})", hosts.len(), state.name(), hosts[..hosts.len().min(NAMED_MAX)].join(", ")),
        }
    };
    let (update, parts) = (&saved.update, states.iter().map(part).collect::<Vec<_>>().join(", "));
    let reason = update.reason.as_deref().map(|reason| format!("; {}", escape(reason))).unwrap_or_default();
    let note = match update.state {
        State::Failed if update.release.no_rollback => ", no rollback",
        _ if update.unchanged => ", none changed",
        _ => "",
    };
    format!("update {} {}: {parts}{note}{reason}", update.id, update.state.name())
}
