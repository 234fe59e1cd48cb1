//! Conducts one run: starts the events and the faults at their times, and then waits until their effects are complete.
//!
//! The master avoids collecting records during the plan's `quiet` time after the start of an event.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_plan::{Action, Run, RunKey, origins};
use gossip_records::control::Order;
use gossip_records::program::WITHOUT_MESSAGE;
use gossip_records::record::{EventKey, RecordBody};
use tokio::time::Instant;

use super::conductor::{Conductor, ExperimentError, owned_names};
use crate::backend::{Backend, BackendError};
use crate::fleet::State;

/// The interval at which records are collected from the nodes that have not received an event yet.
const COLLECT_INTERVAL: Duration = Duration::from_millis(500);

/// The interval at which records are collected from the survivors that have not declared a crashed node dead yet.
const DEATH_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum time that the survivors get to declare a crashed node dead.
const DEATH_TIMEOUT_MIN: Duration = Duration::from_secs(60);

/// The maximum number of missing nodes that [`RecordBody::EventCompleted`] names.
const MISSING_NAMES_MAX: usize = 32;

/// An event that a node was ordered to start.
struct StartedEvent {
    index: u32,
    origin: String,
    at: Instant,
}

impl<B: Backend> Conductor<B> {
    /// Conducts one run on a cluster that has converged.
    pub(super) async fn conduct_run(&mut self, run: &Run) -> Result<(), ExperimentError> {
        let key = &run.key;
        let names = owned_names(&self.fleet.names(|_| true));
        self.pending_strikes = self.plan().strikes(run, &names)?;
        self.all_strikes = self.pending_strikes.clone();
        self.knowledge.next_run();
        self.run = Some(run.clone());
        let faults = self.plan().describe_conditions(&key.setting);
        self.store.tell(RecordBody::RunStarted { key: key.clone(), faults })?;

        // This collection is the baseline of the run's counters, because earlier traffic belongs to no event.
        self.collect_records(&names).await?;
        self.reset_reflector(run).await?;

        // The random wait for the first event comes before the faults, because their times count from that event.
        self.wait_random_phase(key, 0).await?;
        self.begin_faults().await?;

        let count = self.plan().events.count;
        self.display.phase(&format!("{count} events"), u64::from(count));
        if let Some(every) = self.plan().events.every {
            self.run_event_stream(key, every.get()).await?;
        } else {
            for index in 0..count {
                if index > 0 {
                    self.wait_random_phase(key, index).await?;
                }
                self.run_event(key, index).await?;
                self.display.progress(u64::from(index) + 1);
            }
        }

        self.await_faults().await?;
        self.end_run().await
    }

    /// Waits for a random fraction of a gossip round, so that the events meet all phases of the nodes' timers.
    async fn wait_random_phase(&mut self, key: &RunKey, index: u32) -> Result<(), ExperimentError> {
        let round = self.plan().phase_span(&key.setting);
        self.wait_until(Instant::now() + origins::phase(self.seed, key, index, round))
            .await
    }

    /// Starts the run's clock and the faults that are due at time zero. Waits until the nodes have applied these
    /// faults, so that they are in effect before the first event.
    async fn begin_faults(&mut self) -> Result<(), ExperimentError> {
        let now = Instant::now();
        self.run_start = Some(now);
        // From now on, the outages (sleep, leave or crash) that the nodes' applications ask for are carried out.
        self.accepts_requests = true;
        self.wait_until(now).await?;

        // Wait briefly for the nodes to carry out all earlier orders of the master, which include these faults.
        let living = owned_names(&self.fleet.living());
        self.await_orders_done(&living).await
    }

    /// Ends all faults, collects the last records, and records that the run is complete.
    async fn end_run(&mut self) -> Result<(), ExperimentError> {
        self.kill_lingering_nodes().await?;
        for name in self.fleet.living() {
            self.send_order(name, Order::Heal);
        }

        // `life` is known only if the node has connected.
        let living = owned_names(&self.fleet.names(|node| node.is_living() && node.life.is_some()));
        self.collect_records(&living).await?;
        self.check_records_complete()?;
        self.collect_reflector_records().await?;

        // Traffic around the adapter would be missing from the cost, and would escape the faults. `list` joins names
        // for a message, and shortens a long list.
        let bypassing = super::convergence::list(&self.knowledge.informed_without_messages());
        if self.program().is_some() && !bypassing.is_empty() {
            return Err(BackendError::new(bypassing, format!("the program returned values {WITHOUT_MESSAGE}")).into());
        }
        if !self.outage_requests.is_empty() {
            let names = super::convergence::list(&self.outage_requests.keys().map(String::as_str).collect::<Vec<_>>());
            self.warn(format!(
                "the applications of {names} asked for outages too late for this run"
            ))?;
        }

        self.run = None;
        self.run_start = None;
        self.store.tell(RecordBody::RunEnded { complete: true })?;
        self.store.flush()?;
        Ok(())
    }

