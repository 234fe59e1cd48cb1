//! Names of settings for readers.

use event_log::plan::{Plan, RunKey};

use crate::load::Experiment;

/// Name of the setting of a plan that has none. It seeds the runs, so the records have it whatever the network does.
pub(crate) const DEFAULT: &str = "no faults";

/// Returns the name of a setting, unless it says "no faults" of a network that loses, repeats or reorders datagrams.
pub(crate) fn setting(plan: &Plan, name: &str) -> String {
    let Some(network) = plan.setting(name).filter(|_| name == DEFAULT).map(|setting| plan.network(setting)) else {
        return name.to_owned();
    };
    let percent = |probability: f64| (probability * 1e8).round() / 1e6;
    let faults = [
        (network.loss.value() > 0.0).then(|| format!("loss {} %", percent(network.loss.value()))),
        (network.duplicate.value() > 0.0).then(|| format!("duplicates {} %", percent(network.duplicate.value()))),
        (!network.reorder.get().is_zero()).then(|| format!("disorder {}", network.reorder)),
    ];
    let faults: Vec<String> = faults.into_iter().flatten().collect();
    if faults.is_empty() { name.to_owned() } else { format!("network {}", faults.join(", ")) }
}

/// Returns a size and setting of the results on two sides in words.
pub(crate) fn compared(sides: [&[Experiment]; 2], key: &RunKey) -> String {
    let mut labels = sides.into_iter().flatten().map(|result| setting(&result.manifest.plan, &key.setting));
    let first = labels.next().unwrap_or_default();
    format!("N = {}, {}", key.size, if labels.all(|label| label == first) { &first } else { "default setting" })
}
