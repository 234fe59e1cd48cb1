//! Builds the variables with which the server renders a stack's templates into the configuration files of a service's
//! members.
//!
//! Settings whose names begin with the prefix [`CONF`] go into the variable `conf`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Draft;
use crate::services::stack::CONF;
use crate::services::{Member, Recipe, Service};

impl Draft {
    /// Returns the variables that are the same for all members: `service`, `settings`, `conf`, `roles` and `uses`.
    #[must_use]
    pub fn shared_variables(&self) -> Value {
        let own = service_variables(&self.name, &self.version.recipe, &self.members);
        with_surroundings(own, &self.cluster, self.uses.values())
    }

    /// Returns each member, together with the value of the template variable `host` in that member's files.
    pub fn member_variables(&self) -> impl Iterator<Item = (&Member, Value)> {
        member_entries(&self.members)
    }
}

impl Service {
    /// Returns the variables for the clients' templates, and for the conditions under which the service is unsafe.
    /// `services` must include those that it uses.
    #[must_use]
    pub fn variables(&self, services: &[Self]) -> Value {
        let recipe = &self.version().recipe;
        let is_used =
            |other: &&Self| other.cluster == self.cluster && self.uses.values().any(|name| *name == other.name);
        let own = service_variables(&self.name, recipe, &self.members);

        let mut variables = with_surroundings(own, &self.cluster, services.iter().filter(is_used));
        variables["stack"] = json!({ "version": recipe.stack.manifest.version });
        variables["secrets"] = json!(Vec::from_iter(recipe.secrets.keys()));
        variables["env_file"] = json!(recipe.env_file);
        variables
    }
}

/// Adds the cluster to the variables of a service, and `uses` with the services that it uses by their stack's name.
fn with_surroundings<'a>(mut variables: Value, cluster: &str, used: impl Iterator<Item = &'a Service>) -> Value {
    let describe = |service: &'a Service| {
        let described = service_variables(&service.name, &service.version().recipe, &service.members);
        (service.stack(), described)
    };
    variables["service"]["cluster"] = json!(cluster);
    variables["uses"] = json!(used.map(describe).collect::<BTreeMap<_, _>>());
    variables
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
