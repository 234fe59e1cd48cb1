//! Builds the variables that the templates of each host see. All hosts share `groups` and `hostvars`.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

use hearsay_control::model::inventory::{UNSAFE_KEY, Variable, group_names, is_template};

use super::fault::{Fault, FaultKind};
use super::value::{DeferredText, Entries, MapKind, Value};
use super::{TemplateHost, facts};

/// The beginnings of Ansible's settings after `ansible_`. They are undefined unless an inventory has them.
const SETTING_STARTS: [&str; 12] = [
    "become",
    "group_priority",
    "password",
    "port",
    "private_key",
    "python_interpreter",
    "scp",
    "sftp",
    "shell",
    "ssh_",
    "sudo",
    "winrm",
];

/// Variables that Ansible always defines, and that have no meaning without a playbook.
const PLAYBOOK_VARIABLES: [&str; 16] = [
    "inventory_dir",
    "inventory_file",
    "omit",
    "play_hosts",
    "playbook_dir",
    "role_name",
    "role_names",
    "role_path",
    "template_destpath",
    "template_fullpath",
    "template_host",
    "template_mtime",
    "template_path",
    "template_run_date",
    "template_uid",
    "vars",
];

pub(super) struct Hosts {
    /// The variables of each host, by its name. The hosts are sorted, and known by their indices.
    pub(super) hostvars: Value,
    /// The texts that are templates, in all variables.
    texts: HashMap<String, Arc<DeferredText>>,
}

impl Hosts {
    pub(super) fn new(mut hosts: Vec<TemplateHost>) -> Self {
        hosts.sort_by(|a, b| a.host.name.cmp(&b.host.name));
        let groups = groups(&hosts);
        let mut texts = HashMap::new();

        let mut hostvars = Entries::new();
        for (index, TemplateHost { host, variables }) in hosts.into_iter().enumerate() {
            let name = host.name.as_str();
            let mut entries = Entries::new();
            let mut defer = |text: &str| {
                let new = || Arc::new(DeferredText { source: text.to_owned(), parsed: OnceLock::new() });
                Value::Deferred(Arc::clone(texts.entry(text.to_owned()).or_insert_with(new)), index)
            };
            entries.extend(
                variables
                    .iter()
                    .map(|(name, value)| (name.as_str().into(), convert(value, &mut defer))),
            );

            // As in Ansible, facts win over the variables of an inventory.
            let facts = facts::read(&host.facts);
            entries.extend(
                facts
                    .iter()
                    .map(|(name, value)| (format!("ansible_{name}").into(), value.clone())),
            );
            let facts = facts.into_iter().map(|(name, value)| (name.into(), value)).collect();

            let is_address = name.parse::<std::net::IpAddr>().is_ok();
            let short_name = name
                .split_once('.')
                .filter(|_| !is_address)
                .map_or(name, |(short, _)| short);
            let special = [
                ("ansible_facts", Value::map_of_kind(facts, MapKind::Facts)),
                ("inventory_hostname", name.into()),
                ("inventory_hostname_short", short_name.into()),
                (
                    "group_names",
                    group_names(&host.cluster, &host.labels).into_iter().collect(),
                ),
                ("groups", groups.clone()),
            ];
            entries.extend(special.map(|(name, value)| (name.into(), value)));
            hostvars.insert(name.into(), Value::map_of_kind(entries, MapKind::Host));
        }

        Self { hostvars: Value::map(hostvars), texts }
    }

    pub(super) fn index_of(&self, host: &str) -> Option<usize> {
        self.hostvars.as_entries().ok()?.get_index_of(host)
    }

    /// Returns a variable of the host with this index.
    pub(super) fn variable(&self, host: usize, name: &str) -> Option<&Value> {
        match self.hostvars.as_entries().ok()?.get_index(host)? {
            (_, Value::Map(variables)) => variables.entries.get(name),
            _ => None,
        }
    }

    /// Returns the shared text of a deferred value, which lives as long as the hosts do.
    pub(super) fn text<'a>(&'a self, deferred: &DeferredText) -> &'a DeferredText {
        &self.texts[&deferred.source]
    }
}

/// Returns the fault of a variable that a host lacks. If Ansible would have it, it must not pass as undefined, because
/// `default` would then give another text than in Ansible.
pub(super) fn missing_variable(name: &str) -> Fault {
    let is_setting = |rest: &str| {
        matches!(rest, "host" | "managed" | "user")
            || (SETTING_STARTS.iter().any(|start| rest.starts_with(start)) && !rest.contains("host_key"))
    };
    if name.strip_prefix("ansible_").is_some_and(|rest| !is_setting(rest)) {
        Fault::invalid(facts::MISSING)
    } else if PLAYBOOK_VARIABLES.contains(&name) {
        Fault::invalid("only a playbook has this variable")
    } else if name.contains("vault") {
        let message = "undefined variable. Vaults are not imported: use `hearsay secret set` and `secrets[\"NAME\"]`";
        Fault::new(FaultKind::Undefined, message)
    } else {
        Fault::new(FaultKind::Undefined, "undefined variable")
    }
}

/// Returns the members of each group. `hosts` must be sorted.
fn groups(hosts: &[TemplateHost]) -> Value {
    let mut groups = BTreeMap::from(["all", "ungrouped"].map(|group| (group.to_owned(), Vec::new())));
    for TemplateHost { host, .. } in hosts {
        let name = Value::from(host.name.as_str());
        for group in group_names(&host.cluster, &host.labels)
            .into_iter()
            .chain(["all".to_owned()])
        {
            groups.entry(group).or_default().push(name.clone());
        }
    }
    Value::map(
        groups
            .into_iter()
            .map(|(group, members)| (group.into(), Value::list(members)))
            .collect(),
    )
}

/// Converts a variable to a value. `on_template` converts the texts that are templates.
pub(super) fn convert(variable: &Variable, on_template: &mut dyn FnMut(&str) -> Value) -> Value {
    if let Some(Variable::Text(text)) = variable.only_entry(UNSAFE_KEY) {
        return text.as_str().into();
    }
    match variable {
        Variable::Null => Value::None,
        Variable::Bool(value) => Value::Bool(*value),
        Variable::Integer(number) => Value::Integer(*number),
        Variable::Float(number) => Value::Float(*number),
        Variable::Text(text) if is_template(text) => on_template(text),
        Variable::Text(text) => text.as_str().into(),
        Variable::List(items) => items.iter().map(|item| convert(item, on_template)).collect(),
        Variable::Map(entries) => {
            let entry = |(key, value): &(_, _)| (convert(key, &mut |text| text.into()), convert(value, on_template));
            Value::map(entries.iter().map(entry).collect())
        }
    }
}
