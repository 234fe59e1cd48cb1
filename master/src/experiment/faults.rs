//! Injects the faults of a run at their times. They come from the plan, or from a request of an application that runs
//! beside a node.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use gossip_plan::schedule::Strike;
use gossip_plan::{Action, Crash, OutageKind, Place};
use gossip_records::control::{Order, Outage};
use gossip_records::record::{APPLICATION_FAULTS, RecordBody};
use netem::spec::{Sleep, Span};
use netem::{Effect, Fault};
use tokio::time::Instant;

use super::conductor::{Conductor, ExperimentError};
use crate::backend::{Backend, BackendError};
use crate::fleet::State;

/// The maximum number of queued requests from the application of one node.
const QUEUED_REQUESTS_MAX: usize = 16;

impl<B: Backend> Conductor<B> {
    /// Waits until `until`. Meanwhile it starts the faults that are due, restarts crashed nodes, and marks sleeping
    /// nodes as awake when their sleep ends.
    pub(super) async fn wait_until(&mut self, until: Instant) -> Result<(), ExperimentError> {
        loop {
            let now = Instant::now();
            self.fleet.wake(now);
            self.advance_restarts().await?;

            if let Some(due) = self.next_strike_time()
                && due <= now
            {
                let strike = self.pending_strikes.remove(0);
                self.apply_strike(strike).await?;
                continue;
            }

            if let Some(strike) = self.pop_requested_strike() {
                self.all_strikes.push(strike.clone());
                self.apply_strike(strike).await?;
                continue;
            }

            if now >= until {
                return Ok(());
            }
            let timers = [
                self.next_strike_time(),
                self.fleet.next_wake(),
                self.restarts.next_step(),
            ];
            let wake_at = timers.into_iter().flatten().fold(until, Instant::min);
            self.handle_next_message(wake_at).await?;
        }
    }

    /// Returns the time of the next fault.
    pub(super) fn next_strike_time(&self) -> Option<Instant> {
        Some(self.run_start? + self.pending_strikes.first()?.at)
    }

    /// Drops the pending crashes and returns of the churn that lasts only as long as the events.
    pub(super) fn end_churn_of_events(&mut self) {
        let has_ended = |strike: &Strike| self.sweep.plan.ends_with_events(&self.setting, strike);
        self.pending_strikes.retain(|strike| !has_ended(strike));
        for strike in self.all_strikes.iter().filter(|strike| has_ended(strike)) {
            strike.victims.iter().for_each(|name| self.restarts.cancel(name));
        }
    }

    /// Returns true if a strike belongs to a churn by sessions.
    pub(super) fn is_end_of_session(&self, strike: &Strike) -> bool {
        let fault = self.plan().faults_of(&self.setting).get(strike.fault as usize);
        fault.is_some_and(|fault| matches!(fault.action, Action::Sessions(_)))
    }

    /// Handles the end of a session that never began, because the datagrams of the node's previous life were still on
    /// the wire. The node returns for its next session instead.
    fn skip_missed_session(&mut self, strike: &Strike) {
        let Action::Crash(crash) = strike.action else { return };
        for name in &strike.victims {
            match crash.restart {
                Some(after) => self.restarts.postpone(name, Instant::now() + after.get()),
                None => self.restarts.cancel(name),
            }
        }
    }

    /// Queues an application's request for an outage, until the application's node is awake during a run.
    pub(super) fn queue_outage_request(&mut self, name: String, outage: Outage) -> Result<(), ExperimentError> {
        if self
            .outage_requests
            .get(&name)
            .is_some_and(|waiting| waiting.len() >= QUEUED_REQUESTS_MAX)
        {
            return self.warn_capped(format!(
                "the application of {name} asks for more than {QUEUED_REQUESTS_MAX} outages at once"
            ));
        }
        self.outage_requests.entry(name).or_default().push(outage);
        Ok(())
    }

    /// Removes the next queued request that can be carried out now, and returns it as a strike.
    fn pop_requested_strike(&mut self) -> Option<Strike> {
        let at = self.run_start.filter(|_| self.accepts_requests)?.elapsed();
        let is_awake = |name: &&String| self.fleet.get(name).is_some_and(|node| node.state == State::Alive);
        let name = self.outage_requests.keys().find(is_awake)?.clone();

        let waiting = self.outage_requests.get_mut(&name)?;
        let outage = waiting.remove(0);
        // A leave or a crash ends the application's process, so its further requests are dropped.
        if waiting.is_empty() || !matches!(outage, Outage::Sleep(_)) {
            self.outage_requests.remove(&name);
        }

        let (action, text) = match outage {
            Outage::Sleep(duration) => (
                Action::Sleep(Sleep { duration }),
                format!("{} {duration}", OutageKind::Sleep),
            ),
            Outage::Leave => (Action::Leave, OutageKind::Leave.to_string()),
            Outage::Crash => (Action::Crash(Crash::default()), OutageKind::Crash.to_string()),
        };

        // Requested faults are numbered from `APPLICATION_FAULTS`, above the indices of the plan's faults.
        let earlier_requests = self
            .all_strikes
            .iter()
            .filter(|strike| strike.fault >= APPLICATION_FAULTS)
            .count();
        let fault = APPLICATION_FAULTS + u32::try_from(earlier_requests).ok()?;
        Some(Strike {
            fault,
            text: format!("{text} of {name}, asked for by its application"),
            at,
            action,
            victims: vec![name],
        })
    }

    /// Returns where a fault of the current run is carried out: at the node or in the network.
    pub(super) fn fault_place(&self, strike: &Strike) -> Place {
        if strike.fault < APPLICATION_FAULTS {
            let plan = self.plan();
            plan.place_of(&plan.faults_of(&self.setting)[strike.fault as usize])
        } else {
            Place::Node
        }
    }

