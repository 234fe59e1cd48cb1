//! Retired settings in the manifests of results.
//!
//! [`Plan`] has no field for them, and as an exhaustive public type it cannot gain one. So the reader appends them to
//! the plan's question, as in `Which is faster? [retired settings: strategy = "sqrt-tree"]`. They then stay with every
//! copy of the manifest, and head its report.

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

const MARKER: &str = " [retired settings: ";

/// Parses a manifest that has retired settings. Returns `None` if it has none.
pub(crate) fn parse(line: &[u8]) -> Option<serde_json::Result<Manifest>> {
    let mut json: Value = serde_json::from_slice(line).ok()?;
    let settings: Vec<String> = strip(json.pointer_mut("/plan/protocol")?).iter().map(Retired::to_string).collect();
    (!settings.is_empty()).then(|| {
        let mut manifest: Manifest = serde_json::from_value(json)?;
        manifest.plan.question += &format!("{MARKER}{}]", settings.join(", "));
        Ok(manifest)
    })
}

/// Removes the retired settings from a protocol in JSON, and returns them.
pub fn strip(protocol: &mut Value) -> Vec<Retired> {
    let mut found = Vec::new();
    if let Some(entries) = protocol.as_object_mut() {
        entries.retain(|key, value| Retired::of_protocol(key, &value.to_string()).map(|it| found.push(it)).is_none());
    }
    found
}

/// Returns the question of a manifest's plan as its author wrote it, and the plan's retired settings.
#[must_use]
pub fn split_question(plan: &Plan) -> (&str, Vec<Retired>) {
    let parts = plan.question.strip_suffix(']').and_then(|text| text.rsplit_once(MARKER));
    let Some((question, list)) = parts else { return (&plan.question, Vec::new()) };
    let entries = list.split(", ").filter_map(|entry| entry.split_once(" = "));
    (question, entries.filter_map(|(key, value)| Retired::of_protocol(key, value)).collect())
}

/// Names the removed behaviour with which a result was made. If there is any, `plan.protocol` does not describe it.
#[must_use]
pub fn removed(plan: &Plan) -> Option<String> {
    let (_, retired) = split_question(plan);
    let removed: Vec<String> = retired.iter().filter(|it| it.is_removed).map(Retired::to_string).collect();
    (!removed.is_empty()).then(|| removed.join(", "))
}

/// Returns the SHA-256 of the plan as the log stores it. [`Plan::sha256`] differs from it if a key was renamed since.
///
/// # Errors
/// If the log does not begin with a manifest.
pub fn stored_plan_sha256(log: &Path) -> io::Result<String> {
    #[derive(Deserialize)]
    struct PlanOnly {
        plan: Box<RawValue>,
    }
    let mut line = String::new();
    BufReader::new(crate::file::open(log)?).take(LINE_LENGTH_MAX as u64).read_line(&mut line)?;
    let PlanOnly { plan } = serde_json::from_str(&line)?;
    Ok(crate::trace::hexadecimal(&Sha256::digest(plan.get())))
}
