//! Defines the manifest, which is the first line of every experiment's log. It states the circumstances under which the
//! records were made: the plan, the seed, the build and the machine.

mod stored;

use std::path::Path;

use gossip_plan::{Backend, Part, Plan, Run};
use serde::{Deserialize, Serialize};

use crate::Version;
use crate::circumstances::Build;

/// Everything that is needed to understand a log and to repeat the run.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(try_from = "stored::StoredManifest")]
pub struct Manifest {
    /// Version of the log's schema.
    pub schema: Version,
    /// Name of the result folder.
    pub name: String,
    /// The plan with every default written out.
    pub plan: Plan,
    /// SHA-256 of the value `plan` in the log's first line, hexadecimal.
    pub plan_sha256: String,
    /// The seed from which all randomness is derived. It comes from the plan or from the command line.
    pub seed: u64,
    /// The backend on which the nodes ran: containers, network namespaces, local processes or the simulator.
    pub backend: Backend,
    /// Version of the programs.
    pub version: String,
    /// Commit that the programs were built from, `unknown` outside a checkout.
    pub commit: String,
    /// True if the checkout differed from the commit.
    pub dirty: bool,
    /// The checksum of the simulator or of the nodes' program. It identifies a build that its commit does not.
    pub executable_crc32: Option<u32>,
    /// The machine that the master ran on.
    pub machine: Machine,
    /// The largest error between the timestamps of two nodes, in nanoseconds. It is 0 if all nodes read the same clock.
    pub clock_error_ns: u64,
    /// The start of the experiment, as RFC 3339 in UTC.
    pub started: String,
    /// The start on the master's monotonic clock, in nanoseconds. It is the zero of the result's time axis.
    pub started_ns: u64,
    /// SHA-256 of the records, hexadecimal, as `tail -n +2 records.jsonl | sha256sum` prints it. It depends only on
    /// plan, seed and version, because the manifest is not included. Only simulated results have one: no two runs
    /// of a real cluster are equal.
    pub trace_hash: Option<String>,
    /// Cost of the simulation, once it is complete.
    pub simulation: Option<Simulation>,
    /// The share of the plan's runs that this log contains, if it does not contain all of them.
    pub part: Option<Part>,
    /// A description of the nodes if the master only waited for them (`--await-nodes`) and another tool started them,
    /// such as `awaited containers on 3 machines`. [`Manifest::backend`] is then only the most similar backend.
    pub awaited: Option<String>,
    /// The program that the nodes ran (`--node-binary`), if it was not Hearsay's own.
    pub node_program: Option<NodeProgram>,
}

/// The first minor version of the schema in which the settings of a repetition share their random draws.
const PAIRED_SCHEMA_MINOR: u32 = 7;

impl Manifest {
    /// Returns the build that made this result.
    #[must_use]
    pub fn build(&self) -> Build {
        Build {
            commit: self.commit.clone(),
            dirty: self.dirty,
            executable_crc32: self.executable_crc32,
        }
    }

    /// Returns true if runs with the same seed and size have the same graph, placement, origins and victims.
    #[must_use]
    pub fn is_paired(&self) -> bool {
        self.schema.minor >= PAIRED_SCHEMA_MINOR
    }

    /// Returns the runs that belong in this log: all runs of the plan, or only those of `part`.
    #[must_use]
    pub fn runs(&self) -> Vec<Run> {
        let mut runs = self.plan.runs();
        runs.retain(|run| self.part.is_none_or(|part| part.takes(run.index)));
        runs
    }
}

/// A program that took the place of `hearsay-node`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Fails if the file cannot be read.
    pub fn of(path: &Path) -> std::io::Result<Self> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, sha256: gossip_plan::file::sha256(path)? })
    }
}

/// Cost of a simulation. It has no influence on the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Simulation {
    /// Number of records in the log.
    pub records: u64,
    /// Simulated time of all runs together, nanoseconds.
    pub virtual_ns: u64,
    /// The number of simulation steps in all runs. A step is the arrival of a datagram, a timer or an order to a node.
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
