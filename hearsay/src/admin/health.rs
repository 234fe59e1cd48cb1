//! `hearsay health`

use std::path::Path;

use control::fleet::HostComponent;
use control::model::component::Health;

use super::target::read_lists;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only this component. It is an error if no host has it.
    name: Option<String>,
    /// Only these hosts, as for `hearsay exec`.
    #[arg(long, value_name = "HOSTS")]
    on: Option<String>,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let on = self.on.map(|on| read_lists(&on, Path::new(""))).transpose()?;
        let parameters = [("on", &on), ("name", &self.name)];
        let parameters =
            parameters.iter().filter_map(|(key, value)| Some(format!("{key}={}", encode(value.as_ref()?))));
        let text = client.get(&format!("/api/components?{}", parameters.collect::<Vec<_>>().join("&"))).await?;
        let rows: Vec<HostComponent> = parse(&text)?;
        let printed = if json { output::print_json(&text) } else { output::print(table(&rows)) };
        match (rows.iter().filter(|row| row.component.state != Health::Healthy).count(), self.name) {
            (0, Some(name)) if rows.is_empty() => Err(Error::Failed(format!("no host has the component {name:?}"))),
            (0, None) if rows.is_empty() => {
                output::complain("there are no components: `hearsay update` installs them");
                printed
            }
            (0, _) => printed,
            (count, _) => Err(Error::Failed(format!("not healthy: {count} of {} components", rows.len()))),
        }
    }
}

fn table(rows: &[HostComponent]) -> String {
    let row = |HostComponent { host, component, .. }: &HostComponent| {
        let (version, reason) = (escape(&component.version), escape(component.reason.as_deref().unwrap_or_default()));
        [host.clone(), component.name.clone(), version, component.state.name().to_owned(), reason]
    };
    let head = ["HOST", "NAME", "VERSION", "STATE", "REASON"].map(String::from);
    output::table(&std::iter::once(head).chain(rows.iter().map(row)).collect::<Vec<_>>())
}
