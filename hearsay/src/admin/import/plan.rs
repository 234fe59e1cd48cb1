//! Works out which labels `hearsay host import` adds and removes. It matches the hosts of an Ansible inventory with the
//! hosts that are enrolled at the control server, and gives each a label `GROUP=true` for each of its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, anyhow, bail};
use hearsay_control::model::host::LABELS_MAX;
use hearsay_control::model::inventory::{GROUP_LABEL_VALUE, group_names};
use hearsay_control::model::{select, text};
use serde::{Deserialize, Serialize};

use super::inventory::{InventoryHost, ResolvedInventory};
use super::variable_plan::VariableChange;

/// The labels that have a special meaning to the server, and that no group may therefore set.
const RESERVED_LABELS: [&str; 3] = ["address", "cluster", "slots"];

/// A host as the server lists it.
#[derive(Debug, Deserialize)]
pub(super) struct EnrolledHost {
    pub(super) name: String,
    cluster: String,
    labels: BTreeMap<String, String>,
    gossip_address: String,
}

#[derive(Debug, Default, clap::Args)]
pub(super) struct ImportRules {
    /// Import only these groups, separated by commas. * stands for any characters, and !GROUP leaves a group out.
    #[arg(long, value_name = "GROUPS", value_delimiter = ',')]
    groups: Vec<String>,
    /// Text before the name of each group, such as ansible. for the label ansible.web=true.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    prefix: String,
    /// Also remove every other label with the value true and that prefix, even from hosts that the inventory lacks.
    /// Without --prefix, those hosts also lose their variables.
    #[arg(long)]
    prune: bool,
    /// Let web1.example.org stand for the host web1, and the reverse.
    #[arg(long)]
    short_names: bool,
}

/// The changes that an import makes, and the parts of the inventory that it cannot use.
#[derive(Debug, Default, Serialize)]
pub(super) struct ImportPlan {
    /// The chosen hosts that are in the inventory, or that have a label or variables which could come from it.
    pub(super) hosts: Vec<HostChange>,
    /// The inventory's hosts that match no enrolled host, each with its chosen groups.
    pub(super) not_enrolled: BTreeMap<String, BTreeSet<String>>,
    /// The groups that cannot become labels, each with the reason.
    pub(super) skipped_groups: BTreeMap<String, String>,
}

/// The changes to the labels and variables of one enrolled host.
#[derive(Debug, Default, Serialize)]
pub(super) struct HostChange {
    pub(super) host: String,
    /// The host's name in the inventory, or `None` if it is not there.
    pub(super) alias: Option<String>,
    pub(super) added: Vec<String>,
    pub(super) removed: Vec<String>,
    /// The labels that the inventory does not ask for, but that stay because `--prune` was not given.
    pub(super) kept: Vec<String>,
    pub(super) variables: VariableChange,
    /// The reason why the server did not make the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
}

