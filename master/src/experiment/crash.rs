//! Crashes nodes.
//!
//! A node that emulates delays holds datagrams which count as being on the wire, and which a crash must not destroy. So
//! a node is ordered to crash, and is killed only if it does not take that order. It falls silent at once, and its
//! process *lingers* until it has sent those datagrams.
//!
//! For the fault `kill`, the process gets SIGKILL instead, and loses those datagrams.

use std::time::Duration;

use gossip_plan::schedule::Strike;
use gossip_plan::{Crash, CrashKind, Place};
use gossip_records::clock;
use gossip_records::control::{Order, Outage};
use gossip_records::record::RecordBody;
use tokio::time::Instant;

use super::conductor::{Conductor, ExperimentError};
use crate::backend::{Backend, BackendError};
use crate::fleet::State;

/// The time limit for a node's connection to close after its process should have ended.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(300);

/// The time limit for a node to carry out the order to crash.
const CRASH_ORDER_TIMEOUT: Duration = Duration::from_secs(5);

/// What the master knows of a crashed node whose process lingers.
#[derive(Debug, Clone, Copy)]
pub(super) struct LingeringNode {
    /// The time at which the master learned that the node is silent.
    pub(super) silent_at_ns: u64,
    /// The time from the crash until the last datagram arrives.
    pub(super) on_wire: Duration,
}

impl<B: Backend> Conductor<B> {
    /// Crashes the victims, and records when each of them died. Schedules their restart, if the crash has one.
    pub(super) async fn crash_victims(
        &mut self,
        strike: &Strike,
        Crash { restart, kind, .. }: Crash,
    ) -> Result<(), ExperimentError> {
        self.collect_victim_records(strike).await?;

        for name in &strike.victims {
            self.record_fault_ordered(strike, name)?;
            self.closed_at_ns.remove(name);
            self.set_state(name, State::Crashed);
            if let Some(after) = restart {
                self.restarts.schedule(name, Instant::now() + after.get());
            }

            let at_ns = if kind == CrashKind::KilledProcess && self.program_of_node(name).is_none() {
                // The others may know of the death before the master does, so the time before the signal counts.
                let signalled_ns = clock::now_ns();
                self.kill_node(name).await?;
                signalled_ns
            } else {
                self.silence_node(strike, name).await?
            };
            self.store
                .tell_at(at_ns, RecordBody::NodeKilled { name: name.clone() })?;
            self.announce_crash(name);
            self.empty_network_links(name).await?;

            // Two processes cannot have the node's address, so either the restart or the datagrams would be wrong.
            if let (Some(after), Some(node)) = (restart, self.lingering.get(name))
                && node.on_wire > after.get()
            {
                // A drawn downtime may be as short as chance has it, so it is the restart that gives way.
                if self.is_end_of_session(strike) {
                    self.restarts.postpone(name, Instant::now() + node.on_wire);
                    continue;
                }
                return Err(ExperimentError::Deviated(format!(
                    "{name} cannot restart after {after}, because what it sent before its crash is on the wire for \
                     {:.0?}: make `restart` longer than the delays, or use the simulator",
                    node.on_wire
                )));
            }
        }

        Ok(self.store.flush()?)
    }

    /// Makes a node fall silent, and returns the time at which it did.
    async fn silence_node(&mut self, strike: &Strike, name: &str) -> Result<u64, ExperimentError> {
        if self.fault_place(strike) == Place::Network {
            self.order_by_datagram(name, strike.fault, Outage::Crash).await?;
        } else if !self.send_order(name, Order::Crash) {
            return self.kill_node(name).await;
        }

        let deadline = Instant::now() + CRASH_ORDER_TIMEOUT;
        while Instant::now() < deadline {
            self.handle_next_message(deadline).await?;
            if let Some(node) = self.lingering.get(name) {
                return Ok(node.silent_at_ns);
            }
            if let Some(&closed_ns) = self.closed_at_ns.get(name) {
                // The backend learns in this way that the process has ended.
                self.backend.kill(name).await?;
                return Ok(closed_ns);
            }
        }

        let reason = format!("it did not obey the order within {CRASH_ORDER_TIMEOUT:?} (see nodes/{name}.log)");
        Err(BackendError::new(format!("crash {name}"), reason).into())
    }

    /// Kills a node's process, and returns the time of its death.
    async fn kill_node(&mut self, name: &str) -> Result<u64, ExperimentError> {
        self.backend.kill(name).await?;
        let killed_ns = clock::now_ns();

        // The kernel closes the connection of a dead process at once, whereas some container engines confirm the kill
        // later. The earlier of the two times is closer to the real time of death.
        let closed_ns = self.await_close(name).await?;
        Ok(closed_ns.map_or(killed_ns, |closed_ns| closed_ns.min(killed_ns)))
    }

    /// Waits briefly for the connection of a crashed node to close, and returns the time at which it did.
    async fn await_close(&mut self, name: &str) -> Result<Option<u64>, ExperimentError> {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while !self.closed_at_ns.contains_key(name) && Instant::now() < deadline {
            self.handle_next_message(deadline).await?;
        }
        Ok(self.closed_at_ns.get(name).copied())
    }

    /// Frees the address of a node that is due to restart. If its process lingers, its last datagram is due by now.
    pub(super) async fn await_lingering_end(&mut self, name: &str) -> Result<(), ExperimentError> {
        if self.lingering.remove(name).is_some() {
            self.await_close(name).await?;
            self.backend.kill(name).await?;
        }
        Ok(())
    }

    /// Kills the processes that still linger, so that their datagrams do not reach the next run.
    pub(super) async fn kill_lingering_nodes(&mut self) -> Result<(), ExperimentError> {
        for name in std::mem::take(&mut self.lingering).into_keys() {
            self.kill_node(&name).await?;
        }
        Ok(())
    }
}
