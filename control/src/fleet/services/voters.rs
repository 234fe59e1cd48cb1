//! Protects the data of *voters*, the ZooKeeper servers and Kafka controllers that form a quorum.
//!
//! Voters that start with empty storage could outvote the others and erase their data. So before an operation may start
//! an empty voter, a stage copies the existing data aside.
//!
//! A `Draft` is the service as it should be after the operation, and its *stack* describes the service's software. An
//! operation's `manner` holds its flags, of which `force` initialises lost storage again.

use super::Fleet;
use super::stages::script_stage;
use crate::engine::StageHosts;
use crate::services::draft::Draft;
use crate::services::{Kind, Operation};

impl Fleet {
    /// Inserts the stage that saves the voters' data, if the operation may initialise storage. The stage follows the
    /// first of `stages`, which prepares the hosts.
    pub(super) fn insert_voter_backup_stage(&self, stages: &mut Vec<StageHosts>, draft: &Draft, operation: &Operation) {
        let Some(role) = voting_role(&draft.version.recipe.stack.manifest.name) else {
            return;
        };

        let voters = draft
            .members
            .iter()
            .filter(|member| member.role == role && self.host_in_cluster(&operation.cluster, &member.host).is_some());
        let initialises = operation.manner.force || voters.clone().any(|voter| !voter.initialised);
        let (absent, present): (Vec<_>, Vec<_>) = voters
            .map(|voter| &voter.host)
            .partition(|host| self.engine.absent_since(host).is_some());

        if matches!(operation.kind, Kind::Add | Kind::Start) && initialises && !present.is_empty() {
            // The script runs on the present hosts, and gets the names of the absent ones as arguments.
            let backup = script_stage(operation, include_str!("voters.sh"), role, &absent, present.into_iter());
            stages.insert(1, backup);
        }
    }
}

/// Returns the role whose members form a quorum in the stack with this name, if it has one.
pub(super) fn voting_role(stack: &str) -> Option<&'static str> {
    match stack {
        "zookeeper" => Some("server"),
        "kafka" => Some("controller"),
        _ => None,
    }
}