    // ---- events ----

    /// Starts one event and waits until all nodes have received it.
    async fn run_event(&mut self, key: &RunKey, index: u32) -> Result<(), ExperimentError> {
        let Some(started) = self.start_event(key, index).await? else {
            return Ok(());
        };
        self.await_events(&[started], Instant::now()).await
    }

    /// Starts all events, each at its own time, then waits until all nodes have received them.
    async fn run_event_stream(&mut self, key: &RunKey, every: Duration) -> Result<(), ExperimentError> {
        let begin = Instant::now();
        let mut started = Vec::new();
        for index in 0..self.plan().events.count {
            self.wait_until(begin + origins::start(self.seed, key, index, every))
                .await?;
            started.extend(self.start_event(key, index).await?);
            self.display.progress(u64::from(index) + 1);
        }
        self.await_events(&started, Instant::now()).await
    }

    /// Orders a node to start the event `index`. If no node can start it, writes a warning and returns `None`.
    async fn start_event(&mut self, key: &RunKey, index: u32) -> Result<Option<StartedEvent>, ExperimentError> {
        let Some(origin) = self.choose_origin(key, index).await? else {
            self.warn(origins::not_started(index, self.plan().origin_of(&key.setting)))?;
            return Ok(None);
        };

        let payload_bytes = self.plan().payload_bytes_of(&key.setting);
        if !self.send_order(&origin, Order::StartEvent { index, payload_bytes }) {
            let reason = format!("{origin} was not connected when it had to start event {index}");
            return Err(ExperimentError::Deviated(reason));
        }
        Ok(Some(StartedEvent { index, origin, at: Instant::now() }))
    }

    /// Waits until all nodes have received these events, or until the plan's time limit, and then records how far each
    /// event has spread. `start` is the time at which the last of the events was started.
    async fn await_events(&mut self, started: &[StartedEvent], start: Instant) -> Result<(), ExperimentError> {
        let events = self.plan().events.clone();
        // No records are collected during the quiet time, because that traffic would disturb the spread.
        self.wait_until(start + events.quiet.get()).await?;

        let deadline = start + events.limit.get();
        let mut pending = owned_names(&self.fleet.members());
        loop {
            self.collect_member_records(&pending).await?;
            let uninformed: BTreeSet<String> = started.iter().flat_map(|event| self.uninformed_nodes(event)).collect();
            pending = uninformed.into_iter().collect();

            let now = Instant::now();
            if pending.is_empty() || now >= deadline {
                break;
            }
            self.wait_until((now + COLLECT_INTERVAL).min(deadline)).await?;
        }

        // An event that seems to have no origin is an error only if the starts of all events have been reported.
        let reporters = super::convergence::list(&Vec::from_iter(self.knowledge.unknown_event_reporters()));
        let are_all_known = started.iter().all(|event| self.knowledge.event(event.index).is_some());
        if self.program().is_some() && are_all_known && !reporters.is_empty() {
            return Err(BackendError::new(reporters, "the program returned values that nobody broadcast").into());
        }

        for event in started {
            self.record_event_completed(event)?;
        }
        self.store.flush()?;
        Ok(())
    }

    /// Collects the records of the nodes in `names` that are still members.
    async fn collect_member_records(&mut self, names: &[String]) -> Result<(), ExperimentError> {
        let members: BTreeSet<&str> = self.fleet.members().into_iter().collect();
        let names: Vec<String> = names
            .iter()
            .filter(|name| members.contains(name.as_str()))
            .cloned()
            .collect();
        self.collect_records(&names).await
    }

    /// Returns the current members, except those that were restarted after `time`.
    fn members_since(&self, time: Instant) -> Vec<&str> {
        self.fleet
            .members()
            .into_iter()
            .filter(|name| !self.restarts.is_restarted_after(name, time))
            .collect()
    }

