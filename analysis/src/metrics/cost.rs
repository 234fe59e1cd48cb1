//! Averages the traffic of several runs with the same cluster size and setting (a named variant of the experiment), so
//! that the report can compare the costs of settings.

use event_log::plan::{Action, Backend, Place};
use netem::spec::Direction;

use crate::metrics::counters;
use crate::metrics::traffic::{TrafficSummary, per_node};
use crate::study::Study;

/// The mean traffic of a group of clusters. Each mean covers the clusters that have the counts, and is `None` if no
/// cluster has them.
///
/// Datagrams that a loss fault dropped at their sender count as sent, because more loss would otherwise seem cheaper.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct TrafficCost {
    /// Datagrams sent per node and second.
    pub datagrams_per_second: Option<f64>,
    /// Bytes sent per node and second.
    pub bytes_per_second: Option<f64>,
    /// Datagrams sent per node and event.
    pub datagrams_per_event: Option<f64>,
    /// The messages that all nodes together sent per event, if they ran a program of the plan instead of Hearsay.
    pub messages_per_event: Option<f64>,
}

impl TrafficCost {
    /// Averages the traffic of the runs whose indices are in `run_indices`.
    pub(crate) fn from_runs(study: &Study, run_indices: &[usize]) -> Self {
        let mean = |value_of: &dyn Fn(usize) -> Option<f64>| {
            let values: Vec<f64> = run_indices
                .iter()
                .filter_map(|run_index| value_of(*run_index))
                .collect();
            (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
        };
        let mean_traffic = |field: fn(TrafficSummary) -> Option<f64>| {
            mean(&|run_index| {
                Some(study.metrics[run_index].traffic.and_then(field)? * sender_loss_factor(study, run_index))
            })
        };

        let experiment = &study.experiment;
        Self {
            datagrams_per_second: mean_traffic(|summary| Some(summary.datagrams_per_second)),
            bytes_per_second: mean_traffic(|summary| Some(summary.bytes_per_second)),
            datagrams_per_event: mean_traffic(|summary| summary.datagrams_per_event),
            messages_per_event: mean(&|run_index| {
                counters::MessageCounts::from_run(experiment, &experiment.runs[run_index])?.per_event
            }),
        }
    }
}

/// Returns the factor that adds the datagrams lost at their sender to the traffic of a run. It is the number of
/// datagrams that the nodes tried to send, divided by the number that left them. Loss does not depend on a datagram's
/// length, so the factor applies to bytes too.
///
/// The factor is 1 if the run also has losses at the receiver or in the network, because all losses share one counter.
fn sender_loss_factor(study: &Study, run_index: usize) -> f64 {
    let experiment = &study.experiment;
    let run = &study.experiment.runs[run_index];
    let is_simulated = experiment.manifest.backend == Backend::Sim;
    let mut faults = run.setting.iter().flat_map(|setting| &setting.faults);
    let are_at_senders = faults.all(|fault| match fault.action {
        Action::Loss(loss, _) => {
            let is_at_node = is_simulated || experiment.plan().place_of(fault) == Place::Node;
            loss.direction == Direction::Out && is_at_node
        }
        _ => true,
    });

    let sent: f64 = per_node(experiment, run).iter().map(|node| node.datagrams as f64).sum();
    if are_at_senders && sent > 0.0 {
        1.0 + study.metrics[run_index].faults.counts.loss_dropped as f64 / sent
    } else {
        1.0
    }
}