impl ImportPlan {
    /// Plans the import. Only the hosts whose names `is_chosen` accepts are changed.
    pub(super) fn new(
        inventory: &ResolvedInventory,
        enrolled: &[EnrolledHost],
        is_chosen: impl Fn(&str) -> bool,
        rules: &ImportRules,
    ) -> Result<Self> {
        // A letter is appended, because the prefix is only the beginning of a name, and may be empty.
        text::check_name("--prefix", &format!("{}a", rules.prefix)).map_err(|_| {
            anyhow!("--prefix may have letters, digits, `-`, `_` and `.`, with a letter or digit first")
        })?;

        let chosen_groups = rules.choose_groups(&inventory.groups)?;
        let mut plan = Self::default();
        let mut labels = BTreeMap::new();
        for &group in &chosen_groups {
            match rules.group_label(group) {
                Ok(label) => labels.insert(group, label),
                Err(reason) => plan.skipped_groups.insert(group.clone(), format!("{reason:#}")),
            };
        }

        let group_labels: BTreeSet<&String> = labels.values().collect();
        let aliases = match_hosts(&inventory.hosts, enrolled, rules.short_names);
        for host in enrolled.iter().filter(|host| is_chosen(&host.name)) {
            let alias = aliases.get(host.name.as_str()).copied();
            let groups = alias.into_iter().flat_map(|alias| &inventory.hosts[alias].groups);
            let mut wanted: BTreeSet<&String> = groups.filter_map(|group| labels.get(group)).collect();
            if inventory.has_listing {
                // `host ls --ansible` also lists groups that stand for the cluster, and for labels with other values.
                let own = group_names(&host.cluster, &host.labels);
                wanted.retain(|label| host.labels.contains_key(*label) || !own.contains(*label));
            }

            let unwanted = host.labels.iter().filter(|&(label, value)| {
                value == GROUP_LABEL_VALUE && label.starts_with(&rules.prefix) && !wanted.contains(label)
            });
            // Without `--prune`, a label is removed only if the inventory has the host, and that group is imported.
            let (removed, kept) = unwanted
                .map(|(label, _)| label.clone())
                .partition(|label| rules.prune || (alias.is_some() && group_labels.contains(label)));

            let change = HostChange {
                host: host.name.clone(),
                alias: alias.map(str::to_owned),
                added: host.missing_labels(&wanted)?,
                removed,
                kept,
                ..HostChange::default()
            };
            change.check_label_count(host)?;
            plan.hosts.push(change);
        }

        let paired: BTreeSet<&str> = aliases.into_values().collect();
        let missing = inventory
            .hosts
            .iter()
            .filter(|(name, _)| !paired.contains(name.as_str()));
        let chosen_groups_of = |host: &InventoryHost| {
            let groups = host.groups.iter().filter(|group| chosen_groups.contains(group));
            groups.cloned().collect()
        };
        plan.not_enrolled = missing
            .map(|(name, host)| (name.clone(), chosen_groups_of(host)))
            .collect();
        Ok(plan)
    }

    /// Drops the hosts about which there is nothing to say.
    pub(super) fn drop_unconcerned(&mut self) {
        self.hosts
            .retain(|change| change.alias.is_some() || !change.is_empty() || !change.kept.is_empty());
    }
}

impl HostChange {
    pub(super) fn is_empty(&self) -> bool {
        !self.has_labels() && self.variables.result.is_none()
    }

    pub(super) fn has_labels(&self) -> bool {
        !self.added.is_empty() || !self.removed.is_empty()
    }

    /// Fails if the change would give `host` too many labels.
    fn check_label_count(&self, host: &EnrolledHost) -> Result<()> {
        let count = host.labels.len() + self.added.len() - self.removed.len();
        if count <= LABELS_MAX {
            return Ok(());
        }

        let pruning = match self.kept.len() {
            0 => String::new(),
            kept => format!(", or add --prune, which removes {kept} others"),
        };
        Err(anyhow!(
            "{} would have {count} labels, and may have {LABELS_MAX}: choose fewer groups with --groups A,B{pruning}",
            host.name
        ))
    }
}

impl ImportRules {
    /// Returns whether the hosts that the inventory lacks lose their variables. With a prefix, the inventory is one of
    /// several.
    pub(super) fn prunes_variables(&self) -> bool {
        self.prune && self.prefix.is_empty()
    }

    /// Returns the groups that `--groups` chooses. Fails for a term that fits no group, because with `--prune` a
    /// mistyped name would remove labels.
    fn choose_groups<'a>(&self, groups: &'a BTreeSet<String>) -> Result<BTreeSet<&'a String>> {
        let mut included = None::<BTreeSet<&String>>;
        let mut excluded = BTreeSet::new();

        for term in self.groups.iter().map(|term| term.trim()) {
            let (pattern, target) = match term.strip_prefix('!') {
                Some(pattern) => (pattern, &mut excluded),
                None => (term, included.get_or_insert_default()),
            };

            // In Ansible, the group `all` contains every other group.
            let is_fitting = |group: &&String| pattern == "all" || select::fits(pattern, group);
            let fitting: Vec<&String> = groups.iter().filter(is_fitting).collect();
            if fitting.is_empty() {
                return Err(unknown_group(pattern, groups));
            }
            target.extend(fitting);
        }

        let chosen = &included.unwrap_or_else(|| groups.iter().collect()) - &excluded;
        if chosen.is_empty() && !self.groups.is_empty() {
            bail!("--groups leaves out every group: exclude fewer");
        }
        Ok(chosen)
    }

    /// Returns the label for a group, or the reason why the group cannot become one.
    fn group_label(&self, group: &str) -> Result<String> {
        let label = format!("{}{group}", self.prefix);
        if RESERVED_LABELS.contains(&label.as_str()) {
            bail!("the label `{label}` has a meaning of its own: add --prefix");
        }
        text::check_name("the label", &label).map(|()| label)
    }
}

