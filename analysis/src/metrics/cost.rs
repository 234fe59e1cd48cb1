//! The cost of several clusters of one kind, for comparisons between settings.

use crate::load::Extras;
use crate::metrics::counters;
use crate::metrics::traffic::TrafficSummary;
use crate::study::Study;

/// Means over the clusters that have the counts.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Cost {
    /// Datagrams sent per node and second.
    pub datagrams_per_second: Option<f64>,
    /// Bytes sent per node and second.
    pub bytes_per_second: Option<f64>,
    /// Datagrams sent per node and event.
    pub datagrams_per_event: Option<f64>,
    /// Messages that all nodes of a program sent per event.
    pub messages_per_event: Option<f64>,
}

impl Cost {
    /// Takes the means of the runs at `places`.
    pub(crate) fn of(study: &Study, extras: &Extras, places: &[usize]) -> Self {
        let mean = |of: &dyn Fn(usize) -> Option<f64>| {
            let values: Vec<f64> = places.iter().filter_map(|place| of(*place)).collect();
            (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
        };
        let traffic = |of: fn(TrafficSummary) -> Option<f64>| mean(&|place| study.metrics[place].traffic.and_then(of));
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
