//! Supports experiments whose runs are split into parts, or are interrupted and resumed. All runs of a plan together
//! are called a *sweep*. This module creates result folders, checks whether two results belong to the same sweep, and
//! merges parts.

mod merge;
mod parts;

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::Value;

pub use self::merge::{MergeError, merge};
use gossip_plan::Plan;

use crate::circumstances::stamp;
use crate::folder::{self, StoreError};
use crate::manifest::Manifest;

/// Creates a result folder in `out` for `manifest`, and stores the folder's name in it. The name is unique
/// even if other processes or machines start the same plan in the same second.
///
/// # Errors
/// Returns a [`StoreError`] if the folder or its contents cannot be written.
pub fn create_folder(
    out: &Path,
    manifest: &mut Manifest,
    plan_text: &str,
    started: SystemTime,
) -> Result<PathBuf, StoreError> {
    let part_suffix = manifest
        .part
        .map_or_default(|part| format!("-part-{}-of-{}", part.number(), part.count()));
    let base_name = format!(
        "{}-{}-{}{part_suffix}",
        manifest.plan.name,
        manifest.backend,
        stamp(started)
    );

    let mut number = 1;
    loop {
        let name = if number == 1 {
            base_name.clone()
        } else {
            format!("{base_name}-{number}")
        };
        match folder::create(out, &name, plan_text) {
            Ok(folder) => {
                manifest.name = name;
                return Ok(folder);
            }
            // Another result already has this name, so try the next number.
            Err(error) if error.cause.kind() == io::ErrorKind::AlreadyExists && error.path.ends_with(&name) => {}
            Err(error) => return Err(error),
        }
        number += 1;
    }
}

/// Lists the differences that prevent the runs of two results from being combined. Each text gives the value of `found`
/// and then that of `wanted`, as in `seed 5 instead of 1`. The field `part` is not compared.
#[must_use]
pub fn differences(found: &Manifest, wanted: &Manifest) -> Vec<String> {
    let facts = |manifest: &Manifest| {
        // `awaited` is set if another tool started the nodes. `backend` is then only the most similar backend.
        let backend = if manifest.awaited.is_some() {
            "--await-nodes".to_owned()
        } else {
            manifest.backend.to_string()
        };
        let program = match &manifest.node_program {
            Some(program) => format!("{} (SHA-256 {:.12})", program.name, program.sha256),
            None => "hearsay-node".to_owned(),
        };
        [
            ("seed", manifest.seed.to_string()),
            ("backend", backend),
            ("version", manifest.version.clone()),
            ("records of version", manifest.schema.to_string()),
            ("commit", manifest.commit.clone()),
            ("node program", program),
        ]
    };

    let plan_json = |manifest: &Manifest| {
        // The effective seed is compared separately, and the command line may have overridden the plan's.
        let (plan, extensions) = Plan { seed: 0, ..manifest.plan.clone() }.to_stored();
        serde_json::json!({ "plan": plan, "extensions": extensions })
    };

    let mut texts = Vec::new();
    let mut keys = Vec::new();
    collect_differing_keys("", &plan_json(found), &plan_json(wanted), &mut keys);
    if !keys.is_empty() {
        texts.push(format!("another plan ({})", keys[..keys.len().min(3)].join(", ")));
    }

    for ((name, found), (_, wanted)) in facts(found).into_iter().zip(facts(wanted)) {
        if found != wanted {
            texts.push(format!("{name} {found} instead of {wanted}"));
        }
    }
    if found.commit == wanted.commit && found.build().differs_in_code(&wanted.build()) {
        texts.push("another build, with other local changes".to_owned());
    }
    texts
}

/// Compares two JSON values recursively, and adds a description of each differing key to `keys`. `path` is the dotted
/// path of the values.
fn collect_differing_keys(path: &str, found: &Value, wanted: &Value, keys: &mut Vec<String>) {
    let is_short = |value: &Value| value.to_string().len() <= 40;
    // The path begins with `.plan.` or `.extensions.`, which is not part of the key in the plan file.
    let key = path.splitn(3, '.').nth(2).unwrap_or(path);

    match (found, wanted) {
        _ if found == wanted => {}
        (Value::Object(found_keys), Value::Object(wanted_keys)) => {
            let only_wanted = wanted_keys.keys().filter(|name| !found_keys.contains_key(*name));
            for name in found_keys.keys().chain(only_wanted) {
                collect_differing_keys(&format!("{path}.{name}"), &found[name], &wanted[name], keys);
            }
        }
        _ if is_short(found) && is_short(wanted) => keys.push(format!("{key} = {found} instead of {wanted}")),
        _ => keys.push(format!("{key} differs")),
    }
}
