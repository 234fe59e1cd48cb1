//! Chooses the labels under which a report shows settings and runs.

use crate::label;
use crate::load::Run;
use crate::study::Study;

/// Returns the label of a run: its size and the label of its setting, and its number if other runs have the same size
/// and setting.
pub(super) fn run_label(study: &Study, run: &Run) -> String {
    let is_repeated = study
        .experiment
        .runs
        .iter()
        .any(|other| other.key == run.key && other.index != run.index);
    let name = format!("N = {} · {}", run.key.size, setting_label(study, &run.key.setting));
    if is_repeated {
        // Messages and the nodes' logs count runs from 1 too.
        format!("{name} · run {}", run.index + 1)
    } else {
        name
    }
}

/// Returns the label under which the report shows the setting called `name`.
pub(super) fn setting_label(study: &Study, name: &str) -> String {
    label::setting(&study.experiment.manifest.plan, name)
}
