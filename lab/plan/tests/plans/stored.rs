//! Helps to test the form in which a log stores its plan.

use std::time::SystemTime;

use gossip_plan::{Backend, Plan};
use gossip_records::circumstances::{Build, describe};
use gossip_records::manifest::Manifest;

/// Asserts that a manifest gives `plan` back unchanged, and returns the manifest's JSON.
#[track_caller]
pub(crate) fn assert_survives_in_a_manifest(plan: &Plan) -> String {
    let build = Build { commit: "c".to_owned(), ..Build::default() };
    let manifest = describe("r".to_owned(), plan, Backend::Sim, build, SystemTime::UNIX_EPOCH);
    let json = serde_json::to_string(&manifest).expect("a manifest is plain data");

    let stored: Manifest = serde_json::from_str(&json).expect("what was written can be read");
    assert_eq!(stored.plan, Plan { folder: None, ..plan.clone() }, "{json}");
    json
}
