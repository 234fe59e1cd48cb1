//! Defines the three values in which a log stores one fault. The first is in the manifest's `plan`, and the others are
//! in its `extensions`.

use netem::spec::{Delay, Direction, Distribution, DropNext, Loss, Sleep, Span};
use netem::{Bandwidth, Burst};
use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{Action, Churn, Crash, CrashKind, Fault, Nodes, Partition, Place, Repeat, SessionTrace, Sessions};

/// An entry of a setting's list `fault`. It has one action, or none if its [`StoredOptions`] have a bandwidth or
/// sessions.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct StoredFault {
    #[serde(skip_serializing_if = "Option::is_none")]
    loss: Option<Loss>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay: Option<Delay>,
    #[serde(skip_serializing_if = "Option::is_none")]
    drop_next: Option<DropNext>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sleep: Option<Sleep>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<StoredPartition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leave: Option<StoredLeave>,
    #[serde(skip_serializing_if = "Option::is_none")]
    crash: Option<Crash>,
    #[serde(skip_serializing_if = "Option::is_none")]
    churn: Option<Churn>,
    /// A share is stored as its number of nodes in the setting's smallest cluster.
    nodes: Nodes,
    at: Span,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredPartition {
    duration: Span,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredLeave {}

/// An entry of a setting's list `faults`.
#[derive(Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FaultPlacement {
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<Place>,
    #[serde(skip_serializing_if = "Option::is_none")]
    burst: Option<Burst>,
}

/// An entry of a setting's list `options`.
#[derive(PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredOptions {
    #[serde(skip_serializing_if = "Option::is_none")]
    bandwidth: Option<Bandwidth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    duration: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    direction: Option<Direction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    peers: Option<Nodes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    share: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    repeat: Option<Repeat>,
    /// True if the fault's `sleep` is a pause.
    #[serde(skip_serializing_if = "is_default")]
    is_pause: bool,
    /// True if the fault's `delay` is exponential.
    #[serde(skip_serializing_if = "is_default")]
    is_exponential: bool,
    /// True if the fault's `crash` is a kill.
    #[serde(skip_serializing_if = "is_default")]
    is_kill: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    sessions: Option<Sessions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<SessionTrace>,
}

/// Splits a fault of a setting whose smallest cluster has `smallest` nodes.
pub(super) fn split(fault: &Fault, smallest: u32) -> (StoredFault, FaultPlacement, StoredOptions) {
    let nodes = fault
        .nodes
        .drawn_count(smallest)
        .map_or_else(|| fault.nodes.clone(), Nodes::Random);
    let mut stored = StoredFault { nodes, at: fault.at, ..StoredFault::default() };
    let mut placement = FaultPlacement { place: fault.place, burst: None };
    let mut options = StoredOptions {
        duration: fault.duration,
        peers: fault.peers.clone(),
        repeat: fault.repeat,
        trace: fault.trace.clone(),
        ..StoredOptions::default()
    };
    if let Nodes::Share(share) = fault.nodes {
        options.share = Some(share);
    }

    match fault.action {
        Action::Loss(loss, burst) => {
            stored.loss = Some(loss);
            placement.burst = burst;
        }
        Action::Delay(delay) => stored.delay = Some(delay),
        Action::ExponentialDelay(mean, direction) => {
            stored.delay = Some(Delay {
                mean,
                jitter: Span::default(),
                distribution: Distribution::Fixed,
                direction,
            });
            options.is_exponential = true;
        }
        Action::Bandwidth(bandwidth) => options.bandwidth = Some(bandwidth),
        Action::DropNext(next) => stored.drop_next = Some(next),
        Action::Sleep(sleep) => stored.sleep = Some(sleep),
        Action::Pause(pause) => {
            stored.sleep = Some(pause);
            options.is_pause = true;
        }
        Action::Partition(Partition { duration, direction }) | Action::CutLinks(Partition { duration, direction }) => {
            stored.partition = Some(StoredPartition { duration });
            options.direction = direction;
        }
        Action::Leave => stored.leave = Some(StoredLeave {}),
        Action::Crash(crash) => {
            stored.crash = Some(crash);
            options.is_kill = crash.kind == CrashKind::KilledProcess;
        }
        Action::Churn(churn) => stored.churn = Some(churn),
        Action::Sessions(sessions) => options.sessions = Some(sessions),
    }
    (stored, placement, options)
}

/// Joins what [`split`] returns. Returns `None` unless the values have exactly one action.
pub(super) fn join(stored: StoredFault, placement: FaultPlacement, options: StoredOptions) -> Option<Fault> {
    let delay = |delay: Delay| {
        if options.is_exponential {
            Action::ExponentialDelay(delay.mean, delay.direction)
        } else {
            Action::Delay(delay)
        }
    };
    let sleep = if options.is_pause { Action::Pause } else { Action::Sleep };
    let kind = if options.is_kill {
        CrashKind::KilledProcess
    } else {
        CrashKind::SilentHost
    };
    let partition = |StoredPartition { duration }| {
        let action = if options.peers.is_some() {
            Action::CutLinks
        } else {
            Action::Partition
        };
        action(Partition { duration, direction: options.direction })
    };

    let actions = [
        stored.loss.map(|loss| Action::Loss(loss, placement.burst)),
        stored.delay.map(delay),
        options.bandwidth.map(Action::Bandwidth),
        stored.drop_next.map(Action::DropNext),
        stored.sleep.map(sleep),
        stored.partition.map(partition),
        stored.leave.map(|_| Action::Leave),
        stored.crash.map(|crash| Action::Crash(Crash { kind, ..crash })),
        stored.churn.map(Action::Churn),
        options.sessions.map(Action::Sessions),
    ];
    let [action] = Vec::from_iter(actions.into_iter().flatten())[..] else {
        return None;
    };

    Some(Fault {
        action,
        nodes: options.share.map_or(stored.nodes, Nodes::Share),
        peers: options.peers,
        at: stored.at,
        duration: options.duration,
        repeat: options.repeat,
        place: placement.place,
        trace: options.trace,
    })
}
