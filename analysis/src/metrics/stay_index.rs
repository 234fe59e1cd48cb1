//! Finds the node that a change of a member state is about. A change names only an address, which a restarted node
//! shares with its predecessors.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use gossip_plan::Backend;

use crate::load::{Experiment, Nanos, Run, StateChange, StayId};

/// An index of the nodes by address. It finds the node that had an address at a given time.
pub(super) struct StayIndex<'a> {
    experiment: &'a Experiment,
    /// The run that is evaluated.
    run: u32,
    /// All nodes that ever had each address.
    by_addr: BTreeMap<SocketAddr, Vec<StayId>>,
}

impl<'a> StayIndex<'a> {
    pub(super) fn new(experiment: &'a Experiment, run: u32) -> Self {
        let mut ids_by_addr: BTreeMap<SocketAddr, Vec<StayId>> = BTreeMap::new();
        for (id, stay) in experiment.stays.iter().enumerate() {
            if let Some(addr) = stay.addr {
                ids_by_addr.entry(addr).or_default().push(id);
            }
        }
        Self { experiment, run, by_addr: ids_by_addr }
    }

    /// Returns true if `change` is about an earlier node at the address that the node `id` has now. That is the case if
    /// the change's incarnation was already known before `id` started.
    pub(super) fn is_old_news(&self, id: StayId, change: &StateChange) -> bool {
        let stays = &self.experiment.stays;
        let stay = &stays[id];

        // The search goes back only to the start of the current cluster, because no node can have heard of a node of an
        // earlier cluster. Each simulated run has a cluster of its own.
        let is_simulated = self.experiment.manifest.backend == Backend::Sim;
        let starts_cluster = |run: &&Run| run.index <= self.run && (is_simulated || run.has_fresh_cluster());
        let cluster_start = self
            .experiment
            .runs
            .iter()
            .rfind(starts_cluster)
            .map_or(Nanos::MIN, |run| run.first);

        let has_predecessor = self.by_addr[&change.member]
            .iter()
            .any(|other| (cluster_start..stay.from).contains(&stays[*other].from));
        let known_incarnation = || {
            let changes = self.experiment.runs.iter().flat_map(|run| &run.changes);
            let earlier = changes.filter(|earlier_change| {
                earlier_change.member == change.member && (cluster_start..stay.from).contains(&earlier_change.at)
            });
            earlier.map(|earlier_change| earlier_change.incarnation).max()
        };

        // The nodes of a preloaded cluster know each other with the incarnation 0, and record no change for that.
        has_predecessor && change.incarnation <= known_incarnation().unwrap_or(0)
    }

    /// Returns the node that had the address `addr` at the time `at`, or `None` if no node in the cluster had it. A
    /// node that ended within the clocks' error after `at` counts as already gone.
    pub(super) fn stay_at(&self, addr: SocketAddr, at: Nanos) -> Option<StayId> {
        let slack = Nanos::try_from(self.experiment.clock_error_ns).unwrap_or(Nanos::MAX);
        let stays = &self.experiment.stays;
        self.by_addr
            .get(&addr)?
            .iter()
            .copied()
            .find(|id| stays[*id].present(at.saturating_add(slack)))
    }
}
