//! Checks that the result of an experiment is complete and unmodified, without running it again. This is the work of
//! `gossip-sim verify`. The log and the stored plan file are compared with the *manifest*, the first line of the log.
//!
//! The *extensions* of a plan are its keys that the released type `Plan` lacks. The *master* is the program that
//! conducts an experiment.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use event_log::compat::manifest::{split_question, stored_plan_sha256};
use event_log::compat::{self, Retired};
use event_log::folder::PLAN;
use event_log::manifest::ExtendedManifest;
use event_log::plan::network::Latency;
use event_log::plan::{Backend, ExtendedPlan, Plan, Setting};
use event_log::read::{Summary, Visit, extended_manifest_of, visit};
use event_log::record::{Line, MASTER, RecordBody};
use event_log::trace::hash_of;

pub use super::rerun::{Rerun, rerun};
use super::rerun::{RerunError, log_path};
#[allow(deprecated)]
pub use crate::compat::aliases::VerifyError;

/// The outcome of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// False if the check failed.
    pub good: bool,
    /// Description of the outcome.
    pub text: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.good { "good " } else { "WRONG" }, self.text)
    }
}

/// Checks a result folder or a log against its manifest, and returns one finding for each check.
///
/// # Errors
/// Returns an error if the log cannot be read.
pub fn verify(result: &Path) -> Result<Vec<Finding>, RerunError> {
    let path = log_path(result);
    let io_error = |source| RerunError::Io { path: path.clone(), source };

    let mut tally = LogTally::default();
    let Summary { manifest, truncated, unknown } = visit(&path, &mut tally)?;
    // Records of an unknown kind, which a newer version has written, are not visited.
    let records = tally.records + unknown;
    let header = extended_manifest_of(&path)?;
    let runs = header.runs();
    let complete = runs
        .iter()
        .filter(|run| tally.complete_runs.contains(&run.index))
        .count();
    let run_count = runs.len();

    let mut findings = vec![
        Finding {
            good: true,
            text: format!("schema {}, {records} records, {unknown} unknown", manifest.schema),
        },
        Finding {
            good: !truncated,
            text: format!("the last line is {}", if truncated { "cut off" } else { "whole" }),
        },
        compare(
            "the plan's hash",
            &stored_plan_sha256(&path).map_err(io_error)?,
            Some(&manifest.plan_sha256),
        ),
        compare("the plan's seed", &manifest.plan.seed, Some(&manifest.seed)),
        Finding {
            good: complete == run_count,
            text: format!("{complete} of {run_count} runs are complete"),
        },
    ];
    findings.push(compare_plan_file(&path.with_file_name(PLAN), &header));

    if manifest.backend == Backend::Sim {
        let (records_hash, _) = hash_of(&path).map_err(io_error)?;
        findings.push(compare(
            "the records' hash",
            &records_hash,
            manifest.trace_hash.as_ref(),
        ));
        findings.push(compare(
            "the record count",
            &records,
            manifest.simulation.as_ref().map(|simulation| &simulation.records),
        ));
    } else {
        let text = format!(
            "backend {} stores no hash, so edited records cannot be detected",
            manifest.backend
        );
        findings.push(Finding { good: true, text });
    }

    Ok(findings)
}

/// Compares a value that was `found` in the result with the value `stated` in the manifest.
fn compare<T: PartialEq + fmt::Display>(what: &str, found: &T, stated: Option<&T>) -> Finding {
    let text = match stated {
        Some(stated) if stated == found => format!("{what} is {found}"),
        Some(stated) => format!("{what} is {found}, but the manifest states {stated}"),
        None => format!("{what} is not in the manifest: the simulation did not finish"),
    };
    Finding { good: stated == Some(found), text }
}

/// Compares the plan file of a result with the plan in its manifest. A missing or empty file is not a failure.
fn compare_plan_file(path: &Path, header: &ExtendedManifest) -> Finding {
    let (good, verdict) = if path.metadata().is_ok_and(|file| file.len() > 0) {
        match is_same_plan(path, header) {
            Ok(true) => (true, "is the plan of the manifest".to_owned()),
            Ok(false) => (false, "is not the plan of the manifest".to_owned()),
            Err(error) => (false, format!("is unreadable: {error}")),
        }
    } else {
        (true, "is missing or empty, and was not compared".to_owned())
    };
    Finding { good, text: format!("{PLAN} {verdict}") }
}

