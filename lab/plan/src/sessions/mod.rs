//! Defines churn by *sessions*, and turns it into crashes. A node is up for a session, crashes, and returns after a
//! *downtime* as a newcomer without state. The times are drawn from distributions, or come from a trace.

mod length;
mod trace;

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::fmt;
use std::time::Duration;

use netem::spec::Span;
use rand_core::Rng;
use serde::{Deserialize, Serialize};

pub use self::length::{Length, LengthDistribution};
pub use self::trace::SessionTrace;
use super::schedule::{Strike, draw_unit_interval, sample, stream};
use super::{Action, Crash, Fault, Nodes, OutageKind, Plan, Run, node_index, node_name};

/// The longest time for which a churn is drawn. No longer time can be stated in a plan either.
const DURATION_MAX: Duration = Duration::from_hours(24);

/// The shortest session and the shortest downtime. They keep the crashes and the returns of one node in order.
const LENGTH_MIN: Duration = Duration::from_millis(1);

/// The most sessions that a run may be expected to have, because all of them are drawn before it begins.
pub(super) const SESSIONS_MAX: usize = 1_000_000;

/// The number of counted nodes that a churn always leaves up.
const COUNTED_MIN: usize = 2;

/// Churn in which the same nodes crash and return again and again.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Sessions {
    /// The distributions of the times. `None` if they come from [`Fault::trace`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lengths: Option<SessionLengths>,
    /// The time after which no node crashes or returns any more. `None` means the end of the run's last event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration: Option<Span>,
}

/// The times for which a node is up and down.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct SessionLengths {
    /// The time from a node's return to its crash.
    pub session: Length,
    /// The time from a node's crash to its return.
    pub downtime: Length,
}

/// A time in which a node is down, measured from the start of the churn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Absence {
    from: Duration,
    /// `Duration::MAX` if the node never returns.
    until: Duration,
}

impl SessionLengths {
    /// Returns the mean time from one crash of a node to the next, in seconds.
    pub(super) fn mean_cycle(&self) -> f64 {
        self.session.mean() + self.downtime.mean()
    }

    /// Draws the absences of one node that begin before `end`.
    ///
    /// The node starts as if the churn had always been going on: it is down for its long-run share of the time, and is
    /// found at a random moment of its session or downtime. Otherwise all sessions would begin together, and a
    /// distribution with many short ones would open with a wave of crashes.
    fn draw_absences(&self, rng: &mut impl Rng, end: Duration) -> Vec<Absence> {
        let is_down = draw_unit_interval(rng) * self.mean_cycle() <= self.downtime.mean();
        let mut absence = if is_down {
            Absence {
                from: Duration::ZERO,
                until: self.downtime.draw_remainder(rng),
            }
        } else {
            let from = self.session.draw_remainder(rng);
            Absence {
                from,
                until: from.saturating_add(self.downtime.draw(rng)),
            }
        };

        let mut absences = Vec::new();
        while absence.from < end {
            absences.push(absence);
            let from = absence.until.saturating_add(self.session.draw(rng));
            absence = Absence {
                from,
                until: from.saturating_add(self.downtime.draw(rng)),
            };
        }
        absences
    }
}

impl Plan {
    /// Returns true if a strike of a setting belongs to a churn that lasts as long as the events. It is not known in
    /// advance when they end, so such a churn has more strikes than happen. After the last event, the conductor drops
    /// those that remain, and the returns of their victims.
    #[must_use]
    pub fn ends_with_events(&self, setting: &str, strike: &Strike) -> bool {
        let fault = self.faults_of(setting).get(strike.fault as usize);
        fault.is_some_and(|fault| matches!(fault.action, Action::Sessions(Sessions { duration: None, .. })))
    }

    /// Returns the longest time for which a churn of a setting can last.
    pub(super) fn longest_churn(&self, setting: &str, sessions: &Sessions) -> Duration {
        let events = self.events_of(setting);
        let limit = events.limit.get();
        let per_event = events.every.map_or(self.phase_span(setting) + limit, Span::get);
        let of_events = (per_event * events.count + limit).min(DURATION_MAX);
        sessions.duration.map_or(of_events, Span::get)
    }

