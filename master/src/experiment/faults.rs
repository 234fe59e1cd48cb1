//! Orders the faults of a run at their times: those of the plan, and those that applications ask for.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use event_log::clock;
use event_log::control::extended::{ExtendedOrder, Outage};
use event_log::control::{Impairment, Order};
use event_log::plan::schedule::Strike;
use event_log::plan::{Action, Crash, Place};
use event_log::record::{APPLICATION_FAULTS, RecordBody};
use netem::Burst;
use netem::spec::Sleep;
use tokio::time::Instant;

use super::conductor::{Conductor, ExperimentError};
use crate::backend::{Backend, BackendError};
use crate::fleet::State;

/// Most requests of one application that wait.
const REQUESTS_MAX: usize = 16;

/// Time limit for the end of a connection after its node was killed.
const KILL_TIMEOUT: Duration = Duration::from_millis(300);

/// Time limit for a node to obey the network's order to crash.
const OBEY_TIMEOUT: Duration = Duration::from_secs(5);

impl<B: Backend> Conductor<B> {
    /// Waits until `until`. Meanwhile starts faults that are due, and counts sleepers as awake when their sleep
    /// ends.
    pub(super) async fn wait_until(&mut self, until: Instant) -> Result<(), ExperimentError> {
        loop {
            let now = Instant::now();
            self.fleet.wake(now);
            if let Some(due) = self.next_strike()
                && due <= now
            {
                let strike = self.strikes.remove(0);
                self.strike(strike).await?;
                continue;
            }
            if let Some(strike) = self.next_request() {
                self.all_strikes.push(strike.clone());
                self.strike(strike).await?;
                continue;
            }
            if now >= until {
                return Ok(());
            }
            let next = [self.next_strike(), self.fleet.next_wake()].into_iter().flatten().fold(until, Instant::min);
            self.pump(next).await?;
        }
    }

    /// Returns the time of the next fault.
    pub(super) fn next_strike(&self) -> Option<Instant> {
        Some(self.run_start? + self.strikes.first()?.at)
    }

    /// Keeps the request of an application until its node is awake in a run.
    pub(super) fn take_request(&mut self, name: String, outage: Outage) -> Result<(), ExperimentError> {
        if self.requests.get(&name).is_some_and(|waiting| waiting.len() >= REQUESTS_MAX) {
            return self
                .warn_peer(format!("the application of {name} asks for more than {REQUESTS_MAX} outages at once"));
        }
        self.requests.entry(name).or_default().push(outage);
        Ok(())
    }

    /// Turns a request that can be carried out now into a fault.
    fn next_request(&mut self) -> Option<Strike> {
        let at = self.run_start.filter(|_| self.takes_requests)?.elapsed();
        let is_awake = |name: &&String| self.fleet.get(name).is_some_and(|node| node.state == State::Alive);
        let name = self.requests.keys().find(is_awake)?.clone();
        let waiting = self.requests.get_mut(&name)?;
        let outage = waiting.remove(0);
        if waiting.is_empty() || !matches!(outage, Outage::Sleep(_)) {
            self.requests.remove(&name);
        }
        let (action, text) = match outage {
            Outage::Sleep(duration) => (Action::Sleep(Sleep { duration }), format!("sleep {duration}")),
            Outage::Leave => (Action::Leave, "leave".to_owned()),
            Outage::Crash => (Action::Crash(Crash::default()), "crash".to_owned()),
            _ => return None,
        };
        let earlier = self.all_strikes.iter().filter(|strike| strike.fault >= APPLICATION_FAULTS).count();
        let fault = APPLICATION_FAULTS + u32::try_from(earlier).ok()?;
        Some(Strike {
            fault,
            text: format!("{text} of {name}, asked for by its application"),
            at,
            action,
            victims: vec![name],
        })
    }

    /// Returns the place of a fault of the present run, and the length of its bursts.
    fn extensions_of(&self, strike: &Strike) -> (Place, Option<Burst>) {
        match self.run.as_ref().filter(|_| strike.fault < APPLICATION_FAULTS).map(|run| &run.key.setting) {
            Some(setting) => {
                (self.extended().place(setting, strike.fault), self.extended().burst(setting, strike.fault))
            }
            None => (Place::Node, None),
        }
    }

    async fn strike(&mut self, mut strike: Strike) -> Result<(), ExperimentError> {
        let living: BTreeSet<&str> = self.fleet.living().into_iter().collect();
        strike.victims.retain(|name| living.contains(name.as_str()));
        tracing::info!(fault = strike.fault, text = strike.text, victims = ?strike.victims, "fault");
        match strike.action {
            Action::Loss(loss) => self.impair(&strike, Impairment::Loss(loss), None).await,
            Action::Delay(delay) => self.impair(&strike, Impairment::Delay(delay), None).await,
            Action::DropNext(next) => self.impair(&strike, Impairment::DropNext(next), None).await,
            Action::Sleep(sleep) => {
                let state = State::Asleep(Instant::now() + sleep.duration.get());
                self.impair(&strike, Impairment::Sleep(sleep), Some(state)).await
            }
            Action::Partition(partition) => {
                // The fault models of one side suffice, because they stop both directions.
                let peers = self.other_side(&strike.victims);
                let state = State::CutOff(Instant::now() + partition.duration.get());
                self.impair(&strike, Impairment::Block { peers, duration: partition.duration }, Some(state)).await
            }
            Action::Leave => self.let_leave(&strike).await,
            Action::Crash(_) => self.crash(&strike).await,
            Action::Churn(_) => unreachable!("a plan with churn is refused before it starts"),
        }
    }

