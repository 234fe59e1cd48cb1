//! Finds out whether the executable that `--node-binary` names is Hearsay's own node or another implementation, such as
//! the node for Serf. Another implementation is named in the result's manifest, and cannot run every plan.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use gossip_plan::{Action, Judge, Place, Plan};
use gossip_records::manifest::NodeProgram;
use tokio::process::Command;

use super::{Request, find_agent};
use crate::backend::BackendError;

/// The environment variable in which the master on the host passes the executable's description to the master in the
/// Docker container.
pub(super) const DESCRIPTION_VARIABLE: &str = "HEARSAY_NODE_PROGRAM";

/// Names under which Hearsay's node is built.
const HEARSAY_NODE_NAMES: [&str; 2] = ["hearsay-node", "hearsay-lab-node"];

/// Time limit for a program to print its version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the name and hash of the nodes' executable, or `None` if the executable is Hearsay's own node.
pub(super) async fn identify(request: &Request) -> Result<Option<NodeProgram>, BackendError> {
    if request.inside {
        return Ok(std::env::var(DESCRIPTION_VARIABLE)
            .ok()
            .and_then(|json| serde_json::from_str(&json).ok()));
    }

    // A missing executable is not an error here, because it is reported when the nodes are started.
    let Ok(path) = find_agent(&request.node_program) else {
        return Ok(None);
    };
    if HEARSAY_NODE_NAMES.iter().any(|name| path.ends_with(name)) || prints_hearsay_version(&path).await {
        return Ok(None);
    }

    NodeProgram::of(&path)
        .map(Some)
        .map_err(|why| BackendError::new(format!("read {}", path.display()), why))
}

/// Returns true if the executable's `--version` prints the name of Hearsay's node. This recognises a renamed copy of
/// the node, and a script that runs it.
async fn prints_hearsay_version(path: &Path) -> bool {
    let mut command = Command::new(path);
    let output = command
        .arg("--version")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let Ok(Ok(output)) = tokio::time::timeout(VERSION_TIMEOUT, output).await else {
        return false;
    };
    HEARSAY_NODE_NAMES
        .iter()
        .any(|name| output.stdout.starts_with(format!("{name} ").as_bytes()))
}

/// Returns an error if the plan needs a feature that only Hearsay's own node has.
pub(super) fn check_plan_supported(plan: &Plan, program: &NodeProgram) -> Result<(), BackendError> {
    let refuse = |why: &str| Err(BackendError::new(format!("run this plan with {}", program.name), why));
    for setting in &plan.settings {
        let name = &setting.name;
        if plan.program_of(name).is_some() || plan.traffic_of(name).is_some() {
            return refuse("program and traffic need hearsay-node: remove --node-binary");
        }

        for (fault, text) in setting.faults.iter().zip(plan.describe_faults(name)) {
            let has_detailed_action = match fault.action {
                Action::Bandwidth(_) => true,
                Action::Partition(partition) => partition.direction.is_some(),
                _ => false,
            };
            let is_detailed = has_detailed_action || fault.duration.is_some() || fault.peers.is_some();
            if is_detailed && plan.place_of(fault) == Place::Node {
                return refuse(&format!(
                    "it has no order for \"{text}\": give this fault place = \"network\""
                ));
            }

            // The orders of the master name datagrams, whereas another implementation may gossip over TCP too.
            if fault.action.affects_links() && plan.place_of(fault) == Place::Node && plan.judge == Judge::Ip {
                return refuse(&format!(
                    "its TCP would escape \"{text}\": write place = \"network\", or judge = \"udp\" to spare TCP"
                ));
            }
        }
    }
    Ok(())
}