impl EnrolledHost {
    /// Returns the wanted labels that the host does not have yet. Fails if it has one of them with another value.
    fn missing_labels(&self, wanted: &BTreeSet<&String>) -> Result<Vec<String>> {
        let mut present = wanted.iter().filter_map(|&label| self.labels.get_key_value(label));
        if let Some((label, value)) = present.find(|(_, value)| *value != GROUP_LABEL_VALUE) {
            let name = &self.name;
            bail!(
                "{name} has the label {label}={value}, which its group would replace: add --prefix, or run \
                 `hearsay host label {name} --remove {label}`"
            );
        }
        Ok(wanted
            .iter()
            .copied()
            .filter(|&label| !self.labels.contains_key(label))
            .cloned()
            .collect())
    }

    /// Returns the IP address at which the host gossips, if that can identify the machine.
    fn ip(&self) -> Option<String> {
        self.gossip_address
            .parse()
            .ok()
            .and_then(|address: SocketAddr| identifying_ip(address.ip()))
    }
}

/// Returns the error for a term of `--groups` that fits none of `groups`.
fn unknown_group(pattern: &str, groups: &BTreeSet<String>) -> anyhow::Error {
    let lower_case = pattern.to_lowercase();
    let remedy = match groups
        .iter()
        .find(|group| select::fits(&lower_case, &group.to_lowercase()))
    {
        Some(group) => format!("it has {group:?}, and letter case counts"),
        None => "write names of groups, separated by commas".to_owned(),
    };
    anyhow!("--groups has {pattern:?}, which fits no group of the inventory: {remedy}")
}

/// Matches enrolled hosts with hosts of the inventory, and returns a map from the enrolled name to the inventory's
/// name.
///
/// These comparisons are tried in order: the exact names, the names in lower case, `ansible_host` with the enrolled
/// name, the IP addresses, and with `short_names` the names without their domains. A match counts only if exactly one
/// host on each side has that value.
fn match_hosts<'a>(
    hosts: &'a BTreeMap<String, InventoryHost>,
    enrolled: &'a [EnrolledHost],
    short_names: bool,
) -> BTreeMap<&'a str, &'a str> {
    /// The functions that give the key of an inventory's host and of an enrolled host. Equal keys are a match.
    type Comparison = (
        fn(&str, &InventoryHost) -> Option<String>,
        fn(&EnrolledHost) -> Option<String>,
    );
    let comparisons: [Comparison; 5] = [
        (|name, _| Some(name.to_owned()), |host| Some(host.name.clone())),
        (
            |name, _| Some(name.to_lowercase()),
            |host| Some(host.name.to_lowercase()),
        ),
        (
            |_, host| host.address.as_deref().map(str::to_lowercase),
            |host| Some(host.name.to_lowercase()),
        ),
        (
            |name, host| identifying_ip(host.address.as_deref().unwrap_or(name).parse().ok()?),
            EnrolledHost::ip,
        ),
        (|name, _| short_name(name), |host| short_name(&host.name)),
    ];

    // The last comparison is that of the short names.
    let used = if short_names {
        comparisons.len()
    } else {
        comparisons.len() - 1
    };

    let mut pairs = BTreeMap::new();
    let mut taken = BTreeSet::new();
    for (listed_key, enrolled_key) in &comparisons[..used] {
        let mut names_by_key = BTreeMap::<String, (Vec<&str>, Vec<&str>)>::new();
        for (name, host) in hosts {
            if let Some(key) = listed_key(name, host) {
                names_by_key.entry(key).or_default().0.push(name);
            }
        }
        for host in enrolled {
            if let Some(key) = enrolled_key(host) {
                names_by_key.entry(key).or_default().1.push(&host.name);
            }
        }

        for (listed, enrolled) in names_by_key.into_values() {
            if let ([alias], [name]) = (&listed[..], &enrolled[..])
                && !pairs.contains_key(name)
                && taken.insert(*alias)
            {
                pairs.insert(*name, *alias);
            }
        }
    }
    pairs
}