    /// Returns the gossip addresses of all nodes but `victims`.
    fn other_side(&self, victims: &[String]) -> Vec<SocketAddr> {
        self.fleet.iter().filter(|node| !victims.contains(&node.name)).map(|node| node.addr).collect()
    }

    fn tell_ordered(&mut self, strike: &Strike, target: &str) -> Result<(), ExperimentError> {
        let (fault, text) = (strike.fault, strike.text.clone());
        self.store.tell(RecordBody::FaultOrdered { fault, text, target: target.to_owned() })?;
        Ok(())
    }

    fn set_state(&mut self, name: &str, state: State) {
        self.fleet.get_mut(name).expect("victims are nodes").state = state;
    }

    async fn impair(
        &mut self,
        strike: &Strike,
        impairment: Impairment,
        state: Option<State>,
    ) -> Result<(), ExperimentError> {
        let (place, burst) = self.extensions_of(strike);
        for name in &strike.victims {
            self.tell_ordered(strike, name)?;
            let is_ordered = match (place, &impairment, burst) {
                (Place::Network, Impairment::Sleep(sleep), _) => {
                    self.order_by_datagram(name, strike.fault, Outage::Sleep(sleep.duration)).await?;
                    true
                }
                (Place::Network, ..) => true,
                (_, &Impairment::Loss(loss), Some(burst)) => {
                    self.order_bursts(name, ExtendedOrder::LoseInBursts { fault: strike.fault, loss, burst })?
                }
                _ => self.order(name, Order::Impair { fault: strike.fault, impairment: impairment.clone() }),
            };
            if !is_ordered {
                self.warn(format!("{name} does not suffer \"{}\": it is not connected just now", strike.text))?;
            } else if let Some(state) = state {
                self.set_state(name, state);
            }
        }
        if place == Place::Network && !matches!(impairment, Impairment::Sleep(_)) {
            self.impair_network(strike, impairment, burst).await?;
        }
        // The live page reads the log.
        Ok(self.store.flush()?)
    }

    /// Returns false if the node is not connected.
    fn order_bursts(&self, name: &str, order: ExtendedOrder) -> Result<bool, BackendError> {
        match self.fleet.get(name).and_then(|node| node.link.as_ref()) {
            Some(link) if !link.is_extended() => Err(BackendError::new(
                format!("order a loss in bursts at {name}"),
                "its program has none: let the network lose the datagrams, with place = \"network\"",
            )),
            link => Ok(link.is_some_and(|link| link.send_extended(order))),
        }
    }

    async fn let_leave(&mut self, strike: &Strike) -> Result<(), ExperimentError> {
        // The records of a killed node are lost, so they are collected before.
        self.collect(&strike.victims).await?;
        for name in &strike.victims {
            self.tell_ordered(strike, name)?;
            if self.extensions_of(strike).0 == Place::Network {
                self.order_by_datagram(name, strike.fault, Outage::Leave).await?;
            } else if !self.order(name, Order::Leave) {
                self.warn(format!("{name} does not leave: it is not connected just now"))?;
                continue;
            }
            self.set_state(name, State::Left);
        }
        Ok(self.store.flush()?)
    }

    async fn crash(&mut self, strike: &Strike) -> Result<(), ExperimentError> {
        self.collect(&strike.victims).await?;
        let by_datagram = self.extensions_of(strike).0 == Place::Network;
        for name in &strike.victims {
            self.tell_ordered(strike, name)?;
            self.closed_at_ns.remove(name);
            self.set_state(name, State::Crashed);
            let killed_ns = if by_datagram {
                self.order_by_datagram(name, strike.fault, Outage::Crash).await?;
                None
            } else {
                self.backend.kill(name).await?;
                Some(clock::now_ns())
            };
            // The kernel closes the connection of a dead process at once, while some engines report its end later.
            // The earlier time is closer to the truth.
            let limit = Instant::now() + if by_datagram { OBEY_TIMEOUT } else { KILL_TIMEOUT };
            while !self.closed_at_ns.contains_key(name) && Instant::now() < limit {
                self.pump(limit).await?;
            }
            let at_ns = killed_ns.into_iter().chain(self.closed_at_ns.get(name).copied()).min().ok_or_else(|| {
                BackendError::new(format!("crash {name}"), "it did not obey the datagram of the network")
            })?;
            self.store.tell_at(at_ns, RecordBody::NodeKilled { name: name.clone() })?;
        }
        Ok(self.store.flush()?)
    }
}
