//! Checks the software that the nodes of each setting run: either Hearsay or a user's program.

use super::faults::check_node_names;
use super::{PathStep, Violation, check_protocol, fail, key_path};
use crate::{Action, Nodes, Place, Plan, Setting, Topology, Transport};

/// Checks the keys that say what the nodes of each setting run: `program`, `topology`, `protocol` and `traffic`. Also
/// checks `origin`, the node that starts the events.
pub(super) fn check_node_software(plan: &Plan) -> Result<(), Violation> {
    if plan.program.as_ref().is_some_and(Vec::is_empty) {
        return fail(path!["program"], "program = [] names nothing: remove it to run Hearsay");
    }
    if plan.topology.as_ref().is_some_and(is_only_for_programs) && !plan.has_programs() {
        return fail(
            path!["topology"],
            "topology is for a program, unless its edges have delays or losses: Hearsay's nodes can all call \
             each other",
        );
    }

    for (index, setting) in plan.settings.iter().enumerate() {
        let sizes = plan.sizes_of(setting);
        if let Some(origin) = plan.origin_of(&setting.name) {
            let path = if setting.events.origin.is_some() {
                path!["setting", index, "origin"]
            } else {
                path!["events", "origin"]
            };
            let smallest = sizes.iter().copied().min().unwrap_or(2);
            check_node_names(&[origin.to_owned()], smallest).or_else(|error| fail(path, format!("origin: {error}")))?;
        }

        check_pauses(plan, index, setting)?;

        let refuse = |key: &str, reason: &str| {
            fail(
                path!["setting", index, key],
                format!("setting {:?}: {reason}", setting.name),
            )
        };
        let topology = plan.topology_of(&setting.name);
        let check_topology = || {
            let path = key_path(index, setting.topology.is_some(), &["topology"]);
            topology
                .check(sizes, plan.stated_network(&setting.name))
                .or_else(|error| fail(path, error))
        };

        if plan.program_of(&setting.name).is_none() {
            // The topology of a scenario is for those of its settings that run programs.
            if !plan.has_scenarios() && setting.topology.as_ref().is_some_and(is_only_for_programs) {
                return refuse("topology", "topology is for a program, and this setting runs Hearsay");
            }
            if topology.has_edge_properties() {
                check_topology()?;
                if setting
                    .faults
                    .iter()
                    .any(|fault| matches!(fault.action, Action::Churn(churn) if churn.joins > 0.0))
                {
                    return refuse(
                        "fault",
                        "the topology has no edges for nodes that join: use its file as the latency of [network]",
                    );
                }
            }
            check_hearsay(plan, index, setting)?;
            continue;
        }

        if setting.protocol.is_some() || setting.traffic.is_some() {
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

        let has_mtu = plan.network_of(&setting.name).mtu.is_some();
        if has_mtu && plan.transport_of(&setting.name) == Transport::Stream {
            return refuse(
                "transport",
                "a stream chooses the lengths of its packets itself: remove mtu",
            );
        }

        check_topology()?;
        check_faults_of_program(index, setting)?;
    }

    Ok(())
}

/// Returns true if a topology says nothing but who the neighbours are, which Hearsay's nodes do not need.
fn is_only_for_programs(topology: &Topology) -> bool {
    !topology.has_edge_properties()
}

/// Refuses a pause at a node that would have to act while it is stopped, and a pause in the network.
fn check_pauses(plan: &Plan, index: usize, setting: &Setting) -> Result<(), Violation> {
    let name = &setting.name;
    let is_origin = |node: &String| plan.origin_of(name) == Some(node);

    for (fault_index, fault) in setting.faults.iter().enumerate() {
        let reason = if !matches!(fault.action, Action::Pause(_)) {
            continue;
        } else if fault.place == Some(Place::Network) {
            "only a node itself can pause: remove place"
        } else if matches!(&fault.nodes, Nodes::Named(nodes) if nodes.iter().any(is_origin)) {
            "the origin cannot start events while it is paused: pause another node, or use sleep"
        } else if plan.traffic_of(name).is_some() {
            "a paused node cannot send the requests of [traffic]: use sleep"
        } else {
            continue;
        };
        return fail(
            path!["setting", index, "fault", fault_index, "pause"],
            format!("setting {name:?}: {reason}"),
        );
    }
    Ok(())
}

/// Refuses the faults that need Hearsay's membership or its snapshots, in a setting whose nodes run a program.
fn check_faults_of_program(index: usize, setting: &Setting) -> Result<(), Violation> {
    for (fault_index, fault) in setting.faults.iter().enumerate() {
        let (key, reason) = match fault.action {
            Action::Leave => ("leave", "a program cannot be told to leave: use crash = {}"),
            Action::Churn(_) => (
                "churn",
                "a program has a fixed list of nodes, so none can join or leave: \
                 write churn = { session = \"10m\", downtime = \"1m\" }",
            ),
            Action::Crash(crash) if crash.snapshot => {
                (crash.outage_kind().name(), "a program has no snapshot: remove that key")
            }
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
fn check_hearsay(plan: &Plan, index: usize, setting: &Setting) -> Result<(), Violation> {
    let sizes = plan.sizes_of(setting);
    let largest = sizes.iter().copied().max().unwrap_or(0);
    let section = key_path(index, setting.protocol.is_some(), &["protocol"]);
    let payload_bytes = plan.payload_bytes_of(&setting.name);
    let config =
        check_protocol(plan.protocol_of(&setting.name), payload_bytes, largest, &section).map_err(|violation| {
            match setting.events.payload_bytes {
                Some(_) if violation.path == path!["events", "payload_bytes"] => Violation {
                    path: path!["setting", index, "events", "payload_bytes"],
                    message: format!("setting {:?}: {}", setting.name, violation.message),
                },
                _ => violation,
            }
        })?;

    let Some(traffic) = setting.traffic.or(plan.traffic) else {
        return Ok(());
    };
    traffic.check(&config).or_else(|(key, message)| {
        fail(
            key_path(index, setting.traffic.is_some(), &["traffic", key]),
            format!("traffic: {message}"),
        )
    })?;

    // With `exclusive`, news travels only on the application's messages.
    for (fault_index, fault) in setting.faults.iter().enumerate() {
        let reason = if matches!(fault.action, Action::Churn(_)) && traffic.rate > 0.0 {
            "the traffic has a fixed set of partners, so it cannot have churn"
        } else if matches!(fault.action, Action::Crash(_) | Action::Sessions(_)) && traffic.exclusive {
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
