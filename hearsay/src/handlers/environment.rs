//! Builds the environment variables and the standard input of an event handler in the same form as Serf, so that
//! scripts written for Serf keep working.

use std::net::SocketAddr;

use gossip_node::Tags;
use serde::Deserialize;

use super::filter::serf_name;
use crate::event::Event;
use crate::output;

/// The local agent, as it describes itself in its API.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct LocalAgent {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) tags: Tags,
}

/// Returns a handler's standard input in Serf's format. For a change of membership it is the member's name, IP address,
/// role and tags, separated by tabs. Otherwise it is the payload.
pub(super) fn serf_input(event: &Event) -> Vec<u8> {
    let mut input = match &event.address {
        Some(address) => {
            let ip = address
                .parse()
                .map_or_else(|_| address.clone(), |address: SocketAddr| address.ip().to_string());
            let role = event.tags.get("role").map_or("", String::as_str);
            let tags: Vec<_> = event.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
            let cells = [&event.who, &ip, role, &tags.join(",")].map(output::escape);
            cells.join("\t").into_bytes()
        }
        None => event.payload.bytes(),
    };

    // A final newline is added, because many shells read only whole lines.
    if !input.is_empty() && !input.ends_with(b"\n") {
        input.push(b'\n');
    }
    input
}

/// Returns the variables that Serf gives its event handlers.
pub(super) fn serf_variables(event: &Event, agent: &LocalAgent) -> Vec<(String, String)> {
    let kind = serf_name(&event.what);
    let role = agent.tags.get("role").cloned().unwrap_or_default();
    let mut variables = vec![
        ("SERF_EVENT".to_owned(), kind.to_owned()),
        ("SERF_SELF_NAME".to_owned(), agent.name.clone()),
        ("SERF_SELF_ROLE".to_owned(), role),
    ];

    let name_and_time_keys = match kind {
        "user" => Some(("SERF_USER_EVENT", "SERF_USER_LTIME")),
        "query" => Some(("SERF_QUERY_NAME", "SERF_QUERY_LTIME")),
        _ => None,
    };
    if let Some((name_key, time_key)) = name_and_time_keys {
        variables.push((name_key.to_owned(), event.name.clone().unwrap_or_default()));
        variables.push((time_key.to_owned(), event.ltime.unwrap_or(event.id).to_string()));
    }

    variables.extend(agent.tags.iter().map(|(key, value)| {
        let key = key.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        (format!("SERF_TAG_{key}"), value.clone())
    }));
    variables
}
