//! Checks the rules of an experiment plan that its types cannot express, mostly those that involve several values.
//!
//! Each violation carries the path of the offending value, which `parse` turns into a line number. A *setting* is a
//! named set of faults, and a *backend* is the environment in which the nodes run.

use std::collections::BTreeSet;

use netem::spec::{Distribution, DropNext};

use super::extended::options;
use super::outages::{self, Outages};
use super::{
    Action, Backend, Churn, Crash, EVENTS_MAX, ExtendedPlan, Extensions, Fault, FaultOptions, Nodes, Plan,
    SIM_SIZE_MAX, SIZE_MAX, Setting, Start, node_index, node_name,
};
use crate::protocol::{Config, Protocol};

/// A violated rule, and the value that violates it.
#[derive(Debug, PartialEq)]
pub(super) struct Violation {
    /// Path of the value in the file.
    pub(super) path: Vec<PathStep>,
    /// The problem, and what would be valid.
    pub(super) message: String,
}

/// One step from a table or list of the file to a value in it.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum PathStep {
    /// A key of a table.
    Key(String),
    /// An index of a list.
    Index(usize),
}

impl From<&str> for PathStep {
    fn from(key: &str) -> Self {
        Self::Key(key.to_owned())
    }
}

impl From<usize> for PathStep {
    fn from(index: usize) -> Self {
        Self::Index(index)
    }
}

// Builds the path of a value from keys and indices, as in `path!["setting", 0, "name"]`.
macro_rules! path {
    ($($step:expr),+) => { vec![$(PathStep::from($step)),+] };
}

pub(super) fn fail<T>(path: Vec<PathStep>, message: impl Into<String>) -> Result<T, Violation> {
    Err(Violation { path, message: message.into() })
}

/// Checks the whole plan. Its `extensions` hold the keys that were added later and that `Plan` has no fields for.
pub(super) fn check_plan(extended: &ExtendedPlan) -> Result<(), Violation> {
    let ExtendedPlan { plan, extensions, .. } = extended;
    if !is_valid_plan_name(&plan.name) {
        return fail(
            path!["name"],
            format!("name = {:?} must be 1 to 40 letters, digits, '-' or '_'", plan.name),
        );
    }

    check_cluster(plan)?;
    check_events(plan)?;
    check_shared_protocol(extended)?;
    if let Some(network) = &plan.network {
        network
            .check()
            .or_else(|(key, message)| fail(path!["network", key], format!("network: {message}")))?;
    }

    if plan.record.inputs_max_mib == 0 {
        return fail(
            path!["record", "inputs_max_mib"],
            "inputs_max_mib = 0 leaves no room for a recording",
        );
    }

    if plan.settings.is_empty() {
        return fail(path!["setting"], "an empty list of settings runs nothing: leave it out");
    }

    let mut names = BTreeSet::new();
    for (index, setting) in plan.settings.iter().enumerate() {
        let name = &setting.name;
        // A sweep generates one setting for each value of a key, and lengthens their names. The limit applies to the
        // name in the file.
        let extra_keys = extensions.settings.get(index);
        let name_in_file = extended.name_in_file(name);
        if !(1..=40).contains(&name_in_file.chars().count()) || name.chars().any(char::is_control) {
            let message = format!("name = {name:?}: a setting's name has 1 to 40 printable characters");
            return fail(path!["setting", index, "name"], message);
        }

        if !names.insert(name) {
            let message = format!("name = {name:?} appears twice: settings need distinct names");
            return fail(path!["setting", index, "name"], message);
        }

        let mut sizes = extra_keys
            .and_then(|extra_keys| extra_keys.sizes.clone())
            .unwrap_or_else(|| plan.cluster.sizes.clone());
        sizes.sort_unstable();
        // It is enough to check the faults at the smallest size, unless a fault affects a share of the nodes. The
        // number of its nodes then depends on the size.
        let has_share =
            extra_keys.is_some_and(|extra_keys| extra_keys.options.iter().any(|options| options.share.is_some()));
        if !has_share {
            sizes.truncate(1);
        }
        for size in sizes {
            check_faults(extended, index, setting, size)?;
        }

        if let Some(network) = &setting.network {
            network.check().or_else(|(key, message)| {
                fail(
                    path!["setting", index, "network", key],
                    format!("setting {name:?}: network: {message}"),
                )
            })?;
        }
    }

    Ok(())
}

