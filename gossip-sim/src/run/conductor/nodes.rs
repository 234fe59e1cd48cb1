//! Gives the conductor of a simulated run one interface to its nodes, which run either Hearsay or a user's program.

use gossip_plan::CrashKind;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::anyhow;
use gossip_core::EventId;
use gossip_core::raw::{Command, Outcome};
use netem::{Effect, Endpoint};

use super::RunError;
use crate::run::program::ProgramCluster;
use crate::run::recorder::Recorder;
use crate::{Cluster, NodeId};

/// The nodes of one run.
pub(super) enum SimulatedNodes {
    Hearsay(Box<Cluster<SocketAddr, Recorder>>),
    Program(Box<ProgramCluster>),
}

impl SimulatedNodes {
    /// Returns the cluster for a step that only Hearsay has, such as joining or leaving.
    pub(super) fn hearsay(&mut self) -> &mut Cluster<SocketAddr, Recorder> {
        match self {
            Self::Hearsay(cluster) => cluster,
            Self::Program(_) => unreachable!("a plan that asks this of a program is refused"),
        }
    }

    pub(super) fn is_program(&self) -> bool {
        matches!(self, Self::Program(_))
    }

    pub(super) fn now(&self) -> Duration {
        match self {
            Self::Hearsay(cluster) => cluster.now(),
            Self::Program(program) => program.nodes.now(),
        }
    }

    pub(super) fn steps(&self) -> u64 {
        match self {
            Self::Hearsay(cluster) => cluster.stats().steps,
            Self::Program(program) => program.nodes.steps,
        }
    }

    pub(super) fn recorder(&self) -> &Recorder {
        match self {
            Self::Hearsay(cluster) => cluster.observer(),
            Self::Program(program) => &program.nodes.recorder,
        }
    }

    pub(super) fn recorder_mut(&mut self) -> &mut Recorder {
        match self {
            Self::Hearsay(cluster) => cluster.observer_mut(),
            Self::Program(program) => &mut program.nodes.recorder,
        }
    }

    /// Runs up to the virtual time `end`. Fails if the program fails.
    pub(super) fn run_to(&mut self, end: Duration) -> Result<(), RunError> {
        match self {
            Self::Hearsay(cluster) => cluster.run_to(end),
            Self::Program(program) => program.run_to(end).map_err(RunError::Plan)?,
        }
        Ok(())
    }

    /// Lets `origin` start event `index`, and returns the event's identity. An error describes the node's refusal.
    pub(super) fn start_event(
        &mut self,
        origin: NodeId,
        index: u32,
        payload_bytes: u32,
    ) -> anyhow::Result<EventId<SocketAddr>> {
        match self {
            Self::Hearsay(cluster) => {
                let payload = vec![b'h'; payload_bytes as usize];
                match cluster.command(origin, Command::raw_event(&payload)) {
                    Ok(Outcome::Started(id)) => Ok(id),
                    other => Err(anyhow!("{other:?}")),
                }
            }
            Self::Program(program) => Ok(program.nodes.broadcast(origin, index)),
        }
    }

    pub(super) fn start_fault(&mut self, id: NodeId, fault: u32, model: &netem::Fault<Endpoint>) {
        match self {
            Self::Hearsay(cluster) => {
                cluster.start_fault(id, fault, model);
                if let (Effect::Pause, Some(duration)) = (model.effect, model.duration) {
                    cluster.pause(id, duration.get());
                }
            }
            Self::Program(program) => program.nodes.start_fault(id, fault, model),
        }
    }

    pub(super) fn heal(&mut self, id: NodeId) {
        match self {
            Self::Hearsay(cluster) => cluster.heal(id),
            Self::Program(program) => program.nodes.heal(id),
        }
    }

    pub(super) fn crash(&mut self, id: NodeId, kind: CrashKind) {
        match (self, kind) {
            (Self::Hearsay(cluster), CrashKind::SilentHost) => cluster.crash(id),
            (Self::Hearsay(cluster), CrashKind::KilledProcess) => cluster.kill(id),
            (Self::Program(program), _) => program.nodes.crash(id),
        }
    }

    /// Frees the memory of a crashed node that will not restart.
    pub(super) fn remove(&mut self, id: NodeId) {
        if let Self::Hearsay(cluster) = self {
            cluster.remove(id);
        }
    }

    /// Records the cumulative counts of a node.
    pub(super) fn record_counters(&mut self, id: NodeId) {
        match self {
            Self::Hearsay(cluster) => {
                let now = cluster.now();
                let faults = cluster.fault_counts(id).copied();
                let counters = cluster.node(id).counters();
                let counters = counters.iter().chain(cluster.bandwidth_counts(id).named());
                cluster.observer_mut().record_counts(now, id, faults.as_ref(), counters);
            }
            Self::Program(program) => program.nodes.record_counters(id),
        }
    }
}
