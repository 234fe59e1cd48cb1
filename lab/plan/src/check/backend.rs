//! Checks whether a backend can run a valid plan.

use super::{PathStep, Violation, fail, key_path};
use crate::{Action, Backend, Crash, Place, Plan, SIZE_MAX, Setting, Start, Topology};

/// The most edges of a topology for real nodes. All of them must fit into one control message from the master.
const REAL_EDGES_MAX: usize = 50_000;

/// Checks that `backend` can run everything in the plan, since a plan must never run without one of its parts.
pub(crate) fn check_backend(plan: &Plan, backend: Backend) -> Result<(), Violation> {
    check_application(plan, backend)?;
    if backend == Backend::Sim {
        return Ok(());
    }

    refuse_simulator_features(plan, backend)?;
    check_reflector(plan, backend)?;
    check_programs(plan, backend)
}

fn check_application(plan: &Plan, backend: Backend) -> Result<(), Violation> {
    let lacks_image = backend == Backend::Docker && plan.image.is_none();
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
    Ok(())
}

/// Refuses the features that only the simulator has.
fn refuse_simulator_features(plan: &Plan, backend: Backend) -> Result<(), Violation> {
    for (index, &size) in plan.cluster.sizes.iter().enumerate() {
        if size > SIZE_MAX {
            let message =
                format!("sizes: {size} nodes are possible only in the simulator: {backend} has at most {SIZE_MAX}");
            return fail(path!["cluster", "sizes", index], message);
        }
    }

    let runs_hearsay = |setting: &Setting| plan.program_of(&setting.name).is_none();
    if plan.cluster.start == Start::Preloaded && plan.settings.iter().any(runs_hearsay) {
        let message = format!("start = \"preloaded\" is possible only in the simulator: the nodes of {backend} join");
        return fail(path!["cluster", "start"], message);
    }

    for (index, setting) in plan.settings.iter().enumerate() {
        if let Topology::File(file) = plan.topology_of(&setting.name)
            && file.edges.len() > REAL_EDGES_MAX
        {
            let message = format!(
                "topology: {} edges are possible only in the simulator: {backend} has at most {REAL_EDGES_MAX}",
                file.edges.len()
            );
            return fail(key_path(index, setting.topology.is_some(), &["topology"]), message);
        }

        let has_behaviour = plan
            .groups_of(&setting.name)
            .iter()
            .any(|group| group.behaviour.is_some());
        if has_behaviour && plan.program_of(&setting.name).is_none() {
            let message = format!(
                "setting {:?}: Hearsay's nodes can have a behaviour only in the simulator, and not on {backend}",
                setting.name
            );
            return fail(path!["setting", index], message);
        }

        for (fault_index, fault) in setting.faults.iter().enumerate() {
            let key = match fault.action {
                Action::Churn(_) => "churn",
                Action::Crash(crash @ Crash { snapshot: true, .. }) => crash.outage_kind().name(),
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

/// Checks the keys that need the reflector, a component through which all datagrams between real nodes pass.
fn check_reflector(plan: &Plan, backend: Backend) -> Result<(), Violation> {
    if backend != Backend::Local || !plan.uses_reflector() {
        return Ok(());
    }

    let path_of_fault = plan.settings.iter().enumerate().find_map(|(index, setting)| {
        let fault_index = setting
            .faults
            .iter()
            .position(|fault| fault.place == Some(Place::Network))?;
        Some(path!["setting", index, "fault", fault_index, "place"])
    });
    if path_of_fault.is_none() && !plan.application.is_empty() {
        let message = "application: its own sockets meet faults only in the network, which the backend local does not \
                       have: choose --backend netns or docker, or write place = \"node\" to impair only the agents";
        return fail(path!["application"], message);
    }

    let message = "place = \"network\": the processes of the backend local share the loopback interface, so no \
                   reflector can stand between them: choose --backend docker, netns or sim";
    fail(path_of_fault.unwrap_or_else(|| path!["place"]), message)
}

/// Refuses programs in containers whose image cannot run them.
fn check_programs(plan: &Plan, backend: Backend) -> Result<(), Violation> {
    if backend != Backend::Docker || plan.image.is_some() {
        return Ok(());
    }
    let Some(index) = plan
        .settings
        .iter()
        .position(|setting| plan.program_of(&setting.name).is_some())
    else {
        return Ok(());
    };

    let reason = "the containers hold nothing but the adapter, unless image = \"NAME\" names an image that can run it";
    fail(
        key_path(index, plan.settings[index].program.is_some(), &["program"]),
        format!("program: {reason}: choose --backend local or netns"),
    )
}
