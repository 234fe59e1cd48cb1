//! Counts the unfinished events on the two sides of a comparison, the baseline and the candidate. An event is
//! unfinished if a node still lacked it when the wait for it ended. `gossip-analysis compare` reports these events
//! separately, because a median does not show them until they are half of all events.
//!
//! A *size* is a number of nodes, and a *setting* is a named variant of an experiment's plan.

use std::collections::BTreeMap;
use std::fmt;

use event_log::plan::RunKey;

use crate::load::Outcome;
use crate::metrics::timely::TimelyDeliveries;
use crate::slower::Side;

/// The index of the candidate in `Unfinished::counts`.
const CANDIDATE: usize = 1;

/// The events of one size and setting on one side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct EventCounts {
    /// Number of unfinished events.
    pub unfinished: usize,
    /// Number of events in complete runs.
    pub events: usize,
    /// Number of events that the plans ask for.
    pub planned: usize,
}

/// The unfinished events of one size and setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfinished {
    pub(crate) key: RunKey,
    /// Size and setting in words.
    pub(crate) title: String,
    /// The counts of the baseline and of the candidate, in that order.
    pub(crate) counts: [EventCounts; 2],
}

impl Unfinished {
    /// Counts the events at each size and setting that a side has planned.
    #[must_use]
    pub fn all(baseline: &Side, candidate: &Side) -> Vec<Self> {
        let mut counts_by_key: BTreeMap<&RunKey, [EventCounts; 2]> = BTreeMap::new();
        for (side_index, side) in [baseline, candidate].into_iter().enumerate() {
            for experiment in side.experiments() {
                for run in &experiment.planned_runs {
                    counts_by_key.entry(&run.key).or_default()[side_index].planned +=
                        experiment.manifest.plan.events.count as usize;
                }
                for run in experiment.runs.iter().filter(|run| run.outcome == Outcome::Complete) {
                    let count = &mut counts_by_key.entry(&run.key).or_default()[side_index];
                    let times = TimelyDeliveries::from_run(experiment, run).all_know_ms();
                    count.unfinished += times.iter().filter(|ms| ms.is_infinite()).count();
                    count.events += times.len();
                }
            }
        }

        let title =
            |key: &RunKey| crate::label::comparison_title([baseline.experiments(), candidate.experiments()], key);
        counts_by_key
            .into_iter()
            .map(|(key, counts)| Self { key: key.clone(), title: title(key), counts })
            .collect()
    }

    /// Returns true if either side has an unfinished event.
    #[must_use]
    pub fn is_any(&self) -> bool {
        self.counts.iter().any(|count| count.unfinished > 0)
    }

    /// Describes the unfinished events of both sides in words.
    pub(crate) fn describe(&self) -> String {
        let [baseline, candidate] = self.counts;
        let name = if candidate.unfinished > 0 {
            "UNFINISHED"
        } else {
            "unfinished"
        };
        format!(
            "{name} events: {} of {} in the candidate, {} of {} in the baseline",
            candidate.unfinished, candidate.events, baseline.unfinished, baseline.events
        )
    }
}

/// Returns the number of the candidate's unfinished events.
///
/// # Errors
/// Returns a message with the reason and the remedy if the candidate has no unfinished events but lacks some runs or
/// events, since the missing ones might have been unfinished.
pub fn in_candidate(all: &[Unfinished]) -> Result<usize, String> {
    let unfinished: usize = all.iter().map(|row| row.counts[CANDIDATE].unfinished).sum();
    if unfinished > 0 {
        return Ok(unfinished);
    }

    for Unfinished { title, counts, .. } in all {
        let EventCounts { events, planned, .. } = counts[CANDIDATE];
        if planned == 0 {
            return Err(format!(
                "{title}: the candidate has no such run: give both sides the same sizes and settings"
            ));
        } else if events < planned {
            return Err(format!(
                "{title}: the candidate's complete runs have {events} of {planned} events: finish it with --resume, or \
                 merge its parts"
            ));
        }
    }

    Ok(0)
}

impl fmt::Display for Unfinished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.title, self.describe())
    }
}
