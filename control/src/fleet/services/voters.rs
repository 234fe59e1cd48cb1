//! The stage that saves the data of a quorum's members before empty ones start, which could outvote and erase them.

use super::Fleet;
use super::stages::script;
use crate::engine::StageHosts;
use crate::services::draft::Draft;
use crate::services::{Kind, Operation};

impl Fleet {
    /// Adds it to an operation that may initialise storage.
    pub(super) fn add_voters(&self, stages: &mut Vec<StageHosts>, draft: &Draft, row: &Operation) {
        let role = match &*draft.version.recipe.stack.manifest.name {
            "zookeeper" => "server",
            "kafka" => "controller",
            _ => return,
        };
        let voters =
            draft.members.iter().filter(|it| it.role == role && self.host_in(&row.cluster, &it.host).is_some());
        let initialises = row.manner.force || voters.clone().any(|voter| !voter.initialised);
        let (absent, present): (Vec<_>, Vec<_>) = voters.map(|it| &it.host).partition(|it| row.skipped.contains(it));
        if matches!(row.kind, Kind::Add | Kind::Start) && initialises && !present.is_empty() {
            stages.insert(1, script(row, include_str!("voters.sh"), role, &absent, present.into_iter()));
        }
    }
}
