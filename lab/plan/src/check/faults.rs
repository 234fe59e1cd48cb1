//! Checks the faults of a setting: each one by itself, and that together they leave enough nodes reachable.
//!
//! The error of one fault consists of its offending key and a message.

use std::collections::BTreeSet;
use std::time::Duration;

use netem::spec::{Distribution, DropNext};

use super::{PathStep, Violation, fail};
use crate::outages::Outages;
use crate::{Action, Churn, Crash, Fault, Nodes, Setting, node_index, node_name};

/// The maximum number of occurrences of a repeated fault.
const OCCURRENCES_MAX: u32 = 1_000;

const DOES_NOTHING: &str = "duration = \"0s\" does nothing";

type FaultError = (&'static str, String);

/// Checks the faults of the setting at `index`, which runs at these cluster `sizes`.
pub(super) fn check_faults(index: usize, setting: &Setting, sizes: &[u32]) -> Result<(), Violation> {
    let mut sizes = sizes.to_vec();
    sizes.sort_unstable();
    // It is enough to check the faults at the smallest size, unless a fault affects a share of the nodes. The number of
    // its nodes then depends on the size.
    if !setting
        .faults
        .iter()
        .any(|fault| matches!(fault.nodes, Nodes::Share(_)))
    {
        sizes.truncate(1);
    }

    for size in sizes {
        let mut unreachable = UnreachableNodes::default();
        for (fault_index, fault) in setting.faults.iter().enumerate() {
            check_fault(fault, size, &mut unreachable).or_else(|(key, message)| {
                let path = path!["setting", index, "fault", fault_index, key];
                fail(path, format!("setting {:?}: {fault}: {message}", setting.name))
            })?;

            if let Action::Loss(loss, Some(burst)) = fault.action {
                burst.check(loss.probability).or_else(|error| {
                    let path = path!["setting", index, "fault", fault_index, "loss"];
                    fail(path, format!("setting {:?}: {error}", setting.name))
                })?;
            }
        }
    }
    Ok(())
}

/// The nodes that the faults of a setting make unreachable, for a while or permanently.
#[derive(Default)]
struct UnreachableNodes<'a> {
    /// The number of nodes that are drawn at random for such faults.
    random_count: u32,
    /// The nodes that the plan names for such faults, with the times at which they are unreachable.
    named: Outages<'a>,
}

/// Checks one fault for a cluster of `size` nodes. `unreachable` holds the nodes that earlier faults of the setting
/// make unreachable, and this function adds those of `fault`.
fn check_fault<'a>(fault: &'a Fault, size: u32, unreachable: &mut UnreachableNodes<'a>) -> Result<(), FaultError> {
    if fault.duration.is_some_and(|duration| duration.get().is_zero()) {
        return Err(("", DOES_NOTHING.to_owned()));
    }

    check_peers(fault, size).map_err(|message| ("peers", message))?;
    check_repeat(fault).map_err(|message| ("repeat", message))?;
    check_nodes(fault, size, unreachable).map_err(|message| ("nodes", message))?;
    check_action(fault.action)
}

fn check_peers(fault: &Fault, size: u32) -> Result<(), String> {
    let Some(peers) = &fault.peers else { return Ok(()) };
    if fault.action.outage().is_some() || matches!(fault.action, Action::Churn(_) | Action::Sessions(_)) {
        return Err("this affects whole nodes, not links: remove peers".to_owned());
    }

    match peers {
        Nodes::All => Err("without the key peers a fault affects all links: remove it".to_owned()),
        Nodes::Share(_) => Err("only nodes can be a share: give peers = { random = n }".to_owned()),
        Nodes::Named(names) if names.len() == 1 && *peers == fault.nodes => {
            Err("a node has no link to itself: name another peer".to_owned())
        }
        Nodes::Named(names) => check_node_names(names, size),
        Nodes::Random(count) if (1..size).contains(count) => Ok(()),
        Nodes::Random(_) => Err(format!("a node of the smallest cluster has 1 to {} peers", size - 1)),
    }
}

fn check_repeat(fault: &Fault) -> Result<(), String> {
    let Some(repeat) = fault.repeat else { return Ok(()) };
    if !(1..=OCCURRENCES_MAX).contains(&repeat.count) {
        return Err(format!("count = {} must be 1 to {OCCURRENCES_MAX}", repeat.count));
    }

    let length = match (fault.duration, fault.action) {
        (Some(duration), _) => Some(duration.get()),
        (None, Action::CutLinks(partition)) => Some(partition.duration.get()),
        // This action has no duration, but may repeat.
        (None, Action::DropNext(_)) => Some(Duration::ZERO),
        (None, action) => action.outage(),
    };
    match length {
        None | Some(Duration::MAX) => Err("only a fault with a duration or a restart can repeat".to_owned()),
        Some(length) if length >= repeat.every.get() => Err("every must be longer than the fault lasts".to_owned()),
        Some(_) => Ok(()),
    }
}

