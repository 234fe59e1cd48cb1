//! Checkers for the properties that a whole simulated cluster must have, one property per file. The chaos tests run all
//! of them, and scenario tests can use them as well.
//!
//! A [`Suite`] is an [`Observer`] of the cluster. It records the history of each host ([`World`]) and calls each
//! [`Checker`]. The test itself reports what the suite cannot observe: faults, and commands of applications. The test
//! also calls [`Suite::tick`] regularly, so that the checkers can inspect the nodes. The suite keeps the first
//! violation.

mod accounting;
mod accuracy;
pub(crate) mod bounds;
mod completeness;
mod convergence;
mod delivery;
mod evidence;
mod helpers;
pub(crate) mod idle;
mod incarnations;
mod invariants;
mod limits;
mod names;
mod progress;
mod queries;
mod refusals;
mod spread;
pub(crate) mod world;

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

use gossip_core::raw::{Command, Input, InputError, Outcome};
use gossip_core::{Event, EventId, Instant, Node};

pub(crate) use self::accuracy::Accuracy;
pub(crate) use self::completeness::Completeness;
pub(crate) use self::convergence::{Convergence, difference};
pub(crate) use self::delivery::Delivery;
pub(crate) use self::evidence::Evidence;
pub(crate) use self::helpers::Helpers;
pub(crate) use self::idle::Idle;
pub(crate) use self::incarnations::Incarnations;
pub(crate) use self::invariants::Invariants;
pub(crate) use self::limits::Limits;
pub(crate) use self::queries::Queries;
pub(crate) use self::refusals::Refusals;
pub(crate) use self::spread::Spread;
pub(crate) use self::world::World;
use crate::addresses::{Addresses, NodeId};
use crate::network::Fate;
use crate::observe::{Handled, Lifecycle, Observer};

/// A function that looks up a node by its id. It returns `None` unless the node's host is up.
pub(crate) type Nodes<'a, A> = dyn Fn(NodeId) -> Option<&'a Node<A>> + 'a;

/// Result of a check: an error describes the violation.
pub(crate) type Verdict = Result<(), String>;

/// Checks one property. Each method receives the `World` as it is after the occurrence that the method reports.
pub(crate) trait Checker<A: Addresses> {
    /// Returns the name of the checker for reports.
    fn name(&self) -> &'static str;

    /// Is called when a node has reported an event to its application.
    fn on_event(&mut self, _world: &World, _node: NodeId, _event: &Event<A>) -> Verdict {
        Ok(())
    }

    /// Is called when a node has been given a command.
    fn on_command(
        &mut self,
        _world: &World,
        _node: NodeId,
        _command: &Command<A>,
        _outcome: &Result<Outcome<A>, InputError>,
    ) -> Verdict {
        Ok(())
    }

    /// Is called when a node has sent a datagram.
    fn on_sent(&mut self, _world: &World, _from: NodeId, _to: A, _bytes: &[u8]) -> Verdict {
        Ok(())
    }

    /// Is called when a node has accepted or refused a datagram.
    fn on_delivered(&mut self, _world: &World, _from: A, _to: NodeId, _bytes: &[u8], _result: &Handled<A>) -> Verdict {
        Ok(())
    }

    /// Is called when a process has started.
    fn on_started(&mut self, _world: &World, _node: NodeId, _start: Start) -> Verdict {
        Ok(())
    }

    /// Is called at regular intervals, with access to the state of the nodes.
    fn on_tick(&mut self, _world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        Ok(())
    }

    /// Returns true if an expected result has not happened yet and is not overdue, so that the run should continue.
    fn is_waiting(&self, _world: &World) -> bool {
        false
    }
}

/// The state with which a process starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// The process remembers nothing.
    Fresh,
    /// The process is restored from a snapshot taken at the moment it stopped.
    FromSnapshot,
    /// The process is restored from an earlier snapshot. Events that it received after the snapshot may be delivered
    /// again.
    FromOldSnapshot,
}

/// A violation of a property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Name of the checker.
    pub checker: &'static str,
    /// The virtual time at which the violation was found.
    pub at: Duration,
    /// A description of the violation.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:.3} s: {}", self.checker, self.at.as_secs_f64(), self.what)
    }
}

/// A set of checkers, with the history of the hosts that they share.
pub(crate) struct Suite<A> {
    world: World,
    checkers: Vec<Box<dyn Checker<A>>>,
    violation: Option<Violation>,
    /// How each node will start next, as announced with `starts_from`.
    next_starts: BTreeMap<NodeId, Start>,
}

impl<A> Default for Suite<A> {
    /// Creates a suite without checkers.
    fn default() -> Self {
        Self {
            world: World::default(),
            checkers: Vec::new(),
            violation: None,
            next_starts: BTreeMap::new(),
        }
    }
}

impl<A> fmt::Debug for Suite<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Suite")
            .field("violation", &self.violation)
            .finish_non_exhaustive()
    }
}

