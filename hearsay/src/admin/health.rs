//! `hearsay health`: lists the installed components with their versions and health. The command fails if a component is
//! not healthy.

use std::collections::BTreeMap;
use std::path::Path;

use hearsay_control::fleet::HostComponent;
use hearsay_control::model::component::Health;
use hearsay_control::model::patch;
use serde::Deserialize;

use super::target::expand_host_files;
use super::update::show::abbreviate_hosts;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, clap::Args)]
pub(crate) struct HealthArguments {
    /// Only this component. It is an error if no host has it.
    name: Option<String>,
    /// Only these hosts, as for `hearsay exec`.
    #[arg(long, value_name = "HOSTS")]
    on: Option<String>,
    /// Fail also if one of the hosts lacks a component that is listed, or the versions differ. Without it, the command
    /// exits with 1 unless all listed components are healthy.
    #[arg(long)]
    strict: bool,
}

#[derive(Deserialize)]
struct ListedHost {
    name: String,
}

impl HealthArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        // Each `@FILE` is replaced by the hosts that it lists. The empty path stands for the working directory.
        let on = self.on.map(|on| expand_host_files(&on, Path::new(""))).transpose()?;
        let parameters = [("on", &on), ("name", &self.name)];
        let parameters = parameters
            .iter()
            .filter_map(|(key, value)| Some(format!("{key}={}", encode(value.as_ref()?))));
        let text = client
            .get(&format!("/api/components?{}", parameters.collect::<Vec<_>>().join("&")))
            .await?;

        let rows: Vec<HostComponent> = parse(&text)?;
        // An error of printing is returned last, so that it cannot hide an unhealthy component.
        let printed = if json {
            output::print_json(&text)
        } else {
            output::print(component_table(&rows))
        };

        if self.strict {
            let on = on.map_or_default(|on| format!("?on={}", encode(&on)));
            let hosts: Vec<ListedHost> = client.get_json(&format!("/api/hosts{on}")).await?;
            let differences = version_differences(&rows, &hosts);
            let has_no_components = rows.is_empty() && self.name.is_none();
            if has_no_components || !differences.is_empty() {
                return Err(Error::Failed(if rows.is_empty() {
                    "there are no components".into()
                } else {
                    differences.join("; ")
                }));
            }
        }

        let unhealthy = rows.iter().filter(|row| row.component.state != Health::Healthy).count();
        match (unhealthy, self.name) {
            (0, Some(name)) if rows.is_empty() => Err(Error::Failed(format!("no host has the component {name:?}"))),
            (0, None) if rows.is_empty() => {
                output::warn("there are no components: `hearsay update` installs them");
                printed
            }
            (0, _) => printed,
            (count, _) => Err(Error::Failed(format!(
                "not healthy: {count} of {} components",
                rows.len()
            ))),
        }
    }
}

/// Returns a description of each component that some of the hosts lack, or have in a different version. Patches
/// (upgrades of the system's packages) are left out.
fn version_differences(rows: &[HostComponent], hosts: &[ListedHost]) -> Vec<String> {
    let mut components: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    for HostComponent { host, component, .. } in rows.iter().filter(|row| row.component.name != patch::NAME) {
        components
            .entry(&component.name)
            .or_default()
            .insert(host, &component.version);
    }

    let mut differences = Vec::new();
    for (name, installed) in components {
        let mut versions: BTreeMap<Option<&str>, Vec<&str>> = BTreeMap::new();
        for host in hosts {
            let version = installed.get(&*host.name).copied();
            versions.entry(version).or_default().push(&host.name);
        }

        let describe = |(version, hosts): (&Option<&str>, &Vec<&str>)| {
            format!(
                "{} on {}",
                version.map_or_else(|| "missing".to_owned(), escape),
                abbreviate_hosts(hosts)
            )
        };
        if versions.len() > 1 {
            let parts: Vec<String> = versions.iter().map(describe).collect();
            differences.push(format!("{name} is {}", parts.join(", and ")));
        }
    }
    differences
}

fn component_table(rows: &[HostComponent]) -> String {
    let row = |HostComponent { host, component, .. }: &HostComponent| {
        let version = escape(&component.version);
        let reason = escape(component.reason.as_deref().unwrap_or_default());
        [
            host.clone(),
            component.name.clone(),
            version,
            component.state.name().to_owned(),
            reason,
        ]
    };
    let head = ["HOST", "NAME", "VERSION", "STATE", "REASON"].map(String::from);
    output::table(&std::iter::once(head).chain(rows.iter().map(row)).collect::<Vec<_>>())
}