fn check_nodes<'a>(fault: &'a Fault, size: u32, unreachable: &mut UnreachableNodes<'a>) -> Result<(), String> {
    let outage = fault.action.outage();
    match &fault.nodes {
        Nodes::Random(0) => return Err("nodes = { random = 0 } affects no node".to_owned()),
        Nodes::Random(count) if outage.is_none() && *count > size => {
            return Err(format!("{count} nodes do not fit into the smallest cluster of {size}"));
        }
        Nodes::Share(share) if !(*share > 0.0 && *share <= 1.0) => {
            return Err("a share is above 0 and at most 1, such as 0.25".to_owned());
        }
        Nodes::All if outage.is_some() => {
            return Err("this would affect all nodes: give nodes = { random = n }".to_owned());
        }
        Nodes::Named(names) => check_node_names(names, size)?,
        Nodes::Random(_) | Nodes::Share(_) | Nodes::All => {}
    }

    if matches!(fault.action, Action::Churn(_)) && fault.nodes != Nodes::All {
        return Err("the nodes are drawn each time: remove the key nodes".to_owned());
    }
    outage.map_or(Ok(()), |length| unreachable.add(fault, length, size))
}

impl<'a> UnreachableNodes<'a> {
    /// Adds the nodes of a fault whose outages have this `length`. Fails if a node has two outages at once, or if fewer
    /// than two of the `size` nodes would stay.
    fn add(&mut self, fault: &'a Fault, length: Duration, size: u32) -> Result<(), String> {
        if let Nodes::Named(names) = &fault.nodes {
            for name in names {
                if !fault.beginnings().all(|at| self.named.add(name, at, length)) {
                    return Err(format!(
                        "{name:?} already has another fault of the setting at that time: a sleep, partition, leave or \
                         crash must begin after the one before has ended"
                    ));
                }
            }
        }
        let drawn_count = fault.nodes.drawn_count(size).unwrap_or(0);
        self.random_count = self.random_count.saturating_add(drawn_count);

        let named_count = u32::try_from(self.named.nodes().len()).unwrap_or(u32::MAX);
        let count = self.random_count.saturating_add(named_count);
        if count.saturating_add(2) > size {
            return Err(format!(
                "together with the earlier faults this affects {count} of the smallest cluster's {size} nodes: two \
                 must stay"
            ));
        }
        Ok(())
    }
}

fn check_action(action: Action) -> Result<(), FaultError> {
    let (key, message) = match action {
        Action::Delay(delay) if delay.distribution == Distribution::Fixed && !delay.jitter.get().is_zero() => {
            ("delay", "jitter needs distribution = \"uniform\" or \"normal\"")
        }
        Action::Delay(delay) if delay.distribution == Distribution::Uniform && delay.jitter > delay.mean => {
            ("delay", "a uniform jitter above the mean would need negative delays")
        }
        Action::DropNext(DropNext { count: 0, .. }) => ("drop_next", "count = 0 does nothing"),
        Action::Sleep(sleep) if sleep.duration.get().is_zero() => ("sleep", DOES_NOTHING),
        Action::Pause(pause) if pause.duration.get().is_zero() => ("pause", DOES_NOTHING),
        Action::Partition(partition) | Action::CutLinks(partition) if partition.duration.get().is_zero() => {
            ("partition", DOES_NOTHING)
        }
        Action::Crash(crash @ Crash { restart: None, snapshot: true, .. }) => (
            crash.outage_kind().name(),
            "snapshot = true is for a node that comes back: give restart = \"5s\" as well",
        ),
        Action::Churn(churn) => return check_churn(&churn).map_err(|message| ("churn", message)),
        _ => return Ok(()),
    };
    Err((key, message.to_owned()))
}

fn check_churn(churn: &Churn) -> Result<(), String> {
    for (name, rate) in [
        ("joins", churn.joins),
        ("leaves", churn.leaves),
        ("crashes", churn.crashes),
    ] {
        if !(0.0..=10_000.0).contains(&rate) {
            return Err(format!("{name} = {rate} is not a rate per second (0 to 10000)"));
        }
    }

    if churn.joins + churn.leaves + churn.crashes == 0.0 || churn.duration.get().is_zero() {
        return Err("this does nothing: give joins, leaves or crashes per second, and a duration".to_owned());
    }
    Ok(())
}

/// Checks that a list of node names is not empty, has no duplicates, and names only nodes that exist in a cluster of
/// `smallest` nodes.
pub(super) fn check_node_names(names: &[String], smallest: u32) -> Result<(), String> {
    if names.is_empty() {
        return Err("nodes = { named = [] } affects no node".into());
    }

    let mut distinct = BTreeSet::new();
    for name in names {
        if node_index(name).is_none_or(|index| index >= smallest) {
            let first = node_name(0);
            let last = node_name(smallest - 1);
            return Err(format!("{name:?} is not a node of every cluster ({first} to {last})"));
        }
        if !distinct.insert(name) {
            return Err(format!("{name:?} is named twice"));
        }
    }

    Ok(())
}
