//! Reads Ansible's inventories for `hearsay host import`: which host is in which group, and their variables.
//!
//! Variables may hold passwords, so no error message quotes a value.

mod document;
mod ini;
mod listing;
mod literals;
mod pattern;
mod scalars;
#[cfg(test)]
mod tests;
pub(super) mod variables;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Result, anyhow, bail};
use hearsay_control::model::inventory::{Variable, Variables};
use hearsay_control::model::text;

use listing::Listing;
use variables::InlineVariables;

/// The groups that every inventory has. They do not become labels.
const IMPLICIT_GROUPS: [&str; 2] = ["all", "ungrouped"];

/// The largest number of hosts in an inventory.
const HOSTS_MAX: usize = 100_000;

/// The limit on the work for one inventory, counted in entries, values and memberships. Ranges, YAML aliases and child
/// groups let a short file stand for a huge number of them.
const WORK_MAX: usize = 2_000_000;

/// The largest length of the name of a host or group, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// The advice in errors about inventories that only Ansible itself can read.
pub(super) const CONVERSION_ADVICE: &str = "pipe `ansible-inventory -i FILE --list` into `hearsay host import -`";

/// An error or warning: its line number, counted from 1, and its message.
pub(super) type Diagnostic = (usize, String);

/// The hosts and groups of the files that have been read so far.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    hosts: BTreeMap<String, InventoryHost>,
    /// The child groups of each group.
    groups: BTreeMap<String, BTreeSet<String>>,
    variables: InlineVariables,
    has_listing: bool,
    work: Work,
}

/// The work done so far, which `WORK_MAX` limits.
#[derive(Debug, Default)]
struct Work(usize);

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct InventoryHost {
    /// The value of the host's variable `ansible_host`.
    pub(super) address: Option<String>,
    pub(super) groups: BTreeSet<String>,
}

/// An inventory in which each host is also in the ancestors of its groups, and the implicit groups are gone.
#[derive(Debug)]
pub(super) struct ResolvedInventory {
    pub(super) hosts: BTreeMap<String, InventoryHost>,
    pub(super) groups: BTreeSet<String>,
    pub(super) variables: InlineVariables,
    /// Whether one of the files is the JSON of a dynamic inventory.
    pub(super) has_listing: bool,
}

impl Work {
    /// Counts more work, and fails once the limit is exceeded.
    fn count(&mut self, amount: usize) -> Result<()> {
        self.0 += amount;
        if self.0 > WORK_MAX {
            bail!("the inventory stands for more than {WORK_MAX} entries, values and memberships: split it");
        }
        Ok(())
    }

    fn count_at(&mut self, line: usize, amount: usize) -> Result<(), Diagnostic> {
        self.count(amount).map_err(|error| (line, format!("{error:#}")))
    }
}

impl Inventory {
    /// Adds the text of a file, whose lines end with LF, and returns the warnings. The text is read as YAML if it looks
    /// like YAML or the file's extension says so (`is_named_yaml`), and otherwise as INI.
    pub(super) fn read(&mut self, text: &str, is_named_yaml: bool) -> Result<Vec<Diagnostic>, Diagnostic> {
        for (start, what) in [("#!", "a program"), ("$ANSIBLE_VAULT", "encrypted")] {
            if text.starts_with(start) {
                return Err((1, format!("this inventory is {what}: {CONVERSION_ADVICE}")));
            }
        }

        for name in IMPLICIT_GROUPS {
            self.add_group(name).map_err(|error| (1, format!("{error:#}")))?;
        }

        if let Ok(listing) = serde_json::from_str::<Listing>(text) {
            self.has_listing = true;
            listing.add_to(self).map_err(|error| (1, format!("{error:#}")))
        } else if is_named_yaml || is_yaml(text) {
            yaml::read(text, self)
        } else {
            ini::read(text, self)
        }
    }

    /// Adds each host to the ancestors of its groups, and drops the implicit groups. Fails if there is no host, or if
    /// the groups form a cycle.
    pub(super) fn resolve(mut self) -> Result<ResolvedInventory> {
        if self.hosts.is_empty() {
            bail!("the inventory has no host");
        }

        let ancestors = self.ancestors()?;
        let mut hosts = std::mem::take(&mut self.hosts);
        for host in hosts.values_mut() {
            self.work
                .count(host.groups.iter().map(|group| ancestors[group].len()).sum())?;
            let inherited: Vec<String> = host
                .groups
                .iter()
                .flat_map(|group| &ancestors[group])
                .cloned()
                .collect();
            host.groups.extend(inherited);
            host.groups.retain(|group| !IMPLICIT_GROUPS.contains(&group.as_str()));
        }

        let groups = self
            .groups
            .into_keys()
            .filter(|group| !IMPLICIT_GROUPS.contains(&group.as_str()))
            .collect();
        Ok(ResolvedInventory {
            hosts,
            groups,
            variables: self.variables,
            has_listing: self.has_listing,
        })
    }

