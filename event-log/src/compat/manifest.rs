//! Reads the manifests of old results whose plans have *retired* settings, which existed in release 0.1.0 but no longer
//! do. A manifest is the first line of an experiment's log.
//!
//! [`Plan`] has no field for these settings, and as an exhaustive public type it cannot gain one. The reader therefore
//! appends them to the plan's question, as in `Which is faster? [retired settings: strategy = "sqrt-tree"]`. They then
//! stay with every copy of the manifest, and appear at the top of its report.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};

use super::Retired;
use crate::manifest::Manifest;
use crate::plan::Plan;
use crate::read::LINE_LENGTH_MAX;

/// The text that separates a plan's question from the appended list of retired settings.
const RETIRED_MARKER: &str = " [retired settings: ";

/// Parses a manifest that has retired settings, and moves them into the plan's question. Returns `None` if `line` has
/// no retired settings or is not JSON.
pub(crate) fn parse(line: &[u8]) -> Option<serde_json::Result<Manifest>> {
    let mut json: Value = serde_json::from_slice(line).ok()?;
    let settings: Vec<String> = strip(json.pointer_mut("/plan/protocol")?)
        .iter()
        .map(Retired::to_string)
        .collect();

    (!settings.is_empty()).then(|| {
        let mut manifest: Manifest = serde_json::from_value(json)?;
        manifest.plan.question += &format!("{RETIRED_MARKER}{}]", settings.join(", "));
        Ok(manifest)
    })
}

/// Removes the retired settings from a protocol in JSON, and returns them.
pub fn strip(protocol: &mut Value) -> Vec<Retired> {
    let mut found = Vec::new();
    if let Some(entries) = protocol.as_object_mut() {
        entries.retain(|key, value| {
            let retired = Retired::from_protocol_entry(key, &value.to_string());
            let is_kept = retired.is_none();
            found.extend(retired);
            is_kept
        });
    }
    found
}

/// Returns the question of a manifest's plan as its author wrote it, and the plan's retired settings.
#[must_use]
pub fn split_question(plan: &Plan) -> (&str, Vec<Retired>) {
    let parts = plan
        .question
        .strip_suffix(']')
        .and_then(|text| text.rsplit_once(RETIRED_MARKER));
    let Some((question, list)) = parts else {
        return (&plan.question, Vec::new());
    };

    let entries = list.split(", ").filter_map(|entry| entry.split_once(" = "));
    let retired = entries.filter_map(|(key, value)| Retired::from_protocol_entry(key, value));
    (question, retired.collect())
}

/// Lists the settings of `plan` that ask for removed behaviour, or returns `None` if there are none. If there are any,
/// `plan.protocol` does not describe the protocol that produced the result.
#[must_use]
pub fn removed(plan: &Plan) -> Option<String> {
    let (_, retired) = split_question(plan);
    let removed: Vec<String> = retired
        .iter()
        .filter(|setting| setting.is_removed)
        .map(Retired::to_string)
        .collect();
    (!removed.is_empty()).then(|| removed.join(", "))
}

/// Returns the SHA-256 of the plan exactly as the log stores it. [`Plan::sha256`] gives another hash if a key has been
/// renamed since the log was written.
///
/// # Errors
/// Fails if the log cannot be read, or does not begin with a manifest.
pub fn stored_plan_sha256(log: &Path) -> io::Result<String> {
    #[derive(Deserialize)]
    struct PlanOnly {
        plan: Box<RawValue>,
    }

    let mut line = String::new();
    BufReader::new(crate::file::open(log)?)
        .take(LINE_LENGTH_MAX as u64)
        .read_line(&mut line)?;
    let PlanOnly { plan } = serde_json::from_str(&line)?;
    Ok(crate::trace::hexadecimal(&Sha256::digest(plan.get())))
}
