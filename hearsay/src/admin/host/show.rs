//! `hearsay host show`: prints what the control server knows about one host.

use std::time::Duration;

use hearsay_control::model::component::Component;
use hearsay_control::model::inventory::Variable;
use hearsay_control::services::Report;
use serde::de::DeserializeOwned;

use super::Host;
use super::ansible::{StoredVariables, UNREADABLE};
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

pub(super) async fn run(client: &Client, name: &str, json: bool) -> Result<(), Error> {
    if name.is_empty() {
        return Err(Error::Usage(
            "the name is empty: `hearsay host ls` lists the hosts".to_owned(),
        ));
    }

    let text = client.get(&format!("/api/hosts/{}", encode(name))).await?;
    if json {
        return output::print_json(&text);
    }

    let host: Host = parse(&text)?;
    let stored: StoredVariables = client
        .get_json(&format!("/api/variables?host={}", encode(name)))
        .await?;
    let lines = identity_lines(&host)
        .into_iter()
        .chain(machine_lines(&host))
        .filter_map(|(title, value)| Some((title, value.filter(|value| !value.is_empty())?)))
        .chain(software_lines(&host))
        .chain(variable_lines(&stored, name));

    // The host's agent has supplied most of these texts.
    let rows: Vec<_> = lines.map(|(title, value)| [title.to_owned(), escape(&value)]).collect();
    output::print(output::table(&rows))
}

/// A title with its value, if that is known.
type OptionalLine = (&'static str, Option<String>);

fn identity_lines(host: &Host) -> [OptionalLine; 10] {
    [
        ("host", Some(host.name.clone())),
        ("cluster", Some(host.cluster.clone())),
        ("labels", Some(host.label_list())),
        ("enrolled", Some(host.enrolled_at.to_string())),
        ("session", Some(host.session_state())),
        ("gossip", Some(host.gossip_state().to_owned())),
        ("address", Some(host.gossip_address.clone())),
        ("clone", host.clone.as_ref().map(|clone| clone.describe(&host.name))),
        ("ssh", host.facts["ssh"].as_str().map(str::to_owned)),
        ("version", Some(host.agent_version().to_owned())),
    ]
}

fn machine_lines(host: &Host) -> [OptionalLine; 8] {
    let facts = &host.facts;
    let text = |key: &str| facts[key].as_str().map(str::to_owned);
    let size = |key: &str| Some(format!("{:.1} GiB", facts[key].as_f64()? / f64::from(1 << 30)));

    let disk = size("disk_free_bytes").zip(size("disk_bytes"));
    // The load and the uptime of an absent host would be those of its last report.
    let load = facts["load"].as_f64().filter(|_| host.connected);
    let uptime = facts["uptime_seconds"].as_u64().filter(|_| host.connected);
    let whole_minutes = |seconds: u64| humantime::format_duration(Duration::from_mins(seconds / 60)).to_string();

    [
        ("system", text("system")),
        ("kernel", text("kernel")),
        ("architecture", text("architecture")),
        (
            "processors",
            facts["processors"].as_u64().map(|count| count.to_string()),
        ),
        ("memory", size("memory_bytes")),
        ("disk", disk.map(|(free, all)| format!("{free} free of {all}"))),
        ("load", load.map(|load| format!("{load:.2}"))),
        ("uptime", uptime.map(whole_minutes)),
    ]
}

/// Returns a line for each component, which an update has installed, and for each member of a service.
fn software_lines(host: &Host) -> Vec<(&'static str, String)> {
    let current = |state: &'static str| if host.connected { state } else { "unknown" };

    let components = listed_facts(host, "components").into_iter();
    let components = components.map(|Component { name, version, state, .. }| {
        ("component", format!("{name} {version}: {}", current(state.name())))
    });

    let members = listed_facts(host, "services").into_iter();
    let members = members
        .map(|Report { service, role, state, .. }| ("service", format!("{service} {role}: {}", current(state.name()))));
    components.chain(members).collect()
}

/// Returns a line for each variable. The server shows them only to operators of the host.
fn variable_lines(stored: &StoredVariables, host: &str) -> Vec<(&'static str, String)> {
    let line = |(name, value): (&String, &Variable)| {
        let value = serde_json::to_string(&value.with_text_keys()).expect("all keys are texts");
        ("variable", format!("{name} = {value}"))
    };
    match stored.get(host) {
        Some(Some(variables)) => variables.iter().map(line).collect(),
        Some(None) => vec![("variables", UNREADABLE.to_owned())],
        None => Vec::new(),
    }
}

/// Returns a list among a host's facts. It is empty if the agent has reported none.
fn listed_facts<T: DeserializeOwned>(host: &Host, key: &str) -> Vec<T> {
    serde_json::from_value(host.facts[key].clone()).unwrap_or_default()
}
