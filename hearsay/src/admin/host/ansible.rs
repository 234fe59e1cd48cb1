//! `hearsay host ls --ansible`: prints the hosts as a dynamic inventory of Ansible.

use std::collections::BTreeMap;

use hearsay_control::model::inventory::{Variables, group_names};
use serde::Serialize;

use super::Host;
use crate::client::Client;
use crate::error::Error;
use crate::output;

/// The variables of the hosts of which the account is an operator. They are `None` if their key is missing.
pub(in crate::admin) type StoredVariables = BTreeMap<String, Option<Variables>>;

#[derive(Default, Serialize)]
struct DynamicInventory<'a> {
    #[serde(rename = "_meta")]
    meta: Meta<'a>,
    #[serde(flatten)]
    groups: BTreeMap<String, Group<'a>>,
}

#[derive(Default, Serialize)]
struct Meta<'a> {
    hostvars: BTreeMap<&'a str, Variables>,
}

#[derive(Default, Serialize)]
struct Group<'a> {
    hosts: Vec<&'a str>,
}

pub(super) async fn print(client: &Client, hosts: &[Host]) -> Result<(), Error> {
    let stored: StoredVariables = client.get_json("/api/variables").await?;
    let mut inventory = DynamicInventory::default();
    let mut hidden = 0;

    for Host { name, cluster, labels, .. } in hosts {
        for group in group_names(cluster, labels) {
            inventory.groups.entry(group).or_default().hosts.push(name);
        }
        match stored.get(name) {
            Some(Some(variables)) => {
                let variables = variables
                    .iter()
                    .map(|(name, value)| (name.clone(), value.with_text_keys()));
                inventory.meta.hostvars.insert(name, variables.collect());
            }
            Some(None) => return Err(Error::Failed(format!("the variables of {name} {UNREADABLE}"))),
            None => hidden += 1,
        }
    }

    if hidden > 0 {
        output::warn(format_args!(
            "warning: the variables of {hidden} hosts are left out: they need the role operator"
        ));
    }
    output::print(serde_json::to_string_pretty(&inventory).expect("all keys are texts"))
}

/// What is said of variables whose key is missing.
pub(super) const UNREADABLE: &str = "cannot be decrypted: give the server its key back, or import them again";
