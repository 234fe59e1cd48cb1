//! The parts of the fleet that concern only configurations: the job that compares hosts with their manifests, and the
//! order in which hosts change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::requests::{PARALLEL_PREPARES_MAX, step_stage};
use super::{Comparison, Fleet};
use crate::engine::Refusal;
use crate::model::job::JobId;
use crate::model::step::Step;
use crate::model::time::Now;
use crate::model::update::UpdateHost;

/// The time that a host gets to compare its things.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(120);

impl Fleet {
    /// Starts the job of `hearsay plan`, in which each host prints its differences.
    pub(super) fn start_comparison(&mut self, now: Now, comparison: Comparison) -> Result<JobId, Refusal> {
        let Comparison { author, name, version, deliveries } = comparison;
        let hosts = Vec::from_iter(deliveries.keys().cloned());
        let skip_absent = false;
        self.present_hosts(&hosts, skip_absent)?;
        self.check_configuration_agents(&hosts)?;
        self.engine.check_task_limit(hosts.len())?;

        let title = format!("plan {name} {version}");
        let stage = step_stage(&Step::Compare(name), PARALLEL_PREPARES_MAX, COMPARISON_TIMEOUT, hosts);
        Ok(self.engine.submit_survey(now, &author, title, stage, deliveries))
    }

    pub(super) fn check_configuration_agents(&self, hosts: &[String]) -> Result<(), Refusal> {
        let work = "a configuration";
        self.engine.check_agents(hosts, Some(work))?;
        self.engine
            .check_current_agents(hosts, work, "exclude those hosts with `!NAME`")
    }
}

/// Chooses canaries among hosts that have prepared, so that `count` canaries try each change before any other host gets
/// it. A configuration changes different things on different hosts, so the first hosts would not do.
///
/// The leaders of services have to come last, so one of them is a canary only if no other host changes.
pub(super) fn choose_canaries(hosts: &[&UpdateHost], count: usize) -> BTreeSet<String> {
    let changing = Vec::from_iter(hosts.iter().filter(|row| !row.unchanged));
    let mut tries = BTreeMap::<&String, usize>::new();
    let mut canaries = BTreeSet::new();

    for row in changing.iter().filter(|row| row.notes.leads.is_empty()) {
        let is_untried = |change| tries.get(change).copied().unwrap_or(0) < count;
        if row.notes.change_keys.iter().any(is_untried) || canaries.len() < count {
            canaries.insert(row.host.clone());
            for change in &row.notes.change_keys {
                *tries.entry(change).or_default() += 1;
            }
        }
    }

    if canaries.is_empty() {
        canaries.extend(changing.iter().take(count).map(|row| row.host.clone()));
    }
    canaries
}
