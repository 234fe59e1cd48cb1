//! Parses the JSON that a dynamic inventory prints, as `hearsay host ls --ansible` and `ansible-inventory --list` do.

use std::collections::BTreeMap;

use anyhow::Result;
use hearsay_control::model::inventory::Variables;
use serde::Deserialize;

use super::{Diagnostic, Inventory, variables};

#[derive(Deserialize)]
pub(super) struct Listing {
    #[serde(rename = "_meta")]
    meta: Meta,
    #[serde(flatten)]
    groups: BTreeMap<String, Group>,
}

#[derive(Deserialize)]
struct Meta {
    #[serde(default)]
    hostvars: BTreeMap<String, Variables>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Group {
    Hosts(Vec<String>),
    Sections {
        #[serde(default)]
        hosts: Vec<String>,
        #[serde(default)]
        children: Vec<String>,
        #[serde(default)]
        vars: Variables,
    },
}

impl Listing {
    /// Adds the hosts, groups and variables to an inventory, and returns the warnings.
    pub(super) fn add_to(self, inventory: &mut Inventory) -> Result<Vec<Diagnostic>> {
        let Self { meta: Meta { mut hostvars }, groups } = self;
        let mut warnings = Vec::new();
        for (name, group) in groups {
            let (hosts, children, vars) = match group {
                Group::Hosts(hosts) => (hosts, Vec::new(), Variables::new()),
                Group::Sections { hosts, children, vars } => (hosts, children, vars),
            };

            inventory.add_group(&name)?;
            inventory
                .variables
                .add_to_group(&name, variables::of_json(vars, &mut warnings))?;
            for host in hosts {
                let variables = variables::of_json(hostvars.remove(&host).unwrap_or_default(), &mut warnings);
                inventory.add_hosts(&name, &host, variables)?;
            }
            for child in children {
                inventory.add_group(&child)?;
                inventory.add_child(&name, &child);
            }
        }
        Ok(warnings)
    }
}