    /// Returns a crash for the end of each session in a run. `strikes` are those of the other faults, whose outages
    /// the churn leaves alone.
    pub(super) fn session_strikes(&self, run: &Run, strikes: &[Strike]) -> Vec<Strike> {
        let setting = &run.key.setting;
        let faults = (0..).zip(self.faults_of(setting));
        let churns: Vec<(u32, &Fault, Sessions)> = faults
            .filter_map(|(index, fault)| match fault.action {
                Action::Sessions(sessions) => Some((index, fault, sessions)),
                _ => None,
            })
            .collect();
        if churns.is_empty() {
            return Vec::new();
        }

        let outages = strikes.iter().filter(|strike| strike.action.outage().is_some());
        let unreliable: BTreeSet<u32> = outages
            .flat_map(|strike| &strike.victims)
            .filter_map(|name| node_index(name))
            .collect();
        let mut taken = unreliable.clone();
        taken.extend(self.origin_of(setting).and_then(node_index));

        let mut crashes = Vec::new();
        for (number, (index, fault, sessions)) in churns.into_iter().enumerate() {
            let nodes = choose_nodes(run, number, &fault.nodes, &taken);
            taken.extend(&nodes);

            let end = self.longest_churn(setting, &sessions);
            for (position, &node) in nodes.iter().enumerate() {
                let absences = match (sessions.lengths, &fault.trace) {
                    (Some(lengths), _) => {
                        lengths.draw_absences(&mut stream(run.seed, &run.key, &format!("sessions/{node}")), end)
                    }
                    (None, Some(trace)) => trace.absences(node, position as u32, end),
                    (None, None) => Vec::new(),
                };
                crashes.extend(absences.into_iter().map(|Absence { from, until }| SessionEnd {
                    at: fault.at.get() + from,
                    node,
                    fault: index,
                    downtime: Span::new(until - from).ok().filter(|_| until < end),
                }));
            }
        }
        crashes.sort_by_key(|crash| (crash.at, crash.node));

        let groups = self.node_groups(run.seed, &run.key);
        let is_counted = |node: u32| groups.get(node as usize).is_none_or(|group| group.counted);
        let reliable = (0..run.key.size).filter(|node| is_counted(*node) && !unreliable.contains(node));
        keep_counted_nodes_up(&mut crashes, reliable.count(), is_counted);
        crashes.iter().map(SessionEnd::to_strike).collect()
    }
}

/// The crash at the end of a session.
struct SessionEnd {
    at: Duration,
    node: u32,
    fault: u32,
    /// `None` if the churn is over before the node returns.
    downtime: Option<Span>,
}

impl SessionEnd {
    fn to_strike(&self) -> Strike {
        Strike {
            fault: self.fault,
            text: format!("{} at the end of a session", OutageKind::Crash),
            at: self.at,
            action: Action::Crash(Crash { restart: self.downtime, ..Crash::default() }),
            victims: vec![node_name(self.node)],
        }
    }
}

/// Returns the nodes of the churn with this `number` in its setting, in ascending order and without those in `taken`.
fn choose_nodes(run: &Run, number: usize, nodes: &Nodes, taken: &BTreeSet<u32>) -> Vec<u32> {
    let mut chosen: Vec<u32> = match nodes {
        Nodes::Named(names) => names.iter().filter_map(|name| node_index(name)).collect(),
        Nodes::All | Nodes::Random(_) | Nodes::Share(_) => (0..run.key.size).collect(),
    };
    chosen.retain(|node| !taken.contains(node));

    if let Some(count) = nodes.drawn_count(run.key.size) {
        let mut rng = stream(run.seed, &run.key, &format!("victims/sessions/{number}"));
        let drawn = sample(&mut rng, chosen.len(), chosen.len().min(count as usize));
        chosen = drawn.into_iter().map(|position| chosen[position]).collect();
    }
    chosen.sort_unstable();
    chosen
}

/// Removes the crashes that would leave fewer than [`COUNTED_MIN`] of the `counted` nodes up. Such a session goes on
/// until the end of the next one.
fn keep_counted_nodes_up(crashes: &mut Vec<SessionEnd>, counted: usize, is_counted: impl Fn(u32) -> bool) {
    let mut returns = BinaryHeap::new();
    crashes.retain(|crash| {
        if !is_counted(crash.node) {
            return true;
        }
        while returns.peek().is_some_and(|Reverse(at)| *at < crash.at) {
            returns.pop();
        }

        let can_be_spared = counted > returns.len() + COUNTED_MIN;
        if can_be_spared {
            returns.push(Reverse(
                crash.downtime.map_or(Duration::MAX, |time| crash.at + time.get()),
            ));
        }
        can_be_spared
    });
}

impl fmt::Display for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", OutageKind::Churn)?;
        if let Some(duration) = self.duration {
            write!(f, " for {duration}")?;
        }
        match self.lengths {
            Some(SessionLengths { session, downtime }) => {
                write!(f, " with sessions of {session} and downtimes of {downtime}")
            }
            None => Ok(()),
        }
    }
}
