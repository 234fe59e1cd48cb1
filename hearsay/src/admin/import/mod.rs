//! `hearsay host import`: reads Ansible inventories. Each enrolled host gets a label `GROUP=true` for each of its
//! groups, and its variables.

mod folder;
pub(super) mod inventory;
mod plan;
mod report;
mod variable_folders;
mod variable_plan;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use hearsay_control::model::inventory::{GROUP_LABEL_VALUE, Variables};
use serde_json::json;

use super::host::ansible::StoredVariables;
use super::{input, label};
use crate::client::{Client, encode};
use crate::error::Error;
use crate::output::{self, escape};
use inventory::{CONVERSION_ADVICE, Inventory, ResolvedInventory};
use plan::{EnrolledHost, HostChange, ImportPlan, ImportRules};
use report::LISTED_MAX;
use variable_folders::FoldersOnDisk;
use variable_plan::VariableChange;

/// The largest size of an inventory file, in bytes.
const INVENTORY_BYTES_MAX: usize = 16 << 20;

const EXAMPLES: &str = "\
Examples:
  hearsay host import hosts.ini --dry-run
  hearsay host import inventories/production --groups 'control,compute,ceph-*,!ceph-test'
  ansible-inventory -i aws_ec2.yml --list | hearsay host import - --prefix aws. --prune";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct HostImportArguments {
    /// Inventories in INI, YAML or the JSON of a dynamic one, or folders of them, which
    /// count as one. - is standard input.
    ///
    /// A file may have 16 MiB. It is YAML if it begins like YAML, or if its name ends with .yml, .yaml or .json. Of a
    /// folder, the files that Ansible ignores are left out. An unreadable file is an error, because --prune would
    /// otherwise remove the labels of its hosts.
    #[arg(required = true, value_name = "INVENTORY")]
    files: Vec<PathBuf>,
    /// Change only these hosts: a choice as for `hearsay exec`.
    #[arg(long, value_name = "HOSTS")]
    on: Option<String>,
    #[command(flatten)]
    rules: ImportRules,
    /// Only print the changes.
    #[arg(long)]
    dry_run: bool,
}

impl HostImportArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self { files, on, rules, dry_run } = self;
        let inventory = read_inventory(&files)?;
        let enrolled: Vec<EnrolledHost> = client.get_json("/api/hosts").await?;
        let chosen: Option<BTreeSet<String>> = match on {
            Some(on) => {
                let hosts = label::fetch_hosts(client, &on).await?;
                Some(hosts.into_iter().map(|host| host.name).collect())
            }
            None => None,
        };

        let is_chosen = |name: &str| chosen.as_ref().is_none_or(|chosen| chosen.contains(name));
        let plan = ImportPlan::new(&inventory, &enrolled, is_chosen, &rules);
        let mut plan = plan.map_err(|detail| Error::Failed(format!("{detail:#}. Nothing was changed")))?;

        // If no host of the inventory matches, nothing is changed. With a wrong file, or with names in another form,
        // `--prune` would otherwise strip the labels of all hosts. A host's `alias` is its name in the inventory.
        let matches_no_host = plan.hosts.iter().all(|change| change.alias.is_none());
        if matches_no_host {
            plan.hosts.clear();
        }

        let stored: StoredVariables = client.get_json("/api/variables").await?;
        plan_variables(&mut plan, &inventory, &files, &stored, &rules)?;
        plan.drop_unconcerned();

        for change in plan.hosts.iter_mut().filter(|_| !dry_run) {
            change.error = apply(client, change).await.err().map(|error| error.to_string());
        }

        report::print_warnings(&plan);
        let printed = if json {
            output::print(json!(plan))
        } else {
            report::print_changes(&plan, dry_run)
        };
        match plan.hosts.iter().filter(|change| change.error.is_some()).count() {
            0 if matches_no_host => Err(Error::Failed(
                "no host of the inventory is enrolled and chosen: compare with `hearsay host ls`. \
                 --short-names ignores domains"
                    .to_owned(),
            )),
            0 => printed,
            failed => Err(Error::Failed(format!(
                "the import failed for {failed} hosts: it is safe to repeat"
            ))),
        }
    }
}

