//! Checks two parts of an experiment plan: the options of its faults, and the software that the nodes of each setting
//! run. A setting is a named variant within the plan. Its nodes run either Hearsay or a *program*, which is a node for
//! Maelstrom's broadcast workload. The *reflector* is a component between the nodes that carries out the faults which a
//! plan places in the network.
//!
//! An `ExtendedPlan` consists of the released type `Plan` and its *extensions*, the keys that were added later.

use std::time::Duration;

use netem::spec::Span;

use super::{ExtendedPlan, FaultOptions, Judge, Place};
use crate::plan::check::{self, PathStep, Violation, fail};
use crate::plan::{Action, Backend, Fault, Nodes, Setting, outages};

/// The maximum number of occurrences of a repeated fault.
const OCCURRENCES_MAX: u32 = 1_000;

/// Checks the options of one fault for a cluster of `smallest` nodes. An error consists of the offending key of the
/// fault and a message.
pub(in crate::plan) fn check_fault_options(
    fault: &Fault,
    options: &FaultOptions,
    smallest: u32,
) -> Result<(), (&'static str, String)> {
    let refuse = |key, message: &str| Err((key, message.to_owned()));
    let has_no_action = Fault {
        nodes: Nodes::All,
        at: Default::default(),
        ..fault.clone()
    } == Fault::default();
    if options.bandwidth.is_some() && !has_no_action {
        return refuse(
            "bandwidth",
            "a fault can do only one thing: give bandwidth a fault of its own",
        );
    }

    let action = fault.action().ok();
    let length = options
        .duration
        .map(Span::get)
        .or_else(|| action.as_ref().and_then(outages::length));
    if length == Some(Duration::ZERO) && (options.duration.is_some() || options.peers.is_some()) {
        return refuse("", "duration = \"0s\" does nothing");
    }

    if options.is_exponential && fault.delay.is_some_and(|delay| !delay.jitter.get().is_zero()) {
        return refuse("delay", "the mean alone defines an exponential delay: remove jitter");
    }

    if options.share.is_some_and(|share| !(share > 0.0 && share <= 1.0)) {
        return refuse("nodes", "a share is above 0 and at most 1, such as 0.25");
    }

    match (&options.peers, action) {
        (Some(_), Some(Action::Sleep(_) | Action::Leave | Action::Crash(_) | Action::Churn(_))) => {
            return refuse("peers", "this affects whole nodes, not links: remove peers");
        }
        (Some(Nodes::All), _) => return refuse("peers", "without the key peers a fault affects all links: remove it"),
        (Some(peers @ Nodes::Named(names)), _) if names.len() == 1 && *peers == fault.nodes => {
            return refuse("peers", "a node has no link to itself: name another peer");
        }
        (Some(Nodes::Named(names)), _) => {
            check::check_node_names(names, smallest).map_err(|message| ("peers", message))?;
        }
        (Some(Nodes::Random(count)), _) if !(1..smallest).contains(count) => {
            return Err((
                "peers",
                format!("a node of the smallest cluster has 1 to {} peers", smallest - 1),
            ));
        }
        _ => {}
    }

    let Some(repeat) = options.repeat else { return Ok(()) };
    if !(1..=OCCURRENCES_MAX).contains(&repeat.count) {
        return Err((
            "repeat",
            format!("count = {} must be 1 to {OCCURRENCES_MAX}", repeat.count),
        ));
    }
    // `drop_next` has no duration but may repeat. `Duration::MAX` stands for a leave or a permanent crash.
    match length.or(fault.drop_next.map(|_| Duration::ZERO)) {
        None | Some(Duration::MAX) => refuse("repeat", "only a fault with a duration or a restart can repeat"),
        Some(length) if length >= repeat.every.get() => refuse("repeat", "every must be longer than the fault lasts"),
        Some(_) => Ok(()),
    }
}

/// Returns the path of `keys` in the file: below the setting at `index` if `is_own` is true, and otherwise at the top
/// of the plan.
fn key_path(index: usize, is_own: bool, keys: &[&str]) -> Vec<PathStep> {
    let prefix = if is_own { path!["setting", index] } else { Vec::new() };
    prefix
        .into_iter()
        .chain(keys.iter().map(|key| PathStep::from(*key)))
        .collect()
}

/// Checks the keys that say what the nodes of each setting run: `program`, `topology`, `protocol` and `traffic`. Also
/// checks `origin`, the node that starts the events.
pub(in crate::plan) fn check_node_software(extended: &ExtendedPlan) -> Result<(), Violation> {
    let ExtendedPlan { plan, extensions, .. } = extended;
    if extensions.program.as_ref().is_some_and(Vec::is_empty) {
        return fail(path!["program"], "program = [] names nothing: remove it to run Hearsay");
    }
    if extensions.topology.is_some() && !extended.has_programs() {
        return fail(
            path!["topology"],
            "topology is for a program: Hearsay's nodes can all call each other",
        );
    }

    for (index, setting) in plan.settings.iter().enumerate() {
        let extra_keys = extended.setting_extensions(&setting.name).cloned().unwrap_or_default();
        let sizes = extra_keys.sizes.as_ref().unwrap_or(&plan.cluster.sizes);
        if let Some(origin) = extended.origin(&setting.name) {
            let path = if extra_keys.origin.is_some() {
                path!["setting", index, "origin"]
            } else {
                path!["events", "origin"]
            };
            let smallest = sizes.iter().copied().min().unwrap_or(2);
            check::check_node_names(&[origin.to_owned()], smallest)
                .or_else(|error| fail(path, format!("origin: {error}")))?;
        }

        check_pauses(extended, index, setting)?;

        let refuse = |key: &str, reason: &str| {
            fail(
                path!["setting", index, key],
                format!("setting {:?}: {reason}", setting.name),
            )
        };
        if extended.program(&setting.name).is_none() {
            if extra_keys.topology.is_some() {
                return refuse("topology", "topology is for a program, and this setting runs Hearsay");
            }
            check_hearsay(extended, index, setting)?;
            continue;
        }

        if extra_keys.protocol.is_some() || extra_keys.traffic.is_some() {
            return refuse(
                "program",
                "protocol and traffic are for Hearsay, and this setting runs a program",
            );
        }
        if !plan.application.is_empty() {
            return fail(
                path!["application"],
                "an application needs Hearsay's agent, and a program replaces that",
            );
        }

        let topology = extended.topology(&setting.name);
        topology
            .check(sizes)
            .or_else(|error| fail(key_path(index, extra_keys.topology.is_some(), &["topology"]), error))?;

        check_faults_of_program(index, setting)?;
    }

    Ok(())
}

