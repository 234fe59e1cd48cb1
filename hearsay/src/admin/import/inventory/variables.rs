//! Keeps the variables of an inventory, and resolves those of a host with Ansible's precedence.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Context as _, Result};
use hearsay_control::model::inventory::{UNREAD_VAULT, UNSAFE_KEY, Variable, Variables, is_template};

use super::Diagnostic;
use super::document::YamlReader;

pub(super) const VAULT_REASON: &str =
    "Vault has encrypted it: store it with `hearsay secret set NAME`, and write secrets[\"NAME\"] in its place";

/// The ends of the names under which Ansible's connections and `become` take their secrets.
const PASSWORD_ENDS: [&str; 7] = [
    "_pass",
    "_password",
    "_passwd",
    "_passphrase",
    "_private_key",
    "_secret_key",
    "_token",
];

/// The variable that orders groups of the same depth. The default is 1.
const PRIORITY: &str = "ansible_group_priority";

/// The variables in the inventory's own files.
#[derive(Debug, Default)]
pub(in crate::admin::import) struct InlineVariables {
    groups: BTreeMap<String, Variables>,
    priorities: BTreeMap<String, i64>,
    /// The variables from each mention of a host. The hosts of a range share them.
    hosts: BTreeMap<String, Vec<Rc<Variables>>>,
    /// The length of the longest way from `all` to each group.
    pub(super) depths: BTreeMap<String, usize>,
}

/// The folders `group_vars` and `host_vars` beside one inventory.
pub(in crate::admin::import) trait VariableFolders {
    type Error;

    /// Returns the variables that the folder `kind` has for a group or host.
    fn read(&mut self, kind: &'static str, name: &str) -> Result<&Variables, Self::Error>;
}

impl InlineVariables {
    pub(super) fn add_to_group(&mut self, group: &str, mut variables: Variables) -> Result<()> {
        if let Some(priority) = variables.remove(PRIORITY) {
            let priority = match priority {
                Variable::Integer(number) => Some(number),
                other => other.as_text().and_then(|text| text.parse().ok()),
            };
            let priority = priority.with_context(|| format!("`{PRIORITY}` must be a whole number"))?;
            self.priorities.insert(group.to_owned(), priority);
        }
        self.groups.entry(group.to_owned()).or_default().extend(variables);
        Ok(())
    }

    pub(super) fn add_to_host(&mut self, host: &str, variables: &Rc<Variables>) {
        if !variables.is_empty() {
            self.hosts
                .entry(host.to_owned())
                .or_default()
                .push(Rc::clone(variables));
        }
    }

    /// Returns all variables of a host. `groups` has its groups and their ancestors, without the implicit ones.
    ///
    /// Later ones win: the groups' inline variables, `group_vars/all`, the other `group_vars`, the host's inline
    /// variables, and `host_vars`. Among groups, children come after parents, and then priority and name decide.
    pub(in crate::admin::import) fn resolve<F: VariableFolders>(
        &self,
        host: &str,
        groups: &BTreeSet<String>,
        folders: &mut [F],
    ) -> Result<Variables, F::Error> {
        let mut groups: Vec<&str> = groups.iter().map(String::as_str).collect();
        groups.sort_by_key(|group| (self.depths.get(*group), self.priorities.get(*group).unwrap_or(&1)));
        if groups.is_empty() {
            groups.push("ungrouped");
        }

        let mut resolved = Variables::new();
        for group in ["all"].iter().chain(&groups) {
            resolved.extend(self.groups.get(*group).cloned().unwrap_or_default());
        }
        for groups in [&["all"], &groups[..]] {
            for folder in &mut *folders {
                for group in groups {
                    resolved.extend(folder.read("group_vars", group)?.clone());
                }
            }
        }
        for variables in self.hosts.get(host).into_iter().flatten() {
            resolved.extend(Variables::clone(variables));
        }
        for folder in folders {
            resolved.extend(folder.read("host_vars", host)?.clone());
        }
        Ok(resolved)
    }
}

/// Parses a file in `group_vars` or `host_vars`, and returns its variables and the warnings.
pub(in crate::admin::import) fn parse_file(text: &str) -> Result<(Variables, Vec<Diagnostic>), Diagnostic> {
    let mut warnings = Vec::new();
    if text.starts_with("$ANSIBLE_VAULT") {
        let detail = "Vault has encrypted this file, so its variables are not imported, and its hosts can have no \
                      templates: `ansible-inventory --list --yaml --ask-vault-pass` decrypts it";
        let mut variables = Variables::new();
        variables.insert(UNREAD_VAULT.to_owned(), Variable::Bool(true));
        return Ok((variables, vec![(1, detail.to_owned())]));
    }
    // Like Ansible, try JSON first. YAML 1.1 would read `1e3` as a text.
    if let Ok(variables) = serde_json::from_str(text) {
        return Ok((of_json(variables, &mut warnings), warnings));
    }

    let mut reader = YamlReader::new(text);
    let root = reader.document()?;
    Ok((reader.variables(&root)?, reader.warnings))
}

/// Leaves the passwords out of variables from JSON, and the values that Ansible has marked as encrypted.
pub(super) fn of_json(mut variables: Variables, warnings: &mut Vec<Diagnostic>) -> Variables {
    fn withhold_vaults(variable: &mut Variable, warnings: &mut Vec<Diagnostic>) {
        match variable {
            _ if variable.only_entry("__ansible_vault").is_some() => *variable = withhold(VAULT_REASON, 1, warnings),
            _ if let Some(Variable::Text(text)) = variable.only_entry(UNSAFE_KEY) => {
                *variable = without_templating(text.clone());
            }
            Variable::List(items) => items.iter_mut().for_each(|item| withhold_vaults(item, warnings)),
            Variable::Map(entries) => entries.iter_mut().for_each(|(_, item)| withhold_vaults(item, warnings)),
            _ => {}
        }
    }

    variables.retain(|name, _| !is_password(name));
    variables
        .values_mut()
        .for_each(|variable| withhold_vaults(variable, warnings));
    variables
}

/// Returns whether a variable has a secret with which Ansible logs in. Hearsay has no use for it.
pub(super) fn is_password(name: &str) -> bool {
    name.starts_with("ansible_") && PASSWORD_ENDS.iter().any(|end| name.ends_with(end))
}

/// Warns of a value that is not imported, and returns its substitute: a template that fails with the reason. An
/// undefined variable would not do, since `default` would hide it.
pub(super) fn withhold(reason: &str, line: usize, warnings: &mut Vec<Diagnostic>) -> Variable {
    let message = format!("this value is not imported, because {reason}");
    let substitute = format!("{{{{ undef() | mandatory('{message}') }}}}");
    warnings.push((line, message));
    Variable::Text(substitute)
}

/// Returns a text in the form in which it is not taken for a template.
pub(super) fn without_templating(text: String) -> Variable {
    if is_template(&text) {
        Variable::Map(vec![(UNSAFE_KEY.into(), Variable::Text(text))])
    } else {
        Variable::Text(text)
    }
}

/// Returns the work that a value with a text of this length counts as, which is about its memory in values.
pub(super) fn work_for_text(bytes: usize) -> usize {
    1 + bytes / size_of::<Variable>()
}
