//! Starts crashed nodes again during a run, and brings them back into the cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use event_log::control::Order;
use netem::Fault;
use netem::spec::Span;
use tokio::time::Instant;

use super::conductor::{Conductor, ExperimentError};
use crate::backend::Backend;
use crate::fleet::{Node, State};

/// Interval at which a restarted node is asked whether it has joined.
const JOIN_INTERVAL: Duration = Duration::from_millis(20);

/// The restarts of one run.
#[derive(Debug, Default)]
pub(super) struct Restarts {
    /// Crashed nodes, with the time of their restart.
    due: BTreeMap<String, Instant>,
    /// Begin of the present life of each restarted node.
    born: BTreeMap<String, Instant>,
    /// Time of the next question to those that have not joined.
    next_question: Option<Instant>,
    /// The faults that each node carries out itself, with their index and beginning. They outlast its process.
    faults: BTreeMap<String, Vec<(u32, Fault<SocketAddr>, Instant)>>,
}

impl Restarts {
    pub(super) fn schedule(&mut self, name: &str, at: Instant) {
        self.due.insert(name.to_owned(), at);
    }

    pub(super) fn note_fault(&mut self, name: &str, fault: u32, model: &Fault<SocketAddr>) {
        let faults = self.faults.entry(name.to_owned()).or_default();
        faults.retain(|(earlier, ..)| *earlier != fault);
        faults.push((fault, model.clone(), Instant::now()));
    }

    /// Returns the time of the next restart.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.due.values().copied().min()
    }

    /// Returns the time at which to call [`Conductor::advance_restarts`].
    pub(super) fn next_step(&self) -> Option<Instant> {
        self.next_due().into_iter().chain(self.next_question).min()
    }

    /// Returns true if the present life of a node began after `time`.
    pub(super) fn is_born_after(&self, name: &str, time: Instant) -> bool {
        self.born.get(name).is_some_and(|born| *born > time)
    }
}

impl<B: Backend> Conductor<B> {
    /// Starts the nodes that are due, orders those that have connected to join, and counts those that have joined as
    /// members.
    pub(super) async fn advance_restarts(&mut self) -> Result<(), ExperimentError> {
        let now = Instant::now();
        let due: Vec<String> = self.restarts.due.extract_if(.., |_, at| *at <= now).map(|(name, _)| name).collect();
        for name in due {
            self.fleet.revive(&name);
            self.views.remove(&name);
            self.restarts.born.insert(name.clone(), now);
            self.backend.start(&[self.spec(&name)]).await?;
            self.restarts.next_question = Some(now);
        }
        let Some(is_time) = self.restarts.next_question.map(|at| at <= now) else { return Ok(()) };
        for name in self.rejoining() {
            let node = self.fleet.get_mut(&name).expect("it is in the fleet");
            match node.state {
                State::Starting if node.link.is_some() => self.resume_faults(&name)?,
                State::Starting if self.restarts.born[&name] + self.options.connect_limit < now => {
                    return Err(ExperimentError::Silent { limit: self.options.connect_limit, names: name });
                }
                State::Joining if self.views.get(&name).is_some_and(|alive| *alive > 1) => {
                    node.state = State::Alive;
                    self.start_traffic(&[name])?;
                }
                State::Joining if is_time => drop(self.order(&name, Order::View { list: false })),
                _ => {}
            }
        }
        self.join_ready();
        if self.rejoining().is_empty() {
            self.restarts.next_question = None;
        } else if is_time {
            self.restarts.next_question = Some(now + JOIN_INTERVAL);
        }
        Ok(())
    }

    /// Returns the restarted nodes that have not joined yet.
    pub(super) fn rejoining(&self) -> Vec<String> {
        let is_outside = |name: &&String| self.fleet.get(name).is_some_and(Node::is_joining);
        self.restarts.born.keys().filter(is_outside).cloned().collect()
    }

    /// Orders a new process to suffer what is left of its node's faults.
    fn resume_faults(&mut self, name: &str) -> Result<(), ExperimentError> {
        for (fault, model, since) in self.restarts.faults.get(name).into_iter().flatten() {
            let mut rest = model.clone();
            rest.duration = model.duration.and_then(|all| Span::new(all.get().saturating_sub(since.elapsed())).ok());
            if rest.duration.is_none_or(|rest| !rest.get().is_zero()) {
                self.order_fault(name, *fault, &rest)?;
            }
        }
        Ok(())
    }
}