/// Returns an IP address as text, or `None` for a loopback or unspecified address, which every machine has.
fn identifying_ip(address: IpAddr) -> Option<String> {
    (!address.is_loopback() && !address.is_unspecified()).then(|| address.to_string())
}

/// Returns a host name in lower case without its domain, or `None` for an IP address.
fn short_name(name: &str) -> Option<String> {
    name.split('.')
        .next()
        .filter(|_| name.parse::<IpAddr>().is_err())
        .map(str::to_lowercase)
}

#[cfg(test)]
mod tests {
    use super::super::inventory::Inventory;
    use super::*;

    /// Plans the import of an inventory's text. Each enrolled host is given as `NAME ADDRESS LABEL...`.
    fn plan_import(text: &str, hosts: &[&str], rules: &ImportRules) -> Result<ImportPlan> {
        let mut inventory = Inventory::default();
        let is_named_yaml = false;
        inventory.read(text, is_named_yaml).unwrap();

        let host = |line: &&str| {
            let words: Vec<&str> = line.split(' ').collect();
            let labels = words[2..].iter().map(|label| label.split_once('=').unwrap());
            let labels = labels
                .map(|(label, value)| (label.to_owned(), value.to_owned()))
                .collect();
            EnrolledHost {
                name: words[0].to_owned(),
                cluster: "default".to_owned(),
                labels,
                gossip_address: format!("{}:7946", words[1]),
            }
        };

        ImportPlan::new(
            &inventory.resolve().unwrap(),
            &hosts.iter().map(host).collect::<Vec<_>>(),
            |_| true,
            rules,
        )
        .map(|mut plan| {
            plan.drop_unconcerned();
            plan
        })
    }

    #[test]
    fn hosts_are_paired_only_where_that_is_unambiguous() {
        let text = "A\nb ansible_host=h2\n10.0.0.3\nd.eu\ne.eu\ne.us\nvm ansible_host=127.0.0.1\nf\ng ansible_host=f";
        let hosts = ["a -", "h2 -", "h3 10.0.0.3", "d -", "e -", "local 127.0.0.1", "f -"];
        let pairs = |short_names| {
            let plan = plan_import(text, &hosts, &ImportRules { short_names, ..ImportRules::default() }).unwrap();
            plan.hosts
                .into_iter()
                .map(|it| format!("{}={}", it.host, it.alias.unwrap()))
                .collect::<Vec<_>>()
                .join(" ")
        };

        assert_eq!(pairs(false), "a=A h2=b h3=10.0.0.3 f=f");
        assert_eq!(pairs(true), "a=A h2=b h3=10.0.0.3 d=d.eu f=f");
    }

    #[test]
    fn labels_that_would_be_lost_or_too_many_stop_the_import() {
        assert!(
            format!(
                "{:#}",
                plan_import("[web]\nh1", &["h1 - web=eu"], &ImportRules::default()).unwrap_err()
            )
            .contains("web=eu")
        );
        let many: String = (0..65).map(|number| format!("[g{number}]\nh1\n")).collect();
        assert!(
            format!(
                "{:#}",
                plan_import(&many, &["h1 -"], &ImportRules::default()).unwrap_err()
            )
            .contains("65 labels")
        );
    }

    #[test]
    fn a_prefix_admits_more_groups_and_limits_pruning() {
        let text = "[cluster]\nh1\n[_a]\nh1\n[a+b]\nh1";
        let hosts = ["h1 - gpu=true g.old=true"];
        assert_eq!(
            plan_import(text, &hosts, &ImportRules::default())
                .unwrap()
                .skipped_groups
                .len(),
            3
        );
        let plan = plan_import(
            text,
            &hosts,
            &ImportRules {
                prefix: "g.".to_owned(),
                prune: true,
                ..ImportRules::default()
            },
        )
        .unwrap();
        assert_eq!(
            [plan.hosts[0].added.join(" "), plan.hosts[0].removed.join(" ")],
            ["g._a g.cluster", "g.old"]
        );
    }
}