/// Checks that `backend` can run everything in the plan, since a plan must never run without one of its parts.
pub(super) fn check_backend(plan: &Plan, extensions: &Extensions, backend: Backend) -> Result<(), Violation> {
    let lacks_image = backend == Backend::Docker && extensions.image.is_none();
    if !plan.application.is_empty() && (backend == Backend::Sim || lacks_image) {
        let reason = match backend {
            Backend::Sim => "an application cannot run in virtual time",
            _ => "the containers hold nothing but the agent, unless image = \"NAME\" names an image with the program",
        };
        return fail(
            path!["application"],
            format!("application: {reason}: choose --backend local or netns"),
        );
    }

    if backend == Backend::Sim {
        return Ok(());
    }

    // The remaining checks refuse the features that only the simulator has.
    for (index, &size) in plan.cluster.sizes.iter().enumerate() {
        if size > SIZE_MAX {
            let message =
                format!("sizes: {size} nodes are possible only in the simulator: {backend} has at most {SIZE_MAX}");
            return fail(path!["cluster", "sizes", index], message);
        }
    }

    if plan.cluster.start == Start::Preloaded {
        let message = format!("start = \"preloaded\" is possible only in the simulator: the nodes of {backend} join");
        return fail(path!["cluster", "start"], message);
    }

    for (index, setting) in plan.settings.iter().enumerate() {
        for (fault_index, fault) in setting.faults.iter().enumerate() {
            let key = match fault.action() {
                Ok(Action::Churn(_)) => "churn",
                Ok(Action::Crash(Crash { snapshot: true, .. })) => "crash",
                _ => continue,
            };

            let message = format!(
                "setting {:?}: {fault}: {backend} cannot do this, only the simulator can",
                setting.name
            );
            return fail(path!["setting", index, "fault", fault_index, key], message);
        }
    }

    Ok(())
}

/// Checks the section `[cluster]`.
fn check_cluster(plan: &Plan) -> Result<(), Violation> {
    let cluster = &plan.cluster;
    if cluster.sizes.is_empty() {
        return fail(
            path!["cluster", "sizes"],
            "sizes = [] names no cluster: give at least one number of nodes",
        );
    }

    let mut distinct = BTreeSet::new();
    for (index, &size) in cluster.sizes.iter().enumerate() {
        let path = path!["cluster", "sizes", index];
        if !(2..=SIM_SIZE_MAX).contains(&size) {
            let message =
                format!("sizes: {size} is not a number of nodes (2 to {SIZE_MAX}, simulated to {SIM_SIZE_MAX})");
            return fail(path, message);
        }
        if !distinct.insert(size) {
            return fail(path, format!("sizes: {size} appears twice"));
        }
    }

    if cluster.convergence_limit.get().is_zero() {
        let message = "convergence_limit = 0s gives up before the cluster can form";
        return fail(path!["cluster", "convergence_limit"], message);
    }
    Ok(())
}

/// Checks the section `[events]`.
fn check_events(plan: &Plan) -> Result<(), Violation> {
    let events = &plan.events;
    if !(1..=EVENTS_MAX).contains(&events.count) {
        let message = format!("count = {} must be 1 to {EVENTS_MAX}", events.count);
        return fail(path!["events", "count"], message);
    }
    if events.limit.get().is_zero() {
        return fail(
            path!["events", "limit"],
            "limit = 0s gives up before an event can spread",
        );
    }
    // `quiet` is the time after an event's start in which no records are collected from the nodes.
    if events.quiet > events.limit {
        let message = format!("quiet = {} is longer than limit = {}", events.quiet, events.limit);
        return fail(path!["events", "quiet"], message);
    }
    if events.every.is_some_and(|every| every.get().is_zero()) {
        return fail(path!["events", "every"], "every = 0s starts all events at once");
    }
    Ok(())
}