impl<A: Addresses + 'static> Suite<A> {
    /// Creates a suite of the given checkers.
    #[must_use]
    pub(crate) fn of(checkers: Vec<Box<dyn Checker<A>>>) -> Self {
        Self { checkers, ..Self::default() }
    }

    /// Creates a suite of all checkers. `round_trip` is the network's longest round trip, `loss` is its permanent
    /// probability of loss, and `damaged` is true if faults damage datagrams.
    #[must_use]
    pub(crate) fn all(round_trip: Duration, loss: f64, damaged: bool) -> Self {
        Self::of(vec![
            Box::new(Accuracy),
            Box::new(Evidence),
            Box::new(Helpers::default()),
            Box::new(Completeness),
            Box::new(Convergence { lossy: loss > 0.0 }),
            Box::new(Delivery::default()),
            Box::new(Spread::default()),
            Box::new(accounting::Accounting::default()),
            Box::new(progress::Progress::default()),
            Box::new(names::Names),
            Box::new(Queries::new(loss > 0.0)),
            Box::new(Incarnations::default()),
            Box::new(Limits::default()),
            Box::new(Idle::new(loss, round_trip)),
            Box::new(refusals::WindowedRefusals::new(Refusals { damaged })),
            Box::new(Invariants),
        ])
    }

    /// Returns the first violation.
    #[must_use]
    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Returns true if a checker needs more time.
    pub(crate) fn is_waiting(&self) -> bool {
        self.violation.is_none() && self.checkers.iter().any(|checker| checker.is_waiting(&self.world))
    }

    /// Returns the history of all hosts.
    #[must_use]
    pub(crate) fn world(&self) -> &World {
        &self.world
    }

    /// Advances the history to `now` and returns it, so that the caller can report what the suite cannot observe.
    pub(crate) fn world_mut(&mut self, now: Duration) -> &mut World {
        self.world.set_now(now);
        &mut self.world
    }

    /// Reports a command of an application and its outcome.
    pub(crate) fn on_command(
        &mut self,
        now: Duration,
        node: NodeId,
        command: &Command<A>,
        outcome: &Result<Outcome<A>, InputError>,
    ) {
        self.world.set_now(now);
        match (command, outcome) {
            (Command::Join { .. }, Ok(_)) => self.world.mark_as_member(node),
            (Command::Reconfigure { config }, Ok(_)) => self.world.on_config(node, config),
            _ => {}
        }

        self.run_checkers(|checker, world| checker.on_command(world, node, command, outcome));
    }

    /// Lets the checkers inspect the nodes.
    pub(crate) fn tick(&mut self, now: Duration, nodes: &Nodes<'_, A>) {
        self.world.set_now(now);
        self.world.on_tick(nodes);
        self.run_checkers(|checker, world| checker.on_tick(world, nodes));
    }

    /// Announces the state with which the node's next process starts. Without this call, a start counts as fresh.
    pub(crate) fn starts_from(&mut self, node: NodeId, start: Start) {
        self.next_starts.insert(node, start);
    }

    fn on_start(&mut self, node: NodeId) {
        let start = self.next_starts.remove(&node).unwrap_or(Start::Fresh);
        self.world.on_start(node);
        if start != Start::Fresh {
            // A restored node joins by itself.
            self.world.mark_as_member(node);
        }

        self.run_checkers(|checker, world| checker.on_started(world, node, start));
    }

    /// Calls `check` for each checker, and records the first violation. Does nothing once there is a violation.
    #[inline]
    fn run_checkers(&mut self, mut check: impl FnMut(&mut dyn Checker<A>, &World) -> Verdict) {
        if self.violation.is_some() {
            return;
        }
        for checker in &mut self.checkers {
            if let Err(what) = check(checker.as_mut(), &self.world) {
                self.violation = Some(Violation {
                    checker: checker.name(),
                    at: self.world.now(),
                    what,
                });
                return;
            }
        }
    }
}

impl<A: Addresses + 'static> Observer<A> for Suite<A> {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<A>) {
        self.world.set_now(now);
        self.world.on_event(node, event);
        if matches!(event, Event::Joined { .. }) {
            // Other members may find a node that was never told to join.
            self.world.mark_as_member(node);
        }

        self.run_checkers(|checker, world| checker.on_event(world, node, event));
    }

    fn on_input(&mut self, now: Duration, _local: Instant, node: NodeId, input: &Input<'_, A>) {
        // The cluster's simulated application sends the responses to queries, so they are picked up here. The caller
        // reports all other commands.
        if let Input::Command(command @ Command::Respond { .. }) = input {
            self.on_command(now, node, command, &Ok(Outcome::Done));
        }
    }

    fn on_sent(&mut self, now: Duration, from: NodeId, to: A, bytes: &[u8], _: Fate) {
        self.world.set_now(now);
        self.run_checkers(|checker, world| checker.on_sent(world, from, to, bytes));
    }

    fn on_delivered(&mut self, now: Duration, from: A, to: NodeId, bytes: &[u8], result: &Handled<A>) {
        self.world.set_now(now);
        self.run_checkers(|checker, world| checker.on_delivered(world, from, to, bytes, result));
    }

    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        self.world.set_now(now);
        match lifecycle {
            Lifecycle::Started | Lifecycle::Restarted => self.on_start(node),
            Lifecycle::Crashed => {
                let is_still_up = false;
                self.world.on_gone(node, is_still_up);
            }
            Lifecycle::Joining => self.world.mark_as_member(node),
            _ => {}
        }
    }
}

/// Describes an event for a report, by its sequence number and origin.
pub(crate) fn describe_event<A: Addresses>(id: &EventId<A>) -> String {
    match id.origin.id() {
        Some(origin) => format!("event {} of node {origin}", id.sequence),
        None => format!("event {} of {:?}", id.sequence, id.origin),
    }
}

#[cfg(test)]
mod tests;