/// Returns true if the plan file at `path` describes the same experiment as the manifest.
fn is_same_plan(path: &Path, header: &ExtendedManifest) -> Result<bool, String> {
    let text = event_log::file::read_to_string(path).map_err(|error| error.to_string())?;
    let ExtendedPlan { mut plan, mut extensions, .. } =
        ExtendedPlan::unchecked(&text).map_err(|error| error.message().to_owned())?;
    let manifest = &header.manifest;
    // The manifest stores the plan's retired settings, which are keys of release 0.1.0, in the text of its question.
    let (question, retired) = split_question(&manifest.plan);
    let stated = Plan {
        question: question.to_owned(),
        ..manifest.plan.clone()
    };

    // Command-line flags can override the default place of faults (node or network), the seed, and whether the nodes'
    // inputs are recorded. In these values, the manifest may differ from the file.
    extensions.place = header.extensions.place;
    plan.seed = stated.seed;
    plan.record.inputs |= stated.record.inputs;

    // Where the plan names a file of latencies, the manifest has that file's contents. The file is not part of the
    // result, so the manifest's values are taken as they are.
    let settings = plan
        .settings
        .iter_mut()
        .zip(&stated.settings)
        .map(|(in_file, stated)| (&mut in_file.network, &stated.network));
    for pair in settings.chain([(&mut plan.network, &stated.network)]) {
        if let (Some(in_file), Some(stated)) = pair
            && names_a_file(&in_file.latency)
        {
            in_file.latency.clone_from(&stated.latency);
        }
    }

    // Keys that this version has removed are not part of the parsed plans, so they are compared separately.
    let removed = |setting: Retired| setting.is_removed.then(|| setting.to_string());
    let removed_in_file: BTreeSet<String> = compat::plan::retired(&text)
        .into_iter()
        .filter_map(|(_, setting)| removed(setting))
        .collect();
    let removed_stated: BTreeSet<String> = retired.into_iter().filter_map(removed).collect();

    let same_extensions =
        extension_effects(&ExtendedPlan::new(plan.clone(), extensions)) == extension_effects(&header.plan());
    Ok(plan == stated && same_extensions && removed_in_file == removed_stated)
}

/// Returns a comparable summary of what the extensions of a plan do. The extensions themselves cannot be compared,
/// because a setting without an entry behaves like a setting with an empty one.
fn extension_effects(plan: &ExtendedPlan) -> impl PartialEq + use<> {
    let setting_effects = |Setting { name, .. }: &Setting| {
        let program = plan
            .program(name)
            .map(|program| (program.to_vec(), plan.topology(name).to_string()));
        let nodes = (
            plan.protocol(name).clone(),
            program,
            plan.traffic(name),
            plan.origin(name).map(str::to_owned),
        );
        (plan.describe_faults(name), plan.time_per_byte(name), nodes)
    };
    (
        plan.runs(),
        // `idle` is the time before a run's first event in which the idle traffic is measured.
        plan.extensions.idle,
        // `judge` is the kind of packets that faults in the network affect.
        plan.extensions.judge,
        plan.extensions.image.clone(),
        plan.settings().iter().map(setting_effects).collect::<Vec<_>>(),
    )
}

/// Returns true if the latency, or that of any pair of regions, is to be read from a file.
fn names_a_file(latency: &Latency) -> bool {
    match latency {
        Latency::Regions(regions) => regions.between.iter().flatten().any(names_a_file),
        other => matches!(other, Latency::File(_)),
    }
}

/// Counts the records of a log, and collects the indices of its complete runs.
#[derive(Default)]
struct LogTally {
    records: u64,
    complete_runs: BTreeSet<u32>,
}

impl Visit for LogTally {
    fn line(&mut self, line: Line) {
        self.records += 1;
        if line.node == MASTER && matches!(line.record.what, RecordBody::RunEnded { complete: true }) {
            self.complete_runs.insert(line.run);
        }
    }
}