/// Checks the section `[protocol]`.
fn check_shared_protocol(extended: &ExtendedPlan) -> Result<(), Violation> {
    let plan = &extended.plan;
    let section = path!["protocol"];

    // The protocol's limits do not hold for programs. Each setting that runs Hearsay is checked against them later.
    if extended.has_programs() {
        let no_payload = 0;
        let no_nodes = 0;
        return check_protocol(&plan.protocol, no_payload, no_nodes, &section).map(drop);
    }

    let largest = plan.cluster.sizes.iter().copied().max().unwrap_or(0);
    check_protocol(&plan.protocol, plan.events.payload_bytes, largest, &section).map(drop)
}

/// Checks `protocol` for events of `payload_bytes` in clusters of up to `largest` nodes, and returns its configuration.
/// `section` is the path of the protocol's table in the file.
pub(super) fn check_protocol(
    protocol: &Protocol,
    payload_bytes: u32,
    largest: u32,
    section: &[PathStep],
) -> Result<Config, Violation> {
    let path_to = |key: &str| [section, &[key.into()]].concat();
    let config = protocol.config().or_else(|message| {
        // The message begins with the offending key. If the file does not contain that key, the error points to the
        // section instead.
        let key = message.split([' ', ':']).next().unwrap_or_default().to_owned();
        fail(path_to(&key), format!("protocol: {message}"))
    })?;

    if config.members_max < largest as usize {
        let message = format!(
            "protocol: members_max = {} is less than the {largest} nodes of the largest cluster: raise it in \
             [protocol]",
            config.members_max
        );
        return fail(path_to("members_max"), message);
    }

    let payload_max = gossip_core::event_payload_max::<std::net::SocketAddr>(&config);
    if payload_bytes as usize > payload_max {
        let message = format!("payload_bytes = {payload_bytes} is more than one datagram carries ({payload_max})");
        return fail(path!["events", "payload_bytes"], message);
    }

    Ok(config)
}

