//! Defines the JSON of a manifest, which has the plan in two values: see `gossip_plan::stored`.

use gossip_plan::stored::{StoredAdditions, StoredPlan};
use gossip_plan::{Backend, Part, Plan};
use serde::{Deserialize, Serialize, Serializer};

use super::{Machine, Manifest, NodeProgram, Simulation};
use crate::Version;

#[derive(Serialize, Deserialize)]
pub(super) struct StoredManifest {
    /// This field is first, so that a reader can check it before the rest.
    schema: Version,
    name: String,
    plan: StoredPlan,
    plan_sha256: String,
    seed: u64,
    backend: Backend,
    version: String,
    commit: String,
    dirty: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    executable_crc32: Option<u32>,
    machine: Machine,
    clock_error_ns: u64,
    started: String,
    started_ns: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    simulation: Option<Simulation>,
    #[serde(default)]
    extensions: StoredAdditions,
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<Part>,
    #[serde(skip_serializing_if = "Option::is_none")]
    awaited: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node_program: Option<NodeProgram>,
}

impl Serialize for Manifest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (plan, extensions) = self.plan.to_stored();
        let stored = StoredManifest {
            schema: self.schema,
            name: self.name.clone(),
            plan,
            plan_sha256: self.plan_sha256.clone(),
            seed: self.seed,
            backend: self.backend,
            version: self.version.clone(),
            commit: self.commit.clone(),
            dirty: self.dirty,
            executable_crc32: self.executable_crc32,
            machine: self.machine.clone(),
            clock_error_ns: self.clock_error_ns,
            started: self.started.clone(),
            started_ns: self.started_ns,
            trace_hash: self.trace_hash.clone(),
            simulation: self.simulation,
            extensions,
            part: self.part,
            awaited: self.awaited.clone(),
            node_program: self.node_program.clone(),
        };
        stored.serialize(serializer)
    }
}

impl TryFrom<StoredManifest> for Manifest {
    type Error = String;

    fn try_from(stored: StoredManifest) -> Result<Self, String> {
        Ok(Self {
            schema: stored.schema,
            name: stored.name,
            plan: Plan::from_stored(stored.plan, stored.extensions)?,
            plan_sha256: stored.plan_sha256,
            seed: stored.seed,
            backend: stored.backend,
            version: stored.version,
            commit: stored.commit,
            dirty: stored.dirty,
            executable_crc32: stored.executable_crc32,
            machine: stored.machine,
            clock_error_ns: stored.clock_error_ns,
            started: stored.started,
            started_ns: stored.started_ns,
            trace_hash: stored.trace_hash,
            simulation: stored.simulation,
            part: stored.part,
            awaited: stored.awaited,
            node_program: stored.node_program,
        })
    }
}