    /// Carries out a strike on those of its victims that have neither left nor crashed.
    async fn apply_strike(&mut self, mut strike: Strike) -> Result<(), ExperimentError> {
        let nodes = self.fleet.addresses();
        let model = self
            .run
            .as_ref()
            .and_then(|run| self.plan().model(run, &strike, run.key.size));
        // The plan names the fault's peers by their index, but the nodes need their addresses.
        let model = model.map(|model| model.map(|&peer| nodes[peer as usize]));

        if self.is_end_of_session(&strike) {
            self.skip_missed_session(&strike);
        }
        let living: BTreeSet<&str> = self.fleet.living().into_iter().collect();
        strike.victims.retain(|name| living.contains(name.as_str()));
        tracing::info!(fault = strike.fault, text = strike.text, victims = ?strike.victims, "fault");

        let until = |duration: Span| Instant::now() + duration.get();
        let state = match strike.action {
            Action::Sleep(sleep) | Action::Pause(sleep) => Some(State::Asleep(until(sleep.duration))),
            // It is enough to give the fault to one side of the partition, because it blocks both directions there.
            Action::Partition(partition) => Some(State::CutOff(until(partition.duration))),
            Action::Loss(..)
            | Action::Delay(_)
            | Action::ExponentialDelay(..)
            | Action::Bandwidth(_)
            | Action::DropNext(_)
            | Action::CutLinks(_) => None,
            Action::Leave => return self.order_leave(&strike).await,
            Action::Crash(crash) => return self.crash_victims(&strike, crash).await,
            Action::Churn(_) => unreachable!("a plan with churn is refused before it starts"),
            Action::Sessions(_) => unreachable!("each end of a session is a crash"),
        };
        self.impair_victims(&strike, &model.expect("it affects the datagrams of a run"), state)
            .await
    }

    /// Writes the record that the fault was ordered for the node `target`.
    pub(super) fn record_fault_ordered(&mut self, strike: &Strike, target: &str) -> Result<(), ExperimentError> {
        self.store.tell(RecordBody::FaultOrdered {
            fault: strike.fault,
            text: strike.text.clone(),
            target: target.to_owned(),
        })?;
        Ok(())
    }

    pub(super) fn set_state(&mut self, name: &str, state: State) {
        self.fleet.get_mut(name).expect("victims are nodes").state = state;
    }

    /// Starts a fault that affects the datagrams of the victims. `state` is the state that the victims have while the
    /// fault lasts, if it changes their state.
    async fn impair_victims(
        &mut self,
        strike: &Strike,
        model: &Fault<SocketAddr>,
        state: Option<State>,
    ) -> Result<(), ExperimentError> {
        let in_network = self.fault_place(strike) == Place::Network;
        let has_restarts = self
            .all_strikes
            .iter()
            .any(|other| matches!(other.action, Action::Crash(crash) if crash.restart.is_some()));

        for name in &strike.victims {
            self.record_fault_ordered(strike, name)?;

            let is_starting = self.fleet.get(name).is_some_and(|node| node.state == State::Starting);
            let by_node = !in_network || model.effect == Effect::Sleep;
            // A fault that the node carries out itself would end with its process, so it is saved for a possible
            // restart.
            if has_restarts && by_node && !matches!(model.effect, Effect::DropNext(_)) {
                self.restarts.save_fault(name, strike.fault, model);
            }

            let is_ordered = match strike.action {
                // A node that is restarting is sent its saved faults once it has connected.
                _ if is_starting => continue,
                Action::Sleep(sleep) if in_network => {
                    self.order_by_datagram(name, strike.fault, Outage::Sleep(sleep.duration))
                        .await?;
                    true
                }
                _ => in_network || self.order_fault(name, strike.fault, model)?,
            };

            if !is_ordered {
                let reason = format!("{name} was not connected when it had to suffer \"{}\"", strike.text);
                return Err(ExperimentError::Deviated(reason));
            }
            if let Some(state) = state {
                self.set_state(name, state);
            }
        }

        if in_network && model.effect != Effect::Sleep {
            self.impair_network(strike, model).await?;
        } else {
            self.interrupt_network_links(strike, model).await?;
        }

        // The records are flushed now, because the live web page follows their file.
        Ok(self.store.flush()?)
    }

    /// Orders a node to start a fault. Returns false if the node is not connected.
    pub(super) fn order_fault(&self, name: &str, fault: u32, model: &Fault<SocketAddr>) -> Result<bool, BackendError> {
        self.send_order_checked(name, Order::for_fault(fault, model))
    }

    /// Collects the records of the victims before they exit, because the records would otherwise be lost.
    pub(super) async fn collect_victim_records(&mut self, strike: &Strike) -> Result<(), ExperimentError> {
        // The master learns `life` when the node connects.
        let has_connected = |name: &&String| self.fleet.get(name).is_some_and(|node| node.life.is_some());
        let connected: Vec<String> = strike.victims.iter().filter(has_connected).cloned().collect();
        self.collect_records(&connected).await
    }

    /// Orders the victims to leave the cluster gracefully.
    async fn order_leave(&mut self, strike: &Strike) -> Result<(), ExperimentError> {
        self.collect_victim_records(strike).await?;
        for name in &strike.victims {
            self.record_fault_ordered(strike, name)?;
            if self.fault_place(strike) == Place::Network {
                self.order_by_datagram(name, strike.fault, Outage::Leave).await?;
            } else if !self.send_order(name, Order::Leave) {
                return Err(ExperimentError::Deviated(format!(
                    "{name} was not connected when it had to leave"
                )));
            }
            self.set_state(name, State::Left);
        }

        Ok(self.store.flush()?)
    }
}