    /// Chooses the node that starts the event `index`. If the plan names no origin, it draws a node that is awake, and
    /// prefers nodes that no fault will strike before the quiet time ends.
    ///
    /// Returns `None` if the named origin is not a member, or if no node is awake within the plan's time limit.
    async fn choose_origin(&mut self, key: &RunKey, index: u32) -> Result<Option<String>, ExperimentError> {
        if let Some(chosen) = self.plan().origin_of(&key.setting) {
            return Ok(self.fleet.members().contains(&chosen).then(|| chosen.to_owned()));
        }

        let deadline = Instant::now() + self.plan().events.limit.get();
        loop {
            let elapsed = self.run_start.map_or(Duration::ZERO, |start| start.elapsed());
            let struck_soon =
                origins::struck_between(&self.all_strikes, elapsed, elapsed + self.plan().events.quiet.get());
            let connected = |name: &&str| self.fleet.get(name).is_some_and(|node| node.link.is_some());
            let awake: Vec<&str> = self.fleet.awake().into_iter().filter(connected).collect();
            let unaffected: Vec<&str> = awake
                .iter()
                .filter(|name| !struck_soon.contains(*name))
                .copied()
                .collect();

            let eligible = if unaffected.is_empty() { &awake } else { &unaffected };
            if let Some(origin) = origins::choose(self.seed, key, index, eligible) {
                return Ok(Some(origin.to_owned()));
            }

            if Instant::now() >= deadline {
                return Ok(None);
            }
            self.wait_until(Instant::now() + Duration::from_millis(50)).await?;
        }
    }

    /// Returns the nodes whose records must be collected again: the nodes that have not received the event. Until the
    /// origin has reported the event's identity, these are all awaited nodes, or none if the origin is gone.
    fn uninformed_nodes(&self, StartedEvent { index, origin, at }: &StartedEvent) -> Vec<String> {
        let members = self.members_since(*at);
        match self.knowledge.event(*index) {
            Some(event) => owned_names(&self.knowledge.missing(event, &members)),
            None if members.contains(&origin.as_str()) => owned_names(&members),
            None => Vec::new(),
        }
    }

    /// Records how many nodes have received an event, and warns of the nodes that have not.
    fn record_event_completed(
        &mut self,
        StartedEvent { index, origin, at }: &StartedEvent,
    ) -> Result<(), ExperimentError> {
        let members = self.members_since(*at);
        let Some(event) = self.knowledge.event(*index).cloned() else {
            return self.warn(format!(
                "{origin} was ordered to start event {index} but has not reported it"
            ));
        };

        let missing = self.knowledge.missing(&event, &members);
        let expected = u32::try_from(members.len()).expect("the plan bounds the size");
        let informed = expected - u32::try_from(missing.len()).expect("the plan bounds the size");
        let missing = owned_names(&missing[..missing.len().min(MISSING_NAMES_MAX)]);

        if !missing.is_empty() {
            let names: Vec<&str> = missing.iter().map(String::as_str).collect();
            self.display.warn(&format!(
                "event {index}: {informed} of {expected} nodes have received it after {}; missing: {}",
                self.plan().events.limit,
                super::convergence::list(&names)
            ));
        }

        self.store
            .tell(RecordBody::EventCompleted { event, expected, informed, missing })?;
        Ok(())
    }

    // ---- the end of a run ----

    /// Waits until the remaining faults have begun, all sleeps and partitions have ended, restarted nodes have
    /// rejoined, nodes that slept or were cut off have caught up, and every survivor has declared every crashed node
    /// dead.
    async fn await_faults(&mut self) -> Result<(), ExperimentError> {
        let pending_until = |conductor: &Self| {
            [
                conductor.next_strike_time(),
                conductor.fleet.next_wake(),
                conductor.restarts.next_due(),
            ]
            .into_iter()
            .flatten()
            .max()
        };
        if pending_until(self).is_some() {
            let total_steps = 1;
            self.display
                .phase("waiting for faults to begin and to end", total_steps);
        }

        // The queued requests of nodes that are awake now are the last to be carried out. Otherwise an application that
        // asks for one outage after another could keep the run from ending.
        self.wait_until(Instant::now()).await?;
        self.accepts_requests = false;
        while let Some(until) = pending_until(self) {
            self.wait_until(until).await?;
        }

        self.await_rejoins().await?;
        self.await_catching_up().await?;
        self.await_leaves().await?;
        self.await_deaths().await
    }

    /// Waits until the survivors know of all leaves, for at most the plan's time limit. The report shows who does not.
    async fn await_leaves(&mut self) -> Result<(), ExperimentError> {
        let has_left = self.fleet.iter().filter(|node| node.state == State::Left);
        let left: Vec<SocketAddr> = has_left.map(|node| node.addr).collect();
        let deadline = Instant::now() + self.plan().events.limit.get();

        loop {
            let living = self.members_since(self.run_start.unwrap_or(deadline));
            let unaware = left
                .iter()
                .flat_map(|member| self.knowledge.unaware_of_leave(*member, &living));
            let unaware = owned_names(&Vec::from_iter(unaware.collect::<BTreeSet<&str>>()));
            if unaware.is_empty() || Instant::now() >= deadline {
                return Ok(());
            }

            self.wait_until(Instant::now() + COLLECT_INTERVAL).await?;
            self.collect_records(&unaware).await?;
        }
    }

