//! Chooses the names under which reports show the settings of an experiment's plan.

use gossip_plan::{Plan, RunKey};

use crate::load::Experiment;

/// The name of the single setting that a plan without settings gets. The records keep it even if the plan's network
/// has faults.
pub(crate) const DEFAULT_SETTING: &str = "no faults";

/// Returns the name to show for a setting. This is the setting's own name, except that "no faults" is replaced by a
/// description of the network if that network loses, duplicates or reorders datagrams.
pub(crate) fn setting(plan: &Plan, name: &str) -> String {
    let Some(network) = plan
        .setting(name)
        .filter(|_| name == DEFAULT_SETTING)
        .map(|setting| plan.network_of(&setting.name))
    else {
        return name.to_owned();
    };

    // Rounding to six decimals hides the floating-point error of the multiplication.
    let percent = |probability: f64| (probability * 1e8).round() / 1e6;
    let faults = [
        (network.loss.value() > 0.0).then(|| format!("loss {} %", percent(network.loss.value()))),
        (network.duplicate.value() > 0.0).then(|| format!("duplicates {} %", percent(network.duplicate.value()))),
        (!network.reorder.get().is_zero()).then(|| format!("disorder {}", network.reorder)),
    ];
    let faults: Vec<String> = faults.into_iter().flatten().collect();

    if faults.is_empty() {
        name.to_owned()
    } else {
        format!("network {}", faults.join(", "))
    }
}

/// Describes a size and setting for a comparison of two sets of results. If the results would show the setting under
/// different names, it is called "default setting".
pub(crate) fn comparison_title(sides: [&[Experiment]; 2], key: &RunKey) -> String {
    let mut labels = sides
        .into_iter()
        .flatten()
        .map(|result| setting(&result.manifest.plan, &key.setting));
    let first = labels.next().unwrap_or_default();
    let is_shared = labels.all(|label| label == first);
    let shown = if is_shared { first.as_str() } else { "default setting" };
    format!("N = {}, {shown}", key.size)
}
