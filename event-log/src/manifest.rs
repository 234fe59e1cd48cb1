//! The first line of every log: the circumstances under which the records were made.

use std::path::Path;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::Version;
use crate::plan::{Backend, ExtendedPlan, Extensions, Part, Plan, Run};

/// Everything that is needed to understand a log and to repeat the run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    /// Version of the log's schema. It is the first field, so that a reader can check it before the rest.
    pub schema: Version,
    /// Name of the result folder.
    pub name: String,
    /// The plan with every default written out.
    pub plan: Plan,
    /// SHA-256 of the plan in canonical JSON, hexadecimal.
    pub plan_sha256: String,
    /// The master seed: the plan's, or the one from the command line.
    pub seed: u64,
    /// Place where the nodes ran.
    pub backend: Backend,
    /// Version of the programs.
    pub version: String,
    /// Commit that the programs were built from, `unknown` outside a checkout.
    pub commit: String,
    /// True if the checkout differed from the commit.
    pub dirty: bool,
    /// The machine.
    pub machine: Machine,
    /// Largest error between the stamps of two nodes, nanoseconds. 0 if all nodes read one clock.
    pub clock_error_ns: u64,
    /// Start, as RFC 3339 in UTC.
    pub started: String,
    /// Start on the master's monotonic clock, nanoseconds. It is the zero of the result's time axis.
    pub started_ns: u64,
    /// SHA-256 of the records, hexadecimal, as `tail -n +2 records.jsonl | sha256sum` prints it. It depends only on
    /// plan, seed and version, because the manifest is not included. Only simulated results have one: no two runs
    /// of a real cluster are equal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace_hash: Option<String>,
    /// Cost of the simulation, once it is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub simulation: Option<Simulation>,
}

/// The whole first line of a log: a [`Manifest`], and the keys that it has no field for.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ExtendedManifest {
    /// The keys of all versions.
    #[serde(flatten)]
    pub manifest: Manifest,
    /// The rest of the plan. Logs before schema 1.4 have the defaults.
    pub extensions: Extensions,
    /// Set if the log has only some of the plan's runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<Part>,
    /// Description of the nodes if another engine started them, such as `awaited containers on 3 machines`.
    /// [`Manifest::backend`] is then only the closest kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited: Option<String>,
    /// Set if the nodes' program (`--node-binary`) was not Hearsay's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_program: Option<NodeProgram>,
}

/// A program that took the place of `hearsay-node`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeProgram {
    /// Name of its file.
    pub name: String,
    /// SHA-256 of its file, hexadecimal.
    pub sha256: String,
}

impl NodeProgram {
    /// Describes the program at `path`.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn of(path: &Path) -> std::io::Result<Self> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, sha256: crate::trace::hexadecimal(&Sha256::digest(std::fs::read(path)?)) })
    }
}

impl ExtendedManifest {
    /// Combines the parts of a first line.
    #[must_use]
    pub fn new(manifest: Manifest, extensions: Extensions, part: Option<Part>) -> Self {
        Self { manifest, extensions, part, awaited: None, node_program: None }
    }

    /// Returns the whole plan.
    #[must_use]
    pub fn plan(&self) -> ExtendedPlan {
        ExtendedPlan::new(self.manifest.plan.clone(), self.extensions.clone())
    }

    /// Returns the runs that belong into this log.
    #[must_use]
    pub fn runs(&self) -> Vec<Run> {
        let mut runs = self.plan().runs();
        runs.retain(|run| self.part.is_none_or(|part| part.takes(run.index)));
        runs
    }
}

impl From<Manifest> for ExtendedManifest {
    fn from(manifest: Manifest) -> Self {
        Self::new(manifest, Extensions::default(), None)
    }
}

/// Cost of a simulation. It has no influence on the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Simulation {
    /// Number of records in the log.
    pub records: u64,
    /// Simulated time of all runs together, nanoseconds.
    pub virtual_ns: u64,
    /// Number of steps of all runs: datagrams that arrived, timers, orders.
    pub steps: u64,
    /// Wall time, nanoseconds.
    pub wall_ns: u64,
    /// Number of threads that shared the runs.
    pub threads: u32,
}

/// The machine that the master ran on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Machine {
    /// Model of the processor.
    pub cpu: String,
    /// Number of processors that the master may use.
    pub cores: u32,
    /// Memory, bytes.
    pub memory_bytes: u64,
    /// Kernel name and release.
    pub kernel: String,
    /// Load average over one minute at the start, as the kernel prints it.
    pub load: String,
}
