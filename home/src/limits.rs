//! Counts how often each named limit is exceeded, for the metrics, and logs a warning for each limit at most once a
//! minute.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use tracing::warn;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
struct LimitCounter {
    count: u64,
    logged_at: Option<Instant>,
}

/// The counters of all limits, by name. Clones share the same counters.
#[derive(Clone)]
pub(crate) struct LimitCounters(Arc<Mutex<BTreeMap<&'static str, LimitCounter>>>);

impl LimitCounters {
    /// Creates the counters. Those in `names` exist from the start, and others are created on first use.
    pub(crate) fn new(names: &[&'static str]) -> Self {
        Self(Arc::new(Mutex::new(
            names.iter().map(|&name| (name, LimitCounter::default())).collect(),
        )))
    }

    /// Counts that a limit was exceeded once more. `detail` is the message for the log.
    pub(crate) fn count_exceeded_limit(&self, limit: &'static str, detail: impl Display) {
        self.update(limit, |count| count + 1, detail);
    }

    /// Sets a limit's counter to a total that is counted elsewhere, and logs `detail` if the total has grown.
    pub(crate) fn set_total(&self, limit: &'static str, count: u64, detail: impl Display) {
        self.update(limit, |_| count, detail);
    }

    fn update(&self, limit: &'static str, next_count: impl FnOnce(u64) -> u64, detail: impl Display) {
        let mut counters = self.0.lock();
        let counter = counters.entry(limit).or_default();
        let old_count = counter.count;
        let count = next_count(old_count);
        counter.count = count;

        if count > old_count && counter.logged_at.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            counter.logged_at = Some(Instant::now());
            drop(counters);
            warn!(limit, count, "{detail}");
        }
    }

    /// Returns the counters as a metric with the label `limit`.
    pub(crate) fn to_metric(&self) -> Family<[(&'static str, &'static str); 1], Counter> {
        let family = Family::<_, Counter>::default();
        for (&limit, counter) in self.0.lock().iter() {
            family.get_or_create(&[("limit", limit)]).inc_by(counter.count);
        }
        family
    }
}
