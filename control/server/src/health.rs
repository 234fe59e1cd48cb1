//! Tracks the health of each job source or each webhook, for the API and the metrics.
//!
//! The work with a source is divided into named parts, such as reading one partition. The source is failing while any
//! part is.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use hearsay_control::model::text;
use hearsay_control::model::time::Time;
use serde::Serialize;

/// The maximum length of a problem's text, in bytes. The text may quote the outside service.
const DETAIL_BYTES_MAX: usize = 1000;

/// The health of each configured source or webhook, by name.
#[derive(Debug, Default)]
pub(crate) struct HealthRegistry(Mutex<BTreeMap<String, SourceHealth>>);

#[derive(Debug, Default)]
pub(crate) struct SourceHealth {
    has_worked: bool,
    /// The parts that are failing, each with the time of its first failure and the text of its latest.
    failures: BTreeMap<String, Incident>,
    last_loss: Option<Incident>,
}

/// The time and description of a failure or a loss of messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct Incident {
    at: Time,
    /// The description. For a source, it is null without a role in all clusters.
    pub(crate) detail: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub(crate) enum HealthState {
    Starting,
    Healthy,
    Failing,
}

/// The health of a source of jobs.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Source"))]
pub(crate) struct HealthReport {
    /// `drop`, `kafka` or `redis`.
    pub(crate) name: String,
    /// `starting` lasts until the first success or failure.
    pub(crate) state: HealthState,
    /// While it is failing: the failure that has lasted longest, and when it began.
    pub(crate) problem: Option<Incident>,
    /// The last time since the server's start that it found messages gone which it had not read.
    pub(crate) loss: Option<Incident>,
}

impl HealthRegistry {
    fn lock_sources(&self) -> MutexGuard<'_, BTreeMap<String, SourceHealth>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies `change` to a source, which is added first if it is new.
    pub(crate) fn update(&self, name: &str, change: impl FnOnce(&mut SourceHealth)) {
        change(self.lock_sources().entry(name.to_owned()).or_default());
    }

    pub(crate) fn remove(&self, name: &str) {
        self.lock_sources().remove(name);
    }

    pub(crate) fn report(&self, name: &str) -> HealthReport {
        self.lock_sources()
            .get(name)
            .unwrap_or(&SourceHealth::default())
            .report(name)
    }

    pub(crate) fn reports(&self) -> Vec<HealthReport> {
        self.lock_sources()
            .iter()
            .map(|(name, source)| source.report(name))
            .collect()
    }
}

impl Incident {
    pub(crate) fn new(at: Time, detail: &str) -> Self {
        Self {
            at,
            detail: Some(text::clean(detail, DETAIL_BYTES_MAX)),
        }
    }
}

impl SourceHealth {
    pub(crate) fn on_success(&mut self, part: &str) {
        self.has_worked = true;
        self.clear_failure(part);
    }

    /// Records a success that shows all parts to work.
    pub(crate) fn on_full_success(&mut self) {
        self.has_worked = true;
        self.failures.clear();
    }

    pub(crate) fn on_failure(&mut self, now: Time, part: &str, detail: &str) {
        let first_failed_at = self.failures.get(part).map_or(now, |failure| failure.at);
        self.failures
            .insert(part.to_owned(), Incident::new(first_failed_at, detail));
    }

    /// Clears the failure of a part, because the part has stopped or succeeded.
    pub(crate) fn clear_failure(&mut self, part: &str) {
        self.failures.remove(part);
    }

    #[cfg(any(feature = "kafka", feature = "redis"))]
    pub(crate) fn on_loss(&mut self, now: Time, detail: &str) {
        self.last_loss = Some(Incident::new(now, detail));
    }

    fn report(&self, name: &str) -> HealthReport {
        let problem = self.failures.values().min_by_key(|failure| failure.at).cloned();
        let state = match problem {
            Some(_) => HealthState::Failing,
            None if self.has_worked => HealthState::Healthy,
            None => HealthState::Starting,
        };
        HealthReport {
            name: name.to_owned(),
            state,
            problem,
            loss: self.last_loss.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_fails_while_any_of_its_parts_does() {
        let mut source = SourceHealth::default();
        assert_eq!(source.report("kafka").state, HealthState::Starting);

        source.on_failure(Time(1), "write", "full");
        source.on_failure(Time(2), "read", "gone");
        source.on_failure(Time(3), "write", "still full");
        assert_eq!(
            source.report("kafka").problem,
            Some(Incident::new(Time(1), "still full"))
        );

        source.on_success("write");
        assert_eq!(source.report("kafka").state, HealthState::Failing);

        source.clear_failure("read");
        assert_eq!(source.report("kafka").state, HealthState::Healthy);
    }
}
