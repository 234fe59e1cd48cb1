//! Builds the response of `/metrics`, in the text format of Prometheus.

use std::fmt;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::prometheus_text::{CONTENT_TYPE, encode};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

/// The name and the value of each label of a series.
pub(super) type Labels<const N: usize> = [(&'static str, String); N];

/// The metrics of one moment. Each name gets the prefix `hearsay_`, and each help text a full stop.
pub(super) struct Metrics(Registry);

impl Metrics {
    pub(super) fn new() -> Self {
        Self(Registry::with_prefix("hearsay"))
    }

    pub(super) fn add_gauge(&mut self, name: &str, help: &str, value: usize) {
        self.0.register(name, help, ConstGauge::new(value as u64));
    }

    /// Adds a gauge with a value for each set of labels.
    pub(super) fn add_gauges<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Labels<N>, usize)>,
    ) {
        self.0.register(name, help, Gauges(Vec::from_iter(series)));
    }
}

impl IntoResponse for Metrics {
    fn into_response(self) -> Response {
        let mut text = String::new();
        encode(&mut text, &self.0).expect("a string takes any text");
        ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response()
    }
}

/// The series of one gauge. The library's `Family` would write them in the order of a hash table.
#[derive(Debug)]
struct Gauges<const N: usize>(Vec<(Labels<N>, usize)>);

impl<const N: usize> EncodeMetric for Gauges<N> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for (labels, value) in &self.0 {
            encoder.encode_family(labels)?.encode_gauge(value)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_keep_their_order_and_the_values_of_labels_are_escaped() {
        let mut metrics = Metrics::new();
        let series = [("z", 1), ("a\"\\\n", 0)].map(|(name, value)| ([("name", name.to_owned())], value));
        metrics.add_gauges("healthy", "1 if it is healthy", series);

        let mut text = String::new();
        encode(&mut text, &metrics.0).unwrap();
        assert_eq!(
            Vec::from_iter(text.lines()),
            [
                "# HELP hearsay_healthy 1 if it is healthy.",
                "# TYPE hearsay_healthy gauge",
                r#"hearsay_healthy{name="z"} 1"#,
                r#"hearsay_healthy{name="a\"\\\n"} 0"#,
            ]
        );
    }
}