    /// Waits until all restarted nodes have joined again, and warns if that takes longer than the convergence limit.
    async fn await_rejoins(&mut self) -> Result<(), ExperimentError> {
        let limit = self.plan().cluster.convergence_limit;
        let deadline = Instant::now() + limit.get();
        while let Some(next) = self.restarts.next_step() {
            if Instant::now() >= deadline {
                return self.warn(format!(
                    "{} did not join again within {limit}",
                    self.rejoining_nodes().join(", ")
                ));
            }
            self.wait_until(next).await?;
        }
        Ok(())
    }

    /// Gives nodes that slept or were cut off time to receive the events that they missed.
    async fn await_catching_up(&mut self) -> Result<(), ExperimentError> {
        let sleepers: BTreeSet<String> = self
            .all_strikes
            .iter()
            .filter(|strike| {
                matches!(
                    strike.action,
                    Action::Sleep(_) | Action::Pause(_) | Action::Partition(_)
                )
            })
            .flat_map(|strike| strike.victims.clone())
            .collect();
        if sleepers.is_empty() {
            return Ok(());
        }

        let total_steps = 1;
        self.display.phase("waiting until sleepers have caught up", total_steps);
        let deadline = Instant::now() + self.plan().events.limit.get();
        loop {
            let living = owned_names(
                &self
                    .fleet
                    .names(|node| node.is_living() && sleepers.contains(&node.name)),
            );
            let living: Vec<&str> = living.iter().map(String::as_str).collect();
            let events: Vec<EventKey> = self.knowledge.events().map(|(_, event)| event.clone()).collect();
            let behind: BTreeSet<&str> = events
                .iter()
                .flat_map(|event| self.knowledge.missing(event, &living))
                .collect();
            if behind.is_empty() {
                return Ok(());
            }

            let behind: Vec<&str> = behind.into_iter().collect();
            if Instant::now() >= deadline {
                let names = super::convergence::list(&behind);
                return self.warn(format!(
                    "{names} did not catch up with all events within {}",
                    self.plan().events.limit
                ));
            }

            self.collect_records(&owned_names(&behind)).await?;
            self.wait_until(Instant::now() + COLLECT_INTERVAL).await?;
        }
    }

    /// Waits until every survivor has declared every crashed node dead, and warns if that takes too long.
    async fn await_deaths(&mut self) -> Result<(), ExperimentError> {
        let crashed: Vec<(String, SocketAddr)> = self
            .all_strikes
            .iter()
            .filter(|strike| matches!(strike.action, Action::Crash(_)))
            .flat_map(|strike| &strike.victims)
            .filter_map(|name| self.fleet.get(name).filter(|node| node.state == State::Crashed))
            .map(|node| (node.name.clone(), node.addr))
            .collect();
        // A program has no membership protocol, so it never declares a node dead.
        if crashed.is_empty() || self.program().is_some() {
            return Ok(());
        }

        self.display.phase(
            "waiting until all survivors have declared the crashed dead",
            crashed.len() as u64,
        );
        let limit = DEATH_TIMEOUT_MIN.max(self.plan().events.limit.get());
        let deadline = Instant::now() + limit;
        let mut pending = owned_names(&self.fleet.living());
        loop {
            self.collect_records(&pending).await?;

            // A restarted node may never have known the crashed ones.
            let living = self.members_since(self.run_start.unwrap_or(deadline));
            let unaware: Vec<(&str, Vec<&str>)> = crashed
                .iter()
                .map(|(name, addr)| (name.as_str(), self.knowledge.not_declared_dead(*addr, &living)))
                .filter(|(_, observers)| !observers.is_empty())
                .collect();

            self.display.progress((crashed.len() - unaware.len()) as u64);
            if unaware.is_empty() {
                return Ok(());
            }

            if Instant::now() >= deadline {
                let complaints: Vec<String> = unaware
                    .iter()
                    .map(|(name, observers)| {
                        format!(
                            "{name} was not declared dead by {}",
                            super::convergence::list(observers)
                        )
                    })
                    .collect();
                return self.warn(format!("within {limit:?} {}", complaints.join("; ")));
            }

            let observers: BTreeSet<&str> = unaware.iter().flat_map(|(_, observers)| observers).copied().collect();
            pending = owned_names(&observers.into_iter().collect::<Vec<_>>());
            self.wait_until(Instant::now() + DEATH_POLL_INTERVAL).await?;
        }
    }
}