/// Checks the faults of the setting at `index` for a cluster of `size` nodes.
fn check_faults(extended: &ExtendedPlan, index: usize, setting: &Setting, size: u32) -> Result<(), Violation> {
    // This is the form from which the affected nodes are drawn. In it, shares have become numbers of nodes.
    let setting_for_draw = extended.setting_for_draw(setting, size);
    let mut unreachable = UnreachableNodes::default();
    for (fault_index, (fault_in_file, fault)) in setting.faults.iter().zip(&setting_for_draw.faults).enumerate() {
        let path_to = |key: &str| path!["setting", index, "fault", fault_index, key];
        let options = extended.fault_options(&setting.name, fault_index as u32);
        let refuse = |(key, message)| {
            fail(
                path_to(key),
                format!(
                    "setting {:?}: {}: {message}",
                    setting.name,
                    options.describe(fault_in_file)
                ),
            )
        };

        options::check_fault_options(fault_in_file, options, size).or_else(refuse)?;
        let action = fault.action().or_else(|message| {
            // A pause is stored as a sleep.
            let message = if options.is_pause {
                message.replace("sleep", "pause")
            } else {
                message
            };
            fail(path_to(""), format!("setting {:?}: {message}", setting.name))
        })?;
        check_fault(fault, options, action, size, &mut unreachable).or_else(refuse)?;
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

/// Checks the nodes and the parameters of one fault, for a cluster of `smallest` nodes. `unreachable` holds the nodes
/// that earlier faults of the setting make unreachable, and this function adds those of `fault`. An error consists of
/// the offending key of the fault and a message.
fn check_fault<'a>(
    fault: &'a Fault,
    options: &FaultOptions,
    action: Action,
    smallest: u32,
    unreachable: &mut UnreachableNodes<'a>,
) -> Result<(), (&'static str, String)> {
    let outage_length = outages::length(&action);
    // A fault that makes nodes unreachable is exclusive: a node can have only one such fault at a time.
    let is_exclusive = outage_length.is_some();
    let refuse_nodes = |message: String| Err(("nodes", message));

    match &fault.nodes {
        Nodes::Random(0) => return refuse_nodes("nodes = { random = 0 } affects no node".into()),
        Nodes::Random(count) if is_exclusive => {
            unreachable.random_count = unreachable.random_count.saturating_add(*count);
        }
        Nodes::Random(count) if *count > smallest => {
            return refuse_nodes(format!(
                "{count} nodes do not fit into the smallest cluster of {smallest}"
            ));
        }
        Nodes::All if is_exclusive => {
            return refuse_nodes("this would affect all nodes: give nodes = { random = n }".into());
        }
        Nodes::Named(names) => {
            check_node_names(names, smallest).or_else(refuse_nodes)?;
            let mut try_add_outages = |name: &'a String| {
                let mut beginnings = options.beginnings(fault.at.get());
                outage_length.is_none_or(|length| beginnings.all(|at| unreachable.named.add(name, at, length)))
            };
            if let Some(name) = names.iter().find(|name| !try_add_outages(name)) {
                return refuse_nodes(format!(
                    "{name:?} already has another fault of the setting at that time: a sleep, partition, leave or \
                     crash must begin after the one before has ended"
                ));
            }
        }
        Nodes::Random(_) | Nodes::All => {}
    }

    if matches!(action, Action::Churn(_)) && fault.nodes != Nodes::All {
        return refuse_nodes("the nodes are drawn each time: remove the key nodes".into());
    }

    let named_count = u32::try_from(unreachable.named.nodes().len()).unwrap_or(u32::MAX);
    let count = unreachable.random_count.saturating_add(named_count);
    if is_exclusive && count.saturating_add(2) > smallest {
        return refuse_nodes(format!(
            "together with the earlier faults this affects {count} of the smallest cluster's {smallest} nodes: two \
             must stay"
        ));
    }

    match action {
        Action::Delay(delay) if delay.distribution == Distribution::Fixed && !delay.jitter.get().is_zero() => {
            Err(("delay", "jitter needs distribution = \"uniform\" or \"normal\"".into()))
        }
        Action::Delay(delay) if delay.distribution == Distribution::Uniform && delay.jitter > delay.mean => Err((
            "delay",
            "a uniform jitter above the mean would need negative delays".into(),
        )),
        Action::DropNext(DropNext { count: 0, .. }) => Err(("drop_next", "count = 0 does nothing".into())),
        Action::Sleep(sleep) if sleep.duration.get().is_zero() => {
            Err(("sleep", "duration = \"0s\" does nothing".into()))
        }
        Action::Partition(partition) if partition.duration.get().is_zero() => {
            Err(("partition", "duration = \"0s\" does nothing".into()))
        }
        Action::Crash(Crash { restart: None, snapshot: true }) => Err((
            "crash",
            "snapshot = true is for a node that comes back: give restart = \"5s\" as well".into(),
        )),
        Action::Churn(churn) => check_churn(&churn).map_err(|message| ("churn", message)),
        Action::Loss(_)
        | Action::Delay(_)
        | Action::DropNext(_)
        | Action::Sleep(_)
        | Action::Partition(_)
        | Action::Leave
        | Action::Crash(_) => Ok(()),
    }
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

/// Returns true if `name` is valid as the name of a plan.
fn is_valid_plan_name(name: &str) -> bool {
    (1..=40).contains(&name.len())
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
}
