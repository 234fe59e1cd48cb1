//! Writes the numbers behind the plots as CSV.

use std::path::Path;

use crate::curves::audience;
use crate::metrics::timely::Timely;
use crate::metrics::times::SHARE_NAMES;
use crate::study::Study;

/// Writes `curves.csv`: one row for each node that receives an event, in the order of receipt. `informed` is the
/// number of informed nodes from `time_s` on. It includes the origin and nodes that slept or left.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn curves(study: &Study, path: &Path) -> Result<(), csv::Error> {
    let mut out = csv::Writer::from_path(path)?;
    out.write_record(["run", "size", "setting", "event", "time_s", "informed"])?;
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        for curve in &metrics.curves {
            for (place, ms) in curve.all_ms.iter().enumerate() {
                out.write_record([
                    &run.index.to_string(),
                    &run.key.size.to_string(),
                    &run.key.setting,
                    &curve.event.to_string(),
                    &format!("{:.9}", ms / 1e3),
                    &(place + 1).to_string(),
                ])?;
            }
        }
    }
    out.flush().map_err(csv::Error::from)
}

/// Writes `times.csv`: one row per event. The cell of a time that was never reached is empty. `in_time` and
/// `late` divide `informed` at the end of the wait for the event, and `all_in_time_s` is `t100_s` without the late.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn times(study: &Study, path: &Path) -> Result<(), csv::Error> {
    let mut out = csv::Writer::from_path(path)?;
    let mut head: Vec<String> =
        ["run", "size", "setting", "event", "key", "origin", "expected", "informed", "asleep", "duplicates"]
            .map(str::to_owned)
            .to_vec();
    head.extend(SHARE_NAMES.iter().map(|name| format!("{name}_s")));
    head.extend(["in_time", "late", "all_in_time_s"].map(str::to_owned));
    out.write_record(&head)?;
    let seconds = |ms: f64| if ms.is_finite() { format!("{:.9}", ms / 1e3) } else { String::new() };
    for (run, metrics) in study.experiment.runs.iter().zip(&study.metrics) {
        let timely = Timely::of(&study.experiment, run);
        let curves = metrics.curves.iter().zip(&timely.curves);
        for ((event, (curve, in_time)), times) in run.events.iter().zip(curves).zip(&metrics.times.events) {
            let mut row = vec![
                run.index.to_string(),
                run.key.size.to_string(),
                run.key.setting.clone(),
                event.index.to_string(),
                event.key.0.clone(),
                study.experiment.stays[event.origin].name.clone(),
                curve.expected.to_string(),
                curve.reached_ms.len().to_string(),
                audience(&study.experiment, run, event).asleep.len().to_string(),
                event.duplicates.to_string(),
            ];
            row.extend(times.map(seconds));
            let made = in_time.reached_ms.len();
            row.extend([made.to_string(), (curve.reached_ms.len() - made).to_string(), seconds(in_time.time_to(1.0))]);
            out.write_record(&row)?;
        }
    }
    out.flush().map_err(csv::Error::from)
}
