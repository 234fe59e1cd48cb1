//! Ends a simulated run with the records of its nodes' final counters.

use gossip_records::record::RecordBody;

use super::{Conductor, RunError};
use crate::NodeId;

impl Conductor<'_> {
    /// Removes all faults, and records the final counters, the end of the run and the stop of each running node.
    pub(super) fn end_run(&mut self) -> Result<(), RunError> {
        for id in self.living_nodes() {
            self.nodes.heal(id);
        }

        self.record_all_counters();
        self.record(RecordBody::RunEnded { complete: true });

        let now = self.now();
        for id in self.living_nodes() {
            self.nodes
                .recorder_mut()
                .write_for_node(now, id, RecordBody::NodeStopped);
        }

        Ok(self.nodes.recorder_mut().take_write_error()?)
    }

    /// Returns the nodes that have neither left nor crashed.
    fn living_nodes(&self) -> Vec<NodeId> {
        self.nodes_where(|host| host.is_living())
    }

    /// Records the cumulative counters of all nodes that have neither left nor crashed.
    pub(super) fn record_all_counters(&mut self) {
        for id in self.living_nodes() {
            self.nodes.record_counters(id);
        }
    }
}
