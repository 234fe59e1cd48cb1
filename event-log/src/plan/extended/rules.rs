//! Checks the keys of an experiment plan that `Plan` has no fields for, and that are therefore stored in
//! [`Extensions`](super::Extensions). Each violation carries the path of the offending value in the plan file. A
//! *setting* is one of the named variants, such as a set of faults, that the plan compares.

use std::time::Duration;

use super::{ExtendedPlan, Place};
use crate::plan::Backend;
use crate::plan::check::{PathStep, Violation, fail};

/// The maximum number of repetitions of a plan.
const REPEAT_MAX: u32 = 10_000;

/// The maximum total number of runs of a plan that has repetitions.
const RUNS_MAX: usize = 100_000;

/// The maximum of `time_per_byte`. At this value a full datagram already takes more than a second.
const TIME_PER_BYTE_MAX: Duration = Duration::from_millis(1);

/// Checks the cluster sizes to which settings are restricted. This check comes first, because the rules for a setting's
/// faults depend on its sizes.
pub(in crate::plan) fn check_sizes(extended: &ExtendedPlan) -> Result<(), Violation> {
    let cluster_sizes = &extended.plan.cluster.sizes;
    for (index, setting) in extended.extensions.settings.iter().enumerate() {
        let Some(sizes) = &setting.sizes else { continue };
        if sizes.is_empty() {
            return fail(
                path!["setting", index, "sizes"],
                "sizes = [] never runs this setting: name a size",
            );
        }
        if let Some(size) = sizes.iter().find(|size| !cluster_sizes.contains(size)) {
            let message = format!("sizes: {size} is not among the sizes of [cluster], which are {cluster_sizes:?}");
            return fail(path!["setting", index, "sizes"], message);
        }
    }
    Ok(())
}

/// Checks the remaining extensions. It is called after the basic rules of the plan have been checked.
pub(in crate::plan) fn check_extensions(extended: &ExtendedPlan) -> Result<(), Violation> {
    let ExtendedPlan { plan, extensions, .. } = extended;
    let repeat = extensions.repeat;
    if !(1..=REPEAT_MAX).contains(&repeat) {
        return fail(path!["repeat"], format!("repeat = {repeat} must be 1 to {REPEAT_MAX}"));
    }
    let runs = (plan.cluster.sizes.len() * plan.settings.len()).saturating_mul(repeat as usize);
    if repeat > 1 && runs > RUNS_MAX {
        return fail(
            path!["repeat"],
            format!("repeat = {repeat} makes {runs} runs; a plan has at most {RUNS_MAX}"),
        );
    }

    if let Some(image) = &extensions.image {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-/:@".contains(c);
        if !image.starts_with(|c: char| c.is_ascii_alphanumeric()) || !image.chars().all(is_allowed) {
            return fail(
                path!["image"],
                format!("image = {image:?} is not the name of an image, such as \"app:1.0\""),
            );
        }
    }

    let too_slow = "time_per_byte is more than 1ms: it is the time for one byte, such as \"8ns\" at 1 Gbit/s";
    if extensions.time_per_byte.get() > TIME_PER_BYTE_MAX {
        return fail(path!["network", "time_per_byte"], too_slow);
    }
    for (index, (setting, setting_keys)) in plan.settings.iter().zip(&extensions.settings).enumerate() {
        if setting_keys.time_per_byte.get() > TIME_PER_BYTE_MAX {
            return fail(path!["setting", index, "network", "time_per_byte"], too_slow);
        }

        for (fault_index, (fault, fault_keys)) in setting.faults.iter().zip(&setting_keys.faults).enumerate() {
            if let (Some(loss), Some(burst)) = (fault.loss, fault_keys.burst) {
                burst.check(loss.probability).or_else(|error| {
                    let path = path!["setting", index, "fault", fault_index, "loss"];
                    fail(path, format!("setting {:?}: {error}", setting.name))
                })?;
            }
        }
    }

    let runs = extended.runs();
    let is_unused = |size: &u32| runs.iter().all(|run| run.key.size != *size);
    if let Some(index) = plan.cluster.sizes.iter().position(is_unused) {
        let message = format!("sizes: no setting is run with {} nodes", plan.cluster.sizes[index]);
        return fail(path!["cluster", "sizes", index], message);
    }
    Ok(())
}

/// Refuses faults in the network on the backend `local`. Such faults need the reflector, a component through which all
/// datagrams between the nodes pass.
pub(in crate::plan) fn check_backend(extended: &ExtendedPlan, backend: Backend) -> Result<(), Violation> {
    if backend != Backend::Local || !extended.uses_reflector() {
        return Ok(());
    }

    let mut fault_paths = extended
        .extensions
        .settings
        .iter()
        .enumerate()
        .flat_map(|(index, setting)| {
            let in_network = setting
                .faults
                .iter()
                .enumerate()
                .filter(|(_, fault)| fault.place == Some(Place::Network));
            in_network.map(move |(fault_index, _)| path!["setting", index, "fault", fault_index, "place"])
        });
    let message = "place = \"network\": the processes of the backend local share the loopback interface, so no \
                   reflector can stand between them: choose --backend docker, netns or sim";
    fail(fault_paths.next().unwrap_or_else(|| path!["place"]), message)
}
