//! Prints the warnings and the changes of `hearsay host import`.

use std::collections::BTreeSet;
use std::path::Path;

use super::inventory::Diagnostic;
use super::plan::{HostChange, ImportPlan};
use crate::error::Error;
use crate::output::{self, escape};

/// The largest number of names in one warning, and of warnings of one kind.
pub(super) const LISTED_MAX: usize = 100;

pub(super) fn locate(file: &Path, (line, detail): Diagnostic) -> String {
    escape(&format!("{}:{line}: {detail}", file.display()))
}

pub(super) fn warn_about_file(file: &Path, warnings: Vec<Diagnostic>) {
    for warning in BTreeSet::from_iter(warnings).into_iter().take(LISTED_MAX) {
        output::warn(format_args!("warning: {}", locate(file, warning)));
    }
}

/// Warns about skipped groups, hosts that are not enrolled, and labels that only `--prune` would remove.
pub(super) fn print_warnings(plan: &ImportPlan) {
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
pub(super) fn join_names(mut names: Vec<String>) -> Option<String> {
    let more = names.len().saturating_sub(LISTED_MAX);
    names.truncate(LISTED_MAX);
    let more = if more > 0 {
        format!(" and {more} more, which --json lists")
    } else {
        String::new()
    };
    (!names.is_empty()).then(|| escape(&names.join(", ")) + &more)
}

/// Prints a line for each host whose labels or variables change, and a summary.
pub(super) fn print_changes(plan: &ImportPlan, is_dry_run: bool) -> Result<(), Error> {
    let row = |change: &HostChange| {
        let alias = change
            .alias
            .as_ref()
            .filter(|alias| **alias != change.host)
            .map(|alias| format!(" ({})", escape(alias)));
        let result = change
            .error
            .as_ref()
            .map_or_else(|| describe(change), |error| format!("FAILED  {}", escape(error)));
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

/// Lists the labels and the variables that change, as in `+web -db  variables: +port ~user`.
fn describe(change: &HostChange) -> String {
    let signed = |lists: &[(char, &Vec<String>)]| {
        let names = lists
            .iter()
            .flat_map(|(sign, names)| names.iter().map(move |name| format!("{sign}{name}")));
        escape(&names.collect::<Vec<_>>().join(" "))
    };

    let labels = signed(&[('+', &change.added), ('-', &change.removed)]);
    let variables = &change.variables;
    if variables.result.is_none() {
        return labels;
    }
    let variables = signed(&[
        ('+', &variables.added),
        ('~', &variables.changed),
        ('-', &variables.removed),
    ]);
    format!("{labels}  variables: {variables}").trim().to_owned()
}
