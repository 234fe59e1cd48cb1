//! Averages the traffic of several runs with the same cluster size and setting (a named variant of the experiment), so
//! that the report can compare the costs of settings.

use event_log::plan::{Backend, Place};
use netem::spec::Direction;

use crate::load::Extras;
use crate::metrics::counters;
use crate::metrics::traffic::{TrafficSummary, per_node};
use crate::study::Study;

/// The mean traffic of a group of clusters. Each mean covers the clusters that have the counts, and is `None` if no
/// cluster has them.
///
/// Datagrams that a loss fault dropped at their sender count as sent, because more loss would otherwise seem cheaper.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Cost {
    /// Datagrams sent per node and second.
    pub datagrams_per_second: Option<f64>,
    /// Bytes sent per node and second.
    pub bytes_per_second: Option<f64>,
    /// Datagrams sent per node and event.
    pub datagrams_per_event: Option<f64>,
    /// The messages that all nodes together sent per event, if they ran a program of the plan instead of Hearsay.
    pub messages_per_event: Option<f64>,
}

impl Cost {
    /// Averages the traffic of the runs whose indices are in `places`.
    pub(crate) fn of(study: &Study, extras: &Extras, places: &[usize]) -> Self {
        let mean = |of: &dyn Fn(usize) -> Option<f64>| {
            let values: Vec<f64> = places.iter().filter_map(|place| of(*place)).collect();
            (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
        };
        let traffic = |of: fn(TrafficSummary) -> Option<f64>| {
            mean(&|place| Some(study.metrics[place].traffic.and_then(of)? * offered(study, extras, place)))
        };

        let experiment = &study.experiment;
        Self {
            datagrams_per_second: traffic(|it| Some(it.datagrams_per_second)),
            bytes_per_second: traffic(|it| Some(it.bytes_per_second)),
            datagrams_per_event: traffic(|it| it.datagrams_per_event),
            messages_per_event: mean(&|place| {
                counters::Messages::of(experiment, extras, &experiment.runs[place])?.per_event
            }),
        }
    }
}

/// Returns the factor that adds the datagrams lost at their sender to the traffic of run `place`. It is the number of
/// datagrams that the nodes tried to send, divided by the number that left them. Loss does not depend on a datagram's
/// length, so the factor applies to bytes too.
///
/// The factor is 1 if the run also has losses at the receiver or in the network, because all losses share one counter.
fn offered(study: &Study, extras: &Extras, place: usize) -> f64 {
    let experiment = &study.experiment;
    let run = &study.experiment.runs[place];
    let is_at_node = |index: u32| {
        experiment.manifest.backend == Backend::Sim || extras.plan.place(&run.key.setting, index) == Place::Node
    };
    let mut faults = (0..).zip(run.setting.iter().flat_map(|setting| &setting.faults));
    let are_at_senders = faults.all(|(index, fault)| {
        fault
            .loss
            .is_none_or(|it| it.direction == Direction::Out && is_at_node(index))
    });

    let sent: f64 = per_node(experiment, run).iter().map(|node| node.datagrams as f64).sum();
    if are_at_senders && sent > 0.0 {
        1.0 + study.metrics[place].faults.counts.loss_dropped as f64 / sent
    } else {
        1.0
    }
}
