//! `hearsay host import`: reads Ansible inventories, and gives each enrolled host a label `GROUP=true` for each of its
//! groups.

mod folder;
pub(super) mod inventory;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::{input, label};
use crate::client::Client;
use crate::error::Error;
use crate::output::{self, escape};
use inventory::{CONVERSION_ADVICE, Inventory, ResolvedInventory};
use plan::{EnrolledHost, GROUP_LABEL_VALUE, ImportPlan, ImportRules, LabelChange};

/// The largest size of an inventory file, in bytes.
const INVENTORY_BYTES_MAX: usize = 16 << 20;

/// The largest number of names in one warning, and of warnings of one kind.
const LISTED_MAX: usize = 100;

const EXAMPLES: &str = "\
Examples:
  hearsay host import hosts.ini --dry-run
  hearsay host import inventories/production --groups 'control,compute,ceph-*,!ceph-test'
  ansible-inventory -i aws_ec2.yml --list --yaml | hearsay host import - --prefix aws. --prune";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct HostImportArguments {
    /// Inventories in INI or YAML, or folders of them, which count as one. - is standard input.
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

        for change in plan.hosts.iter_mut().filter(|change| !dry_run && !change.is_empty()) {
            let removed = change.removed.iter().map(|label| (label.as_str(), None));
            let added = change
                .added
                .iter()
                .map(|label| (label.as_str(), Some(GROUP_LABEL_VALUE)));
            let merge: BTreeMap<_, _> = removed.chain(added).collect();
            change.error = label::merge(client, &change.host, &merge)
                .await
                .err()
                .map(|error| error.to_string());
        }

        print_warnings(&plan);
        let printed = if json {
            output::print(json!(plan))
        } else {
            print_changes(&plan, dry_run)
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
        let locate = |(line, detail): (usize, String)| escape(&format!("{}:{line}: {detail}", name.display()));
        let warnings = inventory
            .read(&input::decode(&bytes, name)?, is_yaml)
            .map_err(|error| Error::Usage(locate(error)))?;
        for warning in BTreeSet::from_iter(warnings).into_iter().take(LISTED_MAX) {
            output::warn(format_args!("warning: {}", locate(warning)));
        }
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

/// Warns about skipped groups, hosts that are not enrolled, and labels that only `--prune` would remove.
fn print_warnings(plan: &ImportPlan) {
    for (group, reason) in plan.skipped_groups.iter().take(LISTED_MAX) {
        output::warn(escape(&format!("warning: the group `{group}` is skipped: {reason}")));
    }
    if let Some(names) = join_names(plan.not_enrolled.keys().cloned().collect()) {
        output::warn(format_args!(
            "warning: not enrolled: {names}. After `hearsay host add`, import again"
        ));
    }
    let kept = plan.hosts.iter().flat_map(|change| {
        change
            .kept
            .iter()
            .map(move |label| format!("{label} on {}", change.host))
    });
    if let Some(labels) = join_names(kept.collect()) {
        output::warn(format_args!(
            "this import does not give these labels, which stay without --prune: {labels}"
        ));
    }
}

/// Joins up to `LISTED_MAX` names for a warning, or returns `None` if there are none.
fn join_names(mut names: Vec<String>) -> Option<String> {
    let more = names.len().saturating_sub(LISTED_MAX);
    names.truncate(LISTED_MAX);
    let more = if more > 0 {
        format!(" and {more} more, which --json lists")
    } else {
        String::new()
    };
    (!names.is_empty()).then(|| escape(&names.join(", ")) + &more)
}

/// Prints a line for each host whose labels change, and a summary.
fn print_changes(plan: &ImportPlan, is_dry_run: bool) -> Result<(), Error> {
    let row = |change: &LabelChange| {
        let alias = change
            .alias
            .as_ref()
            .filter(|alias| **alias != change.host)
            .map(|alias| format!(" ({})", escape(alias)));
        let signed = |sign, labels: &[String]| labels.iter().map(|label| format!("{sign}{label}")).collect::<Vec<_>>();
        let labels = [signed('+', &change.added), signed('-', &change.removed)]
            .concat()
            .join(" ");
        let result = change
            .error
            .as_ref()
            .map_or(labels, |error| format!("FAILED  {}", escape(error)));
        [change.host.clone() + &alias.unwrap_or_default(), result]
    };

    let rows: Vec<_> = plan.hosts.iter().filter(|change| !change.is_empty()).map(row).collect();
    if !rows.is_empty() {
        output::print(output::table(&rows))?;
    }

    let changed = plan
        .hosts
        .iter()
        .filter(|change| !change.is_empty() && change.error.is_none())
        .count();
    let unchanged = plan
        .hosts
        .iter()
        .filter(|change| change.is_empty() && change.alias.is_some())
        .count();
    let verb = if is_dry_run { "would change" } else { "changed" };
    output::print(format_args!(
        "hosts: {changed} {verb}, {unchanged} unchanged, {} not enrolled",
        plan.not_enrolled.len()
    ))
}