/// Refuses a pause at a node that would have to act while it is stopped, and a pause in the network.
fn check_pauses(extended: &ExtendedPlan, index: usize, setting: &Setting) -> Result<(), Violation> {
    let name = &setting.name;
    let is_origin = |node: &String| extended.origin(name) == Some(node);

    for (fault_index, fault) in (0..).zip(&setting.faults) {
        let reason = if !extended.fault_options(name, fault_index).is_pause {
            continue;
        } else if extended.fault_extensions(name, fault_index).place == Some(Place::Network) {
            "only a node itself can pause: remove place"
        } else if matches!(&fault.nodes, Nodes::Named(nodes) if nodes.iter().any(is_origin)) {
            "the origin cannot start events while it is paused: pause another node, or use sleep"
        } else if extended.traffic(name).is_some() {
            "a paused node cannot send the requests of [traffic]: use sleep"
        } else {
            continue;
        };
        return fail(
            path!["setting", index, "fault", fault_index as usize, "pause"],
            format!("setting {name:?}: {reason}"),
        );
    }
    Ok(())
}

/// Refuses the faults that need Hearsay's membership or its snapshots, in a setting whose nodes run a program.
fn check_faults_of_program(index: usize, setting: &Setting) -> Result<(), Violation> {
    for (fault_index, fault) in setting.faults.iter().enumerate() {
        let (key, reason) = match fault.action() {
            Ok(Action::Leave) => ("leave", "a program cannot be told to leave: use crash = {}"),
            Ok(Action::Churn(_)) => ("churn", "a program has a fixed list of nodes, so it cannot have churn"),
            Ok(Action::Crash(crash)) if crash.snapshot => ("crash", "a program has no snapshot: remove that key"),
            _ => continue,
        };
        return fail(
            path!["setting", index, "fault", fault_index, key],
            format!("setting {:?}: {reason}", setting.name),
        );
    }
    Ok(())
}

/// Checks the protocol and the application traffic of a setting whose nodes run Hearsay.
fn check_hearsay(extended: &ExtendedPlan, index: usize, setting: &Setting) -> Result<(), Violation> {
    let extra_keys = extended.setting_extensions(&setting.name).cloned().unwrap_or_default();
    let sizes = extra_keys.sizes.as_ref().unwrap_or(&extended.plan.cluster.sizes);
    let largest = sizes.iter().copied().max().unwrap_or(0);
    let section = key_path(index, extra_keys.protocol.is_some(), &["protocol"]);
    let payload_bytes = extended.payload_bytes(&setting.name);
    let config = check::check_protocol(extended.protocol(&setting.name), payload_bytes, largest, &section)?;

    let Some(traffic) = extra_keys.traffic.or(extended.extensions.traffic) else {
        return Ok(());
    };
    traffic.check(&config).or_else(|(key, message)| {
        fail(
            key_path(index, extra_keys.traffic.is_some(), &["traffic", key]),
            format!("traffic: {message}"),
        )
    })?;

    // With `exclusive`, news travels only on the application's messages.
    for (fault_index, fault) in setting.faults.iter().enumerate() {
        let reason = if fault.churn.is_some() && traffic.rate > 0.0 {
            "the traffic has a fixed set of partners, so it cannot have churn"
        } else if fault.crash.is_some() && traffic.exclusive {
            "with exclusive traffic no node probes, so a crash is never detected: use sleep or leave"
        } else {
            continue;
        };
        return fail(
            path!["setting", index, "fault", fault_index],
            format!("setting {:?}: {reason}", setting.name),
        );
    }

    Ok(())
}

/// Checks that `backend` can run the plan's programs, and can apply faults to the kind of packets that the key `judge`
/// names.
pub(in crate::plan) fn check_backend(extended: &ExtendedPlan, backend: Backend) -> Result<(), Violation> {
    let plan = &extended.plan;
    let extensions = &extended.extensions;
    // `Judge::Ip` applies faults to all IP packets, and not only to those of UDP.
    if extensions.judge == Judge::Ip && backend != Backend::Sim && !extended.uses_reflector() {
        return fail(
            path!["judge"],
            "judge = \"ip\" is done by the reflector: add place = \"network\"",
        );
    }

    if backend != Backend::Docker || extensions.image.is_some() {
        return Ok(());
    }
    let Some(index) = plan
        .settings
        .iter()
        .position(|setting| extended.program(&setting.name).is_some())
    else {
        return Ok(());
    };
    // The adapter is the process that carries a program's messages.
    let reason = "the containers hold nothing but the adapter, unless image = \"NAME\" names an image that can run it";

    let is_own = extensions
        .settings
        .get(index)
        .is_some_and(|extra_keys| extra_keys.program.is_some());
    fail(
        key_path(index, is_own, &["program"]),
        format!("program: {reason}: choose --backend local or netns"),
    )
}
