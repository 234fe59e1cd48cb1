//! Builds the response of `/metrics`, in the text format of Prometheus.

use axum::http::header;
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::prometheus_text::{CONTENT_TYPE, encode};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Metric, Registry};

use crate::limits::LimitCounters;

/// The metrics of one moment. Each name gets the prefix `hearsay_home_`, and each help text a full stop.
pub(crate) struct Metrics(Registry);

impl Metrics {
    pub(crate) fn new(limits: &LimitCounters) -> Self {
        let mut metrics = Self(Registry::with_prefix("hearsay_home"));
        metrics.add("limit_exceeded", "Times that a limit was exceeded", limits.to_metric());
        metrics
    }

    pub(crate) fn add(&mut self, name: &str, help: &str, metric: impl Metric) {
        self.0.register(name, help, metric);
    }

    pub(crate) fn add_gauge(&mut self, name: &str, help: &str, value: usize) {
        self.add(name, help, ConstGauge::new(value as i64));
    }

    pub(crate) fn add_counter(&mut self, name: &str, help: &str, total: u64) {
        self.add(name, help, ConstCounter::new(total));
    }
}

impl IntoResponse for Metrics {
    fn into_response(self) -> Response {
        let mut text = String::new();
        encode(&mut text, &self.0).expect("a string takes any text");
        ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response()
    }
}
