//! Counts how often each limit is exceeded, and logs it at most once a minute.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tracing::warn;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The limits outside of the house. Their counters exist from the start.
const NAMES: [&str; 13] = [
    "backlog",
    "body_size",
    "client_id",
    "connections",
    "database",
    "disk",
    "mqtt_login",
    "open_commands",
    "packet_size",
    "retained",
    "settings_size",
    "streams",
    "subscriber_queue",
];

#[derive(Default)]
struct Counter {
    count: u64,
    logged: Option<Instant>,
}

/// The counters. Clones share them.
#[derive(Clone)]
pub(crate) struct Limits(Arc<Mutex<BTreeMap<&'static str, Counter>>>);

impl Default for Limits {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(NAMES.into_iter().map(|name| (name, Counter::default())).collect())))
    }
}

impl Limits {
    /// Counts one excess.
    pub(crate) fn exceed(&self, limit: &'static str, detail: impl Display) {
        self.update(limit, |count| count + 1, detail);
    }

    /// Takes over a count that is kept elsewhere.
    pub(crate) fn set(&self, limit: &'static str, count: u64, detail: impl Display) {
        self.update(limit, |_| count, detail);
    }

    fn update(&self, limit: &'static str, new: impl FnOnce(u64) -> u64, detail: impl Display) {
        let mut counters = self.lock();
        let counter = counters.entry(limit).or_default();
        let (old, count) = (counter.count, new(counter.count));
        counter.count = count;
        if count > old && counter.logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            counter.logged = Some(Instant::now());
            drop(counters);
            warn!(limit, count, "{detail}");
        }
    }

    pub(crate) fn counts(&self) -> Vec<(&'static str, u64)> {
        self.lock().iter().map(|(name, counter)| (*name, counter.count)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Counter>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
