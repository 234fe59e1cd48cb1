//! Counts how often each named limit is exceeded, for the metrics, and logs a warning for each limit at most once a
//! minute.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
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

    /// Appends `totals` and the counters to `text`, in the text format of Prometheus. Each total is a name, a help text
    /// and a count.
    pub(crate) fn write_metrics(&self, text: &mut String, totals: &[(&str, &str, u64)]) {
        let counters = self.0.lock();
        let limits = counters
            .iter()
            .map(|(limit, counter)| (format!("{{limit=\"{limit}\"}}"), counter.count));
        let limits = ("limit_exceeded", "Times that a limit was exceeded.", limits.collect());
        let totals = totals
            .iter()
            .map(|&(name, help, count)| (name, help, vec![(String::new(), count)]));

        for (name, help, values) in totals.chain([limits]) {
            let name = format!("hearsay_home_{name}_total");
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} counter");
            text.extend(values.iter().map(|(labels, count)| format!("{name}{labels} {count}\n")));
        }
    }
}