/// Adds the changes of variables to a plan. A host of the inventory gets exactly the variables that it has there.
fn plan_variables(
    plan: &mut ImportPlan,
    inventory: &ResolvedInventory,
    sources: &[PathBuf],
    stored: &StoredVariables,
    rules: &ImportRules,
) -> Result<(), Error> {
    let mut folders: Vec<_> = sources
        .iter()
        .filter_map(|source| FoldersOnDisk::of_inventory(source))
        .collect();
    let mut forbidden = Vec::new();
    for change in &mut plan.hosts {
        let wanted = match &change.alias {
            Some(alias) => inventory
                .variables
                .resolve(alias, &inventory.hosts[alias].groups, &mut folders)?,
            None if rules.prunes_variables() => Variables::new(),
            None => continue,
        };
        match stored.get(&change.host) {
            Some(stored) => change.variables = VariableChange::new(stored.as_ref(), wanted, inventory.has_listing),
            None if wanted.is_empty() => {}
            None => forbidden.push(change.host.clone()),
        }
    }

    if let Some(names) = report::join_names(forbidden) {
        output::warn(format_args!(
            "warning: no variables are imported for these hosts, which needs the role operator: {names}"
        ));
    }
    Ok(())
}

/// Sends the change of one host. The variables go first, so that a new label never chooses a host that lacks them.
async fn apply(client: &Client, change: &HostChange) -> Result<(), Error> {
    if let Some(variables) = &change.variables.result {
        // The macro `json!` would sort the keys of mappings.
        let body = serde_json::to_string(&BTreeMap::from([("variables", variables)])).expect("all keys are texts");
        client
            .send("PUT", &format!("/api/hosts/{}/variables", encode(&change.host)), &body)
            .await?;
    }

    if change.has_labels() {
        let removed = change.removed.iter().map(|label| (label.as_str(), None));
        let added = change
            .added
            .iter()
            .map(|label| (label.as_str(), Some(GROUP_LABEL_VALUE)));
        label::merge(client, &change.host, &removed.chain(added).collect()).await?;
    }
    Ok(())
}

/// Reads files and folders as one inventory, and prints warnings about their content.
fn read_inventory(sources: &[PathBuf]) -> Result<ResolvedInventory, Error> {
    let mut files = Vec::new();
    for source in sources {
        if source != "-" && source.is_dir() {
            files.extend(folder::list_inventories(source)?);
        } else {
            files.push(source.clone());
        }
    }

    let mut inventory = Inventory::default();
    for path in &files {
        // Some inventories in TOML would pass as INI, with groups in place of their hosts.
        if path.extension().is_some_and(|extension| extension == "toml") {
            let detail = format!("{}: this inventory is TOML: {CONVERSION_ADVICE}", path.display());
            return Err(Error::Usage(escape(&detail)));
        }

        let name = if path == "-" { Path::new("standard input") } else { path };
        let bytes = if path == "-" {
            input::read_limited(Ok(io::stdin()), name, INVENTORY_BYTES_MAX, "split it")?
        } else {
            input::read_limited(File::open(path), name, INVENTORY_BYTES_MAX, "split it")?
        };

        let is_yaml = path
            .extension()
            .is_some_and(|extension| matches!(extension.to_str(), Some("yml" | "yaml" | "json")));
        let warnings = inventory.read(&input::decode(&bytes, name)?, is_yaml);
        report::warn_about_file(
            name,
            warnings.map_err(|error| Error::Usage(report::locate(name, error)))?,
        );
    }

    let resolved = inventory
        .resolve()
        .map_err(|detail| Error::Usage(escape(&format!("{detail:#}"))))?;
    // Lookalikes are an empty group and a group with hosts whose names differ only in letter case and punctuation.
    for (empty, other) in resolved.lookalikes().take(LISTED_MAX) {
        output::warn(escape(&format!(
            "warning: the group `{empty}` has no host, and is not the same as `{other}`"
        )));
    }

    Ok(resolved)
}
