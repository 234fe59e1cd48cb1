//! Applies the faults of an experiment's plan to a simulated cluster: loss, delay, sleep, partitions, graceful leaves,
//! crashes and churn.
//!
//! The parameters `fault` and `text` are a fault's index and description, which go into the records.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::anyhow;
use gossip_core::raw::Command;
use gossip_plan::schedule::{self, Arrival, Strike, Turn, below, stream};
use gossip_plan::{Action, Crash, node_index, node_name};
use gossip_records::record::RecordBody;
use gossip_records::timeline::Departure;
use netem::Endpoint;

use super::agenda::AgendaTask;
use super::nodes::SimulatedNodes;
use super::{Conductor, Host, HostState, RunError};
use crate::{NodeId, Restart};

impl Conductor<'_> {
    /// Puts all faults on the agenda, and carries out those that begin with the first event.
    pub(super) fn begin_faults(&mut self) -> Result<(), RunError> {
        let run_start = self.now();

        for strike in self.strikes.clone() {
            let at = run_start + strike.at;
            if let Action::Churn(churn) = &strike.action {
                let arrivals = schedule::arrivals(self.run.seed, self.key, self.churn_number(strike.fault), churn);
                for (number, arrival) in arrivals.into_iter().enumerate() {
                    let fault = strike.fault;
                    let text = strike.text.clone();
                    self.schedule_task(at + arrival.at, AgendaTask::Churn { fault, text, arrival, number });
                }
            } else {
                self.schedule_task(at, AgendaTask::Strike(strike));
            }
        }

        self.wait_until(run_start)
    }

    /// Drops the pending crashes and returns of the churn that lasts only as long as the events.
    pub(super) fn end_churn_of_events(&mut self) {
        let has_ended = |strike: &Strike| self.plan.ends_with_events(&self.key.setting, strike);
        let victims = self
            .strikes
            .iter()
            .filter(|strike| has_ended(strike))
            .flat_map(|strike| &strike.victims);
        let victims: BTreeSet<NodeId> = victims.filter_map(|name| node_index(name)).collect();

        self.agenda.retain(|_, task| match task {
            AgendaTask::Strike(strike) => !has_ended(strike),
            AgendaTask::Restart { id, .. } => !victims.contains(id),
            AgendaTask::Churn { .. } | AgendaTask::Wake(_) => true,
        });
    }

    /// Returns the number of a fault among the churns of its setting.
    fn churn_number(&self, fault: u32) -> usize {
        let faults = self.plan.faults_of(&self.key.setting);
        schedule::number_among(faults, fault as usize, |other| matches!(other.action, Action::Churn(_)))
    }

    /// Applies one occurrence of a fault to those of its victims that are still running.
    pub(super) fn apply_strike(&mut self, strike: &Strike) -> Result<(), RunError> {
        let ids = strike.victims.iter().filter_map(|name| node_index(name));
        let victims: Vec<NodeId> = ids.filter(|&id| self.hosts[id as usize].is_living()).collect();
        let now = self.now();

        match strike.action {
            Action::Loss(..)
            | Action::Delay(_)
            | Action::ExponentialDelay(..)
            | Action::Bandwidth(_)
            | Action::DropNext(_)
            | Action::CutLinks(_) => self.impair(strike, &victims, None),
            Action::Sleep(sleep) | Action::Pause(sleep) => {
                self.impair(strike, &victims, Some((HostState::Asleep, now + sleep.duration.get())));
            }
            Action::Partition(partition) => {
                self.impair(
                    strike,
                    &victims,
                    Some((HostState::CutOff, now + partition.duration.get())),
                );
            }
            Action::Leave => {
                for &id in &victims {
                    self.leave(strike.fault, &strike.text, id)?;
                }
            }
            Action::Crash(crash) => {
                for &id in &victims {
                    self.record_fault_order(strike.fault, &strike.text, id);
                    self.crash(id, crash);
                }
            }
            Action::Churn(_) | Action::Sessions(_) => unreachable!("each arrival and departure is a task of its own"),
        }
        Ok(())
    }

    /// Records that a fault was ordered for node `id`, as the master would.
    fn record_fault_order(&mut self, fault: u32, text: &str, id: NodeId) {
        self.record(RecordBody::FaultOrdered {
            fault,
            text: text.to_owned(),
            target: node_name(id),
        });
    }

    /// Applies a fault that affects datagrams to each victim. For a sleep or a partition, `outage` has the state that
    /// the victims enter, and the time at which that state ends.
    fn impair(&mut self, strike: &Strike, victims: &[NodeId], outage: Option<(HostState, Duration)>) {
        // This is the fault's model for the network emulator. Its peers are node ids, which become endpoints below.
        let model = self
            .plan
            .model(self.run, strike, self.hosts.len() as NodeId)
            .expect("it affects datagrams");
        let model = model.map(|&peer| Endpoint(peer.into()));

        for &id in victims {
            self.record_fault_order(strike.fault, &strike.text, id);
            self.nodes.start_fault(id, strike.fault, &model);
            if let Some((state, end)) = outage {
                self.set_state(id, state);
                self.schedule_task(end, AgendaTask::Wake(id));
            }
        }
    }

    /// Puts a node into the state that a fault causes.
    fn set_state(&mut self, id: NodeId, state: HostState) {
        self.hosts[id as usize].state = state;
        // A node that is cut off still counts for events.
        if state != HostState::CutOff {
            let now = self.now();
            self.nodes.recorder_mut().on_outage(now, id);
        }
    }

    /// Records the final counters of a node, and makes it leave the cluster gracefully.
    fn leave(&mut self, fault: u32, text: &str, id: NodeId) -> Result<(), RunError> {
        self.nodes.record_counters(id);
        self.record_fault_order(fault, text, id);
        self.set_state(id, HostState::Left);
        self.left.push(Departure { node: id, since: self.now() });

        // Leaving takes several gossip rounds. With exclusive traffic, news travels only on the application's messages
        // and the rounds are slowed to one a day, so the node needs its original configuration back.
        let traffic = self.plan.traffic_of(&self.key.setting);
        if traffic.is_some_and(|traffic| traffic.exclusive) {
            self.reconfigure(id, self.config.clone())?;
        }
        if let Err(error) = self.nodes.hearsay().command(id, Command::Leave) {
            return Err(RunError::Plan(anyhow!("{} does not leave: {error}", node_name(id))));
        }

        self.remove_left_nodes();
        Ok(())
    }

    /// Records the final counters of a node and kills it. Schedules its restart if `crash` asks for one.
    fn crash(&mut self, id: NodeId, crash: Crash) {
        self.nodes.record_counters(id);
        let now = self.now();
        self.set_state(id, HostState::Crashed);
        self.nodes.crash(id, crash.kind);
        self.record(RecordBody::NodeKilled { name: node_name(id) });

        match crash.restart {
            Some(after) => self.schedule_task(now + after.get(), AgendaTask::Restart { id, snapshot: crash.snapshot }),
            None => {
                self.crashed.push(Departure { node: id, since: now });
                self.nodes.remove(id);
            }
        }
    }

    /// Restarts a crashed node and lets it join again. Without a snapshot, it has lost all events.
    pub(super) fn restart(&mut self, id: NodeId, snapshot: bool) -> Result<(), RunError> {
        let now = self.now();
        let mode = if snapshot {
            Restart::FromSnapshot
        } else {
            Restart::Fresh
        };
        let recorder = self.nodes.recorder_mut();
        recorder.record_node_start(now, id);
        if !snapshot {
            recorder.forget_events(id);
        }

        // A program does not join, so its node is a member at once.
        if let SimulatedNodes::Program(program) = &mut self.nodes {
            program.nodes.start(id);
            self.hosts[id as usize] = Host { state: HostState::Alive, started_at: now };
            return Ok(());
        }

        if let Err(error) = self.nodes.hearsay().restart(id, &mode) {
            return Err(RunError::Plan(anyhow!("{} does not restart: {error}", node_name(id))));
        }

        self.hosts[id as usize] = Host { state: HostState::Joining, started_at: now };
        // The node may join through any node with an id below this one.
        let seeds_below = self.hosts.len() as NodeId;
        self.join(id, seeds_below);
        Ok(())
    }

    /// Carries out change `number` of a churn fault: a new node joins, or a random node leaves or crashes.
    pub(super) fn apply_churn(
        &mut self,
        fault: u32,
        text: &str,
        arrival: Arrival,
        number: usize,
    ) -> Result<(), RunError> {
        if arrival.turn == Turn::Join {
            let id = self.hosts.len() as NodeId;
            // The new node gets no preloaded table of members.
            self.start_node(id, None);
            let seeds_below = id;
            self.join(id, seeds_below);
            return Ok(());
        }

        self.mark_joined_alive();
        // Churn spares the victims of the plan's sleeps, partitions, leaves and crashes, and always leaves two other
        // nodes alive.
        let spared: BTreeSet<&str> = self
            .strikes
            .iter()
            .filter(|strike| strike.action.outage().is_some())
            .flat_map(|strike| strike.victims.iter().map(String::as_str))
            .collect();
        let hosts = self.hosts.iter().zip(&self.names).enumerate();
        let candidates: Vec<NodeId> = hosts
            .filter(|(_, (host, name))| host.state == HostState::Alive && !spared.contains(name.as_str()))
            .map(|(id, _)| id as NodeId)
            .collect();
        if candidates.len() <= 2 {
            return Ok(());
        }

        // The victim is drawn from a random stream that depends only on the seed, the run and this label.
        let label = format!("churn/{}/{:?}/{number}", self.churn_number(fault), arrival.turn);
        let mut rng = stream(self.run.seed, self.key, &label);
        let id = candidates[below(&mut rng, candidates.len())];
        if arrival.turn == Turn::Leave {
            return self.leave(fault, text, id);
        }

        // The crash is recorded before the order. The analysis goes by the first record about a departure, and would
        // take an order of a churn for a graceful leave.
        self.crash(id, Crash::default());
        self.record_fault_order(fault, text, id);
        Ok(())
    }
}