    /// Returns the ancestors of each group, or an error if the groups form a cycle. Also notes the depth of each.
    ///
    /// This is a topological sort: a group is visited after all its parents, so a group in a cycle is never visited.
    fn ancestors(&mut self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        let groups = self.groups.clone();
        let mut parents: BTreeMap<&str, BTreeSet<&str>> =
            groups.keys().map(|name| (name.as_str(), BTreeSet::new())).collect();
        for (parent, children) in &groups {
            for child in children {
                parents.entry(child).or_default().insert(parent);
            }
        }

        if let Some(parent) = parents["all"].first() {
            bail!("`all` has every group, so it cannot be a child of `{parent}`: remove it there");
        }

        let mut ready: Vec<&str> = parents
            .extract_if(.., |_, unvisited| unvisited.is_empty())
            .map(|(name, _)| name)
            .collect();
        let mut ancestors = BTreeMap::<String, BTreeSet<String>>::new();
        while let Some(group) = ready.pop() {
            let inherited = ancestors.entry(group.to_owned()).or_default().clone();
            // A group without a parent is a child of `all`.
            let depth = *self
                .variables
                .depths
                .entry(group.to_owned())
                .or_insert(usize::from(group != "all"));
            for child in &groups[group] {
                let child_depth = self.variables.depths.entry(child.clone()).or_default();
                *child_depth = (depth + 1).max(*child_depth);
                self.work.count(inherited.len() + 1)?;
                ancestors
                    .entry(child.clone())
                    .or_default()
                    .extend(inherited.iter().cloned().chain([group.to_owned()]));
                let was_last_parent = parents
                    .get_mut(child.as_str())
                    .is_some_and(|unvisited| unvisited.remove(group) && unvisited.is_empty());
                if was_last_parent {
                    parents.remove(child.as_str());
                    ready.push(child);
                }
            }
        }

        let Some(mut group) = parents.keys().next().copied() else {
            return Ok(ancestors);
        };
        // Each unvisited group has an unvisited parent, so following the parents must lead into a cycle.
        let mut seen = BTreeSet::new();
        while seen.insert(group) {
            group = parents[group].first().copied().unwrap_or(group);
        }
        let parent = parents[group].first().copied().unwrap_or(group);
        Err(anyhow!(
            "the groups form a cycle: `{group}` is a child of `{parent}`, and also has it. Remove one of them"
        ))
    }

    fn add_group(&mut self, name: &str) -> Result<()> {
        text::check("the name of the group", name, NAME_BYTES_MAX)?;
        self.groups.entry(name.to_owned()).or_default();
        self.work.count(1)
    }

    /// Makes one group a child of another. The caller must also add the child with `add_group`, before or afterwards.
    fn add_child(&mut self, parent: &str, child: &str) {
        self.groups
            .entry(parent.to_owned())
            .or_default()
            .insert(child.to_owned());
    }

    /// Adds the hosts that a pattern such as `web[1:9]` stands for to a group, which must have been added before.
    fn add_hosts(&mut self, group: &str, pattern: &str, variables: Variables) -> Result<()> {
        text::check("the name of the host", pattern, NAME_BYTES_MAX)?;
        let variables = Rc::new(variables);
        // A text with whitespace is not an address, but a template.
        let address = variables.get("ansible_host").and_then(Variable::as_text);
        let address = address.filter(|address| !address.contains(char::is_whitespace));
        if let Some(address) = address {
            text::check("`ansible_host`", address, NAME_BYTES_MAX)?;
        }

        let (names, port) = pattern::expand(pattern)?;
        let port = Rc::new(Variables::from_iter(
            port.map(|port| ("ansible_port".to_owned(), Variable::Integer(port.into()))),
        ));
        self.work.count(names.len())?;
        for name in names {
            // Ansible takes the port only from the first mention of a host.
            if !self.hosts.contains_key(&name) {
                self.variables.add_to_host(&name, &port);
            }
            self.variables.add_to_host(&name, &variables);

            let host = self.hosts.entry(name).or_default();
            host.groups.insert(group.to_owned());
            if let Some(address) = address {
                host.address = Some(address.to_owned());
            }
        }

        if self.hosts.len() > HOSTS_MAX {
            bail!("the inventory has more than {HOSTS_MAX} hosts: split it");
        }
        Ok(())
    }
}

impl ResolvedInventory {
    /// Returns pairs of an empty group and a group with hosts whose names differ only in letter case and punctuation.
    /// In YAML, a mistyped child group creates such an empty group.
    pub(super) fn lookalikes(&self) -> impl Iterator<Item = (&String, &String)> {
        let normalize = |name: &str| {
            name.to_lowercase()
                .replace(|character: char| !character.is_alphanumeric(), "")
        };
        let used: BTreeSet<&String> = self.hosts.values().flat_map(|host| &host.groups).collect();
        let names: BTreeMap<String, &String> = used.iter().map(|&name| (normalize(name), name)).collect();
        let empty = self.groups.iter().filter(move |group| !used.contains(group));
        empty.filter_map(move |group| Some((group, *names.get(&normalize(group))?)))
    }
}

/// Returns whether a text looks like YAML, because its first line with content could not occur in an INI inventory.
pub(in crate::admin) fn is_yaml(text: &str) -> bool {
    let mut lines = text.lines().filter_map(|line| line.split_whitespace().next());
    lines.find(|word| !word.starts_with('#')).is_some_and(|word| {
        word == "---" || word == "-" || word.starts_with(['{', '%']) || (word.ends_with(':') && !word.starts_with(';'))
    })
}
