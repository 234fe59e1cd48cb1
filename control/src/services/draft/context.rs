//! Builds the variables with which the server renders a stack's templates into the configuration files of a service's
//! members.
//!
//! A *stack* describes the software that a service runs, and a *member* is one role on one host. A [`Recipe`] holds the
//! stack with the user's settings. Settings whose names begin with the prefix [`CONF`] go into the variable `conf`.
//! A `Draft` is the service as an operation is going to leave it.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Draft;
use crate::services::stack::CONF;
use crate::services::{Member, Recipe};

impl Draft {
    /// Returns the variables that are the same for all members: `service`, `settings`, `conf`, `roles` and `uses`.
    #[must_use]
    pub fn shared_variables(&self) -> Value {
        // `uses` has the other services that this one uses, by the name of their stack.
        let used = self.uses.iter().map(|(stack, service)| {
            (
                stack,
                service_variables(&service.name, &service.version().recipe, &service.members),
            )
        });
        let mut variables = service_variables(&self.name, &self.version.recipe, &self.members);
        variables["service"]["cluster"] = json!(self.cluster);

        variables["uses"] = json!(used.collect::<BTreeMap<_, _>>());
        variables
    }

    /// Returns each member, together with the value of the template variable `host` in that member's files.
    pub fn member_variables(&self) -> impl Iterator<Item = (&Member, Value)> {
        member_entries(&self.members)
    }
}

/// Describes a service for the templates, as an object with the keys `service`, `settings`, `conf` and `roles`.
fn service_variables(name: &str, recipe: &Recipe, members: &[Member]) -> Value {
    let mut roles: BTreeMap<&str, Vec<Value>> = recipe
        .stack
        .manifest
        .roles
        .iter()
        .map(|role| (role.name.as_str(), Vec::new()))
        .collect();
    for (member, entry) in member_entries(members) {
        roles.entry(&member.role).or_default().push(entry);
    }

    let (conf, settings): (BTreeMap<_, _>, BTreeMap<_, _>) = recipe
        .settings()
        .into_iter()
        .partition(|(name, _)| name.starts_with(CONF));
    let conf: BTreeMap<&str, &Value> = conf.iter().map(|(name, value)| (&name[CONF.len()..], value)).collect();

    json!({ "service": { "name": name }, "settings": settings, "conf": conf, "roles": roles })
}

/// Pairs each member with its description for the templates. The description includes the member's offset, which
/// templates add to its ports.
fn member_entries(members: &[Member]) -> impl Iterator<Item = (&Member, Value)> {
    members.iter().map(|member| {
        let offset = member.offset_among(members);
        let Member { host, role, id, address, .. } = member;
        let uri_host = if address.contains(':') {
            format!("[{address}]")
        } else {
            address.clone()
        };

        let entry = json!({
            "name": host, "role": role, "id": id, "address": address, "uri_host": uri_host, "offset": offset,
        });
        (member, entry)
    })
}
